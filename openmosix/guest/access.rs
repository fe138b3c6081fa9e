// SPDX-License-Identifier: GPL-2.0-only

//! Completes the [instructions](crate::access) of a guest that fault on home-resident memory.
//!
//! Home decides with each access whether the process returns instead, and a thread that spends most
//! of its time in accesses asks for that itself. Until an instruction has completed, the registers
//! that anything outside this module sees are those from before it.

use super::{
    leave::LeaveCause,
    local,
    stub::{
        StubInstruction,
        StubPhase,
        StubResult, //
    },
    thread::GuestThread, //
};
use crate::{
    access::{
        instruction::Instruction,
        plan::{
            self,
            AccessPlan,
            Operand,
            OperandUse,
            Source,
            StringStep, //
        },
        stub::{
            stored_runs,
            Stub, //
        },
        UserFault,
        MAX_OPERAND, //
    },
    dialogue::guest::PendingWork,
    retry,
    sys::{
        self,
        access,
        cpu::Regs,
        machine,
        mm::{
            AddressSpace,
            HOME_RESIDENT,
            PAGE, //
        },
        uaccess::User, //
    },
    syscall::Memory,
    wire::{
        access::{
            Access,
            AccessFlag,
            Update,
            UpdateOp, //
        },
        life::HomeNeed,
        prepare::Reason, //
    },
};
use kernel::{
    bindings,
    prelude::*,
    sync::atomic::Relaxed, //
};

/// The values of `si_code` for page faults.
const SEGV_MAPERR: i32 = 1;
const SEGV_ACCERR: i32 = 2;
const BUS_ADRERR: i32 = 2;

/// The reason for which an instruction does not complete.
#[derive(Clone, Copy)]
pub(super) enum Obstacle {
    /// The instruction works only at home, or home wants the process back.
    NeedsHome,
    /// The instruction raises a signal: its number, its code and its address.
    Signal(u32, i32, u64),
    /// The guest cannot continue.
    Failed(Error),
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

fn now_ns() -> u64 {
    u64::try_from(machine::now_ns()).unwrap_or(0)
}

/// Returns whether `addr` is in home-resident memory.
pub(super) fn is_at_home(addr: u64) -> Result<bool> {
    Ok(AddressSpace::current()?.range_has(addr, 1, HOME_RESIDENT))
}

/// Returns the signal if the layout forbids an access that needs one of the rights in `prot`.
fn violation(addr: u64, prot: u32) -> Option<Obstacle> {
    let code = match AddressSpace::current().ok()?.vma_at(addr) {
        None => SEGV_MAPERR,
        Some(vma) if vma.prot & prot == 0 => SEGV_ACCERR,
        Some(_) => return None,
    };
    Some(Obstacle::Signal(bindings::SIGSEGV, code, addr))
}

/// Returns the outcome of a failed access to this node's memory.
fn local_fault(addr: u64, len: usize, prot: u32) -> Obstacle {
    let last = addr.wrapping_add(len as u64 - 1) & !(PAGE as u64 - 1);
    match violation(addr, prot) {
        Some(signal) => signal,
        // The second page may be at home.
        None if last > addr => violation(last, prot).unwrap_or(Obstacle::NeedsHome),
        None => Obstacle::Signal(bindings::SIGBUS, BUS_ADRERR, addr),
    }
}

impl GuestThread {
    /// Handles the latest fault on home-resident memory, on the way to user mode.
    #[inline(never)]
    pub(super) fn begin_access(&self, regs: &mut Regs<'_>) -> Result {
        let fault = self.state().fault;
        let is_frequent = self.update(|state| state.access_rate.begin(now_ns()));
        if regs.place().ip != fault.ip {
            // A restartable sequence has been aborted.
            return self.conclude_access(Ok(()));
        }
        if is_frequent && self.guest.fits_home() {
            return self.conclude_access(Err(Obstacle::NeedsHome));
        }
        let begun = self.try_access(&fault, regs);
        self.conclude_access(begun)
    }

    /// Handles the end of a stub, on the way to user mode.
    #[inline(never)]
    pub(super) fn end_access(&self, phase: StubPhase, regs: &mut Regs<'_>) -> Result {
        let (instruction, result) = self.end_stub(regs)?;
        let StubInstruction { operand, .. } = instruction;
        let ended = match (result, phase) {
            (Some(result), _) => {
                let stored = self.store_result(&instruction, &result);
                stored.map(|()| regs.set_user(&result.after))
            }
            // Home has made the update, so the instruction must not be repeated.
            _ if matches!(operand.usage, OperandUse::Atomic(..)) => Err(EFAULT.into()),
            (_, StubPhase::Faulted { signal, code }) if signal == bindings::SIGFPE => {
                Err(Obstacle::Signal(signal, code, instruction.before.ip))
            }
            _ => Err(instruction.beyond),
        };
        self.conclude_access(ended)
    }

