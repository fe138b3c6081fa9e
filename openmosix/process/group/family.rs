// SPDX-License-Identifier: GPL-2.0-only

//! Families: processes that share memory, and therefore migrate together.
//!
//! A [`Family`] exists from the start of its departure until it has returned home. All members are
//! always on the same node: on different nodes each would have its own copy of the shared memory.
//! A child inherits the membership, and `execve()` ends it.
//!
//! Locks: `Family::members` (a mutex) is taken before `Process::membership` (a spinlock).
//! `Family::plan` is a leaf mutex.

use super::{
    choose,
    rendezvous::{
        Rendezvous,
        Verdict, //
    },
};
use crate::{
    barrier::{
        Barrier,
        Round,
        RoundKind,
        Vote, //
    },
    process::{
        error::MigrationError,
        policy::cooldown::Cooldown,
        stay::Stay,
        target::{
            Reservation,
            Token, //
        },
        Destination,
        Process, //
    },
    sys::{
        self, crypto,
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        machine::now_ms,
        mm::AddressSpace,
        task,
        wait::{
            fatal_signal_pending,
            Deadline,
            Wait, //
        },
    },
    wire::id::NodeId, //
};
use core::ops::Range;
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        Mutex, //
    },
    task::Task, //
};

/// See the module documentation.
#[pin_data]
pub(crate) struct Family {
    #[pin]
    members: Mutex<Members>,
    /// The coordinators of the members meet here. Only the departure uses [`RoundKind::Quiesce`].
    #[pin]
    barrier: Rendezvous,
    #[pin]
    plan: Mutex<FamilyPlan>,
    /// Defers requests after a migration, for as long as that migration stopped the family.
    cooldown: Cooldown,
    /// Held from fetching shared pages until they are stored, so that an older copy never
    /// overwrites a newer one.
    #[pin]
    pub(crate) writeback: KillableMutex<()>,
}

#[derive(Default)]
struct Members {
    list: KVec<Arc<Process>>,
    /// The members have been summoned, so a new one must be summoned too.
    summoned: bool,
}

/// The state that the members share during one migration.
#[derive(Default)]
struct FamilyPlan {
    to: Option<Destination>,
    /// Lets the target find the objects that other members have already brought.
    token: Token,
    /// The parts of objects that some member transfers.
    claimed: KVec<(u64, Range<u64>)>,
    /// The target's refusal of a member, which all members report.
    refusal: Option<MigrationError>,
}

impl FamilyPlan {
    fn new(to: Option<Destination>) -> Self {
        Self {
            to,
            token: crypto::random(),
            ..Self::default()
        }
    }
}

/// A process's membership in a family.
pub(crate) struct Membership {
    family: Arc<Family>,
    state: MemberState,
    /// The member's reservation at the target of the departure.
    reservation: Option<KBox<Reservation>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MemberState {
    /// The process runs at home, and has not been disturbed yet.
    Listed,
    /// The process must depart when it next returns to user mode.
    Summoned,
    /// The process is departing, or is away.
    Migrating,
}

impl Family {
    fn new(to: Option<Destination>) -> Result<Arc<Self>> {
        let family = pin_init!(Self {
            members <- new_mutex!(Members::default(), "Family::members"),
            barrier <- Rendezvous::new(),
            plan <- new_mutex!(FamilyPlan::new(to), "Family::plan"),
            cooldown: Cooldown::new(),
            writeback <- new_killable_mutex!((), "Family::writeback"),
        });
        Arc::pin_init(family, GFP_KERNEL)
    }

    /// Creates an empty family that is about to depart to `to`.
    pub(crate) fn departing(to: NodeId) -> Result<Arc<Self>> {
        let family = Self::new(Some(Destination::Node(to)))?;
        family
            .barrier
            .update(|barrier| barrier.open(RoundKind::Quiesce));
        Ok(family)
    }

    /// Gives a family to a process that is away and begins to share memory, unless it has one.
    pub(crate) fn found(process: &Arc<Process>) -> Result {
        if process.family().is_some() {
            return Ok(());
        }
        Self::new(None)?.add(process, true)
    }

