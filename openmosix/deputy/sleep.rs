// SPDX-License-Identifier: GPL-2.0-only

//! The deputy's part after this node has [slept](crate::cluster::sleep).

use super::Deputy;
use crate::{
    cluster::{
        self,
        sleep, //
    },
    process::clock::{
        self,
        ClockBase, //
    },
    sys::{
        clocks,
        wait::{
            poll_until,
            Deadline, //
        },
    },
    wire::{
        pages::SetClocks,
        prepare::{
            Clock,
            ClockRequest, //
        },
    },
};
use kernel::{
    prelude::*,
    sync::atomic::Relaxed, //
};

/// The maximum milliseconds between checks for the end of a sleep.
const WAKE_UP_POLL_MS: u32 = 250;

impl Deputy {
    /// Returns whether this node has slept, and has not reached the guest's node since.
    pub(super) fn awaits_network(&self) -> bool {
        self.stream.connection().is_dormant() && !sleep::is_in_touch(self.node)
    }

    /// Waits from the announcement of a sleep until the network is back, so that neither interrupts
    /// the work for the guest's next frame. Only a fatal signal or `bring` ends the wait earlier.
    #[inline(never)]
    pub(super) fn await_wake_up(&self) {
        let is_asleep = || sleep::is_asleep(sleep::epoch()) && !cluster::settings().bring;
        let is_over = || {
            clocks::freeze_for_sleep();
            !self.stream.connection().is_dormant() || !(is_asleep() || self.awaits_network())
        };
        if self.stream.connection().is_dormant() {
            let _ = poll_until(Deadline::NEVER, WAKE_UP_POLL_MS, is_over);
        }
    }

    /// Gives the guest new clock offsets if its clocks `are_stopped`, if this node has slept
    /// unannounced, or if the time has been set. The next poll repeats a failed attempt.
    pub(super) fn update_clocks(&self, are_stopped: bool) -> Result {
        let (mirror, epoch, base) = (&self.mirror, sleep::epoch(), ClockBase::now());
        let has_slept = are_stopped || mirror.slept_ns.load(Relaxed) != base.slept_ns;
        let is_set = mirror.boot_time_ns.load(Relaxed) != base.boot_time_ns;
        if !(has_slept || is_set) || sleep::is_asleep(epoch) {
            return Ok(());
        }
        let epoch = if has_slept { epoch } else { 0 };
        let (_, ahead) = clock::measure(|_| self.pages.ask(&ClockRequest {})?.read(), 0)?;
        let ahead = clock::for_process(ahead);
        let ahead = Clock {
            monotonic: ahead.monotonic,
            boottime: ahead.boottime,
            realtime: ahead.realtime,
        };
        if self.pages.ask(&SetClocks { ahead, epoch })?.read()?.len != 0 {
            mirror.slept_ns.store(base.slept_ns, Relaxed);
            mirror.boot_time_ns.store(base.boot_time_ns, Relaxed);
        }
        Ok(())
    }
}
