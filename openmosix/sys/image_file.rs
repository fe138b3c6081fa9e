// SPDX-License-Identifier: GPL-2.0-only

//! The file operations of `/proc/PID/image` and `/proc/PID/changes`.
//!
//! C header:
//! [`include/linux/openmosix/checkpoint.h`](srctree/include/linux/openmosix/checkpoint.h)

use super::wait::{
    Wait,
    WaitQueue, //
};
use kernel::{
    bindings,
    iov::{
        IovIterDest,
        IovIterSource, //
    },
    prelude::*, //
};

/// The state of an open file. Several tasks may use it at once, and all may sleep.
pub(crate) trait FrameIo: Send + Sync + 'static {
    /// Copies one frame to the caller, and returns its size.
    fn read(&self, to: &mut IovIterDest<'_>, wait: Wait) -> Result<usize>;

    /// Takes one frame from the caller, and returns its size.
    fn write(&self, from: &mut IovIterSource<'_>, wait: Wait) -> Result<usize>;

    /// Returns the queue on which `poll()` waits, if the file has one.
    fn readers(&self) -> Option<&WaitQueue> {
        None
    }

    /// Returns whether `poll()` reports the file as readable.
    fn has_input(&self) -> bool {
        true
    }
}

/// The target of a file's `private_data`.
type OpenImage = KBox<dyn FrameIo>;

/// Returns the `private_data` for a file that has been opened, or an error pointer.
pub(crate) fn into_private_data(opened: Result<impl FrameIo>) -> *mut c_void {
    let boxed = opened.and_then(|file| {
        let file: OpenImage = KBox::new(file, GFP_KERNEL_ACCOUNT)?;
        Ok(KBox::new(file, GFP_KERNEL_ACCOUNT)?)
    });
    boxed.map_or_else(Error::to_ptr, |file| KBox::into_raw(file).cast())
}

fn to_wait(may_wait: bool) -> Wait {
    match may_wait {
        true => Wait::Interruptible,
        false => Wait::Poll,
    }
}

fn to_size(result: Result<usize>) -> isize {
    result.map_or_else(|error| error.to_errno() as isize, |len| len as isize)
}

/// C: `openmosix_image_read()`.
///
/// # Safety
///
/// `image` comes from [`into_private_data`] and has not been released. `to` is the destination of
/// a read.
#[export]
unsafe extern "C" fn openmosix_image_read(
    image: *mut c_void,
    to: *mut bindings::iov_iter,
    may_wait: bool,
) -> isize {
    // SAFETY: By the safety requirements.
    to_size(unsafe {
        (*image.cast::<OpenImage>()).read(IovIterDest::from_raw(to), to_wait(may_wait))
    })
}

/// C: `openmosix_image_write()`.
///
/// # Safety
///
/// `image` comes from [`into_private_data`] and has not been released. `from` is the source of a
/// write.
#[export]
unsafe extern "C" fn openmosix_image_write(
    image: *mut c_void,
    from: *mut bindings::iov_iter,
    may_wait: bool,
) -> isize {
    // SAFETY: By the safety requirements.
    to_size(unsafe {
        (*image.cast::<OpenImage>()).write(IovIterSource::from_raw(from), to_wait(may_wait))
    })
}

/// C: `openmosix_image_poll()`.
///
/// # Safety
///
/// `image` comes from [`into_private_data`], and is released only with `file`. `file` and `table`
/// are the arguments of `poll`.
#[export]
unsafe extern "C" fn openmosix_image_poll(
    image: *mut c_void,
    file: *mut bindings::file,
    table: *mut bindings::poll_table_struct,
) -> bool {
    // SAFETY: By the safety requirements.
    let image = unsafe { &*image.cast::<OpenImage>() };
    if let Some(queue) = image.readers() {
        // SAFETY: The queue is borrowed from `image`, and so outlives the waiters of `file`.
        unsafe { bindings::poll_wait(file, queue.as_raw(), table) };
    }
    image.has_input()
}

/// C: `openmosix_image_release()`.
///
/// # Safety
///
/// `image` comes from [`into_private_data`], and is not used again.
#[export]
unsafe extern "C" fn openmosix_image_release(image: *mut c_void) {
    // SAFETY: By the safety requirements.
    drop(unsafe { KBox::from_raw(image.cast::<OpenImage>()) });
}
