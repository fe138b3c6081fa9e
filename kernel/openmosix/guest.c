// SPDX-License-Identifier: GPL-2.0-only
/*
 * Guest creation.
 *
 * A guest is loaded through a binary format, because exec already builds an address space
 * correctly. File mappings of a guest are backed by proxies of the home node's files; see
 * kernel/openmosix/home_file.c.
 */
#include <linux/binfmts.h>
#include <linux/cred.h>
#include <linux/fs.h>
#include <linux/fs_struct.h>
#include <linux/mman.h>
#include <linux/nsproxy.h>
#include <linux/openmosix/guest.h>
#include <linux/openmosix/home_file.h>
#include <linux/openmosix/vma.h>
#include <linux/sched/task_stack.h>
#include <linux/sched/user.h>
#include <linux/shmem_fs.h>
#include <linux/syscalls.h>

#include <asm/elf.h>

/* Guests die before the programs of the owner, to whose services systemd gives 200. */
#define GUEST_OOM_SCORE_ADJ	500

/* A user and group that own nothing on any node. */
#define OPENMOSIX_GUEST_ID	4294901760U

DEFINE_STATIC_KEY_FALSE(openmosix_active);

/* The executable of every guest. Executing this file leaves an empty address space. */
static struct file *guest_exe __ro_after_init;

/* ---- the binary format ---- */

static int load_guest(struct linux_binprm *bprm)
{
	int ret;

	if (file_inode(bprm->file) != file_inode(guest_exe) || !current->openmosix)
		return -ENOEXEC;
	ret = begin_new_exec(bprm);
	if (ret)
		return ret;
	set_personality_64bit();
	setup_new_exec(bprm);
	/* Unmap the stack that exec created: the process image includes a stack. */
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
 * openmosix_become_guest - give the current task an ordinary, empty user address space
 *
 * kernel_execve() accepts only a path, and this task runs in an empty root. The root is therefore
 * set to the executable itself for the duration of the call.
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
	set_fs_root(current->fs, &guest_exe->f_path);
	ret = kernel_execve("/", argv, envp);
	set_fs_root(current->fs, &root);
	path_put(&root);
	WRITE_ONCE(current->signal->oom_score_adj, GUEST_OOM_SCORE_ADJ);
	/* See openmosix_allow_huge(). */
	if (!ret)
		mm_flags_set(MMF_DISABLE_THP_COMPLETELY, current->mm);
	return ret;
}

/**
 * openmosix_sandbox - drop all privileges of the current task on this node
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

/* ---- layout ---- */

/**
 * openmosix_map - create one mapping in the current guest
 * @node: the guest's home node
 * @vma: description of the mapping on the home node
 * @replace: replace existing mappings, atomically with respect to other threads
 */
int openmosix_map(u16 node, const struct openmosix_vma *vma, bool replace)
{
	unsigned long flags = (replace ? MAP_FIXED : MAP_FIXED_NOREPLACE) | MAP_NORESERVE;
	unsigned long len = vma->end - vma->start;
	unsigned long offset = 0;
	/* In shared memory, the rest of a huge page would be mistaken for content. */
	vma_flags_t huge = mk_vma_flags(VMA_NOHUGEPAGE_BIT);
	struct file *file = NULL;
	unsigned long addr, populate;

	if (vma->kind == OPENMOSIX_VMA_ANON && vma->advice != MADV_NOHUGEPAGE)
		huge = vma->advice ? mk_vma_flags(VMA_HUGEPAGE_BIT) : EMPTY_VMA_FLAGS;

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
		/* An object larger than the mapping identifies the mapping as partial. */
		flags |= MAP_SHARED;
		file = shmem_kernel_file_setup("dev/zero", len + PAGE_SIZE,
					       mk_vma_flags(VMA_NORESERVE_BIT));
		break;
	case OPENMOSIX_VMA_FILE:
	case OPENMOSIX_VMA_SHARED:
		flags |= vma->kind == OPENMOSIX_VMA_FILE ? MAP_PRIVATE : MAP_SHARED;
		if (vma->file_ref.page > ULONG_MAX >> PAGE_SHIFT)
			return -EINVAL;
		offset = vma->file_ref.page << PAGE_SHIFT;
		file = openmosix_home_file(node, &vma->file_ref);
		break;
	default:
		return -EINVAL;
	}
	if (IS_ERR(file))
		return PTR_ERR(file);
	/* No other thread may fault on a home-resident mapping before its flag is set. */
	mmap_write_lock(current->mm);
	addr = do_mmap(file, vma->start, len, vma->prot, flags, huge, offset >> PAGE_SHIFT,
		       &populate, NULL);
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
 * openmosix_set_brk - set the heap bounds of the current guest
 * @start_brk: start of the heap
 * @brk: end of the heap, exclusive
 *
 * Return: 0, or -EINVAL if the bounds are invalid. brk() relies on valid bounds.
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

