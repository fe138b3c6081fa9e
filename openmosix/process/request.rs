// SPDX-License-Identifier: GPL-2.0-only

//! The life cycle of a migration request: making it, reserving its target, and recording its end.

use super::{
    error::MigrationError,
    log,
    policy::placing::{
        self,
        report,
        MigrationResult, //
    },
    queue::Pending,
    record::{
        Record,
        Timer, //
    },
    target::Reservation,
    Destination,
    Inner,
    MigrationRequest,
    Process, //
};
use crate::{
    limits,
    sys::{
        task, trace,
        wait::{
            ignore_timeout,
            Deadline,
            Wait, //
        },
    },
    wire::id::NodeId, //
};
use kernel::{
    prelude::*,
    sync::SpinLockGuard,
    task::Task, //
};

/// The shortest cooldown, in milliseconds, after a return that was not requested.
const MIN_COOLDOWN_MS: u64 = 100;

impl Inner {
    /// Queues a request. Returns false if it waits behind another one.
    pub(super) fn enqueue(&mut self, request: MigrationRequest, exec_id: u64) -> bool {
        self.exec_id = exec_id;
        // A user's request is not a duplicate of the balancer's, even for the same node.
        self.requests.set(request, self.placing.decision.is_some())
    }

    /// Publishes the final record of a migration. The event is logged under the process's lock, so
    /// it exists as soon as `/proc/PID/migration` shows the outcome.
    fn conclude(&mut self, leader: &Task, record: Record) {
        self.record = record;
        log::event(leader, &record);
    }

    /// Concludes a migration that has reserved its target, if the process can no longer begin it.
    pub(super) fn conclude_if_exited(&mut self, leader: &Task) {
        if let (Pending::Ready(_, Some(reservation)), true) =
            (&self.requests.pending, self.placing.exited)
        {
            let timer = reservation.timer.clone();
            self.conclude(leader, timer.failed(MigrationError::Exited));
        }
    }

    fn start_timer(&mut self, to: Destination) -> Timer {
        self.epoch = self.epoch.wrapping_add(1);
        Timer::start(self.epoch, self.node, to.number())
    }

    /// Ends `request`, the one that the latest migration has carried out, if there was one.
    fn finish(
        &mut self,
        request: Option<MigrationRequest>,
        result: MigrationResult,
    ) -> placing::Report {
        // A process that returns of its own accord keeps its requests, the balancer's too.
        let decision = self.placing.decision.take_if(|_| request.is_some());
        self.placing.finish(request, decision, self.node, result)
    }
}

impl Process {
    /// Locks the requests. Also returns whether `execve()` has been called since the latest one.
    fn lock_requests(&self) -> (SpinLockGuard<'_, Inner>, bool) {
        let exec_id = task::exec_id(&self.leader());
        let inner = self.inner.lock();
        let has_execed = inner.exec_id != exec_id;
        (inner, has_execed)
    }

    /// Makes a request, which the leader sees at its next return to user mode.
    pub(crate) fn request(&self, request: MigrationRequest) {
        self.enqueue(request, false);
        self.promote_recall();
        self.kick();
    }

    /// Requests the return of a process whose home is this node, unless it is already returning,
    /// or does not fit.
    pub(crate) fn request_return(&self) {
        if self.destination() != Some(Destination::Home) && self.fits_home() {
            self.request(MigrationRequest::HOME);
        }
    }

    /// Makes a request without disturbing the process. If this returns true, the caller must
    /// contact the target and then call [`Self::target_accepted`] or [`Self::target_refused`].
    pub(crate) fn request_with_reservation(&self, request: MigrationRequest) -> bool {
        self.enqueue(request, true)
    }

    fn enqueue(&self, request: MigrationRequest, reserves: bool) -> bool {
        let exec_id = task::exec_id(&self.leader());
        let mut inner = self.inner.lock();
        let withdrawn = inner.withdraw_decision();
        let is_next = inner.enqueue(request, exec_id);
        if is_next && reserves {
            inner.requests.reserve();
        }
        drop(inner);
        report(withdrawn);
        is_next
    }

    /// Prepares a request of the current process to depart, which is carried out before the process
    /// returns to user mode. May sleep for the rest of the first sampling period.
    pub(crate) fn prepare_own_request(&self) {
        self.sharing.conclude_first_period(&self.leader());
        // The process gathers its family itself.
        self.inner.lock().family_sought = true;
    }

