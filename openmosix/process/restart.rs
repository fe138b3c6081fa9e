// SPDX-License-Identifier: GPL-2.0-only

//! A call that a move has ended before it was done.
//!
//! The program must not see that it moved, so it makes the call once more, wherever it is by then, and home
//! goes on where the call was. Home remembers how far that is. A signal in between ends the call as signals
//! do: its result is what was done.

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
        Memory, //
    }, //
};
use kernel::{
    bindings,
    time::Delta, //
};
use timeout::Limit;

/// `-EINTR`.
const INTERRUPTED: i64 = -4;

/// `-EFAULT`.
const FAULT: i64 = -14;

/// `-EINVAL`.
const INVALID: i64 = -22;

/// `-EIDRM`.
const REMOVED: i64 = -43;

const WAITID: u32 = bindings::__NR_waitid;

/// `-ERESTARTNOHAND`: fails with `EINTR` if a handler runs, and is restarted otherwise.
pub(crate) const RESTART: i64 = -514;

/// Which call it is, as the program made it, and how far it has come.
#[derive(Clone, Copy)]
pub(super) struct Unfinished {
    nr: u32,
    args: Args,
    done: PartDone,
}

/// How far a call has come.
#[derive(Clone, Copy)]
enum PartDone {
    /// It has not begun.
    Nothing,
    /// It has written, or received, so many bytes or messages.
    Part(u64),
    /// It has waited since then.
    Since(WaitStart),
    /// The same, of a call that begins anew after a stop.
    Restarts(WaitStart),
    /// It is over: after the move the process was stopped, and a stop ends it with this result.
    Ended(i64),
}

impl PartDone {
    /// The result of the call if it ends here, as it does by a signal.
    fn result(self) -> i64 {
        match self {
            PartDone::Nothing | PartDone::Since(_) | PartDone::Restarts(_) => INTERRUPTED,
            PartDone::Part(count) => count as i64,
            PartDone::Ended(result) => result,
        }
    }

    /// Since when it has waited, if it has.
    fn begin(self) -> Option<WaitStart> {
        match self {
            PartDone::Since(begin) | PartDone::Restarts(begin) => Some(begin),
            PartDone::Nothing | PartDone::Part(_) | PartDone::Ended(_) => None,
        }
    }

    /// How many bytes or messages it has done.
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

/// How many nanoseconds have passed since then.
fn nanoseconds_since(begin: WaitStart) -> u64 {
    u64::try_from(now_ns().saturating_sub(begin.0)).unwrap_or(0)
}

/// Has nothing but a kick of ours asked the current task to end its call?
fn only_kicked() -> bool {
    kernel::current!().signal_pending() && !signal::pending()
}

impl ThreadState {
    /// Notes how far a call has come that the program makes once more.
    fn leave_unfinished(&self, nr: u32, args: &Args, done: PartDone) {
        let args = *args;
        *self.unfinished.lock() = Some(Unfinished { nr, args, done });
    }

    /// How far this call has come before. It is this one's business from here on.
    fn take_unfinished(&self, nr: u32, args: &Args) -> PartDone {
        self.unfinished
            .lock()
            .take()
            .filter(|call| call.nr == nr && call.args == *args)
            .map_or(PartDone::Nothing, |call| call.done)
    }

    /// Is there a call to go on with?
    pub(crate) fn has_unfinished(&self) -> bool {
        self.unfinished.lock().is_some()
    }

    /// How many bytes or messages this call has done before, if it is one to go on with.
    pub(crate) fn done_of(&self, nr: u32, args: &Args) -> Option<i64> {
        let call = (*self.unfinished.lock())?;
        let same = call.nr == nr && call.args == *args;
        call.done.part().filter(|_| same)
    }

    /// The result of a call that is not gone on with, because a handler comes first.
    pub(crate) fn end_unfinished(&self) -> Option<i64> {
        self.unfinished.lock().take()?.done.part()
    }

    /// The current task was stopped. That ends, as it does without any move, what a kick has ended with `EINTR`, or
    /// with a part.
    pub(crate) fn stopped(&self) {
        let _ = task::take_kick();
        if let Some(call) = &mut *self.unfinished.lock() {
            call.done = match call.done {
                PartDone::Restarts(_) => PartDone::Nothing,
                done => PartDone::Ended(done.result()),
            };
        }
    }

