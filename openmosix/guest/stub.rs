// SPDX-License-Identifier: GPL-2.0-only

//! Runs one instruction of a guest in a [stub](crate::access::stub).
//!
//! The stub runs in user mode, between two passes through the resume hook. It cannot block, so
//! signals, pauses and recalls wait for its end, and nothing else ever sees its addresses.
//!
//! Locks: a stub is mapped under `Guest::layout`, whose next holder waits at the [`StubGate`].

use super::{
    access::Obstacle,
    thread::GuestThread,
    Guest, //
};
use crate::{
    access::{
        plan::Operand,
        register::{
            CX,
            R11, //
        },
        stub::{
            Stub,
            SAVED_AT, //
        },
        UserRegisters,
        MAX_OPERAND, //
    },
    retry,
    sys::{
        self, access,
        cpu::Regs,
        uaccess::User,
        wait::{
            Deadline,
            Wait,
            WaitQueue, //
        },
    },
    syscall::Memory,
};
use kernel::{
    prelude::*,
    static_lock_class,
    sync::atomic::{
        Acquire,
        Atomic,
        Release, //
    },
};

/// Keeps the layout of an address space unchanged while it contains a stub. Unlike a lock, the gate
/// stays closed while its owner is in user mode.
#[pin_data]
pub(super) struct StubGate {
    is_closed: Atomic<bool>,
    #[pin]
    queue: WaitQueue,
}

impl StubGate {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            is_closed: Atomic::new(false),
            queue <- WaitQueue::new(c"StubGate::queue", static_lock_class!()),
        })
    }

    /// Waits until no stub is mapped. The caller holds `Guest::layout`.
    pub(super) fn await_open(&self) -> Result {
        let is_open = || !self.is_closed.load(Acquire);
        match is_open() {
            true => Ok(()),
            false => (self.queue).wait(Wait::FreezableLocked, Deadline::NEVER, is_open),
        }
    }
}

impl Guest {
    fn unmap_stub(&self, addr: u64) -> Result {
        let unmapped = retry::during_shortage(|| access::unmap_stub(addr));
        self.stub_gate.is_closed.store(false, Release);
        self.stub_gate.queue.wake_all();
        unmapped
    }
}

/// The progress of a thread's stub.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum StubPhase {
    /// The thread has no stub.
    #[default]
    None,
    Running,
    /// The stub has reached its end.
    Completed,
    /// The instruction has raised this signal, which the program has not seen.
    Faulted {
        signal: u32,
        code: i32,
    },
}

/// An instruction that runs in a stub.
#[derive(Clone, Copy)]
pub(super) struct StubInstruction {
    pub(super) stub: Stub,
    pub(super) operand: Operand,
    /// The registers before the instruction, and its length.
    pub(super) before: UserRegisters,
    pub(super) len: u64,
    /// The initial content of the two copies, of which `readable` bytes exist.
    pub(super) copies: [[u8; MAX_OPERAND]; 2],
    pub(super) readable: usize,
    /// The outcome of an access beyond these.
    pub(super) beyond: Obstacle,
}

/// A stub that is mapped.
pub(super) struct MappedStub {
    addr: u64,
    instruction: StubInstruction,
}

/// The effect of an instruction that has completed in a stub.
pub(super) struct StubResult {
    pub(super) after: UserRegisters,
    pub(super) copies: [[u8; MAX_OPERAND]; 2],
}

impl MappedStub {
    /// Returns the effect of the stub, which has ended with `regs`.
    fn result(&self, regs: &Regs<'_>) -> Result<StubResult> {
        let StubInstruction { stub, before, .. } = &self.instruction;
        let read = |at: usize, to: &mut [u8]| User.read(self.addr + at as u64, to).or(Err(EFAULT));
        let mut copies = self.instruction.copies;
        for (copy, at) in copies.iter_mut().zip(stub.copies) {
            read(at, copy.get_mut(..self.instruction.readable).ok_or(EINVAL)?)?;
        }
        let mut after = regs.user();
        for (number, at) in [(CX, SAVED_AT), (R11, SAVED_AT + 8)] {
            let mut saved = [0; 8];
            read(at, &mut saved)?;
            after.set(number, u64::from_le_bytes(saved));
        }
        after.ip = before.ip.wrapping_add(self.instruction.len);
        Ok(StubResult { after, copies })
    }
}

impl GuestThread {
    /// Makes the thread enter user mode at a stub for `instruction`.
    pub(super) fn begin_stub(&self, instruction: StubInstruction, regs: &mut Regs<'_>) -> Result {
        let guard = self.lock_layout(regs)?;
        let addr = retry::during_shortage(|| access::map_stub(instruction.stub.code()))?;
        self.guest.stub_gate.is_closed.store(true, Release);
        drop(guard);
        *self.stub.lock() = Some(MappedStub { addr, instruction });
        for (copy, at) in instruction.copies.iter().zip(instruction.stub.copies) {
            let content = copy.get(..instruction.readable).ok_or(EINVAL)?;
            User.write(addr + at as u64, content).or(Err(EFAULT))?;
        }
        let mut start = instruction.before;
        start.ip = addr;
        regs.set_user(&start);
        self.update(|state| state.stub = StubPhase::Running);
        Ok(())
    }

    /// Records the system call or the fault that ends a running stub. Returns false if the thread has
    /// none. Does not sleep.
    pub(super) fn stop_stub(&self, end: StubPhase) -> bool {
        let is_running = self.state().stub == StubPhase::Running;
        if is_running {
            self.update(|state| state.stub = end);
            sys::task::raise_resume();
        }
        is_running
    }

    /// Removes a stub that has stopped, and restores the registers from before its instruction.
    /// Returns that instruction, and its effect if it has completed.
    pub(super) fn end_stub(
        &self,
        regs: &mut Regs<'_>,
    ) -> Result<(StubInstruction, Option<StubResult>)> {
        let phase = self.update(|state| core::mem::take(&mut state.stub));
        let mapped = self.stub.lock().take().ok_or(EINVAL)?;
        let result = (phase == StubPhase::Completed).then(|| mapped.result(regs));
        regs.set_user(&mapped.instruction.before);
        self.guest.unmap_stub(mapped.addr)?;
        Ok((mapped.instruction, result.transpose()?))
    }

    /// Removes the stub of a thread that exits. The parent of a `vfork()` child continues.
    pub(super) fn drop_stub(&self) {
        let mapped = self.stub.lock().take();
        if let Some(mapped) = mapped {
            // A mapping that remains is replaced by the next one at its address.
            let _ = self.guest.unmap_stub(mapped.addr);
        }
    }
}