    /// Hands the due request back to a worker if the process must wait for a sample of its shared
    /// memory, or for its family. Returns the target, as [`Self::request_with_reservation`] does.
    pub(crate) fn defer_for_family(&self) -> Option<NodeId> {
        self.due_request()?;
        if self.family().is_some() || !self.sharing.delays_departure(&self.leader()) {
            return None;
        }
        let (mut inner, has_execed) = self.lock_requests();
        // If the worker has not succeeded, the attempt to depart reports the reason.
        if core::mem::replace(&mut inner.family_sought, true) {
            return None;
        }
        let to = inner.requests.due(has_execed)?.to.node()?;
        inner
            .requests
            .is_replaceable()
            .then(|| inner.requests.reserve())?;
        Some(to)
    }

    /// Makes the next request ready. Without a reservation the process contacts the target itself.
    pub(crate) fn target_accepted(&self, reservation: Option<KBox<Reservation>>) {
        let leader = self.leader();
        let mut inner = self.inner.lock();
        let unused = inner.requests.accepted(reservation);
        if let Some(reservation) = &unused {
            // The withdrawal of the request has logged its event.
            let timer = reservation.timer.clone();
            inner.record = timer.failed(MigrationError::PrivilegesChanged);
        } else {
            inner.conclude_if_exited(&leader);
        }
        drop(inner);
        self.reserved.wake_all();
        self.cancel(unused);
        self.promote_recall();
        self.kick();
    }

    /// Drops the next request, of which the process has noticed nothing.
    pub(crate) fn target_refused(&self, timer: Timer, error: MigrationError) {
        let leader = self.leader();
        let mut inner = self.inner.lock();
        inner.record = timer.failed(error);
        // The withdrawal of a request has logged its event.
        if !matches!(inner.requests.pending, Pending::Cancelled) {
            log::event(&leader, &inner.record);
        }
        inner.requests.advance();
        let (decision, node) = (inner.placing.decision.take(), inner.node);
        let finished = inner.placing.finish(None, decision, node, Err(error));
        let has_next = inner.requests.next().is_some();
        drop(inner);
        self.reserved.wake_all();
        report(finished);
        if has_next {
            self.kick();
        }
    }

    /// Records that a request has failed before it was queued.
    pub(crate) fn refuse_request(&self, to: Destination, error: MigrationError) {
        let leader = self.leader();
        let mut inner = self.inner.lock();
        let timer = inner.start_timer(to);
        inner.conclude(&leader, timer.failed(error));
    }

    /// Returns whether the request whose target a worker is contacting has been withdrawn.
    pub(super) fn is_request_withdrawn(&self) -> bool {
        matches!(self.inner.lock().requests.pending, Pending::Cancelled)
    }

    /// Waits until no worker is contacting a target for this process. A target takes a second
    /// reservation for a process as the end of the first.
    pub(crate) fn await_reservation(&self) -> Result {
        let deadline = Deadline::ms(limits::ANSWER_MS);
        let is_over = || !self.inner.lock().requests.is_reserving();
        ignore_timeout(self.reserved.wait(Wait::Killable, deadline, is_over))
    }

    /// Releases the reservation of a dropped request, and the family that was gathered for it.
    fn cancel(&self, reservation: Option<KBox<Reservation>>) {
        if reservation.is_some() {
            self.cancel_departure();
        }
    }

    /// Wakes a process that job control has stopped if its next request is to return home.
    ///
    /// The process stops again as soon as it is home. Any other request waits for `SIGCONT`:
    /// carrying it out would let the program run for a moment.
    pub(super) fn wake_stopped_for_recall(&self) {
        if self
            .due_request()
            .is_some_and(|request| request.to == Destination::Home)
        {
            task::unstop(&self.leader());
        }
    }

    /// Lets a recall of a stopped process replace a request that would wait for `SIGCONT`.
    pub(super) fn promote_recall(&self) {
        let leader = self.leader();
        if !task::is_stopped(&leader) {
            return;
        }
        let mut inner = self.inner.lock();
        // The balancer withdraws its own requests.
        if inner.placing.decision.is_some() {
            return;
        }
        let replaced = inner.requests.promote_recall();
        if let Some(reservation) = &replaced {
            let timer = reservation.timer.clone();
            inner.conclude(&leader, timer.failed(MigrationError::Recalled));
        }
        drop(inner);
        self.cancel(replaced);
    }

    /// Drops users' requests other than recalls: the process has gained privileges by `execve()`.
    pub(super) fn revoke_requests(&self) {
        let leader = self.leader();
        let mut inner = self.inner.lock();
        inner.requests.withdraw_queued();
        if inner.placing.decision.is_some() {
            return;
        }
        if let Some((request, reservation)) = inner.requests.withdraw() {
            let timer = inner.start_timer(request.to);
            inner.conclude(&leader, timer.failed(MigrationError::PrivilegesChanged));
            drop(inner);
            self.cancel(reservation);
        }
    }