    /// Adds a process that runs at home, or a child that was created away.
    ///
    /// # Errors
    ///
    /// `EBUSY` if the process belongs to another family.
    pub(crate) fn add(self: &Arc<Self>, process: &Arc<Process>, is_away: bool) -> Result {
        let mut members = self.members.lock();
        members.list.reserve(1, GFP_KERNEL)?;
        let state = match (is_away, members.summoned) {
            (true, _) => MemberState::Migrating,
            (false, true) => MemberState::Summoned,
            (false, false) => MemberState::Listed,
        };
        match &mut *process.membership.lock() {
            Some(its) if Arc::ptr_eq(&its.family, self) => return Ok(()),
            Some(_) => return Err(EBUSY),
            none => {
                *none = Some(Membership {
                    family: self.clone(),
                    state,
                    reservation: None,
                })
            }
        }
        let _ = members.list.push_within_capacity(process.clone());
        self.barrier.update(Barrier::join);
        if state == MemberState::Summoned {
            process.kick();
        }
        Ok(())
    }

    /// Iterates over the members without holding the lock. A member may be skipped if another one
    /// leaves meanwhile.
    pub(crate) fn members(&self) -> impl Iterator<Item = Arc<Process>> + '_ {
        (0..).map_while(|index| self.members.lock().list.get(index).cloned())
    }

    /// Returns the leader thread of each member.
    pub(crate) fn tasks(&self) -> Result<KVec<ARef<Task>>> {
        let members = self.members.lock();
        let mut tasks = KVec::with_capacity(members.list.len(), GFP_KERNEL)?;
        for member in members.list.iter() {
            tasks.push(member.leader(), GFP_KERNEL)?;
        }
        Ok(tasks)
    }

    /// Makes the members depart, except `requester`, which has a request of its own.
    pub(crate) fn summon(&self, requester: &Process) {
        let mut members = self.members.lock();
        members.summoned = true;
        for member in members
            .list
            .iter()
            .filter(|it| !core::ptr::eq(&***it, requester))
        {
            if let Some(membership) = &mut *member.membership.lock() {
                if membership.state == MemberState::Listed {
                    membership.state = MemberState::Summoned;
                }
            }
            member.kick();
        }
    }

    /// Aborts the departure, unless the family has left. Members that have begun to depart remove
    /// themselves; the others are released here.
    pub(crate) fn abort_departure(&self) {
        self.barrier.update(|barrier| {
            if let Some(round) = barrier.current(RoundKind::Quiesce) {
                barrier.abort(round);
            }
        });
        let is_waiting = |it: &mut Membership| {
            core::ptr::eq(&*it.family, self) && it.state != MemberState::Migrating
        };
        for member in self.members() {
            let membership = member.membership.lock().take_if(is_waiting);
            drop(membership);
        }
    }

    /// Returns the recall round in progress, or opens one and kicks all deputies.
    pub(super) fn recall(&self) -> Result<Round> {
        self.barrier.recall(|| self.kick_deputies())
    }

    fn kick_deputies(&self) {
        if self.is_recalled() {
            self.members()
                .for_each(|member| task::kick_threads(&member.leader()));
        }
    }

    /// Returns whether the deputies of all members must stop their guests.
    pub(crate) fn is_recalled(&self) -> bool {
        self.barrier.get().current(RoundKind::Recall).is_some()
    }

    /// Returns the milliseconds for which the family must yet run before it migrates again.
    pub(crate) fn cooldown_ms(&self) -> u32 {
        self.cooldown.remaining_ms()
    }

    /// Returns the secret by which the target of this migration finds the family's objects.
    pub(crate) fn token(&self) -> Token {
        self.plan.lock().token
    }

    /// Returns whether the caller must transfer this byte range of `object`: no other member does.
    pub(crate) fn claim(&self, object: u64, range: Range<u64>) -> Result<bool> {
        let claimed = &mut self.plan.lock().claimed;
        let covers = |(other, part): &(u64, Range<u64>)| {
            *other == object && part.start <= range.start && range.end <= part.end
        };
        if claimed.iter().any(covers) {
            return Ok(false);
        }
        claimed.push((object, range), GFP_KERNEL)?;
        Ok(true)
    }

    /// Records a member's failure if the other members should report it too.
    pub(super) fn note_failure(&self, error: MigrationError) {
        if matches!(error, MigrationError::Refused(_)) {
            self.plan.lock().refusal.get_or_insert(error);
        }
    }
}

/// One member's progress through the rounds of its family's migration.
pub(crate) struct FamilyMove {
    family: Arc<Family>,
    /// The round in which the member arrives next.
    round: Round,
    /// Dropping this aborts the migration. That is required on the way to another node, where a
    /// member may carry memory for the others. A return continues without a member that exits.
    aborts: bool,
    /// The member's first arrival, in milliseconds since boot.
    since_ms: Option<u64>,
}

