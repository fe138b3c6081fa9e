// SPDX-License-Identifier: GPL-2.0-only
//! The processes that run the [`CopyGuard`]s of a restarted job, one for each directory with copies.
//!
//! A guard exits when its copies are gone, or after init, which outlives all processes of the job. It
//! ignores all signals but `SIGKILL`. Its notes go to `mosrestore`, and to `FILE.waits`; `FILE.log`
//! may be the job's.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::INIT_NAME;
use super::kept::open_directory;
use super::plan::Plan;
use crate::error::{Context, Error, Result};
use crate::helper::{self, Helper};
use crate::holders::ancestors;
use crate::manifest::Name;
use crate::proc::{self, Fields};
use crate::record::{Copies, CopyGuard, list};
use crate::signals::{self, Signals};

/// The environment variable that makes the program a guard. Its argument is the checkpoint's name.
const GUARD: &str = "OPENMOSIX_COPY_GUARD";
const NAME: &str = "mosrestore-disk";
/// The directory of the copies, which the user may rename.
const DIRECTORY: &str = "/proc/self/fd/2";
/// The time between two checks whether the copies still exist.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The consequence of a guard's failure.
pub(super) const FAILURE: &str = "the job will not wait for the space of the copies";

/// Returns whether a process is a guard.
pub(crate) fn is_guard(pid: u32) -> bool {
    proc::text(pid, "comm").is_ok_and(|name| name == NAME)
}

/// Returns the places of the copies that the guards of a user's job have now. `pid` is in that job.
pub(crate) fn guarded_places(pid: u32, user: u32) -> Result<Vec<Name>> {
    let is_init = |it: &u32| proc::text(*it, "comm").is_ok_and(|name| name == INIT_NAME);
    let inits: Vec<_> = ancestors(pid).into_iter().filter(is_init).collect();
    if inits.is_empty() {
        return Ok(Vec::new());
    }
    let place = |guard: u32| {
        proc::path(guard, "").metadata().ok().filter(|it| it.uid() == user && is_guard(guard))?;
        let target = |it| Fields::read(guard, format_args!("fdinfo/{it}"))?.first::<u32>("Pid");
        let descriptors = proc::numbered(proc::path(guard, "fd")).ok()?;
        descriptors.into_iter().flat_map(target).find(|it| inits.contains(it))?;
        let line = proc::read(guard, "cmdline").ok()?;
        let name = OsStr::from_bytes(line.split(|byte| *byte == 0).nth(1)?);
        Some(proc::path(guard, "fd/2").read_link().ok()?.join(name).into())
    };
    Ok(proc::numbered("/proc")?.into_iter().filter_map(place).collect())
}

/// Spawns a guard for each directory in which init may make copies, or `places` have some.
pub(super) fn spawn(plan: &Plan, places: &[Name]) -> Result<Vec<Helper>> {
    let (mut guards, mut seen) = (Vec::new(), HashSet::new());
    let used = places.iter().filter(|it| !Copies::beside(it.path()).usage.is_negligible());
    for prefix in plan.has_backups().then_some(&plan.kept.prefix).into_iter().chain(used) {
        let directory = open_directory(&prefix.path().with_file_name(".")).about(prefix)?;
        let (metadata, name) = (directory.metadata()?, prefix.path().file_name());
        if seen.insert((metadata.dev(), metadata.ino())) {
            let guard = Helper::spawn(GUARD, |it| it.arg0(NAME).args(name).stderr(directory));
            guards.push(guard.about(format_args!("starting {NAME}"))?);
        }
    }
    Ok(guards)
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
    while !signals.wait([exit.as_fd(), guard.as_fd()], Some(CHECK_INTERVAL)) {
        while signals.next().is_some() {}
        let served = guard.serve().about(FAILURE);
        if let Some(copies) =
            served.inspect_err(|it| drop(helper::append(&log, &it.to_string())))?
        {
            let _ = helper::tell(unlogged.insert(wait_note(copies)));
        }
        // The disk may have room for the note only later.
        unlogged.take_if(|it| helper::append(&log, &Error::new(it).to_string()).is_ok());
        if guard.is_done() {
            break;
        }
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
