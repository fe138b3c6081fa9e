// SPDX-License-Identifier: GPL-2.0-only

//! The guests of this node.
//!
//! Locks: `GuestTable::entries` and `GuestTable::expected` are never nested. `Guest::residency`
//! nests inside `entries`. The files in `/proc/hpc/remote` are created and removed outside them.

use super::{
    ids,
    proc,
    shmem,
    thread_table::GuestThreads,
    Guest, //
};
use crate::{
    limits::ANSWER_MS,
    link::{
        Connection,
        Deadline,
        Wait, //
    },
    process::target::Token,
    sys::{
        self,
        proc::Files,
        wait::{
            ignore_timeout,
            WaitQueue, //
        },
    },
    wire::id::NodeId, //
};
use kernel::{
    alloc::KVec,
    new_mutex,
    prelude::*,
    static_lock_class,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Relaxed,
            Release, //
        },
        Arc,
        Mutex,
        SetOnce, //
    }, //
};

struct GuestEntry {
    guest: Arc<Guest>,
    _files: Files<Arc<Guest>>,
}

/// The threads of an admitted guest. Home may connect to them before the guest exists.
struct ExpectedThreads {
    token: Token,
    home: NodeId,
    threads: Arc<GuestThreads>,
}

#[pin_data]
struct GuestTable {
    #[pin]
    entries: Mutex<KVec<GuestEntry>>,
    /// The length of `entries`.
    count: Atomic<usize>,
    /// The guests that were admitted and have not arrived yet, and their number.
    #[pin]
    expected: Mutex<KVec<ExpectedThreads>>,
    expected_count: Atomic<usize>,
    /// Tasks that wait for guests to leave.
    #[pin]
    leaves: WaitQueue,
    /// The number of guests that have been added, and the tasks that wait for one.
    added: Atomic<u64>,
    #[pin]
    arrives: WaitQueue,
}

static LIST: SetOnce<Pin<KBox<GuestTable>>> = SetOnce::new();

/// Initializes the tables of guests, ids and shared objects.
pub(crate) fn start() -> Result {
    ids::start()?;
    shmem::start()?;
    let list = KBox::pin_init(
        pin_init!(GuestTable {
            entries <- new_mutex!(KVec::new(), "guest::GuestTable::entries"),
            count: Atomic::new(0),
            expected <- new_mutex!(KVec::new(), "guest::GuestTable::expected"),
            expected_count: Atomic::new(0),
            leaves <- WaitQueue::new(c"guest::GuestTable::leaves", static_lock_class!()),
            added: Atomic::new(0),
            arrives <- WaitQueue::new(c"guest::GuestTable::arrives", static_lock_class!()),
        }),
        GFP_KERNEL,
    )?;
    LIST.populate(list);
    Ok(())
}

/// Adds a guest, and lists it in `/proc/hpc/remote`.
pub(crate) fn add(guest: Arc<Guest>) -> Result {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    let files = proc::show(guest.clone())?;
    let entry = GuestEntry {
        guest,
        _files: files,
    };
    let mut entries = list.entries.lock();
    entries.push(entry, GFP_KERNEL)?;
    list.count.store(entries.len(), Relaxed);
    drop(entries);
    list.added.fetch_add(1, Release);
    list.arrives.wake_all();
    Ok(())
}

/// Removes a guest.
pub(crate) fn remove(guest: &Guest) {
    let Some(list) = LIST.as_ref() else {
        return;
    };
    let entry = {
        let mut entries = list.entries.lock();
        let at = entries
            .iter()
            .position(|entry| core::ptr::eq::<Guest>(&*entry.guest, guest));
        let entry = at.and_then(|at| entries.remove(at).ok());
        list.count.store(entries.len(), Relaxed);
        entry
    };
    list.leaves.wake_all();
    drop(entry);
}

/// Returns all guests.
pub(crate) fn all() -> Result<KVec<Arc<Guest>>> {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    let entries = list.entries.lock();
    let mut guests = KVec::with_capacity(entries.len(), GFP_KERNEL)?;
    for entry in entries.iter() {
        guests.push(entry.guest.clone(), GFP_KERNEL)?;
    }
    Ok(guests)
}

/// Calls `visit` for each guest, without allocating memory. A concurrent removal may repeat one.
pub(super) fn each(visit: impl Fn(&Guest)) {
    let get = |at: usize| Some(LIST.as_ref()?.entries.lock().get(at)?.guest.clone());
    (0..count()).rev().filter_map(get).for_each(|it| visit(&it));
}

