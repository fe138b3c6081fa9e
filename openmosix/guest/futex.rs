// SPDX-License-Identifier: GPL-2.0-only

//! System calls that synchronize through shared memory. The threads, `vfork()` children and family
//! members that share the memory are all on this node, so these calls run locally.

use super::{
    dispatch::CallOutcome,
    thread::GuestThread, //
};
use crate::{
    dialogue::guest::{
        FutexStep,
        GuestDialogue, //
    },
    sys::{
        cpu::{
            self,
            Regs, //
        },
        mm::AddressSpace,
        signal,
        task, //
    },
    syscall::{
        self,
        Args,
        CallOp, //
    },
    wire::journal::{
        Journal,
        JournalEntries, //
    },
};
use kernel::{
    bindings,
    prelude::*, //
};

/// `FUTEX_PRIVATE_FLAG`.
const PRIVATE: u32 = 128;

impl GuestThread {
    /// Handles a call of a task that shares memory. Returns `None` if the usual route applies.
    pub(super) fn shared_memory_call(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<Option<CallOutcome>> {
        match syscall::operation(nr) {
            CallOp::Futex
                if self.may_need_home_shmem(nr, args)? || self.is_futex_of_file(args)? =>
            {
                Ok(None)
            }
            CallOp::Futex => self.futex(args, regs).map(Some),
            CallOp::Futex2 { .. } => Ok(Some(CallOutcome::HomeFirst)),
            CallOp::Membarrier => self.membarrier(nr, args, regs).map(Some),
            _ => Ok(None),
        }
    }

    /// Returns whether the futex is in a file that other processes may map at home. In a writable
    /// private mapping, `futex()` gives the process its own copy of the page.
    fn is_futex_of_file(&self, args: &Args) -> Result<bool> {
        const FILES: u32 = 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_FILE
            | 1 << bindings::openmosix_vma_kind_OPENMOSIX_VMA_SHARED;

        if args[1] as u32 & PRIVATE != 0 {
            return Ok(false);
        }
        let vma = AddressSpace::current()?.vma_at(args[0]);
        Ok(vma.is_some_and(|it| 1 << it.kind & FILES != 0 && it.prot & bindings::PROT_WRITE == 0))
    }

    /// Runs one attempt of `futex()`, during which home may [park](super::parking) the thread.
    fn run_futex(&self, args: &Args) -> Result<i64> {
        // Only a poll restarts the clocks after a sleep of home, which a timeout needs.
        let Some(parking) = self.parking.as_ref().filter(|_| args[3] == 0) else {
            return Ok(self.thread.run_futex(args));
        };
        parking.begin_wait();
        let result = self.thread.run_futex(args);
        if parking.end_wait() {
            // Any frame makes home poll the thread again.
            let entries = JournalEntries::new(&[])?;
            self.rpc.stream().send(0, &Journal { entries })?;
        }
        Ok(result)
    }

    /// Runs `futex()`. A message from home interrupts a wait as a signal would, so the kernel
    /// itself decides which operations complete and how the others restart.
    fn futex(&self, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        loop {
            signal::forget_kick();
            if self.rpc.has_event() {
                signal::raise_restart();
                task::raise_resume();
            }
            let result = self.run_futex(args)?;
            self.process.threads().end_requeue(&self.thread);
            if !cpu::is_restart(result) || signal::pending() {
                let _ = self.thread.end_unfinished();
                return Ok(CallOutcome::Result(result));
            }
            self.poll_home()?;
            if self.dialogue(GuestDialogue::take_pause) {
                self.pause(regs)?;
            }
            match self.dialogue(GuestDialogue::next_in_futex) {
                FutexStep::Interrupt => drop(self.thread.end_unfinished()),
                // If the return fails, this thread waits again before the others resume.
                FutexStep::Leave => self.process.threads().begin_requeue(&self.thread),
                FutexStep::Wait => continue,
            }
            return Ok(CallOutcome::Result(result));
        }
    }

    /// Handles `membarrier()`. Home tracks the registrations, but the threads run on this node.
    fn membarrier(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        /// `MEMBARRIER_CMD_GLOBAL`, and the commands that require registration. The registration
        /// command is the next higher bit.
        const GLOBAL: u64 = 1;
        const REGISTERED: [u64; 4] = [2, 8, 32, 128];

        let result = self.forward(nr, args, regs)?;
        let command = args[0];
        if result != 0 || !(command == GLOBAL || REGISTERED.contains(&command)) {
            return Ok(CallOutcome::Result(result));
        }
        if command != GLOBAL {
            cpu::call(nr, &[command << 1, 0, 0, 0, 0, 0]);
        }
        // The program's CPU numbers do not refer to this node: fence all CPUs.
        Ok(CallOutcome::Result(cpu::call(
            nr,
            &[command, 0, 0, 0, 0, 0],
        )))
    }
}