/**
 * openmosix_get_brk - get the heap bounds of the current task
 */
void openmosix_get_brk(unsigned long *start_brk, unsigned long *brk)
{
	mmap_read_lock(current->mm);
	*start_brk = current->mm->start_brk;
	*brk = current->mm->brk;
	mmap_read_unlock(current->mm);
}

/* Backs every page of a window until the first write. */
static struct page *window_page;

static vm_fault_t window_fault(const struct vm_special_mapping *sm, struct vm_area_struct *vma,
			       struct vm_fault *vmf)
{
	get_page(window_page);
	vmf->page = window_page;
	return 0;
}

static const struct vm_special_mapping window_mapping = {
	.name = "[openmosix]",
	.fault = window_fault,
};

#define WINDOW_FLAGS	(VM_READ | VM_WRITE | VM_MAYREAD | VM_MAYWRITE | VM_DONTCOPY | VM_DONTDUMP)

/* Between the heap of a position-independent program and the area of mmap(). */
#define SPARE_WINDOWS	0x680000000000UL

/* Avoid the holes between the program's mappings, which the program may be about to fill. */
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
 * openmosix_window - map scratch memory in which the deputy places system call arguments
 * @len: size in bytes
 *
 * The window is placed where programs map nothing, and does not count against resource limits.
 *
 * Return: the address of the window, or -errno (test with IS_ERR_VALUE()).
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

/**
 * openmosix_close_window - unmap a window created by openmosix_window()
 */
void openmosix_close_window(unsigned long addr, unsigned long len)
{
	struct mm_struct *mm = current->mm;

	if (!mm)
		return;
	/* vm_munmap() subtracts these pages, which openmosix_window() left unaccounted. */
	mmap_write_lock(mm);
	vm_stat_account(mm, WINDOW_FLAGS, len >> PAGE_SHIFT);
	mmap_write_unlock(mm);
	vm_munmap(addr, len);
}

/**
 * openmosix_recount_vm - recompute total_vm in a child forked by a migrated process
 *
 * fork() subtracts the mappings that the child does not inherit. These include the parent's
 * windows, which openmosix_window() left unaccounted.
 */
void openmosix_recount_vm(void)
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

/* ---- initialization ---- */

/**
 * openmosix_activate - enable the hooks once initialization is complete
 */
void openmosix_activate(void)
{
	static_branch_enable(&openmosix_active);
}

/**
 * openmosix_guest_start - initialize the state shared by all guests of this node
 *
 * Context: process context, once, before any other part of openMosix starts.
 * Return: 0 or -errno. An error disables openMosix.
 */
int openmosix_guest_start(void)
{
	window_page = alloc_page(GFP_KERNEL | __GFP_ZERO);
	if (!window_page)
		return -ENOMEM;
	guest_exe = openmosix_start_home_files();
	if (IS_ERR(guest_exe)) {
		__free_page(window_page);
		return PTR_ERR(guest_exe);
	}
	register_binfmt(&guest_format);
	return 0;
}
