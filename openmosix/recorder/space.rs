// SPDX-License-Identifier: GPL-2.0-only

//! Warns the recorders before a saved job runs out of disk space.
//!
//! A record keeps what the job has deleted or overwritten, and must free that space before a call
//! fails for lack of it. The job's changes are charged against a recent measurement, so that few of
//! them need a `statfs()`.
//!
//! Each page fault that may allocate blocks counts as a change. One that fails nevertheless asks the
//! recorders, and is repeated.

use super::{
    enrolments,
    Enrolment,
    Recorder,
    RecorderList,
    Urgency,
    RECORDERS, //
};
use crate::{
    sys::{
        recorder::{
            self as raw,
            DiskSpace,
            FileChange,
            TaskRecorders, //
        },
        wait::Deadline, //
    },
    wire::recorder::{
        RecorderEvent,
        RecorderEventKind,
        APPEND, //
    }, //
};
use core::cell::Cell;
use kernel::{
    prelude::*,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Release, //
        },
        Arc, //
    },
    task::Kuid, //
};

/// Milliseconds for which a measurement is used.
const PERIOD_MS: u32 = 100;
/// The bytes that a change is assumed to take beyond its data.
const OVERHEAD: u64 = 1 << 10;
/// The bytes and the inodes that must remain, for metadata and for the changes of other tasks.
const SPARE_BYTES: u64 = 512 << 10;
const SPARE_INODES: u64 = 8;
/// The part of a measurement that may be charged. The record and other programs take space too.
const SHARE: u64 = 8;
/// The number of quota scopes that a measurement can cover.
const MAX_SCOPES: usize = 32;
/// Milliseconds after which a task withdraws its request. A page fault holds locks meanwhile.
const REPLY_MS: u32 = 10_000;
/// Milliseconds between the requests of a task that waits until the user has freed space.
const RETRY_MS: u32 = 1_000;
/// Milliseconds without a waiting task after which the kernel logs the next one.
const LOG_GAP_MS: u32 = 60_000;

/// Advances whenever a recorder is closed, which may have freed its record.
static GENERATION: Atomic<i64> = Atomic::new(1);

/// Must precede the removal from [`RECORDERS`], after which no task waits for the recorder.
pub(super) fn note_closed_recorder() {
    GENERATION.fetch_add(1, Release);
}

/// The file system of a change, and its [`DiskSpace::quota_scope`].
#[derive(Clone, Copy)]
struct SpaceTarget {
    device: u32,
    scope: u32,
}

/// The job's use of one file system during a period.
#[derive(Clone, Copy)]
struct SpaceAccount {
    device: u32,
    end: Deadline,
    /// The lowest measurement in `scopes`, less what stores to mappings may have taken since.
    free: DiskSpace,
    scopes: [u32; MAX_SCOPES],
    scope_count: usize,
    charged: DiskSpace,
    /// The charged bytes that a new measurement may not include yet.
    pending: u64,
}

impl SpaceAccount {
    fn is_measured(&self, scope: u32) -> bool {
        self.scopes[..self.scope_count].contains(&scope)
    }

    /// Adds the measurement of a further scope. That of a known one replaces all others.
    fn add_measurement(&mut self, scope: u32, free: DiskSpace) {
        if matches!(self.scope_count, 0 | MAX_SCOPES) || self.is_measured(scope) {
            (self.free, self.scope_count) = (free, 0);
        }
        self.free.bytes = self.free.bytes.min(free.bytes);
        self.free.inodes = self.free.inodes.min(free.inodes);
        self.scopes[self.scope_count] = scope;
        self.scope_count += 1;
    }
}

/// The job's use of disk space.
#[derive(Default)]
pub(super) struct SpaceAccounts {
    /// The file systems that the job has changed last, the latest first.
    recent: [Option<SpaceAccount>; 4],
    /// Until then, stores to local files ask only when they fail, because a request has timed out.
    backoff: Option<Deadline>,
    /// Until then, a wait for this recorder continues the one that the kernel has logged.
    logged_wait: Option<Deadline>,
}