    fn conclude_access(&self, outcome: Result<(), Obstacle>) -> Result {
        // The next pass does the work that has waited for the instruction.
        sys::task::raise_resume();
        self.update(|state| state.access_rate.end(now_ns()));
        let failed_ip = self.update(|state| state.failed_ip.take());
        match outcome {
            Ok(()) => Ok(()),
            Err(Obstacle::NeedsHome) => self.leave_for_access(failed_ip),
            Err(Obstacle::Signal(signal, code, addr)) => {
                access::force_fault(signal, code, addr, self.state().fault.is_write);
                Ok(())
            }
            Err(Obstacle::Failed(error)) => Err(error),
        }
    }

    /// Returns home for the faulting instruction. After a failure, home makes the access if it can,
    /// so the thread counts as waiting only if the previous return at `failed_ip` was for the same.
    fn leave_for_access(&self, failed_ip: Option<u64>) -> Result {
        let ip = self.state().fault.ip;
        self.update(|state| state.failed_ip = Some(ip));
        let need = match failed_ip == Some(ip) {
            true => HomeNeed::Instruction,
            false => HomeNeed::Access,
        };
        let cause = LeaveCause {
            why: Reason::Failed,
            need,
            needed_for: ip,
        };
        self.leave_to_repeat(cause).map(drop)
    }

    fn try_access(&self, fault: &UserFault, regs: &mut Regs<'_>) -> Result<(), Obstacle> {
        if AddressSpace::current()?.near_map_limit() {
            // A stub could not be mapped.
            return Err(Obstacle::NeedsHome);
        }
        let instruction = access::next_instruction().ok_or(Obstacle::NeedsHome)?;
        let is_first = fault.addr % PAGE as u64 != 0 || is_at_home(fault.addr - 1)?;
        match plan::plan(&instruction, &regs.user(), fault, is_first) {
            Some(AccessPlan::Run(operand)) if is_at_home(operand.addr)? => {
                self.run(&instruction, operand, regs)
            }
            Some(AccessPlan::Move(transfer)) => {
                self.transfer(&transfer)?;
                regs.set_user(&transfer.after);
                Ok(())
            }
            _ => Err(Obstacle::NeedsHome),
        }
    }

    /// Gets the value of an operand, and starts the stub.
    fn run(
        &self,
        instruction: &Instruction,
        operand: Operand,
        regs: &mut Regs<'_>,
    ) -> Result<(), Obstacle> {
        let stub = |readable| Stub::new(instruction, &operand, readable).ok_or(Obstacle::NeedsHome);
        let mut run = StubInstruction {
            // An update cannot be undone, so this must not fail after it.
            stub: stub(MAX_OPERAND)?,
            operand,
            before: regs.user(),
            len: instruction.bytes().len() as u64,
            copies: [[0; MAX_OPERAND], [u8::MAX; MAX_OPERAND]],
            readable: MAX_OPERAND,
            beyond: Obstacle::NeedsHome,
        };
        let (len, update) = match operand.usage {
            OperandUse::Store => return Ok(self.begin_stub(run, regs)?),
            OperandUse::Load => (MAX_OPERAND, None),
            OperandUse::Modify(len) => (len, None),
            OperandUse::Atomic(len, update) => (len, Some(update)),
        };
        let value = run.copies[0].get_mut(..len).ok_or(EINVAL)?;
        match self.exchange_bytes(operand.addr, update, &[], value)? {
            (_, None) => {}
            // The size of the operand is unknown, and it may end before the obstacle.
            (readable @ 1.., Some(obstacle)) if operand.usage == OperandUse::Load => {
                (run.stub, run.readable, run.beyond) = (stub(readable)?, readable, obstacle);
            }
            (_, Some(obstacle)) => return Err(obstacle),
        }
        Ok(self.begin_stub(run, regs)?)
    }

    /// Sends home what an instruction has written to its operand.
    fn store_result(&self, run: &StubInstruction, result: &StubResult) -> Result<(), Obstacle> {
        let (addr, [first, second]) = (run.operand.addr, &result.copies);
        let store = |range: core::ops::Range<usize>| {
            let at = addr + range.start as u64;
            self.write_at_home(at, first.get(range).ok_or(EINVAL)?)
        };
        match run.operand.usage {
            OperandUse::Load if result.copies != run.copies => Err(Obstacle::NeedsHome),
            OperandUse::Load | OperandUse::Atomic(..) => Ok(()),
            OperandUse::Modify(len) => store(0..len),
            OperandUse::Store => stored_runs(first, second).try_for_each(store),
        }
    }

