// SPDX-License-Identifier: GPL-2.0-only
//! Keeps checkpoints working between an upgrade of the packages and the reboot.
//!
//! A program speaks one version of `/proc/PID/image`. The package keeps the programs that it
//! replaces, and a program that is too new for the running kernel executes its predecessor.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::error::{Context, Result, refuse};
use crate::image::{OLDER_KERNEL, with_idle_child};
use crate::proc;

/// The directory in which packaging/openmosix-tools/preinst keeps programs, below the boot id.
const KEPT: &str = "/var/lib/openmosix-tools";
/// The time that the child of [`probe`] may take to freeze.
const FREEZE_TIME: Duration = Duration::from_secs(20);

/// Executes the kept `program` with the current arguments, if the running kernel is older than this
/// one. Returns if the current program is to do the work.
pub fn defer_to_previous(program: &str) -> Result<()> {
    let Ok(boot) = proc::boot() else { return Ok(()) };
    let kept = Path::new(KEPT).join(boot).join("bin").join(program);
    let is_other = |path| std::env::current_exe().is_ok_and(|own| own != path);
    if !kept.canonicalize().is_ok_and(is_other) || !probe().is_err_and(|it| it.is(OLDER_KERNEL)) {
        return Ok(());
    }
    let mut words = std::env::args_os();
    // The name selects the options of an alias.
    let error = Command::new(&kept).arg0(words.next().unwrap_or_default()).args(words).exec();
    Err(error).about(kept.display())
}

/// Freezes an idle child, because only a frozen process reports the version of the interface.
fn probe() -> Result<()> {
    let begin = Instant::now();
    let check = || {
        if begin.elapsed() > FREEZE_TIME {
            refuse!("it does not stop");
        }
        Ok(())
    };
    with_idle_child(|image| image.freeze(check).map(drop))
}
