# SPDX-License-Identifier: GPL-2.0-only

obj-y += openmosix_main.o openmosix_trace.o openmosix_kind.o
