/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The openMosix hooks in the vDSO. A guest has a time namespace, in which an offset that no clock
 * can have marks the clocks that only the home node can read. The vDSO makes a system call for
 * them.
 *
 * A change that moves a function of the vDSO changes openmosix_kind(), so that the kernel no longer
 * exchanges processes with earlier builds.
 */
#ifndef __VDSO_OPENMOSIX_H
#define __VDSO_OPENMOSIX_H

#include <vdso/datapage.h>
#include <vdso/helpers.h>

#include <asm/vdso/gettimeofday.h>

static __always_inline bool openmosix_is_home_clock(const struct timens_offset *offset)
{
	return IS_ENABLED(CONFIG_OPENMOSIX) && unlikely(offset->sec == S64_MIN);
}

/* Whether the coarse time of day and the time zone are those of the home node. */
static __always_inline bool openmosix_has_home_time(const struct vdso_clock *vc)
{
	return IS_ENABLED(CONFIG_OPENMOSIX) && vdso_is_timens_clock(vc) &&
	       openmosix_is_home_clock(&vc->offset[CLOCK_REALTIME_COARSE]);
}

/* Implements time() by a system call. @ts is scratch space. */
static __always_inline __kernel_old_time_t openmosix_home_time(__kernel_old_time_t *time,
							       struct __kernel_timespec *ts)
{
	/* Only the seconds of this clock are used. */
	clock_gettime_fallback(CLOCK_REALTIME_COARSE + MAX_CLOCKS, ts);
	return time ? (*time = ts->tv_sec) : ts->tv_sec;
}

#endif /* __VDSO_OPENMOSIX_H */
