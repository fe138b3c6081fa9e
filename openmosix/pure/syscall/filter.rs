// SPDX-License-Identifier: GPL-2.0-only

//! The relation between the calls of a program, which its seccomp filters see, and the calls that
//! its guest forwards.
//!
//! Most forwarded calls are the program's own. The others are [auxiliary](is_auxiliary), or they
//! [implement](implements) or [undo](undo_of) a call that the filters have allowed.

use super::{
    clone::CloneArgs,
    nr,
    operation,
    route::{
        REALTIME_COARSE,
        SECOND, //
    },
    special,
    table::TABLE,
    Args,
    CallOp,
    ClockRead,
    CloneForm,
    Entry,
    Replayed,
    Special,
    COUNT, //
};
use crate::wire::seccomp::CALL_WORDS;

const MS_ASYNC: u64 = 1;
const MAP_POPULATE: u64 = 0x8000;
const MREMAP_MAYMOVE: u64 = 1;
const MREMAP_FIXED: u64 = 2;

const _: () = assert!(COUNT <= CALL_WORDS * 64);

/// A set of system call numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallSet(pub [u64; CALL_WORDS]);

impl CallSet {
    /// Returns whether `nr` is in the set.
    pub fn contains(&self, nr: u32) -> bool {
        let word = self.0.get(nr as usize / 64);
        word.is_some_and(|word| word >> (nr % 64) & 1 != 0)
    }

    fn remove(&mut self, nr: u32) {
        if let Some(word) = self.0.get_mut(nr as usize / 64) {
            *word &= !(1 << (nr % 64));
        }
    }

    /// Returns the calls that are replayed for `part` of a permit.
    #[allow(clippy::indexing_slicing, reason = "only the compiler runs this")]
    const fn replayed_for(part: Replayed) -> Self {
        let (mut words, mut nr) = ([0; CALL_WORDS], 0);
        while nr < COUNT {
            if matches!(TABLE[nr].replayed_for, Some(it) if it as u8 == part as u8) {
                words[nr / 64] |= 1 << (nr % 64);
            }
            nr += 1;
        }
        Self(words)
    }

    fn contains_all(&self, other: &Self) -> bool {
        let mut words = self.0.iter().zip(other.0);
        words.all(|(own, other)| other & !own == 0)
    }

    /// Returns the always allowed calls that a guest may make without a query. A call that is
    /// forwarded as `clone()` needs a query unless `clone()` itself is always allowed.
    pub fn without_query(mut self) -> Self {
        if !self.contains(nr!(clone)) {
            let is_clone = |entry: &&Entry| matches!(entry.operation, CallOp::Clone(_));
            for entry in TABLE.iter().filter(is_clone) {
                self.remove(entry.nr.into());
            }
        }
        self
    }

    /// Returns whether the set covers the file access that a journal, a local descriptor or a direct
    /// descriptor gives to a guest.
    pub fn covers_files(&self) -> bool {
        self.contains_all(&const { Self::replayed_for(Replayed::Files) })
    }

    /// Returns whether the set covers the layout changes of a journal.
    pub fn covers_layout(&self) -> bool {
        self.contains_all(&const { Self::replayed_for(Replayed::Layout) })
    }
}

/// Returns whether the vDSO can answer this call at home, where no filter then sees it. The vDSO of
/// a guest makes a system call for some of these clocks.
pub fn is_vdso_clock(nr: u32, args: &Args) -> bool {
    /// `CLOCK_REALTIME`, `CLOCK_MONOTONIC`, `CLOCK_MONOTONIC_RAW`, the two coarse clocks,
    /// `CLOCK_BOOTTIME`, `CLOCK_TAI`, and the clock of `time()`.
    const CLOCKS: [u32; 8] = [0, 1, 4, REALTIME_COARSE as u32, 6, 7, 11, SECOND];

    let [clock, ..] = *args;
    match operation(nr) {
        CallOp::Clock(ClockRead::TimeOfDay) => true,
        CallOp::Clock(_) => CLOCKS.contains(&(clock as u32)),
        _ => false,
    }
}

/// Returns whether a guest may forward this call whatever the filters say. Such a call reads a clock
/// or the thread id, or keeps the two halves of the address space consistent.
pub fn is_auxiliary(nr: u32, args: &Args) -> bool {
    let [_, _, flags, ..] = *args;
    match special(nr) {
        Some(Special::Munmap | Special::Brk) => true,
        Some(Special::Msync) => flags == MS_ASYNC,
        _ => operation(nr) == CallOp::ThreadId || is_vdso_clock(nr, args),
    }
}

/// Returns whether a guest forwards `call` to implement the program's call `allowed`.
pub fn implements(allowed: (u32, &Args), call: (u32, &Args)) -> bool {
    let ((allowed_nr, allowed_args), (nr, args)) = (allowed, call);
    match (operation(allowed_nr), operation(nr)) {
        (CallOp::Map, CallOp::Map) => {
            let [addr, len, prot, flags, fd, offset] = *allowed_args;
            *args == [addr, len, prot, flags & !MAP_POPULATE, fd, offset]
        }
        // A filter cannot read the flags of `clone3()`.
        (CallOp::Clone(CloneForm::Struct), CallOp::Clone(CloneForm::Registers)) => true,
        (CallOp::Clone(_), CallOp::Clone(CloneForm::Registers)) => {
            CloneArgs::from_registers(allowed_nr, allowed_args).map(CloneArgs::at_home)
                == Some(*args)
        }
        _ => false,
    }
}

/// Returns the arguments with which a guest repeats a call to undo it, after the call has returned
/// `result` at home and has failed on the guest's node. Only a plain `mremap()` has such arguments.
pub fn undo_of(nr: u32, args: &Args, result: i64) -> Option<Args> {
    const MOVE: u64 = MREMAP_MAYMOVE | MREMAP_FIXED;

    let [old, old_len, new_len, flags, ..] = *args;
    if special(nr) != Some(Special::Mremap) || old_len == 0 || flags & !MOVE != 0 {
        return None;
    }
    Some(match u64::try_from(result).ok()? {
        new if new == old => [old, new_len, old_len, 0, 0, 0],
        new => [new, new_len, old_len, MOVE, old, 0],
    })
}
