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
        let mut xstate = retry::on_enomem(Deadline::ms(limits::IMAGE_SHORT_MS), || {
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

    /// Takes them from a frame.
    pub(crate) fn read(frame: &Frame) -> Result<Self> {
        let message: Message<'_> = frame.read()?;
        Self::new(message.registers, message.xstate)
    }

    /// Those that a peer has sent.
    pub(super) fn new(general: [u8; cpu::GENERAL], extended: &[u8]) -> Result<Self> {
        if extended.len() != cpu::xstate_size() || !cpu::has_user_bases(&general) {
            return Err(EINVAL);
        }
        let mut xstate = KVVec::new();
        xstate.extend_from_slice(extended, GFP_KERNEL)?;
        Ok(Self { general, xstate })
    }

    /// Do they stand behind a call that was interrupted, and has yet to be restarted or to fail?
    pub(crate) fn is_interrupted(&self) -> bool {
        cpu::is_interrupted(&self.general)
    }

    /// Do they make a call next that waits for a futex?
    pub(crate) fn await_futex_next(&self) -> bool {
        cpu::awaits_futex_next(&self.general)
    }

    /// Number and arguments of the call that they make next, or have made last.
    pub(crate) fn call(&self) -> (u32, [u64; 6]) {
        cpu::call_of(&self.general)
    }

    /// Makes them the current task's, on its way to user mode.
    pub(crate) fn install(&self) -> Result {
        cpu::set(&self.general, &self.xstate)
    }
}
