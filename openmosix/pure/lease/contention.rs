// SPDX-License-Identifier: GPL-2.0-only

//! Backoff for files that several nodes use in turn.
//!
//! Caching such a file costs more than it saves, and a new lease could starve the task that
//! recalled the previous one.

use super::table::FileKey;
use crate::backoff::Backoff;

/// The longest pause. A conflict that comes this long after a pause starts a new series.
const MAX_PAUSE_MS: u64 = 60_000;

/// The pause for a regular file. Each further conflict doubles it.
const FILE_PAUSE_MS: Backoff = Backoff::new(250, MAX_PAUSE_MS);

/// The constant pause for a directory. Lookups outnumber changes even in a busy directory.
const DIRECTORY_PAUSE_MS: u64 = 12;

/// A task that waits again this soon after a pause is taken to be in the same operation.
const OPERATION_MS: u64 = 10;

/// Identifies a task that waits for a recall. Never zero.
pub type WaiterId = u32;

/// An entry of [`Contention`].
#[derive(Clone, Copy, Default)]
pub struct RecentConflict {
    file: FileKey,
    /// For a directory, the task that has waited for it last.
    waiter: WaiterId,
    /// For a regular file, the number of pauses that have preceded the latest one.
    doublings: u32,
    until: u64,
}

/// A hash table of recent conflicts. A collision only ends a pause early.
pub struct Contention<'a>(pub &'a mut [RecentConflict]);

impl Contention<'_> {
    fn entry(&mut self, file: FileKey) -> Option<&mut RecentConflict> {
        let hash = (file.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize;
        self.0.get_mut(hash.checked_rem(self.0.len())?)
    }

    /// Keeps the directories that `waiter` has just recalled unleased while it waits for another
    /// file. A rename needs two directories at the same time.
    pub fn extend(&mut self, waiter: WaiterId, now: u64, until: u64) {
        for entry in self.0.iter_mut() {
            if entry.waiter == waiter && now < entry.until + OPERATION_MS {
                entry.until = until + DIRECTORY_PAUSE_MS;
            }
        }
    }

    /// Records that an access waits for a lease on `file`, which is a directory if it has a `waiter`.
    pub fn note(&mut self, file: FileKey, waiter: Option<WaiterId>, now: u64) {
        let Some(entry) = self.entry(file) else {
            return;
        };
        let is_new = entry.file != file || now > entry.until + MAX_PAUSE_MS;
        let doublings = if waiter.is_some() || is_new {
            0
        } else if now < entry.until {
            entry.doublings
        } else {
            entry.doublings.saturating_add(1)
        };
        *entry = RecentConflict {
            file,
            waiter: waiter.unwrap_or(0),
            doublings,
            until: match waiter {
                Some(_) => now + DIRECTORY_PAUSE_MS,
                None => FILE_PAUSE_MS.until(now, doublings),
            },
        };
    }

    /// Returns whether optional leases on `file` are paused.
    pub fn is_paused(&mut self, file: FileKey, now: u64) -> bool {
        self.entry(file)
            .is_some_and(|entry| entry.file == file && now < entry.until)
    }
}
