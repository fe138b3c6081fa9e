// SPDX-License-Identifier: GPL-2.0-only

//! The load of a node, in openMosix's units.
//!
//! * *running*: processes that run or wait for a processor, in hundredths of a process.
//! * *speed*: of one processor; [`STANDARD_SPEED`] is the standard one.
//! * *load*: 100 is one process on a standard processor. A process on a processor twice as fast is a load of 50,
//!   and so are two processes on four standard processors.

use core::num::{
    NonZeroU16,
    NonZeroU32,
    NonZeroU64, //
};

/// The speed of a standard processor.
pub const STANDARD_SPEED: u32 = 10_000;

/// One process that always wants to run, in hundredths.
pub const PROCESS: u32 = 100;

/// Hundredths of its time that a process loses on a sibling thread or an efficiency core.
const SLOW_LOSS: u32 = 60;

/// The processors of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Processors {
    count: NonZeroU16,
    speed: NonZeroU32,
    slow: u16,
}

impl Processors {
    /// `count` processors, each of this speed; there is at least one, and it runs.
    pub const fn new(count: u16, speed: u32) -> Self {
        let count = match NonZeroU16::new(count) {
            Some(count) => count,
            None => NonZeroU16::MIN,
        };
        let speed = match NonZeroU32::new(speed) {
            Some(speed) => speed,
            None => NonZeroU32::MIN,
        };
        Self {
            count,
            speed,
            slow: 0,
        }
    }

    /// Returns these processors, of which `slow` are sibling threads or efficiency cores.
    pub fn with_slow(self, slow: u16) -> Self {
        Self {
            slow: slow.min(self.count()),
            ..self
        }
    }

    /// Returns the number of processors that the scheduler uses only when all others are busy.
    pub const fn slow(self) -> u16 {
        self.slow
    }

    /// How many there are.
    pub const fn count(self) -> u16 {
        self.count.get()
    }

    /// The speed of each.
    pub const fn speed(self) -> u32 {
        self.speed.get()
    }

    /// The load of a node on which so much is running.
    pub fn load(self, running: u32) -> u32 {
        self.relative(running, self.count)
    }

    /// The load that one more process would find on the least loaded processor, when so much is running.
    ///
    /// A node with four processors is four machines: four processes load each with one, and a fifth process then
    /// finds one before it. Between whole numbers of processes the load rises in proportion. A process that
    /// gets a slow processor loses as much as if it found a part of another one there.
    pub fn found(self, running: u32) -> u32 {
        let count = NonZeroU32::from(self.count);
        let whole = running / PROCESS / count * PROCESS;
        let begun = running - whole * count.get();
        let last = PROCESS * (count.get() - 1);
        let fast = u32::from(self.count() - self.slow) * PROCESS;
        let beyond = running.saturating_add(PROCESS).saturating_sub(fast);
        let loss = beyond.min(PROCESS) * SLOW_LOSS / PROCESS;
        let found = whole + begun.saturating_sub(last);
        self.relative(found.max(loss), NonZeroU16::MIN)
    }

    /// Returns the processes that run on each processor, whatever its speed.
    pub fn each(self, running: u32) -> u32 {
        running / NonZeroU32::from(self.count)
    }

    /// The load of `share` hundredths of a process on one processor. If it wants several processors, it has them if they are
    /// there.
    pub fn own(self, share: u32) -> u32 {
        self.relative(self.each(share).max(share.min(PROCESS)), NonZeroU16::MIN)
    }

    /// So much running on so many of the processors, as a load.
    fn relative(self, running: u32, count: NonZeroU16) -> u32 {
        let standard = u64::from(running) * u64::from(STANDARD_SPEED);
        let load = standard / NonZeroU64::from(self.speed) / NonZeroU64::from(count);
        u32::try_from(load).unwrap_or(u32::MAX)
    }
}
