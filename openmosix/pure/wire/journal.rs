// SPDX-License-Identifier: GPL-2.0-only

//! The journal: changes that a guest has made without a round trip, and that its deputy replays.

use super::{
    direct::Transferred,
    image::ActionRecord,
    List,
    Wire,
    MAX_FIELDS, //
};

/// The maximum number of entries in a message.
pub const MAX_ENTRIES: usize = 256;

/// Entries in the order of the calls.
pub type JournalEntries<'a> = List<'a, Deferred, MAX_ENTRIES>;

/// Entries that cannot wait for the next [`Call`](super::call::Call). There is no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x53, sender = guest, max = MAX_FIELDS)]
pub struct Journal<'a> {
    /// The entries.
    pub entries: JournalEntries<'a>,
}

/// The arguments of a successful `mmap()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct NewMapping {
    /// The descriptor of a file mapping.
    pub fd: u32,
    /// The address that the guest has chosen.
    pub addr: u64,
    pub len: u64,
    pub prot: u32,
    pub flags: u32,
    /// The offset of a file mapping.
    pub offset: u64,
    /// The lease under which the guest's node has cached the file.
    pub lease: u64,
}

/// The calls that a guest has made on a direct descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct DirectProgress {
    pub fd: u32,
    /// The file position after the calls.
    pub position: u64,
    /// The number of reads, and that of writes.
    pub calls: [u32; 2],
    /// The bytes of the reads, and those of the writes.
    pub bytes: [u64; 2],
    /// The highest position that a write has reached.
    pub end: u64,
}

impl DirectProgress {
    /// Starts without any calls.
    pub fn new(fd: u32, position: u64) -> Self {
        Self {
            fd,
            position,
            calls: [0; 2],
            bytes: [0; 2],
            end: 0,
        }
    }

    /// Adds a call. It moves the position if it `advances` and has transferred any bytes.
    pub fn add(&mut self, is_write: bool, advances: bool, done: &Transferred) {
        let ([reads, writes], [read, written]) = (&mut self.calls, &mut self.bytes);
        let (calls, bytes) = if is_write {
            (writes, written)
        } else {
            (reads, read)
        };
        let len = u64::try_from(done.result).unwrap_or(0);
        (*calls, *bytes) = (calls.wrapping_add(1), bytes.wrapping_add(len));
        if is_write && len > 0 {
            self.end = self.end.max(done.position);
        }
        if advances && len > 0 {
            self.position = done.position;
        }
    }
}

/// An entry of a journal: a change that the home node has yet to make.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(size = 48)]
#[repr(u32)]
pub enum Deferred {
    /// A mapping that grows down has a new start address.
    Grown {
        #[wire(pad = 4)]
        start: u64,
    } = 1,
    /// The signal mask has changed.
    Mask {
        #[wire(pad = 4)]
        blocked: u64,
    } = 2,
    /// The action of a signal has changed.
    Action { signal: u32, action: ActionRecord } = 3,
    /// `set_robust_list()`.
    RobustList {
        #[wire(pad = 4)]
        head: u64,
        len: u64,
    } = 4,
    /// `mmap()`.
    Map(NewMapping) = 5,
    /// `munmap()`.
    Unmap {
        #[wire(pad = 4)]
        addr: u64,
        len: u64,
    } = 6,
    /// `mprotect()`.
    Protect {
        #[wire(pad = 4)]
        addr: u64,
        len: u64,
        prot: u64,
    } = 7,
    /// `brk()`.
    Brk {
        #[wire(pad = 4)]
        end: u64,
    } = 8,
    /// `open()` of the file that home has pinned under `lease` and `pin`.
    Open {
        fd: u32,
        flags: u32,
        #[wire(pad = 4)]
        lease: u64,
        pin: u64,
    } = 9,
    /// The position of a file has changed.
    Seek { fd: u32, position: u64 } = 10,
    /// `close()`.
    Close { fd: u32 } = 11,
    /// The calls and the bytes to add to `/proc/PID/io`. Both wrap, which subtracts the reads that
    /// have filled the cache.
    Reads {
        #[wire(pad = 4)]
        calls: u64,
        bytes: u64,
    } = 12,
    /// Reads, writes and seeks on a direct descriptor.
    Direct(DirectProgress) = 13,
    /// Like `Direct`, if the last call is a write that is [in doubt](Transferred::IN_DOUBT).
    DirectInDoubt(DirectProgress) = 14,
    /// Like `Reads`, for writes to private files and local pipes.
    Written {
        #[wire(pad = 4)]
        calls: u64,
        bytes: u64,
    } = 15,
    /// A private file has been read, which may update its access time.
    Accessed { fd: u32 } = 16,
}
