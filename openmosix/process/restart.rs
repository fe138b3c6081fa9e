// SPDX-License-Identifier: GPL-2.0-only

//! Restarts system calls that a migration has interrupted.
//!
//! A migration must be invisible to the program. The thread therefore repeats the call on whichever
//! node it runs next, and home resumes the call from the recorded progress. A signal in between
//! ends the call as usual, with the partial result.

mod timeout;

use super::thread::ThreadState;
use crate::{
    sys::{
        cpu::{
            self,
            is_restart,
            RESTART_BLOCK, //
        },
        guest::Window,
        machine::now_ns,
        mm::PAGE,
        signal,
        task,
        uaccess::User, //
    },
    syscall::{
        self,
        nr,
        operation,
        partial::{
            left_error,
            progress,
            rest,
            rest_of_least,
            shorten,
            stream,
            to_stream,
            waits_for_futex,
            wanted,
            Progress, //
        },
        Args,
        CallOp, //
        Memory,
    },
    wire::checkpoint::{
        CallProgress,
        ProgressKind, //
    }, //
};
use kernel::{
    prelude::*,
    time::Delta, //
};
use timeout::FileTimeout;

/// `-EINTR`.
const INTERRUPTED: i64 = -4;

/// `-EFAULT`.
const FAULT: i64 = -14;

/// `-EINVAL`.
const INVALID: i64 = -22;

/// `-EIDRM`.
const REMOVED: i64 = -43;

/// `-ERESTARTNOHAND`: fails with `EINTR` if a handler runs, and is restarted otherwise.
pub(crate) const RESTART: i64 = -514;

/// An interrupted call, with the program's original arguments and its progress.
#[derive(Clone, Copy)]
pub(super) struct Unfinished {
    nr: u32,
    args: Args,
    done: PartDone,
}

/// The progress of an interrupted call.
#[derive(Clone, Copy)]
enum PartDone {
    /// The call has done nothing.
    Nothing,
    /// The call has transferred this many bytes or messages.
    Part(u64),
    /// The call has been waiting since this time.
    Since(WaitStart),
    /// Like `Since`, for a call that starts over after a job control stop.
    Restarts(WaitStart),
    /// A job control stop after the migration has ended the call with this result.
    Ended(i64),
}

impl PartDone {
    /// Returns the result of the call if a signal ends it now.
    fn result(self) -> i64 {
        match self {
            PartDone::Nothing | PartDone::Since(_) | PartDone::Restarts(_) => INTERRUPTED,
            PartDone::Part(count) => count as i64,
            PartDone::Ended(result) => result,
        }
    }

    /// Returns the start of the wait, if the call has waited.
    fn begin(self) -> Option<WaitStart> {
        match self {
            PartDone::Since(begin) | PartDone::Restarts(begin) => Some(begin),
            PartDone::Nothing | PartDone::Part(_) | PartDone::Ended(_) => None,
        }
    }

    /// Returns the number of bytes or messages transferred, if any.
    fn part(self) -> Option<i64> {
        Some(self.result()).filter(|part| *part > 0)
    }
}

/// When a wait began, in nanoseconds of the monotonic clock. Unlike an `Instant` it may be
/// negative: the wait may have begun on another node before this one booted.
#[derive(Clone, Copy)]
struct WaitStart(i64);

impl WaitStart {
    fn now() -> Self {
        Self(now_ns())
    }

    fn ago(waited: Delta) -> Self {
        Self(now_ns().saturating_sub(waited.as_nanos()))
    }
}

/// Returns the nanoseconds that have elapsed since `begin`.
fn nanoseconds_since(begin: WaitStart) -> u64 {
    u64::try_from(now_ns().saturating_sub(begin.0)).unwrap_or(0)
}

/// Returns whether the current task is interrupted by a kick, and not by a signal.
fn only_kicked() -> bool {
    kernel::current!().signal_pending() && !signal::pending()
}

