// SPDX-License-Identifier: GPL-2.0-only

//! The memory of a departed process, seen from home.
//!
//! Home has the mappings and no pages. Over the page stream it gets copies of them, for [system calls](super::copies) and
//! for others who look at the process (`/proc/PID/mem`, `ps`). The guest gets pages of its files from home.

use super::{
    copies::Loans,
    Deputy, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    limits::{
        IMAGE_STALLS_MS,
        PEER_TIMEOUT_MS, //
    },
    link::{
        pool,
        stream::{
            Frame,
            Stream, //
        },
        Deadline,
        Wait, //
    },
    process::target::Token,
    retry,
    sys::{
        family::Extent,
        guest::LeftWindow,
        killable_mutex::{
            new_killable_mutex,
            KillableMutex, //
        },
        mm::{
            AddressSpace,
            PAGE,
            RUN, //
        },
        task, //
    },
    wire::{
        changes::Changes,
        life::{
            Pause,
            Usage, //
        },
        pages,
        Kind,
        Message, //
    }, //
};
use core::{
    ops::Range, //
};
use kernel::sync::atomic::{
    Acquire,
    Full,
    Release, //
};
use kernel::{
    new_mutex,
    new_spinlock,
    prelude::*,
    sync::{
        atomic::Atomic,
        Arc,
        Mutex,
        SpinLock, //
    },
    task::Task, //
};

/// Milliseconds that others wait who look at the memory of the process.
const LOOK_MS: u32 = 10_000;

/// The page stream of a process, with one request on it at a time.
#[pin_data]
pub(crate) struct PageStream {
    stream: Stream,
    /// The secret by which the guest is found.
    token: Token,
    /// Number of the last request; who is inside has asked, and waits for the answer.
    #[pin]
    last: KillableMutex<u64>,
    is_over: Atomic<bool>,
    /// Held while pages of the guest are installed at home, or returned.
    #[pin]
    pub(super) copying: KillableMutex<()>,
    /// The temporary copies in the home address space, which all deputies share.
    #[pin]
    pub(super) loans: Mutex<Loans>,
    /// When a return first failed on a full file system, in milliseconds since boot, or 0.
    pub(super) full_since_ms: Atomic<u64>,
    /// Windows of children that have borrowed the memory.
    #[pin]
    left: SpinLock<KVec<LeftWindow>>,
    has_left: Atomic<bool>,
}

/// The guest's pages at an address.
pub(super) enum Answer {
    /// `Pages`.
    Content(Frame),
    /// To so many pages the process has not written.
    Nothing(usize),
}

