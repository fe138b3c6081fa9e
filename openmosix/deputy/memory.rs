// SPDX-License-Identifier: GPL-2.0-only

//! Accesses the memory of a departed process from home.
//!
//! Home has the mappings but no pages. It fetches copies over the page stream, for [system
//! calls](super::copies) and for other processes (`/proc/PID/mem`, `ps`). The guest fetches the
//! pages of mapped files from home.

use super::{
    copies::PageCopies,
    usage::GuestSize,
    writeback::FailedReturns,
    Deputy, //
};
use crate::{
    cluster,
    fault_inject::{
        self,
        Point, //
    },
    limits::{
        self,
        IMAGE_STALLS_MS,
        PEER_TIMEOUT_MS, //
    },
    link::{
        pool,
        stream::{
            Frame,
            ReplyFrame,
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
            PAGE, //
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
        RequestMessage,
        BULK, //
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
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SpinLock, //
    },
    task::Task, //
};

/// The timeout in milliseconds for requests on behalf of other processes.
const REMOTE_ACCESS_MS: u32 = 10_000;

/// The page stream of a process. Only one request is outstanding at a time.
#[pin_data]
pub(crate) struct PageStream {
    stream: Stream,
    /// The secret that identifies the guest on its node.
    token: Token,
    /// The sequence number of the last request. The mutex is held until the reply arrives.
    #[pin]
    last: KillableMutex<u64>,
    /// The number of replies so far.
    pub(super) replies: Atomic<u64>,
    is_over: Atomic<bool>,
    /// Held while pages of the guest are installed at home, or returned.
    #[pin]
    pub(super) copying: KillableMutex<()>,
    /// Held while a deputy takes the events of the mapped files, and sends their effects.
    #[pin]
    pub(super) invalidating: KillableMutex<()>,
    /// The temporary copies in the home address space, which all deputies share.
    #[pin]
    pub(super) copies: Mutex<PageCopies>,
    pub(super) failed_returns: FailedReturns,
    pub(super) size: GuestSize,
    /// The time at which a deputy last looked for stay reasons, in milliseconds since boot.
    pub(super) stay_checked_ms: Atomic<u64>,
    /// The windows that `vfork()` children have left in the address space.
    #[pin]
    left: SpinLock<KVec<LeftWindow>>,
    has_left: Atomic<bool>,
}

/// The reply to a request for the guest's pages.
pub(super) enum FetchReply {
    /// A `Pages` frame.
    Content(Frame),
    /// The number of pages to which the process has not written.
    Nothing(usize),
}

impl PageStream {
    /// Creates the page stream of a process on `stream`.
    pub(crate) fn new(stream: Stream, token: Token) -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                stream,
                token,
                last <- new_killable_mutex!(0, "PageStream::last"),
                replies: Atomic::new(0),
                is_over: Atomic::new(false),
                copying <- new_killable_mutex!((), "PageStream::copying"),
                invalidating <- new_killable_mutex!((), "PageStream::invalidating"),
                copies <- new_mutex!(PageCopies::default(), "PageStream::copies"),
                failed_returns: FailedReturns::new(),
                size: GuestSize::new(),
                stay_checked_ms: Atomic::new(0),
                left <- new_spinlock!(KVec::new(), "PageStream::left"),
                has_left: Atomic::new(false),
            }),
            GFP_KERNEL,
        )
    }

    /// Returns the secret that identifies the guest on its node.
    pub(crate) fn token(&self) -> Token {
        self.token
    }

    /// Records a window that a `vfork()` child leaves in the address space.
    pub(super) fn keep_left(&self, window: LeftWindow) {
        // If the allocation fails, the window stays mapped until the process exits.
        let _ = self.left.lock().push(window, GFP_ATOMIC);
        self.has_left.store(true, Release);
    }

    /// Closes the windows that children have left in the memory of the current process.
    pub(crate) fn close_left(&self) {
        if self.has_left.xchg(false, Acquire) {
            let left = core::mem::take(&mut *self.left.lock());
            left.into_iter().for_each(LeftWindow::close);
        }
    }

    /// Returns whether the process has returned home or exited.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Acquire)
    }

    /// Returns whether neither node has closed the stream.
    pub(super) fn is_open(&self) -> bool {
        self.stream.connection().is_open()
    }

    /// Returns whether the guest's node has stopped responding, so that a request would time out.
    pub(super) fn is_silent(&self) -> bool {
        let connection = self.stream.connection();
        connection.silence_s() >= limits::response_ms(limits::SILENCE_MS) / 1_000
            && !cluster::is_up(connection.peer())
    }

    /// Ends the stream after the process has returned home or exited.
    pub(crate) fn retire(&self) {
        if self.is_over.xchg(true, Full) {
            return;
        }
        // A task may be waiting for a reply that will never come.
        match self.last.enter(Wait::Poll, Deadline::NEVER) {
            Ok(_) => pool::keep(&self.stream),
            Err(_) => self.stream.close(),
        }
    }

    /// Sends a request and waits for the reply.
    fn request<'a, M: RequestMessage<'a>>(
        &self,
        deadline: Deadline,
        message: &M,
    ) -> Result<ReplyFrame<M::Reply>> {
        self.exchange(deadline, || false, message)
    }

    /// Like [`Self::request`], for a request whose failure kills the process. It outlasts a sleep of
    /// this node.
    fn insist<'a, M: RequestMessage<'a>>(
        &self,
        deadline: Deadline,
        message: &M,
    ) -> Result<ReplyFrame<M::Reply>> {
        self.exchange(deadline, || self.stream.connection().is_patient(), message)
    }

    fn exchange<'a, M: RequestMessage<'a>>(
        &self,
        deadline: Deadline,
        is_patient: impl Fn() -> bool,
        message: &M,
    ) -> Result<ReplyFrame<M::Reply>> {
        let enter = |deadline| self.last.enter(Wait::Killable, deadline);
        let mut last = retry::extended(deadline, &is_patient, enter)?;
        if self.is_over() {
            return Err(ECONNRESET);
        }
        *last += 1;
        self.stream.send(*last, message)?;
        loop {
            let recv = |deadline| self.stream.recv(Wait::Killable, deadline);
            let frame = retry::extended(deadline, &is_patient, recv)?;
            self.replies.add(1, Relaxed);
            // Skip late replies to abandoned requests.
            if frame.seq() == *last {
                return Ok(ReplyFrame::new(frame));
            }
            if deadline.is_over() && !is_patient() {
                return Err(ETIMEDOUT);
            }
        }
    }

    /// Sends a request that the guest's node answers at once, and whose failure is harmless.
    pub(super) fn ask<'a, M: RequestMessage<'a>>(
        &self,
        message: &M,
    ) -> Result<ReplyFrame<M::Reply>> {
        self.request(Deadline::ms(limits::USAGE_POLL_MS), message)
    }

    /// Fetches up to `count` contiguous pages of the guest.
    pub(super) fn copy(&self, deadline: Deadline, addr: u64, count: usize) -> Result<FetchReply> {
        let fetch = pages::Fetch {
            addr,
            count: count as u64,
        };
        let frame = self.insist(deadline, &fetch)?;
        let valid = 1..=count;
        if frame.kind() == Kind::Pages {
            let got = frame.read()?.count();
            return valid
                .contains(&got)
                .then_some(FetchReply::Content(frame.into_frame()))
                .ok_or(EPROTO);
        }
        let none: pages::NoPage = frame.alternative()?.ok_or(EPROTO)?;
        match none.why.variant() {
            Some(pages::NoPageCause::Empty | pages::NoPageCause::Fault) => {
                let got = none.count as usize;
                valid
                    .contains(&got)
                    .then_some(FetchReply::Nothing(got))
                    .ok_or(EPROTO)
            }
            Some(pages::NoPageCause::Lost) => Err(EFAULT),
            _ => Err(EPROTO),
        }
    }

    /// Returns the first run of shared memory in `range` as a `Pages` frame, if there is one.
    pub(crate) fn fetch_shared(&self, range: &Range<u64>, extent: Extent) -> Result<Option<Frame>> {
        let fetch = pages::FetchShared {
            start: range.start,
            end: range.end,
            touched: u64::from(extent == Extent::Touched),
        };
        let frame = self.insist(Deadline::ms(IMAGE_STALLS_MS), &fetch)?;
        match frame.kind() {
            Kind::Pages => Ok(Some(frame.into_frame())),
            Kind::Done => Ok(None),
            Kind::NoPage => Err(EFAULT),
            _ => Err(EPROTO),
        }
    }

    /// Ends the guest, and waits until none of its threads can change memory.
    pub(super) fn terminate(&self) -> Result {
        let done = self.insist(Deadline::ms(IMAGE_STALLS_MS), &pages::Terminate {})?;
        done.read().map(drop)
    }

    /// Tells the guest's node that its eviction has found no other node.
    pub(crate) fn refuse_eviction(&self, reserved: u64) -> Result {
        self.ask(&pages::EvictRefused { reserved })?
            .read()
            .map(drop)
    }

    /// Applies encoded [`Changes`] to the guest's memory.
    pub(crate) fn poke(&self, changes: &[u8], kind: pages::PokeKind) -> Result {
        if changes.is_empty() {
            return Ok(());
        }
        let poke = pages::Poke {
            kind,
            changes: Changes::new(changes)?,
        };
        let done = self.insist(Deadline::ms(PEER_TIMEOUT_MS), &poke)?;
        done.read().map(|_| ())
    }

    /// Reads from the guest's private pages. Returns `None` if home's contents are valid.
    pub(crate) fn peek(&self, addr: u64, to: &mut [u8]) -> Result<Option<usize>> {
        let peek = pages::Peek {
            addr,
            len: to.len() as u64,
        };
        let frame = self.request(Deadline::ms(REMOTE_ACCESS_MS), &peek)?;
        if let Some(pages::NoPage { why, .. }) = frame.alternative()? {
            return match why.variant() {
                Some(pages::NoPageCause::Empty) => Ok(None),
                _ => Err(EFAULT),
            };
        }
        let bytes = frame.read()?;
        for (to, from) in to.iter_mut().zip(bytes.data) {
            *to = *from;
        }
        Ok(Some(bytes.data.len().min(to.len())))
    }

    /// Reads memory on behalf of another process. Returns the number of bytes read.
    ///
    /// Where the guest has no private page, the contents of `home` are valid: file pages, pages
    /// that a system call has fetched, and zeros.
    pub(crate) fn read(&self, home: &AddressSpace, addr: u64, to: &mut [u8]) -> usize {
        by_page(addr, to, |at, part| match self.peek(at, part) {
            Ok(Some(count)) => count == part.len(),
            Ok(None) => home.read(at, part).is_ok(),
            Err(_) => false,
        })
    }

    /// Returns the resource usage of `thread` on the guest's node, and updates its nice value
    /// there.
    pub(crate) fn usage(&self, thread: &Task) -> Result<Usage> {
        self.usage_of(Deadline::ms(REMOTE_ACCESS_MS), thread, false)
    }

    /// Like [`Self::usage`], for the current thread and with a deadline.
    pub(super) fn usage_by(&self, deadline: Deadline) -> Result<Usage> {
        self.usage_of(deadline, &task::current(), false)
    }

    /// The general form of [`Self::usage`]. See [`pages::UsageRequest::may_park`].
    pub(super) fn usage_of(
        &self,
        deadline: Deadline,
        thread: &Task,
        may_park: bool,
    ) -> Result<Usage> {
        let request = pages::UsageRequest {
            nice: task::nice_away(thread),
            may_park: may_park.into(),
            fits_home: self.size.has_fitted_home().into(),
            id: task::id(thread).1,
        };
        self.request(deadline, &request)?.read()
    }
}

