// SPDX-License-Identifier: GPL-2.0-only
//! A process that a tool can freeze for its own purposes.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use super::Image;
use crate::error::Result;

/// Calls `work` with an idle child of this program, which is not frozen yet. Unlike the job, it
/// makes calls that are no queries.
pub(crate) fn with_idle_child<T>(work: impl FnOnce(&Image) -> Result<T>) -> Result<T> {
    let mut child =
        Command::new("/bin/cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let run = || {
        // spawn() may return before the child has its own address space. Its echo comes later.
        child.stdin.iter_mut().try_for_each(|it| it.write_all(b"\n"))?;
        child.stdout.iter_mut().try_for_each(|it| it.read_exact(&mut [0]))?;
        work(&Image::open(child.id())?)
    };
    let result = run();
    // The caller may ignore `SIGCHLD`.
    let _ = child.kill().and_then(|()| child.wait());
    result
}