impl ThreadState {
    /// Records the progress of a call that the program will restart.
    fn leave_unfinished(&self, nr: u32, args: &Args, done: PartDone) {
        let args = *args;
        *self.unfinished.lock() = Some(Unfinished { nr, args, done });
    }

    /// Records that the guest has transferred the first `done` bytes of the next call.
    pub(crate) fn continue_after(&self, nr: u32, args: &Args, done: u32) {
        self.leave_unfinished(nr, args, PartDone::Part(done.into()));
    }

    /// Takes the recorded progress. A record of a different call is discarded.
    fn take_unfinished(&self, nr: u32, args: &Args) -> PartDone {
        self.unfinished
            .lock()
            .take()
            .filter(|call| call.nr == nr && call.args == *args)
            .map_or(PartDone::Nothing, |call| call.done)
    }

    /// Returns whether there is a call to resume.
    pub(crate) fn has_unfinished(&self) -> bool {
        self.unfinished.lock().is_some()
    }

    /// Describes the call to resume, for a checkpoint.
    pub(crate) fn progress(&self) -> CallProgress {
        let call = *self.unfinished.lock();
        let waited = |begin| nanoseconds_since(begin) as i64;
        let (kind, value) = match call.map(|call| call.done) {
            None => (ProgressKind::None, 0),
            Some(PartDone::Nothing) => (ProgressKind::Nothing, 0),
            Some(PartDone::Part(count)) => (ProgressKind::Part, count as i64),
            Some(PartDone::Since(begin)) => (ProgressKind::Waited, waited(begin)),
            Some(PartDone::Restarts(begin)) => (ProgressKind::Restarts, waited(begin)),
            Some(PartDone::Ended(result)) => (ProgressKind::Ended, result),
        };
        let (nr, args) = call.map_or((0, [0; 6]), |call| (call.nr, call.args));
        CallProgress {
            kind: kind.into(),
            nr,
            args,
            value,
        }
    }

    /// Installs the result of [`Self::progress`].
    pub(crate) fn set_progress(&self, progress: &CallProgress) -> Result {
        let CallProgress {
            nr, args, value, ..
        } = *progress;
        let begin = WaitStart::ago(Delta::from_nanos(value.max(0)));
        let done = match progress.kind.variant().ok_or(EINVAL)? {
            ProgressKind::None => None,
            ProgressKind::Nothing => Some(PartDone::Nothing),
            ProgressKind::Part => Some(PartDone::Part(u32::try_from(value)?.into())),
            ProgressKind::Waited => Some(PartDone::Since(begin)),
            ProgressKind::Restarts => Some(PartDone::Restarts(begin)),
            ProgressKind::Ended => Some(PartDone::Ended(value)),
        };
        *self.unfinished.lock() = done.map(|done| Unfinished { nr, args, done });
        Ok(())
    }

    /// Returns the number of bytes or messages already transferred, if this call is being resumed.
    pub(crate) fn done_of(&self, nr: u32, args: &Args) -> Option<i64> {
        let call = (*self.unfinished.lock())?;
        let same = call.nr == nr && call.args == *args;
        call.done.part().filter(|_| same)
    }

    /// Abandons the interrupted call because a signal handler runs first. Returns its partial
    /// result.
    pub(crate) fn end_unfinished(&self) -> Option<i64> {
        self.unfinished.lock().take()?.done.part()
    }

    /// Records a job control stop of the current task. As without migration, the stop ends the
    /// interrupted call with `EINTR` or with its partial result.
    pub(crate) fn stopped(&self) {
        let _ = task::take_kick();
        if let Some(call) = &mut *self.unfinished.lock() {
            call.done = match call.done {
                PartDone::Restarts(_) => PartDone::Nothing,
                done => PartDone::Ended(done.result()),
            };
        }
    }

