// SPDX-License-Identifier: GPL-2.0-only

//! The departed processes of this node, and those that depart, by address space: for whoever looks at their memory from
//! outside.
//!
//! Locks: `AwayTable::entries`, a leaf.

use super::{
    memory::{
        self,
        PageStream, //
    },
    Deputy, //
};
use crate::{
    link::{
        Deadline,
        Wait, //
    },
    sys::{
        self,
        mm::AddressSpace,
        task,
        wait::{
            sleep_ms,
            WaitQueue, //
        }, //
    },
    wire::id::NodeId, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};
use kernel::{
    alloc::KVec,
    new_mutex,
    prelude::*,
    static_lock_class,
    sync::{
        aref::ARef,
        Arc,
        Mutex,
        SetOnce, //
    },
    task::Task, //
};

/// Milliseconds that a process may take to come home for somebody who needs its memory.
const RETURN_MS: u32 = 20_000;

/// Milliseconds after which a recall for a delegated file is repeated.
const RECALL_MS: u32 = 1_000;

/// A process that has departed, or departs.
#[derive(Clone)]
pub(crate) struct AwayProcess {
    mm: usize,
    /// Its page stream; none as long as it has its memory at home.
    pub(crate) pages: Option<Arc<PageStream>>,
    /// The deputy of the thread that has sent its memory.
    deputy: Option<Arc<Deputy>>,
    /// Its task at home.
    pub(crate) task: ARef<Task>,
    /// Where it is.
    node: NodeId,
    /// Number of its departure.
    departure: u64,
    /// Processes that use the address space: a child may borrow it.
    users: u32,
}

impl AwayProcess {
    /// Reads its memory for somebody outside; returns how many bytes there were. If it is not [`Self::is_still`] there
    /// then, they may be wrong.
    pub(crate) fn read(&self, home: &AddressSpace, addr: u64, to: &mut [u8]) -> usize {
        match &self.pages {
            Some(pages) => pages.read(home, addr, to),
            None => memory::read_home(home, addr, to),
        }
    }

    /// Is its memory where it was?
    pub(crate) fn is_still(&self, before: &Self) -> bool {
        let same_stream = match (&self.pages, &before.pages) {
            (Some(now), Some(before)) => Arc::ptr_eq(now, before),
            (now, before) => now.is_none() && before.is_none(),
        };
        same_stream && self.departure == before.departure
    }
}

/// Has a process of this node come home.
pub(crate) type RecallFn = fn(&Task) -> Result;

#[pin_data]
struct AwayTable {
    #[pin]
    entries: Mutex<KVec<AwayProcess>>,
    /// Tasks that wait for a process to come home.
    #[pin]
    returns: WaitQueue,
    /// How many have begun to depart.
    departures: Atomic<u64>,
    /// How many have come home or ended.
    returned: Atomic<u64>,
    /// How many are away.
    away: Atomic<usize>,
    caller: RecallFn,
}

static LIST: SetOnce<Pin<KBox<AwayTable>>> = SetOnce::new();

/// Begins with an empty list.
pub(crate) fn start(caller: RecallFn) -> Result {
    let list = KBox::pin_init(
        pin_init!(AwayTable {
            entries <- new_mutex!(KVec::new(), "deputy::AwayTable::entries"),
            returns <- WaitQueue::new(c"deputy::AwayTable::returns", static_lock_class!()),
            departures: Atomic::new(0),
            returned: Atomic::new(0),
            away: Atomic::new(0),
            caller,
        }),
        GFP_KERNEL,
    )?;
    LIST.populate(list);
    Ok(())
}

impl AwayTable {
    fn add(&self, entry: AwayProcess) -> Result {
        let mut entries = self.entries.lock();
        entries.push(entry, GFP_KERNEL)?;
        self.away.store(entries.len(), Relaxed);
        Ok(())
    }
}

