// SPDX-License-Identifier: GPL-2.0-only
//! The process that runs the [`CopyGuard`] of a restarted job.
//!
//! It exits after init, which outlives all processes of the job, and ignores all signals but
//! `SIGKILL`. Its notes go to `mosrestore`, and to `FILE.waits`; `FILE.log` may be the job's.

use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use super::plan::{Backup, Plan, Step};
use crate::error::{Context, Error, Result};
use crate::helper::{self, Helper};
use crate::proc;
use crate::record::{Copies, CopyGuard, list};
use crate::signals::{self, Signals};

/// The environment variable that makes the program a guard. Its argument is the checkpoint's name.
const GUARD: &str = "OPENMOSIX_COPY_GUARD";
const NAME: &str = "mosrestore-disk";
/// The directory of the copies, which the user may rename.
const DIRECTORY: &str = "/proc/self/fd/2";
/// The consequence of a guard's failure.
pub(super) const FAILURE: &str = "the job will not wait for the space of the copies";

/// Returns whether a process is a guard.
pub(crate) fn is_guard(pid: u32) -> bool {
    proc::text(pid, "comm").is_ok_and(|name| name == NAME)
}

/// Spawns a guard if there are copies, or if init may make some.
pub(super) fn spawn(plan: &Plan) -> Result<Option<Helper>> {
    let copies = |step| matches!(step, Step::RollBack { backup, .. } if backup != Backup::None);
    let prefix = plan.kept.prefix.path();
    if !plan.files.iter().any(|it| copies(it.1)) && Copies::beside(prefix).usage.is_negligible() {
        return Ok(None);
    }
    let name = prefix.file_name().unwrap_or_default();
    let spawn = |directory| Helper::spawn(GUARD, |it| it.arg0(NAME).arg(name).stderr(directory));
    plan.kept.directory().and_then(spawn).about(format_args!("starting {NAME}")).map(Some)
}

/// Does the work of a guard and exits, if a restart has started the program as one.
pub(super) fn run_helper() {
    helper::run(GUARD, run);
}

fn run(init: u32) -> Result<()> {
    let file = Path::new(DIRECTORY).join(std::env::args_os().nth(1).unwrap_or_default());
    let (signals, exit) = (Signals::block(&[])?, signals::exit_event(init)?);
    let guard = CopyGuard::start(&file)?;
    helper::announce(NAME)?;
    let Some(mut guard) = guard else { return Ok(()) };
    let (log, mut unlogged) =
        (PathBuf::from([file.as_os_str(), "waits".as_ref()].join(".".as_ref())), None);
    while !signals.wait([exit.as_fd(), guard.as_fd()], None) {
        while signals.next().is_some() {}
        let served = guard.serve().about(FAILURE);
        if let Some(copies) =
            served.inspect_err(|it| drop(helper::append(&log, &it.to_string())))?
        {
            let _ = helper::tell(unlogged.insert(wait_note(copies)));
        }
        // The disk may have room for the note only later.
        unlogged.take_if(|it| helper::append(&log, &Error::new(it).to_string()).is_ok());
    }
    Ok(())
}

fn wait_note(copies: &[PathBuf]) -> String {
    let directory = std::fs::read_link(DIRECTORY).unwrap_or_default();
    format!(
        "a saved job waits for disk space, inodes or quota; free some, or move these copies to \
         another disk: {}",
        list(copies.iter().filter_map(|it| it.file_name()).map(|it| directory.join(it)))
    )
}
