// SPDX-License-Identifier: GPL-2.0-only

//! Decides whether a hard client may take a lock again that it has had in an earlier session.
//!
//! It may if no program has locked the file since that session has ended, which is at the boot unless
//! this node has ended it later. Each such end begins an *epoch*, and the *history* keeps the epoch in
//! which each file was last locked.
//!
//! Restored locks enter the history only once no client is restoring, because one file may have several.

use super::restart::GRACE_MS;
use crate::{
    sys::{
        machine::now_ms,
        mfs::vfs::{
            self,
            VfsInode, //
        },
        wait::{
            poll_until,
            Deadline, //
        },
    },
    wire::id::NodeId,
};
use kernel::{
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    sync::{
        Mutex,
        MutexGuard,
        SetOnce, //
    },
};

const BOOT_EPOCH: u16 = 1;

/// The interval at which a restoring request checks for the release of earlier sessions.
const POLL_MS: u32 = 10;

struct ClientRecord {
    /// The first epoch in which the client has not held its locks.
    since: u16,
    /// The number of its sessions that may still hold files.
    sessions: u32,
}

#[derive(Default)]
struct Reclaims {
    /// By node.
    clients: RBTree<u16, ClientRecord>,
    /// The epochs of the restored locks that the history lacks, by its keys.
    restored: RBTree<u64, u16>,
    /// From this time on, those locks count like any other.
    until: u64,
}

static RECLAIMS: SetOnce<Pin<KBox<Mutex<Reclaims>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let reclaims = new_mutex!(Reclaims::default(), "RECLAIMS");
    RECLAIMS.populate(KBox::pin_init(reclaims, GFP_KERNEL)?);
    Ok(())
}

fn reclaims() -> Result<MutexGuard<'static, Reclaims>> {
    Ok(RECLAIMS.as_ref().ok_or(ENODEV)?.lock())
}

/// Records a lock that a client has taken, and not restored.
pub(super) fn note_lock(inode: &VfsInode) {
    vfs::note_locked(vfs::history_key(inode), vfs::lock_epoch());
}

/// One session of a client. It must be dropped after the files of that session.
pub(super) struct Reclaimer(NodeId);

impl Reclaimer {
    pub(super) fn new(node: NodeId) -> Result<Self> {
        let clients = &mut reclaims()?.clients;
        match clients.get_mut(&node.get()) {
            Some(client) => client.sessions += 1,
            None => {
                let client = ClientRecord {
                    since: BOOT_EPOCH,
                    sessions: 1,
                };
                clients.try_create_and_insert(node.get(), client, GFP_KERNEL)?;
            }
        }
        Ok(Self(node))
    }

    fn with_client<T>(&self, work: impl FnOnce(&mut ClientRecord) -> T) -> Option<T> {
        reclaims().ok()?.clients.get_mut(&self.0.get()).map(work)
    }

    /// Records the end of a session that holds all locks of its client. Must precede their release.
    pub(super) fn note_end(&self) {
        self.with_client(|client| client.since = vfs::begin_lock_epoch());
    }

    /// Fails with `ENOLCK` if another program may have locked `inode` since the client has lost its
    /// locks.
    pub(super) fn admit(&self, inode: &VfsInode, cancelled: impl Fn() -> bool) -> Result {
        // A new lock would merge with one that an earlier session still holds, and end with it.
        let is_alone = || self.with_client(|client| client.sessions) == Some(1);
        poll_until(Deadline::NEVER, POLL_MS, || is_alone() || cancelled());
        let mut reclaims = reclaims()?;
        let (now, key) = (now_ms(), vfs::history_key(inode));
        if now >= reclaims.until {
            for (key, epoch) in &core::mem::take(&mut reclaims.restored) {
                vfs::note_locked(*key, *epoch);
            }
        }
        let client = reclaims.clients.get(&self.0.get());
        if !client.is_some_and(|it| it.sessions == 1 && vfs::last_locked(key) < it.since) {
            return Err(ENOLCK);
        }
        (reclaims.restored).try_create_and_insert(key, vfs::lock_epoch(), GFP_KERNEL)?;
        reclaims.until = now + GRACE_MS;
        Ok(())
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.with_client(|client| client.sessions -= 1);
    }
}
