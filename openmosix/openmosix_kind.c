// SPDX-License-Identifier: GPL-2.0-only
/*
 * Kernel compatibility. Two kernels can exchange processes if they have the same format for images
 * and system calls, and the same vDSO function offsets.
 */
#include <linux/elf.h>
#include <linux/openmosix/cpu.h>
#include <linux/version.h>

#include <asm/vdso.h>
#include <crypto/sha2.h>

/*
 * The version of the format of process images and forwarded calls. Host tests
 * read this line; see "Versions" in Documentation/openmosix/internals/wire.rst.
 */
static const u32 format = 18;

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
