// SPDX-License-Identifier: GPL-2.0-only

//! The lock requests of clients.

use super::{
    holders,
    lock_history::LockUse,
    reclaim,
    session::FileSession, //
};
use crate::{
    sys::mfs::vfs::{
        self,
        VfsFile, //
    },
    wire::{
        file_ops::{
            flag,
            F_RDLCK,
            F_UNLCK, //
        },
        files::RangeLock, //
    },
};
use kernel::{
    prelude::*,
    sync::atomic::{
        Atomic,
        Relaxed, //
    },
};

/// How many requests may wait for a lock. Each occupies a worker, and unlocking needs one too.
const MAX_LOCK_WAITERS: u32 = 1024;

static LOCK_WAITERS: Atomic<u32> = Atomic::new(0);

/// Sets or tests a lock. Fails with `ENOLCK` instead of waiting beyond [`MAX_LOCK_WAITERS`].
fn set_lock(session: &FileSession, file: &VfsFile, lock: &mut RangeLock, flags: u32) -> Result {
    let mut attempt = |flags| vfs::lock(file, session.node.get(), lock, flags).map(drop);
    if flags & flag::LOCK_WAIT == 0 || session.holder == 0 {
        return attempt(flags);
    }
    let result = if LOCK_WAITERS.fetch_add(1, Relaxed) < MAX_LOCK_WAITERS {
        attempt(flags)
    } else {
        attempt(flags & !flag::LOCK_WAIT)
            .map_err(|error| if error == EAGAIN { ENOLCK } else { error })
    };
    LOCK_WAITERS.fetch_sub(1, Relaxed);
    result
}

/// Fails if the client must not take a lock of its last session again.
#[inline(never)]
fn admit_restored(session: &FileSession, file: &VfsFile, is_exclusive: bool) -> Result {
    let intent = vfs::intent(file);
    if session.earlier_boots().any(|boot| boot == intent) {
        return Err(EUCLEAN);
    }
    let inode = file.path().inode();
    let has_rebooted = session.earlier_boots().next().is_some();
    holders::check_present(inode.superblock(), session.node, has_rebooted)?;
    let lock = LockUse::new(inode, is_exclusive);
    (session.reclaimer.as_ref().ok_or(ENOLCK)?).admit(lock, || session.is_closed())
}

/// Takes, restores, releases or tests `lock`. A test overwrites it.
#[inline(never)]
pub(super) fn apply(
    session: &FileSession,
    file: &VfsFile,
    lock: &mut RangeLock,
    flags: u32,
    is_restored: bool,
) -> Result {
    if flags & flag::LOCK_TEST != 0 || lock.kind == F_UNLCK {
        return set_lock(session, file, lock, flags);
    }
    let (inode, is_exclusive) = (file.path().inode(), lock.kind != F_RDLCK);
    if is_restored {
        admit_restored(session, file, is_exclusive)?;
    }
    let joins_mapping = session.is_hard() && vfs::has_unpublished_mapping(inode);
    set_lock(session, file, lock, flags)?;
    if session.note_locked_disk(vfs::device_key(inode.superblock())) {
        holders::note_present(inode.superblock());
    }
    if !is_restored {
        reclaim::note_lock(inode, is_exclusive);
    }
    // A reader does not sync the files that the earlier stores refer to, and the server cannot know
    // them. A freeze or a remount syncs them too, and their writers get any other error.
    if joins_mapping && session.handles.count_opens(inode).1 == 0 {
        let _ = vfs::sync_disk(file);
    }
    Ok(())
}
