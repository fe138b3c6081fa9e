// SPDX-License-Identifier: GPL-2.0-only

//! The threads of a guest other than the first, and the handover of their call streams.
//!
//! Locks: the spinlock `CallSlot::stream` nests inside `GuestThreads::entries`.

use super::parking::Parking;
use crate::{
    link::{
        stream::Stream,
        Deadline,
        Wait, //
    },
    sys::{
        task,
        wait::WaitQueue, //
    },
    wire::{
        image::THREADS,
        prepare::{
            Reason,
            Refused, //
        }, //
    }, //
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

/// Milliseconds that home may take to close a stream after a refusal.
const REFUSAL_MS: u32 = 2_000;

struct GuestTask {
    /// The thread id at home.
    id: u32,
    state: CloneStatus,
    task: Option<ARef<Task>>,
    call: Arc<CallSlot>,
    parking: Arc<Parking>,
}

/// Holds the call stream of a thread until the thread takes it.
#[pin_data]
struct CallSlot {
    #[pin]
    stream: SpinLock<Option<Stream>>,
    #[pin]
    ready: WaitQueue,
}

impl CallSlot {
    fn new() -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                stream <- new_spinlock!(None, "guest::CallSlot::stream"),
                ready <- WaitQueue::new(c"guest::CallSlot::ready", static_lock_class!()),
            }),
            GFP_KERNEL,
        )
    }

    fn take(&self) -> Option<Stream> {
        self.stream.lock().take()
    }
}

/// Whether a local task exists, or will exist, for a thread id.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CloneStatus {
    /// Home connected before the task was announced.
    Unknown,
    Expected,
    /// The task could not be created.
    Refused,
}

/// The thread table of a guest.
#[pin_data]
pub(crate) struct GuestThreads {
    #[pin]
    entries: Mutex<KVec<GuestTask>>,
}

impl GuestThreads {
    /// Creates an empty table.
    pub(super) fn new() -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                entries <- new_mutex!(KVec::new(), "guest::GuestThreads::entries"),
            }),
            GFP_KERNEL,
        )
    }

    /// Announces that a task with this id is about to be created.
    pub(crate) fn announce(&self, id: u32) -> Result {
        self.with(id, |task| {
            if task.state != CloneStatus::Unknown {
                return Err(EPROTO);
            }
            task.state = CloneStatus::Expected;
            Ok(())
        })
    }

    /// Records that the task could not be created, and refuses its call stream.
    pub(super) fn refuse(&self, id: u32) {
        let mut offered = None;
        // If the refusal cannot be recorded, the half at home times out.
        let _ = self.with(id, |task| {
            task.state = CloneStatus::Refused;
            offered = task.call.take();
            Ok(())
        });
        if let Some(stream) = offered {
            self.send_refusal(id, &stream);
        }
    }

    /// Reports to home that the thread does not exist.
    fn send_refusal(&self, id: u32, stream: &Stream) {
        let _ = self.remove_first(|task| task.id == id);
        let reason = Reason::Failed.into();
        // If this fails, home sees the end of the stream instead.
        let _ = stream.send(0, &Refused { reason, text: &[] });
        // Closing a socket with unread frames resets it, and home would lose the refusal.
        let deadline = Deadline::ms(REFUSAL_MS);
        while stream.recv(Wait::Killable, deadline).is_ok() {}
    }

    /// Hands over the call stream that home has opened for a thread.
    pub(super) fn offer_stream(&self, id: u32, stream: Stream) -> Result {
        let mut refused = None;
        let mut before = None;
        self.with(id, |task| {
            if task.state == CloneStatus::Refused {
                refused = Some(stream);
                return Ok(());
            }
            if task.task.is_some() {
                return Err(ECANCELED);
            }
            // Home reconnects if its first connection is lost.
            before = task.call.stream.lock().replace(stream);
            task.call.ready.wake_all();
            Ok(())
        })?;
        if let Some(stream) = refused {
            self.send_refusal(id, &stream);
            return Err(ECANCELED);
        }
        Ok(())
    }

    /// Applies `change` to the entry of a thread, creating the entry if necessary.
    fn with<T>(&self, id: u32, change: impl FnOnce(&mut GuestTask) -> Result<T>) -> Result<T> {
        let mut entries = self.entries.lock();
        if let Some(task) = entries.iter_mut().find(|task| task.id == id) {
            return change(task);
        }
        if entries.len() >= THREADS {
            return Err(EPROTO);
        }
        let mut task = GuestTask {
            id,
            state: CloneStatus::Unknown,
            task: None,
            call: CallSlot::new()?,
            parking: Arc::new(Parking::new(), GFP_KERNEL)?,
        };
        let result = change(&mut task)?;
        entries.push(task, GFP_KERNEL)?;
        Ok(result)
    }

    /// Waits for the call stream of thread `id`, and registers the current task as that thread.
    pub(crate) fn await_stream(&self, id: u32, deadline: Deadline) -> Result<Stream> {
        let call = self.with(id, |task| Ok(task.call.clone()))?;
        let mut stream = None;
        let ready = call.ready.wait(Wait::Killable, deadline, || {
            stream = stream.take().or_else(|| call.take());
            stream.is_some()
        });
        let Some(stream) = stream else {
            self.remove_first(|task| task.id == id);
            return Err(ready.err().unwrap_or(EINTR));
        };
        self.with(id, |task| {
            task.task = Some(task::current());
            Ok(())
        })?;
        Ok(stream)
    }

    /// Returns the task of thread `id`, if it is in the table.
    pub(super) fn task(&self, id: u32) -> Option<ARef<Task>> {
        let entries = self.entries.lock();
        entries.iter().find(|entry| entry.id == id)?.task.clone()
    }

    /// Returns the parking state of the current task, if that is in the table.
    pub(super) fn own_parking(&self) -> Option<Arc<Parking>> {
        let is_current = |entry: &&GuestTask| entry.task.as_deref().is_some_and(task::is_current);
        let entries = self.entries.lock();
        entries.iter().find(is_current).map(|it| it.parking.clone())
    }

    /// Parks thread `id`, if it waits. Returns whether it is parked.
    pub(super) fn park(&self, id: u32) -> bool {
        let entries = self.entries.lock();
        let entry = entries.iter().find(|entry| entry.id == id);
        entry.is_some_and(|it| it.parking.park())
    }

    /// Returns all tasks in the table.
    pub(super) fn tasks(&self) -> Result<KVec<ARef<Task>>> {
        let entries = self.entries.lock();
        let mut tasks = KVec::with_capacity(entries.len(), GFP_KERNEL)?;
        for task in entries.iter().filter_map(|entry| entry.task.clone()) {
            tasks.push(task, GFP_KERNEL)?;
        }
        Ok(tasks)
    }

    /// Removes the entries without a task, once all threads have arrived. Those threads connected,
    /// but then exited at home.
    pub(crate) fn complete(&self) {
        while self.remove_first(|entry| entry.task.is_none()) {}
    }

    /// Removes the entry of the current task.
    pub(crate) fn ended(&self) {
        self.remove_first(|entry| {
            let task = entry.task.as_ref();
            task.is_some_and(|task| task::is_current(task))
        });
    }

    /// Removes the first matching entry. Returns whether there was one.
    fn remove_first(&self, which: impl Fn(&GuestTask) -> bool) -> bool {
        let mut entries = self.entries.lock();
        let at = entries.iter().position(which);
        let gone = at.and_then(|at| entries.remove(at).ok());
        drop(entries);
        gone.is_some()
    }
}
