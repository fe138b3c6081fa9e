// SPDX-License-Identifier: GPL-2.0-only

//! The calls on [local pipes](crate::local::pipes).
//!
//! A call that anything interrupts is not ended here: the guest returns the pipe and forwards the
//! call with its progress, so signals, stops and migrations meet it at home as usual.

use super::{
    journal::DELAY_MS,
    outgoing::{
        CallPurpose,
        OutgoingCall, //
    },
    shared_pipe::{
        PipeContent,
        PipeStage,
        SharedPipe, //
    },
    LocalAttempt,
    LocalCalls, //
};
use crate::{
    link::Deadline,
    local::{
        cached::PlainTransfer,
        reach::CallReach, //
    },
    retry,
    sys::{
        signal,
        uaccess::User, //
    },
    syscall::{
        nr,
        Args,
        Memory, //
    },
    wire::{
        call::Reply,
        pipes::{
            PipeEnd,
            PipeFlag,
            PipeReturn,
            MAX_PIPES, //
        },
    }, //
};
use kernel::{
    alloc::flags::__GFP_NOWARN,
    prelude::*,
    sync::{
        atomic::Relaxed,
        Arc, //
    },
};

/// An end of a pipe that the thread has attached to.
#[derive(Clone)]
pub(super) struct AttachedEnd {
    fd: u32,
    writes: bool,
    pipe: Arc<SharedPipe>,
}

/// The ends of a thread.
pub(super) type AttachedEnds = [Option<AttachedEnd>; MAX_PIPES];

fn buffer_of(len: usize) -> Option<KVVec<u8>> {
    KVVec::zeroed(len, GFP_KERNEL | __GFP_NOWARN).ok()
}

impl LocalCalls {
    fn find_end(&self, matches: impl Fn(&AttachedEnd) -> bool) -> Option<AttachedEnd> {
        let state = self.state.lock();
        state.pipes.iter().flatten().find(|it| matches(it)).cloned()
    }

    fn take_end(&self, matches: impl Fn(&AttachedEnd) -> bool) -> Option<AttachedEnd> {
        let mut state = self.state.lock();
        (state.pipes.iter_mut()).find_map(|slot| slot.take_if(|it| matches(it)))
    }

    /// Returns the end that a call reads or writes, and that call.
    pub(super) fn used_end(&self, nr: u32, args: &Args) -> Option<(AttachedEnd, PlainTransfer)> {
        let end = self.find_end(|it| it.fd == args[0] as u32)?;
        let call = PlainTransfer::parse(nr, args)?;
        let is_plain = call.is_write == end.writes && call.offset.is_none() && call.count > 0;
        (is_plain && self.permit().journal && !signal::pending()).then_some((end, call))
    }

