// SPDX-License-Identifier: GPL-2.0-only
/*
 * Making guests.
 *
 * A guest arrives as a binary format: exec already builds an address space
 * correctly. Its file mappings are those of files that stand for home's
 * (kernel/openmosix/home_file.c).
 */
#include <linux/binfmts.h>
#include <linux/cred.h>
#include <linux/fs.h>
#include <linux/fs_struct.h>
#include <linux/mman.h>
#include <linux/nsproxy.h>
#include <linux/openmosix_edge.h>
#include <linux/sched/user.h>
#include <linux/shmem_fs.h>
#include <linux/time_namespace.h>
#include <vdso/datapage.h>

#include <asm/elf.h>

/* A user and group that own nothing on any node. */
#define OPENMOSIX_GUEST_ID	4294901760U

DEFINE_STATIC_KEY_FALSE(openmosix_active);

/* The program of all guests: executing it leaves an empty address space. */
static struct file *program __ro_after_init;

/* ---- the binary format ---- */

static int load_guest(struct linux_binprm *bprm)
{
	int ret;

	if (file_inode(bprm->file) != file_inode(program) || !current->openmosix)
		return -ENOEXEC;
	ret = begin_new_exec(bprm);
	if (ret)
		return ret;
	set_personality_64bit();
	setup_new_exec(bprm);
	/* The stack that exec made holds nothing: the image brings its own. */
	ret = vm_munmap(bprm->vma->vm_start, bprm->vma->vm_end - bprm->vma->vm_start);
	if (ret)
		return ret;
	finalize_exec(bprm);
	start_thread(current_pt_regs(), 0, 0);
	return 0;
}

static struct linux_binfmt guest_format = {
	.load_binary = load_guest,
};

/**
 * openmosix_join_slice - put the current task into the control group of guests
 *
 * It was born in the root group, where no limit holds, and where one guest
 * would weigh as much as all that the machine's owner runs. The group is the
 * owner's: without it, guests stay where they are.
 */
void openmosix_join_slice(void)
{
	struct file *procs = filp_open("/sys/fs/cgroup/openmosix.slice/cgroup.procs", O_WRONLY, 0);
	ssize_t ret = PTR_ERR_OR_ZERO(procs);

	if (!ret) {
		loff_t pos = 0;

		ret = kernel_write(procs, "0", 1, &pos);
		filp_close(procs, NULL);
	}
	if (ret < 0)
		pr_info_once("openMosix: guests run without limits, as there is no control group openmosix.slice (%zd)\n",
			     ret);
}

/* Have the vDSO of a time namespace make a system call for a clock: home knows what it is. */
static void ask_home(struct time_namespace *ns, clockid_t clock)
{
	struct vdso_time_data *data = page_address(ns->vvar_page);

	for (int i = 0; i < CS_BASES; i++)
		data->clock_data[i].offset[clock] = (struct timens_offset){ .sec = S64_MIN };
}

/**
 * openmosix_become_guest - replace the current task's nothing by an empty,
 * ordinary user address space
 *
 * The kernel executes paths only, and this task lives in an empty root: for
 * the time of the call its root *is* the file.
 */
int openmosix_become_guest(void)
{
	static const char *const argv[] = { "guest", NULL };
	static const char *const envp[] = { NULL };
	struct path root;
	int ret;

	spin_lock_irq(&current->sighand->siglock);
	flush_signal_handlers(current, 1);
	spin_unlock_irq(&current->sighand->siglock);

	get_fs_root(current->fs, &root);
	set_fs_root(current->fs, &program->f_path);
	ret = kernel_execve("/", argv, envp);
	set_fs_root(current->fs, &root);
	path_put(&root);
	/* Pages arrive one by one, and ownership goes by them from the first one on. */
	if (!ret)
		mm_flags_set(MMF_DISABLE_THP_COMPLETELY, current->mm);
	/* The namespace has given this clock the offset of CLOCK_MONOTONIC, which is adjusted at home and here. */
	if (!ret && current->nsproxy->time_ns != &init_time_ns)
		ask_home(current->nsproxy->time_ns, CLOCK_MONOTONIC_RAW);
	return ret;
}

/**
 * openmosix_sandbox - take every right on this node from the current task
 */
int openmosix_sandbox(void)
{
	struct user_struct *user = alloc_uid(KUIDT_INIT(OPENMOSIX_GUEST_ID));
	struct cred *new = prepare_creds();
	int ret;

	if (!user || !new)
		goto out;
	swap(new->user, user);
	new->uid = new->euid = new->suid = new->fsuid = KUIDT_INIT(OPENMOSIX_GUEST_ID);
	new->gid = new->egid = new->sgid = new->fsgid = KGIDT_INIT(OPENMOSIX_GUEST_ID);
	cap_clear(new->cap_inheritable);
	cap_clear(new->cap_permitted);
	cap_clear(new->cap_effective);
	cap_clear(new->cap_ambient);
	cap_clear(new->cap_bset);
	ret = set_cred_ucounts(new);
	if (ret < 0) {
		abort_creds(new);
		free_uid(user);
		return ret;
	}
	free_uid(user);
	return commit_creds(new);
out:
	if (user)
		free_uid(user);
	if (new)
		abort_creds(new);
	return -ENOMEM;
}

