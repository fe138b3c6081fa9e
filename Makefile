# SPDX-License-Identifier: GPL-2.0-only
#
# The front door for developers: every target calls one script. This is not the kernel's Makefile, and never
# takes its place in the assembled tree.

K ?= lab
# The name of this command, for others that have to wait for it.
export OPENMOSIX_TYPED := make $(MAKECMDGOALS), process $(shell echo $$PPID)

.PHONY: help buildroot assemble refresh kernel menuconfig tools deb kunit format demo test test-debug test-suites test-full test-programs bench check clean distclean
.NOTPARALLEL:

help:
	@echo 'openMosix for Linux: what you can make. Everything missing is built first.'
	@echo
	@echo '  demo        boot two nodes, and watch programs move between them'
	@echo '  kernel      build the kernel of the lab; K=debug or K=stock for another one'
	@echo '  menuconfig  change the configuration of the lab kernel; look for "openMosix"'
	@echo '  tools       build the user programs'
	@echo '  deb         make Debian packages of kernel and programs, in a folder for apt; K=pc or K=debian for real'
	@echo '              machines, K=none for the programs alone, D=FOLDER for another folder'
	@echo
	@echo '  check       formatting, clippy, shellcheck, and the rules of the house'
	@echo '  format      let rustfmt write what check asks for'
	@echo '  test        host tests, fuzzing, KUnit, the lab, and the cluster scenarios'
	@echo '  test-debug  KUnit and scenarios of every group on the kernel with KASAN and lockdep'
	@echo '  test-suites test suites that Debian ships, migrated at random moments'
	@echo '  test-full   all three, the slow and long scenarios, and the comparison with stock'
	@echo '  test-programs  move many programs of Debian, for which the lab gets a larger disk'
	@echo '  kunit       only the unit tests inside the kernel'
	@echo '  bench       measure, beside a reference on the same link'
	@echo
	@echo '  assemble    make the patched kernel tree, and print its path'
	@echo '  refresh     take edits made in that tree back into patches/; P=PATCH for a new hook'
	@echo '  clean       remove kernels, tools and the patched tree from the cache'
	@echo '  distclean   remove the whole cache'
	@echo
	@echo 'The cache is $$OPENMOSIX_CACHE, or ~/.cache/openmosix. KERNEL_TARBALL=FILE takes an upstream kernel.'

buildroot:
	@scripts/buildroot

assemble:
	@scripts/assemble

refresh:
	@scripts/refresh $(P)

kernel:
	@scripts/kernel $(K)

menuconfig:
	@scripts/kernel lab menuconfig

tools:
	@scripts/tools

deb:
	@scripts/deb $(K) $(D)

kunit:
	@scripts/kunit

demo:
	@scripts/python demo/demo

test:
	@scripts/test

test-debug:
	@scripts/test debug

test-suites:
	@scripts/test suites

test-full:
	@scripts/test --full

test-programs:
	@scripts/test programs

bench:
	@bench/bench

format:
	@scripts/check --format

check:
	@scripts/check

clean:
	@scripts/clean

distclean:
	@scripts/clean --all
