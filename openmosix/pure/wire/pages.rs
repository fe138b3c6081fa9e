// SPDX-License-Identifier: GPL-2.0-only

//! Messages that transfer pages, in an image or on demand.

use super::{
    changes::Changes,
    codec::{
        message,
        record,
        Field,
        Full,
        Malformed,
        Message,
        Put,
        Reader, //
    },
    Kind,
    BULK,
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

/// A run of pages with their content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pages<'a> {
    addr: u64,
    data: &'a [u8],
}

impl<'a> Pages<'a> {
    /// Creates the run of pages at `addr` with the contents `data`.
    pub fn new(addr: u64, data: &'a [u8]) -> Result<Self, Malformed> {
        is_run(addr, data.len())
            .then_some(Self { addr, data })
            .ok_or(Malformed)
    }

    /// Returns the header for `count` pages at `addr`.
    pub fn head(addr: u64, count: u32) -> [u8; HEAD] {
        let head = u128::from(addr) | u128::from(count) << 64;
        head.to_le_bytes()
    }

    /// Validates the header for `count` pages, and returns the address of the first page.
    pub fn place(head: &[u8], count: usize) -> Result<u64, Malformed> {
        let mut from = Reader::new(head);
        let (addr, said, zero): (u64, u32, u32) = (from.get()?, from.get()?, from.get()?);
        from.end()?;
        let right = said as usize == count && zero == 0 && is_run(addr, count * PAGE);
        right.then_some(addr).ok_or(Malformed)
    }

    /// Returns the address of the first page.
    pub fn addr(&self) -> u64 {
        self.addr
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
        addresses(self.addr, self.count()).zip(self.data.chunks_exact(PAGE))
    }
}

impl<'a> Field<'a> for Pages<'a> {
    const MIN: usize = HEAD + PAGE;

    fn get(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        let head = from.take(HEAD)?;
        let data = from.rest();
        Self::new(Self::place(head, data.len() / PAGE)?, data)
    }

    fn put(&self, to: &mut dyn Put) -> Result<(), Full> {
        // At most `BULK` bytes, by `new()`.
        to.put(&Self::head(self.addr, self.count() as u32))?;
        to.put(self.data)
    }
}

impl<'a> Message<'a> for Pages<'a> {
    const KIND: Kind = Kind::Pages;
}

record! {
    /// A reference to the part of a file at home that is mapped: `struct openmosix_file_ref` in C.
    pub struct FileRef {
        /// Identifies the file while the process maps it.
        file: u64,
        /// Identifies the contents for all guests of the same home, or 0 if pages are not shared.
        version: u64,
        /// The index of the first page in the file.
        page: u64,
    }
}

impl FileRef {
    /// Refers to no file.
    pub const NONE: Self = Self {
        file: 0,
        version: 0,
        page: 0,
    };
}

message! {
    /// These pages are all zeros.
    pub struct Zeros {
        /// User address of the first page.
        addr: u64,
        /// The number of pages.
        count: u64,
    }

    /// Requests copies of the guest's pages.
    pub struct Fetch {
        /// User address of the first page.
        addr: u64,
        /// The maximum number of pages.
        count: u64,
    }

    /// Requests pages of a file that the process maps.
    pub struct FetchFile {
        /// User address of the first page.
        addr: u64,
        /// The maximum number of pages.
        count: u64,
        /// The file and the index of the first page.
        file_ref: FileRef,
    }

    /// Asks for the first run of shared memory with content in a range. The answer is [`Pages`],
    /// [`Done`] if there is none, or [`NoPage`] if the node has lost it.
    pub struct FetchShared {
        /// First user address.
        start: u64,
        /// First user address after the range.
        end: u64,
        /// 1 if pages that this process has never accessed may be left out, otherwise 0.
        touched: u64,
    }

    /// Ends all threads of the guest. The answer is [`Done`] once they have released their robust
    /// futexes. Shared memory stays readable until home ends the page stream.
    pub struct Terminate {
    }

    /// The requested pages are unavailable.
    pub struct NoPage {
        /// User address of the first page.
        addr: u64,
        /// The number of pages to which the reason applies.
        count: u32,
        /// One of `NoPage::…`.
        why: u32,
    }

    /// Reads bytes of user memory.
    pub struct Peek {
        /// User address.
        addr: u64,
        /// The number of bytes, at most [`BULK`].
        len: u64,
    }

    /// The reply to [`Peek`]. It is short if the rest cannot be read.
    pub struct Bytes<'a> {
        /// The bytes.
        data: &'a [u8],
    }

    /// Applies the changes that a system call has made to user memory.
    pub struct Poke<'a> {
        /// At most [`BULK`] bytes.
        changes: Changes<'a>,
    }

    /// Requests the guest's resource usage. The reply is `Usage`.
    pub struct UsageRequest {
        /// The thread's nice value at home.
        nice: i32,
        /// The id of the thread, as in [`Join`](super::prepare::Join).
        id: u32,
    }

    /// Acknowledges a request.
    pub struct Done {
        /// The number of bytes written.
        len: u64,
    }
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

impl NoPage {
    /// The page is unmapped, lacks the required permissions, or cannot be read.
    pub const FAULT: u32 = 1;
    /// The process has not written to the page, so home's contents are valid.
    pub const EMPTY: u32 = 2;
    /// The node has lost the contents of the page.
    pub const LOST: u32 = 3;
    /// The mapping has been replaced meanwhile.
    pub const CHANGED: u32 = 4;
}
