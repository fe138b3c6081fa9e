// SPDX-License-Identifier: GPL-2.0-only

//! Direct file access (DFSA): decides which calls a guest executes at the file's server.
//!
//! See Documentation/openmosix/internals/direct.rst.
//!
//! Locks: only the deputy itself takes `DirectShares::shares`.

pub(crate) use super::client::direct::DirectClient;
use super::client::shares::FileShare;
use crate::{
    local::direct::{
        DataCall,
        MIN_TRANSFER, //
    },
    sys::{
        machine::now_ms,
        mfs::direct::RemoteDescriptor,
        recorder::is_recorded, //
    },
    wire::{
        direct::{
            DirectAccess,
            DirectFile,
            Transferred, //
        },
        id::NodeId,
        journal::DirectProgress, //
    }, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex, //
    },
};

/// The most files that are shared for one thread. A new share ends the oldest.
const MAX_SHARES: usize = 64;

/// How long a thread's data goes through home after its node could not use a share.
const BACKOFF_MS: u64 = 60_000;

/// The files that a deputy has shared with the node of its guest.
#[pin_data]
pub(crate) struct DirectShares {
    node: NodeId,
    backoff_until_ms: Atomic<u64>,
    /// The oldest first.
    #[pin]
    shares: Mutex<KVec<Arc<FileShare>>>,
}

impl DirectShares {
    /// Creates the state for a guest on `node`.
    pub(crate) fn new(node: NodeId) -> impl PinInit<Self> {
        pin_init!(Self {
            node,
            backoff_until_ms: Atomic::new(0),
            shares <- new_mutex!(KVec::new(), "DirectShares::shares"),
        })
    }

    fn permits(&self, descriptor: &RemoteDescriptor) -> bool {
        let info = descriptor.info();
        // The recorders of a saved job see only the writes that this node executes.
        info.is_permitted
            && !(info.may_write && is_recorded())
            && !(info.may_write && descriptor.file().inode().state().needs_log(self.node))
            && now_ms() >= self.backoff_until_ms.load(Relaxed)
            && descriptor.file().state().may_share()
    }

    /// Returns whether the guest may be asked to transfer the data of `fd`.
    pub(crate) fn is_direct(&self, fd: u32) -> bool {
        RemoteDescriptor::with(fd, false, |it| self.permits(it)) == Some(true)
    }

    fn find(&self, descriptor: &RemoteDescriptor) -> Option<Arc<FileShare>> {
        let (shares, open) = (self.shares.lock(), descriptor.file().state());
        let is_found = |share: &&Arc<FileShare>| !share.has_ended() && open.has_share(share);
        shares.iter().find(is_found).cloned()
    }

    /// Returns the share of a file, and creates it if necessary.
    fn share(&self, descriptor: &RemoteDescriptor) -> Result<Arc<FileShare>> {
        match self.find(descriptor) {
            Some(share) if share.is_usable() => return Ok(share),
            Some(share) => share.end(),
            None => {}
        }
        let (file, info) = (descriptor.file(), descriptor.info());
        let access =
            DirectAccess::Read.only_if(info.may_read) | DirectAccess::Write.only_if(info.may_write);
        let share = FileShare::new(file, self.node, access)?;
        let mut shares = self.shares.lock();
        shares.retain(|share| !share.has_ended());
        if shares.len() >= MAX_SHARES {
            // A guest that still has the file finds the share gone, and asks again.
            shares.remove(0)?.end();
        }
        shares
            .push(share.clone(), GFP_KERNEL)
            .map_err(Error::from)
            .and_then(|()| file.state().add_share(share.clone()))
            .inspect_err(|_| share.end())?;
        Ok(share)
    }

    /// Shares a file, and describes it at `position`. The guest may write only if it is about to, or
    /// already could: each writer makes this node doubt the file after a crash of the server.
    fn describe(
        &self,
        descriptor: &RemoteDescriptor,
        position: u64,
        write: bool,
    ) -> Option<(Arc<FileShare>, DirectFile)> {
        let share = self
            .share(descriptor)
            .inspect_err(|_| self.back_off())
            .ok()?;
        let mut file = DirectFile {
            write_flags: descriptor.info().write_flags,
            position,
            ..share.file
        };
        if (write || share.is_writing()) && file.permits(true) {
            share.set_writing(true);
            descriptor.expect_writes(share.generation);
        } else {
            file.access.set(DirectAccess::Write, false);
        }
        Some((share, file))
    }