impl PageStream {
    /// Runs the page stream of a process on `stream`.
    pub(crate) fn new(stream: Stream, token: Token) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                            stream,
                            token,
                            last <- new_killable_mutex!(0, "PageStream::last"),
                            is_over: Atomic::new(false),
                            copying <- new_killable_mutex!((), "PageStream::copying"),
                            loans <- new_mutex!(Loans::new(), "PageStream::loans"),
            full_since_ms: Atomic::new(0),
                            left <- new_spinlock!(KVec::new(), "PageStream::left"),
                            has_left: Atomic::new(false),
                        }),
            GFP_KERNEL,
        )
    }

    /// The secret by which the guest is found.
    pub(crate) fn token(&self) -> Token {
        self.token
    }

    /// A child that has borrowed the memory leaves a window there.
    pub(super) fn keep_left(&self, window: LeftWindow) {
        // Without memory to remember it, it stays as long as the process.
        let _ = self.left.lock().push(window, GFP_ATOMIC);
        self.has_left.store(true, Release);
    }

    /// Closes the windows that children have left in the memory of the current process.
    pub(super) fn close_left(&self) {
        if self.has_left.xchg(false, Acquire) {
            let left = core::mem::take(&mut *self.left.lock());
            left.into_iter().for_each(LeftWindow::close);
        }
    }

    /// Whether the process is home, or over.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Acquire)
    }

    /// Ends it: the process is home, or over.
    pub(crate) fn retire(&self) {
        if self.is_over.xchg(true, Full) {
            return;
        }
        // Somebody may wait for an answer, which comes no more.
        match self.last.enter(Wait::Poll, Deadline::NEVER) {
            Ok(_) => pool::keep(&self.stream),
            Err(_) => self.stream.close(),
        }
    }

    /// Asks, and waits for the answer.
    fn ask<'a, M: Message<'a>>(&self, deadline: Deadline, message: &M) -> Result<Frame> {
        let mut last = self.last.enter(Wait::Killable, deadline)?;
        if self.is_over() {
            return Err(ECONNRESET);
        }
        *last += 1;
        self.stream.send(*last, message)?;
        loop {
            let frame = self.stream.recv(Wait::Killable, deadline)?;
            // An answer to a request that its asker gave up is late.
            if frame.seq() == *last {
                return Ok(frame);
            }
            if deadline.is_over() {
                return Err(ETIMEDOUT);
            }
        }
    }

    /// Copies up to `count` pages of the guest that lie one after the other.
    pub(super) fn copy(&self, deadline: Deadline, addr: u64, count: usize) -> Result<Answer> {
        let fetch = pages::Fetch {
            addr,
            count: count as u64,
        };
        let frame = self.ask(deadline, &fetch)?;
        let most = 1..=count;
        if frame.kind() == Kind::Pages {
            let got = frame.read::<pages::Pages<'_>>()?.count();
            return most
                .contains(&got)
                .then_some(Answer::Content(frame))
                .ok_or(EPROTO);
        }
        let none: pages::NoPage = frame.read()?;
        match none.why {
            pages::NoPage::EMPTY | pages::NoPage::FAULT => {
                let got = none.count as usize;
                most.contains(&got)
                    .then_some(Answer::Nothing(got))
                    .ok_or(EPROTO)
            }
            pages::NoPage::LOST => Err(EFAULT),
            _ => Err(EPROTO),
        }
    }

    /// Returns the first run of shared memory in `range` as a `Pages` frame, if there is one.
    pub(super) fn fetch_shared(&self, range: &Range<u64>, extent: Extent) -> Result<Option<Frame>> {
        let fetch = pages::FetchShared {
            start: range.start,
            end: range.end,
            touched: u64::from(extent == Extent::Touched),
        };
        let frame = self.ask(Deadline::ms(IMAGE_STALLS_MS), &fetch)?;
        match frame.kind() {
            Kind::Pages => Ok(Some(frame)),
            Kind::Done => Ok(None),
            Kind::NoPage => Err(EIO),
            _ => Err(EPROTO),
        }
    }

    /// Ends the guest, and waits until none of its threads can change memory.
    pub(super) fn terminate(&self) -> Result {
        let done = self.ask(Deadline::ms(IMAGE_STALLS_MS), &pages::Terminate {})?;
        done.read::<pages::Done>().map(drop)
    }

    /// Has the guest change its memory: encoded [`Changes`].
    pub(super) fn change(&self, changes: &[u8]) -> Result {
        if changes.is_empty() {
            return Ok(());
        }
        let poke = pages::Poke {
            changes: Changes::new(changes)?,
        };
        let done = self.ask(Deadline::ms(PEER_TIMEOUT_MS), &poke)?;
        done.read::<pages::Done>().map(|_| ())
    }

    /// Copies bytes of the guest's own pages; `None` where home's content is right.
    pub(crate) fn peek(&self, addr: u64, to: &mut [u8]) -> Result<Option<usize>> {
        let peek = pages::Peek {
            addr,
            len: to.len() as u64,
        };
        let frame = self.ask(Deadline::ms(LOOK_MS), &peek)?;
        if frame.kind() == Kind::NoPage {
            return match frame.read::<pages::NoPage>()?.why {
                pages::NoPage::EMPTY => Ok(None),
                _ => Err(EFAULT),
            };
        }
        let bytes: pages::Bytes<'_> = frame.read()?;
        for (to, from) in to.iter_mut().zip(bytes.data) {
            *to = *from;
        }
        Ok(Some(bytes.data.len().min(to.len())))
    }

    /// Reads memory for somebody outside; returns how many bytes there were.
    ///
    /// Where the guest has no content, that of `home` is right: pages of files, pages that a system call has fetched,
    /// and zeros.
    pub(crate) fn read(&self, home: &AddressSpace, addr: u64, to: &mut [u8]) -> usize {
        by_page(addr, to, |at, part| match self.peek(at, part) {
            Ok(Some(count)) => count == part.len(),
            Ok(None) => home.read(at, part).is_ok(),
            Err(_) => false,
        })
    }

    /// Returns what the guest's half of a thread uses of its node, and sets its nice value to that of the thread.
    pub(crate) fn usage(&self, thread: &Task) -> Result<Usage> {
        self.usage_of(Deadline::ms(LOOK_MS), thread)
    }

    /// The same of the current thread, with another deadline.
    pub(super) fn usage_by(&self, deadline: Deadline) -> Result<Usage> {
        self.usage_of(deadline, &task::current())
    }

    fn usage_of(&self, deadline: Deadline, thread: &Task) -> Result<Usage> {
        let nice = task::nice_away(thread);
        let (_, id) = task::id(thread);
        self.ask(deadline, &pages::UsageRequest { nice, id })?
            .read()
    }
}

