// SPDX-License-Identifier: GPL-2.0-only

//! Messages that transfer pages, in an image or on demand.

use super::{
    changes::Changes,
    codec,
    Code,
    Malformed,
    Wire,
    BULK,
    MAX_FIELDS,
    PAGE, //
};

/// The size of the header that precedes a run of pages.
pub const HEAD: usize = 16;

/// Returns the addresses of `count` contiguous pages.
pub fn addresses(addr: u64, count: usize) -> impl Iterator<Item = u64> {
    (0..count as u64).map(move |number| addr.wrapping_add(number.wrapping_mul(PAGE as u64)))
}

/// Returns whether `len` bytes at `addr` are a valid run of pages.
fn is_run(addr: u64, len: usize) -> bool {
    let whole = addr % PAGE as u64 == 0 && len % PAGE == 0;
    whole && (1..=BULK).contains(&len) && addr.checked_add(len as u64).is_some()
}

/// The position of a run of pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(size = HEAD)]
pub struct PagesHead {
    /// The user address of the first page.
    addr: u64,
    /// The number of pages; not 0.
    count: u32,
}

impl PagesHead {
    /// Returns whether this is the head of a valid run of `len` bytes.
    fn describes(&self, len: usize) -> bool {
        self.count as usize == len / PAGE && is_run(self.addr, len)
    }
}

/// A run of pages with their contents, in an image or as the reply to a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x24, sender = both, max = BULK + MAX_FIELDS, check = Self::is_valid)]
pub struct Pages<'a> {
    head: PagesHead,
    /// The contents, at most 1 MiB.
    data: &'a [u8],
}

impl<'a> Pages<'a> {
    /// Creates the run of pages at `addr` with the contents `data`.
    #[cfg(not(CONFIG_OPENMOSIX))]
    pub fn new(addr: u64, data: &'a [u8]) -> Result<Self, Malformed> {
        let count = u32::try_from(data.len() / PAGE).map_err(|_| Malformed)?;
        let head = PagesHead { addr, count };
        let pages = Self { head, data };
        pages.is_valid().then_some(pages).ok_or(Malformed)
    }

    fn is_valid(&self) -> bool {
        self.head.describes(self.data.len())
    }

    /// Returns the header for `count` pages at `addr`.
    pub fn head(addr: u64, count: u32) -> [u8; HEAD] {
        codec::to_array(&PagesHead { addr, count })
    }

    /// Validates the header for `count` pages, and returns the address of the first page.
    pub fn place(head: &[u8], count: usize) -> Result<u64, Malformed> {
        let head: PagesHead = codec::decode(head)?;
        let is_valid = head.describes(count * PAGE);
        is_valid.then_some(head.addr).ok_or(Malformed)
    }

    /// Returns the address of the first page.
    pub fn addr(&self) -> u64 {
        self.head.addr
    }

    /// Returns the contents of all pages.
    pub fn content(&self) -> &'a [u8] {
        self.data
    }

    /// Returns the number of pages.
    pub fn count(&self) -> usize {
        self.data.len() / PAGE
    }

    /// Returns the address and contents of each page.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &'a [u8])> {
        addresses(self.addr(), self.count()).zip(self.data.chunks_exact(PAGE))
    }
}

/// A reference to the part of a file at home that is mapped: `struct openmosix_file_ref` in C.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct FileRef {
    /// Identifies the file while the process maps it.
    pub file: u64,
    /// A lease that identifies the contents for all guests of the same home, or 0 if pages are not
    /// shared.
    pub version: u64,
    /// The index of the first page in the file.
    pub page: u64,
}

impl FileRef {
    /// Refers to no file.
    pub const NONE: Self = Self {
        file: 0,
        version: 0,
        page: 0,
    };
}

/// These pages are all zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x2a, sender = both)]
pub struct Zeros {
    /// User address of the first page.
    pub addr: u64,
    /// The number of pages.
    pub count: u64,
}

/// Requests copies of the guest's pages. The reply covers a run of pages in the same state: it is
/// [`Pages`], or [`NoPage`] for a run without contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x60, sender = home, reply = Pages<'_>)]
pub struct Fetch {
    /// User address of the first page.
    pub addr: u64,
    /// The maximum number of pages.
    pub count: u64,
}

/// Requests pages of a file that the process maps, on the call stream. The reply is [`Pages`] or
/// [`NoPage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x67, sender = guest, reply = Pages<'_>)]
pub struct FetchFile {
    /// User address of the first page.
    pub addr: u64,
    /// The maximum number of pages.
    pub count: u64,
    /// The file and the index of the first page.
    pub file_ref: FileRef,
}

