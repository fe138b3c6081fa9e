// SPDX-License-Identifier: GPL-2.0-only

//! All threads of a process stand still together: who is missing, and when they go on.
//!
//! A halt begins when somebody wants that. Each thread stands on its own way to user mode, and waits there until the halt is
//! over. It is complete when no thread could run the program: only then may somebody act on the process as a whole.
//!
//! This is pure: callers have the lock, and wake who waits after each change.

/// How far a halt is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    /// Threads go on.
    #[default]
    Over,
    /// Threads come to stand.
    Gathering,
    /// The process is away, and its threads come home.
    Returning,
}

/// The fate of a thread that has come home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Homecoming {
    /// All are here, and this one sees to the memory; or none can stay.
    Settles(bool),
    /// It is home, or goes on where it was.
    Settled(bool),
}

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Halt {
    /// Of the last halt. A thread that goes on late must not count for the next.
    number: u64,
    phase: Phase,
    /// The threads of the process.
    threads: u32,
    /// Those that stand.
    standing: u32,
    /// Of the last return: one of those that have come cannot stay, somebody sees to the memory, and all have come home.
    failed: bool,
    settling: bool,
    home: bool,
}

impl Halt {
    /// A thread begins, which has run nothing of the program yet. Returns whether it has to be called to stand.
    pub(crate) fn thread_begins(&mut self) -> bool {
        self.threads += 1;
        self.phase == Phase::Gathering
    }

    /// A thread ends that does not stand. Returns how many are left.
    pub(crate) fn thread_ends(&mut self) -> u32 {
        self.threads = self.threads.saturating_sub(1);
        self.threads
    }

    /// How many threads there are.
    pub(crate) fn threads(&self) -> u32 {
        self.threads
    }

    /// Begins a halt, unless there is one; returns its number. All threads have to be called then.
    pub(crate) fn begin(&mut self) -> Option<u64> {
        if self.phase != Phase::Over {
            return None;
        }
        self.phase = Phase::Gathering;
        self.number += 1;
        self.standing = 0;
        Some(self.number)
    }

    /// Whether threads have to stand. None that does so goes on before that changes.
    pub(crate) fn is_due(&self) -> bool {
        self.phase == Phase::Gathering
    }

    /// A thread stands, if it has to; returns for which halt.
    pub(crate) fn stand(&mut self) -> Option<u64> {
        if !self.is_due() {
            return None;
        }
        self.standing += 1;
        Some(self.number)
    }

    /// Whether no thread runs, nor can begin to, before that halt is over. `waiting` threads stand in a call, and do so here
    /// when it ends. They are counted later than this halt was looked at: so none counts twice.
    pub(crate) fn is_complete(&self, number: u64, waiting: u32) -> bool {
        !self.is_over(number) && self.standing + waiting >= self.threads
    }

    /// Ends a halt, complete or not, if that one is not over: somebody has acted on it, it takes too long, or a thread that
    /// stands is killed.
    pub(crate) fn end(&mut self, number: u64) {
        if !self.is_over(number) {
            self.phase = Phase::Over;
        }
    }

    /// Has all threads come home, unless they do already; false if they have to stand for something else before that.
    pub(crate) fn begin_return(&mut self) -> bool {
        if self.phase == Phase::Over {
            self.phase = Phase::Returning;
            self.number += 1;
            (self.standing, self.failed, self.settling) = (0, false, false);
        }
        self.is_returning()
    }

    /// Whether threads that are away have to come home.
    pub(crate) fn is_returning(&self) -> bool {
        self.phase == Phase::Returning
    }

    /// A thread has come home, or cannot; returns with which return.
    pub(crate) fn comes(&mut self, whole: bool) -> u64 {
        self.standing += 1;
        self.failed |= !whole;
        self.number
    }

    /// Removes a killed thread from that return. Returns false if it is too late: the memory is
    /// being transferred or has arrived, and the thread must accept the outcome.
    pub(crate) fn withdraws(&mut self, number: u64) -> bool {
        let in_time = !self.is_over(number) && !self.settling;
        if in_time {
            self.standing = self.standing.saturating_sub(1);
        }
        in_time
    }

    /// Removes the killed thread that was settling the return. Another one takes over once it has
    /// exited.
    pub(crate) fn resigns(&mut self) {
        self.settling = false;
        self.standing = self.standing.saturating_sub(1);
    }

    /// Returns how many threads have arrived.
    pub(crate) fn arrived(&self) -> u32 {
        self.standing
    }

    /// Returns the fate of a thread that has come with that return; none yet if others are missing.
    pub(crate) fn homecoming(&mut self, number: u64) -> Option<Homecoming> {
        if self.is_over(number) {
            return Some(Homecoming::Settled(self.home));
        }
        if self.settling || self.standing < self.threads {
            return None;
        }
        self.settling = true;
        Some(Homecoming::Settles(!self.failed))
    }

    /// All threads have come home, or go on where they were.
    pub(crate) fn settle(&mut self, home: bool) {
        self.phase = Phase::Over;
        self.home = home;
    }

    /// Whether a thread that stands, or has come home, may have something to do.
    pub(crate) fn lets_go(&self) -> bool {
        match self.phase {
            Phase::Over => true,
            Phase::Gathering => false,
            Phase::Returning => !self.settling && self.standing >= self.threads,
        }
    }

    /// Whether the threads that stand for that halt may go on.
    pub(crate) fn is_over(&self, number: u64) -> bool {
        self.phase == Phase::Over || self.number != number
    }
}
