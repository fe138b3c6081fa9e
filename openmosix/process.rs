// SPDX-License-Identifier: GPL-2.0-only

//! The knowledge that openMosix has of a process.
//!
//! There is one [`Process`] for each that was ever asked to move, that has used so much that somebody looks at it, whose
//! owner has said something about where it may be, or that is a guest: the orders it got, the record of its moves, and
//! [what places it](placing). All its threads know it, and each has a [`ThreadState`](thread::ThreadState) of its own. One of them
//! carries out what others only order. Which half of a process a task is, is told by [`crate::migrate::task_state`].
//!
//! Locks: `Process::inner`, a spinlock under which nothing sleeps. See
//! Documentation/openmosix/internals/locking.rst.

pub(crate) mod clock;
pub(crate) mod family;
pub(crate) mod halt;
pub(crate) mod history;
pub(crate) mod log;
mod orders;
pub(crate) mod party;
pub(crate) mod placing;
pub(crate) mod record;
mod rejoin;
pub(crate) mod restart;
pub(crate) mod rules;
mod sharing;
pub(crate) mod standstill;
pub(crate) mod stay;
mod steps;
pub(crate) mod target;
pub(crate) mod thread;
mod timeout;
mod usage;
mod vfork;

use crate::{
    sys::{
        self,
        trace, //
    },
    wire::id::NodeId, //
};
use core::sync::atomic::{
    AtomicBool,
    AtomicU32,
    Ordering, //
};
use family::Bond;
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        SpinLock, //
    },
    task::Task, //
};
pub(crate) use orders::{
    Destination,
    Order, //
};
use orders::{
    Orders,
    Pending, //
};
use placing::{
    report,
    MoveEnd,
    Placing,
    Sent,
    Talk, //
};
use record::{
    Record,
    Timer, //
};
use sharing::Sharing;
use standstill::Standstill;
use target::Reservation;
use vfork::Vfork;

/// Why an order is forgotten: who gave it could not give it now.
const OTHER_PRIVILEGES: &str = "the program has other privileges";

/// Why what the balancer has ordered is taken back: it is stopped, frozen, or in a call that nothing disturbs.
const LATE: &str = "the process is stopped, or busy";

/// Why the order of a stopped process is dropped.
const RECALLED: &str = "the process was recalled";

/// An order to be carried out now: where it goes, and the node that has agreed to take it, if one was asked.
pub(crate) type Due = (Destination, Option<KBox<Reservation>>);

struct Inner {
    orders: Orders,
    /// The program, counted by `execve()`s, that ran when the last order was given.
    exec_id: u64,
    /// Where the user part is: a node, 0 at home.
    node: u16,
    record: Record,
    moves: u64,
    epoch: u32,
    placing: Placing,
}

impl Inner {
    /// Returns the order that can be carried out at this number of `execve()`s.
    fn due(&self, exec_id: u64) -> Option<Order> {
        self.orders.due(self.exec_id != exec_id)
    }

    /// Takes the balancer's part in an order that is over, if the balancer gave it. A process that comes home by itself
    /// still has its orders.
    fn sent_with(&mut self, order: Option<Order>) -> Option<Sent> {
        self.placing.sent.take_if(|_| order.is_some())
    }

    /// Notes why an order is not carried out.
    fn note_failure(&mut self, order: Order, reason: &'static str) {
        self.epoch = self.epoch.wrapping_add(1);
        self.record = Timer::start(self.epoch, self.node, order.to.number()).failed(reason);
    }

    /// Withdraws what somebody has ordered, unless that is to come home. The caller drops the reservation without a lock.
    fn forget_orders(&mut self) -> Option<KBox<Reservation>> {
        self.orders.withdraw_queued();
        if self.placing.sent.is_some() {
            // Only the balancer has given the next order.
            return None;
        }
        let (order, reservation) = self.orders.withdraw()?;
        self.note_failure(order, OTHER_PRIVILEGES);
        reservation
    }

