// SPDX-License-Identifier: GPL-2.0-only

//! `clone()` in a guest. The new task is created twice: at home, which owns its id and its signals,
//! and on this node, where it runs.
//!
//! No memory is transferred: the local kernel copies or shares the address space.

use super::{
    dispatch::CallOutcome,
    rpc::{
        HomeRpc,
        RpcChannels, //
    },
    slice,
    thread::GuestThread,
    thread_table::GuestThreads,
    Guest,
    Origin, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    process::target::Token,
    sys::{
        self,
        cpu::Regs,
        guest,
        mm::AddressSpace,
        task,
        uaccess::User, //
    },
    syscall::{
        clone::CloneArgs,
        nr,
        Args,
        Memory,
        UserMemory, //
    },
    wire::{
        call::Reply,
        prepare::Reason, //
    },
};
use kernel::{
    prelude::*,
    sync::{
        atomic::Relaxed,
        Arc, //
    },
};

impl GuestThread {
    /// Handles a system call that creates a thread or a child process.
    pub(super) fn clone_task(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<CallOutcome> {
        let clone_args =
            CloneArgs::read(nr, args, &User).filter(|clone_args| self.can_clone(*clone_args));
        let Some(clone_args) = clone_args else {
            return Ok(CallOutcome::HomeFirst);
        };
        let finish = |reply: &Reply<'_>, descriptor| match u32::try_from(reply.result) {
            Ok(id) if id > 0 => self.clone_locally(id, clone_args, descriptor),
            _ => reply.result,
        };
        let mut clone = || {
            let result = self.forward_with(nr!(clone), &clone_args.at_home(), regs, finish);
            result.map(CallOutcome::Result)
        };
        // Both halves of a child must copy the same layout. A `vfork()` child may change the
        // layout, so the lock is not held for it.
        match clone_args.shares_memory() {
            true => clone(),
            false => self.with_layout(clone),
        }
    }

    /// Returns whether the new task can be created on this node.
    fn can_clone(&self, clone_args: CloneArgs) -> bool {
        let writable = |place| User.writable(place, size_of::<u32>());
        if self.is_vfork_child || !clone_args.descriptor().is_none_or(writable) {
            return false;
        }
        (clone_args.shares_memory() || sys::family::can_share()) && slice::has_room_for_task()
    }

    /// Completes the wait of a `vfork()` that returns `result`. If the child must return home, the
    /// parent returns first and continues to wait there.
    pub(super) fn await_vfork_child(&self, result: i64, regs: &mut Regs<'_>) -> Result {
        let Some(child) = self.thread.vfork_child() else {
            return Ok(());
        };
        while child.vfork().await_child()? {
            regs.set_result(result);
            self.handle_queued()?;
            if self.leave(Reason::Stay.into(), None)? {
                return Err(EINTR);
            }
            child.vfork().unpark();
        }
        Ok(())
    }

    /// Copies the state that describes the signal actions, which a forked child inherits.
    pub(crate) fn inherit_from(&self, parent: &Self) {
        let stale_actions = parent.state().stale_actions;
        self.update(|state| state.stale_actions = stale_actions);
    }

    /// Records that a new child has neither pending signals nor timers. It cannot know of a signal
    /// that is sent later, unless other tasks can reach it through the memory of its `parent`.
    pub(crate) fn begin_quiet(&self, parent: &Self) {
        let quiet = parent.is_isolated();
        self.update(|state| state.quiet = quiet);
    }

    /// Creates the local half of the task `id`, and stores the pidfd `descriptor` if the caller
    /// requested one. Returns the result of the system call.
    fn clone_locally(&self, id: u32, clone_args: CloneArgs, descriptor: u32) -> i64 {
        let is_thread = clone_args.is_thread();
        let put_pidfd = |when| {
            if let Some(place) = clone_args.descriptor().filter(|_| when) {
                // `can_clone()` has checked that the address is writable.
                let _ = User.write(place, &descriptor.to_ne_bytes());
            }
        };
        if !is_thread && !clone_args.shares_memory() && sys::family::share() {
            self.guest.has_family_shmem.store(true, Relaxed);
        }
        // The new task sees the pidfd only if it shares the address space.
        put_pidfd(clone_args.shares_memory());
        let created = self.guest.threads.announce(id).and_then(|()| {
            if !is_thread {
                self.guest.add_user();
            }
            let created = fault_inject::hit(Point::Clone)
                .and_then(|()| guest::clone_guest(id, &clone_args.away()));
            created.inspect_err(|_| {
                if !is_thread {
                    self.guest.release(true);
                }
            })
        });
        if let Err(error) = created {
            // The half at home receives the refusal when it connects.
            self.guest.threads.refuse(id);
            let reported = if error == EAGAIN { error } else { ENOMEM };
            return i64::from(reported.to_errno());
        }
        put_pidfd(!clone_args.shares_memory());
        if is_thread {
            // The process is now multi-threaded.
            self.guest.confine();
        }
        i64::from(id)
    }
}

impl Guest {
    /// Creates the `Guest` of the current process, a forked child with its own address space.
    pub(crate) fn fork(&self, pid: u32, rpc: Arc<HomeRpc>) -> Result<Arc<Self>> {
        let origin = Origin {
            pid,
            comm: task::comm(&task::current()),
            ..self.origin
        };
        let child = Self::new(
            origin,
            sys::crypto::random(),
            self.id_holder.clone(),
            GuestThreads::new()?,
            RpcChannels::new(rpc)?,
            self.home,
        )?;
        let stack_pages = self.stack_pages.load(Relaxed);
        child.stack_pages.store(stack_pages, Relaxed);
        Ok(child)
    }

    /// Returns whether the current process uses the address space of this guest.
    pub(crate) fn owns_current_mm(&self) -> bool {
        let own = self.memory.get().map(|mm| mm.id());
        AddressSpace::current().is_ok_and(|mm| own == Some(mm.id()))
    }

    /// Returns the secret with which home attaches streams to this guest.
    pub(crate) fn token(&self) -> Token {
        self.token
    }
}