/// Reads the memory of a process that is yet at home, for somebody outside; returns how many bytes there were. Pages
/// that the process has not touched stay untouched.
pub(super) fn read_home(home: &AddressSpace, addr: u64, to: &mut [u8]) -> usize {
    by_page(addr, to, |at, part| home.read(at, part).is_ok())
}

/// Goes on page by page as long as `copy` can; returns how many bytes that were.
fn by_page(addr: u64, to: &mut [u8], mut copy: impl FnMut(u64, &mut [u8]) -> bool) -> usize {
    let mut done = 0;
    while let Some(rest) = to.get_mut(done..).filter(|rest| !rest.is_empty()) {
        let at = addr.wrapping_add(done as u64);
        let room = (PAGE - at as usize % PAGE).min(rest.len());
        if !rest.get_mut(..room).is_some_and(|part| copy(at, part)) {
            break;
        }
        done += room;
    }
    done
}

impl Deputy {
    /// Frees home's own pages after `resume` has let the guest go on, which has them all. Others who look at the memory
    /// wait meanwhile: a page that the guest has dropped is still here.
    pub(crate) fn release_after(&self, resume: impl FnOnce()) {
        // This fails only if the process is killed.
        let gate = self.pages.last.enter(Wait::Killable, Deadline::NEVER);
        resume();
        self.mm().release();
        drop(gate);
    }

    /// Sends the guest pages of a file that it maps.
    #[inline(never)]
    pub(super) fn lend(&self, frame: &Frame) -> Result {
        fault_inject::hit(Point::Fetch)?;
        let fetch: pages::FetchFile = frame.read()?;
        let count = fetch.count.clamp(1, RUN as u64) as usize;
        let held = retry::on_enomem(Deadline::ms(PEER_TIMEOUT_MS), || {
            self.mm().hold_file(fetch.addr, fetch.file_ref, count)
        });
        let held = match held {
            Ok(held) => held,
            // Any other error is that of the program.
            Err(error) => {
                let none = pages::NoPage {
                    addr: fetch.addr,
                    count: 1,
                    why: if error == ESTALE {
                        pages::NoPage::CHANGED
                    } else {
                        pages::NoPage::FAULT
                    },
                };
                return self.stream.send(frame.seq(), &none);
            }
        };
        if self.has_due_news() {
            // It must not go on with new pages beside old ones.
            self.stream.send(0, &Pause {})?;
        }
        let head = pages::Pages::head(fetch.addr, held.count() as u32);
        let mut parts: [&[u8]; RUN + 1] = [&head; RUN + 1];
        for (part, page) in parts.iter_mut().skip(1).zip(held.iter()) {
            *part = page;
        }
        let parts = parts.get(..=held.count()).ok_or(EINVAL)?;
        self.stream.send_parts(Kind::Pages, frame.seq(), parts)
    }
}