    /// Drops a request of the balancer that the process has not begun for too long: the balancer
    /// already counts the process at the target.
    pub(super) fn expire_decision(&self) {
        let leader = self.leader();
        let mut inner = self.inner.lock();
        let Pending::Ready(request, reservation) = &inner.requests.pending else {
            return;
        };
        let (to, is_reserved) = (
            request.to,
            reservation.as_ref().is_some_and(|it| it.is_recent()),
        );
        if is_reserved || inner.requests.active.is_some() || !inner.placing.is_late() {
            return;
        }
        let timer = inner.start_timer(to);
        inner.conclude(&leader, timer.failed(MigrationError::Late));
        let (reservation, expired) = (inner.requests.advance(), inner.placing.expire());
        drop(inner);
        self.cancel(reservation);
        report(expired);
    }

    /// Returns the destination of the latest request that has not ended.
    pub(crate) fn destination(&self) -> Option<Destination> {
        let inner = self.inner.lock();
        inner
            .requests
            .latest()
            .or(inner.requests.active)
            .map(|request| request.to)
    }

    /// Returns the request that can begin now.
    pub(crate) fn due_request(&self) -> Option<MigrationRequest> {
        let (inner, has_execed) = self.lock_requests();
        inner.requests.due(has_execed)
    }

    /// Returns the destination of the due request, unless the process already runs there.
    pub(crate) fn due_destination(&self) -> Option<Destination> {
        self.due_request()
            .map(|request| request.to)
            .filter(|to| to.number() != self.node())
    }

    /// Returns the milliseconds for which the family's cooldown defers the due request of a
    /// process that is away. A recall is never deferred.
    pub(crate) fn deferral_ms(&self) -> u32 {
        let family = self
            .family()
            .filter(|_| self.destination() != Some(Destination::Home));
        family.map_or(0, |family| family.cooldown_ms())
    }

    /// Begins the due request if `accepts` its destination, and returns it with its reservation.
    /// [`Self::migrated`], [`Self::failed`] or [`Self::already_there`] must follow.
    pub(crate) fn begin_request(
        &self,
        accepts: impl Fn(Destination) -> bool,
    ) -> Option<(Destination, Option<KBox<Reservation>>)> {
        let (mut inner, has_execed) = self.lock_requests();
        inner
            .requests
            .due(has_execed)
            .filter(|request| accepts(request.to))?;
        inner.family_sought = false;
        let (request, reservation) = inner.requests.begin(has_execed)?;
        Some((request.to, reservation))
    }

    /// Returns whether a request is being carried out.
    pub(crate) fn has_active_request(&self) -> bool {
        self.inner.lock().requests.active.is_some()
    }

    /// Assigns an epoch to a new migration, and starts timing it.
    pub(crate) fn start_timer(&self, to: Destination) -> Timer {
        self.inner.lock().start_timer(to)
    }

    /// Publishes the progress of a migration.
    pub(crate) fn show_progress(&self, timer: &Timer) {
        self.inner.lock().record = timer.record();
    }

    /// Ends the active request, whose destination is where the process runs.
    pub(crate) fn already_there(&self) {
        let mut inner = self.inner.lock();
        let request = inner.requests.active.take();
        let finished = inner.finish(request, Err(MigrationError::AlreadyThere));
        drop(inner);
        report(finished);
    }

    /// Records a failed migration. The process continues where it was.
    pub(crate) fn failed(&self, timer: Timer, error: MigrationError) {
        let (leader, record) = (self.leader(), timer.failed(error));
        let mut inner = self.inner.lock();
        inner.conclude(&leader, record);
        let request = inner.requests.active.take();
        let finished = inner.finish(request, Err(error));
        drop(inner);
        log::migration(&leader, &record);
        report(finished);
    }

    /// Records a completed migration. All files in `/proc` that show it change at once.
    pub(crate) fn migrated(&self, record: Record) {
        let leader = self.leader();
        let mut inner = self.inner.lock();
        inner.node = record.to;
        inner.conclude(&leader, record);
        inner.migrations += 1;
        let recall = (record.to == 0)
            .then(|| inner.requests.returned_home())
            .flatten();
        let request = inner.requests.active.take().or(recall);
        let finished = inner.finish(request, Ok(record.pages));
        drop(inner);
        if record.to == 0 && recall.is_none() {
            self.cool_down(record.total_ms());
        }
        trace::moved(leader.tgid(), record.from, record.to, record.pages);
        log::migration(&leader, &record);
        report(finished);
    }

    /// Lets a process that needed its home run there for as long as the return took.
    pub(crate) fn cool_down(&self, return_ms: u64) {
        self.cooldown.extend(return_ms.max(MIN_COOLDOWN_MS));
    }
}
