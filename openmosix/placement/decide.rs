// SPDX-License-Identifier: GPL-2.0-only

//! The decisions of the balancer for the processes of this node become orders.
//!
//! Locks: none of its own. The balancer is used for moments, with nothing else held.

use super::Finder;
use crate::{
    balance::{
        choice,
        decision::{
            Candidate,
            ProcessView, //
        },
        load::process::Rates,
        rules::{
            Mask,
            MaskPolicy, //
        },
    },
    cluster::{
        self,
        settings::{
            BalancePolicy,
            Settings, //
        },
    },
    migrate::{
        request,
        task_state::{
            Role,
            TaskState, //
        },
    },
    process::policy::placing::{
        MoveEnd,
        PlannedMove,
        Snapshot, //
    },
    sys::{
        machine::now_ms,
        process_scan::{
            self,
            Seen, //
        },
    },
    wire::id::NodeId,
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Nanoseconds of CPU time that a process has used before anybody looks at it: earlier it would be too young.
const CPU_NS: u64 = choice::YOUNG_MS * 1_000_000;

/// Bytes of memory of a process that is worth moving when memory runs out.
const LARGE: u64 = 4 << 20;

/// Milliseconds of CPU time that a program is expected to use when it begins.
const EXPECTED_MS: u64 = 1_000;

/// A process that may have to move.
struct Looked {
    state: Arc<TaskState>,
    snapshot: Snapshot,
}

/// How it stands with this node.
#[derive(Clone, Copy)]
struct Moment {
    home: NodeId,
    settings: Settings,
    /// Memory runs out.
    short: bool,
}

impl Moment {
    fn now() -> Option<Self> {
        let settings = cluster::settings();
        cluster::with(|balancer| Self {
            home: balancer.own.node,
            settings,
            short: balancer.own.shortage() > 0,
        })
    }

    /// Whether the balancer leaves a process where it is, unless it cannot stay there.
    fn leaves(&self, snapshot: &Snapshot) -> bool {
        self.settings.policy == BalancePolicy::Off
            || snapshot.privileged && !self.settings.root
            || snapshot.bound
    }

    /// A process as the balancer is to see it.
    fn view<'a>(&self, snapshot: &'a Snapshot) -> ProcessView<'a> {
        let mut process = snapshot.process(self.home);
        if self.leaves(snapshot) {
            // If it cannot stay where it is, it comes home.
            process.rules.mask = Some(Mask {
                policy: MaskPolicy::Allow,
                nodes: &[],
            });
        }
        process
    }

    /// Whether anything is to be decided for a process.
    fn concerns(&self, snapshot: &Snapshot) -> bool {
        let told = snapshot.pushed.is_some()
            || snapshot.is_away() && (self.settings.bring || snapshot.stays);
        if snapshot.unavailable {
            return false;
        }
        if self.leaves(snapshot) {
            return told;
        }
        told || self.short || snapshot.is_busy()
    }
}

/// Decides for all processes of this node.
pub(super) fn decide_all(find: Finder) -> Result {
    let moment = Moment::now().ok_or(ENODEV)?;
    let seen = if moment.settings.policy == BalancePolicy::Off {
        process_scan::walk(u64::MAX, 0)?
    } else {
        process_scan::walk(CPU_NS, if moment.short { LARGE } else { 0 })?
    };
    let mut looked: KVVec<Looked> = KVVec::with_capacity(seen.len(), GFP_KERNEL)?;
    for seen in &seen {
        let Some(one) = look(find, seen, &moment) else {
            continue;
        };
        // Processes that go together are one: the first of them gets the order.
        let goes_with = |other: &&mut Looked| other.snapshot.goes_with(&one.snapshot);
        match looked.iter_mut().find(goes_with) {
            Some(first) => first.snapshot.add(&one.snapshot),
            None => looked.push(one, GFP_KERNEL)?,
        }
    }
    drop(seen);
    decide(&moment, &looked)
}

