// SPDX-License-Identifier: GPL-2.0-only

//! The [histories](ProgramHistory) of the programs that have run most recently on this node.
//!
//! Locks: `PROGRAMS` is a leaf spinlock.

use crate::{
    balance::{
        programs::{
            ProgramHistory,
            ProgramRun, //
        },
        start::StartCost, //
    },
    error::KernelSlots,
    names::slots::Slots,
    process::{
        policy::usage::{
            io_of,
            queued_ns, //
        },
        Process, //
    },
    sys::{
        machine::{
            self,
            now_ms, //
        },
        process_scan::{
            self,
            Uses, //
        },
        task, //
    }, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        SetOnce,
        SpinLock, //
    }, //
};

/// The number of programs that are remembered.
const REMEMBERED: usize = 1024;

struct ProgramTable {
    /// By the id of the program, which is 0 for a task that has none.
    histories: Slots<KernelSlots, ProgramHistory>,
    start: StartCost,
}

static PROGRAMS: SetOnce<Pin<KBox<SpinLock<ProgramTable>>>> = SetOnce::new();

/// Creates the table.
pub(super) fn start() -> Result {
    let table = ProgramTable {
        histories: Slots::new(REMEMBERED, ProgramHistory::default()).ok_or(ENOMEM)?,
        start: StartCost::ASSUMED,
    };
    PROGRAMS.populate(KBox::pin_init(
        new_spinlock!(table, "placement::PROGRAMS"),
        GFP_KERNEL,
    )?);
    Ok(())
}

/// Returns the history of a program, if it has one.
pub(super) fn history(program: u64) -> Option<ProgramHistory> {
    let table = PROGRAMS.as_ref().filter(|_| program != 0)?;
    table.lock().histories.get(program).copied()
}

fn change(program: u64, change: impl FnOnce(&mut ProgramHistory, u64)) {
    if let Some(table) = PROGRAMS.as_ref().filter(|_| program != 0) {
        let table = &mut table.lock().histories;
        let mut history = table.get(program).copied().unwrap_or_default();
        change(&mut history, now_ms());
        table.insert(program, history);
    }
}

/// Returns the cost of starting a program on another node, as of the last decision.
pub(super) fn start_cost() -> StartCost {
    PROGRAMS
        .as_ref()
        .map_or(StartCost::ASSUMED, |it| it.lock().start)
}

/// Copies the balancer's estimate, so that a process that exits need not take the balancer's mutex.
pub(super) fn set_start_cost(start: StartCost) {
    if let Some(programs) = PROGRAMS.as_ref() {
        programs.lock().start = start;
    }
}

/// Adds to the history of `program` that a migration of `process` was undone, if one was.
pub(super) fn note_loss(program: u64, process: &Process) {
    if process.take_loss() {
        let start = start_cost();
        change(program, |history, now_ms| history.lose(now_ms, start));
    }
}

fn run_of(uses: &Uses) -> ProgramRun {
    ProgramRun {
        cpu_us: uses.cpu_ns / 1_000,
        age_us: uses.age_ns / 1_000,
        peak: uses.peak,
        has_children: uses.reaped > 0,
        io: io_of(uses),
        ..ProgramRun::default()
    }
}

/// Returns what another process that runs the current task's `program` has done so far.
pub(super) fn history_so_far(program: u64) -> Option<ProgramHistory> {
    let twin = process_scan::sample_twin().filter(|twin| twin.program == program)?;
    Some(ProgramHistory::so_far(&run_of(&twin)))
}

/// Records the run of the current process, whose first thread exits.
pub(crate) fn add_run(process: Option<&Process>) {
    let uses = process_scan::sample(&task::current());
    let (run, start) = (run_of(&uses), start_cost());
    let away = process
        .filter(|it| it.node() != 0)
        .map(|it| it.away_time(&uses));
    // Counting the runnable tasks is too slow for every exit.
    let is_shorter = history(uses.program)
        .is_some_and(|it| it.is_long(start) && run.cpu_us < it.remaining_us(0));
    let wanting = || super::sample::rivals() + u32::from(away.is_some());
    let has_left = away.is_some() || process.is_some_and(|it| it.migrations() > 0);
    let run = ProgramRun {
        away,
        queued_us: queued_ns(&uses).filter(|_| !has_left).map(|ns| ns / 1_000),
        is_alone: is_shorter && wanting() <= machine::cpus().into(),
        ..run
    };
    change(uses.program, |it, now_ms| it.add(now_ms, &run, start));
    if let Some(process) = process {
        note_loss(uses.program, process);
    }
}