impl FamilyMove {
    /// Takes part in the recall of `family`.
    pub(super) fn recall(family: Arc<Family>) -> Result<Self> {
        let round = family.recall()?;
        Ok(Self {
            family,
            round,
            aborts: false,
            since_ms: None,
        })
    }

    pub(super) fn family(&self) -> &Family {
        &self.family
    }

    /// Arrives in the next round and waits. Returns the vote if the caller must decide the round.
    fn arrive(&mut self, vote: Vote, deadline: Deadline) -> Result<Verdict, MigrationError> {
        self.since_ms.get_or_insert_with(now_ms);
        let kick = || self.family.kick_deputies();
        let verdict = self
            .family
            .barrier
            .meet(self.round, vote, Wait::Killable, deadline, &kick);
        verdict.map_err(|error| match error {
            error if error == ETIMEDOUT => MigrationError::SHARED,
            error => error.into(),
        })
    }

    /// Returns whether the round has passed. If this member coordinates it, `passes` and `is_last`
    /// are the decision.
    fn decide(&mut self, verdict: Verdict, passes: bool, is_last: bool) -> bool {
        let round = self.round;
        let passed = match verdict {
            Verdict::Decided(passed) => passed,
            Verdict::Coordinate(_) => self.family.barrier.update(|barrier| {
                match passes && !is_last {
                    true => barrier.advance(round),
                    false => barrier.decide(round, passes),
                }
                passes
            }),
        };
        if passed {
            self.round = round.next();
        }
        passed
    }

    fn step(&mut self, deadline: Deadline, is_last: bool) -> Result<(), MigrationError> {
        let verdict = self.arrive(Vote::Anywhere, deadline)?;
        if self.decide(verdict, true, is_last) {
            return Ok(());
        }
        Err(self
            .family
            .plan
            .lock()
            .refusal
            .unwrap_or(MigrationError::SHARED))
    }

    /// Waits until all members have come as far as this one.
    pub(super) fn pass(&mut self, deadline: Deadline) -> Result<(), MigrationError> {
        self.step(deadline, false)
    }

    /// Passes the last round of a migration to another node.
    pub(super) fn commit(&mut self) -> Result<(), MigrationError> {
        self.step(Deadline::NEVER, true)?;
        self.aborts = false;
        let stopped_ms = self
            .since_ms
            .map_or(0, |since_ms| now_ms().saturating_sub(since_ms));
        self.family.cooldown.extend(stopped_ms);
        Ok(())
    }

    /// Passes the first round of a recall, in which the coordinator chooses for all members.
    pub(super) fn choose_destination(
        &mut self,
        vote: Vote,
    ) -> Result<Option<Destination>, MigrationError> {
        let verdict = self.arrive(vote, Deadline::NEVER)?;
        let mut chosen = Ok(None);
        if let Verdict::Coordinate(vote) = verdict {
            chosen = choose(vote, self.family.members().map(|it| it.due_destination()));
            *self.family.plan.lock() = FamilyPlan::new(chosen.unwrap_or(None));
        }
        if !self.decide(verdict, chosen.is_ok(), chosen == Ok(None)) {
            return Err(MigrationError::MemberFailed);
        }
        // The plan cannot change before this member arrives again.
        let to = self.family.plan.lock().to;
        self.aborts = matches!(to, Some(Destination::Node(_)));
        Ok(to)
    }

    /// Passes the last round of a return, whose coordinator calls `fetch_shared`.
    pub(super) fn commit_home(
        &mut self,
        prepared: bool,
        fetch_shared: impl FnOnce(&Family) -> Result,
    ) -> Result<(), MigrationError> {
        let vote = if prepared { Vote::Home } else { Vote::Stay };
        let verdict = self.arrive(vote, Deadline::NEVER)?;
        let mut passes = false;
        if let Verdict::Coordinate(vote) = verdict {
            // A coordinator that resigned may have left claims behind.
            self.family.plan.lock().claimed.clear();
            passes = vote == Vote::Home && fetch_shared(&self.family).is_ok();
            if !passes && fatal_signal_pending() {
                self.family
                    .barrier
                    .update(|barrier| barrier.resign(self.round));
                return Err(MigrationError::Killed);
            }
        }
        self.decide(verdict, passes, true)
            .then_some(())
            .ok_or(MigrationError::MemberFailed)
    }
}

