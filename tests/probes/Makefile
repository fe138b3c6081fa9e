# SPDX-License-Identifier: GPL-2.0-only
#
# The probes: one program a file. `make OUT=dir`; tests/cluster/run does it inside the build root.
# `scripts/check probes` adds -Werror.

OUT ?= .
CFLAGS ?= -O1 -g
CFLAGS += -std=gnu11 -Wall -Wextra -fno-strict-aliasing
PROBES := $(patsubst %.c,$(OUT)/probe-%,$(wildcard *.c))

all: $(PROBES)

$(OUT)/probe-%: %.c $(wildcard *.h)
	$(CC) $(CFLAGS) -o $@ $< -lm

# Thousands of it have to be quick to move.
$(OUT)/probe-crowd: crowd.c probe.h
	$(CC) $(CFLAGS) -static -o $@ $<

$(OUT)/probe-compat: compat.c
	$(CC) $(CFLAGS) -m32 -ffreestanding -fno-pie -fno-stack-protector -nostdlib -static -no-pie -o $@ $<

.PHONY: all
