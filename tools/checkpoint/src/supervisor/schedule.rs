// SPDX-License-Identifier: GPL-2.0-only
//! Decides when `mosrun -A` saves its job.

use std::ops::Range;
use std::time::{Duration, Instant};

/// The time from a request to its save, in which another program may complete its changes.
const REQUEST_DELAY: Duration = Duration::from_secs(1);
/// The time without saves after a signal that asks the job to end. A checkpoint of its cleanup
/// would replace the one from which it can continue.
const CLEANUP_TIME: Duration = Duration::from_secs(120);
/// The time within which the kernel reports a lost node.
const DETECTION_TIME: Duration = Duration::from_secs(120);

/// See the module documentation.
pub(super) struct Schedule {
    interval: Duration,
    /// The end of the last save, and the least time from then to a requested one.
    last: Instant,
    pause: Duration,
    /// The time of the next periodic save.
    periodic: Instant,
    /// The time of the oldest request that no save has met.
    requested: Option<Instant>,
    /// The time at which the job was asked to end.
    signalled: Option<Instant>,
}

impl Schedule {
    /// Returns the schedule of a job that has just been saved or restarted.
    pub(super) fn new(interval: Duration, now: Instant) -> Self {
        let (pause, periodic) = (REQUEST_DELAY, now + interval);
        Self { interval, last: now, pause, periodic, requested: None, signalled: None }
    }

    /// Notes that the job needs a new checkpoint.
    pub(super) fn request(&mut self, now: Instant) {
        self.requested.get_or_insert(now);
    }

    /// Notes a signal that asks the job to end. The job may survive any number of those, so a save
    /// that is already waiting for its cleanup is not delayed further.
    pub(super) fn note_signal(&mut self, now: Instant) {
        if !(self.due()..self.next()).contains(&now) {
            self.signalled = Some(now);
        }
    }

    /// Returns whether a node whose loss is detected now may have failed during the job's cleanup.
    pub(super) fn is_ending(&self, now: Instant) -> bool {
        self.signalled.is_some_and(|it| now < it + CLEANUP_TIME + DETECTION_TIME)
    }

    fn due(&self) -> Instant {
        let (earliest, latest) = (self.last + self.pause, self.periodic);
        self.requested.map_or(latest, |it| earliest.max(it + REQUEST_DELAY).min(latest))
    }

    /// Returns the time of the next save.
    pub(super) fn next(&self) -> Instant {
        self.signalled.map_or(self.due(), |it| self.due().max(it + CLEANUP_TIME))
    }

    /// Returns whether a save at this time precedes the periodic one.
    pub(super) fn is_early(&self, now: Instant) -> bool {
        now < self.periodic
    }

    /// Notes a save. Requested saves take at most a fifth of the time, and failing ones ever less.
    pub(super) fn note_save(&mut self, time: Range<Instant>, is_saved: bool) {
        self.requested = self.requested.filter(|_| !is_saved);
        let least = self.requested.map_or(REQUEST_DELAY, |_| self.pause.saturating_mul(2));
        self.pause = least.max(4 * (time.end - time.start)).min(self.interval);
        self.last = time.end;
        if is_saved || !self.is_early(time.start) {
            self.periodic = time.end + self.interval;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hourly() -> (Schedule, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let at = move |seconds| start + Duration::from_secs(seconds);
        (Schedule::new(Duration::from_secs(3600), start), at)
    }

    #[test]
    fn the_pause_counts_from_the_last_save() {
        for (requested, due) in [(70, 300), (1000, 1001), (3660, 3660)] {
            let (mut schedule, at) = hourly();
            schedule.note_save(at(0)..at(60), true);
            schedule.request(at(requested));
            assert_eq!(schedule.next(), at(due));
        }
    }

    #[test]
    fn a_request_lasts_until_a_save_succeeds() {
        let (mut schedule, at) = hourly();
        schedule.request(at(0));
        for (time, is_saved, due) in [(1, false, 3), (3, false, 7), (7, true, 3607)] {
            schedule.note_save(at(time)..at(time), is_saved);
            assert_eq!(schedule.next(), at(due));
        }
    }

    #[test]
    fn a_failed_early_save_does_not_delay_the_periodic_one() {
        let (mut schedule, at) = hourly();
        schedule.request(at(0));
        schedule.note_save(at(3000)..at(3500), false);
        assert_eq!(schedule.next(), at(3600));
        assert!(schedule.is_early(at(3599)) && !schedule.is_early(at(3600)));
    }

    #[test]
    fn signals_delay_a_save_by_at_most_the_cleanup_time() {
        let (mut schedule, at) = hourly();
        // The last one reaches a supervisor that has been stopped.
        for (signalled, due) in [(10, 3600), (3590, 3710), (3700, 3710), (9000, 9120)] {
            schedule.note_signal(at(signalled));
            assert_eq!(schedule.next(), at(due));
        }
        assert!(schedule.is_ending(at(9200)) && !schedule.is_ending(at(9300)));
    }
}
