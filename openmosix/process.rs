// SPDX-License-Identifier: GPL-2.0-only

//! The state that openMosix keeps for a process.
//!
//! A [`Process`] is created when a process first gets a migration request or a placement rule, when
//! the balancer first samples it, or when it arrives as a guest. All its threads share it, and each
//! has a [`ThreadState`](thread::ThreadState) of its own. Any task may make a [request]; the leader
//! thread carries it out.
//!
//! Locks: `Process::inner`, `Process::leader` and `Process::membership` are leaf spinlocks. See
//! Documentation/openmosix/internals/locking.rst.

pub(crate) mod affinity;
pub(crate) mod clock;
pub(crate) mod error;
pub(crate) mod freeze;
pub(crate) mod group;
mod isa;
pub(crate) mod job;
pub(crate) mod log;
pub(crate) mod policy;
mod queue;
pub(crate) mod record;
mod request;
pub(crate) mod restart;
pub(crate) mod stay;
pub(crate) mod subscription;
pub(crate) mod target;
pub(crate) mod thread;
mod unmet;
mod vfork;

use crate::{
    balance::isa::IsaNeeds,
    sys::{
        mm::AddressSpace,
        task::{
            self,
            KickTime, //
        },
        wait::WaitQueue, //
    },
};
use freeze::FreezeState;
use group::{
    family::Membership,
    sharing::Sharing,
    threads::ThreadGroup, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    static_lock_class,
    sync::{
        aref::ARef,
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        SpinLock, //
    },
    task::Task,
    time::Delta, //
};
use policy::{
    calls::CallCounters,
    cooldown::Cooldown,
    placing::Placing, //
};
use queue::RequestQueue;
pub(crate) use queue::{
    Destination,
    MigrationRequest, //
};
use record::Record;
use stay::Stay;
use unmet::UnmetNeeds;
use vfork::Vfork;

#[derive(Default)]
struct Inner {
    requests: RequestQueue,
    /// The task's count of `execve()` calls when the latest request was made.
    exec_id: u64,
    /// The next request has already waited for a worker to gather the family.
    family_sought: bool,
    /// The node on which the process runs, or 0 at home.
    node: u16,
    /// The latest migration.
    record: Record,
    migrations: u64,
    epoch: u32,
    placing: Placing,
    needs: IsaNeeds,
    unmet: UnmetNeeds,
    /// The largest mapping that a node on which the program has run would allow.
    commit_limit: u64,
}

/// See the module documentation.
#[pin_data]
pub(crate) struct Process {
    /// The first thread, or another one after that has exited.
    #[pin]
    leader: SpinLock<ARef<Task>>,
    #[pin]
    threads: ThreadGroup,
    #[pin]
    membership: SpinLock<Option<Membership>>,
    #[pin]
    sharing: Sharing,
    #[pin]
    vfork: Vfork,
    #[pin]
    freeze: SpinLock<FreezeState>,
    /// Defers requests after the process has returned home of its own accord.
    cooldown: Cooldown,
    /// The process has been kicked at least once.
    kicked: Atomic<bool>,
    /// The time of the latest delayed kick: see [`KickTime`].
    kick_due: Atomic<i64>,
    calls: CallCounters,
    #[pin]
    inner: SpinLock<Inner>,
    /// Woken when a worker has finished contacting a target.
    #[pin]
    reserved: WaitQueue,
}

impl Process {
    /// Creates the state of a process, without any threads yet.
    pub(crate) fn new(leader: ARef<Task>) -> Result<Arc<Self>> {
        let process = pin_init!(Self {
            leader <- new_spinlock!(leader, "Process::leader"),
            threads <- ThreadGroup::new(),
            membership <- new_spinlock!(None, "Process::membership"),
            sharing <- Sharing::new(),
            vfork <- Vfork::new(),
            freeze <- new_spinlock!(FreezeState::default(), "Process::freeze"),
            cooldown: Cooldown::new(),
            kicked: Atomic::new(false),
            kick_due: Atomic::new(KickTime::PAST.0),
            calls: CallCounters::new(),
            inner <- new_spinlock!(Inner::default(), "Process::inner"),
            reserved <- WaitQueue::new(c"Process::reserved", static_lock_class!()),
        });
        Arc::pin_init(process, GFP_KERNEL)
    }

