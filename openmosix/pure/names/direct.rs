// SPDX-License-Identifier: GPL-2.0-only

//! Direct descriptors: the oMFS files that a guest reads and writes without a round trip home.
//!
//! They are handed over and forgotten like [local descriptors](super::descriptors), but cache
//! nothing: each call goes to the file's server.

use super::{
    cache::ThreadView,
    descriptors::MAX_SEEK,
    nr, //
};
use crate::{
    syscall::Args,
    wire::{
        direct::{
            DirectFile,
            Transferred, //
        },
        journal::{
            Deferred,
            DirectProgress, //
        }, //
    }, //
};

/// The most descriptors in a table.
pub const MAX_DIRECT: usize = 8;

/// The bytes from which a transfer is worth a second round trip home.
pub const MIN_TRANSFER: u64 = 16 << 10;

/// How long a descriptor is used after the sending of the call that has handed it over. This bounds
/// the delay of a new limit or fanotify mark, and stops a guest that is cut off from home.
const TERM_MS: u64 = 1_000;

/// A call that reads or writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataCall {
    pub fd: u32,
    pub is_write: bool,
    /// The position, unless the call uses that of the file.
    pub offset: Option<u64>,
    /// The address and length of the buffer, or of an array of `struct iovec`.
    pub addr: u64,
    pub count: u64,
    pub is_vector: bool,
}

impl DataCall {
    /// Recognises a call. Calls with `RWF_*` flags are left to the home node.
    pub fn parse(nr: u32, args: &Args) -> Option<Self> {
        let [fd, addr, count, offset, _, flags] = *args;
        let offset = match nr {
            nr::READ | nr::WRITE | nr::READV | nr::WRITEV => None,
            nr::PREADV2 | nr::PWRITEV2 if flags as u32 != 0 => return None,
            nr::PREADV2 | nr::PWRITEV2 if offset == u64::MAX => None,
            nr::PREAD | nr::PWRITE | nr::PREADV | nr::PWRITEV | nr::PREADV2 | nr::PWRITEV2 => {
                Some(i64::try_from(offset).ok()? as u64)
            }
            _ => return None,
        };
        Some(Self {
            fd: fd as u32,
            is_write: matches!(
                nr,
                nr::WRITE | nr::PWRITE | nr::WRITEV | nr::PWRITEV | nr::PWRITEV2
            ),
            offset,
            addr,
            count,
            is_vector: !matches!(nr, nr::READ | nr::WRITE | nr::PREAD | nr::PWRITE),
        })
    }
}

/// Returns the descriptor that the reply to a call describes with `Reply::IS_DIRECT`.
pub fn described(nr: u32, args: &Args, result: i64) -> Option<u32> {
    match nr {
        nr::OPEN | nr::OPENAT | nr::CREAT => u32::try_from(result).ok(),
        _ => DataCall::parse(nr, args).map(|call| call.fd),
    }
}

/// The descriptors that are likely to be direct files. A wrong guess only costs time.
#[derive(Clone, Copy, Default)]
pub struct DirectHints {
    /// Masks, by the number modulo 64.
    known: u64,
    direct: u64,
}

impl DirectHints {
    fn bit(fd: u32) -> u64 {
        1 << (fd % u64::BITS)
    }

    /// Records the reply to a call.
    pub fn learn(&mut self, nr: u32, args: &Args, result: i64, is_direct: bool) {
        if matches!(nr, nr::DUP2 | nr::DUP3) {
            self.known &= !Self::bit(args[1] as u32);
        } else if let Some(bit) = described(nr, args, result).map(Self::bit) {
            self.known |= bit;
            self.direct = self.direct & !bit | if is_direct { bit } else { 0 };
        }
    }

    /// Returns whether `fd` is a direct file, if a reply has said so.
    pub fn get(&self, fd: u32) -> Option<bool> {
        (self.known & Self::bit(fd) != 0).then_some(self.direct & Self::bit(fd) != 0)
    }
}

#[derive(Clone, Copy)]
struct DirectDescriptor {
    /// The file, with the position that home has.
    file: DirectFile,
    view: ThreadView,
    expires_ms: u64,
    /// The position, and the calls that home does not know of.
    progress: DirectProgress,
}

/// The direct descriptors of a process.
#[derive(Default)]
pub struct DirectTable {
    slots: [Option<DirectDescriptor>; MAX_DIRECT],
    /// The journal has had an entry since the last call. Another process that learns of a direct
    /// write could then find the home node behind.
    is_ahead: bool,
}

