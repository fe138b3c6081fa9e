// SPDX-License-Identifier: GPL-2.0-only

//! Warns the recorders before a saved job runs out of disk space.
//!
//! A record keeps what the job has deleted or overwritten, and must free that space before a call
//! fails for lack of it. The job's changes are charged against a recent measurement, so that few of
//! them need a `statfs()`.

use super::{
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
            FileChange, //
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
    /// The bytes that the job may take through its mappings.
    pub(super) reserved: u64,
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

    /// Accounts for a change. Returns the pending and the reserved bytes if it needs a measurement.
    fn charge(&mut self, device: u32, event: &RecorderEvent) -> Option<(u64, u64)> {
        let (data, inodes) = match event.kind {
            RecorderEvent::CREATE | RecorderEvent::REPLACE => (0, 1),
            RecorderEvent::RENAME | RecorderEvent::ATTRIBUTES => (0, 0),
            // A write without an end is a clone.
            RecorderEvent::WRITE if event.length == APPEND => (0, 0),
            RecorderEvent::WRITE | RecorderEvent::WROTE | RecorderEvent::SPACE => (event.length, 0),
            _ => return None,
        };
        let (bytes, reserved) = (data.saturating_add(OVERHEAD), self.reserved);
        let account = self.of(device);
        if event.kind == RecorderEvent::WROTE {
            account.pending = account.pending.saturating_sub(bytes);
            return None;
        }
        account.pending = account.pending.saturating_add(bytes);
        let SpaceAccount { free, charged, .. } = account;
        charged.bytes = charged.bytes.saturating_add(bytes);
        charged.inodes += inodes;
        let is_covered = charged.bytes < free.bytes.saturating_sub(reserved) / SHARE
            && charged.inodes < free.inodes / SHARE;
        (!is_covered).then_some((account.pending, reserved))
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

/// Returns the recorders of the current user's other jobs. A job may include a recorder, which must
/// not wait for those.
fn other_recorders(own: &[Enrolment]) -> Option<RecorderList> {
    let (all, task) = (RECORDERS.as_ref()?, current!());
    let count = all.lock().len();
    let mut others = RecorderList::with_capacity(count, GFP_KERNEL).ok()?;
    for recorder in all.lock().iter() {
        let state = recorder.state.lock();
        if state.thread == task.pid() {
            return None;
        }
        let is_users = state
            .owner
            .as_ref()
            .is_some_and(|it| it.euid() == Kuid::current_euid());
        if is_users && !own.iter().any(|it| Arc::ptr_eq(&it.0, recorder)) {
            let _ = others.push_within_capacity(recorder.clone());
        }
    }
    Some(others)
}

/// Asks one recorder after another for space, until the change of a task with these recorders fits.
pub(super) fn provide(own: &[Enrolment], change: &FileChange) {
    // The accounts outlast their recorder.
    let (Some(Enrolment(latest)), [Some(path), _]) = (own.last(), change.paths()) else {
        return;
    };
    let (event, device) = (change.event(0), DiskSpace::device(path));
    if (event.kind, event.length) == (RecorderEvent::SPACE, APPEND) {
        let event = RecorderEvent::new(RecorderEvent::HOLES, 0, event.start, 0);
        for Enrolment(recorder) in own {
            recorder.advise(change, event);
        }
        return;
    }
    let Some((pending, reserved)) = latest.state.lock().space.charge(device, &event) else {
        return;
    };
    let (needed, free) = (pending.saturating_add(reserved), DiskSpace::at(path));
    if fits(needed, free) {
        latest.state.lock().space.of(device).free = free;
        return;
    }
    // The change may fail, and must not count against the next ones.
    latest.state.lock().space.of(device).end = Deadline::ms(0);
    let ask = |it: &Recorder, kind| it.advise(change, RecorderEvent::new(kind, 0, 0, pending));
    let frees_enough = |recorder: &Recorder| {
        ask(recorder, RecorderEvent::SPACE);
        fits(needed, DiskSpace::at(path))
    };
    if own.iter().any(|it| frees_enough(&it.0)) {
        return;
    }
    // Other jobs keep their records if the change would fail anyway.
    let (mut others, mut kept) = (other_recorders(own).unwrap_or_default(), 0u64);
    others.retain(|it| {
        let bytes = ask(it, RecorderEvent::KEPT);
        kept = kept.saturating_add(bytes);
        bytes > 0
    });
    if kept > 0 && pending.saturating_sub(kept) <= DiskSpace::at(path).bytes {
        others.iter().any(|it| frees_enough(it));
    }
}
