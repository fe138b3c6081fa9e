// SPDX-License-Identifier: GPL-2.0-only

//! The queue of migration requests of one process.
//!
//! ```text
//!          set                 accepted            begin
//!   None ───────▶ Reserving ─────────────▶ Ready ─────────▶ active ──▶ done
//!                     │ withdraw
//!                     ▼
//!                 Cancelled, until the target has answered
//! ```
//!
//! Once a target has been contacted for the next request, a newer request waits behind it. So a
//! process migrates however often the request changes. Nothing here locks or sleeps; the caller
//! drops returned reservations without a lock.

use super::target::Reservation;
use crate::wire::id::NodeId;
use kernel::prelude::*;

/// A node as seen from the home of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// The home node.
    Home,
    /// Another node.
    Node(NodeId),
}

impl Destination {
    /// Returns the node, unless it is home.
    pub(crate) fn node(self) -> Option<NodeId> {
        match self {
            Self::Home => None,
            Self::Node(node) => Some(node),
        }
    }

    /// Returns the number of the node, or 0 for home.
    pub(crate) fn number(self) -> u16 {
        self.node().map_or(0, NodeId::get)
    }
}

/// A request to migrate a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MigrationRequest {
    /// The destination.
    pub(crate) to: Destination,
    /// The request waits for the next successful `execve()`.
    pub(crate) at_exec: bool,
    /// The balancer leaves the process at the destination: a user has made the request.
    pub(crate) sticky: bool,
}

impl MigrationRequest {
    /// A recall: the process is needed at home now.
    pub(crate) const HOME: Self = Self {
        to: Destination::Home,
        at_exec: false,
        sticky: false,
    };

    pub(super) fn is_recall(self) -> bool {
        self.to == Destination::Home && !self.at_exec
    }
}

/// The state of the next request.
#[derive(Default)]
pub(super) enum Pending {
    #[default]
    None,
    /// A worker is contacting the target, while the process continues to run.
    Reserving(MigrationRequest),
    /// The request was withdrawn while `Reserving`. The target's answer will be dropped.
    Cancelled,
    /// The leader can carry the request out. Without a reservation it contacts the target itself.
    Ready(MigrationRequest, Option<KBox<Reservation>>),
}

/// A request that has left the queue, with its reservation.
pub(super) type Dequeued = (MigrationRequest, Option<KBox<Reservation>>);

/// See the module documentation.
#[derive(Default)]
pub(super) struct RequestQueue {
    /// The request that is being carried out. A new request never interrupts it.
    pub(super) active: Option<MigrationRequest>,
    pub(super) pending: Pending,
    /// The request that waits behind `pending`.
    queued: Option<MigrationRequest>,
}

impl RequestQueue {
    /// Returns the next request, unless it was withdrawn.
    pub(super) fn next(&self) -> Option<MigrationRequest> {
        match self.pending {
            Pending::Reserving(request) | Pending::Ready(request, _) => Some(request),
            Pending::None | Pending::Cancelled => None,
        }
    }

    /// Returns the latest request that has not begun.
    pub(super) fn latest(&self) -> Option<MigrationRequest> {
        self.queued.or(self.next())
    }

    /// Returns whether a worker is contacting a target.
    pub(super) fn is_reserving(&self) -> bool {
        matches!(self.pending, Pending::Reserving(_) | Pending::Cancelled)
    }

    /// Returns whether the next request can be replaced, because no target knows of it.
    pub(super) fn is_replaceable(&self) -> bool {
        matches!(self.pending, Pending::None | Pending::Ready(_, None))
    }

    /// Returns the request that can begin now. `has_execed` says whether the process has called
    /// `execve()` since the request was made.
    pub(super) fn due(&self, has_execed: bool) -> Option<MigrationRequest> {
        match self.pending {
            Pending::Ready(request, _) if !request.at_exec || has_execed => Some(request),
            _ => None,
        }
    }

    /// Adds a request. Returns false if it waits behind the next one; a duplicate of that one is
    /// dropped unless `keeps_duplicate`.
    pub(super) fn set(&mut self, request: MigrationRequest, keeps_duplicate: bool) -> bool {
        if !self.is_replaceable() {
            self.queued = (keeps_duplicate || self.next() != Some(request)).then_some(request);
            return false;
        }
        self.pending = Pending::Ready(request, None);
        self.queued = None;
        true
    }

    /// Records that a worker contacts the target of the next request.
    pub(super) fn reserve(&mut self) {
        if let Some(request) = self.next() {
            self.pending = Pending::Reserving(request);
        }
    }

    /// Makes the next request ready. Returns the reservation if the request was withdrawn.
    pub(super) fn accepted(
        &mut self,
        reservation: Option<KBox<Reservation>>,
    ) -> Option<KBox<Reservation>> {
        let Pending::Reserving(request) = self.pending else {
            self.advance();
            return reservation;
        };
        self.pending = Pending::Ready(request, reservation);
        None
    }