/// Looks at a process; none if nothing is to be decided for it.
fn look(find: Finder, seen: &Seen, moment: &Moment) -> Option<Looked> {
    // It may end meanwhile.
    let state = find(&seen.task).ok()?;
    if !matches!(state.role(), Role::Local | Role::Deputy(_)) {
        return None;
    }
    let settings = &moment.settings;
    let snapshot = state
        .process()
        .sample(&seen.uses, settings.slow, settings.fast);
    moment
        .concerns(&snapshot)
        .then_some(Looked { state, snapshot })
}

fn decide(moment: &Moment, looked: &[Looked]) -> Result {
    let mut candidates = KVVec::with_capacity(looked.len(), GFP_KERNEL)?;
    for looked in looked {
        let process = moment.view(&looked.snapshot);
        candidates.push(Candidate::new(process), GFP_KERNEL)?;
    }
    let mut sent = KVVec::with_capacity(looked.len(), GFP_KERNEL)?;
    cluster::with(|balancer| {
        let now_ms = now_ms();
        balancer.choose(now_ms, &mut candidates);
        for candidate in &candidates {
            let process = &candidate.process;
            let order = candidate.decision.to.map(|to| PlannedMove {
                from: process.at,
                to,
                offer: balancer.offer(now_ms, process, to),
            });
            // There is room for all.
            let _ = sent.push_within_capacity(order);
        }
    });
    for ((looked, candidate), sent) in looked.iter().zip(&candidates).zip(&sent) {
        let process = looked.state.process();
        let target = process.decided(candidate.process.at, &candidate.decision, *sent);
        if let Some(target) = target {
            request::reserve(&looked.state, target);
        }
    }
    Ok(())
}

/// Decides for one process alone, and gives the order that follows.
fn decide_one(state: &Arc<TaskState>, at_exec: bool) {
    let process = state.process();
    let uses = process_scan::sample(&process.leader());
    let Some(moment) = Moment::now() else {
        return;
    };
    let settings = &moment.settings;
    let snapshot = process.sample(&uses, settings.slow, settings.fast);
    if snapshot.unavailable {
        return;
    }
    let mut view = moment.view(&snapshot);
    if at_exec {
        // The past of the process says nothing of the new program.
        view = ProcessView {
            usage: Rates {
                share: 1_000,
                ..Rates::default()
            },
            resident: 0,
            ..view
        };
    }
    let decided = cluster::with(|balancer| {
        let now_ms = now_ms();
        let decision = if at_exec {
            balancer.choose_at_exec(now_ms, &view, EXPECTED_MS)
        } else {
            balancer.choose_one(now_ms, &view)
        };
        let sent = decision.to.map(|to| PlannedMove {
            from: view.at,
            to,
            offer: balancer.offer(now_ms, &view, to),
        });
        (decision, sent)
    });
    if let Some((decision, sent)) = decided {
        if let Some(target) = process.decided(view.at, &decision, sent) {
            request::reserve(state, target);
        }
    }
}

/// Decides for a process now, because somebody asks for it (`/proc/PID/goto`).
pub(crate) fn decide_now(state: &Arc<TaskState>) {
    decide_one(state, false);
}

/// Whether programs are placed when they begin.
pub(crate) fn is_at_exec() -> bool {
    cluster::settings().policy == BalancePolicy::Exec
}

/// The current task, whose process this is, has begun another program.
pub(crate) fn at_exec(state: &Arc<TaskState>) {
    if matches!(state.role(), Role::Local) {
        decide_one(state, true);
    }
}

/// A move that was ordered here is over.
pub(super) fn over(sent: &PlannedMove, end: MoveEnd) {
    let PlannedMove { from, to, offer } = sent;
    cluster::with(|balancer| match end {
        MoveEnd::Moved => balancer.moved(*from, *to, offer),
        MoveEnd::Refused => balancer.refused(now_ms(), *from, *to, offer),
        MoveEnd::Withdrawn => balancer.withdrawn(*from, *to, offer),
    });
}
