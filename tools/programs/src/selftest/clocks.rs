// SPDX-License-Identifier: GPL-2.0-only
//! Checks that the probe's clocks never go back, and that they agree with those of home.

use std::io;

use nix::time::{ClockId, clock_gettime};

use super::Verdict;
use crate::output::duration;

const CLOCKS: [(&str, ClockId); 3] = [
    ("monotonic", ClockId::CLOCK_MONOTONIC),
    ("boottime", ClockId::CLOCK_BOOTTIME),
    ("realtime", ClockId::CLOCK_REALTIME),
];

/// The highest rate at which NTP moves two clocks apart, in parts per million.
const MAX_DRIFT_PPM: i64 = 1000;

/// The nanoseconds of each of [`CLOCKS`].
pub type Reading = [i64; CLOCKS.len()];

/// Reads the clocks as programs do, which is through the vDSO.
pub fn read() -> io::Result<Reading> {
    let mut reading = Reading::default();
    for (nanoseconds, (_, clock)) in reading.iter_mut().zip(CLOCKS) {
        let now = clock_gettime(clock)?;
        *nanoseconds = now.tv_sec() * 1_000_000_000 + now.tv_nsec();
    }
    Ok(reading)
}

/// A reading that the tool has taken at home, between two readings of the probe.
#[derive(Clone, Copy)]
pub struct Comparison {
    pub before: Reading,
    pub home: Reading,
    pub after: Reading,
}

/// The readings around one migration.
pub struct Readings {
    /// The last reading before the migration.
    pub departure: Reading,
    /// The first reading after it.
    pub arrival: Reading,
    /// The comparisons that followed, in order.
    pub comparisons: Vec<Comparison>,
}

impl Readings {
    /// Returns a verdict for each clock.
    ///
    /// The kernel measures the offset of a node's clocks to within half a round trip, and reuses it
    /// while the drift stays below another half. The clocks may drift further during the test.
    pub fn verify(&self, round_trip_ns: i64) -> Vec<(&'static str, Verdict)> {
        let end = self.comparisons.last().map_or(self.arrival, |it| it.after);
        let elapsed = (end[0] - self.departure[0]).max(0);
        let tolerance = round_trip_ns + elapsed / (1_000_000 / MAX_DRIFT_PPM);
        let names = CLOCKS.iter().map(|(name, _)| *name).enumerate();
        names.map(|(clock, name)| (name, self.verify_clock(clock, tolerance))).collect()
    }

    fn verify_clock(&self, clock: usize, tolerance: i64) -> Verdict {
        let later = self.comparisons.iter().flat_map(|it| [it.before, it.after]);
        let all = [self.departure, self.arrival].into_iter().chain(later);
        let times: Vec<i64> = all.map(|reading| reading[clock]).collect();
        if let Some([earlier, later]) = times.array_windows().find(|[a, b]| b < a) {
            return Err(format!("went back by {}", span(earlier - later)));
        }
        // Home took its reading at an unknown time between the two of the probe.
        let estimates = self.comparisons.iter().map(|it| {
            let uncertainty = (it.after[clock] - it.before[clock]) / 2;
            (uncertainty + tolerance, it.before[clock] + uncertainty - it.home[clock])
        });
        let describe = |(bound, offset): (i64, i64)| {
            let side = if offset < 0 { "behind" } else { "ahead of" };
            format!("{} {side} home (bound {})", span(offset), span(bound))
        };
        match estimates.clone().find(|(bound, offset)| offset.abs() > *bound) {
            Some(estimate) => Err(describe(estimate)),
            None => Ok(estimates.min().map(describe).unwrap_or_default()),
        }
    }
}

fn span(nanoseconds: i64) -> String {
    duration(nanoseconds.unsigned_abs().div_ceil(1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    /// Returns the readings of exact clocks, over one second.
    fn exact() -> Readings {
        let comparison =
            Comparison { before: [998 * MS; 3], home: [999 * MS; 3], after: [1000 * MS; 3] };
        Readings { departure: [0; 3], arrival: [500 * MS; 3], comparisons: vec![comparison] }
    }

    fn failures(readings: &Readings) -> Vec<String> {
        let verdicts = readings.verify(3 * MS).into_iter();
        verdicts.filter_map(|(name, it)| Some(format!("{name} {}", it.err()?))).collect()
    }

    #[test]
    fn a_clock_that_goes_back_fails() {
        for (clock, (name, _)) in CLOCKS.iter().enumerate() {
            let mut readings = exact();
            readings.arrival[clock] = -1;
            assert_eq!(failures(&readings), [format!("{name} went back by 1 µs")]);
            readings.arrival[clock] = 999 * MS;
            assert_eq!(failures(&readings), [format!("{name} went back by 1.0 ms")]);
        }
    }

    #[test]
    fn the_bound_is_the_round_trip_plus_drift_and_uncertainty() {
        for (clock, (name, _)) in CLOCKS.iter().enumerate() {
            for (sign, side) in [(1, "behind"), (-1, "ahead of")] {
                let mut readings = exact();
                readings.comparisons[0].home[clock] += sign * 5 * MS;
                assert_eq!(failures(&readings), [""; 0]);
                readings.comparisons[0].home[clock] += sign * MS;
                let text = format!("{name} 6.0 ms {side} home (bound 5.0 ms)");
                assert_eq!(failures(&readings), [text]);
            }
        }
    }
}
