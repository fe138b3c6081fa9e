// SPDX-License-Identifier: GPL-2.0-only

//! Registers, in the format of ptrace.

use crate::{
    limits,
    link::{
        stream::{
            Frame,
            Stream, //
        },
        Deadline, //
    },
    retry,
    sys::cpu,
    wire::image::Cpu as Message, //
};
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

/// The registers of a stopped thread.
pub(crate) struct Registers {
    pub(super) general: [u8; cpu::GENERAL],
    pub(super) xstate: KVVec<u8>,
}

impl Registers {
    /// Captures the registers of the current task.
    pub(super) fn capture() -> Result<Self> {
        let mut general = [0; cpu::GENERAL];
        // Home must learn whether the thread restarts a call even if the migration fails.
        let mut xstate = retry::on_enomem(Deadline::ms(limits::IMAGE_ENOMEM_MS), || {
            Ok(KVVec::from_elem(0u8, cpu::xstate_size(), GFP_KERNEL)?)
        })?;
        cpu::get(&mut general, &mut xstate)?;
        Ok(Self { general, xstate })
    }

    /// Sends a `Cpu` message.
    pub(super) fn send(&self, stream: &Stream) -> Result {
        stream.send(
            0,
            &Message {
                registers: self.general,
                xstate: &self.xstate,
            },
        )
    }

    /// Decodes the registers from a frame.
    pub(crate) fn read(frame: &Frame) -> Result<Self> {
        let message: Message<'_> = frame.read()?;
        Self::new(message.registers, message.xstate)
    }

    /// Validates and copies the registers that a peer has sent.
    pub(super) fn new(general: [u8; cpu::GENERAL], extended: &[u8]) -> Result<Self> {
        if extended.len() != cpu::xstate_size() || !cpu::has_user_bases(&general) {
            return Err(EINVAL);
        }
        let mut xstate = KVVec::new();
        xstate.extend_from_slice(extended, GFP_KERNEL)?;
        Ok(Self { general, xstate })
    }

    /// Returns whether the thread is in an interrupted call that has yet to restart or fail.
    pub(crate) fn is_interrupted(&self) -> bool {
        cpu::is_interrupted(&self.general)
    }

    /// Returns whether the thread's next call is a futex wait.
    pub(crate) fn await_futex_next(&self) -> bool {
        cpu::awaits_futex_next(&self.general)
    }

    /// Returns the number and arguments of the thread's next or last call.
    pub(crate) fn call(&self) -> (u32, [u64; 6]) {
        cpu::call_of(&self.general)
    }

    /// Installs the registers in the current task, which is on its way to user mode.
    pub(crate) fn install(&self) -> Result {
        cpu::set(&self.general, &self.xstate)
    }
}
