// SPDX-License-Identifier: GPL-2.0-only

//! A page into which a socket delivers whatever has arrived.
//!
//! One call then receives both the header and the payload of a small frame, and TLS decrypts its
//! record directly into the page.

use super::{
    mm::PAGE,
    socket::Socket, //
};
use core::ops::Range;
use kernel::{
    bindings,
    page::Page,
    prelude::*, //
};

/// See the module documentation.
///
/// # Invariants
///
/// `unread` lies within `page`, and its bytes are initialized.
pub(crate) struct ReadAhead {
    page: Page,
    unread: Range<usize>,
}

impl ReadAhead {
    /// Creates an empty buffer.
    pub(crate) fn new() -> Result<Self> {
        let page = Page::alloc_page(GFP_KERNEL)?;
        Ok(Self { page, unread: 0..0 })
    }

    /// Returns whether all bytes have been taken.
    pub(crate) fn is_empty(&self) -> bool {
        self.unread.is_empty()
    }

    /// Discards the bytes.
    pub(crate) fn clear(&mut self) {
        self.unread = 0..0;
    }

    /// Receives from `socket` if the buffer is empty. Never waits, and fails like [`Socket::recv`].
    pub(crate) fn fill(&mut self, socket: &Socket) -> Result {
        if self.is_empty() {
            // INVARIANT: The socket has written so many bytes of the page.
            self.unread = 0..socket.recv_page(&mut self.page)?;
        }
        Ok(())
    }

    /// Removes and returns the next bytes, at most `len`.
    pub(crate) fn take(&mut self, len: usize) -> &[u8] {
        let (start, len) = (self.unread.start, len.min(self.unread.len()));
        self.unread.start += len;
        debug_assert!(start + len <= PAGE);
        // SAFETY: By the type invariant, and x86-64 has no highmem. Only `fill()` writes the page.
        unsafe {
            let page = bindings::page_address(self.page.as_ptr()).cast::<u8>();
            core::slice::from_raw_parts(page.add(start), len)
        }
    }
}
