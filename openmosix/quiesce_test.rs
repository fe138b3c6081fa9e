// SPDX-License-Identifier: GPL-2.0-only

//! Quiesces processes repeatedly for testing: `/proc/hpc/admin/halt`.
//!
//! A program must not notice that a migration quiesces it. This module tests that without
//! migrating. Writing `SESSION MS` quiesces each process of the session in turn, every `MS`
//! milliseconds, until the session is empty or the file is written again. `0 0` stops the test. The
//! file exists only with `CONFIG_OPENMOSIX_FAULT_INJECTION`.

use crate::{
    sys::{
        task,
        wait::{
            poll_until,
            Deadline, //
        },
        workqueue, //
    },
    task_state::attach_process, //
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    sync::atomic::{
        Atomic,
        Relaxed, //
    },
    task::Task, //
};

/// Milliseconds that the threads of a process may take to stop.
const TIMEOUT_MS: u32 = 100;

/// The sequence number of the last command.
static COMMANDS: Atomic<u32> = Atomic::new(0);

/// The numbers of attempts that succeeded and that timed out.
static QUIESCED: Atomic<u64> = Atomic::new(0);
static LATE: Atomic<u64> = Atomic::new(0);

/// Executes a command that the administrator has written.
pub(crate) fn command(text: &[u8]) -> Result {
    let text = core::str::from_utf8(text).map_err(|_| EINVAL)?;
    let mut numbers = text.split_ascii_whitespace().map(str::parse::<u32>);
    let mut next = || numbers.next().ok_or(EINVAL)?.map_err(|_| EINVAL);
    let (session, ms) = (i32::try_from(next()?).map_err(|_| EINVAL)?, next()?);
    let number = COMMANDS.fetch_add(1, Relaxed).wrapping_add(1);
    // Session 0 contains the kernel threads.
    if session == 0 {
        return Ok(());
    }
    workqueue::spawn_link(move || {
        let is_over = || COMMANDS.load(Relaxed) != number || !quiesce_session(session);
        let _ = poll_until(Deadline::NEVER, ms, is_over);
    })
}

/// Prints the counters.
pub(crate) fn show(to: &SeqFile) -> Result {
    seq_print!(
        to,
        "stood {}\nlate {}\n",
        QUIESCED.load(Relaxed),
        LATE.load(Relaxed)
    );
    Ok(())
}

/// Quiesces each process of a session once. Returns whether the session has any process.
fn quiesce_session(session: i32) -> bool {
    let mut last = 0;
    while let Some(process) = task::next_process(session, last) {
        last = process.pid();
        if let Err(error) = quiesce(&process) {
            pr_debug!("failed to quiesce process {last}: {error:?}\n");
        }
    }
    last != 0
}

fn quiesce(task: &Task) -> Result {
    let process = attach_process(task)?;
    let result = process.stop_briefly(TIMEOUT_MS);
    let count = match &result {
        Ok(()) => &QUIESCED,
        Err(_) => &LATE,
    };
    count.fetch_add(1, Relaxed);
    result
}
