// SPDX-License-Identifier: GPL-2.0-only

//! Streams on which no thread waits.
//!
//! The socket queues a work item when something arrives. The item takes all frames that are there, and returns: a stream on
//! which nothing happens costs memory, and nothing else.
//!
//! An item never runs twice at once. If something arrives while it runs, it runs once more.

use super::{
    stream::{
        Frame,
        Stream, //
    },
    Deadline,
    Wait, //
};
use crate::sys::{
    watcher::{
        Watcher,
        WatchingWork, //
    },
    workqueue::{
        self,
        WorkQueue, //
    },
};
use kernel::{
    impl_has_delayed_work, new_delayed_work,
    prelude::*,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Release, //
        },
        Arc, //
    },
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// Frames that are taken in one run. Then it is the turn of others, whose items may wait for a thread.
const TURN: u32 = 64;

/// Milliseconds for which a peer may send nothing but frames of another epoch.
const STALE_MS: u32 = 4_000;

/// The one who takes the frames of a stream. All of this is called in a work item, and may sleep, but not for the peer to
/// ask for something.
pub(crate) trait Receive: Send + Sync + Sized + 'static {
    /// Takes the next frame; false if it was the last.
    fn take(&self, stream: &Stream, frame: &Frame) -> Result<bool>;

    /// No more frames are there. Returns the milliseconds after which this is to be called again, if nothing arrives
    /// before.
    fn rest(&self) -> Result<Option<u32>> {
        Ok(None)
    }

    /// Nothing is taken any more: after the last frame, or an error. Called once.
    fn finish(&self, stream: &Stream, end: Result);
}

/// The work item of a stream.
///
/// It and the socket refer to each other from [`Receiver::begin`] until the connection has ended, or the last frame was
/// taken.
#[pin_data]
pub(crate) struct Receiver<R: Receive> {
    stream: Stream,
    role: R,
    queue: &'static WorkQueue,
    /// False before [`Receiver::begin`], and after the end.
    takes: Atomic<bool>,
    #[pin]
    work: DelayedWork<Self>,
}

impl_has_delayed_work! {
    impl{R: Receive} HasDelayedWork<Self> for Receiver<R> { self.work }
}

/// The next step of an item.
enum Next {
    /// It waits for the next frame.
    Frame,
    /// It runs again after so many milliseconds, if not before.
    Look(u32),
    /// It never runs again.
    Nothing,
}

impl<R: Receive> WorkItem for Receiver<R> {
    type Pointer = Arc<Self>;

    fn run(receiver: Arc<Self>) {
        // After the end the connection may have another use.
        if !receiver.takes.load(Acquire) {
            return;
        }
        let end = match receiver.take_all() {
            Ok(Next::Frame) => return,
            Ok(Next::Look(ms)) => return workqueue::run_after_on(receiver.queue, receiver, ms),
            Ok(Next::Nothing) => Ok(()),
            Err(error) => Err(error),
        };
        receiver.takes.store(false, Release);
        receiver.stream.connection().notify(None);
        receiver.role.finish(&receiver.stream, end);
    }
}

impl<R: Receive> WatchingWork for Receiver<R> {
    fn wake(self: Arc<Self>) {
        self.run_soon();
    }
}

impl<R: Receive> Receiver<R> {
    /// Makes ready to take frames by work on `queue`. None is taken yet.
    pub(crate) fn new(stream: Stream, role: R, queue: &'static WorkQueue) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                stream,
                role,
                queue,
                takes: Atomic::new(false),
                work <- new_delayed_work!("Receiver::work"),
            }),
            GFP_KERNEL,
        )
    }

    /// Takes frames from here on.
    pub(crate) fn begin(self: Arc<Self>) {
        let watcher = Watcher::Work(self.clone());
        self.stream.connection().notify(Some(watcher));
        // Not before: the item may find the end at once, and has the socket forget it.
        self.takes.store(true, Release);
        // Frames that were there before have woken nobody.
        self.run_soon();
    }

    /// Has the item look whether there is something to do. Never sleeps.
    pub(crate) fn run_soon(self: &Arc<Self>) {
        workqueue::run_now_on(self.queue, self.clone());
    }

    /// The stream.
    pub(crate) fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Takes the frames that are there, but not for ever.
    fn take_all(&self) -> Result<Next> {
        for _ in 0..TURN {
            let frame = match self.stream.recv(Wait::Poll, Deadline::ms(STALE_MS)) {
                Err(error) if error == EAGAIN => {
                    return Ok(self.role.rest()?.map_or(Next::Frame, Next::Look));
                }
                heard => heard?,
            };
            if !self.role.take(&self.stream, &frame)? {
                return Ok(Next::Nothing);
            }
        }
        Ok(Next::Look(0))
    }
}
