# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=bash disable=SC2016,SC2086

for i in 1 2 3 4; do
	printf 'int part%s(int x)\n{\n\tint s = 0;\n\tfor (int i = 0; i < x; i++)\n\t\ts += i * %s;\n\treturn s;\n}\n' $i $i >part$i.c
done
printf '#include <stdio.h>\nint part1(int), part2(int), part3(int), part4(int);\n' >main.c
printf 'int main(void)\n{\n\tprintf("%%d\\n", part1(9) + part2(8) + part3(7) + part4(6));\n\treturn 0;\n}\n' >>main.c
printf 'CFLAGS = -O2 -Wall\nprogram: main.o part1.o part2.o part3.o part4.o\n\t$(CC) -o $@ $^\n' >Makefile
moved $1
make CC=gcc
moved $((4 * $1))
./program
