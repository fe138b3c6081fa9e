// SPDX-License-Identifier: GPL-2.0-only

//! The page stream of a guest, over which home reads and writes the guest's memory.
//!
//! Work items serve the stream, because the guest's task usually waits for the very system call
//! that needs the page. An idle stream occupies no thread.

use super::{
    local,
    shares,
    table,
    Guest, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    image::loan,
    limits::{
        IMAGE_STALLS_MS,
        JOIN_MS,
        PAGES_ENOMEM_MS, //
    },
    link::{
        pool,
        receiver::{
            Receive,
            Receiver, //
        },
        stream::{
            Frame,
            Stream, //
        },
        Connection,
        Deadline, //
    },
    process::clock,
    retry,
    sys::{
        self,
        machine,
        mm::{
            AddressSpace,
            PageContent,
            PAGE,
            RUN, //
        },
        wait::poll_until,
        workqueue, //
    },
    wire::{
        life::Usage,
        pages::{
            self,
            addresses, //
        },
        prepare::{
            EarlyJoin,
            Join, //
        },
        Kind, //
    },
};
use kernel::{
    alloc::KVVec,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc, //
    },
};

/// Milliseconds between checks of an idle stream after the guest has exited. Also the timeout once
/// the address space has been freed.
const IDLE_POLL_MS: u32 = 4_000;

/// Accepts a stream that home has opened: the call stream of a thread, or a page stream, which is
/// then served until it ends. Any node may open a lane, to get memory that was lent to it.
pub(crate) fn accept(connection: Arc<Connection>) -> Result {
    let (stream, first) = Stream::accept(connection, Deadline::ms(JOIN_MS))?;
    if first.kind() == Kind::Redeem {
        return loan::serve_lane(&stream, &first);
    }
    let home = stream.connection().peer();
    let guest = if first.kind() == Kind::EarlyJoin {
        let EarlyJoin { token } = first.read()?;
        let guest = table::await_guest(&token, home, stream.connection())?;
        fault_inject::hit(Point::StartJoin)?;
        guest
    } else {
        let join: Join = first.read()?;
        if join.id != 0 {
            return accept_thread(&stream, &join, first.seq());
        }
        table::find(&join.token, home).ok_or(ENOENT)?
    };
    let role = PageServer {
        guest: guest.clone(),
        ended_ms: Atomic::new(0),
    };
    // Allocate before replying: once home has the reply, `ENOMEM` can no longer be reported.
    let server = Receiver::new(stream.clone(), role, &workqueue::STREAMS)?;
    guest.attach_page_stream(server.clone())?;
    // The guest also holds the stream, so close it on failure, or home would keep waiting.
    let sent = stream.send(first.seq(), &pages::Done { len: 0 });
    sent.inspect_err(|_| stream.close())?;
    server.begin();
    Ok(())
}

/// Hands a call stream to its thread. `seq` is 0 if the thread joins before its process is
/// quiesced, and needs no reply.
fn accept_thread(stream: &Stream, join: &Join, seq: u64) -> Result {
    let threads = table::threads(&join.token, stream.connection().peer()).ok_or(ENOENT)?;
    threads.offer_stream(join.id, stream.clone())?;
    if seq != 0 {
        stream.send(seq, &pages::Done { len: 0 })?;
    }
    Ok(())
}

/// Serves home's requests on the page stream of a guest.
pub(super) struct PageServer {
    guest: Arc<Guest>,
    /// Since when the stream has been idle after the end of the guest, in milliseconds since boot;
    /// otherwise 0.
    ended_ms: Atomic<u64>,
}

impl Receive for PageServer {
    fn take(&self, stream: &Stream, frame: &Frame) -> Result<bool> {
        if frame.kind() == Kind::Free {
            return Ok(false);
        }
        let memory = self.guest.memory.get().ok_or(ESRCH)?;
        serve(&self.guest, &memory, stream, frame)?;
        self.ended_ms.store(0, Relaxed);
        Ok(true)
    }

