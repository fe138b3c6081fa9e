// SPDX-License-Identifier: GPL-2.0-only

//! Transfers the remaining task state: name, clocks, limits and registrations with the kernel.

use super::cpu::Registers;
use crate::{
    link::stream::{
        Frame,
        Stream, //
    },
    process::{
        clock,
        thread::ThreadState, //
    },
    sys::{
        self,
        clocks::ClockOffsets,
        task::Registrations, //
    },
    wire::{
        image::{
            Task as Message,
            TaskFlag,
            TaskRecord, //
        },
        Flags, //
    },
};
use kernel::prelude::*;

/// The state of a task other than its registers and signals.
pub(crate) struct TaskImage(pub(super) TaskRecord);

/// Describes the current task. Home adds the clocks and limits when it sends the record.
fn record(thread: &ThreadState) -> TaskRecord {
    let registrations = sys::task::registrations();
    TaskRecord {
        comm: sys::task::comm(&sys::task::current()),
        rseq: registrations.rseq,
        rseq_len: registrations.rseq_len,
        rseq_sig: registrations.rseq_sig,
        rseq_cpu: registrations.rseq_cpu,
        rseq_cid: registrations.rseq_cid,
        rseq_node: registrations.rseq_node,
        robust: registrations.robust_list,
        clear_child_tid: registrations.clear_child_tid,
        altstack: registrations.altstack,
        altstack_size: registrations.altstack_size,
        altstack_flags: u64::from(registrations.altstack_flags),
        monotonic_ahead: 0,
        boottime_ahead: 0,
        realtime_ahead: 0,
        stack_soft: 0,
        stack_hard: 0,
        space: 0,
        space_pages: 0,
        personality: sys::task::personality(),
        cpus: sys::task::cpus(),
        waited_ns: thread.waited_ns(),
        flags: Flags::none(),
    }
}

impl TaskImage {
    /// Captures the current task.
    pub(super) fn capture(thread: &ThreadState) -> Self {
        Self(record(thread))
    }

    /// Records whether a signal is pending at home.
    pub(crate) fn set_signalled(&mut self, is_signalled: bool) {
        self.0.flags.set(TaskFlag::Signalled, is_signalled);
    }

    /// Returns whether the thread must ask home for signals before it enters user mode.
    pub(crate) fn is_signalled(&self) -> bool {
        self.0.flags.contains(TaskFlag::Signalled)
    }

    /// Returns whether a thread of the process has seccomp filters at home.
    pub(crate) fn has_seccomp(&self) -> bool {
        self.0.flags.contains(TaskFlag::Seccomp)
    }

    /// Decodes the state from a frame.
    pub(crate) fn read(frame: &Frame) -> Result<Self> {
        Ok(Self(frame.read::<Message>()?.state))
    }

    /// Sends the record to a target, with the clocks and limits that home owns.
    pub(super) fn send_from_home(
        mut self,
        stream: &Stream,
        ahead: ClockOffsets,
        cpus: u32,
    ) -> Result {
        let (stack_soft, stack_hard) = sys::task::stack_limit();
        let ahead = clock::for_process(ahead);
        self.0.monotonic_ahead = ahead.monotonic;
        self.0.boottime_ahead = ahead.boottime;
        self.0.realtime_ahead = ahead.realtime;
        self.0.stack_soft = stack_soft;
        self.0.stack_hard = stack_hard;
        (self.0.space, self.0.space_pages) = (sys::task::space_limit(), sys::task::space_pages());
        self.0.cpus = cpus;
        self.0.flags.set(TaskFlag::Seccomp, sys::seccomp::is_used());
        stream.send(0, &Message { state: self.0 })
    }

    /// Installs the clocks and the stack limit of the current guest, before it has an address
    /// space.
    pub(crate) fn install_clocks(&self) -> Result {
        sys::clocks::set(&ClockOffsets {
            monotonic: self.0.monotonic_ahead,
            boottime: self.0.boottime_ahead,
            realtime: self.0.realtime_ahead,
        })?;
        sys::task::set_stack_limit(self.0.stack_soft, self.0.stack_hard);
        Ok(())
    }

    /// Records the time already spent in a futex wait, which the current task will restart.
    pub(crate) fn continue_wait(&self, thread: &ThreadState, registers: &Registers) {
        if self.0.waited_ns > 0 {
            let (nr, args) = registers.call();
            thread.has_waited(nr, &args, self.0.waited_ns);
        }
    }

    /// Sets the name of the current task.
    pub(crate) fn install_name(&self) {
        sys::task::set_comm(&self.0.comm);
    }

    /// Returns the number of CPUs that the program may know of.
    pub(crate) fn cpus(&self) -> u32 {
        self.0.cpus
    }

    /// Installs the address space limit and the registrations of the current guest. Its memory must
    /// be in place. Returns by how many pages the address space is larger than at home, because the
    /// special mappings of two kernels may differ.
    pub(crate) fn install_space(&self) -> Result<i64> {
        let extra_pages = sys::task::space_pages().wrapping_sub(self.0.space_pages) as i64;
        sys::task::set_space_limit(self.0.space, extra_pages);
        self.install_own(self.0.cpus).map(|()| extra_pages)
    }

    /// Installs the per-thread state of the current guest thread, whose program knows of `cpus`.
    pub(crate) fn install_own(&self, cpus: u32) -> Result {
        sys::task::set_cpus(cpus);
        self.install_personality();
        self.install_registrations()
    }

    /// Sets the personality of the current task.
    pub(crate) fn install_personality(&self) {
        sys::task::set_personality(self.0.personality);
    }

    /// Installs the registrations of the current task. Its memory must be in place.
    pub(crate) fn install_registrations(&self) -> Result {
        sys::task::set_registrations(&Registrations {
            rseq: self.0.rseq,
            rseq_len: self.0.rseq_len,
            rseq_sig: self.0.rseq_sig,
            rseq_cpu: self.0.rseq_cpu,
            rseq_cid: self.0.rseq_cid,
            rseq_node: self.0.rseq_node,
            robust_list: self.0.robust,
            clear_child_tid: self.0.clear_child_tid,
            altstack: self.0.altstack,
            altstack_size: self.0.altstack_size,
            altstack_flags: u32::try_from(self.0.altstack_flags).map_err(|_| EPROTO)?,
        });
        Ok(())
    }
}
