/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The openMosix hooks in memory management.
 *
 * %MMF_OPENMOSIX marks both address spaces of a migrated process: the deputy's on the home node,
 * and the guest's. The home node keeps the layout and the guest keeps the pages, so an empty page
 * table entry on the home node means that the guest may hold the content.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_MM_H
#define _LINUX_OPENMOSIX_HOOKS_MM_H

#include <linux/mm.h>
#include <linux/sched.h>

#ifdef CONFIG_OPENMOSIX_MFS
vm_fault_t openmosix_begin_fault(struct vm_area_struct *vma, unsigned int flags,
				 struct file **counted);
void openmosix_end_fault(struct file *counted, bool is_store);

/* Evaluates @fault after recalling conflicting leases on the mapped file; see leases.h. */
#define openmosix_admit_fault(vma, flags, fault) ({				\
	struct file *__counted = NULL;						\
	bool __is_store = false;						\
	vm_fault_t __ret = 0;							\
										\
	if (static_branch_unlikely(&openmosix_active) && (vma)->vm_file) {	\
		__is_store = (flags) & FAULT_FLAG_WRITE && (vma)->vm_flags & VM_SHARED;	\
		__ret = openmosix_begin_fault(vma, flags, &__counted);		\
		__is_store &= !__ret;						\
	}									\
	if (!__ret)								\
		__ret = (fault);						\
	if (__counted)								\
		openmosix_end_fault(__counted, __is_store);			\
	__ret;									\
})
#else
#define openmosix_admit_fault(vma, flags, fault)	(fault)
#endif

#ifdef CONFIG_OPENMOSIX
/**
 * struct openmosix_fault_space - the state of a fault that may need the disk space of a record
 * @generation: the result of openmosix_before_store()
 * @timeouts: the number of unanswered requests for space
 * @is_last_attempt: the store is repeated although no recorder has freed space
 */
struct openmosix_fault_space {
	s64 generation;
	unsigned int timeouts;
	bool is_last_attempt;
};

vm_fault_t openmosix_charge_fault(struct vm_area_struct *vma, unsigned int flags,
				  struct openmosix_fault_space *space);
bool openmosix_retry_fault(struct vm_area_struct *vma, unsigned int flags,
			   struct openmosix_fault_space *space, vm_fault_t *result);

vm_fault_t __openmosix_delay_fault(void);
bool openmosix_lacks_memory(void);
bool openmosix_await_memory(void);

/**
 * openmosix_delay_fault - keep a process that can migrate from taking the last memory of a node
 * @flags: the flags of the fault
 *
 * Context: page fault, mmap_lock or VMA lock held for reading; may sleep for a moment.
 * Return: 0, or the result that repeats the access after a return to user mode.
 */
static __always_inline vm_fault_t openmosix_delay_fault(unsigned int flags)
{
	if (static_branch_unlikely(&openmosix_active) && current->openmosix &&
	    flags & FAULT_FLAG_USER && flags & FAULT_FLAG_WRITE)
		return __openmosix_delay_fault();
	return 0;
}

/* Evaluates @fault, and again if a saved job has lacked disk space that a record has now freed. */
#define openmosix_guard_fault(vma, flags, fault) ({					\
	struct openmosix_fault_space __space = {};					\
	vm_fault_t __result;								\
											\
	do {										\
		__result = openmosix_delay_fault(flags);				\
		if (static_branch_unlikely(&openmosix_active) && (vma)->vm_file &&	\
		    unlikely(READ_ONCE(current->openmosix_recorders)) && !__result)	\
			__result = openmosix_charge_fault(vma, flags, &__space);	\
		if (!__result)								\
			__result = openmosix_admit_fault(vma, flags, fault);		\
	} while (unlikely(__space.generation) &&					\
		 openmosix_retry_fault(vma, flags, &__space, &__result));		\
	__result;									\
})
#else
#define openmosix_guard_fault(vma, flags, fault)	(fault)
#endif

/* Replaces the call of __handle_mm_fault(), which is private to mm/memory.c. */
#define openmosix_handle_mm_fault(vma, address, flags) \
	openmosix_guard_fault(vma, flags, __handle_mm_fault(vma, address, flags))

#ifdef CONFIG_OPENMOSIX

vm_fault_t __openmosix_fault(struct vm_fault *vmf);
int __openmosix_access(struct mm_struct *mm, unsigned long addr, void *buf, int len,
		       unsigned int gup_flags);
bool __openmosix_is_away(struct mm_struct *mm);
int openmosix_access_unlocked(struct mm_struct *mm, unsigned long addr, void *buf, int len,
			      unsigned int gup_flags);

/**
 * openmosix_fault - handle a fault on a page whose content may be on the other node
 * @vmf: the fault, on an empty entry; page table not locked
 *
 * Context: page fault, mmap_lock or VMA lock held for reading. The lock is dropped before network
 * I/O, as in handle_userfault().
 * Return: 0 to continue with normal fault handling, otherwise the result of the fault.
 */
