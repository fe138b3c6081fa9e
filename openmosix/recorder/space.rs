// SPDX-License-Identifier: GPL-2.0-only

//! Warns the recorders before a saved job runs out of disk space.
//!
//! A record keeps what the job has deleted or overwritten, and must free that space before a call
//! fails for lack of it. The job's changes are charged against a recent measurement, so that few of
//! them need a `statfs()`.

use super::{
    holes,
    Enrolment,
    Recorder,
    RecorderList,
    RECORDERS, //
};
use crate::{
    sys::{
        recorder::{
            self as raw,
            DiskSpace,
            FileChange,
            InodeKey, //
        },
        wait::Deadline, //
    },
    wire::recorder::{
        RecorderEvent,
        APPEND, //
    }, //
};
use kernel::{
    prelude::*,
    sync::Arc,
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

/// The job's use of one file system during a period.
#[derive(Clone, Copy)]
struct SpaceAccount {
    device: u32,
    end: Deadline,
    /// The measurement, without the holes that saved jobs may fill.
    free: DiskSpace,
    charged: DiskSpace,
    /// The charged bytes that a new measurement may not include yet.
    pending: u64,
}

/// The job's use of disk space.
#[derive(Default)]
pub(super) struct SpaceAccounts {
    /// The file systems that the job has changed last, the latest first.
    recent: [Option<SpaceAccount>; 4],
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
            charged: DiskSpace::default(),
            pending: 0,
        })
    }

    /// Accounts for a change. Returns the pending bytes if it needs a measurement.
    fn charge(&mut self, device: u32, event: &RecorderEvent) -> Option<u64> {
        let (data, inodes) = match event.kind {
            RecorderEvent::CREATE | RecorderEvent::REPLACE => (0, 1),
            RecorderEvent::RENAME | RecorderEvent::ATTRIBUTES => (0, 0),
            // A write without an end is a clone.
            RecorderEvent::WRITE if event.length == APPEND => (0, 0),
            RecorderEvent::WRITE | RecorderEvent::WROTE | RecorderEvent::SPACE => (event.length, 0),
            _ => return None,
        };
        let (bytes, account) = (data.saturating_add(OVERHEAD), self.of(device));
        if event.kind == RecorderEvent::WROTE {
            account.pending = account.pending.saturating_sub(bytes);
            return None;
        }
        account.pending = account.pending.saturating_add(bytes);
        let SpaceAccount { free, charged, .. } = account;
        charged.bytes = charged.bytes.saturating_add(bytes);
        charged.inodes += inodes;
        let is_covered = charged.bytes < free.bytes / SHARE && charged.inodes < free.inodes / SHARE;
        (!is_covered).then_some(account.pending)
    }
}

/// Returns whether `bytes` more fit into the `free` space.
pub(super) fn fits(bytes: u64, free: DiskSpace) -> bool {
    bytes.saturating_add(SPARE_BYTES) <= free.bytes && SPARE_INODES <= free.inodes
}

impl Recorder {
    /// Makes a request without which the record is still complete. Returns the reply, or 0.
    fn advise(&self, change: &FileChange, event: RecorderEvent) -> u64 {
        let may_report = self
            .state
            .lock()
            .owner
            .as_deref()
            .is_some_and(raw::may_report_to);
        match may_report {
            true => self.request(change, event).unwrap_or(0),
            false => 0,
        }
    }
}

/// Returns the recorders of the current user's jobs, beginning with `own`.
fn user_recorders(own: &[Enrolment]) -> Option<RecorderList> {
    let all = RECORDERS.as_ref()?;
    let count = all.lock().len() + own.len();
    let mut recorders = RecorderList::with_capacity(count, GFP_KERNEL).ok()?;
    let is_other = |recorder: &&Arc<Recorder>| {
        let user = recorder.state.lock().owner.as_ref().map(|it| it.euid());
        user == Some(Kuid::current_euid()) && !own.iter().any(|it| Arc::ptr_eq(&it.0, recorder))
    };
    for it in Iterator::chain(
        own.iter().map(|it| &it.0),
        all.lock().iter().filter(is_other),
    ) {
        let _ = recorders.push_within_capacity(it.clone());
    }
    Some(recorders)
}

