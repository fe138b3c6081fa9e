// SPDX-License-Identifier: GPL-2.0-only
/*
 * The vDSO of a migrating process on x86-64: its address, and whether the program is executing it.
 */
#include <linux/elf.h>
#include <linux/init.h>
#include <linux/mm.h>
#include <linux/openmosix/cpu.h>
#include <linux/openmosix/vma.h>
#include <linux/string.h>

#include <asm/elf.h>
#include <asm/text-patching.h>
#include <asm/vdso.h>
#include <vdso/datapage.h>
#include <asm/vdso/vsyscall.h>

/* The offsets of getrandom() in the vDSO. Its helpers follow it, up to the next exported symbol. */
static unsigned long getrandom_start __ro_after_init, getrandom_end __ro_after_init;

static int __init find_getrandom(void)
{
	const void *image = vdso64_image.data;
	const Elf64_Ehdr *header = image;
	const Elf64_Shdr *sections = image + header->e_shoff, *table = NULL;
	const Elf64_Sym *first, *end, *symbol;
	const char *names;

	for (int i = 0; i < header->e_shnum; i++) {
		if (sections[i].sh_type == SHT_DYNSYM)
			table = &sections[i];
	}
	if (WARN_ON(!table))
		return 0;
	first = image + table->sh_offset;
	end = first + table->sh_size / sizeof(*first);
	names = image + sections[table->sh_link].sh_offset;

	for (symbol = first; symbol < end; symbol++) {
		if (!strcmp(names + symbol->st_name, "__vdso_getrandom"))
			getrandom_start = symbol->st_value;
	}
	if (WARN_ON(!getrandom_start))
		return 0;
	getrandom_end = vdso64_image.size;
	for (symbol = first; symbol < end; symbol++) {
		if (symbol->st_value > getrandom_start && symbol->st_value < getrandom_end)
			getrandom_end = symbol->st_value;
	}
	return 0;
}
arch_initcall(find_getrandom);

/* Return the vDSO address, or 0. context.vdso is stale if the program unmapped the vDSO. */
static unsigned long vdso_start(struct mm_struct *mm)
{
	unsigned long vdso = (unsigned long)mm->context.vdso;
	struct vm_area_struct *vma;
	bool mapped;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, vdso);
	mapped = vma && openmosix_is_special(vma);
	mmap_read_unlock(mm);
	return mapped ? vdso : 0;
}

/* Return the code at the user address @ip if that lies in the vDSO, past its ELF header. */
static const u8 *vdso_code(unsigned long ip)
{
	unsigned long at = ip - (unsigned long)current->mm->context.vdso;

	if (at < sizeof(Elf64_Ehdr) || at >= vdso64_image.size || !vdso_start(current->mm))
		return NULL;
	return vdso64_image.data + at;
}

/**
 * openmosix_calls_from_vdso - check whether the current system call was made by the vDSO
 * @regs: user registers of the current task
 */
bool openmosix_calls_from_vdso(const struct pt_regs *regs)
{
	return vdso_code(regs->ip);
}

/**
 * openmosix_in_vdso - check whether the program is in the middle of a vDSO function
 * @regs: user registers of the current task
 *
 * If so, the registers may hold a partial reading of this node's clock, or the arguments of a system
 * call that only a guest makes. The return from a system call does not count: that is the fallback
 * path, which has read no time and ends the function.
 *
 * Neither does getrandom(), which can run for seconds. It reads no clock, and starts over if the
 * generation of the kernel's generator has changed or its state has been dropped. Its first bytes
 * do count, because a restart on a kernel with another vDSO overwrites them with a jump.
 */
bool openmosix_in_vdso(const struct pt_regs *regs)
{
	const u8 *code = vdso_code(regs->ip);
	unsigned long at;

	if (!code)
		return false;
	at = code - (const u8 *)vdso64_image.data;
	if (at >= getrandom_start + JMP32_INSN_SIZE && at < getrandom_end)
		return false;
	return !(code[-2] == 0x0f && code[-1] == 0x05);
}

/**
 * openmosix_vdso_start - get the start address of the vDSO and its data
 * @mm: address space
 *
 * Return: the lowest address, 0 without a vDSO.
 */
unsigned long openmosix_vdso_start(struct mm_struct *mm)
{
	unsigned long vdso = vdso_start(mm);

	return vdso ? vdso - __VDSO_PAGES * PAGE_SIZE : 0;
}

/**
 * openmosix_map_vdso - map this kernel's vDSO into the current task
 * @addr: address of the vDSO on the home node
 *
 * Return: 0, -EBUSY if the vDSO was placed at another address, or -errno.
 */
int openmosix_map_vdso(unsigned long addr)
{
	int ret = map_vdso_once(&vdso64_image, addr);

	if (ret)
		return ret;
	return openmosix_vdso_start(current->mm) == addr ? 0 : -EBUSY;
}