impl Drop for FamilyMove {
    fn drop(&mut self) {
        if self.aborts {
            self.family
                .barrier
                .update(|barrier| barrier.abort(self.round));
        }
    }
}

impl Process {
    /// Returns the family of the process.
    pub(crate) fn family(&self) -> Option<Arc<Family>> {
        self.membership.lock().as_ref().map(|it| it.family.clone())
    }

    /// Begins this process's part in the departure of its family to `to`. If the family has
    /// aborted or goes to another node, the family is dissolved and `None` is returned.
    pub(crate) fn join_departure(&self, to: NodeId) -> Option<FamilyMove> {
        let family = self.family()?;
        let same_target = family.plan.lock().to == Some(Destination::Node(to));
        let round = family.barrier.get().current(RoundKind::Quiesce);
        let Some(round) = round.filter(|_| same_target) else {
            self.abort_departure();
            return None;
        };
        match &mut *self.membership.lock() {
            Some(it) if Arc::ptr_eq(&it.family, &family) => it.state = MemberState::Migrating,
            _ => return None,
        }
        Some(FamilyMove {
            family,
            round,
            aborts: true,
            since_ms: None,
        })
    }

    /// Aborts the departure of the family of a process that runs at home, and leaves the family.
    pub(crate) fn abort_departure(&self) {
        if let Some(family) = self.family() {
            family.abort_departure();
            self.leave(&family);
        }
    }

    /// Aborts the departure that was prepared for a request of this process, which is dropped.
    pub(in crate::process) fn cancel_departure(&self) {
        let family = match &*self.membership.lock() {
            Some(it) if it.state == MemberState::Listed => it.family.clone(),
            _ => return,
        };
        family.abort_departure();
    }

    /// Returns whether the family waits for this process to depart.
    pub(crate) fn is_summoned(&self) -> bool {
        self.membership
            .lock()
            .as_ref()
            .is_some_and(|it| it.state == MemberState::Summoned)
    }

    /// Returns the target and the reservation of the departure that the process must now join.
    pub(crate) fn take_summons(&self) -> Option<(NodeId, Option<KBox<Reservation>>)> {
        let (family, reservation) = match &mut *self.membership.lock() {
            Some(it) if it.state == MemberState::Summoned => {
                it.state = MemberState::Migrating;
                (it.family.clone(), it.reservation.take())
            }
            _ => return None,
        };
        let to = family.plan.lock().to?.node()?;
        Some((to, reservation))
    }

    /// Stores the reservation with which the process will depart with `family`.
    pub(crate) fn reserve_with(&self, family: &Arc<Family>, reservation: KBox<Reservation>) {
        let unused = match &mut *self.membership.lock() {
            Some(it) if Arc::ptr_eq(&it.family, family) => it.reservation.replace(reservation),
            _ => Some(reservation),
        };
        // Closing the connection releases the reservation, and may sleep.
        drop(unused);
    }

    /// Removes the process from its family, if it has one.
    pub(crate) fn leave_family(&self) {
        if let Some(family) = self.family() {
            self.leave(&family);
        }
    }

    /// Removes the process from `family`. It may belong to another one by now.
    fn leave(&self, family: &Arc<Family>) {
        let membership = self
            .membership
            .lock()
            .take_if(|it| Arc::ptr_eq(&it.family, family));
        if membership.is_some() {
            family
                .members
                .lock()
                .list
                .retain(|member| !core::ptr::eq(&**member, self));
            family.barrier.update(Barrier::leave);
        }
    }
}

/// Returns the processes that would have to migrate with the user of `mm`, which comes first.
///
/// # Errors
///
/// The stay reason of one of them.
pub(crate) fn relatives(
    mm: &AddressSpace,
) -> Result<KVec<(ARef<Task>, AddressSpace)>, MigrationError> {
    let members = sys::family::members(mm)?.ok_or(MigrationError::SHARED)?;
    let mut relatives = KVec::with_capacity(members.len(), GFP_KERNEL)?;
    for mm in members {
        // An exiting process is gone soon, and a new one inherits its parent's membership.
        let Some(task) = sys::family::user(&mm) else {
            continue;
        };
        Stay::of(&task, Some(&mm)).without_sharing().check()?;
        relatives.push((task, mm), GFP_KERNEL)?;
    }
    match sys::family::is_family_only(&relatives) {
        Ok(true) => Ok(relatives),
        _ => Err(MigrationError::SHARED),
    }
}