    /// Returns the thread that carries out requests.
    pub(crate) fn leader(&self) -> ARef<Task> {
        self.leader.lock().clone()
    }

    /// Returns whether the current task is the leader.
    pub(crate) fn is_leader(&self) -> bool {
        task::is_current(&self.leader.lock())
    }

    /// Returns the threads.
    pub(crate) fn threads(&self) -> &ThreadGroup {
        &self.threads
    }

    /// Returns the samples of accesses to shared memory.
    pub(crate) fn sharing(&self) -> &Sharing {
        &self.sharing
    }

    /// Returns the relation of the process to its `vfork()` parent.
    pub(crate) fn vfork(&self) -> &Vfork {
        &self.vfork
    }

    /// Returns the cooldown that defers requests at home.
    pub(crate) fn cooldown(&self) -> &Cooldown {
        &self.cooldown
    }

    /// Returns the counters of the calls that the process has made as a guest.
    pub(crate) fn calls(&self) -> &CallCounters {
        &self.calls
    }

    /// Returns whether the process has one thread and no family.
    pub(crate) fn is_alone(&self) -> bool {
        self.threads.count() < 2 && self.family().is_none()
    }

    /// Returns the stay reasons of a process at home, and whether it needs its family to depart.
    pub(crate) fn assess(&self, mm: &AddressSpace) -> (Stay, bool) {
        if self.vfork.is_child() {
            return (Stay::CLONE_VM, false);
        }
        self.sharing.assess(&self.leader(), mm)
    }

    /// Finds a new leader if the leader is exiting, and records the exit if no thread is left.
    ///
    /// Any task may call this. A thread that becomes the leader while it exits may already have
    /// passed its exit hook, so the appointing task checks the new leader again.
    pub(crate) fn replace_exited_leader(&self) {
        let mut is_replaced = false;
        loop {
            let before = self.leader();
            let Some(mut heir) = task::live_thread(&before) else {
                return self.exited();
            };
            if !task::is_ending(&before) {
                break;
            }
            let mut leader = self.leader.lock();
            if leader.as_ptr() == before.as_ptr() {
                core::mem::swap(&mut *leader, &mut heir);
                is_replaced = true;
            }
        }
        if !is_replaced {
            return;
        }
        // A delayed kick would go to the thread that has exited.
        self.kick_due.store(KickTime::PAST.0, Relaxed);
        if self.destination().is_some() {
            self.cooldown.clear();
            self.kick();
        } else if self.node() != 0 {
            // The deputy of a sleeping thread may have stopped polling.
            task::kick(&self.leader());
        }
    }

    /// Makes the leader check for requests.
    fn kick(&self) {
        self.kicked.store(true, Relaxed);
        task::kick(&self.leader());
        self.wake_stopped_for_recall();
    }

    /// Kicks the current thread in `ms` milliseconds, unless a kick is already scheduled.
    pub(crate) fn kick_after(&self, ms: u32) {
        if !KickTime(self.kick_due.load(Relaxed)).is_ahead() {
            let time = task::kick_later(Delta::from_millis(i64::from(ms)));
            self.kick_due.store(time.0, Relaxed);
        }
    }

    /// Returns whether the process has ever been kicked. Otherwise it has only been sampled, and
    /// its system calls must not be touched.
    pub(crate) fn was_kicked(&self) -> bool {
        self.kicked.load(Relaxed)
    }

    /// Stops all threads and resumes them, without a migration.
    #[cfg(CONFIG_OPENMOSIX_FAULT_INJECTION)]
    pub(crate) fn stop_briefly(&self, ms: u32) -> Result {
        self.kicked.store(true, Relaxed);
        self.threads.stop_briefly(&self.leader(), ms)
    }

    /// Returns the node on which the process runs, or 0 at home.
    pub(crate) fn node(&self) -> u16 {
        self.inner.lock().node
    }

    /// Returns how often the process has migrated.
    pub(crate) fn migrations(&self) -> u64 {
        self.inner.lock().migrations
    }

    /// Returns the record of the latest migration.
    pub(crate) fn record(&self) -> Record {
        self.inner.lock().record
    }
}