/* Can a clock say this? */
static bool is_time(s64 now, s64 ahead)
{
	s64 sum;

	return !check_add_overflow(now, ahead, &sum) && sum >= 0 && sum <= KTIME_MAX / 2;
}

/**
 * openmosix_set_clocks - let the current task's clocks go on from its home's
 * @monotonic: how far its CLOCK_MONOTONIC is ahead of ours, in nanoseconds
 * @boottime: how far its CLOCK_BOOTTIME is ahead of ours, in nanoseconds
 * @realtime: how far its CLOCK_REALTIME is ahead of ours, in nanoseconds
 *
 * Before openmosix_become_guest(), which enters the new time namespace. The
 * time of day has no offset in a time namespace, but the vDSO adds what its
 * data says for any clock; system calls that ask for it go home. So does the
 * vDSO for what follows home's ticks: the coarse clock, and time(). A file that
 * was written just now is never newer than that. CLOCK_TAI goes home, because
 * the difference to it may be known at one node and not at another.
 *
 * Return: 0, -ERANGE for clocks that /proc/PID/timens_offsets does not allow
 * either, or -errno.
 */
int openmosix_set_clocks(s64 monotonic, s64 boottime, s64 realtime)
{
	struct timespec64 day = ns_to_timespec64(realtime);
	struct timens_offset offset = { .sec = day.tv_sec, .nsec = day.tv_nsec };
	struct vdso_time_data *data;
	struct time_namespace *ns;
	unsigned int i;
	int ret;

	if (!is_time(ktime_get(), monotonic) || !is_time(ktime_get_boottime(), boottime))
		return -ERANGE;
	ret = ksys_unshare(CLONE_NEWTIME);
	if (ret)
		return ret;
	ns = current->nsproxy->time_ns_for_children;
	ns->offsets.monotonic = ns_to_timespec64(monotonic);
	ns->offsets.boottime = ns_to_timespec64(boottime);
	data = page_address(ns->vvar_page);
	for (i = 0; i < CS_BASES; i++)
		data->clock_data[i].offset[CLOCK_REALTIME] = offset;
	ask_home(ns, CLOCK_REALTIME_COARSE);
	ask_home(ns, CLOCK_TAI);
	return 0;
}

/* ---- layout ---- */

/**
 * openmosix_map - make one mapping of the current guest
 * @node: its home
 * @vma: the mapping as it is at home
 * @replace: replace what is mapped there, atomically for other threads
 */
int openmosix_map(u16 node, const struct openmosix_vma *vma, bool replace)
{
	unsigned long flags = (replace ? MAP_FIXED : MAP_FIXED_NOREPLACE) | MAP_NORESERVE;
	unsigned long len = vma->end - vma->start;
	unsigned long offset = 0;
	struct file *file = NULL;
	unsigned long addr, populate;

	switch (vma->kind) {
	case OPENMOSIX_VMA_ANON:
		flags |= MAP_PRIVATE | MAP_ANONYMOUS;
		if (vma->growsdown)
			flags |= MAP_GROWSDOWN;
		break;
	case OPENMOSIX_VMA_DROPPABLE:
		flags |= MAP_DROPPABLE | MAP_ANONYMOUS;
		break;
	case OPENMOSIX_VMA_SHMEM:
	case OPENMOSIX_VMA_KEPT:
		flags |= MAP_SHARED | MAP_ANONYMOUS;
		break;
	case OPENMOSIX_VMA_PART:
		/* Of something larger here, too: by that it is known. */
		flags |= MAP_SHARED;
		file = shmem_kernel_file_setup("dev/zero", len + PAGE_SIZE,
					       mk_vma_flags(VMA_NORESERVE_BIT));
		break;
	case OPENMOSIX_VMA_FILE:
	case OPENMOSIX_VMA_SHARED:
		flags |= vma->kind == OPENMOSIX_VMA_FILE ? MAP_PRIVATE : MAP_SHARED;
		if (vma->excerpt.page > ULONG_MAX >> PAGE_SHIFT)
			return -EINVAL;
		offset = vma->excerpt.page << PAGE_SHIFT;
		file = openmosix_home_file(node, &vma->excerpt);
		break;
	default:
		return -EINVAL;
	}
	if (IS_ERR(file))
		return PTR_ERR(file);
	/* No other thread may fault on a kept mapping before it has its mark. */
	mmap_write_lock(current->mm);
	addr = do_mmap(file, vma->start, len, vma->prot, flags, EMPTY_VMA_FLAGS,
		       offset >> PAGE_SHIFT, &populate, NULL);
	if (!IS_ERR_VALUE(addr) && vma->kind == OPENMOSIX_VMA_KEPT)
		vm_flags_set(vma_lookup(current->mm, addr), VM_OPENMOSIX_KEPT);
	mmap_write_unlock(current->mm);
	if (file)
		fput(file);
	if (IS_ERR_VALUE(addr))
		return (long)addr;
	return addr == vma->start ? 0 : -EINVAL;
}

