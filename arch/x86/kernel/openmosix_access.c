// SPDX-License-Identifier: GPL-2.0-only
/*
 * Instructions of a guest whose memory operand is on the home node: decoding and out-of-line
 * execution on the guest's node, and single accesses to user memory on the home node.
 *
 * All functions work on the current task and may sleep. See openmosix/pure/access.rs.
 */
#include <linux/mm.h>
#include <linux/openmosix/access.h>
#include <linux/pagemap.h>
#include <linux/sched/signal.h>
#include <linux/sched/task_stack.h>
#include <linux/uaccess.h>
#include <uapi/linux/rseq.h>

#include <asm/fpu/api.h>
#include <asm/insn-eval.h>
#include <asm/trap_pf.h>
#include <asm/trapnr.h>

/* The code, the data and the guard. */
#define STUB_SIZE	(3 * PAGE_SIZE)

/**
 * openmosix_user_ip - get the instruction pointer of the program
 */
u64 openmosix_user_ip(void)
{
	return task_pt_regs(current)->ip;
}

/* Check whether the program may be inside a restartable sequence. */
static bool in_rseq(unsigned long ip)
{
#ifdef CONFIG_RSEQ
	struct rseq __user *area = current->rseq.usrptr;
	struct rseq_cs section;
	u64 addr = 0;

	if (area && get_user(addr, &area->rseq_cs))
		return true;
	return addr && (copy_from_user(&section, u64_to_user_ptr(addr), sizeof(section)) ||
			ip - section.start_ip < section.post_commit_offset);
#else
	return false;
#endif
}

/**
 * openmosix_decode - decode the next instruction of the program
 * @out: filled in
 *
 * Return: false if the instruction is unreadable or not 64-bit code. Also inside a restartable
 * sequence, which relies on having its CPU's data to itself; other nodes use the same CPU numbers.
 */
bool openmosix_decode(struct openmosix_instruction *out)
{
	struct pt_regs *regs = task_pt_regs(current);
	struct insn insn;
	int len;

	if (!user_64bit_mode(regs) || in_rseq(regs->ip))
		return false;
	len = insn_fetch_from_user(regs, out->code);
	if (len <= 0 || !insn_decode_from_regs(&insn, regs, out->code, len) ||
	    insn_has_emulate_prefix(&insn))
		return false;
	out->ends[0] = insn_offset_rex_prefix(&insn);
	out->ends[1] = insn_offset_vex_prefix(&insn);
	out->ends[2] = insn_offset_opcode(&insn);
	out->ends[3] = insn_offset_modrm(&insn);
	out->ends[4] = insn_offset_sib(&insn);
	out->ends[5] = insn_offset_displacement(&insn);
	out->ends[6] = insn_offset_immediate(&insn);
	out->ends[7] = insn.length;
	return true;
}

static vm_fault_t stub_fault(const struct vm_special_mapping *mapping, struct vm_area_struct *vma,
			     struct vm_fault *vmf)
{
	return VM_FAULT_SIGBUS;
}

static const struct vm_special_mapping stub_mapping = {
	.name = "[openmosix]",
	.fault = stub_fault,
};

/* Map @size bytes, and a new page that begins with @content at their start. */
static int map_page(unsigned long addr, unsigned long size, vm_flags_t flags, const void *content,
		    size_t len)
{
	struct page *page = alloc_page(GFP_KERNEL | __GFP_ZERO);
	struct vm_area_struct *vma;
	int ret;

	if (!page)
		return -ENOMEM;
	memcpy(page_address(page), content, len);
	flags |= VM_READ | VM_MAYREAD | VM_MIXEDMAP | VM_DONTCOPY | VM_DONTDUMP;
	vma = _install_special_mapping(current->mm, addr, size, flags, &stub_mapping);
	ret = IS_ERR(vma) ? PTR_ERR(vma) : vm_insert_page(vma, addr, page);
	put_page(page);
	return ret;
}

/**
 * openmosix_map_stub - map a page of code, a page of zeros and a guard page
 * @code: the start of the first page
 * @len: its length
 *
 * Accesses to the first two pages never fault. The home node does not know of the mappings, so the
 * caller prevents other changes of the layout until openmosix_unmap_stub().
 *
 * Return: the address, or -errno.
 */
long openmosix_map_stub(const void *code, size_t len)
{
	unsigned long addr;
	int ret;

	if (len > PAGE_SIZE)
		return -EINVAL;
	guard(mmap_write_lock)(current->mm);
	addr = get_unmapped_area(NULL, 0, STUB_SIZE, 0, 0);
	if (IS_ERR_VALUE(addr))
		return addr;
	ret = map_page(addr, PAGE_SIZE, VM_EXEC | VM_MAYEXEC, code, len) ?:
	      map_page(addr + PAGE_SIZE, STUB_SIZE - PAGE_SIZE,
		       VM_WRITE | VM_MAYWRITE | VM_SHARED | VM_MAYSHARE, code, 0);
	if (!ret)
		return addr;
	do_munmap(current->mm, addr, STUB_SIZE, NULL);
	return ret;
}

/**
 * openmosix_unmap_stub - undo openmosix_map_stub()
 * @addr: its result
 *
 * Return: 0, -ENOMEM, or -EINVAL if there is no stub at @addr.
 */