    fn back_off(&self) {
        self.backoff_until_ms.store(now_ms() + BACKOFF_MS, Relaxed);
    }

    /// Lets `run` have the guest execute `call` of `len` bytes. Returns the result of the call, or
    /// `None` if this node has to execute it.
    ///
    /// A small read is worth it only if `may_hand_over` says that the following ones will need no
    /// round trip.
    #[inline(never)]
    pub(crate) fn transfer(
        &self,
        call: &DataCall,
        len: u64,
        may_hand_over: impl FnOnce() -> bool,
        run: impl FnOnce(DirectFile) -> Result<Transferred>,
    ) -> Result<Option<i64>> {
        let transfer = |descriptor: &RemoteDescriptor| {
            let info = descriptor.info();
            let is_worthwhile = if call.is_write {
                info.may_write
            } else {
                info.may_read
                    && info.is_large
                    && (len >= MIN_TRANSFER || info.is_private && may_hand_over())
            };
            if !is_worthwhile || !self.permits(descriptor) {
                return Ok(None);
            }
            let position = call.offset.unwrap_or(info.position);
            if let Err(error) = descriptor.verify(call.is_write, position, len as usize) {
                return Ok(Some(error.to_errno().into()));
            }
            let Some((share, file)) = self.describe(descriptor, position, call.is_write) else {
                return Ok(None);
            };
            // The next user of the position must not be overtaken by this write.
            let done = run(file).inspect_err(|_| share.abandon())?;
            if done.result == Transferred::IN_DOUBT {
                share.abandon();
            } else if call.is_write {
                share.set_writing(false);
            }
            if done.result == Transferred::UNAVAILABLE {
                share.end();
                self.back_off();
            }
            if done.falls_back() {
                return Ok(None);
            }
            let mut progress = DirectProgress::new(call.fd, info.position);
            progress.add(call.is_write, call.offset.is_none(), &done);
            account(
                descriptor,
                &progress,
                call.offset.is_none(),
                share.generation,
            );
            Ok(Some(done.call_result()))
        };
        RemoteDescriptor::with(call.fd, call.offset.is_none(), transfer).unwrap_or(Ok(None))
    }

    /// Describes the file of `call` if the guest may use it without round trips.
    #[inline(never)]
    pub(crate) fn hand_over(&self, call: &DataCall) -> Option<DirectFile> {
        RemoteDescriptor::with(call.fd, false, |descriptor| {
            let info = descriptor.info();
            let is_worthwhile = || info.is_large || self.find(descriptor).is_some();
            if !info.is_private || !is_worthwhile() || !self.permits(descriptor) {
                return None;
            }
            Some(self.describe(descriptor, info.position, call.is_write)?.1)
        })?
    }

    /// Replays the calls that the guest has made on a descriptor that was handed over.
    pub(crate) fn replay(&self, progress: &DirectProgress, is_in_doubt: bool) -> Result {
        RemoteDescriptor::with(progress.fd, true, |descriptor| {
            if let Some(share) = self.find(descriptor).filter(|_| is_in_doubt) {
                share.abandon();
            }
            let generation = descriptor.file().state().generation();
            account(descriptor, progress, true, generation);
        })
        .ok_or(EPROTO)
    }

    /// Records that the guest has returned all its descriptors, so that a sync covers its writes.
    pub(crate) fn end_writes(&self) {
        for share in self.shares.lock().iter() {
            share.set_writing(false);
        }
    }

    /// Revokes all shares. Afterwards, or at least before the task's locks are released, the guest
    /// can no longer write.
    pub(crate) fn revoke_all(&self) {
        let shares = core::mem::take(&mut *self.shares.lock());
        shares.iter().for_each(FileShare::end);
        let written = shares.iter().filter(|share| share.file.permits(true));
        written.for_each(|share| share.wait_revoked());
    }
}

fn account(descriptor: &RemoteDescriptor, done: &DirectProgress, seeks: bool, generation: u32) {
    if seeks {
        descriptor.seek(done.position);
    }
    let inode = descriptor.file().inode();
    inode.state().note_direct_write(inode, done.end);
    for (index, (calls, bytes)) in done.calls.into_iter().zip(done.bytes).enumerate() {
        descriptor.count(index == 1, calls.into(), bytes, generation);
    }
}