    /// Takes back an order of the balancer that the process has not begun for long. The caller drops the reservation
    /// without a lock.
    fn give_up(&mut self) -> Option<(Sent, Option<KBox<Reservation>>)> {
        let Pending::Ready(order, reservation) = &self.orders.pending else {
            return None;
        };
        let order = *order;
        let awaited = reservation.as_ref().is_some_and(|it| it.is_recent());
        if awaited || self.orders.moving.is_some() || !self.placing.is_late() {
            return None;
        }
        self.note_failure(order, LATE);
        let reservation = self.orders.advance();
        Some((self.placing.give_up(LATE)?, reservation))
    }

    /// Takes an order. Returns false if it has to wait for the target of another one.
    fn set_order(&mut self, order: Order, exec_id: u64) -> bool {
        self.exec_id = exec_id;
        // The owner's order has another meaning than that of the balancer, though it names the same place.
        self.orders.set(order, self.placing.sent.is_some())
    }
}

/// See the module.
#[pin_data]
pub(crate) struct Process {
    talk: Talk,
    kicked: AtomicBool,
    /// Threads that are to wait for a futex again before others go on.
    rejoining: AtomicU32,
    sharing: Sharing,
    /// An order has waited for others who have to come along.
    awaits_others: AtomicBool,
    /// The thread that stands for it: its first one, or another one when that has ended.
    #[pin]
    standing: SpinLock<ARef<Task>>,
    #[pin]
    standstill: Standstill,
    #[pin]
    vfork: Vfork,
    /// The family to which it belongs.
    #[pin]
    bond: SpinLock<Option<Bond>>,
    #[pin]
    inner: SpinLock<Inner>,
}

impl Process {
    /// A process that so far has done nothing.
    pub(crate) fn new(standing: ARef<Task>) -> Result<Arc<Self>> {
        let process = pin_init!(Self {
            talk: Talk::default(),
            kicked: AtomicBool::new(false),
            rejoining: AtomicU32::new(0),
            sharing: Sharing::new(),
            awaits_others: AtomicBool::new(false),
            standing <- new_spinlock!(standing, "Process::standing"),
            standstill <- Standstill::new(),
            vfork <- Vfork::new(),
            bond <- new_spinlock!(None, "Process::bond"),
            inner <- new_spinlock!(Inner {
                orders: Orders::default(),
                exec_id: 0,
                node: 0,
                record: Record::default(),
                moves: 0,
                epoch: 0,
                placing: Placing::new(),
            }),
        });
        Arc::pin_init(process, GFP_KERNEL)
    }

    /// The thread that stands for it on this node.
    pub(crate) fn task(&self) -> ARef<Task> {
        self.standing.lock().clone()
    }

    /// The current task, one of its threads, has ended.
    pub(crate) fn left(&self) {
        loop {
            let Some(standing) = sys::task::live_thread(&self.task()) else {
                return self.ended();
            };
            if !sys::task::is_current(&self.task()) {
                return;
            }
            let ends = sys::task::is_ending(&standing);
            let before = core::mem::replace(&mut *self.standing.lock(), standing);
            drop(before);
            if !ends {
                break;
            }
        }
        // The orders are the other one's business, at once: a later kick would have been for the one that has ended.
        self.forget_scheduled_kick();
        if self.destination().is_some() {
            self.rests_no_more();
            self.kick();
        }
    }

    /// Makes the task look at its orders.
    fn kick(&self) {
        self.kicked.store(true, Ordering::Relaxed);
        sys::task::kick(&self.task());
        self.wake_stopped_for_recall();
    }

    /// Wakes a process that job control has stopped if its next order is to return home.
    ///
    /// The process stops again as soon as it is home. Any other order waits for `SIGCONT`: carrying it out would let the
    /// program run for a moment.
    fn wake_stopped_for_recall(&self) {
        let exec_id = sys::task::exec_id(&self.task());
        let due = self.inner.lock().due(exec_id);
        if due.is_some_and(|order| order.to == Destination::Home) {
            sys::task::unstop(&self.task());
        }
    }

