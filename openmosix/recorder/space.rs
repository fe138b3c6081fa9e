// SPDX-License-Identifier: GPL-2.0-only

//! Warns a recorder before its job runs out of disk space.
//!
//! A record keeps what the job has deleted or overwritten, and must free that space before a call
//! fails for lack of it. The job's changes are charged against a recent measurement, so that few of
//! them need a `statfs()`.

use super::Recorder;
use crate::{
    sys::{
        recorder::{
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
use kernel::prelude::*;

/// Milliseconds for which a measurement is used, and a change counts as being in progress.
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
}

/// The accounts of the file systems that the job has changed last, the latest first.
#[derive(Default)]
pub(super) struct SpaceAccounts([Option<SpaceAccount>; 4]);

impl SpaceAccounts {
    fn of(&mut self, device: u32) -> &mut SpaceAccount {
        let is_found = |it: &Option<SpaceAccount>| it.is_some_and(|it| it.device == device);
        let at = self.0.iter().position(is_found).unwrap_or(self.0.len() - 1);
        self.0[..=at].rotate_right(1);
        self.0[0].take_if(|it| it.device != device || it.end.is_over());
        self.0[0].get_or_insert_with(|| SpaceAccount {
            device,
            end: Deadline::ms(PERIOD_MS),
            free: DiskSpace::default(),
            charged: DiskSpace::default(),
        })
    }
}

impl SpaceAccount {
    /// Adds a change. Returns all charged bytes if it needs a new measurement.
    fn charge(&mut self, cost: DiskSpace) -> Option<u64> {
        let Self { free, charged, .. } = self;
        charged.bytes = charged.bytes.saturating_add(cost.bytes);
        charged.inodes += cost.inodes;
        let is_covered = charged.bytes < free.bytes / SHARE && charged.inodes < free.inodes / SHARE;
        (!is_covered).then_some(charged.bytes)
    }
}

/// Returns whether `bytes` more fit into the `free` space.
pub(super) fn fits(bytes: u64, free: DiskSpace) -> bool {
    bytes.saturating_add(SPARE_BYTES) <= free.bytes && SPARE_INODES <= free.inodes
}

/// Returns the space that a change may take.
fn cost(event: &RecorderEvent) -> Option<DiskSpace> {
    let (data, inodes) = match event.kind {
        RecorderEvent::CREATE | RecorderEvent::REPLACE => (0, 1),
        RecorderEvent::RENAME | RecorderEvent::ATTRIBUTES => (0, 0),
        // A range without an end belongs to a truncation, a mapping or a clone.
        RecorderEvent::WRITE | RecorderEvent::REWRITE if event.length < APPEND => (event.length, 0),
        _ => return None,
    };
    let bytes = data + OVERHEAD;
    Some(DiskSpace { bytes, inodes })
}

impl Recorder {
    /// Sends [`RecorderEvent::SPACE`] unless `change`, by a task of the job, certainly fits.
    pub(super) fn ensure_space(&self, change: &FileChange) -> Result {
        let (Some(cost), [Some(path), _]) = (cost(&change.event(0)), change.paths()) else {
            return Ok(());
        };
        let device = DiskSpace::device(path);
        let Some(charged) = self.state.lock().accounts.of(device).charge(cost) else {
            return Ok(());
        };
        let free = DiskSpace::at(path);
        if fits(charged, free) {
            self.state.lock().accounts.of(device).free = free;
            return Ok(());
        }
        // The change may fail, and must not count against the next ones.
        self.state.lock().accounts.of(device).end = Deadline::ms(0);
        let event = RecorderEvent::new(RecorderEvent::SPACE, 0, 0, charged);
        self.request(change, event).map(drop)
    }
}