impl DirectTable {
    fn find(&mut self, fd: u32) -> Option<&mut DirectDescriptor> {
        let mut descriptors = self.slots.iter_mut().flatten();
        descriptors.find(|it| it.progress.fd == fd)
    }

    fn forget_if(&mut self, is_gone: impl Fn(&DirectDescriptor) -> bool) {
        for slot in &mut self.slots {
            slot.take_if(|it| is_gone(it));
        }
    }

    /// Applies a reply that has given the thread `view`. Home has all positions at that time.
    pub fn renew(&mut self, view: &ThreadView, sent_ms: u64, new: Option<(u32, DirectFile)>) {
        self.forget_if(|it| !it.view.continues(view) || it.expires_ms <= sent_ms);
        let Some((fd, file)) = new else {
            return;
        };
        self.forget_if(|it| it.progress.fd == fd);
        let oldest = self
            .slots
            .iter_mut()
            .min_by_key(|slot| slot.map(|it| it.expires_ms));
        if let Some(slot) = oldest {
            *slot = Some(DirectDescriptor {
                file,
                view: *view,
                expires_ms: sent_ms + TERM_MS,
                progress: DirectProgress::new(fd, file.position),
            });
        }
    }

    /// Returns the file, with the position at which `call` starts, if it needs no round trip.
    pub fn begin(&mut self, call: &DataCall, now_ms: u64) -> Option<DirectFile> {
        let is_blocked = call.is_write && self.is_ahead;
        let it = self.find(call.fd)?;
        let file = DirectFile {
            position: call.offset.unwrap_or(it.progress.position),
            ..it.file
        };
        (!is_blocked && now_ms < it.expires_ms && file.permits(call.is_write)).then_some(file)
    }

    /// Records the result of a call for which [`Self::begin`] has returned a file.
    pub fn complete(&mut self, call: &DataCall, done: &Transferred) {
        if let Some(it) = self.find(call.fd) {
            it.progress.add(call.is_write, call.offset.is_none(), done);
            if it.progress.is_in_doubt {
                // Home orders the next access after the write.
                it.expires_ms = 0;
            }
        }
    }

    /// Completes an `lseek()` that succeeds on every file system, and returns the new position.
    pub fn seek(&mut self, fd: u32, offset: i64, whence: u32) -> Option<u64> {
        let position = &mut self.find(fd)?.progress.position;
        let base = *[0, *position].get(whence as usize)?;
        let limit = MAX_SEEK.max(*position);
        *position = base.checked_add_signed(offset).filter(|to| *to <= limit)?;
        Some(*position)
    }

    /// Records a journal entry.
    pub fn note(&mut self, entry: &Deferred) {
        self.is_ahead |= matches!(
            entry,
            Deferred::Mask { .. }
                | Deferred::Action { .. }
                | Deferred::Open { .. }
                | Deferred::Close { .. }
        );
    }

    /// Records a deferred write.
    pub fn set_ahead(&mut self) {
        self.is_ahead = true;
    }

    /// Returns the entries that bring home up to date.
    pub fn take_changes(&mut self) -> impl Iterator<Item = Deferred> + '_ {
        self.slots.iter_mut().flatten().filter_map(|it| {
            let DirectProgress { fd, position, .. } = it.progress;
            let known = DirectProgress::new(fd, it.file.position);
            let progress = core::mem::replace(&mut it.progress, DirectProgress::new(fd, position));
            it.file.position = position;
            (progress != known).then_some(Deferred::Direct(progress))
        })
    }

    /// Forgets all descriptors. Must follow [`Self::take_changes`].
    pub fn forget_all(&mut self) {
        self.slots.fill(None);
    }

    /// Forgets the descriptors that a forwarded call may affect. Must follow
    /// [`Self::take_changes`].
    pub fn forget_before(&mut self, nr: u32, args: &Args) {
        const MAP_ANONYMOUS: u64 = 0x20;

        self.is_ahead = false;
        let uses_position = matches!(nr, nr::LSEEK | nr::CLOSE | nr::FCNTL | nr::GETDENTS);
        if uses_position || DataCall::parse(nr, args).is_some() {
            self.forget_if(|it| it.progress.fd == args[0] as u32);
        } else if !nr::keeps_descriptors(nr) || nr == nr::MMAP && args[3] & MAP_ANONYMOUS == 0 {
            // A mapping must show the process's own writes, which takes a call at home.
            self.forget_all();
        }
    }
}