    /// Lets a recall of a stopped process replace an order that would wait for `SIGCONT`. May sleep.
    fn promote_recall(&self) {
        if !sys::task::is_stopped(&self.task()) {
            return;
        }
        let mut inner = self.inner.lock();
        // The balancer withdraws its own orders.
        if inner.placing.sent.is_some() {
            return;
        }
        let replaced = inner.orders.promote_recall();
        if let Some(reservation) = &replaced {
            inner.record = reservation.timer.clone().failed(RECALLED);
        }
        drop(inner);
        self.cancel(replaced);
    }

    /// Releases the reservation of a dropped order, and the family that was gathered for it. May sleep.
    fn cancel(&self, reservation: Option<KBox<Reservation>>) {
        // Dropping the reservation closes its connection, which tells the target.
        if reservation.is_some() {
            self.disband_gathered();
        }
    }

    /// Has it ever been kicked? Otherwise it has only been looked at, and nothing of it may change.
    pub(crate) fn was_kicked(&self) -> bool {
        self.kicked.load(Ordering::Relaxed)
    }

    /// Sets an order. The task notices at its next return to user mode.
    pub(crate) fn set_order(&self, order: Order) {
        let exec_id = sys::task::exec_id(&self.task());
        let recalled = {
            let mut inner = self.inner.lock();
            let recalled = inner.recall();
            inner.set_order(order, exec_id);
            recalled
        };
        report(recalled);
        self.promote_recall();
        self.kick();
    }

    /// Sets an order whose target has to be asked first; the task notices nothing yet. Returns true if the caller has to
    /// ask the target now, and to call [`Self::target_accepted`] or [`Self::target_refused`]. Otherwise another target is
    /// being asked, and this order comes next.
    pub(crate) fn reserve_target(&self, order: Order) -> bool {
        let exec_id = sys::task::exec_id(&self.task());
        let (recalled, asks) = {
            let mut inner = self.inner.lock();
            let recalled = inner.recall();
            let asks = inner.set_order(order, exec_id);
            if asks {
                inner.orders.ask();
            }
            (recalled, asks)
        };
        report(recalled);
        asks
    }

    /// Lets an order wait until a worker has called those along without whom the process cannot leave home; returns where it
    /// goes. The caller has to begin that, as after [`Self::reserve_target`]. The worker also waits
    /// until it is known whether the process uses its shared memory.
    pub(crate) fn await_others(&self) -> Option<NodeId> {
        if !self.has_order() || self.family().is_some() {
            return None;
        }
        if !self.is_sampling() && !self.uses_familys() {
            return None;
        }
        // If that did not come to pass, the attempt tells why.
        if self.awaits_others.swap(true, Ordering::Relaxed) {
            return None;
        }
        let exec_id = sys::task::exec_id(&self.task());
        let mut inner = self.inner.lock();
        let has_execed = inner.exec_id != exec_id;
        let Destination::Node(to) = inner.orders.due(has_execed)?.to else {
            return None;
        };
        inner.orders.ask_first(has_execed).map(|_| to)
    }

    /// The order can be carried out now: its target has agreed, or the process asks it itself.
    pub(crate) fn target_accepted(&self, reservation: Option<KBox<Reservation>>) {
        let unwanted = {
            let mut inner = self.inner.lock();
            let unwanted = inner.orders.accepted(reservation);
            if let Some(reservation) = &unwanted {
                inner.record = reservation.timer.clone().failed(OTHER_PRIVILEGES);
            }
            unwanted
        };
        self.cancel(unwanted);
        self.promote_recall();
        self.kick();
    }

    /// Takes back an order of the balancer that the process has not begun for long: the balancer counts with it.
    fn give_up(&self) {
        let given_up = self.inner.lock().give_up();
        if let Some((sent, reservation)) = given_up {
            self.cancel(reservation);
            report(Some((sent, MoveEnd::Withdrawn)));
        }
    }

    /// The target of the order does not take the process, which never noticed.
    pub(crate) fn target_refused(&self, record: Record) {
        let (goes_on, over) = {
            let mut inner = self.inner.lock();
            inner.orders.advance();
            inner.record = record;
            let (sent, failure) = (inner.placing.sent.take(), record.reason.or(Some("failed")));
            let over = placing::over(&mut inner, None, sent, 0, failure);
            (inner.orders.next().is_some(), over)
        };
        report(over);
        if goes_on {
            self.kick();
        }
    }