/**
 * openmosix_set_brk - where the heap of the current guest begins and ends
 * @start_brk: its first byte
 * @brk: the first byte behind it
 *
 * Return: 0, -EINVAL when no heap can be there: brk() relies on them.
 */
int openmosix_set_brk(unsigned long start_brk, unsigned long brk)
{
	if (start_brk > brk || brk > TASK_SIZE_MAX - PAGE_SIZE)
		return -EINVAL;
	mmap_write_lock(current->mm);
	current->mm->start_brk = start_brk;
	current->mm->brk = brk;
	mmap_write_unlock(current->mm);
	return 0;
}

/** openmosix_get_brk - where the heap of the current task begins and ends */
void openmosix_get_brk(unsigned long *start_brk, unsigned long *brk)
{
	mmap_read_lock(current->mm);
	*start_brk = current->mm->start_brk;
	*brk = current->mm->brk;
	mmap_read_unlock(current->mm);
}

/* What the window shows before anything is written to it. */
static struct page *blank;

static vm_fault_t window_fault(const struct vm_special_mapping *sm, struct vm_area_struct *vma,
			       struct vm_fault *vmf)
{
	get_page(blank);
	vmf->page = blank;
	return 0;
}

static const struct vm_special_mapping window_mapping = {
	.name = "[openmosix]",
	.fault = window_fault,
};

#define WINDOW_FLAGS	(VM_READ | VM_WRITE | VM_MAYREAD | VM_MAYWRITE | VM_DONTCOPY | VM_DONTDUMP)

/* Between the heap of a position-independent program and the area of mmap(). */
#define SPARE_WINDOWS	0x680000000000UL

/* Avoids the holes between the program's mappings, which it may be about to fill. */
static unsigned long place_window(unsigned long len)
{
	struct vm_unmapped_area_info spare = {
		.length = len,
		.low_limit = SPARE_WINDOWS,
		.high_limit = TASK_SIZE_MAX,
	};
	unsigned long top = TASK_SIZE_MAX - len;

	if (!find_vma(current->mm, top))
		return top;
	return vm_unmapped_area(&spare);
}

/**
 * openmosix_window - memory of the deputy's own, for the arguments of calls
 * @len: bytes
 *
 * The window lies where programs map nothing, and does not count against their
 * limits.
 *
 * Return: its address or -errno as a pointer error.
 */
unsigned long openmosix_window(unsigned long len)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	unsigned long addr;

	if (mmap_write_lock_killable(mm))
		return -EINTR;
	addr = place_window(len);
	if (!IS_ERR_VALUE(addr)) {
		vma = _install_special_mapping(mm, addr, len, WINDOW_FLAGS, &window_mapping);
		if (IS_ERR(vma))
			addr = PTR_ERR(vma);
		else
			vm_stat_account(mm, WINDOW_FLAGS, -(long)(len >> PAGE_SHIFT));
	}
	mmap_write_unlock(mm);
	return addr;
}

/** openmosix_close_window - unmap what openmosix_window() has mapped */
void openmosix_close_window(unsigned long addr, unsigned long len)
{
	struct mm_struct *mm = current->mm;

	if (!mm)
		return;
	/* The unmapping takes off what openmosix_window() did not leave counted. */
	mmap_write_lock(mm);
	vm_stat_account(mm, WINDOW_FLAGS, len >> PAGE_SHIFT);
	mmap_write_unlock(mm);
	vm_munmap(addr, len);
}

/**
 * openmosix_count_child - count the mappings of the current process, a child that was born while its parent was away
 *
 * fork() takes off the mappings that a child does not get, and so the windows of
 * its parent, which openmosix_window() did not leave counted.
 */
void openmosix_count_child(void)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	long pages = 0;

	mmap_write_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		pages += vma_pages(vma);
	vm_stat_account(mm, WINDOW_FLAGS, pages - (long)mm->total_vm);
	mmap_write_unlock(mm);
}

/* ---- start ---- */

/** openmosix_activate - turn the hooks on, once all is ready */
void openmosix_activate(void)
{
	static_branch_enable(&openmosix_active);
}

/**
 * openmosix_guest_start - make what all guests of this node need
 *
 * Context: process context, once, before anything else of openMosix.
 *
 * Return: 0 or -errno: there will be no openMosix then.
 */
int openmosix_guest_start(void)
{
	blank = alloc_page(GFP_KERNEL | __GFP_ZERO);
	if (!blank)
		return -ENOMEM;
	program = openmosix_start_home_files();
	if (IS_ERR(program)) {
		__free_page(blank);
		return PTR_ERR(program);
	}
	register_binfmt(&guest_format);
	return 0;
}
