// SPDX-License-Identifier: GPL-2.0-only

//! Checkpoints: a tool reads and replaces the state of a process through `/proc/PID/image`.
//!
//! A save is a migration whose target is a program, and after which the process continues where it
//! runs. A restart is an arrival in a process that the tool has created. The kernel knows no stored
//! format, and the process makes each change itself, with its own rights.
//!
//! ```text
//! tool                                    process
//!   Freeze                  ───────▶        stops all threads
//!                           ◀───────        Frozen
//!   requests                ◀──────▶        [`serve`]
//!   ImageStart … ImageEnd   ───────▶        [`load`]; may migrate
//!                           ◀───────        Frozen
//!   Resume, or close()      ───────▶        continues; after an image, only with Resume
//! ```
//!
//! See Documentation/openmosix/internals/checkpoints.rst.

mod calls;
pub(crate) mod file;
mod identity;
pub(crate) mod load;
mod sandbox;
mod serve;

use crate::{
    deputy::Deputy,
    image::thread::ThreadImage,
    process::{
        error::MigrationError,
        freeze::FreezeRequest,
        group::MigrationGroup,
        stay::Stay,
        thread::ThreadState,
        Process, //
    },
    sys::mm::AddressSpace, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};
use serve::{
    FrozenProcess,
    Thaw, //
};

/// The cause for which a process no longer serves a tool: an error, and a reason for the user.
struct FreezeError(Error, &'static str);

impl From<Error> for FreezeError {
    fn from(error: Error) -> Self {
        Self(error, "")
    }
}

impl From<MigrationError> for FreezeError {
    fn from(error: MigrationError) -> Self {
        let number = match error {
            MigrationError::Stay(_) => ENOTSUPP,
            MigrationError::QuiesceTimeout | MigrationError::QuiesceBusy => EAGAIN,
            MigrationError::Killed | MigrationError::Exited => ESRCH,
            _ => EIO,
        };
        Self(number, error.as_str())
    }
}

/// Fails unless the tool may still access the current process, and can save it.
fn check(process: &Process, request: &FreezeRequest, mm: &AddressSpace) -> Result<(), FreezeError> {
    if mm.id() != request.mm.id() {
        // The process has executed another program, which the tool may have no right to read.
        return Err(ESTALE.into());
    }
    // This also keeps `calls` from bypassing a tracer or a seccomp supervisor.
    let stay = Stay::of(&process.leader(), Some(mm)).without_sharing();
    Ok(stay.check()?)
}

/// Ends a request that has failed, or that the tool has resumed.
fn finish(process: &Process, request: &FreezeRequest, result: Result<(), FreezeError>) {
    if result.is_ok() {
        process.set_held(false);
    }
    let FreezeError(error, reason) = result.err().unwrap_or(EPIPE.into());
    // The tool must learn of the end before any thread runs.
    request.channel.end(error, reason);
    request.channel.clear();
    process.end_freeze();
}

/// Fails the request to freeze, if there is one, because the process cannot return home for it.
pub(crate) fn refuse(process: &Process, error: MigrationError) {
    if let Some(request) = process.begin_freeze() {
        finish(process, &request, Err(error.into()));
    }
}

/// Serves the request to freeze, if there is one, in the leader of a process that runs at home.
/// If the tool loads an image, the process is held afterwards and the request is still pending.
#[inline(never)]
pub(crate) fn at_home(process: &Process, thread: &Arc<ThreadState>) {
    let Some(request) = process.begin_freeze() else {
        return;
    };
    let mut group = None;
    let mut attempt = || {
        let mm = AddressSpace::current()?;
        check(process, &request, &mm)?;
        let group = group.insert(MigrationGroup::quiesce(process, None)?);
        // Another thread may have acquired a stay reason meanwhile.
        check(process, &request, &mm)?;
        group.add_part(ThreadImage::capture(thread)?.to_part(thread)?)?;
        FrozenProcess::new(process, &request, group, mm, None)?.serve()
    };
    let result = match attempt() {
        Ok(Thaw::Load) => {
            drop(group.take());
            match load::receive_image(process, thread, &request) {
                Ok(()) => return process.defer_freeze(),
                Err(error) => Err(error.into()),
            }
        }
        result => result.map(drop),
    };
    finish(process, &request, result);
}

/// Serves the request to freeze in the deputy that coordinates `group`, all of whose guests have
/// stopped. They continue on their node when the caller drops the group.
///
/// # Errors
///
/// The guest is lost.
#[inline(never)]
pub(crate) fn away(process: &Process, deputy: &Deputy, group: &MigrationGroup<'_>) -> Result {
    let Some(request) = process.begin_freeze() else {
        return Ok(());
    };
    let mut lost = Ok(());
    let mut attempt = || {
        let threads = process.threads();
        threads.await_exits(&process.leader(), || threads.count())?;
        let mm = AddressSpace::current()?;
        check(process, &request, &mm)?;
        let frozen = FrozenProcess::new(process, &request, group, mm, Some(deputy))?;
        let served = frozen.serve();
        lost = frozen.guest_state();
        served.map(drop)
    };
    let result = attempt();
    finish(process, &request, result);
    lost
}
