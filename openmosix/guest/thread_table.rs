// SPDX-License-Identifier: GPL-2.0-only

//! The threads of a guest beside its first one, and the streams on which their other halves call them.
//!
//! Locks: `GuestThreads::entries`, and below it `CallSlot::stream`, a spinlock.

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

/// How long home may take to end a stream after a refusal.
const REFUSAL_MS: u32 = 2_000;

struct GuestTask {
    /// Its id at home.
    id: u32,
    state: Coming,
    task: Option<ARef<Task>>,
    call: Arc<CallSlot>,
}

/// The call stream of a thread, until it takes that.
#[pin_data]
struct CallSlot {
    #[pin]
    stream: SpinLock<Option<Stream>>,
    #[pin]
    came: WaitQueue,
}

impl CallSlot {
    fn new() -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                stream <- new_spinlock!(None, "guest::CallSlot::stream"),
                came <- WaitQueue::new(c"guest::CallSlot::came", static_lock_class!()),
            }),
            GFP_KERNEL,
        )
    }

    fn take(&self) -> Option<Stream> {
        self.stream.lock().take()
    }
}

/// Whether there is a task here for one that home calls, or will be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Coming {
    /// Home was first.
    Unknown,
    Expected,
    /// There will be none.
    Refused,
}

/// See the module.
#[pin_data]
pub(crate) struct GuestThreads {
    #[pin]
    entries: Mutex<KVec<GuestTask>>,
}

impl GuestThreads {
    /// None.
    pub(super) fn new() -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                entries <- new_mutex!(KVec::new(), "guest::GuestThreads::entries"),
            }),
            GFP_KERNEL,
        )
    }

    /// There will be one with that id.
    pub(crate) fn expect(&self, id: u32) -> Result {
        self.with(id, |task| {
            if task.state != Coming::Unknown {
                return Err(EPROTO);
            }
            task.state = Coming::Expected;
            Ok(())
        })
    }

    /// There will be none.
    pub(super) fn refuse(&self, id: u32) {
        let mut called = None;
        // Without memory to remember that, its other half waits for some time.
        let _ = self.with(id, |task| {
            task.state = Coming::Refused;
            called = task.call.take();
            Ok(())
        });
        if let Some(stream) = called {
            self.turn_away(id, &stream);
        }
    }

    /// Tells home that there is no such thread.
    fn turn_away(&self, id: u32, stream: &Stream) {
        let _ = self.forget(|task| task.id == id);
        let reason = Reason::Failed as u16;
        // If this does not arrive, the end of the stream comes.
        let _ = stream.send(0, &Refused { reason, text: &[] });
        // Closing a socket with unread frames resets it, and home would lose the refusal.
        let deadline = Deadline::ms(REFUSAL_MS);
        while stream.recv(Wait::Killable, deadline).is_ok() {}
    }

    /// Home calls one of them.
    pub(super) fn called(&self, id: u32, stream: Stream) -> Result {
        let mut refused = None;
        let mut before = None;
        self.with(id, |task| {
            if task.state == Coming::Refused {
                refused = Some(stream);
                return Ok(());
            }
            if task.task.is_some() {
                return Err(ECANCELED);
            }
            // Home calls again if the connection of the first call is lost.
            before = task.call.stream.lock().replace(stream);
            task.call.came.wake_all();
            Ok(())
        })?;
        if let Some(stream) = refused {
            self.turn_away(id, &stream);
            return Err(ECANCELED);
        }
        Ok(())
    }

    /// Does something with what is known of that thread.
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
            state: Coming::Unknown,
            task: None,
            call: CallSlot::new()?,
        };
        let result = change(&mut task)?;
        entries.push(task, GFP_KERNEL)?;
        Ok(result)
    }

    /// The current task is the one with that id: waits for its stream.
    pub(crate) fn answer(&self, id: u32, deadline: Deadline) -> Result<Stream> {
        let call = self.with(id, |task| Ok(task.call.clone()))?;
        let mut stream = None;
        let came = call.came.wait(Wait::Killable, deadline, || {
            stream = stream.take().or_else(|| call.take());
            stream.is_some()
        });
        let Some(stream) = stream else {
            self.forget(|task| task.id == id);
            return Err(came.err().unwrap_or(EINTR));
        };
        self.with(id, |task| {
            task.task = Some(task::current());
            Ok(())
        })?;
        Ok(stream)
    }

    /// The task of that thread, if it is one of these.
    pub(super) fn task(&self, id: u32) -> Option<ARef<Task>> {
        let entries = self.entries.lock();
        entries.iter().find(|entry| entry.id == id)?.task.clone()
    }

    /// All threads are here: those that home has called besides have ended there.
    pub(crate) fn complete(&self) {
        while self.forget(|entry| entry.task.is_none()) {}
    }

    /// The current task ends.
    pub(crate) fn ended(&self) {
        self.forget(|entry| {
            let its = entry.task.as_ref();
            its.is_some_and(|its| task::is_current(its))
        });
    }

    /// Forgets the first of those; false if there is none.
    fn forget(&self, which: impl Fn(&GuestTask) -> bool) -> bool {
        let mut entries = self.entries.lock();
        let at = entries.iter().position(which);
        let gone = at.and_then(|at| entries.remove(at).ok());
        drop(entries);
        gone.is_some()
    }
}