    fn rest(&self) -> Result<Option<u32>> {
        if !self.guest.has_ended() {
            return Ok(None);
        }
        let limit_ms = if self.guest.has_memory() {
            IMAGE_STALLS_MS
        } else {
            IDLE_POLL_MS
        };
        let now_ms = machine::now_ms();
        match self.ended_ms.load(Relaxed) {
            0 => self.ended_ms.store(now_ms, Relaxed),
            // The process has exited, and home should have ended this stream by now.
            ended_ms if now_ms - ended_ms >= u64::from(limit_ms) => return Err(ETIMEDOUT),
            _ => {}
        }
        Ok(Some(IDLE_POLL_MS))
    }

    fn finish(&self, stream: &Stream, end: Result) {
        self.guest.detach_page_stream();
        match end {
            Ok(()) => pool::answer(stream.connection().clone()),
            Err(error) => {
                pr_debug!("page stream failed: {error:?}\n");
                stream.close();
            }
        }
    }
}

/// Serves one request.
fn serve(guest: &Guest, memory: &AddressSpace, stream: &Stream, frame: &Frame) -> Result {
    match frame.kind() {
        Kind::UsageRequest => return report_usage(guest, memory, stream, frame),
        Kind::ClockRequest => return clock::answer(stream, frame),
        Kind::SetClocks => {
            let len = guest.restart_clocks(frame.read()?).into();
            return stream.send(frame.seq(), &pages::Done { len });
        }
        Kind::EvictRefused => guest.refuse_eviction(frame.read()?, machine::now_ms()),
        Kind::CancelMemory => guest.outflow.end(),
        _ => return serve_memory(guest, memory, stream, frame),
    }
    stream.send(frame.seq(), &pages::Done { len: 0 })
}

/// Serves a request that accesses memory.
fn serve_memory(guest: &Guest, memory: &AddressSpace, stream: &Stream, frame: &Frame) -> Result {
    if matches!(frame.kind(), Kind::Poke | Kind::Terminate) {
        local::suspend(guest.origin.node);
    }
    let deadline = Deadline::ms(PAGES_ENOMEM_MS);
    let mut buffer = retry_on_enomem(stream, deadline, || {
        Ok(KVVec::from_elem(0u8, PAGE, GFP_KERNEL)?)
    })?;
    let page = buffer.first_chunk_mut().ok_or(EINVAL)?;
    match frame.kind() {
        Kind::Terminate => terminate(guest, stream, frame),
        Kind::FetchShared => fetch_shared(guest, memory, stream, frame, deadline, page),
        // The OOM reaper may have emptied the private memory of a guest that has ended.
        Kind::Fetch | Kind::Peek if guest.has_ended() => {
            no_pages(stream, frame.seq(), 0, 1, pages::NoPageCause::Lost)
        }
        Kind::Fetch => fetch(memory, stream, frame, deadline, page),
        Kind::Poke => poke(memory, stream, frame, deadline, page),
        Kind::Peek => peek(memory, stream, frame, page),
        _ => Err(EPROTO),
    }
}

/// Reports the resource usage of a task, and applies its nice value.
fn report_usage(guest: &Guest, memory: &AddressSpace, stream: &Stream, frame: &Frame) -> Result {
    let request: pages::UsageRequest = frame.read()?;
    guest.record_poll(request.fits_home != 0);
    let thread = guest.threads().task(request.id);
    let task = thread.as_deref().unwrap_or(guest.task());
    let (minor_faults, major_faults) = sys::task::faults(task);
    // The count visits all threads, and home reads it only from the leader, which never parks.
    let running = match request.may_park {
        0 => sys::task::running_threads(task),
        _ => 0,
    };
    let is_asleep = sys::task::awaits_futex(task);
    let is_parked = is_asleep && request.may_park != 0 && guest.threads().park(request.id);
    sys::task::set_guest_nice(task, shares::nice(guest.origin.node, request.nice));
    stream.send(
        frame.seq(),
        &Usage {
            cpu_ns: sys::task::cpu_time(task),
            resident: guest.resident(),
            needed: memory.dirty(),
            peak: memory.peak(),
            minor_faults,
            major_faults,
            running: running.into(),
            asleep: (is_asleep || guest.awaits_pipe.load(Relaxed)).into(),
            parked: is_parked.into(),
            clocks_stopped: sys::clocks::are_stopped(task).into(),
            totals: guest.totals(),
        },
    )
}