impl SpaceAccounts {
    fn of(&mut self, device: u32) -> &mut SpaceAccount {
        let recent = &mut self.recent;
        let is_found = |it: &Option<SpaceAccount>| it.is_some_and(|it| it.device == device);
        let at = recent.iter().position(is_found).unwrap_or(recent.len() - 1);
        recent[..=at].rotate_right(1);
        recent[0].take_if(|it| it.device != device || it.end.is_over());
        recent[0].get_or_insert_with(|| SpaceAccount {
            device,
            end: Deadline::ms(PERIOD_MS),
            free: DiskSpace::default(),
            scopes: [0; MAX_SCOPES],
            scope_count: 0,
            charged: DiskSpace::default(),
            pending: 0,
        })
    }

    /// Accounts for a change. Returns the pending bytes if it needs a measurement.
    fn charge(&mut self, target: SpaceTarget, event: &RecorderEvent) -> Option<u64> {
        let (DiskSpace { bytes, inodes }, account) = (cost(event)?, self.of(target.device));
        if event.kind == RecorderEventKind::Wrote {
            account.pending = account.pending.saturating_sub(bytes);
            return None;
        }
        account.pending = account.pending.saturating_add(bytes);
        let SpaceAccount { free, charged, .. } = account;
        charged.bytes = charged.bytes.saturating_add(bytes);
        charged.inodes += inodes;
        let is_covered = charged.bytes < free.bytes / SHARE && charged.inodes < free.inodes / SHARE;
        (!is_covered || !account.is_measured(target.scope)).then_some(account.pending)
    }
}

/// Returns the space that a change may take.
fn cost(event: &RecorderEvent) -> Option<DiskSpace> {
    let (data, inodes) = match event.kind.variant() {
        Some(RecorderEventKind::Create | RecorderEventKind::Replace) => (0, 1),
        Some(RecorderEventKind::Rename | RecorderEventKind::Attributes) => (0, 0),
        // A write without an end is a clone.
        Some(RecorderEventKind::Write) if event.length == APPEND => (0, 0),
        Some(RecorderEventKind::Write | RecorderEventKind::Wrote | RecorderEventKind::Space) => {
            (event.length, 0)
        }
        _ => return None,
    };
    let bytes = data.saturating_add(OVERHEAD);
    Some(DiskSpace { bytes, inodes })
}

/// Returns whether `bytes` more fit into the `free` space.
pub(super) fn fits(bytes: u64, free: DiskSpace) -> bool {
    bytes.saturating_add(SPARE_BYTES) <= free.bytes && SPARE_INODES <= free.inodes
}

impl Recorder {
    /// Returns whether the current task may ask the recorder for space.
    fn offers_space(&self) -> bool {
        let state = self.state.lock();
        let may_report = state.owner.as_deref().is_some_and(raw::may_report_to);
        state.offers_space && state.end.is_none() && may_report
    }
}

/// Returns whether a restart by `user` has copies on a file system, or is about to make some.
pub(crate) fn has_copies(device: u32, user: u32) -> bool {
    let is_guard =
        |it: &Arc<Recorder>| it.user == user && it.state.lock().guarded_device == Some(device);
    let all = RECORDERS.as_ref();
    all.is_some_and(|it| it.lock().iter().any(is_guard))
}

/// Returns the recorders of the current user's other jobs that offer space.
fn other_recorders(own: &[Enrolment]) -> Result<RecorderList> {
    let all = RECORDERS.as_ref().ok_or(ENODEV)?;
    let count = all.lock().len();
    let mut others = RecorderList::with_capacity(count, GFP_KERNEL)?;
    let all = all.lock();
    // A job may include a recorder, which must not wait for those of other jobs.
    if all
        .iter()
        .any(|it| it.state.lock().thread == current!().pid())
    {
        return Ok(others);
    }
    let is_other = |recorder: &&Arc<Recorder>| {
        let user = recorder.state.lock().owner.as_ref().map(|it| it.euid());
        user == Some(Kuid::current_euid()) && !own.iter().any(|it| Arc::ptr_eq(&it.0, recorder))
    };
    for it in all.iter().filter(is_other).filter(|it| it.offers_space()) {
        let _ = others.push_within_capacity(it.clone());
    }
    Ok(others)
}

