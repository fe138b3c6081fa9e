// SPDX-License-Identifier: GPL-2.0-only

//! The log of migrations and membership changes that `/proc/hpc/events` shows.
//!
//! Locks: `EventLog::ring` is a spinlock inside which no other lock is taken. Interrupts do not
//! take it. `EventReader::line` is held while a read copies to user memory, but not while it waits
//! for an event.

use crate::{
    events::{
        line::{
            EventKind,
            EventLine,
            LoggedEvent, //
        },
        ring::Ring, //
    },
    sys::{
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        proc_stream::StreamReader,
        task,
        wait::{
            Deadline,
            Wait,
            WaitQueue, //
        },
    },
    wire::id::NodeId, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    static_lock_class,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        SetOnce,
        SpinLock, //
    },
    time::NSEC_PER_MSEC,
    uaccess::UserSliceWriter, //
};

/// The number of events that the log keeps.
const CAPACITY: usize = 4096;

#[pin_data]
struct EventLog {
    #[pin]
    ring: SpinLock<Ring<KVVec<Option<LoggedEvent>>>>,
    #[pin]
    readers: WaitQueue,
}

static LOG: SetOnce<Pin<KBox<EventLog>>> = SetOnce::new();

/// Creates the empty log.
pub(crate) fn start() -> Result {
    let ring = Ring::new(KVVec::from_elem(None, CAPACITY, GFP_KERNEL)?);
    let log = pin_init!(EventLog {
        ring <- new_spinlock!(ring, "EventLog::ring"),
        readers <- WaitQueue::new(c"EventLog::readers", static_lock_class!()),
    });
    LOG.populate(KBox::pin_init(log, GFP_KERNEL)?);
    Ok(())
}

/// Appends an event. Neither sleeps nor allocates.
pub(crate) fn record(kind: EventKind) {
    if let Some(log) = LOG.as_ref() {
        let time_ms = task::clocks().realtime / NSEC_PER_MSEC;
        log.ring.lock().push(LoggedEvent { time_ms, kind });
        log.readers.wake_all();
    }
}

/// Appends a change in the membership state of a node.
pub(crate) fn node(node: NodeId, state: &'static str, reason: &'static str) {
    record(EventKind::Node {
        node: node.get(),
        state,
        reason,
    });
}

/// The line that a reader is receiving.
struct CurrentLine {
    text: EventLine,
    /// The position in the log after this line.
    next: u64,
}

/// An open `/proc/hpc/events`. It starts at the oldest event in the log.
#[pin_data]
pub(crate) struct EventReader {
    log: &'static EventLog,
    /// The position of the first event that has not been read completely.
    position: Atomic<u64>,
    #[pin]
    line: KillableMutex<CurrentLine>,
}

impl EventReader {
    /// Copies the available lines. Splits a line only if it is the first one and does not fit.
    fn copy(&self, to: &mut UserSliceWriter) -> Result<usize> {
        let mut line = self.line.enter(Wait::Killable, Deadline::NEVER)?;
        let mut total = 0;
        loop {
            if line.text.unread().is_empty() {
                self.position.store(line.next, Relaxed);
                let Some(fetched) = self.log.ring.lock().fetch(line.next) else {
                    return Ok(total);
                };
                line.text.set(&fetched);
                line.next += fetched.count();
            }
            let unread = line.text.unread();
            if total > 0 && unread.len() > to.len() {
                return Ok(total);
            }
            let part = unread.get(..to.len()).unwrap_or(unread);
            if let Err(error) = to.write_slice(part) {
                return if total == 0 { Err(error) } else { Ok(total) };
            }
            let copied = part.len();
            line.text.consume(copied);
            total += copied;
        }
    }
}

impl StreamReader for EventReader {
    fn open() -> Result<Pin<KBox<Self>>> {
        let log: &EventLog = LOG.as_ref().ok_or(ENODEV)?;
        let next = log.ring.lock().start();
        let text = EventLine::EMPTY;
        let reader = pin_init!(Self {
            log,
            position: Atomic::new(next),
            line <- new_killable_mutex!(CurrentLine { text, next }, "EventReader::line"),
        });
        KBox::pin_init(reader, GFP_KERNEL_ACCOUNT)
    }

    fn read(&self, to: &mut UserSliceWriter, wait: Wait) -> Result<usize> {
        while !to.is_empty() {
            self.queue()
                .wait(wait, Deadline::NEVER, || self.is_readable())?;
            // Another task that shares the file may have taken the lines.
            if let copied @ 1.. = self.copy(to)? {
                return Ok(copied);
            }
        }
        Ok(0)
    }

    fn is_readable(&self) -> bool {
        self.position.load(Relaxed) != self.log.ring.lock().end()
    }

    fn queue(&self) -> &'static WaitQueue {
        &self.log.readers
    }
}
