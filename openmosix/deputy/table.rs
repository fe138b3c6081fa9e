// SPDX-License-Identifier: GPL-2.0-only

//! The table of this node's departed and departing processes, keyed by address space. Other
//! processes use it to reach their memory.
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
    process::Process,
    sys::{
        self,
        mm::AddressSpace,
        task,
        wait::{
            ignore_timeout,
            poll_until,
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
        aref::ARef,
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
    task::Task, //
};

/// Milliseconds that a process may take to return for a task that needs its memory.
const RETURN_MS: u32 = 20_000;

/// Milliseconds after which a recall for a delegated file is repeated.
const RECALL_MS: u32 = 1_000;

/// A process that has departed or is departing.
#[derive(Clone)]
pub(crate) struct AwayProcess {
    mm: usize,
    /// The page stream, or `None` while the memory is still at home.
    pub(crate) pages: Option<Arc<PageStream>>,
    /// The deputy of the thread that has sent the memory.
    deputy: Option<Arc<Deputy>>,
    /// The task at home.
    pub(crate) task: ARef<Task>,
    /// The process of that task.
    process: Arc<Process>,
    /// The destination node.
    node: NodeId,
    /// The sequence number of the departure.
    departure: u64,
    /// The number of processes that use the address space, including `vfork()` children.
    users: u32,
}

impl AwayProcess {
    /// Requests the return of the process. Fails with `ESRCH` if it is exiting.
    fn request_return(&self) -> Result {
        // The thread that departed may have exited.
        task::live_thread(&self.task).ok_or(ESRCH)?;
        self.process.request_return();
        Ok(())
    }

    /// Reads memory on behalf of another process, and returns the number of bytes read. The data is
    /// valid only if [`Self::has_same_location`] holds afterwards.
    pub(crate) fn read(&self, home: &AddressSpace, addr: u64, to: &mut [u8]) -> usize {
        match &self.pages {
            // Programs such as `ps` would wait for the timeout of each process on that node.
            Some(pages) if pages.is_silent() => 0,
            Some(pages) => pages.read(home, addr, to),
            None => memory::read_home(home, addr, to),
        }
    }

    /// Applies `test` to the address space at home, also during the writeback after an exit or an
    /// `execve()`. Returns false if there is none.
    pub(crate) fn has_address_space(&self, test: impl Fn(&AddressSpace) -> bool) -> bool {
        match self.deputy.as_ref().filter(|it| it.mm().id() == self.mm) {
            Some(deputy) => test(deputy.mm()),
            None => task::live_thread(&self.task)
                .and_then(|it| AddressSpace::of(&it))
                .is_some_and(|it| test(&it)),
        }
    }

    /// Returns the bytes that a return would bring home, or 0 if one has begun.
    pub(crate) fn remote_bytes(&self) -> u64 {
        self.deputy.as_ref().map_or(0, |it| it.claim().shown())
    }

    /// Returns whether a return has just failed.
    pub(crate) fn has_failed_return(&self) -> bool {
        let pages = self.pages.as_ref();
        pages.is_some_and(|it| it.failed_returns.are_recent())
    }

    /// Returns whether the memory has not migrated since `before` was looked up.
    pub(crate) fn has_same_location(&self, before: &Self) -> bool {
        let same_stream = match (&self.pages, &before.pages) {
            (Some(now), Some(before)) => Arc::ptr_eq(now, before),
            (now, before) => now.is_none() && before.is_none(),
        };
        same_stream && self.departure == before.departure
    }
}

#[pin_data]
struct AwayTable {
    #[pin]
    entries: Mutex<KVec<AwayProcess>>,
    /// Tasks that wait for a process to return home.
    #[pin]
    returns: WaitQueue,
    /// The number of departures that have begun.
    departures: Atomic<u64>,
    /// The number of processes that have returned or exited.
    returned: Atomic<u64>,
    /// The number of entries.
    away: Atomic<usize>,
}

static TABLE: SetOnce<Pin<KBox<AwayTable>>> = SetOnce::new();

/// Creates the empty table.
pub(crate) fn start() -> Result {
    let table = KBox::pin_init(
        pin_init!(AwayTable {
            entries <- new_mutex!(KVec::new(), "deputy::AwayTable::entries"),
            returns <- WaitQueue::new(c"deputy::AwayTable::returns", static_lock_class!()),
            departures: Atomic::new(0),
            returned: Atomic::new(0),
            away: Atomic::new(0),
        }),
        GFP_KERNEL,
    )?;
    TABLE.populate(table);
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

/// Adds a child that was forked while its parent is away, and does not run yet. Until the child has
/// a deputy, its entry refers to the parent's memory.
pub(crate) fn add_child(mm: &AddressSpace, task: &Task, process: &Arc<Process>) -> Result {
    let table = TABLE.as_ref().ok_or(ENODEV)?;
    let parent = find(AddressSpace::current()?.id()).ok_or(ESRCH)?;
    if parent.mm == mm.id() {
        let mut entries = table.entries.lock();
        let shared = entries.iter_mut().find(|entry| entry.mm == parent.mm);
        shared.ok_or(ESRCH)?.users += 1;
        return Ok(());
    }
    table.add(AwayProcess {
        mm: mm.id(),
        task: task.into(),
        process: process.clone(),
        departure: table.departures.fetch_add(1, Relaxed),
        users: 1,
        ..parent
    })?;
    mm.mark();
    Ok(())
}

/// The entry of a departing process. Dropping it removes the entry.
pub(crate) struct Departing {
    mm: usize,
}

impl Departing {
    /// Adds `process`, which migrates to `node`.
    pub(crate) fn begin(mm: &AddressSpace, process: &Arc<Process>, node: NodeId) -> Result<Self> {
        let table = TABLE.as_ref().ok_or(ENODEV)?;
        let mm = mm.id();
        table.add(AwayProcess {
            mm,
            pages: None,
            deputy: None,
            task: process.leader(),
            process: process.clone(),
            node,
            departure: table.departures.fetch_add(1, Relaxed),
            users: 1,
        })?;
        Ok(Self { mm })
    }

    /// Keeps the entry after a successful departure.
    pub(crate) fn done(self) {
        core::mem::forget(self);
    }
}

impl Drop for Departing {
    fn drop(&mut self) {
        forget(self.mm);
    }
}

/// Records that the memory of the process is now on the node of `deputy`.
pub(crate) fn replace(deputy: &Arc<Deputy>) {
    let Some(table) = TABLE.as_ref() else {
        return;
    };
    let id = deputy.mm().id();
    let mut entries = table.entries.lock();
    let entry = entries.iter_mut().find(|entry| entry.mm == id);
    let before = entry.and_then(|entry| {
        entry.pages = Some(deputy.pages().clone());
        entry.node = deputy.node();
        entry.deputy.replace(deputy.clone())
    });
    drop(entries);
    drop(before);
}

/// Returns the deputy of the thread that has sent, or is sending, the memory of the process.
pub(crate) fn first_deputy(mm: &AddressSpace) -> Option<Arc<Deputy>> {
    find(mm.id())?.deputy
}

/// Removes the entry for the address space of `deputy`.
pub(crate) fn remove(deputy: &Deputy) {
    forget(deputy.mm().id());
}

/// Returns whether only one process still uses an address space that is away.
pub(crate) fn has_one_user(mm: &AddressSpace) -> bool {
    find(mm.id()).is_some_and(|entry| entry.users == 1)
}

/// Drops one user of an address space that is away. The last user removes the entry.
pub(crate) fn leave(mm: &AddressSpace) {
    let last = TABLE.as_ref().and_then(|table| {
        let mut entries = table.entries.lock();
        let entry = entries.iter_mut().find(|entry| entry.mm == mm.id())?;
        entry.users -= 1;
        (entry.users == 0).then(|| entry.clone())
    });
    let Some(entry) = last else {
        return;
    };
    // A child that has not connected to its guest yet still refers to its parent's deputy.
    let own = entry.deputy.filter(|deputy| deputy.mm().id() == mm.id());
    if let Some(deputy) = &own {
        // Keep the claim, so that home's pages are not mistaken for the memory of the process.
        deputy.claim().keep();
    }
    mm.end_delegation();
    forget(mm.id());
    if let Some(deputy) = own {
        deputy.pages().retire();
    }
}

fn forget(mm: usize) {
    if let Some(table) = TABLE.as_ref() {
        let mut entries = table.entries.lock();
        let at = entries.iter().position(|entry| entry.mm == mm);
        let gone = at.and_then(|at| entries.remove(at).ok());
        table.away.store(entries.len(), Relaxed);
        drop(entries);
        drop(gone);
        table.returned.fetch_add(1, Relaxed);
        table.returns.wake_all();
    }
}

/// Returns the departed process with the address space `mm`.
pub(crate) fn find(mm: usize) -> Option<AwayProcess> {
    let entries = TABLE.as_ref()?.entries.lock();
    entries.iter().find(|entry| entry.mm == mm).cloned()
}

/// Returns whether a departed process has the address space `mm`.
pub(crate) fn is_away(mm: usize) -> bool {
    TABLE
        .as_ref()
        .is_some_and(|table| table.entries.lock().iter().any(|entry| entry.mm == mm))
}

/// Returns the number of processes that are away.
pub(crate) fn count() -> usize {
    TABLE.as_ref().map_or(0, |table| table.away.load(Relaxed))
}

/// Returns the number of runnable deputies.
pub(crate) fn running() -> u32 {
    let Some(table) = TABLE.as_ref() else {
        return 0;
    };
    let entries = table.entries.lock();
    let running = entries.iter().filter(|it| task::is_running(&it.task));
    u32::try_from(running.count()).unwrap_or(0)
}

/// Returns the node of each departed process.
pub(crate) fn nodes() -> Result<KVec<NodeId>> {
    let entries = TABLE.as_ref().ok_or(ENODEV)?.entries.lock();
    let mut nodes = KVec::with_capacity(entries.len(), GFP_KERNEL)?;
    for entry in entries.iter() {
        nodes.push(entry.node, GFP_KERNEL)?;
    }
    Ok(nodes)
}

/// Returns the departed processes. A concurrent removal may repeat one, but skips none.
pub(crate) fn entries() -> impl Iterator<Item = AwayProcess> {
    let get = |number: usize| TABLE.as_ref()?.entries.lock().get(number).cloned();
    (0..count()).rev().filter_map(get)
}

/// Asks the departed processes that `is_due` selects to return home.
pub(crate) fn recall_if(is_due: impl Fn(&AwayProcess) -> bool) {
    for entry in entries().filter(is_due) {
        // A process that is exiting need not return.
        let _ = entry.request_return();
    }
}

/// Waits interruptibly until no process is away.
pub(crate) fn await_none(deadline: Deadline) -> Result {
    let table = TABLE.as_ref().ok_or(ENODEV)?;
    table
        .returns
        .wait(Wait::Interruptible, deadline, || count() == 0)
}

/// Recalls the families whose objects the current process has open after `execve()`.
pub(crate) fn recall_object_users() -> Result {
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
        return ignore_timeout(poll_until(Deadline::ms(1), 1, || is_away(mm)));
    };
    // A process that is exiting cannot be recalled, but its writeback ends the wait too.
    let _ = entry.request_return();
    ignore_timeout(await_return(mm, wait, Deadline::ms(RECALL_MS)))
}

/// Recalls the process that owns `mm`, and waits until its memory is at home.
pub(crate) fn return_and_wait(mm: usize) -> Result {
    let Some(entry) = find(mm) else {
        // The process has just returned. If it exited instead, the mark left on `mm` shows that.
        return Ok(());
    };
    if !entry.process.fits_home() {
        return Err(ENOMEM);
    }
    entry.request_return()?;
    await_return(mm, Wait::Killable, Deadline::ms(RETURN_MS))
}

/// Waits until no departed process has the address space `mm`.
pub(crate) fn await_return(mm: usize, wait: Wait, deadline: Deadline) -> Result {
    let table = TABLE.as_ref().ok_or(ENODEV)?;
    loop {
        let returned = table.returned.load(Relaxed);
        if !is_away(mm) {
            return Ok(());
        }
        table
            .returns
            .wait(wait, deadline, || table.returned.load(Relaxed) != returned)?;
    }
}