/// Sends pages that a system call at home needs.
fn fetch(
    memory: &AddressSpace,
    stream: &Stream,
    frame: &Frame,
    deadline: Deadline,
    page: &mut [u8; PAGE],
) -> Result {
    fault_inject::hit(Point::Fetch)?;
    let seq = frame.seq();
    let fetch: pages::Fetch = frame.read()?;
    let count = fetch.count.clamp(1, RUN as u64) as usize;
    let len = (count * PAGE) as u64;
    if fetch.addr % PAGE as u64 != 0 || fetch.addr.checked_add(len).is_none() {
        return Err(EPROTO);
    }
    match copy(memory, stream, fetch.addr, count, deadline, page) {
        Ok((count, PageContent::Copied, bytes)) => {
            let head = pages::Pages::head(fetch.addr, count);
            stream.send_parts(Kind::Pages, seq, &[&head, &bytes])
        }
        Ok((count, PageContent::None, _)) => {
            no_pages(stream, seq, fetch.addr, count, pages::NoPageCause::Empty)
        }
        Ok((_, PageContent::Unmapped, _)) => {
            no_pages(stream, seq, fetch.addr, 1, pages::NoPageCause::Fault)
        }
        Err(error) if error == ENOMEM || !stream.connection().is_open() => Err(error),
        // Only the system call fails; the guest survives.
        Err(_) => no_pages(stream, seq, fetch.addr, 1, pages::NoPageCause::Lost),
    }
}

/// Kills the guest, and answers when its threads have released their robust futexes.
fn terminate(guest: &Guest, stream: &Stream, frame: &Frame) -> Result {
    sys::signal::kill(guest.task());
    let deadline = Deadline::ms(IMAGE_STALLS_MS);
    poll_until(deadline, 1, || sys::task::memory_users(guest.task()) == 0)?;
    stream.send(frame.seq(), &pages::Done { len: 0 })
}

/// Sends the next run of shared memory for writeback.
fn fetch_shared(
    guest: &Guest,
    memory: &AddressSpace,
    stream: &Stream,
    frame: &Frame,
    deadline: Deadline,
    page: &mut [u8; PAGE],
) -> Result {
    let pages::FetchShared {
        start,
        end,
        touched,
    } = frame.read()?;
    if start >= end || (start | end) % PAGE as u64 != 0 {
        return Err(EPROTO);
    }
    let limit = if touched == 0 {
        Some(start..end)
    } else {
        guest.touched.lock().clone()
    };
    let range = limit.map(|limit| start.max(limit.start)..end.min(limit.end));
    let run = range
        .filter(|range| !range.is_empty())
        .and_then(|range| memory.next_shared_run(range));
    let Some((addr, count)) = run else {
        return stream.send(frame.seq(), &pages::Done { len: 0 });
    };
    match copy(memory, stream, addr, count, deadline, page) {
        Ok((count, PageContent::Copied, bytes)) => {
            let head = pages::Pages::head(addr, count);
            stream.send_parts(Kind::Pages, frame.seq(), &[&head, &bytes])
        }
        _ => no_pages(stream, frame.seq(), addr, 1, pages::NoPageCause::Lost),
    }
}

/// Applies the changes that a system call at home has made to memory.
fn poke(
    memory: &AddressSpace,
    stream: &Stream,
    frame: &Frame,
    deadline: Deadline,
    page: &mut [u8; PAGE],
) -> Result {
    let poke: pages::Poke<'_> = frame.read()?;
    let mut len = 0;
    for (addr, data) in poke.changes.iter() {
        let apply = || match poke.kind {
            pages::PokeKind::Originals => memory.supply(addr, data),
            pages::PokeKind::OverZeros => change_zeros(memory, addr, data),
            pages::PokeKind::Stores => change(memory, addr, data, page),
        };
        match retry_on_enomem(stream, deadline, apply) {
            // The address is mapped at home, but not in the guest.
            Err(error) if error == EFAULT => {}
            changed => changed?,
        }
        len += data.len() as u64;
    }
    stream.send(frame.seq(), &pages::Done { len })
}