int openmosix_unmap_stub(unsigned long addr)
{
	struct vm_area_struct *vma;

	guard(mmap_write_lock)(current->mm);
	vma = vma_lookup(current->mm, addr);
	if (!vma || !vma_is_special_mapping(vma, &stub_mapping))
		return -EINVAL;
	return do_munmap(current->mm, addr, STUB_SIZE, NULL);
}

/**
 * openmosix_force_fault - send the signal of a fault to the program
 * @signal: SIGBUS or SIGSEGV for a page fault, or SIGFPE for the latest trap
 * @code: the value of si_code
 * @addr: the value of si_addr
 * @is_write: the page fault was caused by a store
 */
void openmosix_force_fault(u32 signal, int code, u64 addr, bool is_write)
{
	if (signal != SIGFPE) {
		current->thread.trap_nr = X86_TRAP_PF;
		current->thread.error_code = X86_PF_USER | (is_write ? X86_PF_WRITE : 0);
		current->thread.cr2 = addr;
	}
	force_sig_fault(signal, code, u64_to_user_ptr(addr));
}

/* Only a vector load reads 16 bytes atomically without write access. */
static int load_16(const void __user *from, u64 value[2])
{
	int failed;

	if (!IS_ALIGNED((unsigned long)from, 16) || !access_ok(from, 16))
		return -EFAULT;
	do {
		if (fault_in_readable(from, 16))
			return -EFAULT;
		failed = 1;
		kernel_fpu_begin();
		pagefault_disable();
		__uaccess_begin_nospec();
		asm volatile("1: movdqa (%[from]), %%xmm0\n"
			     "movdqu %%xmm0, (%[to])\n"
			     "xor %[failed], %[failed]\n"
			     "2:\n"
			     _ASM_EXTABLE_UA(1b, 2b)
			     : [failed] "+r" (failed)
			     : [from] "r" (from), [to] "r" (value)
			     : "memory", "cc");
		__uaccess_end();
		pagefault_enable();
		kernel_fpu_end();
	} while (failed);
	return 0;
}

/**
 * openmosix_user_load - read user memory with one instruction
 * @addr: address, which must be aligned for 16 bytes
 * @len: 1, 2, 4, 8 or 16
 * @value: set to the bytes
 *
 * Return: 0 or -EFAULT.
 */
int openmosix_user_load(u64 addr, size_t len, u64 value[2])
{
	void __user *from = u64_to_user_ptr(addr);

	value[1] = 0;
	switch (len) {
	case 1:
		return get_user(value[0], (u8 __user *)from);
	case 2:
		return get_user(value[0], (u16 __user *)from);
	case 4:
		return get_user(value[0], (u32 __user *)from);
	case 8:
		return get_user(value[0], (u64 __user *)from);
	case 16:
		return load_16(from, value);
	}
	return -EFAULT;
}

/**
 * openmosix_user_store - write user memory with one instruction
 * @addr: address
 * @len: 1, 2, 4 or 8
 * @value: the bytes
 *
 * Return: 0 or -EFAULT.
 */
int openmosix_user_store(u64 addr, size_t len, u64 value)
{
	void __user *to = u64_to_user_ptr(addr);

	switch (len) {
	case 1:
		return put_user((u8)value, (u8 __user *)to);
	case 2:
		return put_user((u16)value, (u16 __user *)to);
	case 4:
		return put_user((u32)value, (u32 __user *)to);
	case 8:
		return put_user(value, (u64 __user *)to);
	}
	return -EFAULT;
}

#define CMPXCHG_CASE(type)								\
	case sizeof(type): {								\
		type seen = old[0];							\
											\
		ret = unsafe_try_cmpxchg_user((type __user *)to, &seen, (type)new[0], fault); \
		old[0] = seen;								\
		break;									\
	}

/**
 * openmosix_user_cmpxchg - replace a value in user memory atomically
 * @addr: address
 * @len: 1, 2, 4, 8 or 16
 * @old: the expected bytes; set to those that were found
 * @new: the new bytes
 *
 * Return: 1 if the value was replaced, 0 if it differed, or -EFAULT. That includes a value across
 * two cache lines, for which a lock may trap.
 */
int openmosix_user_cmpxchg(u64 addr, size_t len, u64 old[2], const u64 new[2])
{
	void __user *to = u64_to_user_ptr(addr);
	bool is_pair = len == 16 && IS_ALIGNED(addr, 16) && cpu_feature_enabled(X86_FEATURE_CX16);
	int ret = -EFAULT;

	if (addr % 64 + len > 64 || !user_access_begin(to, len))
		return -EFAULT;
	switch (len) {
	CMPXCHG_CASE(u8)
	CMPXCHG_CASE(u16)
	CMPXCHG_CASE(u32)
	CMPXCHG_CASE(u64)
	}
	if (is_pair)
		asm volatile("1: " LOCK_PREFIX "cmpxchg16b (%[to])\n"
			     "movl $0, %[ret]\n"
			     "setz %b[ret]\n"
			     "2:\n"
			     _ASM_EXTABLE_UA(1b, 2b)
			     : [ret] "+r" (ret), "+a" (old[0]), "+d" (old[1])
			     : [to] "r" (to), "b" (new[0]), "c" (new[1])
			     : "memory", "cc");
	user_access_end();
	return ret;
fault:
	user_access_end();
	return -EFAULT;
}
