// SPDX-License-Identifier: GPL-2.0-only

//! Polls the resource usage of a guest, and charges it at home.

use super::{
    serve,
    Deputy, //
};
use crate::{
    limits,
    link::Deadline,
    process::{
        log,
        stay::Stay,
        Process, //
    },
    room::{
        self,
        ReturnRoom, //
    },
    sys::{
        self,
        machine::now_ms,
        mm::GroupLimit, //
    },
    wire::life, //
};
use kernel::{
    prelude::*,
    sync::atomic::{
        Atomic,
        Relaxed, //
    },
};

/// The maximum and minimum milliseconds between polls of a guest that makes no calls.
const MAX_POLL_MS: u32 = 500;
const MIN_POLL_MS: u32 = 10;

/// Milliseconds per thread between polls of a sleeping thread. This bounds the polls of a process,
/// which share one page stream.
const SLEEPER_MS: u32 = 20;

/// Milliseconds after which the guest's usage is polled even if the call stream is never idle.
const BUSY_POLL_MS: u32 = 1_000;

/// Milliseconds for which a killed process waits for the final usage of its guest.
const LAST_POLL_MS: u32 = 250;

/// The size of a guest at the latest poll by any of its deputies. See [`life::Usage`].
pub(super) struct GuestSize {
    needed: Atomic<u64>,
    resident: Atomic<u64>,
    has_fitted_home: Atomic<bool>,
}

impl GuestSize {
    pub(super) fn new() -> Self {
        Self {
            needed: Atomic::new(0),
            resident: Atomic::new(0),
            has_fitted_home: Atomic::new(true),
        }
    }

    fn set(&self, usage: &life::Usage) {
        self.needed.store(usage.needed, Relaxed);
        self.resident.store(usage.resident, Relaxed);
        self.has_fitted_home.store(self.fits_home(), Relaxed);
    }

    /// Returns [`Self::fits_home`] as of the latest poll. Any task may call this.
    pub(super) fn has_fitted_home(&self) -> bool {
        self.has_fitted_home.load(Relaxed)
    }

    /// Returns the bytes that the guest would bring home.
    pub(super) fn needed(&self) -> u64 {
        self.needed.load(Relaxed)
    }

    /// Returns whether the guest's memory fits at home.
    pub(super) fn fits_home(&self) -> bool {
        let needed = self.needed();
        room::fits_home(needed) && room::fits_group(needed)
    }

    /// Takes the room for the guest's memory at home, if there is enough.
    pub(super) fn take_room(&self) -> Option<ReturnRoom> {
        let needed = self.needed();
        ReturnRoom::take(needed, self.resident.load(Relaxed)).filter(|_| room::fits_group(needed))
    }
}

/// Returns the milliseconds between polls of the current thread while it sleeps, if it is one of so
/// many that these polls matter.
fn sleeper_period_ms(process: &Process) -> Option<u32> {
    let period_ms = process.threads().count().saturating_mul(SLEEPER_MS);
    (period_ms > MAX_POLL_MS && !process.is_leader()).then_some(period_ms)
}

/// Returns the milliseconds until the next poll of the guest's CPU time. No CPU timer can expire
/// earlier.
pub(super) fn poll_interval_ms(deputy: &Deputy, process: &Process) -> u32 {
    if let Some(period_ms) = sleeper_period_ms(process).filter(|_| sys::task::is_asleep()) {
        if deputy.state.lock().timers.is_parked {
            return u32::MAX;
        }
        // Threads that migrated together must not poll together.
        return MAX_POLL_MS + u32::from_ne_bytes(sys::crypto::random()) % period_ms;
    }
    let due_ms = u32::try_from(sys::task::cpu_time_left() / 1_000_000);
    due_ms.map_or(MAX_POLL_MS, |ms| ms.clamp(MIN_POLL_MS, MAX_POLL_MS))
}

/// Polls a guest that makes calls so often that no wait for a frame times out. Returns whether a
/// poll was due. Also ends a migration that these calls make a loss.
pub(super) fn poll_if_overdue(deputy: &Deputy, process: &Process) -> Result<bool> {
    if process.calls().take_measure_due() && !deputy.is_vfork_child() {
        process.return_if_losing();
    }
    let period_ms = BUSY_POLL_MS.min(deputy.bandwidth_poll_ms().unwrap_or(u32::MAX));
    let polled_ms = deputy.state.lock().timers.polled_ms;
    let is_due = now_ms().saturating_sub(polled_ms) >= u64::from(period_ms);
    if is_due {
        review(deputy, process)?;
    }
    Ok(is_due)
}