    /// Handles a call that a kick has ended with `result` after it slept for `slept`. Returns
    /// whether the call must be repeated to hide the kick from the program.
    pub(crate) fn ended_early(&self, nr: u32, args: &Args, result: i64, slept: Delta) -> bool {
        if signal::pending() {
            return false;
        }
        match progress(nr, args) {
            Some(counted) if can_continue(counted, nr, args, result) => {
                self.leave_unfinished(nr, args, PartDone::Part(result as u64));
                true
            }
            // Repeat `execve()` from user mode. If the kernel repeated it, the new program would
            // start with the registers of the old one.
            _ if result == INTERRUPTED && operation(nr) == CallOp::Exec => true,
            _ if result == INTERRUPTED && is_repeatable(nr) => {
                self.leave_unfinished(nr, args, PartDone::Since(WaitStart::ago(slept)));
                true
            }
            _ if result == FAULT && without_bad_buffer(nr, args).is_some() => {
                // The call continues with its remaining time, without the unwritable buffer.
                self.leave_unfinished(nr, args, PartDone::Nothing);
                true
            }
            _ => false,
        }
    }

    /// Records the time slept by a call that a kick has interrupted and that restarts anyway, so
    /// that its timeout continues to run.
    pub(crate) fn restarts(&self, nr: u32, args: &Args, slept: Delta) {
        if waits_for_futex(nr, args) && signal::restarts_futex(args[0]) {
            // Unlike `slept`, this includes the time before a stop.
            self.has_waited(nr, args, signal::futex_waited(args[3]));
        } else if waits_for_futex(nr, args) {
            self.leave_unfinished(nr, args, PartDone::Since(WaitStart::ago(slept)));
        } else if FileTimeout::of(nr, args).is_some() || waits_in_queue(nr) {
            self.leave_unfinished(nr, args, PartDone::Restarts(WaitStart::ago(slept)));
        }
    }

    /// Returns the nanoseconds already spent in the futex wait that will be restarted, or 0.
    pub(crate) fn waited_ns(&self) -> u64 {
        match &*self.unfinished.lock() {
            Some(Unfinished {
                nr,
                args,
                done: PartDone::Since(begin),
            }) if waits_for_futex(*nr, args) => nanoseconds_since(*begin).max(1),
            _ => 0,
        }
    }

    /// Records that a futex wait has spent `ns` nanoseconds on another node. Does nothing if a
    /// signal handler has made another call since.
    pub(crate) fn has_waited(&self, nr: u32, args: &Args, ns: u64) {
        if !waits_for_futex(nr, args) {
            return;
        }
        let waited = Delta::from_nanos(i64::try_from(ns).unwrap_or(i64::MAX));
        self.leave_unfinished(nr, args, PartDone::Since(WaitStart::ago(waited)));
    }

    /// Runs or resumes a call in the current task. Returns its raw result, or [`RESTART`] if only a
    /// kick has interrupted it.
    ///
    /// `program` holds the program's original arguments, and `args` the arguments to use.
    pub(crate) fn run_call(&self, nr: u32, program: &Args, args: &Args) -> i64 {
        let done = self.take_unfinished(nr, program);
        if let Some(result) = self.wait_for_file(nr, program, done) {
            return result;
        }
        match self.resume_call(nr, program, args, done) {
            // The IPC object existed when the wait began.
            INVALID if done.begin().is_some() && waits_in_queue(nr) => REMOVED,
            result => result,
        }
    }

    /// Runs `futex()` in a guest.
    pub(crate) fn run_futex(&self, args: &Args) -> i64 {
        let nr = nr!(futex);
        let before = self.take_unfinished(nr, args).begin();
        let begin = before.unwrap_or_else(WaitStart::now);
        let result = cpu::futex(args, before.map_or(0, nanoseconds_since));
        if result != RESTART_BLOCK {
            return result;
        }
        // The restart block cannot migrate. `RESTART` has the same effect on the program.
        signal::end_restart();
        if waits_for_futex(nr, args) {
            self.leave_unfinished(nr, args, PartDone::Since(begin));
        }
        RESTART
    }