/// Gives the guest a private page unless it has one, because a work item cannot fault it in. Shared
/// memory needs none.
fn ensure_page(memory: &AddressSpace, addr: u64, data: &[u8]) -> Result {
    match memory.supply(addr, data) {
        Err(error) if error == EFAULT => Ok(()),
        supplied => supplied,
    }
}

/// Writes the non-zero bytes of a page.
fn change_zeros(memory: &AddressSpace, addr: u64, data: &[u8]) -> Result {
    ensure_page(memory, addr, data)?;
    // A thread may have had the page first.
    memory.patch_nonzero(addr, data)
}

/// Writes `data`, which lies within one page.
fn change(memory: &AddressSpace, addr: u64, data: &[u8], page: &mut [u8; PAGE]) -> Result {
    if data.len() == PAGE {
        // Replacing a part of a huge page would split it.
        let is_patched =
            memory.peek(addr, page) == Ok(PageContent::Copied) && memory.patch(addr, data).is_ok();
        return if is_patched {
            Ok(())
        } else {
            memory.put(addr, data)
        };
    }
    let start = addr & !(PAGE as u64 - 1);
    match memory.patch(addr, data) {
        Err(error) if error == EFAULT => {
            // The page is still zero, or the kernel has just reclaimed it.
            page.fill(0);
            let from = (addr - start) as usize;
            let part = page.get_mut(from..from + data.len()).ok_or(EINVAL)?;
            part.copy_from_slice(data);
            ensure_page(memory, start, page)?;
            // A thread may have had the page first.
            memory.patch(addr, data)
        }
        patched => patched,
    }
}

/// Sends bytes of one page, for a reader at home.
fn peek(memory: &AddressSpace, stream: &Stream, frame: &Frame, page: &mut [u8; PAGE]) -> Result {
    let seq = frame.seq();
    let peek: pages::Peek = frame.read()?;
    let start = (peek.addr % PAGE as u64) as usize;
    let end = start.saturating_add(peek.len as usize).min(PAGE);
    match memory.peek(peek.addr, page) {
        Ok(PageContent::Copied) => {
            let data = page.get(start..end).ok_or(EPROTO)?;
            stream.send(seq, &pages::Bytes { data })
        }
        Ok(PageContent::None) => no_pages(stream, seq, peek.addr, 1, pages::NoPageCause::Empty),
        // Only the reader sees the error; the process itself did not access the page.
        Ok(PageContent::Unmapped) | Err(_) => {
            no_pages(stream, seq, peek.addr, 1, pages::NoPageCause::Fault)
        }
    }
}

/// Retries `attempt` after `ENOMEM` while the connection is open.
fn retry_on_enomem<T>(
    stream: &Stream,
    deadline: Deadline,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    retry::on_enomem(deadline, || {
        if !stream.connection().is_open() {
            return Err(ECONNRESET);
        }
        attempt()
    })
}

/// Copies up to `count` pages in the same state as the first. Returns their number, that state and
/// their contents, if any.
fn copy(
    memory: &AddressSpace,
    stream: &Stream,
    addr: u64,
    count: usize,
    deadline: Deadline,
    page: &mut [u8; PAGE],
) -> Result<(u32, PageContent, KVVec<u8>)> {
    let mut bytes = KVVec::new();
    let first = retry_on_enomem(stream, deadline, || {
        bytes.reserve(count * PAGE, GFP_KERNEL)?;
        memory.peek(addr, page)
    })?;
    let mut copied = 0;
    for addr in addresses(addr, count) {
        // An error on a later page is reported when a request starts with that page.
        if copied > 0 && (first == PageContent::Unmapped || memory.peek(addr, page) != Ok(first)) {
            break;
        }
        if first == PageContent::Copied {
            bytes.extend_from_slice(page, GFP_KERNEL)?;
        }
        copied += 1;
    }
    Ok((copied, first, bytes))
}

/// Replies that `count` pages have no content to send.
fn no_pages(stream: &Stream, seq: u64, addr: u64, count: u32, why: pages::NoPageCause) -> Result {
    let why = why.into();
    stream.send(seq, &pages::NoPage { addr, count, why })
}
