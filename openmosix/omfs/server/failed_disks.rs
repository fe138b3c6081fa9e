// SPDX-License-Identifier: GPL-2.0-only

//! The file systems that have stopped writing after an error.
//!
//! Such a file system loses its last changes when it is unmounted, as in a crash. A commit succeeds
//! again from then on, so its reply tells the client up to which time changes are in doubt.

use super::{
    handles::without_recalls,
    unlogged, //
};
use crate::{
    sys::{
        machine::now_ns,
        mfs::vfs::{
            self,
            VfsPath, //
        },
        task::realtime_offset_ns, //
    },
    wire::files::{
        object_key,
        ObjectName, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The last real time at which each mount was seen to have failed, by the first word of its keys.
type FailureTimes = RBTree<u64, u64>;

static FAILURES: SetOnce<Pin<KBox<Mutex<FailureTimes>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let failures = new_mutex!(RBTree::new(), "FAILURES");
    FAILURES.populate(KBox::pin_init(failures, GFP_KERNEL)?);
    Ok(())
}

/// Fails with `EROFS` if the file system of `object` has failed, as it has if a sync `was_refused`.
/// Otherwise returns the time of its last failure, or zero.
pub(super) fn check(object: &ObjectName, was_refused: bool) -> Result<u64> {
    let has_failed = was_refused || without_recalls(|| vfs::has_failed(object));
    let mount = object_key(object)[0];
    let mut failures = FAILURES.as_ref().ok_or(ENOMEM)?.lock();
    if has_failed {
        let now = (now_ns() + realtime_offset_ns()).max(1) as u64;
        failures.try_create_and_insert(mount, now, GFP_KERNEL)?;
        return Err(EROFS);
    }
    Ok(failures.get(&mount).copied().unwrap_or(0))
}

/// Writes a file, or its `whole` file system, to the disk. The result is that of [`check`].
pub(super) fn commit(object: &ObjectName, whole: bool) -> Result<u64> {
    let sync = || without_recalls(|| vfs::commit(object, whole));
    let result = match whole {
        true => unlogged::follow_syncfs(object, sync),
        false => sync(),
    };
    check(object, result == Err(EROFS)).and_then(|failed_at| result.and(Ok(failed_at)))
}

/// Notes a failure that no commit has met before `mount` is unmounted.
pub(super) fn note_unmount(mount: &VfsPath) {
    let mut root = ObjectName::default();
    if vfs::encode(mount, &mut root).is_ok() {
        // The clients learn the result from their next commits.
        let _ = check(&root, false);
    }
}
