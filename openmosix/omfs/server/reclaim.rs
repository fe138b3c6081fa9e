// SPDX-License-Identifier: GPL-2.0-only

//! Decides whether a hard client may take a lock again that it has had in an earlier session.
//!
//! It may if no program has taken a conflicting lock on the file since that session has ended, which
//! is at the boot unless this node has ended it later. Each such end begins an epoch of the
//! [history](super::lock_history).
//!
//! One file may have several locks, and a recovery may start again. Restored locks therefore enter
//! the history only once their recovery is complete, and no client has restored a lock for a while.

use super::{
    handles::ServedHandles,
    holders,
    lock_history::{
        self,
        LockEpoch,
        LockUse,
        Novelty,
        BOOT_EPOCH, //
    },
    restart::GRACE_MS, //
};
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

/// The interval at which a restoring request checks for the release of earlier sessions.
const POLL_MS: u32 = 10;

struct ClientRecord {
    /// The first epoch in which the client has not held its locks.
    since: LockEpoch,
    /// The number of its sessions that may still hold files.
    sessions: u32,
    /// The client has restored a lock, and has not completed a recovery since.
    is_restoring: bool,
    /// Its restored locks that the history lacks.
    restored: RBTree<LockUse, LockEpoch>,
}

impl ClientRecord {
    fn record_restored(&mut self) {
        for (lock, epoch) in &core::mem::take(&mut self.restored) {
            lock.record_restored(*epoch);
        }
    }
}

#[derive(Default)]
struct Reclaims {
    /// By node.
    clients: RBTree<u16, ClientRecord>,
    /// From this time on, the locks of complete recoveries count like any other.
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

/// Records a lock that a program has taken, and not restored.
pub(in crate::omfs) fn note_lock(inode: &VfsInode, is_exclusive: bool) {
    let novelty = LockUse::new(inode, is_exclusive).record_in(lock_history::epoch());
    if novelty != Novelty::Repeated {
        // All clients are absent late in a shutdown, when unrelated files are locked.
        holders::note_absent(inode.superblock(), novelty == Novelty::FirstOfWatched);
    }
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
                    is_restoring: false,
                    restored: RBTree::new(),
                };
                clients.try_create_and_insert(node.get(), client, GFP_KERNEL)?;
            }
        }
        Ok(Self(node))
    }

    fn with_client<T>(&self, work: impl FnOnce(&mut ClientRecord) -> T) -> Option<T> {
        reclaims().ok()?.clients.get_mut(&self.0.get()).map(work)
    }

    /// Records that the client's programs can use the restored locks.
    pub(super) fn note_recovery(&self) {
        self.with_client(|client| client.is_restoring = false);
    }

    /// Records the end of a session that holds all locks of its client. Must precede their release.
    pub(super) fn note_end(&self, handles: &ServedHandles) {
        handles.for_each_inode(|inode| {
            if vfs::has_had_locks(inode) {
                lock_history::watch(inode);
            }
        });
        self.with_client(|client| {
            client.record_restored();
            client.since = lock_history::begin_epoch();
        });
    }

    /// Fails like [`LockUse::check_uncontested`], for the time since the client has lost its locks.
    pub(super) fn admit(&self, lock: LockUse, cancelled: impl Fn() -> bool) -> Result {
        // A new lock would merge with one that an earlier session still holds, and end with it.
        let is_alone = || self.with_client(|client| client.sessions) == Some(1);
        let _ = poll_until(Deadline::NEVER, POLL_MS, || is_alone() || cancelled());
        let mut reclaims = reclaims()?;
        let now = now_ms();
        if now >= reclaims.until {
            let recovered = reclaims.clients.values_mut().filter(|it| !it.is_restoring);
            recovered.for_each(ClientRecord::record_restored);
        }
        let client = reclaims.clients.get_mut(&self.0.get());
        let client = client.filter(|it| it.sessions == 1).ok_or(ENOLCK)?;
        lock.check_uncontested(client.since)?;
        (client.restored).try_create_and_insert(lock, lock_history::epoch(), GFP_KERNEL)?;
        client.is_restoring = true;
        reclaims.until = now + GRACE_MS;
        Ok(())
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.with_client(|client| client.sessions -= 1);
    }
}