/// Reads the memory of a process that is still at home on behalf of another process, without
/// populating untouched pages. Returns the number of bytes read.
pub(super) fn read_home(home: &AddressSpace, addr: u64, to: &mut [u8]) -> usize {
    by_page(addr, to, |at, part| home.read(at, part).is_ok())
}

/// Calls `copy` for each page until it fails. Returns the number of bytes copied.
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
    /// Calls `resume` to start the guest, then frees home's pages. Remote readers are blocked
    /// meanwhile, because home may still have a page that the guest has already dropped.
    pub(crate) fn release_after(&self, resume: impl FnOnce()) {
        // This fails only if the process is killed.
        let guard = self.pages.last.enter(Wait::Killable, Deadline::NEVER);
        resume();
        self.mm().release();
        drop(guard);
    }

    /// Sends the guest pages of a file that it maps.
    #[inline(never)]
    pub(super) fn send_file_pages(&self, frame: &Frame) -> Result {
        fault_inject::hit(Point::Fetch)?;
        if fault_inject::hit(Point::FetchStall).is_err() {
            return Ok(());
        }
        let fetch: pages::FetchFile = frame.read()?;
        let count = fetch.count.clamp(1, (BULK / PAGE) as u64) as usize;
        let held = retry::on_enomem(Deadline::ms(PEER_TIMEOUT_MS), || {
            self.mm().hold_file(fetch.addr, fetch.file_ref, count)
        });
        let held = match held {
            Ok(held) => held,
            // The error is reported to the program as a fault.
            Err(error) => {
                let none = pages::NoPage {
                    addr: fetch.addr,
                    count: 1,
                    why: if error == ESTALE {
                        pages::NoPageCause::Changed.into()
                    } else {
                        pages::NoPageCause::Fault.into()
                    },
                };
                return self.stream.send(frame.seq(), &none);
            }
        };
        if self.is_invalidation_due() {
            // The guest must not run with a mix of new and stale pages.
            self.stream.send(0, &Pause {})?;
        }
        self.stream.reply_pages(frame.seq(), fetch.addr, held)
    }
}
