// SPDX-License-Identifier: GPL-2.0-only
//! Lets the user's other processes bring their stores home before a restart takes space for copies.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::fs::{major, minor, statfs};

use super::Options;
use super::kept::Kept;
use super::plan::Findings;
use crate::error::{Result, refuse};
use crate::holders::describe;
use crate::keep_dir::KEEP_DIR;
use crate::record::{Copies, MappingBarrier};
use crate::{Observer, proc, signals};

/// The time after which a restart reports that it waits for other processes.
const QUIET_TIME: Duration = Duration::from_secs(10);
/// The wait after which a restart is refused, or omits its optional copies. It outlasts an outage.
const MAX_TIME: Duration = Duration::from_secs(120);
/// The pause after a failed recall. The kernel refuses another one for 10 seconds.
const RETRY_TIME: Duration = Duration::from_secs(15);
/// The maximum number of processes that a message names.
const MAX_NAMES: usize = 8;

/// The [`MappingBarrier`] of each directory in which a restart makes copies.
#[derive(Default)]
pub(super) struct Barriers(HashMap<PathBuf, Option<MappingBarrier>>);

impl Barriers {
    /// Raises the barrier that a restart with these findings lacks. Returns whether they are outdated.
    ///
    /// If a process does not return, a supervised restart first omits its optional copies by changing
    /// `options`. It waits without a limit for those that it must keep.
    pub(super) fn raise(
        &mut self,
        findings: &Findings,
        options: &mut Options,
        observer: &mut dyn Observer,
    ) -> Result<bool> {
        let kept = &findings.plan.kept;
        if !findings.obstacles.is_empty()
            || !findings.has_copies()
            || self.0.contains_key(kept.directory())
            || (options.omits_precautions && findings.copies.is_negligible())
            || (findings.copies + Copies::beside(kept.prefix.path()).usage).is_negligible()
        {
            return Ok(false);
        }
        let (begin, mut has_waited, mut has_noted) = (Instant::now(), false, false);
        let is_patient = options.omits_precautions;
        let mut waiting = || {
            has_waited = true;
            if begin.elapsed() > QUIET_TIME && !std::mem::replace(&mut has_noted, true) {
                let process = describe_mappers(kept);
                observer.note(&format!(
                    "waiting for the return of {process}; it may need more memory or disk space"
                ));
            }
            match begin.elapsed() > MAX_TIME && !is_patient {
                true => Err(nix::Error::ETIMEDOUT.into()),
                false => Ok(()),
            }
        };
        let problem = loop {
            match MappingBarrier::raise(kept.directory(), &mut waiting) {
                Err(error) if error.is(libc::ECANCELED) && is_patient => {
                    signals::sleep_interruptibly(RETRY_TIME)?;
                    waiting()?;
                }
                Err(error) if error.is(libc::ECANCELED) => {
                    break "cannot return home; free memory or disk space and try again in 10 seconds";
                }
                Err(error) if error.is(libc::ETIMEDOUT) => {
                    break "has not returned home within two minutes; try again when it has";
                }
                barrier => {
                    self.0.insert(kept.directory().into(), barrier?);
                    return Ok(has_waited);
                }
            }
        };
        if !options.is_supervised {
            let process = describe_mappers(kept);
            refuse!("{process} {problem}, or name another disk for the copies in {KEEP_DIR}");
        }
        options.omits_precautions = true;
        Ok(true)
    }
}

/// Describes the processes for which a barrier waits. Only the kernel knows exactly which they are.
fn describe_mappers(kept: &Kept) -> String {
    let user = rustix::process::geteuid().as_raw();
    let directory = kept.directory();
    let device = directory.metadata().map_or(0, |it| it.dev());
    let device = format!(" {:02x}:{:02x} ", major(device), minor(device));
    // Btrfs shows another device in `maps` than in `stat()`.
    let is_btrfs = statfs(directory).is_ok_and(|it| it.f_type == libc::BTRFS_SUPER_MAGIC);
    let is_on_disk = |line: &str| line.contains(" rw-s ") && (is_btrfs || line.contains(&device));
    let is_mapper = |pid: &u32| {
        proc::path(*pid, "").metadata().is_ok_and(|it| it.uid() == user)
            && proc::text(*pid, "where").is_ok_and(|it| it != "0")
            && proc::text(*pid, "maps").is_ok_and(|it| it.lines().any(is_on_disk))
    };
    let pids = proc::numbered("/proc").unwrap_or_default().into_iter().filter(is_mapper);
    let names: Vec<_> = pids.take(MAX_NAMES).map(describe).collect();
    let hint =
        if names.is_empty() { String::new() } else { format!(" (see {})", names.join(", ")) };
    format!("a process on another node that maps a file on the disk of {}{hint}", kept.shown)
}
