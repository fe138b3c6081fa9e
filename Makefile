# SPDX-License-Identifier: GPL-2.0-only
#
# The front door for developers: every target calls one script. This is not the kernel's Makefile, and never
# takes its place in the assembled tree.

K ?= lab
# The name of this command, for others that have to wait for it.
export OPENMOSIX_TYPED := make $(MAKECMDGOALS), process $(shell echo $$PPID)

.PHONY: help buildroot assemble refresh kernel menuconfig tools deb kunit format demo test test-debug test-suites test-full test-filesystems test-programs bench check clean distclean
.NOTPARALLEL:

help:
	@echo 'openMosix for Linux. Each target builds its missing prerequisites first.'
	@echo
	@echo '  demo           boot two virtual nodes and migrate programs between them'
	@echo '  kernel         build the lab kernel; K=debug or K=stock selects another one'
	@echo '  menuconfig     configure the lab kernel; search for "openMosix"'
	@echo '  tools          build the user-space tools'
	@echo '  deb            build Debian packages of the kernel and tools as an apt repository;'
	@echo '                 K=pc or K=debian for real machines, K=none for the tools only,'
	@echo '                 D=DIR for another output directory'
	@echo
	@echo '  check          check formatting, clippy, shellcheck and the project rules'
	@echo '  format         reformat the Rust sources and the cluster page, and regenerate the'
	@echo '                 message tables and the Python codec'
	@echo '  test           run host tests, fuzzing, KUnit, lab tests and cluster scenarios'
	@echo '  test-debug     run KUnit and scenarios of every file with KASAN and lockdep'
	@echo '  test-suites    run test suites shipped by Debian while migrating them at random'
	@echo '  test-full      run all three, the slow and long scenarios, and the comparison'
	@echo '                 with the stock kernel'
	@echo '  test-filesystems  run the scenarios of oMFS on XFS, Btrfs and overlayfs'
	@echo '  test-programs  migrate many Debian programs; uses a larger lab disk'
	@echo '  kunit          run only the in-kernel unit tests'
	@echo '  bench          run the benchmarks, with reference measurements on the same link'
	@echo
	@echo '  assemble       create the patched kernel tree and print its path'
	@echo '  refresh        copy edits in that tree back to patches/; P=PATCH for a new hook'
	@echo '  clean          remove kernels, tools and the patched tree from the cache'
	@echo '  distclean      remove the entire cache'
	@echo
	@echo 'The cache directory is $$OPENMOSIX_CACHE (default: ~/.cache/openmosix).'
	@echo 'KERNEL_TARBALL=FILE builds from an upstream kernel tarball.'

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

test-filesystems:
	@scripts/test filesystems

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