    /// Moves bytes, either end of which may be at home.
    fn transfer(
        &self,
        &StringStep {
            source, to, len, ..
        }: &StringStep,
    ) -> Result<(), Obstacle> {
        let mut bytes = retry::during_shortage(|| Ok(KVec::from_elem(0, len, GFP_KERNEL)?))?;
        match source {
            _ if len == 0 => return Ok(()),
            Source::Pattern { value, len } => {
                let pattern = value.to_le_bytes().into_iter().take(len).cycle();
                bytes.iter_mut().zip(pattern).for_each(|(to, it)| *to = it);
            }
            Source::Memory(from) if is_at_home(from)? => {
                let (_, obstacle) = self.exchange_bytes(from, None, &[], &mut bytes)?;
                obstacle.map_or(Ok(()), Err)?;
            }
            Source::Memory(from) => {
                let read = User.read(from, &mut bytes);
                let prot = bindings::PROT_READ | bindings::PROT_WRITE;
                read.map_err(|_| local_fault(from, len, prot))?;
            }
        }
        match is_at_home(to)? {
            true => self.write_at_home(to, &bytes),
            false => {
                (User.write(to, &bytes)).map_err(|_| local_fault(to, len, bindings::PROT_WRITE))
            }
        }
    }

    /// Reads home-resident memory. Returns whether it is readable, or `None` if the process is to
    /// return home.
    pub(super) fn read_at_home(&self, addr: u64, to: &mut [u8]) -> Result<Option<bool>> {
        Ok(match self.exchange_bytes(addr, None, &[], to)? {
            (_, None) => Some(true),
            (_, Some(Obstacle::NeedsHome)) => None,
            (_, Some(_)) => Some(false),
        })
    }

    fn write_at_home(&self, addr: u64, data: &[u8]) -> Result<(), Obstacle> {
        let (_, obstacle) = self.exchange_bytes(addr, None, data, &mut [])?;
        obstacle.map_or(Ok(()), Err)
    }

    /// Has home write `data`, or fill `value` before an optional `update`. Returns the number of
    /// bytes that it has filled, and the obstacle if the access is incomplete.
    fn exchange_bytes(
        &self,
        addr: u64,
        update: Option<Update>,
        data: &[u8],
        value: &mut [u8],
    ) -> Result<(usize, Option<Obstacle>)> {
        let robust_futex = access::pending_futex();
        let may_lock =
            update.is_some_and(|it| it.op == UpdateOp::CompareSwap && it.operand[0] != 0);
        if may_lock && self.would_hide_shared_mutex(robust_futex)? {
            return Ok((0, Some(Obstacle::NeedsHome)));
        }
        // Another process may learn from a store of all that this one has done before.
        self.local.end_permit()?;
        let request = Access {
            addr,
            robust_futex,
            len: u16::try_from(value.len())?,
            update,
            data,
        };
        let sent_ns = now_ns();
        let frame = self.rpc.call(&request, &[])?;
        let waited_ns = now_ns().saturating_sub(sent_ns);
        self.guest.overhead_ns.add(waited_ns, Relaxed);
        // Likewise, this process may learn from a load of changed files and of signals.
        local::suspend(self.rpc.stream().connection().peer());
        self.update(|state| state.quiet = false);
        let reply = frame.read()?;
        if reply.flags.contains(AccessFlag::Pause) {
            self.add_work(PendingWork::Pause);
        }
        let done = reply.data.len();
        (value.get_mut(..done).ok_or(EPROTO)?).copy_from_slice(reply.data);
        let failed_at = addr.wrapping_add(reply.failed_at.into());
        let obstacle = if reply.flags.contains(AccessFlag::BusError) {
            Some(Obstacle::Signal(bindings::SIGBUS, BUS_ADRERR, failed_at))
        } else if reply.flags.contains(AccessFlag::NeedsHome) {
            let is_read = data.is_empty() && update.is_none();
            let prot = bindings::PROT_WRITE | if is_read { bindings::PROT_READ } else { 0 };
            violation(failed_at, prot).or(Some(Obstacle::NeedsHome))
        } else if done == value.len() {
            None
        } else {
            return Err(EPROTO);
        };
        Ok((done, obstacle))
    }
}
