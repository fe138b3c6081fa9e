// SPDX-License-Identifier: GPL-2.0-only

//! Wrappers for C interfaces that the `kernel` crate does not cover yet.
//!
//! Unsafe code is confined to these modules and [`crate::hooks`]. Each module provides a safe
//! interface to one part of the kernel.

/// Wraps C functions that are safe to call with any arguments from any task that may sleep.
///
/// The functions must access only `current` and constants, and must validate user addresses.
macro_rules! safe_calls {
    ( $(
        $(#[$meta:meta])*
        $name:ident = $c:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?;
    )* ) => { $(
        $(#[$meta])*
        pub(crate) fn $name($($arg: $type),*) $(-> $result)? {
            // SAFETY: Only functions without safety requirements are listed.
            unsafe { kernel::bindings::$c($($arg),*) }
        }
    )* };
}

pub(crate) mod access;
pub(crate) mod address;
pub(crate) mod atomic;
pub(crate) mod boost;
pub(crate) mod checkpoint;
pub(crate) mod clocks;
pub(crate) mod confinement;
pub(crate) mod cpu;
pub(crate) mod cpus;
pub(crate) mod crypto;
pub(crate) mod descriptors;
pub(crate) mod family;
pub(crate) mod fault;
pub(crate) mod fsnotify;
pub(crate) mod guards;
pub(crate) mod guest;
pub(crate) mod huge;
pub(crate) mod image_file;
pub(crate) mod killable_mutex;
mod layout;
pub(crate) mod lazy_vec;
pub(crate) mod listener;
pub(crate) mod lockdep;
pub(crate) mod machine;
#[cfg(CONFIG_OPENMOSIX_MFS)]
pub(crate) mod mfs;
pub(crate) mod mm;
pub(crate) mod monitor;
pub(crate) mod names;
pub(crate) mod pages;
pub(crate) mod pipes;
pub(crate) mod private_file;
pub(crate) mod proc;
pub(crate) mod proc_stream;
pub(crate) mod process_scan;
pub(crate) mod read_ahead;
pub(crate) mod recorder;
pub(crate) mod replay;
pub(crate) mod room;
pub(crate) mod seccomp;
pub(crate) mod shrinker;
pub(crate) mod signal;
pub(crate) mod socket;
pub(crate) mod task;
pub(crate) mod task_slot;
pub(crate) mod trace;
pub(crate) mod uaccess;
pub(crate) mod vfs;
pub(crate) mod wait;
pub(crate) mod watcher;
pub(crate) mod workqueue;

/// Enables the hooks permanently. Called when the node is first configured, or a tool first opens
/// `/proc/PID/image`.
pub(crate) fn activate() {
    // SAFETY: Only enables the openMosix static key.
    unsafe { kernel::bindings::openmosix_activate() };
}