/// The space that the current task needs for a change.
struct SpaceDemand<'a> {
    /// The recorders of the task.
    own: &'a [Enrolment],
    change: &'a FileChange,
    /// The bytes that the change may take, and those without which it fails.
    bytes: u64,
    min_bytes: u64,
}

impl<'a> SpaceDemand<'a> {
    fn of_store(own: &'a [Enrolment], change: &'a FileChange) -> Self {
        Self {
            own,
            change,
            bytes: change.event(0).length,
            min_bytes: 0,
        }
    }

    fn measure(&self) -> DiskSpace {
        self.change.paths()[0]
            .map(DiskSpace::at)
            .unwrap_or_default()
    }

    fn ask(&self, recorder: &Recorder, kind: RecorderEventKind) -> Result<u64> {
        let event = RecorderEvent::new(kind, 0, 0, self.bytes);
        let urgency = Urgency::Optional(Deadline::ms(REPLY_MS));
        recorder
            .request(self.change, event, urgency)
            .inspect_err(|error| recorder.state.lock().is_unresponsive |= *error == ETIMEDOUT)
    }

    /// Asks one recorder after another for space. Returns whether the change fits.
    ///
    /// # Errors
    ///
    /// `EAGAIN`, after a pause, if it does not fit and a recorder has told the task to wait.
    fn ask_in_turn<'r>(&self, recorders: impl Iterator<Item = &'r Arc<Recorder>>) -> Result<bool> {
        let mut awaited = None;
        for recorder in recorders.filter(|it| it.offers_space()) {
            if self.ask(recorder, RecorderEventKind::Space)? != 0 {
                awaited = Some(recorder);
            }
            // Only a recorder that has ended has finished freeing its record.
            if !recorder.offers_space() && fits(self.bytes, self.measure()) {
                return Ok(true);
            }
        }
        let Some(recorder) = awaited else {
            return Ok(false);
        };
        // The recorder's own message may not fit on the disk.
        let end = Deadline::ms(LOG_GAP_MS);
        let previous = recorder.state.lock().space.logged_wait.replace(end);
        if previous.is_none_or(|it| it.is_over()) {
            let pid = current!().tgid();
            pr_info!("process {pid} waits for disk space that the copies of a restart take\n");
        }
        match recorder.wait_until(Urgency::Optional(Deadline::ms(RETRY_MS)), |_| None::<()>) {
            Err(error) if error != ETIMEDOUT => Err(error),
            _ => Err(EAGAIN),
        }
    }

    /// Asks the selected recorders, first those of the task's job. Returns whether the change fits.
    fn ask_selected(&self, is_selected: impl Fn(&Recorder) -> bool) -> Result<bool> {
        let own = self.own.iter().map(|it| &it.0);
        if self.ask_in_turn(own.filter(|it| is_selected(it)))? {
            return Ok(true);
        }
        let (mut others, mut kept) = (other_recorders(self.own)?, 0u64);
        others.retain(|it| is_selected(it));
        for recorder in &others {
            kept = kept.saturating_add(self.ask(recorder, RecorderEventKind::Kept)?);
        }
        // Other jobs keep their records if the change would fail anyway.
        let may_fit = kept > 0 && self.min_bytes <= self.measure().bytes.saturating_add(kept);
        Ok(may_fit && self.ask_in_turn(others.iter())?)
    }

    /// Frees records until the change fits. Waits for unresponsive recorders only as a last resort.
    fn make_room(&self) -> Result {
        let has_skipped = Cell::new(false);
        let is_responsive = |recorder: &Recorder| {
            let is_unresponsive = recorder.state.lock().is_unresponsive;
            has_skipped.set(has_skipped.get() || is_unresponsive);
            !is_unresponsive
        };
        if !self.ask_selected(is_responsive)? && has_skipped.get() {
            self.ask_selected(|_| true)?;
        }
        Ok(())
    }

    /// Renews the measurement in the accounts of `latest`, or makes room.
    fn satisfy(&self, latest: &Recorder, SpaceTarget { device, scope }: SpaceTarget) -> Result {
        let free = self.measure();
        if fits(self.bytes, free) {
            let mut state = latest.state.lock();
            state.space.of(device).add_measurement(scope, free);
            return Ok(());
        }
        // The change may fail, and must not count against the next ones.
        latest.state.lock().space.of(device).end = Deadline::ms(0);
        self.make_room()
    }
}

