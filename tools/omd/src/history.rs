// SPDX-License-Identifier: GPL-2.0-only
//! The load and memory of every node for the last 24 hours, in a fixed amount of memory per node.
//!
//! Times are seconds since boot, which include suspend and do not jump when the clock is set.

use std::collections::HashMap;
use std::time::Duration;

use mosix::System;
use serde::{Deserialize, Serialize};

use crate::state::{Daemon, lock};

/// The seconds between two samples.
const INTERVAL: u64 = 10;
const DAY: u64 = 24 * 3600;
/// The maximum number of series: the cluster's total, and as many nodes as the kernel allows.
const MAX_SERIES: usize = 1 + 4096;
/// The load of a node, multiplied by its speed and its processors, when it runs one process.
const LOAD_OF_A_PROCESS: f32 = 100.0 * 10_000.0;

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Range {
    #[default]
    Hour,
    Day,
}

/// The number of runnable processes, and the bytes of memory in use.
type Sample = [f32; 2];

/// A time without a sample. JSON shows it as `null`.
const GAP: Sample = [f32::NAN; 2];

/// The means of consecutive periods.
struct Ring {
    /// The length of a period in seconds.
    step: u64,
    slots: Box<[Sample]>,
    /// The number of the latest period that has a sample, and how many it has.
    newest: u64,
    samples: u16,
}

impl Ring {
    fn new(step: u64, span: u64) -> Self {
        Self { step, slots: vec![GAP; (span / step) as usize].into(), newest: 0, samples: 0 }
    }

    fn len(&self) -> u64 {
        self.slots.len() as u64
    }

    fn add(&mut self, now: u64, sample: Sample) {
        let (period, len) = (now / self.step, self.len());
        if period > self.newest {
            for skipped in (self.newest + 1..=period).take(len as usize) {
                self.slots[(skipped % len) as usize] = GAP;
            }
            (self.newest, self.samples) = (period, 0);
        }
        self.samples = self.samples.saturating_add(1);
        let weight = 1.0 / f32::from(self.samples);
        for (mean, value) in self.slots[(self.newest % len) as usize].iter_mut().zip(sample) {
            *mean = if mean.is_nan() { value } else { *mean + (value - *mean) * weight };
        }
    }

    /// Returns all periods up to the one that contains `now`, oldest first.
    fn until(&self, now: u64) -> impl Iterator<Item = Sample> {
        (0..self.len()).rev().map(move |age| match (now / self.step).checked_sub(age) {
            Some(period) if period <= self.newest && self.newest - period < self.len() => {
                self.slots[(period % self.len()) as usize]
            }
            _ => GAP,
        })
    }
}

/// The rings of one node, indexed by [`Range`].
struct Series([Ring; 2]);

impl Default for Series {
    fn default() -> Self {
        Self([Ring::new(INTERVAL, 3600), Ring::new(120, DAY)])
    }
}

impl Series {
    fn last_sample(&self) -> u64 {
        self.0[Range::Hour as usize].newest * INTERVAL
    }
}

/// The content of `/v1/history`. The last values are those of the present.
#[derive(Serialize)]
pub struct Chart {
    step_seconds: u64,
    running: Vec<f32>,
    memory: Vec<f32>,
}

/// The series by node number. `None` is the sum of all nodes.
#[derive(Default)]
pub struct History(HashMap<Option<u16>, Series>);

impl History {
    fn add(&mut self, now: u64, samples: &[(u16, Sample)]) {
        let total = samples.iter().map(|(_, it)| *it).reduce(|a, b| [a[0] + b[0], a[1] + b[1]]);
        let nodes = samples.iter().map(|(node, sample)| (Some(*node), *sample));
        for (node, sample) in nodes.chain(total.map(|total| (None, total))) {
            self.0.entry(node).or_default().0.iter_mut().for_each(|ring| ring.add(now, sample));
        }
        self.0.retain(|_, series| now.saturating_sub(series.last_sample()) < DAY);
        if self.0.len() > MAX_SERIES {
            self.0.retain(|_, series| now.saturating_sub(series.last_sample()) < INTERVAL);
        }
    }

    pub fn chart(&self, node: Option<u16>, range: Range, now: u64) -> Chart {
        let empty = Series::default();
        let ring = &self.0.get(&node).unwrap_or(&empty).0[range as usize];
        let (running, memory) = ring.until(now).map(|[load, memory]| (load, memory)).unzip();
        Chart { step_seconds: ring.step, running, memory }
    }
}

/// Reads only the files that a sample needs: this is all that an idle daemon does.
fn sample(system: &System, node: u16) -> Option<(u16, Sample)> {
    let fact = |name| system.number_hpc::<f32>(format!("nodes/{node}/{name}")).ok();
    let running = fact("load")? * fact("speed")? * fact("CPUs")? / LOAD_OF_A_PROCESS;
    Some((node, [running, (fact("tmem")? - fact("mem")?).max(0.0)]))
}

/// Samples all nodes at the start of every interval, and frees unused process lists.
pub fn sample_forever(daemon: &Daemon) {
    let system = &daemon.system;
    loop {
        let now = system.uptime().unwrap_or_default().as_secs();
        let nodes = system.nodes_up().unwrap_or_default().into_iter();
        let samples: Vec<_> = nodes.filter_map(|node| sample(system, node)).collect();
        lock(&daemon.history).add(now, &samples);
        daemon.sources.expire();
        let elapsed = system.uptime().unwrap_or_default().as_secs() % INTERVAL;
        std::thread::sleep(Duration::from_secs(INTERVAL - elapsed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail(values: &[f32], count: usize) -> Vec<Option<f32>> {
        values[values.len() - count..].iter().map(|it| (!it.is_nan()).then_some(*it)).collect()
    }

    #[test]
    fn a_day_is_kept_as_means_and_an_hour_in_full() {
        let mut history = History::default();
        for now in (0..3 * DAY).step_by(INTERVAL as usize) {
            history.add(now, &[(1, [(now / DAY) as f32, (now % 20) as f32]), (2, [1.0, 0.0])]);
        }
        let day = history.chart(None, Range::Day, 3 * DAY - 1);
        assert_eq!(day.step_seconds * day.running.len() as u64, DAY);
        assert!(day.running.iter().all(|it| *it == 3.0));
        assert!(day.memory.iter().all(|it| (it - 5.0).abs() < 1e-3));
        let hour = history.chart(Some(1), Range::Hour, 3 * DAY - 1);
        assert_eq!(tail(&hour.memory, 2), [Some(0.0), Some(10.0)]);
    }

    #[test]
    fn an_outage_is_a_gap_and_does_not_show_old_values() {
        let mut history = History::default();
        history.add(0, &[(1, [1.0; 2])]);
        history.add(3590, &[(1, [2.0; 2])]);
        let running = |history: &History, now| history.chart(Some(1), Range::Hour, now).running;
        assert_eq!(tail(&running(&history, 3600), 2), [Some(2.0), None]);
        history.add(3610, &[(1, [3.0; 2])]);
        assert_eq!(tail(&running(&history, 3610), 3), [Some(2.0), None, Some(3.0)]);
        assert!(running(&history, 9000).iter().all(|it| it.is_nan()));
    }

    #[test]
    fn departed_nodes_are_forgotten() {
        let mut history = History::default();
        for round in 0..3 {
            let samples: Vec<_> = (0..3000).map(|it| (round * 3000 + it, [0.0; 2])).collect();
            history.add(u64::from(round) * INTERVAL, &samples);
            assert!(history.0.len() <= MAX_SERIES);
        }
        history.add(2 * DAY, &[]);
        assert!(history.0.is_empty());
    }
}
