// SPDX-License-Identifier: GPL-2.0-only

//! The call stream, as the guest uses it: questions to home, and notes from home.
//!
//! Notes may come at any time; those that come while the task waits for an answer are kept until it is
//! on its way to user mode.

use crate::{
    image,
    link::{
        pool,
        stream::{
            Frame,
            Stream, //
        },
        Deadline,
        Wait, //
    },
    retry,
    sys::{
        mm::PAGE,
        signal, //
    },
    wire::{
        life,
        pages::{
            FetchFile,
            FileRef,
            NoPage,
            Pages, //
        },
        Kind,
        Message, //
    },
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};
use kernel::{
    alloc::{
        KVVec,
        KVec, //
    },
    new_mutex,
    prelude::*,
    sync::{
        Arc,
        Mutex, //
    },
};

/// The most notes, and signals, that wait to be heeded.
const MOST: usize = 4096;

/// Milliseconds for which memory for one may be short: home has forgotten it.
const SHORT_MS: u32 = 20_000;

/// Appends to what waits. Only the guest's own task does that, and looks at it.
pub(super) fn queue<T>(waiting: &mut KVVec<T>, one: T) -> Result {
    if waiting.len() >= MOST {
        return Err(EPROTO);
    }
    retry::on_enomem(Deadline::ms(SHORT_MS), || {
        Ok(waiting.reserve(1, GFP_KERNEL)?)
    })?;
    waiting.push_within_capacity(one).map_err(|_| ENOMEM)
}

/// A message of home that answers no question.
pub(crate) enum Note {
    /// Deliver this.
    Signal(signal::Delivery),
    /// Stand still.
    Pause,
    /// Go on.
    Resume,
    /// Come home.
    Recall,
    /// A file that is mapped has changed.
    Stale(life::Stale),
}

/// See the module.
#[pin_data]
pub(crate) struct HomeRpc {
    stream: Stream,
    /// Address of the only task that may use it.
    owner: usize,
    seq: Atomic<u64>,
    /// Home has said that the process is over.
    over: Atomic<bool>,
    #[pin]
    notes: Mutex<KVVec<Note>>,
}