/// Returns the recorder that has the job's accounts, which outlast it, and the target of a change.
fn account_of<'a>(
    own: &'a [Enrolment],
    change: &FileChange,
) -> Option<(&'a Recorder, SpaceTarget)> {
    let (latest, path) = (&own.last()?.0, change.paths()[0]?);
    let (device, scope) = (DiskSpace::device(path), DiskSpace::quota_scope(path));
    Some((latest, SpaceTarget { device, scope }))
}

/// Frees records until the change of a task with these recorders fits.
pub(super) fn provide(own: &[Enrolment], change: &FileChange) {
    let Some((latest, target)) = account_of(own, change) else {
        return;
    };
    let event = change.event(0);
    let charge = || latest.state.lock().space.charge(target, &event);
    while let Some(bytes) = charge() {
        let demand = SpaceDemand {
            own,
            change,
            bytes,
            min_bytes: cost(&event).map_or(0, |it| it.bytes),
        };
        // The change itself reports a lack of space.
        let must_wait = [Err(ETIMEDOUT), Err(EAGAIN)].contains(&demand.satisfy(latest, target));
        if !must_wait || raw::will_terminate() {
            break;
        }
    }
}

/// Frees records until a store to a mapping fits. Returns the generation, or 0 outside a saved job.
///
/// # Errors
///
/// `ETIMEDOUT` if a recorder has not replied, and the file system `allocates_late`. It would accept
/// the store, and lose it at writeback. `EAGAIN` if the task waits for the user, and `EINTR` if it
/// is killed.
pub(crate) fn charge_store(store: &FileChange, allocates_late: bool) -> Result<i64> {
    let recorders = TaskRecorders::of(current!());
    let mut demand = SpaceDemand::of_store(enrolments(&recorders), store);
    let Some((latest, target)) = account_of(demand.own, store) else {
        return Ok(0);
    };
    let mut state = latest.state.lock();
    let may_ask = allocates_late || state.space.backoff.is_none_or(|it| it.is_over());
    let account = state.space.of(target.device);
    // Most stores take only a page, so they expire the measurement instead of being charged.
    account.free.bytes = account.free.bytes.saturating_sub(demand.bytes);
    let is_covered = account.is_measured(target.scope) && fits(account.charged.bytes, account.free);
    demand.bytes = demand.bytes.saturating_add(account.pending);
    drop(state);
    if may_ask && !is_covered {
        match demand.satisfy(latest, target) {
            Err(error) if error == ETIMEDOUT && !allocates_late => {
                latest.state.lock().space.backoff = Some(Deadline::ms(REPLY_MS));
            }
            Err(error) if error != ENOMEM => return Err(error),
            _ => {}
        }
    }
    Ok(GENERATION.load(Acquire))
}

/// Frees records for a store that has failed. Succeeds if any has ended since `generation`, also at
/// the request of another task.
pub(crate) fn reclaim_for_store(store: &FileChange, generation: i64) -> Result {
    let recorders = TaskRecorders::of(current!());
    SpaceDemand::of_store(enrolments(&recorders), store).make_room()?;
    (GENERATION.load(Acquire) != generation)
        .then_some(())
        .ok_or(ENOSPC)
}