    fn resume_call(&self, nr: u32, program: &Args, args: &Args, done: PartDone) -> i64 {
        let begin = done.begin().unwrap_or_else(WaitStart::now);
        match (progress(nr, program), done) {
            (_, PartDone::Ended(result)) => result,
            (Some(Progress::Time), PartDone::Since(begin)) => {
                self.resume_wait(nr, program, args, begin)
            }
            (Some(Progress::Time), _) => self.end_wait(nr, program, begin, cpu::call(nr, args)),
            (Some(counted), PartDone::Part(done)) if counted != Progress::Peeked => {
                self.run_parts(counted, nr, program, args, done, begin)
            }
            (Some(counted), _) => self.run_parts(counted, nr, program, args, 0, begin),
            (None, _) => match without_bad_buffer(nr, args) {
                Some(args) => run_without_buffer(nr, &args),
                None => self.not_begun(nr, program, begin, cpu::call(nr, args)),
            },
        }
    }

    /// Returns the result of a call that has only waited since `begin`, hiding a kick.
    fn not_begun(&self, nr: u32, program: &Args, begin: WaitStart, result: i64) -> i64 {
        if !only_kicked() {
            return result;
        }
        if result == INTERRUPTED && is_repeatable(nr) {
            self.leave_unfinished(nr, program, PartDone::Since(begin));
            return RESTART;
        }
        if is_restart(result) && (FileTimeout::of(nr, program).is_some() || waits_in_queue(nr)) {
            self.leave_unfinished(nr, program, PartDone::Restarts(begin));
        }
        result
    }

    /// Resumes the wait of a call whose file has a timeout. Returns the result if the call ends
    /// here.
    fn wait_for_file(&self, nr: u32, program: &Args, done: PartDone) -> Option<i64> {
        let begin = done.begin()?;
        let limit = FileTimeout::of(nr, program)?;
        let result = limit.wait(nanoseconds_since(begin))?;
        if result == 0 {
            return Some(limit.expired);
        }
        if result != INTERRUPTED && !is_restart(result) {
            // The call will now make progress or report the error.
            return None;
        }
        if !only_kicked() {
            return Some(limit.interrupted);
        }
        self.leave_unfinished(nr, program, done);
        Some(match limit.interrupted {
            INTERRUPTED => RESTART,
            restart => restart,
        })
    }

    /// Resumes a wait that started at `begin`. The remaining time is passed in a window, because
    /// the program's timeout must not be modified.
    fn resume_wait(&self, nr: u32, program: &Args, args: &Args, begin: WaitStart) -> i64 {
        let waited = nanoseconds_since(begin);
        let place = Window::new(PAGE).ok();
        let left = place
            .as_ref()
            .and_then(|place| shorten(nr, args, waited, place.addr(), &mut User));
        let result = match cpu::call(nr, &left.unwrap_or(*args)) {
            // The call is restartable only because it could update the copy of the timeout.
            RESTART if left.is_some() => INTERRUPTED,
            result => result,
        };
        drop(place);
        self.end_wait(nr, program, begin, result)
    }

    fn end_wait(&self, nr: u32, program: &Args, begin: WaitStart, result: i64) -> i64 {
        let ended =
            result == INTERRUPTED || (result == RESTART_BLOCK && waits_for_futex(nr, program));
        if !ended || !only_kicked() {
            return result;
        }
        self.leave_unfinished(nr, program, PartDone::Since(begin));
        RESTART
    }