    /// Completes `call`, which has the number `nr`, or prepares its round trip in `buffer`.
    #[inline(never)]
    pub(super) fn try_pipe<'a>(
        &self,
        (end, call): (AttachedEnd, PlainTransfer),
        nr: u32,
        args: &Args,
        buffer: &'a mut KVVec<u8>,
    ) -> Result<LocalAttempt<'a>> {
        let stage = end.pipe.stage();
        if matches!(stage, PipeStage::HalfOpen | PipeStage::Ready) {
            let purpose = CallPurpose::Pipe {
                is_ready: stage == PipeStage::Ready,
            };
            let call = OutgoingCall::new(nr, args, buffer).for_purpose(purpose);
            return Ok(LocalAttempt::Forward(call));
        }
        let is_settled = self.with_table(|table| Some(table.is_settled())) == Some(true);
        if stage == PipeStage::Open && !is_settled {
            // This call fails on a pipe, and has no effect but to carry the journal.
            let args = [call.fd.into(), 0, 0, 0, 0, 0];
            let call = OutgoingCall::without_memory(nr!(pread64), &args, buffer);
            return Ok(LocalAttempt::Forward(call.for_purpose(CallPurpose::Settle)));
        }
        let done = match call.is_write {
            true => self.write_pipe(&end, &call)?,
            false => self.read_pipe(&end, &call)?,
        };
        let is_complete = done > 0 && (!call.is_write || done == call.count);
        self.change_table(|table| table.count_io(call.is_write, is_complete.into(), done));
        if is_complete {
            return Ok(LocalAttempt::Done(done as i64));
        }
        let mut call = OutgoingCall::new(nr, args, buffer);
        call.done = done as u32;
        Ok(LocalAttempt::Forward(call))
    }

    /// Waits until `count` finds bytes to transfer, and returns their number. Returns `None` if the
    /// call is to continue at home.
    fn await_pipe(
        &self,
        end: &AttachedEnd,
        count: impl Fn(&PipeContent) -> usize,
    ) -> Result<Option<usize>> {
        let poll = || end.pipe.poll(end.writes, &count);
        if poll() == Some(0) {
            let is_over = || poll() != Some(0);
            self.guest.awaits_pipe.store(true, Relaxed);
            // The timer of the journal does not end this wait.
            if !self.rpc.sleep_until(Deadline::ms(DELAY_MS), is_over)? {
                self.flush()?;
                self.rpc.sleep_until(Deadline::NEVER, is_over)?;
            }
            self.guest.awaits_pipe.store(false, Relaxed);
        }
        Ok(poll().filter(|len| *len > 0))
    }

    /// Returns the number of bytes that it has read.
    fn read_pipe(&self, end: &AttachedEnd, call: &PlainTransfer) -> Result<u64> {
        let len = self.await_pipe(end, |it| it.readable().min(call.count as usize))?;
        let Some(mut data) = len.and_then(buffer_of) else {
            return Ok(0);
        };
        end.pipe.peek(&mut data);
        let is_read =
            User.write(call.buffer, &data).is_ok() && end.pipe.change(|it| it.consume(data.len()));
        Ok(if is_read { data.len() as u64 } else { 0 })
    }

    /// Returns the number of bytes that it has written.
    fn write_pipe(&self, end: &AttachedEnd, call: &PlainTransfer) -> Result<u64> {
        let (total, mut done) = (call.count as usize, 0);
        while done < total {
            let len = self.await_pipe(end, |it| it.writable(total - done, total))?;
            let Some(mut data) = len.and_then(buffer_of) else {
                break;
            };
            if User.read(call.buffer + done as u64, &mut data).is_err()
                || !end.pipe.change(|it| it.push(&data))
            {
                break;
            }
            done += data.len();
        }
        Ok(done as u64)
    }

    fn return_ends(&self, matches: impl Fn(&AttachedEnd) -> bool) -> Result {
        while let Some(AttachedEnd { pipe, .. }) = self.take_end(&matches) {
            let len = pipe.close();
            let allocate = || Ok(KVVec::zeroed(len.unwrap_or(0), GFP_KERNEL)?);
            let mut content = retry::during_shortage(allocate)?;
            pipe.peek(&mut content);
            let head = PipeReturn {
                loan: pipe.loan,
                has_content: len.is_some().into(),
                content: &[],
            };
            self.rpc.stream().send_with(0, &head, &content)?;
        }
        Ok(())
    }

    /// Returns the pipes of `reach` to home.
    pub(super) fn return_pipes(&self, reach: CallReach) -> Result {
        self.return_ends(|it| reach.includes(it.fd))
    }

    /// Closes the pipes of a thread that exits. Their other ends return them.
    pub(in crate::guest) fn close_pipes(&self) {
        while let Some(end) = self.take_end(|_| true) {
            end.pipe.close();
        }
    }

    /// Attaches to the pipes that `reply` lists, if the thread `may_keep` any, and returns all others.
    pub(super) fn update_pipes(&self, reply: &Reply<'_>, content: &[u8], may_keep: bool) -> Result {
        let listed = || reply.pipes.try_iter().flatten().filter(|_| may_keep);
        self.return_ends(|end| !listed().any(|it| it.loan == end.pipe.loan))?;
        for listed in listed() {
            let end = self.find_end(|it| it.pipe.loan == listed.loan);
            let end = end.or_else(|| self.attach(&listed));
            if let Some(end) = end.filter(|_| listed.flags.contains(PipeFlag::Lent)) {
                end.pipe.open(listed.capacity as usize, content);
            }
        }
        Ok(())
    }

    fn attach(&self, listed: &PipeEnd) -> Option<AttachedEnd> {
        let at = self.state.lock().pipes.iter().position(Option::is_none)?;
        let (fd, writes) = (listed.fd, listed.flags.contains(PipeFlag::Writes));
        let pipe = SharedPipe::attach(self.home(), listed.loan, writes)?;
        let end = AttachedEnd { fd, writes, pipe };
        self.state.lock().pipes[at] = Some(end.clone());
        Some(end)
    }
}
