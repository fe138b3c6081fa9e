// SPDX-License-Identifier: GPL-2.0-only

//! A guest makes another thread, or a child: at home, where its id and its signals are, and here, where it runs.
//!
//! Memory needs no trip: this node's kernel copies it, or has both use it.

use super::{
    dispatch::CallOutcome,
    rpc::{
        HomeLines,
        HomeRpc, //
    },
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
    link::{
        Deadline,
        Wait, //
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
        Args,
        Memory,
        UserMemory, //
    },
    wire::prepare::Reason, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};
use kernel::{
    bindings,
    prelude::*,
    sync::Arc, //
};

impl GuestThread {
    /// A call that makes another thread, or a child.
    pub(super) fn give_birth(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<CallOutcome> {
        let birth = CloneArgs::read(nr, args, &User).filter(|birth| self.can_make(*birth));
        let Some(birth) = birth else {
            return Ok(CallOutcome::HomeFirst);
        };
        // Both halves of a child copy the same layout. A child that borrows it may change it.
        let _one = (!birth.shares_memory())
            .then(|| self.guest.layout.enter(Wait::Killable, Deadline::NEVER))
            .transpose()?;
        let make = |id: i64, descriptor| match u32::try_from(id) {
            Ok(id) if id > 0 => self.make(id, birth, descriptor),
            _ => id,
        };
        let (result, _) = self.forward_and(bindings::__NR_clone, &birth.at_home(), regs, make)?;
        Ok(CallOutcome::Result(result))
    }

    /// Can the new one be where its parent is?
    fn can_make(&self, birth: CloneArgs) -> bool {
        let writable = |place| User.writable(place, size_of::<u32>());
        if self.borrows || !birth.descriptor().is_none_or(writable) {
            return false;
        }
        birth.shares_memory() || sys::family::can_share()
    }

    /// Completes the wait of a `vfork()` that returns `result`. If the child needs its home, the
    /// parent returns there first and continues to wait there.
    pub(super) fn await_vfork_child(&self, result: i64, regs: &mut Regs<'_>) -> Result {
        let Some(child) = self.thread.vfork_child() else {
            return Ok(());
        };
        while child.vfork().await_child()? {
            regs.set_result(result);
            while let Some(note) = self.line.kept() {
                self.heed(note)?;
            }
            self.leave(Reason::Stay, None)?;
            if self.gone.load(Relaxed) {
                return Err(EINTR);
            }
            child.vfork().unpark();
        }
        Ok(())
    }

    /// It has made the current one, a child, with the stack and the actions of signals that it has itself.
    pub(crate) fn goes_on_from(&self, parent: &Self) {
        let copy = |to: &Atomic<usize>, from: &Atomic<usize>| {
            to.store(from.load(Relaxed), Relaxed);
        };
        let knows_actions = parent.knows_actions.load(Relaxed);
        self.knows_actions.store(knows_actions, Relaxed);
        copy(&self.covered, &parent.covered);
        copy(&self.cover, &parent.cover);
    }

    /// Makes the half here of a task that has that id, and that descriptor if one is wanted; returns the result of the call.
    fn make(&self, id: u32, birth: CloneArgs, descriptor: u32) -> i64 {
        let is_thread = birth.is_thread();
        let tell = |when| {
            if let Some(place) = birth.descriptor().filter(|_| when) {
                // Whether that can be done, was seen before.
                let _ = User.write(place, &descriptor.to_ne_bytes());
            }
        };
        if !is_thread && !birth.shares_memory() && sys::family::share() {
            self.guest.joins.store(true, Relaxed);
        }
        // Only who shares the memory finds it there.
        tell(birth.shares_memory());
        let made = self.guest.threads.expect(id).and_then(|()| {
            if !is_thread {
                self.guest.lend();
            }
            let made = fault_inject::hit(Point::Clone)
                .and_then(|()| guest::clone_guest(id, &birth.away()));
            made.inspect_err(|_| {
                if !is_thread {
                    self.guest.release(true);
                }
            })
        });
        if let Err(error) = made {
            // Its other half hears of it when it calls.
            self.guest.threads.refuse(id);
            let told = if error == EAGAIN { error } else { ENOMEM };
            return i64::from(told.to_errno());
        }
        tell(!birth.shares_memory());
        if is_thread {
            // It is not alone any more.
            self.guest.confine();
        }
        i64::from(id)
    }
}

impl Guest {
    /// The current process, which was born to this one, parts from it: it has memory of its own.
    pub(crate) fn part(&self, pid: u32, line: Arc<HomeRpc>) -> Result<Arc<Self>> {
        let origin = Origin {
            pid,
            comm: task::comm(&task::current()),
            ..self.origin
        };
        let child = Self::new(
            origin,
            sys::crypto::random(),
            self.member.clone(),
            GuestThreads::new()?,
            HomeLines::new(line)?,
            self.realtime_ahead,
            self.cpus,
        )?;
        let stack_pages = self.stack_pages.load(Relaxed);
        child.stack_pages.store(stack_pages, Relaxed);
        Ok(child)
    }

    /// Does the current process use the memory of this one?
    pub(crate) fn lends_memory(&self) -> bool {
        let own = self.memory.get().map(|mm| mm.id());
        AddressSpace::current().is_ok_and(|mm| own == Some(mm.id()))
    }

    /// By which its page stream finds it.
    pub(crate) fn token(&self) -> Token {
        self.token
    }
}