    fn run_parts(
        &self,
        counted: Progress,
        nr: u32,
        program: &Args,
        args: &Args,
        done: u64,
        begin: WaitStart,
    ) -> i64 {
        let (mut part, mut next, mut done) = (nr, *args, done);
        loop {
            if done > 0 {
                match next_part(counted, nr, args, done) {
                    Some(left) => (part, next) = left,
                    None => return done as i64,
                }
            }
            let result = cpu::call(part, &next);
            if result <= 0 {
                let ended = is_restart(result) || result == INTERRUPTED;
                if done == 0 {
                    return self.not_begun(nr, program, begin, result);
                }
                if ended && counted == Progress::Messages && !kernel::current!().signal_pending() {
                    // The socket has reported the error that ended the previous part.
                    continue;
                }
                let left = left_error(counted, nr, result).filter(|_| !ended);
                if let Some(error) = left {
                    task::leave_error(args[0], error, counted == Progress::Messages);
                }
                if !ended || !only_kicked() {
                    return done as i64;
                }
                self.leave_unfinished(nr, program, PartDone::Part(done));
                return RESTART;
            }
            let resumed = done > 0;
            done = done.saturating_add(result as u64);
            if only_kicked() && can_continue(counted, nr, args, done as i64) {
                self.leave_unfinished(nr, program, PartDone::Part(done));
                return RESTART;
            }
            // Only a resumed call can have buffers left that no part has covered.
            if !resumed || result as u64 != wanted(part, &next) {
                return done as i64;
            }
        }
    }
}

/// Returns whether a call that fails with `EINTR` has had no effect. `close()` always releases the
/// descriptor, which may have been reused since.
fn is_repeatable(nr: u32) -> bool {
    operation(nr) != CallOp::Close
}

/// Returns whether a call waits on a System V semaphore set or message queue. Removing the object
/// ends a wait with [`REMOVED`], whereas a call that starts later fails with [`INVALID`].
fn waits_in_queue(nr: u32) -> bool {
    syscall::entry(nr.into()).is_some_and(|entry| entry.is_queued)
}

/// Returns the argument index and the size of the buffer that a call writes when it is interrupted.
/// The call fails if that write faults.
fn interrupt_buffer(nr: u32) -> Option<(usize, usize)> {
    match operation(nr) {
        CallOp::WaitId => Some((2, 28)),
        CallOp::Sleep { left } => Some((left.into(), 16)),
        _ => None,
    }
}

/// Returns the arguments with the buffer of [`interrupt_buffer`] cleared, if that is unwritable.
/// The buffer is probed with a write, because a stack may grow.
fn without_bad_buffer(nr: u32, args: &Args) -> Option<Args> {
    let (argument, len) = interrupt_buffer(nr)?;
    let mut next = *args;
    let place = core::mem::take(next.get_mut(argument)?);
    if place == 0 {
        return None;
    }
    let mut room = [0; 28];
    let bytes = room.get_mut(..len)?;
    let written = User.read(place, bytes).is_ok() && User.write(place, bytes).is_ok();
    (!written).then_some(next)
}

/// Runs a call without its unwritable buffer. Any interruption other than a kick yields `EFAULT`.
fn run_without_buffer(nr: u32, args: &Args) -> i64 {
    match cpu::call(nr, args) {
        result if is_restart(result) && only_kicked() => result,
        // `waitid()` writes the buffer whatever its result.
        _ if operation(nr) == CallOp::WaitId => FAULT,
        RESTART_BLOCK => FAULT,
        result => result,
    }
}

/// Returns the call that transfers the next part.
fn next_part(counted: Progress, nr: u32, args: &Args, done: u64) -> Option<(u32, Args)> {
    if counted != Progress::Received {
        let part = rest(nr, args, done, &User)?;
        let stream = counted == Progress::Written && task::is_stream(args[0]);
        return Some(if stream { to_stream(part) } else { part });
    }
    let (least, ready) = (timeout::min_read(args[0]), timeout::ready(args[0]));
    rest_of_least(nr, args, done, least, ready, &User)
}

/// Returns whether a call that returned `result` has work left that another call may do.
fn can_continue(counted: Progress, nr: u32, args: &Args, result: i64) -> bool {
    result > 0
        && rest(nr, args, result as u64, &User).is_some()
        && match counted {
            Progress::Written => task::writes_in_parts(args[0]),
            Progress::Streamed => {
                let file = stream(nr, args);
                task::is_stream(file) || task::is_device(file)
            }
            Progress::Peeked => task::is_stream(args[0]) && timeout::peeks_from_head(args[0]),
            Progress::Received => (result as u64) < timeout::min_read(args[0]),
            Progress::Messages => true,
            Progress::Time => false,
        }
}