    /// Replaces the next request with the queued one, and returns the former's reservation.
    pub(super) fn advance(&mut self) -> Option<KBox<Reservation>> {
        let next = self
            .queued
            .take()
            .map_or(Pending::None, |it| Pending::Ready(it, None));
        match core::mem::replace(&mut self.pending, next) {
            Pending::Ready(_, reservation) => reservation,
            _ => None,
        }
    }

    /// Makes the next request active, if it is due.
    pub(super) fn begin(&mut self, has_execed: bool) -> Option<Dequeued> {
        let request = self.due(has_execed)?;
        self.active = Some(request);
        Some((request, self.advance()))
    }

    /// Lets a queued recall replace the next request, and returns that request's reservation.
    pub(super) fn promote_recall(&mut self) -> Option<KBox<Reservation>> {
        let promotes = !self.is_reserving() && self.queued.is_some_and(MigrationRequest::is_recall);
        promotes.then(|| self.advance())?
    }

    /// Withdraws the queued request, unless it is a recall.
    pub(super) fn withdraw_queued(&mut self) {
        self.queued = self.queued.filter(|request| request.is_recall());
    }

    /// Withdraws the next request, unless it is a recall.
    pub(super) fn withdraw(&mut self) -> Option<Dequeued> {
        let request = self.next().filter(|request| !request.is_recall())?;
        if self.is_reserving() {
            self.pending = Pending::Cancelled;
            return Some((request, None));
        }
        Some((request, self.advance()))
    }

    /// Removes the next request if the return of the process has fulfilled it.
    pub(super) fn returned_home(&mut self) -> Option<MigrationRequest> {
        match self.pending {
            Pending::Ready(request, None) if request.is_recall() => {
                self.advance();
                Some(request)
            }
            _ => None,
        }
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_process_queue)]
mod tests {
    use super::*;

    fn to(node: u16) -> Result<MigrationRequest> {
        Ok(MigrationRequest {
            to: Destination::Node(NodeId::new(node).ok_or(EINVAL)?),
            at_exec: false,
            sticky: true,
        })
    }

    #[test]
    fn a_request_waits_for_the_target_of_the_one_before() -> Result {
        let mut queue = RequestQueue::default();
        assert!(queue.set(to(2)?, false));
        queue.reserve();
        assert!(queue.due(false).is_none());
        assert!(!queue.set(to(3)?, false));
        assert_eq!(queue.latest(), Some(to(3)?));
        assert!(queue.accepted(None).is_none());
        assert_eq!(queue.begin(false).map(|(request, _)| request), Some(to(2)?));
        assert_eq!(queue.active, Some(to(2)?));
        assert_eq!(queue.due(false), Some(to(3)?));
        Ok(())
    }

    #[test]
    fn the_same_request_is_not_repeated() -> Result {
        let mut queue = RequestQueue::default();
        queue.set(to(2)?, false);
        queue.reserve();
        queue.set(to(3)?, false);
        queue.set(to(2)?, false);
        queue.accepted(None);
        queue.begin(false);
        assert!(queue.next().is_none());
        Ok(())
    }

    #[test]
    fn a_withdrawn_request_is_not_carried_out() -> Result {
        let mut queue = RequestQueue::default();
        queue.set(to(2)?, false);
        queue.reserve();
        assert_eq!(queue.withdraw().map(|(request, _)| request), Some(to(2)?));
        assert!(queue.is_reserving());
        assert!(!queue.set(MigrationRequest::HOME, false));
        queue.accepted(None);
        assert_eq!(queue.due(false), Some(MigrationRequest::HOME));
        assert!(queue.withdraw().is_none());
        assert_eq!(queue.returned_home(), Some(MigrationRequest::HOME));
        assert!(queue.next().is_none());
        Ok(())
    }

    #[test]
    fn a_promoted_recall_can_be_replaced() -> Result {
        let mut queue = RequestQueue::default();
        queue.set(to(2)?, false);
        queue.reserve();
        queue.set(MigrationRequest::HOME, false);
        queue.promote_recall();
        assert!(queue.is_reserving());
        queue.accepted(None);
        queue.promote_recall();
        assert_eq!(queue.due(false), Some(MigrationRequest::HOME));
        assert!(queue.set(to(3)?, false));
        Ok(())
    }

    #[test]
    fn a_request_for_the_next_program_waits_for_it() -> Result {
        let mut queue = RequestQueue::default();
        let request = MigrationRequest {
            at_exec: true,
            ..to(2)?
        };
        queue.set(request, false);
        assert!(queue.begin(false).is_none());
        assert!(queue.begin(true).is_some());
        Ok(())
    }
}