/// Adds a child that is born while its parent is away, and does not run yet: as long as it has no deputy, its memory is
/// that of its parent.
pub(crate) fn add_child(mm: &AddressSpace, task: &Task) -> Result {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    let parent = find(AddressSpace::current()?.id()).ok_or(ESRCH)?;
    if parent.mm == mm.id() {
        let mut entries = list.entries.lock();
        let shared = entries.iter_mut().find(|entry| entry.mm == parent.mm);
        shared.ok_or(ESRCH)?.users += 1;
        return Ok(());
    }
    list.add(AwayProcess {
        mm: mm.id(),
        task: task.into(),
        departure: list.departures.fetch_add(1, Relaxed),
        users: 1,
        ..parent
    })?;
    mm.mark();
    Ok(())
}

/// A process that departs. If it does not, it is forgotten when this is dropped.
pub(crate) struct Departing {
    mm: usize,
}

impl Departing {
    /// Adds the process of `task` with that address space, which goes to `node`.
    pub(crate) fn begin(mm: &AddressSpace, task: &Task, node: NodeId) -> Result<Self> {
        let list = LIST.as_ref().ok_or(ENODEV)?;
        let mm = mm.id();
        list.add(AwayProcess {
            mm,
            pages: None,
            deputy: None,
            task: task.into(),
            node,
            departure: list.departures.fetch_add(1, Relaxed),
            users: 1,
        })?;
        Ok(Self { mm })
    }

    /// It has departed.
    pub(crate) fn done(self) {
        core::mem::forget(self);
    }
}

impl Drop for Departing {
    fn drop(&mut self) {
        forget(self.mm);
    }
}

/// The memory of the process is on that deputy's node now.
pub(crate) fn replace(deputy: &Arc<Deputy>) {
    let Some(list) = LIST.as_ref() else {
        return;
    };
    let id = deputy.mm().id();
    let mut entries = list.entries.lock();
    let entry = entries.iter_mut().find(|entry| entry.mm == id);
    let before = entry.and_then(|entry| {
        entry.pages = Some(deputy.pages().clone());
        entry.node = deputy.node();
        entry.deputy.replace(deputy.clone())
    });
    drop(entries);
    drop(before);
}

/// The deputy of the thread that has sent the memory of the process, or sends it.
pub(crate) fn first_deputy(mm: &AddressSpace) -> Option<Arc<Deputy>> {
    find(mm.id())?.deputy
}

/// Forgets a deputy.
pub(crate) fn remove(deputy: &Deputy) {
    forget(deputy.mm().id());
}

/// Whether only one process still uses an address space that is away.
pub(crate) fn has_one_user(mm: &AddressSpace) -> bool {
    find(mm.id()).is_some_and(|entry| entry.users == 1)
}

/// A process that was away uses that address space no more, which ends if nobody else does.
pub(crate) fn leave(mm: &AddressSpace) {
    let last = LIST.as_ref().and_then(|list| {
        let mut entries = list.entries.lock();
        let entry = entries.iter_mut().find(|entry| entry.mm == mm.id())?;
        entry.users -= 1;
        (entry.users == 0).then(|| entry.clone())
    });
    let Some(entry) = last else {
        return;
    };
    // A child that has not met its other half yet has none of its own.
    let own = entry.deputy.filter(|deputy| deputy.mm().id() == mm.id());
    if let Some(deputy) = &own {
        // The pages that are at home are not the memory of the process: nobody is to take it for that.
        deputy.claim().keep();
    }
    mm.end_delegation();
    forget(mm.id());
    if let Some(deputy) = own {
        deputy.pages().retire();
    }
}

fn forget(mm: usize) {
    if let Some(list) = LIST.as_ref() {
        let mut entries = list.entries.lock();
        let at = entries.iter().position(|entry| entry.mm == mm);
        let gone = at.and_then(|at| entries.remove(at).ok());
        list.away.store(entries.len(), Relaxed);
        drop(entries);
        drop(gone);
        list.returned.fetch_add(1, Relaxed);
        list.returns.wake_all();
    }
}

