// SPDX-License-Identifier: GPL-2.0-only
//! The process that runs the [`CopyGuard`] of a restarted job.
//!
//! It exits after init, which outlives all processes of the job, and ignores all signals but
//! `SIGKILL`. Its notes go to `mosrestore`, or to `FILE.log` once that has exited.

use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Stdio;

use super::plan::{Backup, Kept, Plan, Step};
use crate::error::{Context, Error, Result};
use crate::helper::{self, Helper};
use crate::proc;
use crate::record::{Copies, CopyGuard, RecordDirectory, list};
use crate::signals::{self, Signals};

/// The environment variable that makes the program a guard. Its arguments are those of [`Kept`].
const GUARD: &str = "OPENMOSIX_COPY_GUARD";
const NAME: &str = "mosrestore-disk";
/// The consequence of a guard's failure.
pub(super) const FAILURE: &str = "the job will not wait for the space of the copies";

/// Returns whether a process is a guard.
pub(crate) fn is_guard(pid: u32) -> bool {
    proc::text(pid, "comm").is_ok_and(|name| name == NAME)
}

/// Spawns a guard if there are copies, or if init may make some.
pub(super) fn spawn(plan: &Plan, directory: &RecordDirectory) -> Result<Option<Helper>> {
    let copies = |step| matches!(step, Step::RollBack { backup, .. } if backup != Backup::None);
    let (prefix, shown) = (plan.kept.prefix.path(), plan.kept.shown.path());
    if !plan.files.iter().any(|it| copies(it.1)) && Copies::find(prefix).usage.is_negligible() {
        return Ok(None);
    }
    let (prefix, handle) = match directory.for_child()? {
        (path, Some(handle)) => (path.join(prefix.file_name().unwrap_or_default()), handle.into()),
        (_, None) => (prefix.into(), Stdio::null()),
    };
    let helper = Helper::spawn(GUARD, |it| it.arg0(NAME).arg(prefix).arg(shown).stderr(handle));
    helper.about(format_args!("starting {NAME}")).map(Some)
}

/// Does the work of a guard and exits, if a restart has started the program as one.
pub(super) fn run_helper() {
    helper::run(GUARD, |init| {
        let argument = |at| PathBuf::from(std::env::args_os().nth(at).unwrap_or_default()).into();
        run(init, &Kept { prefix: argument(1), shown: argument(2) })
    });
}

fn run(init: u32, kept: &Kept) -> Result<()> {
    let (signals, exit) = (Signals::block(&[])?, signals::exit_event(init)?);
    let guard = CopyGuard::start(kept.prefix.path())?;
    helper::announce(NAME)?;
    let Some(mut guard) = guard else { return Ok(()) };
    while !signals.wait([exit.as_fd(), guard.as_fd()], None) {
        while signals.next().is_some() {}
        if let Some(copies) = guard.serve().about(FAILURE)? {
            report_wait(kept, copies);
        }
    }
    Ok(())
}

fn report_wait(kept: &Kept, copies: &[PathBuf]) {
    let shown = |it: &PathBuf| Some(kept.shown.path().with_file_name(it.file_name()?));
    let text = format!(
        "a saved job waits for disk space, inodes or quota; free some, or move these copies to \
         another disk: {}",
        list(copies.iter().filter_map(shown))
    );
    if helper::tell(&text).is_err() {
        let [log, _] = kept.path(".log");
        let _ = helper::append(&log, &Error::new(text).to_string());
    }
}