/// Asks for the first run of shared memory with content in a range. The answer is [`Pages`],
/// [`Done`] if there is none, or [`NoPage`] if the node has lost it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x68, sender = home, reply = Pages<'_>)]
pub struct FetchShared {
    /// First user address.
    pub start: u64,
    /// First user address after the range.
    pub end: u64,
    /// 1 if pages that this process has never accessed may be left out, otherwise 0.
    pub touched: u64,
}

/// Ends all threads of the guest. The answer is [`Done`] once they have released their robust
/// futexes. Shared memory stays readable until home ends the page stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x69, sender = home, reply = Done)]
pub struct Terminate {}

/// Answers [`Evict`](super::life::Evict): home has found no other node for the guest. Home repeats
/// this in each period in which it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x6a, sender = home, reply = Done)]
pub struct EvictRefused {
    /// The bytes up to which the guest waits for memory and does not meet the OOM killer, because
    /// its job has reserved them on another node. Otherwise 0.
    pub reserved: u64,
}

/// Asks a guest that is sending its memory to send `Abort` in place of the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x6b, sender = home, reply = Done)]
pub struct CancelMemory {}

/// Gives a guest the clocks of its home node after that has slept. The reply has the length 0 if
/// the guest's node knows of another epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x6d, sender = home, reply = Done)]
pub struct SetClocks {
    /// The nanoseconds by which the clocks of the process are ahead of those of the guest's node.
    pub ahead: super::prepare::Clock,
    /// The epoch of home's last [`Sleep`](super::control::Sleep) before it measured these, or 0
    /// if only the time of day has been set.
    pub epoch: u32,
}

/// The requested pages are unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x61, sender = both)]
pub struct NoPage {
    /// User address of the first page.
    pub addr: u64,
    /// The number of pages to which the reason applies.
    pub count: u32,
    /// The reason.
    pub why: Code<NoPageCause>,
}

/// Reads bytes of user memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x62, sender = home, reply = Bytes<'_>)]
pub struct Peek {
    /// User address.
    pub addr: u64,
    /// The number of bytes, at most [`BULK`].
    pub len: u64,
}

/// The reply to [`Peek`]. It is short if the rest cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x63, sender = guest, max = BULK + MAX_FIELDS)]
pub struct Bytes<'a> {
    /// The bytes.
    pub data: &'a [u8],
}

/// Applies the changes that a system call has made to user memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x64, sender = home, max = BULK + MAX_FIELDS, reply = Done)]
pub struct Poke<'a> {
    /// The meaning of the changes.
    pub kind: PokeKind,
    /// At most [`BULK`] bytes of changes, each a [`ChangeHead`](super::changes::ChangeHead) and its
    /// contents. Unchanged bytes are not sent, so concurrent stores to adjacent bytes survive.
    pub changes: Changes<'a>,
}

/// The meaning of the changes in a [`Poke`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum PokeKind {
    /// Bytes that a call has stored.
    Stores = 1,
    /// Whole pages of a file, which the guest installs only where it has no private page.
    Originals = 2,
    /// Pages that were zero before the call. Only their other bytes are stored.
    OverZeros = 3,
}

/// Requests the guest's resource usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x66, sender = home, reply = super::life::Usage)]
pub struct UsageRequest {
    /// The thread's nice value at home.
    pub nice: i32,
    /// The id of the thread, as in [`Join`](super::prepare::Join).
    pub id: u32,
    /// 1 if home would stop polling a thread that promises to report its wake-up, otherwise 0.
    pub may_park: u32,
    /// 1 if home had room for the process at the previous poll, otherwise 0.
    pub fits_home: u32,
}

/// Acknowledges a request, including [`Join`](super::prepare::Join).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x65, sender = guest, max = 16)]
pub struct Done {
    /// The number of bytes written.
    pub len: u64,
}

impl Zeros {
    /// Creates the message for `count` zero pages at `addr`.
    pub fn new(addr: u64, count: usize) -> Self {
        let count = count as u64;
        Self { addr, count }
    }

    /// Returns the address of the first page and the number of pages.
    pub fn place(&self) -> Result<(u64, usize), Malformed> {
        let count = usize::try_from(self.count).map_err(|_| Malformed)?;
        let len = count.checked_mul(PAGE).ok_or(Malformed)?;
        is_run(self.addr, len)
            .then_some((self.addr, count))
            .ok_or(Malformed)
    }
}

/// The reason why pages are unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[repr(u32)]
pub enum NoPageCause {
    /// The page is unmapped, lacks the required permissions, or cannot be read.
    Fault = 1,
    /// The process has not written to the page, so home's contents are valid.
    Empty = 2,
    /// The node has lost the contents of the page.
    Lost = 3,
    /// The mapping has been replaced meanwhile.
    Changed = 4,
}
