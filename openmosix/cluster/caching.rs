// SPDX-License-Identifier: GPL-2.0-only

//! Whether this node takes part in the [name cache](crate::names) (`/proc/hpc/admin/cache`).
//!
//! Every forwarded call reads this setting, so it is kept outside the lock of the other settings.

use crate::grants;
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// The values of the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheMode {
    /// This node's processes and this node's guests forward every lookup.
    Off,
    On,
    /// Another name for `On`.
    Defer,
    /// Like `On`, but this node's processes forward every write to a file.
    WriteThrough,
    /// Guests forward every lookup, and compare the result with the cached answer.
    Verify,
}

static MODE: Atomic<u32> = Atomic::new(CacheMode::On as u32);

/// Returns the setting.
pub(crate) fn mode() -> CacheMode {
    match MODE.load(Relaxed) {
        mode if mode == CacheMode::On as u32 => CacheMode::On,
        mode if mode == CacheMode::Defer as u32 => CacheMode::Defer,
        mode if mode == CacheMode::WriteThrough as u32 => CacheMode::WriteThrough,
        mode if mode == CacheMode::Verify as u32 => CacheMode::Verify,
        _ => CacheMode::Off,
    }
}

/// Changes the setting.
pub(crate) fn set_mode(mode: CacheMode) {
    MODE.store(mode as u32, Relaxed);
    if mode == CacheMode::Off {
        // A thread would otherwise keep its view until its own next forwarded call.
        grants::invalidate_all();
    }
}
