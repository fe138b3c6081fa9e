// SPDX-License-Identifier: GPL-2.0-only

//! Where a process was told to go, and how far it has come with that.
//!
//! ```text
//!            set            asks its target              may be carried out          is carried out
//!   None ──────────▶ Asking ────────────────▶ Ready ───────────────────────▶ moving ─────────────▶ None
//!                      │ withdrawn                                              ▲
//!                      ▼                                                        │
//!                  Cancelled, until the target has answered     queued ─────────┘ comes next
//! ```
//!
//! Nothing here locks or sleeps.

use super::target::Reservation;
use crate::wire::id::NodeId;
use kernel::prelude::*;

/// A place to compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// The home node.
    Home,
    /// Another node.
    Node(NodeId),
}

impl Destination {
    /// Returns the number of the node, 0 for home.
    pub(super) fn number(self) -> u16 {
        match self {
            Self::Home => 0,
            Self::Node(node) => node.get(),
        }
    }
}

/// An order to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Order {
    /// Where to.
    pub(crate) to: Destination,
    /// Whether it is to be carried out after the next successful `execve()`, and not now.
    pub(crate) at_exec: bool,
    /// Whether the process stays there until somebody says otherwise: the order of a person, not of the balancer.
    pub(crate) stands: bool,
}

impl Order {
    /// Home, now, because the process is needed there.
    pub(crate) const HOME: Self = Self {
        to: Destination::Home,
        at_exec: false,
        stands: false,
    };

    pub(super) fn is_home(self) -> bool {
        self.to == Destination::Home && !self.at_exec
    }
}

/// The order that is to be carried out next.
#[derive(Default)]
pub(super) enum Pending {
    /// There is none.
    #[default]
    None,
    /// The target is being asked; the process goes on meanwhile.
    Asking(Order),
    /// The target is being asked, and the order was withdrawn: the answer will be dropped.
    Cancelled,
    /// The task carries the order out on its way to user mode. The target has agreed, or the process asks it itself.
    Ready(Order, Option<KBox<Reservation>>),
}

/// The orders of one process.
#[derive(Default)]
pub(super) struct Orders {
    /// The order that is being carried out. A new order never interrupts it.
    pub(super) moving: Option<Order>,
    /// The order that comes next.
    pub(super) pending: Pending,
    /// The order that came after the target of `pending` had been asked.
    queued: Option<Order>,
}

impl Orders {
    /// Returns the order that comes next, unless it was withdrawn.
    pub(super) fn next(&self) -> Option<Order> {
        match self.pending {
            Pending::Asking(order) | Pending::Ready(order, _) => Some(order),
            Pending::None | Pending::Cancelled => None,
        }
    }

    /// Returns the latest order that is not over.
    pub(super) fn latest(&self) -> Option<Order> {
        self.queued.or(self.next())
    }

    /// Whether the target of the next order is being asked.
    pub(super) fn is_asking(&self) -> bool {
        matches!(self.pending, Pending::Asking(_) | Pending::Cancelled)
    }

