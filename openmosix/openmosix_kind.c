// SPDX-License-Identifier: GPL-2.0-only
/*
 * Node compatibility. Two nodes can exchange processes if they have the same format for images and
 * system calls, the same vDSO function offsets, and the same instruction set.
 */
#include <linux/elf.h>
#include <linux/hash.h>
#include <linux/openmosix_edge.h>
#include <linux/version.h>

#include <asm/cpufeature.h>
#include <asm/vdso.h>
#include <crypto/sha2.h>

/*
 * The version of the format of process images and forwarded calls. Host tests
 * read this line; see "Versions" in Documentation/openmosix/internals/wire.rst.
 */
static const u32 format = 9;

/* CPUID bits for user instructions, excluding device, power and virtualization features. */
static const struct {
	u8 word;
	u32 bits;
} instructions[] = {
	/* FPU, TSC, CX8, SEP, CMOV, CLFLUSH, MMX, FXSR, SSE, SSE2 */
	{ CPUID_1_EDX, 0x07888911 },
	{ CPUID_1_ECX, 0x7ed83203 },		/* SSE3 to SSE4.2, FMA, AES, XSAVE, AVX, RDRAND … */
	{ CPUID_7_0_EBX, 0xfdaf0b39 },		/* FSGSBASE, BMI, AVX2, AVX-512, SHA … */
	{ CPUID_7_ECX, 0x1a405f7b },		/* VBMI, PKU, GFNI, VAES, RDPID, MOVDIRI … */
	{ CPUID_7_EDX, 0x03c0411c },		/* FSRM, VP2INTERSECT, SERIALIZE, AMX, FP16 … */
	{ CPUID_7_1_EAX, U32_MAX },
	{ CPUID_8000_0001_ECX, 0x002189e1 },	/* LAHF, ABM, SSE4A, prefetches, XOP, FMA4, TBM … */
	{ CPUID_8000_0001_EDX, 0xc8400800 },	/* SYSCALL, MMXEXT, RDTSCP, 3DNow */
	{ CPUID_D_1_EAX, 0x00000007 },		/* XSAVEOPT, XSAVEC, XGETBV1 */
};

/**
 * openmosix_cpu_features - hash the instruction set of this node's CPUs
 *
 * A program may use any instruction that it detected at startup, at any later time.
 */
u64 openmosix_cpu_features(void)
{
	u64 mix = 0;

	for (int i = 0; i < ARRAY_SIZE(instructions); i++) {
		u32 bits = boot_cpu_data.x86_capability[instructions[i].word] &
			   instructions[i].bits;

		mix = (mix ^ bits) * GOLDEN_RATIO_64;
	}
	return mix;
}

/* Hash the offsets of the vDSO functions, because programs keep pointers to them. */
static void hash_vdso(struct sha256_ctx *hash)
{
	const void *image = vdso64_image.data;
	const Elf64_Ehdr *elf = image;
	const Elf64_Phdr *header = image + elf->e_phoff;
	u64 symbols = 0, names = 0, len = 0;

	for (int i = 0; i < elf->e_phnum; i++, header++) {
		if (header->p_type != PT_DYNAMIC)
			continue;
		for (const Elf64_Dyn *entry = image + header->p_offset; entry->d_tag; entry++) {
			if (entry->d_tag == DT_SYMTAB)
				symbols = entry->d_un.d_ptr;
			else if (entry->d_tag == DT_STRTAB)
				names = entry->d_un.d_ptr;
			else if (entry->d_tag == DT_STRSZ)
				len = entry->d_un.d_val;
		}
	}
	/* The linker places the string table after the symbol table. */
	if (!WARN_ON_ONCE(!symbols || names < symbols || names + len > vdso64_image.size))
		sha256_update(hash, image + symbols, names + len - symbols);
}

/**
 * openmosix_kind - compute a hash that is equal on kernels that can exchange processes
 * @out: buffer for a SHA-256 digest
 *
 * Builds of the same release have the same hash. So do later stable releases, unless they move vDSO
 * functions.
 */
void openmosix_kind(u8 *out)
{
	const u32 version = LINUX_VERSION_CODE >> 8;
	struct sha256_ctx hash;

	sha256_init(&hash);
	sha256_update(&hash, (const u8 *)&format, sizeof(format));
	sha256_update(&hash, (const u8 *)&version, sizeof(version));
	hash_vdso(&hash);
	sha256_final(&hash, out);
}