    /// A kick has ended the program's call, which had slept for so long, with `result`. Has the program to make
    /// it once more, because it must not see that?
    pub(crate) fn ended_early(&self, nr: u32, args: &Args, result: i64, slept: Delta) -> bool {
        if signal::pending() {
            return false;
        }
        match progress(nr, args) {
            Some(counted) if goes_on(counted, nr, args, result) => {
                self.leave_unfinished(nr, args, PartDone::Part(result as u64));
                true
            }
            // By user mode: made in here, it would begin with the registers of the program that it has replaced.
            _ if result == INTERRUPTED && begins_program(nr) => true,
            _ if result == INTERRUPTED && is_repeatable(nr) => {
                self.leave_unfinished(nr, args, PartDone::Since(WaitStart::ago(slept)));
                true
            }
            _ if result == FAULT && without_place(nr, args).is_some() => {
                // Without the place it goes on with its time.
                self.leave_unfinished(nr, args, PartDone::Nothing);
                true
            }
            _ => false,
        }
    }

    /// A kick has ended the program's call, which had slept for so long, and which is made once more in any case. The
    /// time that its file gives it goes on.
    pub(crate) fn restarts(&self, nr: u32, args: &Args, slept: Delta) {
        if waits_for_futex(nr, args) && signal::restarts_futex(args[0]) {
            // Unlike `slept`, this includes the time before a stop.
            self.has_waited(nr, args, signal::futex_waited(args[3]));
        } else if waits_for_futex(nr, args) {
            self.leave_unfinished(nr, args, PartDone::Since(WaitStart::ago(slept)));
        } else if Limit::of(nr, args).is_some() || waits_in_queue(nr) {
            self.leave_unfinished(nr, args, PartDone::Restarts(WaitStart::ago(slept)));
        }
    }

    /// For how many nanoseconds it has waited for a futex in the call that it makes once more; 0 if it has not.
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

    /// It has waited for so long in that call, on another node, unless a handler has made another call since.
    pub(crate) fn has_waited(&self, nr: u32, args: &Args, ns: u64) {
        if !waits_for_futex(nr, args) {
            return;
        }
        let waited = Delta::from_nanos(i64::try_from(ns).unwrap_or(i64::MAX));
        self.leave_unfinished(nr, args, PartDone::Since(WaitStart::ago(waited)));
    }

    /// Runs a call in the current task, from where it was ended before, and returns its raw result.
    ///
    /// `program` are the arguments as the program knows them, `args` those to use. [`RESTART`] if nothing but
    /// a kick has ended it.
    pub(crate) fn run_call(&self, nr: u32, program: &Args, args: &Args) -> i64 {
        let done = self.take_unfinished(nr, program);
        if let Some(result) = self.wait_for_file(nr, program, done) {
            return result;
        }
        match self.run_on(nr, program, args, done) {
            // It was there when the wait began.
            INVALID if done.begin().is_some() && waits_in_queue(nr) => REMOVED,
            result => result,
        }
    }