    /// Whether the next order can still be replaced or taken back without its target noticing.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.pending, Pending::None | Pending::Ready(_, None))
    }

    /// Returns the order that the task can carry out now; `has_execed` says whether it runs another program than when the
    /// order was given.
    pub(super) fn due(&self, has_execed: bool) -> Option<Order> {
        match self.pending {
            Pending::Ready(order, _) if !order.at_exec || has_execed => Some(order),
            _ => None,
        }
    }

    /// Sets the next order. If the target of the one before was asked, the new order waits behind that; returns false
    /// then. `replaces` says that the new order counts even if it names the same place.
    pub(super) fn set(&mut self, order: Order, replaces: bool) -> bool {
        if !self.is_open() {
            self.queued = (replaces || self.next() != Some(order)).then_some(order);
            return false;
        }
        self.pending = Pending::Ready(order, None);
        self.queued = None;
        true
    }

    /// The target of the next order is being asked from now on.
    pub(super) fn ask(&mut self) {
        if let Some(order) = self.next() {
            self.pending = Pending::Asking(order);
        }
    }

    /// The target of the order that could be carried out now has to be asked first, if it was not. Returns it.
    pub(super) fn ask_first(&mut self, has_execed: bool) -> Option<Order> {
        let order = self.due(has_execed)?;
        if !matches!(self.pending, Pending::Ready(_, None)) {
            return None;
        }
        self.pending = Pending::Asking(order);
        Some(order)
    }

    /// The target has answered: the order can be carried out. Returns the reservation if the order was withdrawn.
    pub(super) fn accepted(
        &mut self,
        reservation: Option<KBox<Reservation>>,
    ) -> Option<KBox<Reservation>> {
        match self.pending {
            Pending::Asking(order) => {
                self.pending = Pending::Ready(order, reservation);
                None
            }
            _ => {
                self.advance();
                reservation
            }
        }
    }

    /// Drops the next order, and goes on with the one behind it. Returns the reservation, which the caller has to drop
    /// without a lock.
    pub(super) fn advance(&mut self) -> Option<KBox<Reservation>> {
        let next = match self.queued.take() {
            Some(order) => Pending::Ready(order, None),
            None => Pending::None,
        };
        match core::mem::replace(&mut self.pending, next) {
            Pending::Ready(_, reservation) => reservation,
            _ => None,
        }
    }

    /// Begins to carry out the next order, if that can be done now.
    pub(super) fn begin(&mut self, has_execed: bool) -> Option<(Order, Option<KBox<Reservation>>)> {
        let order = self.due(has_execed)?;
        let reservation = self.advance();
        self.moving = Some(order);
        Some((order, reservation))
    }

    /// Lets a queued recall replace the order before it, and returns that order's reservation.
    pub(super) fn promote_recall(&mut self) -> Option<KBox<Reservation>> {
        let is_due = !self.is_asking() && self.queued.is_some_and(Order::is_home);
        is_due.then(|| self.advance())?
    }

    /// Withdraws the order behind the next one, unless it just leads home.
    pub(super) fn withdraw_queued(&mut self) {
        self.queued = self.queued.filter(|order| order.is_home());
    }

    /// Withdraws the next order, unless it just leads home, and returns it with its reservation.
    pub(super) fn withdraw(&mut self) -> Option<(Order, Option<KBox<Reservation>>)> {
        let order = self.next().filter(|order| !order.is_home())?;
        if self.is_asking() {
            self.pending = Pending::Cancelled;
            return Some((order, None));
        }
        Some((order, self.advance()))
    }

    /// The process is home: an order to come home is over.
    pub(super) fn came_home(&mut self) -> Option<Order> {
        match self.pending {
            Pending::Ready(order, None) if order.is_home() => {
                self.advance();
                Some(order)
            }
            _ => None,
        }
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_process_orders)]
mod tests {
    use super::*;

    fn to(node: u16) -> Result<Order> {
        Ok(Order {
            to: Destination::Node(NodeId::new(node).ok_or(EINVAL)?),
            at_exec: false,
            stands: true,
        })
    }

    #[test]
    fn an_order_waits_for_the_target_of_the_one_before() -> Result {
        let mut orders = Orders::default();
        assert!(orders.set(to(2)?, false));
        orders.ask();
        assert!(orders.due(false).is_none());
        assert!(!orders.set(to(3)?, false));
        assert_eq!(orders.latest(), Some(to(3)?));
        assert!(orders.accepted(None).is_none());
        assert_eq!(orders.begin(false).map(|(order, _)| order), Some(to(2)?));
        assert_eq!(orders.moving, Some(to(2)?));
        assert_eq!(orders.due(false), Some(to(3)?));
        Ok(())
    }

    #[test]
    fn the_same_order_is_not_repeated() -> Result {
        let mut orders = Orders::default();
        orders.set(to(2)?, false);
        orders.ask();
        orders.set(to(3)?, false);
        orders.set(to(2)?, false);
        orders.accepted(None);
        orders.begin(false);
        assert!(orders.next().is_none());
        Ok(())
    }

    #[test]
    fn a_withdrawn_order_is_not_carried_out() -> Result {
        let mut orders = Orders::default();
        orders.set(to(2)?, false);
        orders.ask();
        assert_eq!(orders.withdraw().map(|(order, _)| order), Some(to(2)?));
        assert!(orders.is_asking());
        assert!(!orders.set(Order::HOME, false));
        orders.accepted(None);
        assert_eq!(orders.due(false), Some(Order::HOME));
        assert!(orders.withdraw().is_none());
        assert_eq!(orders.came_home(), Some(Order::HOME));
        assert!(orders.next().is_none());
        Ok(())
    }

    #[test]
    fn a_promoted_recall_can_be_replaced() -> Result {
        let mut orders = Orders::default();
        orders.set(to(2)?, false);
        orders.ask();
        orders.set(Order::HOME, false);
        orders.promote_recall();
        assert!(orders.is_asking());
        orders.accepted(None);
        orders.promote_recall();
        assert_eq!(orders.due(false), Some(Order::HOME));
        assert!(orders.set(to(3)?, false));
        Ok(())
    }

    #[test]
    fn an_order_for_the_next_program_waits_for_it() -> Result {
        let mut orders = Orders::default();
        let order = Order {
            at_exec: true,
            ..to(2)?
        };
        orders.set(order, false);
        assert!(orders.begin(false).is_none());
        assert!(orders.begin(true).is_some());
        Ok(())
    }
}
