// SPDX-License-Identifier: GPL-2.0-only

//! The guests of this node.
//!
//! Locks: `GuestTable::entries` and `GuestTable::expected`, leaves; the files of `/proc/hpc/remote` are made and removed
//! outside them.

use super::{
    ids,
    proc,
    shmem,
    thread_table::GuestThreads,
    Guest, //
};
use crate::{
    link::{
        Deadline,
        Wait, //
    },
    process::target::Token,
    sys::{
        self,
        proc::Files,
        wait::WaitQueue, //
    },
    wire::id::NodeId,
};
use kernel::{
    alloc::KVec,
    new_mutex,
    prelude::*,
    static_lock_class,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
};

struct GuestEntry {
    guest: Arc<Guest>,
    _files: Files<Arc<Guest>>,
}

/// The threads of a guest that is on its way here: home may call them before it comes.
struct ExpectedThreads {
    token: Token,
    home: NodeId,
    threads: Arc<GuestThreads>,
}

#[pin_data]
struct GuestTable {
    #[pin]
    entries: Mutex<KVec<GuestEntry>>,
    /// How many there are.
    count: Atomic<usize>,
    /// Those that were let in, and are not here yet; and how many they are.
    #[pin]
    expected: Mutex<KVec<ExpectedThreads>>,
    coming: Atomic<usize>,
    /// Tasks that wait for guests to leave.
    #[pin]
    leaves: WaitQueue,
}

static LIST: SetOnce<Pin<KBox<GuestTable>>> = SetOnce::new();

/// Begins with an empty list.
pub(crate) fn start() -> Result {
    ids::start()?;
    shmem::start()?;
    let list = KBox::pin_init(
        pin_init!(GuestTable {
            entries <- new_mutex!(KVec::new(), "guest::GuestTable::entries"),
            count: Atomic::new(0),
            expected <- new_mutex!(KVec::new(), "guest::GuestTable::expected"),
            coming: Atomic::new(0),
            leaves <- WaitQueue::new(c"guest::GuestTable::leaves", static_lock_class!()),
        }),
        GFP_KERNEL,
    )?;
    LIST.populate(list);
    Ok(())
}

/// Adds a guest, and shows it in `/proc/hpc/remote`.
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
    Ok(())
}

/// Forgets a guest.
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

/// Returns the CPU set of a guest. The first call assigns the lowest one that no guest has.
pub(super) fn cpu_set(guest: &Guest) -> u32 {
    let set_of = |guest: &Guest| guest.cpu_set.load(Relaxed);
    let Some(list) = LIST.as_ref() else {
        return 1;
    };
    let entries = list.entries.lock();
    if set_of(guest) == 0 {
        let is_free = |set: &u32| entries.iter().all(|entry| set_of(&entry.guest) != *set);
        // With more guests than CPUs, any even distribution will do.
        let free = (1..=sys::task::cpus()).find(is_free);
        guest
            .cpu_set
            .store(free.unwrap_or(entries.len() as u32), Relaxed);
    }
    set_of(guest)
}

/// All guests.
pub(crate) fn all() -> Result<KVec<Arc<Guest>>> {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    let entries = list.entries.lock();
    let mut guests = KVec::with_capacity(entries.len(), GFP_KERNEL)?;
    for entry in entries.iter() {
        guests.push(entry.guest.clone(), GFP_KERNEL)?;
    }
    Ok(guests)
}

/// Waits until there are no guests, and none is on its way here. Any signal ends that.
pub(crate) fn await_none(deadline: Deadline) -> Result {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    list.leaves.wait(Wait::Interruptible, deadline, || {
        list.count.load(Relaxed) == 0 && list.coming.load(Relaxed) == 0
    })
}

/// A guest is on its way here, until this is dropped.
pub(crate) struct ExpectedGuest {
    token: Token,
    threads: Arc<GuestThreads>,
}

impl ExpectedGuest {
    /// One more guest, which comes from that home, and will be found by that secret.
    pub(crate) fn new(home: NodeId, token: Token) -> Result<Self> {
        let list = LIST.as_ref().ok_or(ENODEV)?;
        let threads = GuestThreads::new()?;
        let one = ExpectedThreads {
            token,
            home,
            threads: threads.clone(),
        };
        let mut expected = list.expected.lock();
        expected.push(one, GFP_KERNEL)?;
        list.coming.store(expected.len(), Relaxed);
        Ok(Self { token, threads })
    }

    /// Its threads.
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
            let at = expected.iter().position(|one| one.token == self.token);
            let gone = at.and_then(|at| expected.remove(at).ok());
            list.coming.store(expected.len(), Relaxed);
            gone
        };
        list.leaves.wake_all();
        drop(gone);
    }
}

/// The threads of a guest of that home which is here, or on its way.
pub(super) fn threads(token: &Token, home: NodeId) -> Option<Arc<GuestThreads>> {
    if let Some(guest) = find(token) {
        return (guest.origin.node == home).then(|| guest.threads.clone());
    }
    let expected = LIST.as_ref()?.expected.lock();
    let one = expected
        .iter()
        .find(|one| one.token == *token && one.home == home);
    one.map(|one| one.threads.clone())
}

/// How many guests there are, those that are just coming among them.
pub(crate) fn count() -> usize {
    LIST.as_ref().map_or(0, |list| list.count.load(Relaxed))
}

/// How many guests have arrived, and how many tasks of all run or wait for a processor.
pub(crate) fn present() -> (usize, u32) {
    let Some(list) = LIST.as_ref() else {
        return (0, 0);
    };
    let entries = list.entries.lock();
    let running = entries
        .iter()
        .map(|entry| sys::task::running_threads(entry.guest.task()))
        .sum();
    let arrived = entries.iter().filter(|entry| entry.guest.has_arrived());
    (arrived.count(), running)
}

/// The guest whose page stream says this.
pub(crate) fn find(token: &Token) -> Option<Arc<Guest>> {
    let entries = LIST.as_ref()?.entries.lock();
    let entry = entries.iter().find(|entry| entry.guest.token == *token);
    entry.map(|entry| entry.guest.clone())
}
