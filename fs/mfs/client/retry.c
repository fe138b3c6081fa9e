// SPDX-License-Identifier: GPL-2.0-only
/*
 * Repeats a path operation whose file has vanished between its lookup and its use.
 *
 * The VFS does that once, with LOOKUP_REVAL, and the server retains the files that such a lookup
 * finds. An outage or a reboot can end the retention before the file is used, so an operation is
 * repeated again if its last attempt has found a file in oMFS.
 */
#include <linux/bitfield.h>
#include <linux/export.h>
#include <linux/namei.h>

#include "mfs.h"

/* The limit for a file that is stale whenever it is used. */
#define MAX_RETRIES	8

static bool may_retry(unsigned int retries)
{
	u16 *state = mfs_path_state();

	if (retries && (retries >= MAX_RETRIES || !(*state & MFS_PATH_RETAINED)))
		return false;
	*state &= ~MFS_PATH_RETAINED;
	return true;
}

bool openmosix_retry_walk(bool is_stale, unsigned int retries)
{
	bool again = is_stale && may_retry(retries);

	u16p_replace_bits(mfs_path_state(), again, MFS_PATH_RETRYING);
	return again;
}

bool openmosix_retry_call(bool is_first)
{
	unsigned int retries = is_first ? 0 : FIELD_GET(MFS_PATH_RETRIES, *mfs_path_state()) ?: 1;
	bool again = may_retry(retries);

	u16p_replace_bits(mfs_path_state(), again ? retries + 1 : 0, MFS_PATH_RETRIES);
	return again;
}
EXPORT_SYMBOL_GPL(openmosix_retry_call);
