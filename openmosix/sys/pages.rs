// SPDX-License-Identifier: GPL-2.0-only

//! Page references: pages of a process, and new pages that receive data from a socket.
//!
//! C headers: [`include/linux/openmosix/pages.h`](srctree/include/linux/openmosix/pages.h),
//! [`include/linux/openmosix/net.h`](srctree/include/linux/openmosix/net.h)

use super::{
    lazy_vec::LazyVec,
    mm::{
        AddressSpace,
        PAGE, //
    },
    read_ahead::ReadAhead, //
};
use core::ptr::{
    null_mut,
    NonNull, //
};
use kernel::{
    bindings,
    error::to_result,
    prelude::*, //
};

/// A list of referenced pages.
///
/// # Invariants
///
/// Each pointer refers to a page on which this value owns a reference.
pub(crate) struct Held(LazyVec<*mut bindings::page>);

// SAFETY: A page may be used and put from any task.
unsafe impl Send for Held {}
// SAFETY: A shared reference only allows reading the pages.
unsafe impl Sync for Held {}

impl Held {
    /// Returns an empty list.
    pub(crate) const fn none() -> Self {
        Self(LazyVec::new())
    }

    /// Collects the pages that `get` stores in an array of `max` entries. `get` returns the number
    /// of pages or a negative error code.
    ///
    /// # Safety
    ///
    /// `get` must fill as many leading entries as it returns, and take a reference on each page.
    pub(super) unsafe fn get(
        max: usize,
        get: impl FnOnce(*mut *mut bindings::page) -> isize,
    ) -> Result<Self> {
        let mut pages = KVVec::from_elem(null_mut(), max, GFP_KERNEL)?;
        let got = get(pages.as_mut_ptr());
        pages.truncate(usize::try_from(got).unwrap_or(0));
        if got < 0 {
            return Err(Error::from_errno(got as i32));
        }
        // INVARIANT: By the safety requirements.
        Ok(Self(pages.into()))
    }

    /// Returns the number of pages.
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the total size in bytes.
    pub(crate) fn len(&self) -> usize {
        self.count() * PAGE
    }

    /// Sends the data after the first `done` bytes without copying. Never blocks, and returns the
    /// same values as `sendmsg()`.
    ///
    /// # Safety
    ///
    /// `socket` must be valid, and `done` must be less than the total size.
    pub(super) unsafe fn send(&self, socket: *mut bindings::socket, done: usize) -> isize {
        // SAFETY: By the safety requirements and the type invariant.
        unsafe { bindings::openmosix_send_pages(socket, self.0.as_ptr(), self.count(), done) }
    }

    /// Returns whether any of the pages is pinned for DMA.
    pub(crate) fn is_pinned(&self) -> bool {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_is_pinned(self.0.as_ptr(), self.count()) }
    }

    /// Iterates over the content of the pages.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|&page| {
            // SAFETY: By the type invariant the page stays allocated, and x86-64 has no highmem.
            // User space may write to the page concurrently, as with any page that is being sent.
            unsafe { core::slice::from_raw_parts(bindings::page_address(page).cast::<u8>(), PAGE) }
        })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.count() > 0 {
            // SAFETY: By the type invariant.
            unsafe { bindings::openmosix_put_pages(self.0.as_mut_ptr(), self.count()) };
        }
    }
}

/// A page that has been unmapped while I/O may still change it.
///
/// # Invariants
///
/// This value owns a reference on the page.
pub(crate) struct TakenPage(NonNull<bindings::page>);

// SAFETY: A page may be used and put from any task.
unsafe impl Send for TakenPage {}

impl TakenPage {
    /// # Safety
    ///
    /// The caller must transfer a reference on `page`.
    pub(super) unsafe fn from_raw(page: NonNull<bindings::page>) -> Self {
        // INVARIANT: By the safety requirements.
        Self(page)
    }

    /// Copies the page. Returns it if its content is not final yet.
    pub(crate) fn copy(self, to: &mut [u8; PAGE]) -> Option<Self> {
        let page = core::mem::ManuallyDrop::new(self).0;
        // SAFETY: By the type invariant; `to` has room for a page.
        let is_held =
            unsafe { bindings::openmosix_copy_taken(page.as_ptr(), to.as_mut_ptr().cast()) };
        // INVARIANT: The C function has kept the reference in this case.
        is_held.then(|| Self(page))
    }
}

impl Drop for TakenPage {
    fn drop(&mut self) {
        let mut page = self.0.as_ptr();
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_put_pages(&mut page, 1) };
    }
}

/// New pages that receive data from a socket.
pub(crate) struct NewPages {
    pages: Held,
    /// The number of bytes expected. May exceed the size of `pages` if allocation failed.
    len: usize,
    /// The number of bytes received.
    got: usize,
}

