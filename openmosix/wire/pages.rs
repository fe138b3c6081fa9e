// SPDX-License-Identifier: GPL-2.0-only

//! Pages: in an image, and one by one on the page stream.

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

/// Bytes of a run of pages before their content.
pub(crate) const HEAD: usize = 16;

/// The addresses of `count` pages that lie one after the other.
pub(crate) fn addresses(addr: u64, count: usize) -> impl Iterator<Item = u64> {
    (0..count as u64).map(move |number| addr.wrapping_add(number.wrapping_mul(PAGE as u64)))
}

/// Can so many bytes at this address be a run of pages?
fn is_run(addr: u64, len: usize) -> bool {
    let whole = addr % PAGE as u64 == 0 && len % PAGE == 0;
    whole && (1..=BULK).contains(&len) && addr.checked_add(len as u64).is_some()
}

/// A run of pages with their content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pages<'a> {
    addr: u64,
    data: &'a [u8],
}

impl<'a> Pages<'a> {
    /// The run of pages at `addr` with the content `data`.
    pub(crate) fn new(addr: u64, data: &'a [u8]) -> Result<Self, Malformed> {
        is_run(addr, data.len())
            .then_some(Self { addr, data })
            .ok_or(Malformed)
    }

    /// The bytes that go before the content of `count` pages at `addr`.
    pub(crate) fn head(addr: u64, count: u32) -> [u8; HEAD] {
        let head = u128::from(addr) | u128::from(count) << 64;
        head.to_le_bytes()
    }

    /// Reads the bytes before the content of `count` pages: where the first one is.
    pub(crate) fn place(head: &[u8], count: usize) -> Result<u64, Malformed> {
        let mut from = Reader::new(head);
        let (addr, said, zero): (u64, u32, u32) = (from.get()?, from.get()?, from.get()?);
        from.end()?;
        let right = said as usize == count && zero == 0 && is_run(addr, count * PAGE);
        right.then_some(addr).ok_or(Malformed)
    }

    /// Where the first one is.
    pub(crate) fn addr(&self) -> u64 {
        self.addr
    }

    /// The bytes of all of them.
    pub(crate) fn content(&self) -> &'a [u8] {
        self.data
    }

    /// How many pages there are.
    pub(crate) fn count(&self) -> usize {
        self.data.len() / PAGE
    }

    /// Each page's address and content.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &'a [u8])> {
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
    /// The part of a file of home that a mapping shows: `struct openmosix_file_ref` of C.
    pub(crate) struct FileRef {
        /// Names the file, as long as the process maps it.
        file: u64,
        /// Names its content for all guests of that home, or 0: each has pages of its own.
        version: u64,
        /// The number of its first page.
        page: u64,
    }
}

message! {
    /// These pages are all zeros.
    pub(crate) struct Zeros {
        /// User address of the first.
        addr: u64,
        /// How many.
        count: u64,
    }

    /// Send me copies of these pages.
    pub(crate) struct Fetch {
        /// User address of the first.
        addr: u64,
        /// How many; fewer may come.
        count: u64,
    }

    /// Send me pages of a file that the process maps.
    pub(crate) struct FetchFile {
        /// User address of the first.
        addr: u64,
        /// How many; fewer may come.
        count: u64,
        /// The file, and which page of it that is.
        file_ref: FileRef,
    }

    /// Asks for the first run of shared memory with content in a range. The answer is [`Pages`],
    /// [`Done`] if there is none, or [`NoPage`] if the node has lost it.
    pub(crate) struct FetchShared {
        /// First user address.
        start: u64,
        /// First user address after the range.
        end: u64,
        /// 1 if pages that this process has never accessed may be left out, otherwise 0.
        touched: u64,
    }

    /// Ends all threads of the guest. The answer is [`Done`] once they have released their robust
    /// futexes. Shared memory stays readable until home ends the page stream.
    pub(crate) struct Terminate {
    }

    /// There are no such pages.
    pub(crate) struct NoPage {
        /// User address of the first.
        addr: u64,
        /// How many, for the same reason.
        count: u32,
        /// One of `NoPage::…`.
        why: u32,
    }

    /// Read bytes of user memory.
    pub(crate) struct Peek {
        /// User address.
        addr: u64,
        /// How many bytes, at most [`BULK`].
        len: u64,
    }

    /// The bytes asked for; fewer when the rest cannot be read.
    pub(crate) struct Bytes<'a> {
        /// The bytes.
        data: &'a [u8],
    }

    /// A system call has changed this.
    pub(crate) struct Poke<'a> {
        /// At most [`BULK`] bytes.
        changes: Changes<'a>,
    }

    /// What does the guest use? Answered by `Usage`.
    pub(crate) struct UsageRequest {
        /// How nice it is at home.
        nice: i32,
        /// The thread that asks: its id, as in [`Join`](super::prepare::Join).
        id: u32,
    }

    /// How many bytes were written.
    pub(crate) struct Done {
        /// Bytes.
        len: u64,
    }
}

impl Zeros {
    /// `count` pages of zeros from `addr` on.
    pub(crate) fn new(addr: u64, count: usize) -> Self {
        let count = count as u64;
        Self { addr, count }
    }

    /// Where the first one is, and how many there are.
    pub(crate) fn place(&self) -> Result<(u64, usize), Malformed> {
        let count = usize::try_from(self.count).map_err(|_| Malformed)?;
        let len = count.checked_mul(PAGE).ok_or(Malformed)?;
        is_run(self.addr, len)
            .then_some((self.addr, count))
            .ok_or(Malformed)
    }
}

impl NoPage {
    /// Nothing is mapped there, or not with these rights, or it cannot be had.
    pub(crate) const FAULT: u32 = 1;
    /// The process has not written to it: what home has is right.
    pub(crate) const EMPTY: u32 = 2;
    /// It had content, which the node has lost.
    pub(crate) const LOST: u32 = 3;
    /// Something else is mapped there by now.
    pub(crate) const CHANGED: u32 = 4;
}
