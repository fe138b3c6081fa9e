// SPDX-License-Identifier: GPL-2.0-only

//! Processes that share memory, and move together: a family.
//!
//! There is one as long as its members are away, or on their way there. They leave home in [`Steps`], each in its own task;
//! whoever comes home calls the others. Children that are born away belong to it, and who begins another program does not
//! any more.
//!
//! Locks: `Family::members`, under which memory may be waited for, and that of a process's bond, a spinlock, are leaves.

use super::{
    halt::Homecoming,
    standstill::Standstill,
    stay::Stay,
    steps::Steps,
    target::{
        words,
        Failure,
        Reservation,
        Token, //
    },
    Destination,
    Process, //
};
use crate::{
    balance::admission::Offer,
    sys::{
        self,
        crypto,
        killable_mutex::{
            new_gate,
            KillableMutex, //
        },
        machine::now_ms,
        mm::AddressSpace,
        task,
        wait::{
            Deadline,
            Wait,
            WaitQueue, //
        }, //
    },
    wire::id::NodeId, //
};
use core::sync::atomic::{
    AtomicU64,
    Ordering, //
};
use kernel::{
    new_mutex,
    new_spinlock,
    prelude::*,
    static_lock_class,
    sync::{
        aref::ARef,
        Arc,
        Mutex,
        SpinLock, //
    },
    task::Task, //
};

/// Steps in which they leave: they stand still, they are there, they are given away.
const STEPS: u32 = 3;

/// The most milliseconds for which a family is left to compute where it went, as long as it has stood still for that.
const MOST_REST_MS: u64 = 2_000;

/// See the module.
#[pin_data]
pub(crate) struct Family {
    /// The node to which it goes.
    pub(crate) to: NodeId,
    /// By which its memory is found there.
    pub(crate) token: Token,
    #[pin]
    members: Mutex<Members>,
    #[pin]
    steps: SpinLock<Steps>,
    /// Those who wait for the next step.
    #[pin]
    changes: WaitQueue,
    /// Since when one of them stands, and until when they are left to compute where they went.
    stands_since_ms: AtomicU64,
    rests_until_ms: AtomicU64,
    /// Counts members as that of a process counts threads.
    #[pin]
    standstill: Standstill,
    /// Held from fetching shared pages until they are stored, so that an older copy never
    /// overwrites a newer one.
    #[pin]
    pub(crate) writeback: KillableMutex<()>,
}

struct Members {
    /// The first one stands for all.
    list: KVec<Arc<Process>>,
    /// New ones have to follow the others.
    called: bool,
}

/// A process belongs to a family.
pub(super) struct Bond {
    family: Arc<Family>,
    state: BondState,
    /// The place that it has at their target, if that was asked.
    agreed: Option<KBox<Reservation>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BondState {
    /// It has yet to hear that.
    Gathered,
    /// It has yet to follow the others.
    Called,
    /// It leaves, or is away.
    Goes,
}

impl Family {
    /// A family that will go to a node, without members.
    pub(crate) fn new(to: NodeId) -> Result<Arc<Self>> {
        let members = Members {
            list: KVec::new(),
            called: false,
        };
        Arc::pin_init(
            pin_init!(Self {
                to,
                token: crypto::random(),
                members <- new_mutex!(members, "Family::members"),
                steps <- new_spinlock!(Steps::new(STEPS), "Family::steps"),
                changes <- WaitQueue::new(c"Family::changes", static_lock_class!()),
                stands_since_ms: AtomicU64::new(0),
                rests_until_ms: AtomicU64::new(0),
                standstill <- Standstill::new(),
                writeback <- new_gate!((), "Family::writeback"),
            }),
            GFP_KERNEL,
        )
    }

    /// A process that is at a node comes to share memory there: it is the first of its family, if it has none.
    pub(crate) fn found(process: &Arc<Process>, node: NodeId) -> Result {
        if process.family().is_some() {
            return Ok(());
        }
        Self::new(node)?.bind(process, BondState::Goes)
    }

    /// Adds a process, unless it belongs to this family already. Its children do, too, from then on.
    ///
    /// # Errors
    ///
    /// `EBUSY` if it goes with others.
    pub(crate) fn add(self: &Arc<Self>, process: &Arc<Process>) -> Result {
        self.bind(process, BondState::Gathered)
    }

    fn bind(self: &Arc<Self>, process: &Arc<Process>, state: BondState) -> Result {
        let mut members = self.members.lock();
        members.list.reserve(1, GFP_KERNEL)?;
        {
            let mut bond = process.bond.lock();
            match &*bond {
                Some(bond) if Arc::ptr_eq(&bond.family, self) => return Ok(()),
                Some(_) => return Err(EBUSY),
                None => {}
            }
            *bond = Some(Bond {
                family: self.clone(),
                state: match state {
                    BondState::Gathered if members.called => BondState::Called,
                    state => state,
                },
                agreed: None,
            });
        }
        let _ = members.list.push_within_capacity(process.clone());
        self.standstill.one_more();
        self.steps.lock().joins();
        if members.called && state == BondState::Gathered {
            process.kick();
        }
        Ok(())
    }