/// Returns the holes that would fit beside `pending` bytes if all records were freed.
fn expected_holes(recorders: &[Arc<Recorder>], device: u32, free: DiskSpace, pending: u64) -> u64 {
    let room = recorders
        .iter()
        .filter(|it| it.occupies(device))
        .map(|it| it.kept())
        .fold(free.bytes, u64::saturating_add);
    holes::expected(recorders, device, room.saturating_sub(pending))
}

/// Handles `RecorderCommand::CHECK_HOLES`.
pub(super) fn check_holes(directory: u32) -> Result {
    let device = InodeKey::of_descriptor(directory)?.device;
    let free = DiskSpace::at_descriptor(directory);
    let holes = expected_holes(&user_recorders(&[]).ok_or(ENOMEM)?, device, free, 0);
    (holes == 0 || fits(holes, free)).then_some(()).ok_or(EBUSY)
}

/// Asks one recorder after another for space, until the `pending` bytes and the holes fit. The
/// first `own` recorders are those of the current task.
fn make_room(recorders: &[Arc<Recorder>], own: usize, change: &FileChange, pending: u64) {
    let [Some(path), _] = change.paths() else {
        return;
    };
    let device = DiskSpace::device(path);
    let ask = |it: &Recorder, kind, bytes| it.advise(change, RecorderEvent::new(kind, 0, 0, bytes));
    let involved = recorders
        .iter()
        .filter(|it| it.kept() > 0 || it.has_holes(device));
    let kept = involved
        .map(|it| ask(it, RecorderEvent::KEPT, 0))
        .fold(0, u64::saturating_add);
    let room = DiskSpace::at(path).bytes.saturating_add(kept);
    let needed = pending + holes::expected(recorders, device, room.saturating_sub(pending));
    // Other jobs keep their records if the change would fail anyway.
    let count = if pending <= room {
        recorders.len()
    } else {
        own
    };
    for recorder in recorders.iter().take(count).filter(|it| it.kept() > 0) {
        if kept == 0 || needed == 0 || fits(needed, DiskSpace::at(path)) {
            break;
        }
        ask(recorder, RecorderEvent::SPACE, needed);
    }
}

/// Frees records until the change of a task with these recorders fits. `has_grown` is true if the
/// change has enlarged one of their records.
pub(super) fn provide(own: &[Enrolment], change: &FileChange, has_grown: bool) {
    // The accounts outlast their recorder.
    let (Some(Enrolment(latest)), [Some(path), _]) = (own.last(), change.paths()) else {
        return;
    };
    let (event, device) = (change.event(0), DiskSpace::device(path));
    let is_unnamed_mapping = (event.kind, event.length) == (RecorderEvent::SPACE, APPEND);
    if is_unnamed_mapping {
        let event = RecorderEvent::new(RecorderEvent::HOLES, 0, event.start, 0);
        for Enrolment(recorder) in own {
            recorder.advise(change, event);
        }
    }
    let pending = match is_unnamed_mapping {
        true => None,
        false => latest.state.lock().space.charge(device, &event),
    };
    let affects_holes = has_grown || is_unnamed_mapping || event.kind == RecorderEvent::REWRITE;
    let Some(pending) = pending.or(affects_holes.then_some(0)) else {
        return;
    };
    let Some(mut recorders) = user_recorders(own) else {
        return;
    };
    // A job may include a recorder, which must not wait for those of other jobs.
    if recorders
        .iter()
        .any(|it| it.state.lock().thread == current!().pid())
    {
        recorders.truncate(own.len());
    }
    if pending == 0 && !recorders.iter().any(|it| it.has_holes(device)) {
        return;
    }
    let mut free = DiskSpace::at(path);
    let holes = expected_holes(&recorders, device, free, pending);
    if fits(pending + holes, free) {
        free.bytes -= holes;
        latest.state.lock().space.of(device).free = free;
        return;
    }
    // The change may fail, and must not count against the next ones.
    latest.state.lock().space.of(device).end = Deadline::ms(0);
    if recorders.iter().any(|it| it.kept() > 0) {
        make_room(&recorders, own.len(), change, pending);
    }
}