impl NewPages {
    /// Returns an empty buffer.
    pub(crate) const fn none() -> Self {
        Self {
            pages: Held::none(),
            len: 0,
            got: 0,
        }
    }

    /// Allocates `count` pages, or fewer if memory is short.
    pub(crate) fn new(count: usize) -> Result<Self> {
        // SAFETY: The C function meets the contract of `Held::get`.
        let pages = unsafe {
            Held::get(count, |room| {
                bindings::openmosix_new_pages(room, count) as isize
            })
        }?;
        Ok(Self {
            pages,
            len: count * PAGE,
            got: 0,
        })
    }

    /// Allocates `count` pages, and has `fill` overwrite each of them completely.
    pub(crate) fn filled(count: usize, mut fill: impl FnMut(&mut [u8]) -> Result) -> Result<Self> {
        let mut new = Self::new(count)?;
        for &page in new.pages.0.iter() {
            // SAFETY: By the type invariant the page is valid. The page is new and not yet shared,
            // and x86-64 has no highmem.
            fill(unsafe {
                core::slice::from_raw_parts_mut(bindings::page_address(page).cast::<u8>(), PAGE)
            })?;
        }
        new.got = new.pages.len();
        Ok(new)
    }

    /// Allocates `count` zeroed pages.
    pub(crate) fn zeros(count: usize) -> Result<Self> {
        Self::filled(count, |page| {
            page.fill(0);
            Ok(())
        })
    }

    /// Reuses `pages` as a receive buffer. [`NewPages::refill`] sets the expected length.
    pub(crate) fn of(pages: Held) -> Self {
        Self {
            pages,
            len: 0,
            got: 0,
        }
    }

    /// Returns whether `len` is a multiple of the page size and fits in the buffer.
    pub(crate) fn takes(&self, len: usize) -> bool {
        len.is_multiple_of(PAGE) && len <= self.pages.len()
    }

    /// Resets the buffer to expect `len` bytes.
    pub(crate) fn refill(&mut self, len: usize) {
        (self.len, self.got) = (len, 0);
    }

    /// Returns the number of pages expected.
    pub(crate) fn count(&self) -> usize {
        self.len / PAGE
    }

    /// Returns whether all expected bytes have been received.
    pub(crate) fn is_full(&self) -> bool {
        self.got == self.len
    }

    /// Takes the expected bytes that `ahead` has, and discards those for which there is no page.
    pub(crate) fn take_from(&mut self, ahead: &mut ReadAhead) {
        while !self.is_full() && !ahead.is_empty() {
            let offset = self.got % PAGE;
            let bytes = ahead.take(PAGE - offset);
            if let Some(&page) = self.pages.0.get(self.got / PAGE) {
                // SAFETY: The bytes fit into the rest of the page, which we own and which is not
                // read until the buffer is full. x86-64 has no highmem.
                unsafe {
                    let to = bindings::page_address(page).cast::<u8>().add(offset);
                    to.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
                }
            }
            self.got += bytes.len();
        }
    }

    /// Receives the available data, and discards the bytes for which no page was allocated. Never
    /// blocks, and returns the same values as `recvmsg()`.
    ///
    /// # Safety
    ///
    /// `socket` must be valid, and the buffer must not be full.
    pub(super) unsafe fn receive(&mut self, socket: *mut bindings::socket) -> isize {
        // SAFETY: By the safety requirements. We own the pages, which are not read until the buffer
        // is full.
        let got = unsafe {
            if self.got < self.pages.len() {
                let count = self.pages.count().min(self.count());
                bindings::openmosix_recv_pages(socket, self.pages.0.as_ptr(), count, self.got)
            } else {
                bindings::openmosix_recv_nothing(socket, self.len - self.got)
            }
        };
        self.got += usize::try_from(got).unwrap_or(0);
        got
    }

    /// Returns the filled pages, or `ENOMEM` if some could not be allocated.
    pub(crate) fn full(&self) -> Result<&Held> {
        if self.pages.len() < self.len {
            return Err(ENOMEM);
        }
        self.is_full().then_some(&self.pages).ok_or(EINVAL)
    }

    /// Like [`Self::full`], but consumes the buffer.
    pub(crate) fn into_full(self) -> Result<Held> {
        self.full()?;
        Ok(self.pages)
    }

    /// Installs the pages in `mm`, starting at `addr` and replacing existing pages.
    pub(crate) fn map(mut self, mm: &AddressSpace, addr: u64) -> Result {
        let count = self.full()?.count();
        let pages = self.pages.0.as_mut_ptr();
        // SAFETY: By the type invariants. The pages are new and filled, and are only released after
        // this call.
        to_result(unsafe {
            bindings::openmosix_map_pages(mm.as_ptr(), addr as usize, pages, count)
        })
    }
}
