/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Instructions with a memory operand, and a function that runs one with given registers.
 *
 * RDI and R13 point to the operand, RSI to private memory, and R9 is 2.
 */

struct registers {
	uint64_t ax, bx, cx, dx, si, di, r8, r9, r11, r13, flags;
	uint8_t vectors[2][32];
};

struct snippet {
	const char *text;
	void (*code)(void);
	uint64_t alignment, size;
};

extern const struct snippet snippets[], snippets_end[];
void run_snippet(struct registers *registers, void (*code)(void));

asm(
".macro registers, move\n"
"	.set at, 0\n"
"	.irp name, rax, rbx, rcx, rdx, rsi, rdi, r8, r9, r11, r13\n"
"	\\move at, \\name\n"
"	.set at, at + 8\n"
"	.endr\n"
".endm\n"
".macro load, at, name; mov \\at(%rbp), %\\name; .endm\n"
".macro save, at, name; mov %\\name, \\at(%rbp); .endm\n"
".pushsection .text\n"
"run_snippet:\n"
"	push %rbp; push %rbx; push %r13\n"
"	mov %rdi, %rbp; mov %rsi, %r10\n"
"	registers load\n"
"	vmovdqu 88(%rbp), %ymm0; vmovdqu 120(%rbp), %ymm1\n"
"	push 80(%rbp); popf\n"
"	call *%r10\n"
"	pushf; pop 80(%rbp); cld\n"
"	registers save\n"
"	vmovdqu %ymm0, 88(%rbp); vmovdqu %ymm1, 120(%rbp)\n"
"	vzeroupper\n"
"	pop %r13; pop %rbx; pop %rbp\n"
"	ret\n"
".popsection\n"

".macro snippet, alignment, size, text\n"
"	.pushsection .text; 1: \\text; ret; .popsection\n"
"	.pushsection .rodata; 2: .asciz \"\\text\"; .popsection\n"
"	.quad 2b, 1b, \\alignment, \\size\n"
".endm\n"
/* An instruction that can be locked, with and without the prefix. */
".macro locked, size, text\n"
"	snippet 1, \\size, \"\\text\"\n"
"	snippet \\size, \\size, \"lock \\text\"\n"
".endm\n"
".pushsection .data\n"
".balign 8\n"
"snippets:\n"
".irp op, add, or, adc, sbb, and, sub, xor\n"
"	locked 1, \"\\op %ah, (%rdi)\"\n"
"	locked 4, \"\\op %ecx, (%rdi)\"\n"
"	locked 8, \"\\op\\()q $-3, (%r13)\"\n"
"	locked 2, \"\\op\\()w $0x1234, (%rdi)\"\n"
"	snippet 1, 8, \"\\op (%rdi), %r11\"\n"
".endr\n"
".irp op, inc, dec, neg, not\n"
"	locked 1, \"\\op\\()b (%rdi)\"\n"
"	locked 8, \"\\op\\()q (%rdi)\"\n"
".endr\n"
".irp op, bts, btr, btc\n"
"	locked 4, \"\\op\\()l $37, (%rdi)\"\n"
"	snippet 8, 8, \"mov $-70, %rdx; lock \\op %rdx, 16(%rdi)\"\n"
"	snippet 1, 2, \"mov $0x10021, %edx; \\op %dx, -4(%rdi)\"\n"
".endr\n"
"locked 1, \"xadd %sil, (%rdi)\"\n"
"locked 8, \"xadd %r8, -16(%rdi, %r9, 8)\"\n"
"locked 4, \"cmpxchg %ecx, (%rdi)\"\n"
"locked 8, \"cmpxchg8b (%rdi)\"\n"
"snippet 16, 16, \"lock cmpxchg16b (%rdi)\"\n"
"snippet 1, 1, \"mov (%rdi), %al; lock cmpxchg %ch, (%rdi)\"\n"
"snippet 2, 2, \"mov (%rdi), %ax; lock cmpxchg %cx, (%rdi)\"\n"
"snippet 8, 8, \"mov (%rdi), %eax; mov 4(%rdi), %edx; lock cmpxchg8b (%rdi)\"\n"
"snippet 16, 16, \"mov (%rdi), %rax; mov 8(%rdi), %rdx; lock cmpxchg16b (%rdi)\"\n"
"snippet 4, 4, \"xchg %r11d, (%rdi)\"\n"
"snippet 1, 8, \"mov $65, %edx; bt %rdx, -8(%rdi)\"\n"
"snippet 1, 4, \"roll %cl, (%rdi)\"\n"
"snippet 1, 1, \"sarb $3, (%rdi)\"\n"
"snippet 1, 8, \"shld $7, %rax, (%rdi)\"\n"
"snippet 1, 1, \"mov %bh, (%rdi)\"\n"
"snippet 1, 2, \"movw $0xff00, (%rdi)\"\n"
"snippet 1, 8, \"mov %rcx, -4(, %rdi, 1); mov %r11, (%rdi)\"\n"
"snippet 1, 8, \"movnti %rax, (%rdi)\"\n"
"snippet 1, 4, \"movbe %eax, (%rdi)\"\n"
"snippet 1, 1, \"setc (%rdi)\"\n"
"snippet 1, 8, \"mov (%rdi), %rdi; xchg %rdi, %r13; xchg %r13, %rax; mov %rdi, %r13\"\n"
"snippet 1, 2, \"movswq (%rdi), %rcx\"\n"
"snippet 1, 4, \"cmpl $0x12345678, (%rdi)\"\n"
"snippet 1, 1, \"testb $0x55, (%rdi)\"\n"
"snippet 1, 8, \"cmovs (%rdi), %rbx\"\n"
"snippet 1, 8, \"mulq (%rdi)\"\n"
"snippet 1, 4, \"imul $1000, (%rdi), %ebx\"\n"
"snippet 1, 8, \"shrx %rcx, (%r13), %rax\"\n"
"snippet 1, 8, \"push (%rdi); pop %rax\"\n"
"snippet 1, 8, \"fildq (%rdi); fistpq (%rsi)\"\n"
"snippet 16, 16, \"movaps %xmm0, (%rdi)\"\n"
"snippet 16, 16, \"pcmpeqb (%rdi), %xmm1\"\n"
"snippet 1, 16, \"pcmpistri $0x1a, (%rdi), %xmm0\"\n"
"snippet 1, 8, \"movhps %xmm1, (%rdi)\"\n"
"snippet 1, 8, \"cvtsi2sdq (%rdi), %xmm0\"\n"
"snippet 1, 2, \"pextrw $5, %xmm0, (%rdi)\"\n"
"snippet 1, 32, \"vmovdqu (%r13), %ymm1\"\n"
"snippet 1, 32, \"vmovdqu %ymm0, -4(%rdi, %r9, 2)\"\n"
"snippet 32, 32, \"vmovntdq %ymm0, (%rdi)\"\n"
"snippet 1, 32, \"vpaddd (%rdi), %ymm0, %ymm1\"\n"
"snippet 1, 32, \"vpmaskmovd %ymm0, %ymm1, (%rdi)\"\n"
"snippet 1, 4, \"vpbroadcastd (%rdi), %ymm0\"\n"
"snippet 1, 100, \"mov $100, %ecx; rep stosb\"\n"
"snippet 1, 96, \"mov $12, %ecx; rep movsq\"\n"
"snippet 1, 2, \"movsw\"\n"
"snippet 1, 99, \"mov $99, %ecx; xchg %rsi, %rdi; rep movsb; xchg %rsi, %rdi\"\n"
"snippet 1, 33, \"push %rsi; mov %rdi, %rsi; lea 3(%rdi), %rdi; mov $30, %ecx; rep movsb; pop %rsi\"\n"
"snippet 1, 12, \"add $8, %rdi; cmp %eax, %eax; mov $3, %ecx; std; rep stosl\"\n"
"snippets_end:\n"
".popsection\n"
);
