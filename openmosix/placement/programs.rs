// SPDX-License-Identifier: GPL-2.0-only

//! The [histories](ProgramHistory) of the programs that have run most recently on this node.
//!
//! Locks: `PROGRAMS` is a leaf spinlock.

use crate::{
    balance::programs::{
        forwarded,
        ProgramHistory,
        ProgramRun, //
    },
    error::KernelSlots,
    names::slots::Slots,
    process::{
        policy::calls::CallCounts,
        Process, //
    },
    sys::{
        machine::{
            self,
            now_ms, //
        },
        process_scan,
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

/// Nanoseconds per millisecond.
const MS: u64 = 1_000_000;

/// The number of programs that are remembered.
const REMEMBERED: usize = 1024;

/// By the id of the program, which is 0 for a task that has none.
type ProgramTable = Slots<KernelSlots, ProgramHistory>;

static PROGRAMS: SetOnce<Pin<KBox<SpinLock<ProgramTable>>>> = SetOnce::new();

/// Creates the table.
pub(super) fn start() -> Result {
    let table = Slots::new(REMEMBERED, ProgramHistory::default()).ok_or(ENOMEM)?;
    PROGRAMS.populate(KBox::pin_init(
        new_spinlock!(table, "placement::PROGRAMS"),
        GFP_KERNEL,
    )?);
    Ok(())
}

/// Returns the history of a program, if it has one.
pub(super) fn history(program: u64) -> Option<ProgramHistory> {
    let table = PROGRAMS.as_ref().filter(|_| program != 0)?;
    table.lock().get(program).copied()
}

fn change(program: u64, change: impl FnOnce(&mut ProgramHistory, u64)) {
    if let Some(table) = PROGRAMS.as_ref().filter(|_| program != 0) {
        let mut table = table.lock();
        let mut history = table.get(program).copied().unwrap_or_default();
        change(&mut history, now_ms());
        table.insert(program, history);
    }
}

/// Records that the migration of a process of `program` is being undone.
pub(super) fn add_loss(program: u64) {
    change(program, ProgramHistory::lose);
}

/// Records the run of the current process, whose first thread exits.
pub(crate) fn add_run(process: Option<&Process>) {
    let away = process
        .filter(|it| it.node() != 0)
        .map(|it| it.calls().read());
    let uses = process_scan::sample(&task::current());
    // Counting the runnable tasks is too slow for every exit.
    let is_shorter = history(uses.program)
        .is_some_and(|it| it.is_long() && uses.cpu_ns / MS < it.remaining_ms(0));
    let wanting = || super::sample::runnable_without_parent() + u32::from(away.is_some());
    let run = ProgramRun {
        cpu_ms: uses.cpu_ns / MS,
        home_ms: away.map(|_| uses.cpu_ns.saturating_sub(uses.user_ns) / MS),
        is_filling: away.is_some_and(|calls| calls.is_filling_since(&CallCounts::default())),
        is_alone: is_shorter && wanting() <= machine::cpus().into(),
        calls: forwarded(uses.calls),
        bytes: forwarded(uses.bytes),
    };
    change(uses.program, |history, now_ms| history.add(now_ms, &run));
}