    /// Like [`Self::run_call`], for `futex()` on the guest's node, whose real-time clock is
    /// `realtime_ahead` nanoseconds behind home's.
    pub(crate) fn run_futex(&self, args: &Args, realtime_ahead: i64) -> i64 {
        let nr = bindings::__NR_futex;
        let before = self.take_unfinished(nr, args).begin();
        let begin = before.unwrap_or_else(WaitStart::now);
        let result = cpu::futex(args, realtime_ahead, before.map_or(0, nanoseconds_since));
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

    fn run_on(&self, nr: u32, program: &Args, args: &Args, done: PartDone) -> i64 {
        let begin = done.begin().unwrap_or_else(WaitStart::now);
        match (progress(nr, program), done) {
            (_, PartDone::Ended(result)) => result,
            (Some(Progress::Time), PartDone::Since(begin)) => {
                self.run_wait_on(nr, program, args, begin)
            }
            (Some(Progress::Time), _) => self.end_wait(nr, program, begin, cpu::call(nr, args)),
            (Some(counted), PartDone::Part(done)) if counted != Progress::Peeked => {
                self.run_parts(counted, nr, program, args, done, begin)
            }
            (Some(counted), _) => self.run_parts(counted, nr, program, args, 0, begin),
            (None, _) => match without_place(nr, args) {
                Some(args) => run_without_place(nr, &args),
                None => self.not_begun(nr, program, begin, cpu::call(nr, args)),
            },
        }
    }

    /// The result of a call that has done nothing but wait since then. The program must not know of a kick.
    fn not_begun(&self, nr: u32, program: &Args, begin: WaitStart, result: i64) -> i64 {
        if !only_kicked() {
            return result;
        }
        if result == INTERRUPTED && is_repeatable(nr) {
            self.leave_unfinished(nr, program, PartDone::Since(begin));
            return RESTART;
        }
        if is_restart(result) && (Limit::of(nr, program).is_some() || waits_in_queue(nr)) {
            self.leave_unfinished(nr, program, PartDone::Restarts(begin));
        }
        result
    }

    /// Goes on with the wait of a call to which its file gives a time. The result of the call, if it gets no further.
    fn wait_for_file(&self, nr: u32, program: &Args, done: PartDone) -> Option<i64> {
        let begin = done.begin()?;
        let limit = Limit::of(nr, program)?;
        let result = limit.wait(nanoseconds_since(begin))?;
        if result == 0 {
            return Some(limit.over);
        }
        if result != INTERRUPTED && !is_restart(result) {
            // The call gets on, or tells what is wrong.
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

    /// Goes on with a wait that has begun then. The time that is left has a place of its own: the program's is
    /// not ours to change.
    fn run_wait_on(&self, nr: u32, program: &Args, args: &Args, begin: WaitStart) -> i64 {
        let waited = nanoseconds_since(begin);
        let place = Window::new(PAGE).ok();
        let left = place
            .as_ref()
            .and_then(|place| shorten(nr, args, waited, place.addr(), &mut User));
        let result = match cpu::call(nr, &left.unwrap_or(*args)) {
            // It has found a timeout that it can write to, and does not know that this is not the program's.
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
                    // The socket tells why the part before it has ended.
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
            if only_kicked() && goes_on(counted, nr, args, done as i64) {
                self.leave_unfinished(nr, program, PartDone::Part(done));
                return RESTART;
            }
            // Only a call that was continued has buffers which it was not asked for yet.
            if !resumed || result as u64 != wanted(part, &next) {
                return done as i64;
            }
        }
    }
}

/// Has a call that fails with `EINTR` done nothing? `close()` has closed the file, whatever it returns: its number may
/// be another file's by now.
fn is_repeatable(nr: u32) -> bool {
    nr != bindings::__NR_close
}

/// Does a call wait for a set of semaphores, or for a queue of messages, that somebody may remove meanwhile? That ends
/// the wait with [`REMOVED`]; a call that begins later finds nothing there, and fails with [`INVALID`].
fn waits_in_queue(nr: u32) -> bool {
    matches!(
        nr,
        bindings::__NR_semop
            | bindings::__NR_semtimedop
            | bindings::__NR_msgsnd
            | bindings::__NR_msgrcv
    )
}

/// Does a call return into another program?
pub(crate) fn begins_program(nr: u32) -> bool {
    matches!(nr, bindings::__NR_execve | bindings::__NR_execveat)
}

/// The argument with the place to which a call writes when it is interrupted, and the bytes that it writes there. If it
/// cannot, it fails because of that.
fn place_of(nr: u32) -> Option<(usize, usize)> {
    match nr {
        WAITID => Some((2, 28)),
        bindings::__NR_nanosleep => Some((1, 16)),
        bindings::__NR_clock_nanosleep => Some((3, 16)),
        _ => None,
    }
}

/// The arguments of a call without the place to which it would write when it is interrupted, if it cannot. Tried,
/// because a stack may grow.
fn without_place(nr: u32, args: &Args) -> Option<Args> {
    let (argument, len) = place_of(nr)?;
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

/// Runs a call without the place to which it could not write, which it fails for if anything but a kick interrupts it.
fn run_without_place(nr: u32, args: &Args) -> i64 {
    match cpu::call(nr, args) {
        result if is_restart(result) && only_kicked() => result,
        // It would have written what it has found in any case.
        _ if nr == WAITID => FAULT,
        RESTART_BLOCK => FAULT,
        result => result,
    }
}

/// The call that does what comes next.
fn next_part(counted: Progress, nr: u32, args: &Args, done: u64) -> Option<(u32, Args)> {
    if counted != Progress::Received {
        let part = rest(nr, args, done, &User)?;
        let stream = counted == Progress::Written && task::is_stream(args[0]);
        return Some(if stream { to_stream(part) } else { part });
    }
    let (least, ready) = (timeout::least(args[0]), timeout::ready(args[0]));
    rest_of_least(nr, args, done, least, ready, &User)
}

/// Is there more for a call to do that has returned `result`, and may another call do it?
fn goes_on(counted: Progress, nr: u32, args: &Args, result: i64) -> bool {
    result > 0
        && rest(nr, args, result as u64, &User).is_some()
        && match counted {
            Progress::Written => task::writes_in_parts(args[0]),
            Progress::Streamed => {
                let file = stream(nr, args);
                task::is_stream(file) || task::is_device(file)
            }
            Progress::Peeked => task::is_stream(args[0]) && timeout::peeks_anew(args[0]),
            Progress::Received => (result as u64) < timeout::least(args[0]),
            Progress::Messages => true,
            Progress::Time => false,
        }
}