    /// Members by number, as long as there are more. One that leaves meanwhile moves others up.
    pub(crate) fn member(&self, number: usize) -> Option<Arc<Process>> {
        self.members.lock().list.get(number).cloned()
    }

    /// A task of each member.
    pub(crate) fn tasks(&self) -> Result<KVec<ARef<Task>>> {
        let members = self.members.lock();
        let mut tasks = KVec::with_capacity(members.list.len(), GFP_KERNEL)?;
        for member in members.list.iter() {
            tasks.push(member.task(), GFP_KERNEL)?;
        }
        Ok(tasks)
    }

    /// The offer for the first one, which stands for all, if the balancer sends it.
    pub(super) fn offer(&self) -> Option<Offer> {
        self.member(0)?.offer()
    }

    /// Makes the other members follow `leader`, which has an order of its own.
    pub(crate) fn call_along(&self, leader: &Process) {
        let mut members = self.members.lock();
        members.called = true;
        let follows = |member: &&Arc<Process>| !core::ptr::eq::<Process>(&***member, leader);
        for member in members.list.iter().filter(follows) {
            if let Some(bond) = &mut *member.bond.lock() {
                bond.state = BondState::Called;
            }
            member.kick();
        }
    }

    /// Those who have yet to leave need not any more.
    fn release(&self) {
        let mut number = 0;
        while let Some(member) = self.member(number) {
            number += 1;
            let waits = |bond: &mut Bond| {
                core::ptr::eq::<Self>(&*bond.family, self) && bond.state != BondState::Goes
            };
            let bond = member.bond.lock().take_if(waits);
            drop(bond);
        }
    }

    /// The current process has taken a step; waits until all have.
    pub(crate) fn step(&self, deadline: Deadline) -> Result<(), Failure> {
        let now_ms = now_ms();
        let order = Ordering::Relaxed;
        let first = self
            .stands_since_ms
            .compare_exchange(0, now_ms, order, order);
        let stood_ms = now_ms.saturating_sub(first.unwrap_or_else(|first| first));
        let rests_ms = stood_ms.min(MOST_REST_MS);
        self.rests_until_ms.store(now_ms + rests_ms, order);
        let step = self.steps.lock().reach();
        self.changes.wake_all();
        let taken = || self.steps.lock().taken(step);
        let waited = self
            .changes
            .wait(Wait::Killable, deadline, || taken().is_some());
        if waited.is_err() {
            self.fail();
        }
        match taken() {
            Some(true) => Ok(()),
            // One of them stays.
            _ => Err(Stay::SHARING),
        }
    }

    /// Returns the milliseconds for which the family must yet run before it migrates again.
    fn rest_ms(&self) -> u32 {
        let until_ms = self.rests_until_ms.load(Ordering::Relaxed);
        u32::try_from(until_ms.saturating_sub(now_ms())).unwrap_or(0)
    }

    /// One of them does not leave: so nobody does, unless they have left.
    pub(crate) fn fail(&self) {
        let has_failed = {
            let mut steps = self.steps.lock();
            steps.fail();
            steps.has_failed()
        };
        if has_failed {
            self.changes.wake_all();
            self.release();
        }
    }

    /// Has all come home, who are away.
    pub(crate) fn call_home(&self) {
        if !self.standstill.is_returning() && self.standstill.begin_return().is_ok() {
            self.call();
        }
    }

    fn call(&self) {
        for number in 0.. {
            let Some(member) = self.member(number) else {
                return;
            };
            task::call_threads(&member.task());
        }
    }

    /// The current process has come home with all but the memory that it shares, or cannot; waits for the others.
    /// [`Self::settle_home`] has to follow if it is the one that settles that.
    pub(crate) fn come_home(&self, whole: bool) -> Result<Homecoming> {
        self.standstill.come_home(whole, || self.call())
    }

    /// Replaces [`Self::settle_home`] for a member that was killed while it settled the return.
    pub(crate) fn resign(&self) {
        self.standstill.resign();
    }

    /// All are home, or go on where they were.
    pub(crate) fn settle_home(&self, home: bool) {
        self.standstill.settle_home(home);
    }
}

impl Process {
    /// The family to which it belongs.
    pub(crate) fn family(&self) -> Option<Arc<Family>> {
        self.bond.lock().as_ref().map(|bond| bond.family.clone())
    }