    /// Returns where it was told to go, until it is there or that has failed.
    pub(crate) fn destination(&self) -> Option<Destination> {
        let inner = self.inner.lock();
        let order = inner.orders.latest().or(inner.orders.moving);
        order.map(|order| order.to)
    }

    /// Whether there is an order to carry out now.
    pub(crate) fn has_order(&self) -> bool {
        let exec_id = sys::task::exec_id(&self.task());
        self.inner.lock().due(exec_id).is_some()
    }

    /// Whether the current thread has something to do about where the process is: it stands for all and there is an order, or
    /// all come home.
    pub(crate) fn is_called(&self) -> bool {
        let has_to_go = || self.has_order() && self.family_rest_ms() == 0;
        self.comes_home() || (sys::task::is_current(&self.task()) && has_to_go())
    }

    /// Whether all threads come home, or the family does.
    pub(crate) fn comes_home(&self) -> bool {
        self.is_returning() || self.returns_with_family()
    }

    /// Takes the order that is to be carried out now; one of `arrived`, `failed` and `stays` must follow.
    pub(crate) fn take_order(&self) -> Option<Due> {
        let exec_id = sys::task::exec_id(&self.task());
        let mut inner = self.inner.lock();
        let has_execed = inner.exec_id != exec_id;
        let (order, reservation) = inner.orders.begin(has_execed)?;
        self.awaits_others.store(false, Ordering::Relaxed);
        Some((order.to, reservation))
    }

    /// There was nothing to do for the order: it is there already.
    pub(crate) fn stays(&self) {
        let over = {
            let mut inner = self.inner.lock();
            let order = inner.orders.moving.take();
            let sent = inner.sent_with(order);
            placing::over(&mut inner, order, sent, 0, Some(placing::THERE))
        };
        report(over);
    }

    /// The number of the next move.
    pub(crate) fn next_epoch(&self) -> u32 {
        let mut inner = self.inner.lock();
        inner.epoch = inner.epoch.wrapping_add(1);
        inner.epoch
    }

    /// Where its user part is: a node, 0 at home.
    pub(crate) fn node(&self) -> u16 {
        self.inner.lock().node
    }

    /// How often it has moved.
    pub(crate) fn moves(&self) -> u64 {
        self.inner.lock().moves
    }

    /// Its last move.
    pub(crate) fn record(&self) -> Record {
        self.inner.lock().record
    }

    /// Is a move under way?
    pub(crate) fn is_moving(&self) -> bool {
        self.inner.lock().orders.moving.is_some()
    }

    /// Notes how far the move is that is under way.
    pub(crate) fn moves_on(&self, record: Record) {
        self.inner.lock().record = record;
    }

    /// A move has failed: the process goes on where it was.
    pub(crate) fn failed(&self, record: Record) {
        let over = {
            let mut inner = self.inner.lock();
            inner.record = record;
            let order = inner.orders.moving.take();
            let sent = inner.sent_with(order);
            let failure = record.reason.or(Some("failed"));
            placing::over(&mut inner, order, sent, 0, failure)
        };
        log::tell(&self.task(), &record);
        report(over);
    }

    /// A move is done. All that tells of it changes at once.
    pub(crate) fn arrived(&self, record: Record) {
        let (over, was_told) = {
            let mut inner = self.inner.lock();
            inner.node = record.to;
            inner.moves += 1;
            inner.record = record;
            let home = match record.to {
                0 => inner.orders.came_home(),
                _ => None,
            };
            let order = inner.orders.moving.take().or(home);
            let sent = inner.sent_with(order);
            let over = placing::over(&mut inner, order, sent, record.pages, None);
            (over, order.is_some_and(|order| order.is_home()))
        };
        if record.to == 0 && !was_told {
            self.rests_at_home(record.total_ms());
        }
        trace::moved(self.task().pid(), record.from, record.to, record.pages);
        log::tell(&self.task(), &record);
        report(over);
    }
}
