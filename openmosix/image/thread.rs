// SPDX-License-Identifier: GPL-2.0-only

//! The state that a thread does not share with the other threads of its process.

use super::{
    cpu::Registers,
    task::TaskImage, //
};
use crate::{
    error::Growing,
    link::stream::{
        Frame,
        Stream, //
    },
    process::{
        group::threads::ThreadPart,
        thread::ThreadState, //
    },
    sys::{
        self,
        cpu,
        signal, //
    },
    wire::{
        image::Thread,
        Message, //
    }, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// See the module documentation.
pub(crate) struct ThreadImage {
    /// The signal mask.
    pub(crate) blocked: u64,
    /// The name, the registrations and the limits.
    pub(crate) task: TaskImage,
    /// The registers.
    pub(crate) cpu: Registers,
}

impl ThreadImage {
    /// Captures the current thread.
    pub(crate) fn capture(thread: &ThreadState) -> Result<Self> {
        let cpu = Registers::capture()?;
        Ok(Self {
            blocked: signal::blocked(),
            task: TaskImage::capture(thread),
            cpu,
        })
    }

    /// Decodes a `Thread` message.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let message = Thread::decode(bytes).map_err(|_| EPROTO)?;
        let cpu = Registers::new(message.registers, message.xstate)?;
        Ok(Self {
            blocked: message.blocked,
            task: TaskImage(message.state),
            cpu,
        })
    }

    /// Returns the message that describes this image as that of the current thread.
    fn message(&self) -> Thread<'_> {
        Thread {
            id: sys::task::id(&sys::task::current()).1,
            blocked: self.blocked,
            state: self.task.0,
            registers: self.cpu.general,
            xstate: &self.cpu.xstate,
        }
    }

    /// Sends the image of the current thread.
    pub(crate) fn send(&self, stream: &Stream) -> Result {
        stream.send(0, &self.message())
    }

    /// Encodes the image of the current thread for the coordinator of its migration.
    pub(crate) fn to_part(&self, thread: &Arc<ThreadState>) -> Result<ThreadPart> {
        let (message, mut bytes) = (self.message(), KVVec::new());
        message.encode(&mut Growing(&mut bytes))?;
        Ok(ThreadPart {
            id: message.id,
            bytes,
            task: sys::task::current(),
            thread: thread.clone(),
        })
    }
}

/// Returns the id of the thread in a `Thread` frame.
pub(crate) fn id(frame: &Frame) -> Result<u32> {
    Ok(frame.read::<Thread<'_>>()?.id)
}

/// Returns whether the thread in a `Thread` frame restarts a call that runs at home. A futex call
/// does so only if the process `is_alone`. Allocates nothing.
pub(crate) fn restarts_at_home(frame: &Frame, is_alone: bool) -> Result<bool> {
    let registers = frame.read::<Thread<'_>>()?.registers;
    let (nr, _) = cpu::call_of(&registers);
    Ok(cpu::is_interrupted(&registers) && (is_alone || !cpu::is_futex_call(nr)))
}
