// SPDX-License-Identifier: GPL-2.0-only

//! The decisions of the balancer for the processes of this node become orders.
//!
//! Locks: none of its own. The balancer is used for moments, with nothing else held.

use super::{
    programs,
    sample, //
};
use crate::{
    balance::{
        admission::Offer,
        decision::{
            Candidate,
            Decision,
            ProcessView,
            Why, //
        },
        pipeline::StagePace,
        programs::ProgramHistory,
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
    migrate::request,
    process::{
        policy::placing::{
            PlannedMove,
            Snapshot, //
        },
        stay::Stay,
        Process, //
    },
    sys::{
        machine::now_ms,
        process_scan::{
            self,
            Seen,
            Uses, //
        },
        task,
        workqueue, //
    },
    task_state::{
        find_or_make,
        Role,
        TaskState, //
    },
    wire::id::NodeId, //
};
use kernel::{
    prelude::*,
    sync::Arc,
    task::Task, //
};

/// Bytes of memory of a process that is worth moving when memory runs out.
const LARGE: u64 = 4 << 20;

/// Microseconds of CPU time that the policy `exec` expects of every program, at least.
const EXPECTED_US: u64 = 1_000_000;

/// A process that may have to move.
struct Looked {
    state: Arc<TaskState>,
    snapshot: Snapshot,
    /// The other members of its family whose node has evicted them.
    evicted: KVec<Arc<TaskState>>,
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
        cluster::with(|balancer| {
            programs::set_start_cost(balancer.start);
            Self {
                home: balancer.own.node,
                settings,
                short: balancer.own.shortage() > 0,
            }
        })
    }

    /// Samples a process.
    fn sample(&self, process: &Process, uses: &Uses) -> Snapshot {
        let mut snapshot = process.sample(uses, self.settings.slow, self.settings.fast);
        if let Some(history) = programs::history(uses.program) {
            snapshot.apply(&history);
        }
        snapshot
    }

    /// A process as the balancer is to see it.
    fn view<'a>(&self, snapshot: &'a Snapshot) -> ProcessView<'a> {
        let mut process = snapshot.process(self.home);
        // An affinity is lost in a migration, but that is better than the OOM killer.
        let is_bound = snapshot.bound && snapshot.pushed != Some(Why::Oom);
        if snapshot.is_excluded(&self.settings) || is_bound {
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
        if snapshot.is_exempt(&self.settings) && !snapshot.has_reserved() {
            return told;
        }
        told || self.short || snapshot.is_busy()
    }
}

/// Decides for all processes of this node.
pub(super) fn decide_all() -> Result {
    let moment = Moment::now().ok_or(ENODEV)?;
    let seen = if moment.settings.policy == BalancePolicy::Off {
        process_scan::walk(u64::MAX, 0)?
    } else {
        let cpu_ns = programs::start_cost().worth_us() * 1_000;
        process_scan::walk(cpu_ns, if moment.short { LARGE } else { 0 })?
    };
    let mut looked: KVVec<Looked> = KVVec::with_capacity(seen.len(), GFP_KERNEL)?;
    // The index in `looked` of the first member of each family.
    let mut families: KVec<usize> = KVec::new();
    for seen in &seen {
        let Some(one) = look(seen, &moment) else {
            continue;
        };
        // A family counts as one process, whose first member gets the order.
        if one.snapshot.has_family() {
            let goes_with = |first: &&usize| looked[**first].snapshot.goes_with(&one.snapshot);
            if let Some(&first) = families.iter().find(goes_with) {
                looked[first].snapshot.add(&one.snapshot);
                if one.snapshot.pushed.is_some() {
                    looked[first].evicted.push(one.state, GFP_KERNEL)?;
                }
                continue;
            }
            families.push(looked.len(), GFP_KERNEL)?;
        }
        looked.push(one, GFP_KERNEL)?;
    }
    drop(seen);
    decide(&moment, &looked)
}

/// Looks at a process; none if nothing is to be decided for it.
fn look(seen: &Seen, moment: &Moment) -> Option<Looked> {
    // It may end meanwhile.
    let state = find_or_make(&seen.task).ok()?;
    if !matches!(state.role(), Role::Local | Role::Deputy(_)) {
        return None;
    }
    let process = state.process();
    programs::note_loss(seen.uses.program, process);
    let mut snapshot = moment.sample(process, &seen.uses);
    process.check_slot(&snapshot, moment.home);
    if !moment.concerns(&snapshot) {
        return None;
    }
    snapshot.find_companions(process);
    Some(Looked {
        state,
        snapshot,
        evicted: KVec::new(),
    })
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
            let ordered = candidate.decision.is_forced();
            let offer = |to| Offer {
                ordered,
                ..balancer.offer(now_ms, process, to)
            };
            let plan = |to| PlannedMove::new(process.at, to, offer(to));
            let order = candidate.decision.to.map(plan);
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
        // A stopped process has not heard of its eviction.
        let is_stuck = looked.snapshot.stays && candidate.decision.why == Why::Nowhere;
        let is_refused = sent.is_none() && candidate.decision.why != Why::Later;
        if is_refused && (is_stuck || looked.snapshot.pushed.is_some()) {
            refuse_eviction(&looked.state);
            looked.evicted.iter().for_each(|it| refuse_eviction(it));
        }
    }
    Ok(())
}

