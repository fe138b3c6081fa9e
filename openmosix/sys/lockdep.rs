// SPDX-License-Identifier: GPL-2.0-only

//! Lockdep annotations for sleeping locks that are not built on the kernel's own.
//!
//! Without `CONFIG_LOCKDEP` a map is empty, and its methods do nothing.
//!
//! C header: [`include/linux/lockdep.h`](srctree/include/linux/lockdep.h)

use kernel::{
    bindings,
    prelude::*,
    sync::LockClassKey,
    types::{
        NotThreadSafe,
        Opaque, //
    },
};

/// Represents one exclusive sleeping lock to lockdep.
#[pin_data]
pub(crate) struct LockdepMap {
    #[pin]
    map: Opaque<bindings::lockdep_map>,
}

// SAFETY: Lockdep serialises its accesses to a map, and any task may free an unused one.
unsafe impl Send for LockdepMap {}
// SAFETY: Lockdep serialises its accesses to a map.
unsafe impl Sync for LockdepMap {}

/// Creates a [`LockdepMap`] initializer with the given name and a new lock class.
macro_rules! new_lockdep_map {
    ($name:literal) => {
        $crate::sys::lockdep::LockdepMap::new(
            ::kernel::c_str!($name),
            ::kernel::static_lock_class!(),
        )
    };
}
pub(crate) use new_lockdep_map;

#[cfg_attr(not(CONFIG_LOCKDEP), expect(unused_variables))]
impl LockdepMap {
    /// Creates the map of a lock of the class `key`.
    pub(crate) fn new(name: &'static CStr, key: Pin<&'static LockClassKey>) -> impl PinInit<Self> {
        pin_init!(Self {
            map <- Opaque::ffi_init(move |slot: *mut bindings::lockdep_map| {
                #[cfg(CONFIG_LOCKDEP)]
                // SAFETY: `slot` is valid for writes, and `name` and `key` are static.
                unsafe {
                    bindings::lockdep_init_map_type(
                        slot,
                        name.as_char_ptr(),
                        key.as_ptr(),
                        0,
                        bindings::lockdep_wait_type_LD_WAIT_SLEEP as u8,
                        bindings::lockdep_wait_type_LD_WAIT_INV as u8,
                        bindings::lockdep_lock_type_LD_LOCK_NORMAL as u8,
                    )
                };
            }),
        })
    }

    /// Records that the current task takes the lock. The call precedes the wait, so that lockdep
    /// reports a deadlock before it occurs. A trylock depends on no lock that is already held.
    #[inline(always)]
    pub(crate) fn acquire(&self, is_trylock: bool) -> LockdepGuard<'_> {
        #[cfg(CONFIG_LOCKDEP)]
        // SAFETY: The map is initialized, and outlives the guard that releases it.
        unsafe {
            let (trylock, nest_lock) = (is_trylock.into(), core::ptr::null_mut());
            bindings::lock_acquire(self.map.get(), 0, trylock, 0, 1, nest_lock, this_ip())
        };
        LockdepGuard(self, NotThreadSafe)
    }

    /// Returns whether the current task holds the lock, or `None` if lockdep is off.
    #[cfg(all(CONFIG_LOCKDEP, CONFIG_OPENMOSIX_KUNIT_TEST))]
    pub(super) fn is_held(&self) -> Option<bool> {
        // SAFETY: The map is initialized.
        let state = unsafe { bindings::lock_is_held_type(self.map.get(), -1) };
        (state != bindings::LOCK_STATE_UNKNOWN).then_some(state == bindings::LOCK_STATE_HELD as i32)
    }
}

/// Records the release of a lock on drop. Lockdep tracks locks by task, so this is not `Send`.
#[must_use = "lockdep sees the lock as released when the guard is unused"]
#[cfg_attr(not(CONFIG_LOCKDEP), expect(dead_code))]
pub(crate) struct LockdepGuard<'a>(&'a LockdepMap, NotThreadSafe);

impl Drop for LockdepGuard<'_> {
    fn drop(&mut self) {
        #[cfg(CONFIG_LOCKDEP)]
        // SAFETY: The map is initialized, and the current task has acquired it.
        unsafe {
            bindings::lock_release(self.0.map.get(), this_ip())
        };
    }
}

/// Returns the address of the calling code, like `_THIS_IP_`.
#[cfg(CONFIG_LOCKDEP)]
#[inline(always)]
fn this_ip() -> usize {
    let ip;
    // SAFETY: The instruction only reads the instruction pointer.
    unsafe { core::arch::asm!("lea {}, [rip]", out(reg) ip, options(nomem, nostack)) };
    ip
}
