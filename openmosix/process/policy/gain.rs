// SPDX-License-Identifier: GPL-2.0-only

//! Measures what a process gains by running away from home, and calls it home if it loses.

use super::{
    placing::PlannedMove,
    usage::queued_ns, //
};
use crate::{
    balance::{
        delay::CallOverhead,
        gain::AwayTime, //
    },
    cluster,
    process::Process,
    sys::{
        machine::now_ms,
        process_scan::{
            self,
            Uses, //
        },
    },
    wire::id::NodeId, //
};

impl Process {
    /// Returns the running totals of a process that is away. Its guest's time counts as user time.
    pub(crate) fn away_time(&self, uses: &Uses) -> AwayTime {
        let counts = self.calls.read();
        AwayTime {
            total_us: uses.cpu_ns / 1_000,
            home_us: uses.cpu_ns.saturating_sub(uses.user_ns) / 1_000,
            calls: counts.forwarded,
            fills: counts.fills,
        }
    }

    fn call_overhead(&self, uses: &Uses) -> CallOverhead {
        let counts = self.calls.read();
        CallOverhead {
            calls: counts.forwarded,
            bytes: counts.bytes,
            overhead_us: counts.overhead_us,
            queued_us: queued_ns(uses).map(|ns| ns / 1_000),
        }
    }

    /// Measures the gain of the process and the overhead of its calls. Returns whether the process
    /// has just begun to lose.
    pub(super) fn measure_gain(&self, uses: &Uses) -> bool {
        let mut inner = self.inner.lock();
        let Some(node) = NodeId::new(inner.node) else {
            inner.placing.gain.close(now_ms());
            inner.placing.priced = None;
            return false;
        };
        let resident = inner.placing.resident;
        let overhead = self.call_overhead(uses);
        let priced = inner.placing.priced.get_or_insert(overhead);
        let unpriced = overhead.since(priced);
        if unpriced.is_enough() {
            *priced = overhead;
        }
        drop(inner);
        let undo_us = cluster::with(|balancer| {
            balancer.called(now_ms(), node, &unpriced);
            balancer.undo_us(node, resident)
        });
        let Some(undo_us) = undo_us else {
            return false;
        };
        let (totals, has_threads) = (self.away_time(uses), self.threads.count() > 1);
        let gain = &mut self.inner.lock().placing.gain;
        gain.measure(totals, undo_us, has_threads)
    }

    /// Measures from the deputy, which holds no locks, and requests the return of a process that
    /// loses. The periodic scan would notice too late, but it alone can judge a family.
    #[inline(never)]
    pub(crate) fn return_if_losing(&self) {
        let uses = process_scan::sample(&self.leader());
        if !self.measure_gain(&uses) || self.family().is_some() {
            return;
        }
        let settings = cluster::settings();
        let snapshot = self.sample(&uses, settings.slow, settings.fast);
        if snapshot.unavailable || snapshot.is_exempt(&settings) || snapshot.pushed.is_some() {
            return;
        }
        let planned = cluster::with(|balancer| {
            let (now_ms, view) = (now_ms(), snapshot.process(balancer.own.node));
            let decision = balancer.choose_return(now_ms, &view)?;
            let to = balancer.own.node;
            Some((
                decision,
                PlannedMove::new(view.at, to, balancer.offer(now_ms, &view, to)),
            ))
        });
        if let Some((decision, planned)) = planned.flatten() {
            // A return needs no reservation.
            let _ = self.decided(planned.from, &decision, Some(planned));
        }
    }

    /// Returns `true` once after the balancer has called the process home because it loses.
    pub(crate) fn take_loss(&self) -> bool {
        core::mem::take(&mut self.inner.lock().placing.has_lost)
    }
}
