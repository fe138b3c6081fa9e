// SPDX-License-Identifier: GPL-2.0-only

//! The user memory in which a deputy places the arguments of calls.
//!
//! Locks: `ArgumentWindow::mapping` is a leaf spinlock. Dropping a [`Window`] sleeps, so a window that
//! is taken out must outlive the guard.

use crate::{
    sys::guest::Window,
    syscall::{
        self,
        Args,
        Special, //
    },
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::SpinLock, //
};

/// The minimum size of a window in bytes.
const MIN_WINDOW: usize = 128 << 10;

/// A deputy's window, which is mapped on demand.
#[pin_data]
pub(super) struct ArgumentWindow {
    #[pin]
    mapping: SpinLock<Option<Window>>,
}

impl ArgumentWindow {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            mapping <- new_spinlock!(None, "ArgumentWindow::mapping"),
        })
    }

    /// Returns the address and the length of the window, if there is one.
    fn extent(&self) -> Option<(u64, u64)> {
        let mapping = self.mapping.lock();
        mapping.as_ref().map(|it| (it.addr(), it.len() as u64))
    }

    /// Returns whether `addr` is in the window.
    pub(super) fn contains(&self, addr: u64) -> bool {
        self.extent()
            .is_some_and(|(start, len)| addr.wrapping_sub(start) < len)
    }

    /// Returns the address of a window of at least `len` bytes.
    pub(super) fn reserve(&self, len: usize) -> Result<u64> {
        if let Some((start, _)) = self.extent().filter(|(_, mapped)| len as u64 <= *mapped) {
            return Ok(start);
        }
        self.close();
        let window = Window::new(len.max(1).next_multiple_of(MIN_WINDOW))?;
        let start = window.addr();
        *self.mapping.lock() = Some(window);
        Ok(start)
    }

    /// Takes the window out.
    pub(super) fn take(&self) -> Option<Window> {
        self.mapping.lock().take()
    }

    /// Unmaps the window, if there is one.
    pub(super) fn close(&self) {
        drop(self.take());
    }

    /// Unmaps the window if a call would change or inspect its address range, or may touch unmapped
    /// memory and must fail with `EFAULT` there.
    pub(super) fn close_for(&self, nr: u32, args: &Args) {
        let Some((start, len)) = self.extent() else {
            return;
        };
        let overlaps = |at: u64, size: u64| at < start + len && start < at.saturating_add(size);
        let [addr, size, new_size, _, new_addr, _] = *args;
        let conflicts = match syscall::special(nr) {
            Some(Special::Mmap | Special::Munmap | Special::Mprotect) => overlaps(addr, size),
            Some(Special::Msync | Special::Madvise) => overlaps(addr, size),
            Some(Special::Mremap) => {
                overlaps(addr, size.max(new_size)) || overlaps(new_addr, new_size)
            }
            Some(Special::Brk) => overlaps(addr, 1),
            _ => syscall::may_touch(u64::from(nr), args),
        };
        if conflicts {
            self.close();
        }
    }
}
