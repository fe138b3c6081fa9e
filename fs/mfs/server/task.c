// SPDX-License-Identifier: GPL-2.0-only
/* The state of a task that serves a client. */
#include <linux/capability.h>
#include <linux/cred.h>
#include <linux/sched/signal.h>

#include "server.h"

/* The capabilities that concern files, including trusted attributes and reserved blocks. */
#define FILE_CAPS	(CAP_FS_MASK | BIT_ULL(CAP_LINUX_IMMUTABLE) | BIT_ULL(CAP_SETFCAP) | \
			 BIT_ULL(CAP_SYS_ADMIN) | BIT_ULL(CAP_SYS_RESOURCE))

const struct cred *mfs_vfs_new_cred(const struct mfs_user *user)
{
	struct cred *cred = prepare_kernel_cred(&init_task);
	struct group_info *groups = cred ? groups_alloc(user->count) : NULL;
	size_t i;

	if (!groups) {
		if (cred)
			put_cred(cred);
		return NULL;
	}
	for (i = 0; i < user->count; i++)
		groups->gid[i] = make_kgid(&init_user_ns, user->groups[i]);
	groups_sort(groups);
	set_groups(cred, groups);
	put_group_info(groups);
	cred->uid = cred->euid = cred->suid = cred->fsuid = make_kuid(&init_user_ns, user->uid);
	cred->gid = cred->egid = cred->sgid = cred->fsgid = make_kgid(&init_user_ns, user->gid);
	cred->cap_effective = (kernel_cap_t){ user->caps & FILE_CAPS };
	cred->cap_permitted = cred->cap_effective;
	cap_clear(cred->cap_inheritable);
	cap_clear(cred->cap_ambient);
	return cred;
}

const struct cred *mfs_vfs_current_cred(void)
{
	return get_current_cred();
}

const struct cred *mfs_vfs_begin_serving(const struct cred *cred)
{
	/* Two nodes that write to each other must not throttle each other indefinitely. */
	current->flags |= PF_LOCAL_THROTTLE;
	return override_creds(cred);
}

void mfs_vfs_end_serving(const struct cred *previous)
{
	revert_creds(previous);
	current->flags &= ~PF_LOCAL_THROTTLE;
}

const void **mfs_vfs_exemption(void)
{
	return &current->openmosix_exemption;
}

/* Lets a kernel thread sleep again after a kick has cancelled its wait for a lock. */
void mfs_vfs_clear_kick(void)
{
	clear_notify_signal();
	clear_thread_flag(TIF_NOTIFY_RESUME);
}
