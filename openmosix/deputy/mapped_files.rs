// SPDX-License-Identifier: GPL-2.0-only

//! Invalidates the guest's pages of mapped files that change at home.
//!
//! Home [watches](FileWatch) the mapped files from before the departure until the return. A change
//! makes the pages that the guest has cached stale. Home sends the invalidation while the guest is
//! stopped: before the reply to a call, or before the end of a pause. The guest therefore never
//! sees an old page after it has observed a later event, and no invalidation is in flight when it
//! leaves its node.
//!
//! Stores through a mapping generate no event, so the process returns home if they become possible:
//! when a file that it maps shared is opened for writing, or when a file that it maps privately is
//! mapped writable. While it cannot return, such a file counts as changing all the time.

use super::Deputy;
use crate::{
    limits::RETURN_RETRY_MS,
    link::{
        stream::Frame,
        Deadline,
        Wait, //
    },
    process::Process,
    sys::{
        fsnotify::{
            Area,
            FileWatch, //
        },
        machine::now_ms, //
    },
    wire::life::Stale, //
};
use core::mem::replace;
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// The minimum milliseconds between invalidations for a running guest. Without this interval a file
/// that changes constantly would keep the guest from using the pages that it has fetched.
const INVALIDATE_INTERVAL_MS: u64 = 50;

impl Deputy {
    /// Returns the watch on the files that the process maps.
    pub(crate) fn files(&self) -> &Arc<FileWatch> {
        &self.files
    }

    /// Returns whether a running guest must now be paused because of a mapped file.
    pub(super) fn is_invalidation_due(&self) -> bool {
        if self.is_vfork_child() {
            return false;
        }
        let last = self.state.lock().files;
        let passed = now_ms().saturating_sub(last.invalidated_ms);
        (self.files.has_events() && (last.is_urgent || passed >= INVALIDATE_INTERVAL_MS))
            || (last.needs_home && passed >= RETURN_RETRY_MS.into() && self.pages.size.fits_home())
    }

    /// Waits for the next frame. Returns `None` if a pause may be due. A signal or a kick interrupts
    /// the wait.
    pub(super) fn recv_or_file_event(&self, timeout_ms: u32) -> Result<Option<Frame>> {
        // Events that are already queued are not due yet.
        let had_events = self.files.has_events();
        let shorter = had_events && INVALIDATE_INTERVAL_MS < u64::from(timeout_ms);
        let deadline = Deadline::ms(if shorter {
            INVALIDATE_INTERVAL_MS as u32
        } else {
            timeout_ms
        });
        let has_new_event = || (!had_events && self.files.has_events()) || self.local.is_due();
        let woken = self.files.during(|| {
            let connection = self.stream.connection();
            connection.wait(Wait::Interruptible, deadline, has_new_event)
        });
        match woken {
            Ok(()) if has_new_event() => Ok(None),
            Ok(()) => self.stream.recv(Wait::Interruptible, deadline).map(Some),
            Err(error) if error == ETIMEDOUT && shorter => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a stopped guest its stale ranges, and records whether a mapped file requires a return
    /// home.
    #[inline(never)]
    pub(super) fn send_invalidations(&self, process: &Process) -> Result {
        // The parent of a `vfork()` child handles the events for the memory that both use.
        if self.is_vfork_child() {
            return Ok(());
        }
        // Several threads return home instead, if they can.
        let is_threaded = process.threads().count() > 1;
        let is_due = self.files.has_events() || self.files.is_open();
        if is_due && !(is_threaded && process.fits_home()) {
            self.take_events()?;
        }
        let takes = self.files.takes();
        if replace(&mut self.state.lock().files.takes, takes) == takes || !is_threaded {
            return Ok(());
        }
        // Another deputy may have taken the events, and its thread may not have acted on them yet.
        self.each_area(|area| match area.ever_changed {
            true => self.send_stale(area, area.end - area.start),
            false => Ok(()),
        })
    }

    fn send_stale(&self, area: &Area, kept: usize) -> Result {
        let stale = Stale {
            start: area.start as u64,
            len: (area.end - area.start) as u64,
            kept: kept as u64,
        };
        self.stream.send(0, &stale)
    }

    /// Takes the events, and sends the ranges that they have made stale.
    fn take_events(&self) -> Result {
        // This fails only if the process is killed, and then needs no more pages.
        let alone = (self.pages.invalidating).enter(Wait::Killable, Deadline::NEVER);
        if alone.is_err() || !self.files.take() {
            return Ok(());
        }
        let mut needs_home = false;
        self.each_area(|area| {
            needs_home |= area.stay != 0;
            match area.changed {
                true => self.send_stale(area, area.kept),
                false => Ok(()),
            }
        })?;
        let files = &mut self.state.lock().files;
        (files.invalidated_ms, files.needs_home) = (now_ms(), needs_home);
        Ok(())
    }

    /// Checks whether a file that is open for writing requires a return home. This is polled
    /// because mapping a file generates no event.
    pub(super) fn poll_files(&self) -> Result {
        if !self.files.is_open() {
            return Ok(());
        }
        self.each_area(|area| {
            if area.stay != 0 {
                self.state.lock().files.needs_home = true;
            }
            Ok(())
        })
    }

    /// Drops the returned pages beyond the end of files whose truncation the guest has missed.
    #[inline(never)]
    pub(super) fn apply_truncations(&self) -> Result {
        if !self.files.take() {
            return Ok(());
        }
        self.each_area(|area| {
            let (kept, len) = (area.kept, area.end - area.start);
            if area.changed && kept < len {
                self.mm()
                    .cut((area.start + kept) as u64, (len - kept) as u64);
            }
            Ok(())
        })
    }

    /// Returns whether a mapped file required a return home at the last check.
    pub(super) fn file_needs_home(&self) -> bool {
        self.state.lock().files.needs_home
    }

    /// Calls `visit` for each mapping whose file has had an event at any [`FileWatch::take`], or
    /// can be modified through a mapping.
    fn each_area(&self, mut visit: impl FnMut(&Area) -> Result) -> Result {
        let mut from = 0;
        while let Some(area) = self.files.next(self.mm(), from) {
            visit(&area)?;
            from = area.end as u64;
        }
        Ok(())
    }
}