static __always_inline vm_fault_t openmosix_fault(struct vm_fault *vmf)
{
	if (static_branch_unlikely(&openmosix_active) &&
	    mm_flags_test(MMF_OPENMOSIX, vmf->vma->vm_mm))
		return __openmosix_fault(vmf);
	return 0;
}

/**
 * openmosix_access - access the memory of a migrated process from another process
 * @mm: home address space
 * @addr: user address
 * @buf: kernel buffer
 * @len: number of bytes; set to the number that was copied if the result is true
 * @gup_flags: %FOLL_WRITE to write
 *
 * A caller that continues with the normal access holds mmap_lock, which keeps the process from
 * starting a migration.
 *
 * Context: ptrace, /proc/PID/mem, /proc/PID/cmdline. May sleep. mmap_lock is held for reading, and
 * is dropped before network I/O.
 * Return: false, with the lock held, to continue with the normal access. True if the access has
 * ended, with the lock released.
 */
static __always_inline bool openmosix_access(struct mm_struct *mm, unsigned long addr, void *buf,
					     int *len, unsigned int gup_flags)
{
	int copied;

	if (!static_branch_unlikely(&openmosix_active) || !mm_flags_test(MMF_OPENMOSIX, mm))
		return false;
	copied = openmosix_access_unlocked(mm, addr, buf, *len, gup_flags);
	if (copied == -EAGAIN)
		return false;
	*len = copied;
	return true;
}

/**
 * openmosix_refuses_write - migrate a process home before process_vm_writev() pins its pages
 * @mm: home address space
 * @addr: user address
 * @gup_flags: the flags of the write
 *
 * Context: as openmosix_access().
 * Return: false, with the lock held, if the pages may be pinned. Otherwise true, with the lock
 * released.
 */
static __always_inline bool openmosix_refuses_write(struct mm_struct *mm, unsigned long addr,
						    unsigned int gup_flags)
{
	int len = 0;

	return openmosix_access(mm, addr, NULL, &len, gup_flags);
}

/**
 * openmosix_is_cleared_copy - check whether an entry stands for a cleared copy of a file page
 * @vma: the mapping
 * @pte: a present entry
 *
 * KSM and the split of a large folio replace a page of zeros with the zero page. In a private file
 * mapping that entry is content: without it, the process would read the file again.
 *
 * Context: page table lock held.
 */
static __always_inline bool openmosix_is_cleared_copy(struct vm_area_struct *vma, pte_t pte)
{
	/* DAX and drivers map the zero page for holes. */
	return is_zero_pfn(pte_pfn(pte)) && !vma_is_anonymous(vma) && !vma_is_dax(vma) &&
	       !(vma->vm_flags & (VM_MAYSHARE | VM_IO | VM_PFNMAP | VM_MIXEDMAP));
}

/**
 * openmosix_remote_bytes - get the part of the RSS of an address space that is on another node
 * @mm: the address space
 * @anonymous: the bytes of anonymous memory that a walk of its page tables has found
 *
 * openmosix_show_resident() counts that memory as anonymous, and sets %MMF_OOM_SKIP meanwhile.
 */
static inline unsigned long openmosix_remote_bytes(struct mm_struct *mm, unsigned long anonymous)
{
	if (!mm_flags_test(MMF_OPENMOSIX, mm) || !mm_flags_test(MMF_OOM_SKIP, mm))
		return 0;
	return max(get_mm_counter_sum(mm, MM_ANONPAGES) << PAGE_SHIFT, anonymous) - anonymous;
}

/* Adds the remote memory of @mm to @mss, the sums of smaps_rollup, as private anonymous memory. */
#define openmosix_add_remote(mm, mss) do {					\
	u64 __bytes = openmosix_remote_bytes(mm, (mss)->anonymous);		\
										\
	(mss)->resident += __bytes;						\
	(mss)->private_dirty += __bytes;					\
	(mss)->referenced += __bytes;						\
	(mss)->anonymous += __bytes;						\
	(mss)->pss += __bytes << PSS_SHIFT;					\
	(mss)->pss_anon += __bytes << PSS_SHIFT;				\
	(mss)->pss_dirty += __bytes << PSS_SHIFT;				\
} while (0)

#else /* !CONFIG_OPENMOSIX */

#define openmosix_add_remote(mm, mss)	do { } while (0)

/* A macro, because taking the address of @len changes the object code of the caller. */
#define openmosix_access(mm, addr, buf, len, gup_flags)	false

static __always_inline vm_fault_t openmosix_fault(struct vm_fault *vmf)
{
	return 0;
}
static __always_inline bool openmosix_refuses_write(struct mm_struct *mm, unsigned long addr,
						    unsigned int gup_flags)
{
	return false;
}
static __always_inline bool openmosix_is_cleared_copy(struct vm_area_struct *vma, pte_t pte)
{
	return false;
}

#endif /* CONFIG_OPENMOSIX */
#endif /* _LINUX_OPENMOSIX_HOOKS_MM_H */