/// The departed process with that address space.
pub(crate) fn find(mm: usize) -> Option<AwayProcess> {
    let entries = LIST.as_ref()?.entries.lock();
    entries.iter().find(|entry| entry.mm == mm).cloned()
}

/// Is there a departed process with that address space?
pub(crate) fn is_away(mm: usize) -> bool {
    LIST.as_ref()
        .is_some_and(|list| list.entries.lock().iter().any(|entry| entry.mm == mm))
}

/// How many processes are away.
pub(crate) fn count() -> usize {
    LIST.as_ref().map_or(0, |list| list.away.load(Relaxed))
}

/// How many deputies run or wait for a processor.
pub(crate) fn running() -> u32 {
    let Some(list) = LIST.as_ref() else {
        return 0;
    };
    let entries = list.entries.lock();
    let running = entries.iter().filter(|it| task::is_running(&it.task));
    u32::try_from(running.count()).unwrap_or(0)
}

/// Where they are; a node for each.
pub(crate) fn nodes() -> Result<KVec<NodeId>> {
    let entries = LIST.as_ref().ok_or(ENODEV)?.entries.lock();
    let mut nodes = KVec::with_capacity(entries.len(), GFP_KERNEL)?;
    for entry in entries.iter() {
        nodes.push(entry.node, GFP_KERNEL)?;
    }
    Ok(nodes)
}

/// Has all of them come home.
pub(crate) fn bring() {
    let Some(list) = LIST.as_ref() else {
        return;
    };
    let mut number = 0;
    loop {
        // A process that comes home meanwhile moves others up: they are told the next time.
        let entry = list.entries.lock().get(number).cloned();
        let Some(entry) = entry else {
            return;
        };
        // One that ends need not come.
        let _ = (list.caller)(&entry.task);
        number += 1;
    }
}

/// Waits until none is away. Any signal ends that.
pub(crate) fn await_none(deadline: Deadline) -> Result {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    list.returns
        .wait(Wait::Interruptible, deadline, || count() == 0)
}

/// Has the process of a task come home, if it is away.
pub(crate) fn bring_one(mm: &AddressSpace, task: &Task, deadline: Deadline) -> Result {
    if is_away(mm.id()) {
        (LIST.as_ref().ok_or(ENODEV)?.caller)(task)?;
    }
    await_return_by(mm.id(), Wait::Killable, deadline)
}

/// Recalls the families whose objects the current process has open after `execve()`.
pub(crate) fn bring_objects() -> Result {
    loop {
        match sys::family::next_object_user() {
            0 => return Ok(()),
            mm => recall(mm, Wait::Killable)?,
        }
    }
}

/// Asks the process with that address space to return, and waits for a while. The caller checks
/// its condition again, and repeats the request if the return failed.
///
/// # Errors
///
/// The wait was interrupted.
pub(crate) fn recall(mm: usize, wait: Wait) -> Result {
    let Some(entry) = find(mm) else {
        // The process is being created, or has just returned.
        return sleep_ms(1);
    };
    // A process that is exiting cannot be recalled, but its writeback ends the wait too.
    let _ = (LIST.as_ref().ok_or(ENODEV)?.caller)(&entry.task);
    match await_return_by(mm, wait, Deadline::ms(RECALL_MS)) {
        Err(error) if error == ETIMEDOUT => Ok(()),
        result => result,
    }
}

/// Waits until no departed process has that address space.
pub(crate) fn await_return(mm: usize) -> Result {
    await_return_by(mm, Wait::Killable, Deadline::ms(RETURN_MS))
}

fn await_return_by(mm: usize, wait: Wait, deadline: Deadline) -> Result {
    let list = LIST.as_ref().ok_or(ENODEV)?;
    loop {
        let returned = list.returned.load(Relaxed);
        if !is_away(mm) {
            return Ok(());
        }
        list.returns
            .wait(wait, deadline, || list.returned.load(Relaxed) != returned)?;
    }
}
