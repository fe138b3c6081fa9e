// SPDX-License-Identifier: GPL-2.0-only

//! The waits for `Guest::layout`.
//!
//! Job control may stop the holder inside its call at home. The stop completes only when all other
//! threads have paused, so a waiter must keep answering home.

use super::{
    dispatch::CallOutcome,
    thread::GuestThread, //
};
use crate::{
    dialogue::guest::GuestDialogue,
    sys::{
        self,
        cpu::Regs,
        killable_mutex::KillableMutexGuard,
        wait::{
            Deadline,
            Wait, //
        },
    },
};
use kernel::prelude::*;

/// Milliseconds after which a waiter looks for messages from home.
const LOOK_MS: u32 = 250;

/// The same for a waiter with cached descriptors, which the holder's call may be waiting for.
const DESCRIPTOR_LOOK_MS: u32 = 2;

impl GuestThread {
    /// Takes the lock, or returns `None` if a message from home has arrived meanwhile. The holder
    /// may be frozen while it waits for home, so this wait is freezable. The caller holds no locks.
    fn try_lock_layout(&self) -> Result<Option<KillableMutexGuard<'_, ()>>> {
        let look_ms = match self.local.permit().reads {
            true => DESCRIPTOR_LOOK_MS,
            false => LOOK_MS,
        };
        loop {
            match (self.guest.layout).enter(Wait::Freezable, Deadline::ms(look_ms)) {
                Ok(guard) => return self.guest.stub_gate.await_open().map(|()| Some(guard)),
                Err(error) if error != ETIMEDOUT => return Err(error),
                Err(_) if self.rpc.has_event() => return Ok(None),
                Err(_) => {}
            }
        }
    }

    /// Runs a call under the lock, or has the program repeat the call after home's message.
    pub(super) fn with_layout(
        &self,
        call: impl FnOnce() -> Result<CallOutcome>,
    ) -> Result<CallOutcome> {
        let Some(_guard) = self.try_lock_layout()? else {
            sys::task::raise_resume();
            return Ok(CallOutcome::Repeat);
        };
        call()
    }

    /// Takes the lock within an instruction that cannot be repeated. The thread pauses on request;
    /// signals and recalls stay pending.
    pub(super) fn lock_layout(&self, regs: &Regs<'_>) -> Result<KillableMutexGuard<'_, ()>> {
        loop {
            if let Some(guard) = self.try_lock_layout()? {
                return Ok(guard);
            }
            self.poll_home()?;
            if self.dialogue(GuestDialogue::take_pause) {
                self.pause(regs)?;
            }
        }
    }
}
