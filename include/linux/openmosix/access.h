/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Instructions of a guest whose memory operand is on the home node.
 */
#ifndef _LINUX_OPENMOSIX_ACCESS_H
#define _LINUX_OPENMOSIX_ACCESS_H

#include <linux/types.h>

/**
 * struct openmosix_instruction - the code of one instruction
 * @code: its bytes
 * @ends: the offsets at which its legacy prefixes, REX prefix, VEX or EVEX prefix, opcode, ModRM
 *	byte, SIB byte, displacement and immediate end
 */
struct openmosix_instruction {
	u8 code[15];
	u8 ends[8];
};

/* arch/x86/kernel/openmosix_access.c: the guest's node */
u64 openmosix_user_ip(void);
bool openmosix_decode(struct openmosix_instruction *out);
long openmosix_map_stub(const void *code, size_t len);
int openmosix_unmap_stub(unsigned long addr);
void openmosix_force_fault(u32 signal, int code, u64 addr, bool is_write);

/* arch/x86/kernel/openmosix_access.c: the home node */
int openmosix_user_load(u64 addr, size_t len, u64 value[2]);
int openmosix_user_store(u64 addr, size_t len, u64 value);
int openmosix_user_cmpxchg(u64 addr, size_t len, u64 old[2], const u64 new[2]);

/* kernel/openmosix/futex.c */
u64 openmosix_robust_list(void);
u64 openmosix_pending_futex(void);
u32 openmosix_futex_owner_id(void);
void openmosix_wake_futex(u64 addr);

/* mm/openmosix/shared.c */
bool openmosix_would_alias(u32 fd, bool is_shared);

/* kernel/openmosix/descriptors.c */
bool openmosix_is_regular_file(u32 fd);

#endif /* _LINUX_OPENMOSIX_ACCESS_H */
