// SPDX-License-Identifier: GPL-2.0-only

//! Pauses a guest that is about to take the last memory of its node, until an eviction has made room
//! or has moved the guest itself. If no guest can leave, the guest continues and meets the OOM killer,
//! unless its job has reserved the memory on another node.
//!
//! A guest allocates memory by page faults, and by the few calls that fill a range. Both wait in short
//! steps and are then repeated, so the guest handles signals and recalls as usual.

use super::{
    eviction::{
        HAS_PROSPECT,
        STARVED_MS, //
    },
    Guest, //
};
use crate::{
    cluster, room,
    sys::{
        machine::now_ms,
        mm::{
            AddressSpace,
            PageScope,
            PAGE, //
        },
    },
    syscall::{
        self,
        Args, //
    },
};
use kernel::{
    prelude::*,
    sync::atomic::Relaxed, //
};

/// The bytes from which a call says more about the guest than about its node.
const LARGE: u64 = 1 << 20;

/// Milliseconds for which a call waits before it is repeated.
const CALL_WAIT_MS: u32 = 100;

/// The maximum milliseconds for which a large call waits. It may never use its whole buffer.
const LARGE_WAIT_MS: u64 = 60_000;

/// Milliseconds for which large calls do not wait after a wait in vain. A program may offer a huge
/// buffer to each of its reads.
const WAIVER_MS: u64 = 60_000;

/// The maximum number of pages that one step of [`absent_bytes`] counts.
const STEP_PAGES: usize = 1 << 15;

/// Returns the bytes of a range for which the current process has no memory yet.
fn absent_bytes(start: u64, len: u64) -> Result<u64> {
    let (mm, end) = (AddressSpace::current()?, start.saturating_add(len));
    let (mut from, mut present) = (start - start % PAGE as u64, 0);
    while from < end {
        let run = mm.next_run(from, STEP_PAGES, PageScope::Own)?;
        let Some(run) = run.filter(|it| it.addr < end) else {
            break;
        };
        from = run.addr + (run.count * PAGE) as u64;
        present += from.min(end) - run.addr;
    }
    Ok(len.saturating_sub(present))
}

impl Guest {
    /// Reports that the guest lacks memory for a page fault, or for a call that needs `bytes`.
    /// Returns whether it should wait for an eviction.
    pub(crate) fn request_room(&self, bytes: u64) -> bool {
        let now_ms = now_ms();
        let is_overdue =
            bytes >= LARGE && self.residency.lock().want(bytes, now_ms) >= LARGE_WAIT_MS;
        let load = self.load(now_ms);
        let is_reserved = load.resident < self.residency.lock().reserved;
        if is_overdue && !is_reserved {
            return false;
        }
        let others_matter = bytes < LARGE || load.resident <= room::guest_capacity();
        if others_matter {
            STARVED_MS.store(now_ms, Relaxed);
        }
        let has_prospect = !load.is_stuck() || (others_matter && HAS_PROSPECT.load(Relaxed));
        (has_prospect || is_reserved) && cluster::id_self().is_some()
    }

    /// Waits for a moment if a call would allocate more memory than is left. Returns whether it has
    /// waited, in which case the call must be repeated.
    pub(super) fn await_room(&self, nr: u32, args: &Args) -> bool {
        let Some(fill) = syscall::fill::filled(nr, args) else {
            return false;
        };
        let left = room::for_guest();
        if left > fill.len {
            return false;
        }
        let is_waived = now_ms() < self.residency.lock().waived_until_ms;
        let bytes = match fill.start {
            _ if fill.len < LARGE || is_waived => 0,
            Some(start) => absent_bytes(start, fill.len).unwrap_or(fill.len),
            None => fill.len,
        };
        if left > bytes {
            return false;
        }
        if !self.request_room(bytes) {
            if bytes >= LARGE {
                self.residency.lock().waived_until_ms = now_ms() + WAIVER_MS;
            }
            return false;
        }
        room::wait(CALL_WAIT_MS, || room::for_guest() > bytes);
        true
    }
}