/// Waits interruptibly until no guest is present or arriving.
pub(crate) fn await_none(deadline: Deadline) -> Result {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    list.leaves.wait(Wait::Interruptible, deadline, || {
        list.count.load(Relaxed) == 0 && list.expected_count.load(Relaxed) == 0
    })
}

/// Counts a guest as arriving until dropped.
pub(crate) struct ExpectedGuest {
    token: Token,
    threads: Arc<GuestThreads>,
}

impl ExpectedGuest {
    /// Registers a guest from `home`, whose streams will present `token`.
    pub(crate) fn new(home: NodeId, token: Token) -> Result<Self> {
        let list = LIST.as_ref().ok_or(ENODEV)?;
        let threads = GuestThreads::new()?;
        let entry = ExpectedThreads {
            token,
            home,
            threads: threads.clone(),
        };
        let mut expected = list.expected.lock();
        expected.push(entry, GFP_KERNEL)?;
        list.expected_count.store(expected.len(), Relaxed);
        Ok(Self { token, threads })
    }

    /// Returns the thread table of the guest.
    pub(crate) fn threads(&self) -> &Arc<GuestThreads> {
        &self.threads
    }
}

impl Drop for ExpectedGuest {
    fn drop(&mut self) {
        let Some(list) = LIST.as_ref() else {
            return;
        };
        let gone = {
            let mut expected = list.expected.lock();
            let at = expected.iter().position(|entry| entry.token == self.token);
            let gone = at.and_then(|at| expected.remove(at).ok());
            list.expected_count.store(expected.len(), Relaxed);
            gone
        };
        list.leaves.wake_all();
        drop(gone);
    }
}

/// Returns the thread table of a present or arriving guest from `home`.
pub(super) fn threads(token: &Token, home: NodeId) -> Option<Arc<GuestThreads>> {
    if let Some(guest) = find(token, home) {
        return Some(guest.threads.clone());
    }
    let expected = LIST.as_ref()?.expected.lock();
    let entry = expected
        .iter()
        .find(|entry| entry.token == *token && entry.home == home);
    entry.map(|entry| entry.threads.clone())
}

/// Returns the number of guests, including those whose migration is not committed yet.
pub(crate) fn count() -> usize {
    LIST.as_ref().map_or(0, |list| list.count.load(Relaxed))
}

/// The guests at one moment.
#[derive(Default)]
pub(crate) struct Census {
    /// The number of guests that have arrived.
    pub(crate) arrived: usize,
    /// The number of runnable tasks of all guests.
    pub(crate) running: u32,
    /// Those of them that count as load. The others wait for a CPU of their own guest.
    pub(crate) usable: u32,
}

/// Counts the guests.
pub(crate) fn census() -> Census {
    let mut census = Census::default();
    let entries = LIST.as_ref().map(|list| list.entries.lock());
    for GuestEntry { guest, .. } in entries.iter().flat_map(|entries| entries.iter()) {
        let running = sys::task::running_threads(guest.task());
        census.arrived += usize::from(guest.has_arrived());
        census.running += running;
        census.usable += guest.usable(running);
    }
    census
}

/// Returns the guest from `home` with this token.
pub(super) fn find(token: &Token, home: NodeId) -> Option<Arc<Guest>> {
    let entries = LIST.as_ref()?.entries.lock();
    let mut guests = entries.iter().map(|entry| &entry.guest);
    let is_wanted = |guest: &&Arc<Guest>| guest.token == *token && guest.origin.node == home;
    guests.find(is_wanted).cloned()
}

/// Waits for the guest of a start, until home gives up and closes `connection`.
pub(super) fn await_guest(
    token: &Token,
    home: NodeId,
    connection: &Connection,
) -> Result<Arc<Guest>> {
    /// Milliseconds between checks of the connection.
    const CHECK_MS: u32 = 100;

    let (list, deadline) = (LIST.as_ref().ok_or(ENODEV)?, Deadline::ms(ANSWER_MS));
    while connection.is_open() && !deadline.is_over() {
        let seen = list.added.load(Acquire);
        if let Some(guest) = find(token, home) {
            return Ok(guest);
        }
        let has_news = || list.added.load(Relaxed) != seen;
        ignore_timeout(
            list.arrives
                .wait(Wait::Killable, Deadline::ms(CHECK_MS), has_news),
        )?;
    }
    Err(ENOENT)
}

/// Returns the guest with this address space.
pub(crate) fn find_by_memory(mm: usize) -> Option<Arc<Guest>> {
    let entries = LIST.as_ref()?.entries.lock();
    let entry = entries.iter().find(|entry| entry.guest.memory.id() == mm);
    entry.map(|entry| entry.guest.clone())
}
