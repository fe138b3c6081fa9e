// SPDX-License-Identifier: GPL-2.0-only
/*
 * The suspend and the hibernation of this node. The policy is in openmosix/cluster/sleep.rs.
 */
#include <linux/freezer.h>
#include <linux/openmosix/clocks.h>
#include <linux/suspend.h>

static int notify_sleep(struct notifier_block *block, unsigned long event, void *unused)
{
	if (event == PM_SUSPEND_PREPARE || event == PM_HIBERNATION_PREPARE)
		openmosix_announce_sleep(true);
	else if (event == PM_POST_SUSPEND || event == PM_POST_HIBERNATION)
		openmosix_announce_sleep(false);
	return NOTIFY_DONE;
}

/**
 * openmosix_register_sleep - report each sleep and each wake-up from now on
 *
 * Return: 0 or -errno.
 */
int openmosix_register_sleep(void)
{
	static struct notifier_block block = { .notifier_call = notify_sleep };

	return register_pm_notifier(&block);
}

/**
 * openmosix_freeze_for_sleep - freeze the current task if this node is going to sleep
 *
 * The freezer of a control group is ignored, because it must stop the guest too.
 *
 * Context: process context, no locks held.
 */
void openmosix_freeze_for_sleep(void)
{
#ifdef CONFIG_FREEZER
	if (READ_ONCE(pm_freezing))
		try_to_freeze();
#endif
}
