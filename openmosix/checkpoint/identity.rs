// SPDX-License-Identifier: GPL-2.0-only

//! Restores the references to a process that no system call of a frozen process can: the session of
//! a zombie, and the peer of a Unix socket.

use super::{
    calls,
    sandbox, //
};
use crate::{
    link::stream::{
        Frame,
        ImageSink, //
    },
    process::freeze::FreezeRequest,
    sys::{
        checkpoint as raw,
        cpu,
        guest::{
            start_child,
            FirstStep, //
        },
        signal, //
    },
    syscall::nr,
    wire::checkpoint::{
        BecomePeer,
        CallResult,
        ForkLeader, //
    },
};
use kernel::prelude::*;

/// A child that begins a session, and exits.
struct ExitingLeader {
    status: u16,
}

impl FirstStep for ExitingLeader {
    fn take(&self) -> Result {
        // A new process leads no group, so the call succeeds.
        cpu::call(nr!(setsid), &[0; 6]);
        Err(ECANCELED)
    }

    fn exit_status(&self) -> u16 {
        self.status
    }
}

fn send_result(request: &FreezeRequest, result: i64) -> Result {
    let buffer = &[];
    request.channel.send_part(&CallResult { result, buffer })
}

/// Answers a `ForkLeader`.
pub(super) fn fork_leader(request: &FreezeRequest, frame: &Frame) -> Result {
    let ForkLeader {
        exit_signal,
        status,
    } = frame.read()?;
    // The low bits of the status are the signal that has ended the child, or 0.
    if exit_signal.max(status & 0x7f) > signal::COUNT as u32 {
        return Err(EINVAL);
    }
    let status = u16::try_from(status)?;
    sandbox::check_clone(&request.tool, exit_signal.into())?;
    sandbox::check_call(&request.tool, nr!(setsid), 0)?;
    let start = || {
        let id = start_child(0, exit_signal, 0, ExitingLeader { status });
        id.map_or_else(|error| error.to_errno().into(), i64::from)
    };
    let result = calls::repeat_if_interrupted(&request.channel, start)?;
    send_result(request, result)
}

/// Answers a `BecomePeer`.
pub(super) fn become_peer(request: &FreezeRequest, frame: &Frame) -> Result {
    let BecomePeer { descriptor } = frame.read()?;
    send_result(request, raw::become_peer(descriptor).into())
}
