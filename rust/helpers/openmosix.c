// SPDX-License-Identifier: GPL-2.0-only

#ifdef CONFIG_OPENMOSIX

#include <crypto/utils.h>
#include <linux/cpumask.h>
#include <linux/proc_fs.h>
#include <linux/psi.h>
#include <linux/sched/loadavg.h>
#include <linux/sched/signal.h>
#include <linux/string.h>
#include <net/sock.h>

/* Sockets. */

__rust_helper wait_queue_head_t *rust_helper_sk_sleep(struct sock *sk)
{
	return sk_sleep(sk);
}

/* Tasks. */

__rust_helper bool rust_helper_fatal_signal_pending(struct task_struct *task)
{
	return fatal_signal_pending(task);
}

__rust_helper void rust_helper_set_notify_signal(struct task_struct *task)
{
	set_notify_signal(task);
}

/* Cryptography. */

__rust_helper unsigned long rust_helper_crypto_memneq(const void *a, const void *b, size_t size)
{
	return crypto_memneq(a, b, size);
}

__rust_helper void rust_helper_memzero_explicit(void *s, size_t count)
{
	memzero_explicit(s, count);
}

/* Load. */

__rust_helper bool rust_helper_openmosix_is_running(struct task_struct *task)
{
	return task_is_running(task);
}

/* Share of the last ten seconds in which some task stalled on memory, in per mille. */
__rust_helper u32 rust_helper_openmosix_memory_pressure(void)
{
#ifdef CONFIG_PSI
	return psi_system.avg[PSI_MEM_SOME][0] * 10 >> FSHIFT;
#else
	return 0;
#endif
}

/* Miscellaneous. */

__rust_helper int rust_helper_task_nice(const struct task_struct *task)
{
	return task_nice(task);
}

__rust_helper char rust_helper_task_state_to_char(struct task_struct *task)
{
	return task_state_to_char(task);
}

__rust_helper unsigned int rust_helper_num_online_cpus(void)
{
	return num_online_cpus();
}

__rust_helper void *rust_helper_pde_data(const struct inode *inode)
{
	return pde_data(inode);
}

/* Memory. */

__rust_helper void *rust_helper_page_address(struct page *page)
{
	return page_address(page);
}

__rust_helper void rust_helper_task_lock(struct task_struct *task)
{
	task_lock(task);
}

__rust_helper void rust_helper_task_unlock(struct task_struct *task)
{
	task_unlock(task);
}

__rust_helper bool rust_helper_task_sigpending(struct task_struct *task)
{
	return task_sigpending(task);
}

#endif /* CONFIG_OPENMOSIX */
