// SPDX-License-Identifier: GPL-2.0-only

//! Processes that stand still again and again, for nothing: `/proc/hpc/admin/halt`.
//!
//! Programs must not notice that they stand still, as they do when they move. This shows whether they do, without any
//! move. Writing `SESSION MS` has all processes of that session stand every so many milliseconds, one after the other,
//! until there is none left, or another order comes; `0 0` is of no session. There is such a file only with
//! `CONFIG_OPENMOSIX_FAULT_INJECTION`.

use crate::{
    process::Process,
    sys::{
        task,
        wait,
        workqueue, //
    }, //
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        SetOnce, //
    },
    task::Task, //
};

/// How long the threads of a process may take to stand.
const PATIENCE_MS: u32 = 100;

type Find = fn(&Task) -> Result<Arc<Process>>;

/// Finds the process of a task, and all its threads.
static FIND: SetOnce<Find> = SetOnce::new();

/// The number of the last order.
static ORDERS: Atomic<u32> = Atomic::new(0);

/// How often a process stood, and how often not in time.
static STOOD: Atomic<u64> = Atomic::new(0);
static LATE: Atomic<u64> = Atomic::new(0);

/// Makes ready.
pub(crate) fn start(find: Find) {
    FIND.populate(find);
}

/// Takes what the administrator wrote.
pub(crate) fn order(text: &[u8]) -> Result {
    let text = core::str::from_utf8(text).map_err(|_| EINVAL)?;
    let mut numbers = text.split_ascii_whitespace().map(str::parse::<u32>);
    let mut next = || numbers.next().ok_or(EINVAL)?.map_err(|_| EINVAL);
    let (session, ms) = (i32::try_from(next()?).map_err(|_| EINVAL)?, next()?);
    let number = ORDERS.fetch_add(1, Relaxed).wrapping_add(1);
    // That is the session of the kernel's own threads.
    if session == 0 {
        return Ok(());
    }
    workqueue::spawn_link(move || {
        while ORDERS.load(Relaxed) == number && halt_all(session) {
            let _ = wait::sleep_ms(ms);
        }
    })
}

/// Shows the counts.
pub(crate) fn show(to: &SeqFile) -> Result {
    seq_print!(
        to,
        "stood {}\nlate {}\n",
        STOOD.load(Relaxed),
        LATE.load(Relaxed)
    );
    Ok(())
}

/// Has each process of a session stand once; returns whether there is any.
fn halt_all(session: i32) -> bool {
    let mut last = 0;
    while let Some(process) = task::next_process(session, last) {
        last = process.pid();
        if let Err(error) = halt(&process) {
            pr_debug!("process {last} does not stand still: {error:?}\n");
        }
    }
    last != 0
}

fn halt(task: &Task) -> Result {
    let find = FIND.copy().ok_or(ENODEV)?;
    let process = find(task)?;
    let halted = process.stop_briefly(PATIENCE_MS);
    let count = match &halted {
        Ok(()) => &STOOD,
        Err(_) => &LATE,
    };
    count.fetch_add(1, Relaxed);
    halted
}
