// SPDX-License-Identifier: GPL-2.0-only

//! The unmounted disks that recoveries wait for.

use crate::{
    sys::{
        machine::now_ms,
        mfs::vfs, //
    },
    wire::files::{
        object_key,
        ObjectName, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Release, //
        },
        Mutex,
        SetOnce, //
    },
};

/// A recovery asks every few seconds. After this time, all recoveries have given the disk up.
const FORGET_MS: u64 = 120_000;

struct MissingDisk {
    /// A file on the disk. This node has authenticated its name, which bounds the number of disks.
    object: ObjectName,
    asked_at: u64,
    /// The version of the mount table in which the disk was last looked for.
    checked_in: Option<u64>,
}

impl MissingDisk {
    fn has(&self, object: &ObjectName) -> bool {
        object_key(&self.object)[0] == object_key(object)[0]
    }
}

type MissingDisks = Mutex<KVec<MissingDisk>>;

static MISSING: SetOnce<Pin<KBox<MissingDisks>>> = SetOnce::new();
static HAS_ENTRIES: Atomic<bool> = Atomic::new(false);

pub(super) fn start() -> Result {
    let disks = new_mutex!(KVec::new(), "MISSING");
    MISSING.populate(KBox::pin_init(disks, GFP_KERNEL)?);
    Ok(())
}

pub(super) fn is_empty() -> bool {
    !HAS_ENTRIES.load(Acquire)
}

/// Returns whether a recovery has been told that the disk of `object` is missing.
pub(super) fn contains(object: &ObjectName) -> bool {
    let disks = MISSING.as_ref().map(|it| it.lock());
    disks.is_some_and(|disks| disks.iter().any(|disk| disk.has(object)))
}

/// Records that a recovery has asked for `object`, whose disk is not mounted.
#[inline(never)]
pub(super) fn add(object: &ObjectName) -> Result {
    let mut disks = MISSING.as_ref().ok_or(ENOMEM)?.lock();
    disks.retain(|disk| !disk.has(object));
    let disk = MissingDisk {
        object: *object,
        asked_at: now_ms(),
        checked_in: None,
    };
    disks.push(disk, GFP_KERNEL)?;
    HAS_ENTRIES.store(true, Release);
    Ok(())
}

/// Removes the disks that have been mounted. `on_return` runs before any task can see a removal.
pub(super) fn check(on_return: impl Fn()) {
    let Some(mut disks) = MISSING.as_ref().filter(|_| !is_empty()).map(|it| it.lock()) else {
        return;
    };
    let (now, version) = (now_ms(), vfs::mounts_version());
    disks.retain(|disk| now < disk.asked_at + FORGET_MS);
    disks.retain(|disk| {
        let is_back =
            disk.checked_in.replace(version) != Some(version) && vfs::is_mounted(&disk.object);
        is_back.then(&on_return).is_none()
    });
    HAS_ENTRIES.store(!disks.is_empty(), Release);
}
