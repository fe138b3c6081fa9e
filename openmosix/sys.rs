// SPDX-License-Identifier: GPL-2.0-only

//! Edges to C that the kernel crate does not wrap yet.
//!
//! With [`crate::hooks`] the only place of unsafe code: each module offers a safe interface to one part of
//! the kernel.

/// Wraps functions of C that are safe to call: from any task that may sleep, with any arguments. They look at nothing but
/// `current` and constants, and check user addresses themselves.
macro_rules! safe_calls {
    ( $( $(#[$meta:meta])* $name:ident = $c:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?; )* ) => { $(
        $(#[$meta])*
        pub(crate) fn $name($($arg: $type),*) $(-> $result)? {
            // SAFETY: Only functions without requirements are listed.
            unsafe { kernel::bindings::$c($($arg),*) }
        }
    )* };
}

pub(crate) mod address;
pub(crate) mod cpu;
pub(crate) mod crypto;
pub(crate) mod family;
pub(crate) mod fault;
pub(crate) mod fsnotify;
pub(crate) mod guest;
pub(crate) mod killable_mutex;
mod layout;
pub(crate) mod listener;
pub(crate) mod machine;
#[cfg(CONFIG_OPENMOSIX_MFS)]
pub(crate) mod mfs;
pub(crate) mod mm;
pub(crate) mod pages;
pub(crate) mod proc;
pub(crate) mod process_scan;
pub(crate) mod signal;
mod silence;
pub(crate) mod socket;
pub(crate) mod task;
pub(crate) mod trace;
pub(crate) mod uaccess;
pub(crate) mod wait;
pub(crate) mod watcher;
pub(crate) mod workqueue;

/// Turns the hooks on, for good: with the first configuration.
pub(crate) fn activate() {
    // SAFETY: Acts on a static key of ours.
    unsafe { kernel::bindings::openmosix_activate() };
}
