/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The openMosix hooks in the vDSO. A guest has a time namespace, in which an unused offset holds
 * the set of clocks that only the home node can read. The vDSO makes a system call for them.
 *
 * A change that moves a function of the vDSO changes openmosix_kind(), so that the kernel no longer
 * exchanges processes with earlier builds.
 */
#ifndef __VDSO_OPENMOSIX_H
#define __VDSO_OPENMOSIX_H

#include <vdso/datapage.h>
#include <vdso/helpers.h>

/* One bit for each clock ID. The vDSO has no offset for the clock whose slot this is. */
#define OPENMOSIX_HOME_CLOCKS(vc)	((vc)->offset[CLOCK_PROCESS_CPUTIME_ID].sec)

static __always_inline bool openmosix_is_home_clock(const struct vdso_clock *vc, clockid_t clock)
{
	return IS_ENABLED(CONFIG_OPENMOSIX) &&
	       unlikely(READ_ONCE(OPENMOSIX_HOME_CLOCKS(vc)) >> clock & 1);
}

/* Whether the coarse time of day and the time zone are those of the home node. */
static __always_inline bool openmosix_has_home_time(const struct vdso_clock *vc)
{
	return IS_ENABLED(CONFIG_OPENMOSIX) && vdso_is_timens_clock(vc) &&
	       openmosix_is_home_clock(vc, CLOCK_REALTIME_COARSE);
}

#ifdef BUILD_VDSO
#include <asm/vdso/gettimeofday.h>

/* Implements time() by a system call. @ts is scratch space. */
static __always_inline __kernel_old_time_t openmosix_home_time(__kernel_old_time_t *time,
							       struct __kernel_timespec *ts)
{
	/* Only the seconds of this clock are used. */
	clock_gettime_fallback(CLOCK_REALTIME_COARSE + MAX_CLOCKS, ts);
	return time ? (*time = ts->tv_sec) : ts->tv_sec;
}
#endif

#endif /* __VDSO_OPENMOSIX_H */