/// Tells the node of a guest that the guest stays. A worker does so, because a stream may be slow.
fn refuse_eviction(state: &TaskState) {
    if let Role::Deputy(deputy) = state.role() {
        let pages = deputy.pages().clone();
        let reserved = state.process().reserved_elsewhere();
        // The next period repeats it.
        let _ = workqueue::spawn(move || _ = pages.refuse_eviction(reserved));
    }
}

/// Decides for a process now, on a request through `/proc/PID/goto`.
pub(crate) fn decide_now(state: &Arc<TaskState>) {
    let (process, Some(moment)) = (state.process(), Moment::now()) else {
        return;
    };
    let mut snapshot = moment.sample(process, &process_scan::sample(&process.leader()));
    if snapshot.unavailable {
        return;
    }
    snapshot.find_companions(process);
    let view = moment.view(&snapshot);
    let decided = cluster::with(|balancer| {
        let now_ms = now_ms();
        let decision = balancer.choose_one(now_ms, &view);
        (
            decision,
            decision.to.map(|to| balancer.offer(now_ms, &view, to)),
        )
    });
    if let Some(decided) = decided {
        order(state, view.at, decided, |planned| PlannedMove {
            is_requested: true,
            ..planned
        });
    }
}

/// Has the process of `task` follow the adjacent stage of its pipeline to `node`, if that pays.
pub(crate) fn follow(task: &Task, node: NodeId, relayed: StagePace) -> Option<()> {
    let moment = Moment::now().filter(|it| it.settings.policy != BalancePolicy::Off)?;
    let state = find_or_make(task).ok()?;
    let process = state.process();
    if !matches!(state.role(), Role::Local) || !process.is_alone() {
        return None;
    }
    let uses = process_scan::sample(task);
    let mut snapshot = moment.sample(process, &uses);
    // A shell and `make` are better at home.
    if snapshot.unavailable || snapshot.has_reserved() || uses.reaped > 0 {
        return None;
    }
    snapshot.find_companions(process);
    let view = (!snapshot.has_family()).then(|| moment.view(&snapshot))?;
    let pace = StagePace {
        calls: uses.calls[0].saturating_add(uses.calls[1]),
        cpu_us: uses.cpu_ns / 1_000,
    };
    let decided = cluster::with(|balancer| {
        let now_ms = now_ms();
        let decision = balancer.choose_follower(now_ms, (&view, pace), (node, relayed))?;
        Some((decision, Some(balancer.offer(now_ms, &view, node))))
    });
    order(&state, view.at, decided.flatten()?, |planned| planned);
    Some(())
}

/// Records the decision for a process that runs on `from`, and requests its migration.
fn order(
    state: &Arc<TaskState>,
    from: NodeId,
    (decision, offer): (Decision, Option<Offer>),
    complete: impl FnOnce(PlannedMove) -> PlannedMove,
) {
    let target = decision.to.zip(offer);
    let planned = target.map(|(to, offer)| complete(PlannedMove::new(from, to, offer)));
    if let Some(target) = state.process().decided(from, &decision, planned) {
        request::reserve(state, target);
    }
}

/// Places the program that the current task has just executed. `state` is the task's, if it has one.
pub(crate) fn at_exec(state: Option<&TaskState>) {
    let policy = cluster::settings().policy;
    if state.is_some_and(|it| it.process().start_with_job()) || policy == BalancePolicy::Off {
        return;
    }
    let task = task::current();
    let uses = process_scan::sample(&task);
    let start = programs::start_cost();
    let history = if policy == BalancePolicy::Exec {
        ProgramHistory::computing(EXPECTED_US.max(start.worth_us()))
    } else {
        programs::history(uses.program)
            .or_else(|| programs::history_so_far(uses.program))
            .unwrap_or_default()
    };
    if let Some(deputy) = state.filter(|it| !matches!(it.role(), Role::Local)) {
        if !history.is_long(start) {
            deputy.process().set_short();
        }
    } else if history.is_placeable(start) && !Stay::of(&task, None).is_any() {
        if let Ok(state) = find_or_make(&task) {
            place_program(&state, &uses, &history);
        }
    }
}

fn place_program(state: &Arc<TaskState>, uses: &Uses, history: &ProgramHistory) {
    let (process, Some(moment)) = (state.process(), Moment::now()) else {
        return;
    };
    let snapshot = moment.sample(process, uses);
    if snapshot.unavailable {
        return;
    }
    let view = moment.view(&snapshot).starting(history, now_ms());
    let runnable = sample::rivals();
    if let Some(decided) = cluster::with(|it| it.choose_at_exec(now_ms(), &view, runnable)) {
        process.take_slot(decided.0.to.unwrap_or(moment.home));
        order(state, view.at, decided, |planned| PlannedMove {
            exec_cpu_ns: Some(task::process_cpu_ns()),
            ..planned
        });
    }
}