impl HomeRpc {
    /// The line of the current task.
    pub(crate) fn new(stream: Stream) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                stream,
                owner: me(),
                seq: Atomic::new(0),
                over: Atomic::new(false),
                notes <- new_mutex!(KVVec::new()),
            }),
            GFP_KERNEL,
        )
    }

    /// The stream.
    pub(crate) fn stream(&self) -> &Stream {
        &self.stream
    }

    /// The process is home: home has nothing more to say than that it is over here.
    pub(super) fn came_home(&self) {
        self.over.store(true, Relaxed);
    }

    /// Waits for the next frame.
    fn recv(&self, wait: Wait, deadline: Deadline) -> Result<Frame> {
        self.check()?;
        self.stream.recv(wait, deadline)
    }

    /// Fails once the process is over at home, which answers nothing from then on: a task that ends may yet touch its
    /// memory.
    fn check(&self) -> Result {
        if self.over.load(Relaxed) {
            return Err(EINTR);
        }
        Ok(())
    }

    /// Ends it; returns whether home has done so before.
    pub(super) fn end(&self) -> bool {
        let is_over = self.over.load(Relaxed);
        if is_over {
            pool::await_next(self.stream.connection());
        } else {
            self.stream.close();
        }
        is_over
    }

    /// Asks home, with more bytes in the last field of the question, and waits for the answer, however long a system
    /// call there may take. No locks are held.
    pub(crate) fn ask<'a, M: Message<'a>>(&self, message: &M, more: &[u8]) -> Result<Frame> {
        self.ask_and(Wait::Freezable, message, more)
    }

    fn ask_and<'a, M: Message<'a>>(&self, wait: Wait, message: &M, more: &[u8]) -> Result<Frame> {
        if me() != self.owner {
            return Err(EPERM);
        }
        self.check()?;
        let seq = self.seq.fetch_add(1, Relaxed) + 1;
        self.stream.send_with(seq, message, more)?;
        loop {
            let frame = self.recv(wait, Deadline::NEVER)?;
            if frame.seq() == seq {
                return Ok(frame);
            }
            self.keep(&frame)?;
        }
    }

    /// Keeps a note for later.
    fn keep(&self, frame: &Frame) -> Result {
        let note = self.read(frame)?;
        queue(&mut self.notes.lock(), note)
    }

    /// Whether a message from home is waiting.
    pub(super) fn has_note(&self) -> bool {
        let is_kept = !self.notes.lock().is_empty();
        is_kept || self.stream.connection().is_readable()
    }

    /// The next note that was kept.
    pub(crate) fn kept(&self) -> Option<Note> {
        let mut notes = self.notes.lock();
        if notes.is_empty() {
            return None;
        }
        notes.remove(0).ok()
    }

    /// Forgets that home wanted a guest to stand still which has stood still since then.
    pub(crate) fn forget_pauses(&self) {
        let mut notes = self.notes.lock();
        notes.retain(|note| !matches!(note, Note::Pause));
    }

    /// The next of those that were kept which tells what is stale.
    pub(crate) fn kept_stale(&self) -> Option<life::Stale> {
        let mut notes = self.notes.lock();
        let at = notes
            .iter()
            .position(|note| matches!(note, Note::Stale(_)))?;
        match notes.remove(at) {
            Ok(Note::Stale(stale)) => Some(stale),
            _ => None,
        }
    }

    /// The next note that is here already.
    pub(crate) fn note(&self) -> Result<Option<Note>> {
        let kept = self.kept();
        if kept.is_some() {
            return Ok(kept);
        }
        match self.recv(Wait::Poll, Deadline::NEVER) {
            Ok(frame) => self.read(&frame).map(Some),
            Err(error) if error == EAGAIN => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether home has said that the process is over, before the connection ended. Reads the frames that are left.
    pub(super) fn is_over(&self) -> bool {
        while !self.over.load(Relaxed) && !self.stream.connection().is_open() {
            match self.stream.recv(Wait::Poll, Deadline::NEVER) {
                // Anything but the end is of no use any more.
                Ok(frame) => drop(self.read(&frame)),
                Err(_) => break,
            }
        }
        self.over.load(Relaxed)
    }

    /// Reads a note.
    fn read(&self, frame: &Frame) -> Result<Note> {
        Ok(match frame.kind() {
            Kind::Signal => Note::Signal(image::signals::read(frame)?),
            Kind::Pause => Note::Pause,
            Kind::Resume => Note::Resume,
            Kind::Recall => Note::Recall,
            Kind::Stale => Note::Stale(frame.read()?),
            // The process is over at home: the same as a fatal signal here.
            Kind::Kill => {
                self.over.store(true, Relaxed);
                return Err(EINTR);
            }
            _ => return Err(EPROTO),
        })
    }

    /// Waits for the next note, however long the process may be stopped. No locks are held.
    pub(crate) fn next_note(&self) -> Result<Note> {
        self.read(&self.recv(Wait::Freezable, Deadline::NEVER)?)
    }
}

/// The lines of all tasks of a guest.
#[pin_data]
pub(crate) struct HomeLines {
    #[pin]
    lines: Mutex<KVec<Arc<HomeRpc>>>,
}

impl HomeLines {
    /// Those of a guest with one task.
    pub(crate) fn new(first: Arc<HomeRpc>) -> Result<Arc<Self>> {
        let mut lines = KVec::new();
        lines.push(first, GFP_KERNEL)?;
        Arc::pin_init(
            pin_init!(Self {
                lines <- new_mutex!(lines, "guest::HomeLines::lines"),
            }),
            GFP_KERNEL,
        )
    }

    /// One more.
    pub(crate) fn add(&self, line: Arc<HomeRpc>) -> Result {
        Ok(self.lines.lock().push(line, GFP_KERNEL)?)
    }

    /// One less.
    pub(super) fn remove(&self, line: &Arc<HomeRpc>) {
        let mut lines = self.lines.lock();
        let at = lines.iter().position(|other| Arc::ptr_eq(other, line));
        let gone = at.and_then(|at| lines.remove(at).ok());
        drop(lines);
        drop(gone);
    }

    /// One of them.
    pub(super) fn any(&self) -> Option<Arc<HomeRpc>> {
        self.lines.lock().first().cloned()
    }
}

impl HomeRpc {
    /// Reads pages of a file that is mapped at `addr`; returns how many there are from the first on. `ESTALE` if home has
    /// something else there by now.
    pub(super) fn read_files(
        &self,
        addr: u64,
        file_ref: FileRef,
        pages: &mut [&mut [u8]],
    ) -> Result<usize> {
        let asked = FetchFile {
            addr,
            count: pages.len() as u64,
            file_ref,
        };
        // The address space may be locked.
        let frame = self.ask_and(Wait::Killable, &asked, &[])?;
        if frame.kind() == Kind::NoPage {
            let none: NoPage = frame.read()?;
            return match none.why {
                NoPage::CHANGED => Err(ESTALE),
                _ => Ok(0),
            };
        }
        let got: Pages<'_> = frame.read()?;
        if got.addr() != addr {
            return Err(EPROTO);
        }
        let mut count = 0;
        for (to, (_, from)) in pages.iter_mut().zip(got.iter()) {
            if to.len() != PAGE {
                return Err(EINVAL);
            }
            to.copy_from_slice(from);
            count += 1;
        }
        Ok(count)
    }
}

/// Identifies the current task.
fn me() -> usize {
    kernel::task::Task::current_raw() as usize
}
