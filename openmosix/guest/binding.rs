// SPDX-License-Identifier: GPL-2.0-only

//! Binds a guest with threads to as many CPUs as its program knows of, and moves it to less loaded
//! ones. See [`crate::balance::binding`].
//!
//! Locks: `GuestThreads::entries` nests inside `CpuBinding::cpus`.

use super::{
    table,
    Guest, //
};
use crate::{
    balance::{
        binding::{
            self,
            NO_CPU, //
        },
        load::metric::PROCESS, //
    },
    sys::{
        cpus,
        task, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Full,
            Release, //
        },
        Mutex, //
    },
};

/// The CPUs of one guest.
#[pin_data]
pub(super) struct CpuBinding {
    /// The CPU for each number that the program knows; empty until the guest is bound.
    #[pin]
    cpus: Mutex<KVec<u32>>,
    /// The holder of `cpus` is moving the threads, and none may enter user mode.
    is_changing: Atomic<bool>,
}

impl CpuBinding {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            cpus <- new_mutex!(KVec::new(), "guest::CpuBinding::cpus"),
            is_changing: Atomic::new(false),
        })
    }

    /// Waits until all threads are on their new CPUs. Before that, two may see the same number.
    pub(super) fn await_change(&self) {
        if self.is_changing.load(Acquire) {
            drop(self.cpus.lock());
        }
    }
}

/// Returns the load of each CPU.
fn loads() -> Result<KVec<u32>> {
    let mut loads = KVec::with_capacity(cpus::ids() as usize, GFP_KERNEL)?;
    for cpu in 0..cpus::ids() {
        loads.push(cpus::load(cpu), GFP_KERNEL)?;
    }
    Ok(loads)
}

impl Guest {
    /// Returns whether this node has CPUs that the program does not know of.
    fn is_narrow(&self) -> bool {
        (1..cpus::ids()).contains(&self.cpus())
    }

    /// Returns how many of `running` threads can get a CPU.
    pub(super) fn usable(&self, running: u32) -> u32 {
        match self.is_narrow() {
            true => running.min(self.cpus()),
            false => running,
        }
    }

    /// Binds the current thread, one of several.
    pub(crate) fn confine(&self) {
        if !self.is_narrow() {
            return;
        }
        let (me, mut bound) = (task::current(), self.binding.cpus.lock());
        let mut bind = || {
            if bound.is_empty() {
                let (allowed, mut loads) = (cpus::allowed(&me)?, loads()?);
                *bound = KVec::from_elem(NO_CPU, self.cpus() as usize, GFP_KERNEL)?;
                binding::rebind(&mut bound, &allowed, &mut loads, 0);
            }
            cpus::confine(&me, &bound)
        };
        // After a failure the next period binds the thread.
        let _ = bind();
    }

    /// Moves the threads of a bound guest to less loaded CPUs, or into a changed cpuset.
    fn rebind(&self, loads: &mut [u32]) -> Result {
        let mut bound = self.binding.cpus.lock();
        let live = task::live_thread(self.task()).ok_or(ESRCH)?;
        if bound.is_empty() {
            return Ok(());
        }
        let own = task::running_threads(&live).saturating_mul(PROCESS) / self.cpus();
        let has_changed = binding::rebind(&mut bound, &cpus::allowed(&live)?, loads, own);
        if !has_changed && cpus::is_confined(&live, &bound) {
            return Ok(());
        }
        let threads = self.threads.tasks()?;
        self.binding.is_changing.xchg(true, Full);
        task::quiesce_threads(&live);
        let tasks = Iterator::chain(threads.iter(), [&self.task]);
        // A failure for one thread must not leave the others behind.
        let moved = tasks
            .map(|it| cpus::confine(it, &bound))
            .fold(Ok(()), Result::and);
        self.binding.is_changing.store(false, Release);
        moved
    }
}

/// Reviews the CPUs of all guests. Called once in each period.
pub(crate) fn review() -> Result {
    let (guests, mut loads) = (table::all()?, loads()?);
    for guest in guests
        .iter()
        .filter(|it| it.is_narrow() && it.has_arrived())
    {
        // The guest is exiting, or is tried again in the next period.
        let _ = guest.rebind(&mut loads);
    }
    Ok(())
}