    /// Returns the family with which the process now leaves home for `to`, unless that has failed.
    ///
    /// A family that was gathered for another node fails here: members on different nodes would each
    /// have their own copy of the shared memory.
    pub(crate) fn gathered(&self, to: NodeId) -> Option<Arc<Family>> {
        let family = self.family()?;
        if family.to != to {
            family.fail();
            self.leave(&family);
            return None;
        }
        if family.steps.lock().has_failed() {
            self.leave(&family);
            return None;
        }
        if let Some(bond) = &mut *self.bond.lock() {
            bond.state = BondState::Goes;
        }
        Some(family)
    }

    /// Fails the departure of the process's family if the process has not been called to follow it.
    pub(super) fn disband_gathered(&self) {
        let family = match &*self.bond.lock() {
            Some(bond) if bond.state == BondState::Gathered => bond.family.clone(),
            _ => return,
        };
        family.fail();
    }

    /// The family that it has yet to follow, and its place there; it does so now.
    pub(crate) fn follow_family(&self) -> Option<(Arc<Family>, Option<KBox<Reservation>>)> {
        match &mut *self.bond.lock() {
            Some(bond) if bond.state == BondState::Called => {
                bond.state = BondState::Goes;
                Some((bond.family.clone(), bond.agreed.take()))
            }
            _ => None,
        }
    }

    /// A node has a place for it when its family goes there.
    pub(crate) fn keep_place(&self, agreed: KBox<Reservation>) {
        let unused = match &mut *self.bond.lock() {
            Some(bond) if bond.family.to == agreed.target.node => bond.agreed.replace(agreed),
            _ => Some(agreed),
        };
        // The node hears of it by the end of the connection.
        drop(unused);
    }

    /// Does a family wait for it?
    pub(crate) fn is_called_along(&self) -> bool {
        let called = |bond: &Bond| bond.state == BondState::Called;
        self.bond.lock().as_ref().is_some_and(called)
    }

    /// Returns the milliseconds for which the family's rest defers the order. A recall never waits.
    pub(super) fn family_rest_ms(&self) -> u32 {
        let deferring = |_: &Arc<Family>| self.destination() != Some(Destination::Home);
        self.family()
            .filter(deferring)
            .map_or(0, |family| family.rest_ms())
    }

    /// Does its family come home?
    pub(super) fn returns_with_family(&self) -> bool {
        self.family()
            .is_some_and(|family| family.standstill.is_returning())
    }

    /// It has no other threads, and shares no memory where it is.
    pub(crate) fn is_lonely(&self) -> bool {
        self.threads() < 2 && self.family().is_none()
    }

    /// A child has its memory, and what that shares. If it is not born away, it has to follow.
    pub(crate) fn shares_family(&self, child: &Arc<Self>, away: bool) -> Result {
        let state = if away {
            BondState::Goes
        } else {
            BondState::Gathered
        };
        self.family()
            .map_or(Ok(()), |family| family.bind(child, state))
    }

    /// It shares no memory any more with its family.
    pub(crate) fn leave_family(&self) {
        if let Some(family) = self.family() {
            self.leave(&family);
        }
    }

    /// The same with that one: it may belong to another one by now.
    pub(crate) fn leave(&self, family: &Arc<Family>) {
        let bond = self
            .bond
            .lock()
            .take_if(|bond| Arc::ptr_eq(&bond.family, family));
        if bond.is_none() {
            return;
        }
        let gone = {
            let mut members = family.members.lock();
            let list = &mut members.list;
            let place = list
                .iter()
                .position(|member| core::ptr::eq::<Self>(&**member, self));
            place.and_then(|place| list.remove(place).ok())
        };
        drop(gone);
        family.standstill.one_less();
        family.steps.lock().ends();
        family.changes.wake_all();
    }
}

/// The processes that would have to go with the one that has that address space, which comes first.
///
/// # Errors
///
/// The reason for which one of them stays.
pub(crate) fn relatives(mm: &AddressSpace) -> Result<KVec<(ARef<Task>, AddressSpace)>, Failure> {
    let members = sys::family::members(mm).map_err(words)?;
    let members = members.ok_or(Stay::SHARING)?;
    let mut relatives =
        KVec::with_capacity(members.len(), GFP_KERNEL).map_err(|error| words(error.into()))?;
    for mm in members {
        // One that ends is gone soon, and one that begins will be known by its parent.
        let Some(task) = sys::family::user(&mm) else {
            continue;
        };
        let stay = Stay::of(&task, Some(&mm)).without_sharing();
        if let Some(reason) = stay.names().next() {
            return Err(reason);
        }
        relatives
            .push_within_capacity((task, mm))
            .map_err(|_| Stay::SHARING)?;
    }
    match sys::family::are_theirs(&relatives) {
        Ok(true) => Ok(relatives),
        _ => Err(Stay::SHARING),
    }
}
