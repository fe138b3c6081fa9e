// SPDX-License-Identifier: GPL-2.0-only

//! Read-only files of `/proc` that block and can be polled, like `/proc/kmsg`.
//!
//! C header: [`include/linux/proc_fs.h`](srctree/include/linux/proc_fs.h)

use super::{
    proc::Dir,
    wait::{
        Wait,
        WaitQueue, //
    }, //
};
use core::marker::PhantomData;
use kernel::{
    bindings,
    error::from_result,
    ffi::{
        c_char,
        c_int, //
    },
    fs::file::flags::O_NONBLOCK,
    prelude::*,
    types::ForeignOwnable,
    uaccess::{
        UserSlice,
        UserSliceWriter, //
    }, //
};

/// The state of one open stream. Several tasks may use it at once.
pub(crate) trait StreamReader: Send + Sync + Sized + 'static {
    /// Creates the state for a new open file.
    fn open() -> Result<Pin<KBox<Self>>>;

    /// Copies data to the caller, first waiting for some as `wait` allows.
    fn read(&self, to: &mut UserSliceWriter, wait: Wait) -> Result<usize>;

    /// Returns whether a read would not wait.
    fn is_readable(&self) -> bool;

    /// Returns the queue that is woken when the stream becomes readable.
    fn queue(&self) -> &'static WaitQueue;
}

/// Creates a stream that exists for as long as `parent`.
pub(crate) fn create<R: StreamReader>(parent: &Dir, name: &CStr, mode: u16) -> Result {
    let operations: &'static _ = &StreamOperations::<R>::TABLE;
    // SAFETY: The name and the parent are valid, and the operations are static.
    let entry =
        unsafe { bindings::proc_create(name.as_char_ptr(), mode, parent.as_raw(), operations) };
    if entry.is_null() {
        return Err(ENOMEM);
    }
    Ok(())
}

struct StreamOperations<R>(PhantomData<R>);

impl<R: StreamReader> StreamOperations<R> {
    const TABLE: bindings::proc_ops = bindings::proc_ops {
        proc_open: Some(Self::open),
        // With `proc_read_iter`, `splice()` would wait while it holds the lock of its pipe.
        proc_read: Some(Self::read),
        proc_poll: Some(Self::poll),
        proc_release: Some(Self::release),
        ..pin_init::zeroed()
    };

    /// Returns the state of an open file.
    ///
    /// # Safety
    ///
    /// [`Self::open`] has opened `file`, and it is not released during `'a`.
    unsafe fn reader<'a>(file: *mut bindings::file) -> Pin<&'a R> {
        // SAFETY: By the safety requirements, `private_data` comes from `into_foreign()`.
        unsafe { Pin::<KBox<R>>::borrow((*file).private_data) }
    }

    /// # Safety
    ///
    /// Called by `/proc` with a valid inode and a file that is being opened.
    unsafe extern "C" fn open(inode: *mut bindings::inode, file: *mut bindings::file) -> c_int {
        from_result(|| {
            let reader = R::open()?;
            // SAFETY: Both are valid, and no other task has the file yet. `stream_open()` cannot
            // fail, so `release()` will be called.
            unsafe {
                (*file).private_data = reader.into_foreign();
                Ok(bindings::stream_open(inode, file))
            }
        })
    }

    /// # Safety
    ///
    /// Called by `/proc` for a read of a file that [`Self::open`] has opened.
    unsafe extern "C" fn read(
        file: *mut bindings::file,
        to: *mut c_char,
        len: usize,
        _: *mut bindings::loff_t,
    ) -> isize {
        // SAFETY: By the safety requirements.
        let reader = unsafe { Self::reader(file) };
        // SAFETY: `file` is valid. Like C code, this reads the flags without a lock.
        let flags = unsafe { (&raw const (*file).f_flags).read_volatile() };
        let mut to = UserSlice::new(UserPtr::from_ptr(to.cast()), len).writer();
        let wait = match flags & O_NONBLOCK {
            0 => Wait::Interruptible,
            _ => Wait::Poll,
        };
        from_result(|| reader.read(&mut to, wait).map(|len| len as isize))
    }

    /// # Safety
    ///
    /// Called by `/proc` for a file that [`Self::open`] has opened, with a null or valid `table`.
    unsafe extern "C" fn poll(
        file: *mut bindings::file,
        table: *mut bindings::poll_table,
    ) -> bindings::__poll_t {
        // SAFETY: By the safety requirements.
        let reader = unsafe { Self::reader(file) };
        // SAFETY: By the safety requirements. The queue is static, so it outlives every waiter.
        unsafe { bindings::poll_wait(file, reader.queue().as_raw(), table) };
        if reader.is_readable() {
            bindings::POLLIN | bindings::POLLRDNORM
        } else {
            0
        }
    }

    /// # Safety
    ///
    /// Called by `/proc` once, after the last use of a file that [`Self::open`] has opened.
    unsafe extern "C" fn release(_: *mut bindings::inode, file: *mut bindings::file) -> c_int {
        // SAFETY: By the safety requirements, `private_data` comes from `into_foreign()`.
        drop(unsafe { Pin::<KBox<R>>::from_foreign((*file).private_data) });
        0
    }
}
