// SPDX-License-Identifier: GPL-2.0-only

//! Caches that memory reclaim may free.
//!
//! C header: [`include/linux/shrinker.h`](srctree/include/linux/shrinker.h)

use kernel::{
    bindings,
    ffi::c_ulong,
    prelude::*, //
};

/// A cache that is freed as a whole. Its functions run in reclaim, and must not wait for a task
/// that allocates memory.
pub(crate) trait Reclaimable {
    /// The name of the shrinker in debugfs.
    const NAME: &'static CStr;

    /// Returns the size of the cache in pages.
    fn pages() -> usize;

    /// Frees the cache, and returns the number of pages freed.
    fn reclaim() -> usize;
}

/// Registers a cache permanently.
pub(crate) fn register<T: Reclaimable>() -> Result {
    extern "C" fn count<T: Reclaimable>(
        _: *mut bindings::shrinker,
        _: *mut bindings::shrink_control,
    ) -> c_ulong {
        T::pages()
    }

    extern "C" fn scan<T: Reclaimable>(
        _: *mut bindings::shrinker,
        _: *mut bindings::shrink_control,
    ) -> c_ulong {
        T::reclaim()
    }

    // SAFETY: The format takes one string, which is terminated.
    let shrinker =
        unsafe { bindings::shrinker_alloc(0, c"%s".as_char_ptr(), T::NAME.as_char_ptr()) };
    if shrinker.is_null() {
        return Err(ENOMEM);
    }
    // SAFETY: The shrinker is valid, and has no other user until it is registered.
    unsafe {
        (*shrinker).count_objects = Some(count::<T>);
        (*shrinker).scan_objects = Some(scan::<T>);
        bindings::shrinker_register(shrinker);
    }
    Ok(())
}
