// SPDX-License-Identifier: GPL-2.0-only

//! The journal: changes that a guest has made without a round trip, and that its deputy replays.

use super::{
    direct::Transferred,
    image::ActionRecord,
    List,
    Malformed,
    Wire,
    MAX_FIELDS, //
};

/// The maximum number of entries in a message.
pub const MAX_ENTRIES: usize = 256;

/// The most bytes that a guest appends to a file between two round trips.
pub const MAX_DEFERRED_BYTES: usize = 256 << 10;

/// An encoded [`Deferred`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct JournalEntry {
    /// The number of the variant.
    pub kind: u32,
    /// A descriptor or a signal.
    pub number: u32,
    /// The other fields.
    pub args: [u64; 5],
}

/// Entries in the order of the calls.
pub type JournalEntries<'a> = List<'a, JournalEntry, MAX_ENTRIES>;

/// Entries that cannot wait for the next [`Call`](super::call::Call). There is no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x53, sender = guest, max = MAX_FIELDS)]
pub struct Journal<'a> {
    /// The entries.
    pub entries: JournalEntries<'a>,
}

/// Deferred writes. There is no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x57, sender = guest, max = 8 + MAX_DEFERRED_BYTES)]
pub struct Writes<'a> {
    /// The descriptor of the latest call.
    pub fd: u32,
    /// The number of calls.
    pub calls: u32,
    /// The data of all of them.
    pub data: &'a [u8],
}

/// The arguments of a successful `mmap()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewMapping {
    /// The address that the guest has chosen.
    pub addr: u64,
    pub len: u64,
    pub prot: u32,
    pub flags: u32,
    /// The descriptor and the offset of a file mapping.
    pub fd: u32,
    pub offset: u64,
    /// The lease under which the guest's node has cached the file.
    pub lease: u64,
}

/// The calls that a guest has made on a direct descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectProgress {
    pub fd: u32,
    /// The file position after them.
    pub position: u64,
    /// The reads and the writes, and their bytes.
    pub calls: [u32; 2],
    pub bytes: [u64; 2],
    /// The highest position that a write has reached.
    pub end: u64,
    /// The last call is a write that is [in doubt](Transferred::IN_DOUBT).
    pub is_in_doubt: bool,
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
            is_in_doubt: false,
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
        self.is_in_doubt |= done.result == Transferred::IN_DOUBT;
        if is_write && len > 0 {
            self.end = self.end.max(done.position);
        }
        if advances && len > 0 {
            self.position = done.position;
        }
    }
}

/// A change that the home node has yet to make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deferred {
    /// A mapping that grows down has a new start address.
    Grown { start: u64 },
    /// The signal mask has changed.
    Mask { blocked: u64 },
    /// The action of a signal has changed.
    Action { signal: u32, action: ActionRecord },
    /// `set_robust_list()`.
    RobustList { head: u64, len: u64 },
    /// `mmap()`.
    Map(NewMapping),
    /// `munmap()`.
    Unmap { addr: u64, len: u64 },
    /// `mprotect()`.
    Protect { addr: u64, len: u64, prot: u64 },
    /// `brk()`.
    Brk { end: u64 },
    /// `open()` of the file that home has pinned under `lease` and `pin`.
    Open {
        fd: u32,
        flags: u32,
        lease: u64,
        pin: u64,
    },
    /// The position of a file has changed.
    Seek { fd: u32, position: u64 },
    /// `close()`.
    Close { fd: u32 },
    /// The calls and the bytes to add to `/proc/PID/io`. Both wrap, which subtracts the reads that
    /// have filled the cache.
    Reads { calls: u64, bytes: u64 },
    /// Reads, writes and seeks on a direct descriptor.
    Direct(DirectProgress),
}

impl From<Deferred> for JournalEntry {
    fn from(deferred: Deferred) -> Self {
        let (kind, number, args) = match deferred {
            Deferred::Grown { start } => (1, 0, [start, 0, 0, 0, 0]),
            Deferred::Mask { blocked } => (2, 0, [blocked, 0, 0, 0, 0]),
            Deferred::Action { signal, action: it } => {
                (3, signal, [it.handler, it.flags, it.restorer, it.mask, 0])
            }
            Deferred::RobustList { head, len } => (4, 0, [head, len, 0, 0, 0]),
            Deferred::Map(it) => {
                let mode = u64::from(it.prot) | u64::from(it.flags) << 32;
                (5, it.fd, [it.addr, it.len, mode, it.offset, it.lease])
            }
            Deferred::Unmap { addr, len } => (6, 0, [addr, len, 0, 0, 0]),
            Deferred::Protect { addr, len, prot } => (7, 0, [addr, len, prot, 0, 0]),
            Deferred::Brk { end } => (8, 0, [end, 0, 0, 0, 0]),
            Deferred::Open {
                fd,
                flags,
                lease,
                pin,
            } => (9, fd, [flags.into(), lease, pin, 0, 0]),
            Deferred::Seek { fd, position } => (10, fd, [position, 0, 0, 0, 0]),
            Deferred::Close { fd } => (11, fd, [0; 5]),
            Deferred::Reads { calls, bytes } => (12, 0, [calls, bytes, 0, 0, 0]),
            Deferred::Direct(it) => {
                let ([reads, writes], [read, written]) = (it.calls, it.bytes);
                let calls = u64::from(reads) | u64::from(writes) << 32;
                let kind = if it.is_in_doubt { 14 } else { 13 };
                (kind, it.fd, [it.position, calls, read, written, it.end])
            }
        };
        Self { kind, number, args }
    }
}

impl TryFrom<JournalEntry> for Deferred {
    type Error = Malformed;

    fn try_from(entry: JournalEntry) -> Result<Self, Malformed> {
        let (fd, [a, b, c, d, e]) = (entry.number, entry.args);
        let deferred = match entry.kind {
            1 => Self::Grown { start: a },
            2 => Self::Mask { blocked: a },
            3 => Self::Action {
                signal: entry.number,
                action: ActionRecord {
                    handler: a,
                    flags: b,
                    restorer: c,
                    mask: d,
                },
            },
            4 => Self::RobustList { head: a, len: b },
            5 => Self::Map(NewMapping {
                addr: a,
                len: b,
                prot: c as u32,
                flags: (c >> 32) as u32,
                fd,
                offset: d,
                lease: e,
            }),
            6 => Self::Unmap { addr: a, len: b },
            7 => Self::Protect {
                addr: a,
                len: b,
                prot: c,
            },
            8 => Self::Brk { end: a },
            9 => Self::Open {
                fd,
                flags: a as u32,
                lease: b,
                pin: c,
            },
            10 => Self::Seek { fd, position: a },
            11 => Self::Close { fd },
            12 => Self::Reads { calls: a, bytes: b },
            13 | 14 => Self::Direct(DirectProgress {
                fd,
                position: a,
                calls: [b as u32, (b >> 32) as u32],
                bytes: [c, d],
                end: e,
                is_in_doubt: entry.kind == 14,
            }),
            _ => return Err(Malformed),
        };
        // Unused fields must be zero.
        (JournalEntry::from(deferred) == entry)
            .then_some(deferred)
            .ok_or(Malformed)
    }
}