/// Polls the guest, and checks whether it may stay where it is.
pub(super) fn review(deputy: &Deputy, process: &Process) -> Result {
    poll(deputy, process)?;
    check_stay_reasons(deputy, process);
    Ok(())
}

/// Polls and charges the guest's resource usage, then checks the mapped files.
pub(super) fn poll(deputy: &Deputy, process: &Process) -> Result {
    deputy.state.lock().timers.polled_ms = now_ms();
    if deputy.awaits_network() {
        return Ok(());
    }
    let deadline = Deadline::ms(limits::USAGE_POLL_MS);
    let (me, may_park) = (sys::task::current(), sleeper_period_ms(process).is_some());
    let usage = match deputy.pages.usage_of(deadline, &me, may_park) {
        // A busy guest or node is not a lost one.
        Err(error) if error == ETIMEDOUT => return Ok(()),
        // The parent of this `vfork()` child has returned, and the child follows.
        Err(_) if deputy.is_vfork_child() && deputy.pages.is_over() => return Ok(()),
        usage => usage?,
    };
    sys::task::set_asleep(usage.asleep != 0);
    deputy.state.lock().timers.is_parked = usage.parked != 0;
    charge(deputy, &usage);
    deputy.report(process, usage.totals);
    // A lost stream fails the next poll.
    let _ = deputy.update_clocks(usage.clocks_stopped != 0);
    process.set_needed(usage.needed);
    process.set_exceeds_group(!room::fits_group(usage.needed));
    deputy.pages.size.set(&usage);
    if process.is_leader() && !deputy.is_vfork_child() {
        process.set_guest_usage(usage.resident, u32::try_from(usage.running).unwrap_or(0));
        account_memory(deputy, usage.resident);
    }
    deputy.poll_files()
}

/// Accounts the guest's memory at home. Kills a process that exceeds the limit of its control
/// group, as would happen without migration.
pub(super) fn account_memory(deputy: &Deputy, resident: u64) {
    if deputy
        .claim()
        .show(resident, room::remote_limit(GroupLimit::Kills))
        .is_err()
    {
        log::kill_current(fmt!(
            "{} MiB on node {} exceed its cgroup memory limit",
            resident >> 20,
            deputy.node()
        ));
    }
}

/// Requests a return home if the process has acquired a stay reason. Other processes can trace it,
/// attach performance counters, give it a real-time policy, change its limits or set the clock
/// while it is away.
fn check_stay_reasons(deputy: &Deputy, process: &Process) {
    if deputy.is_vfork_child() {
        return;
    }
    deputy.local.check(process);
    // The test visits all threads, so one deputy of many makes it for the others.
    let (now_ms, checked_ms) = (now_ms(), &deputy.pages.stay_checked_ms);
    let is_recent = now_ms.saturating_sub(checked_ms.load(Relaxed)) < MAX_POLL_MS.into();
    if is_recent && sleeper_period_ms(process).is_some() {
        return;
    }
    checked_ms.store(now_ms, Relaxed);
    let stays = Stay::of(&process.leader(), None).needs_home() || deputy.mirror.is_outdated();
    if stays {
        process.request_return();
    }
}

/// Fetches the guest's deferred writes and its usage, before a fatal signal ends the process.
pub(crate) fn last_poll(deputy: &Deputy, process: &Process) {
    if let Err(error) = serve::drain_writes(deputy, process) {
        let pid = kernel::current!().pid();
        pr_warn!("process {pid}: may have lost deferred writes: {error:?}\n");
    }
    let deadline = Deadline::ms(LAST_POLL_MS);
    if let Ok(usage) = deputy.pages.usage_by(deadline) {
        charge(deputy, &usage);
    }
}

/// Charges the guest's accumulated usage to the current task.
fn charge(deputy: &Deputy, usage: &life::Usage) {
    deputy.charge(usage.cpu_ns);
    deputy.charge_faults(usage.minor_faults, usage.major_faults);
    sys::task::update_max_rss(usage.peak);
}
