// SPDX-License-Identifier: GPL-2.0-only

//! New threads and children of a process that is away: which part of `clone()` is done at home, and which where it runs.
//!
//! At home are ids, parents, files and signals; where the program runs are its memory and its registers.

use super::{
    operation,
    param::register,
    request::long_at,
    Args,
    CallOp, //
    CloneForm,
    Memory,
};

/// Flags of `clone()`.
mod flag {
    /// The signal that the parent gets when the child ends.
    pub(super) const SIGNAL: u64 = 0xff;
    pub(super) const VM: u64 = 0x100;
    const FS: u64 = 0x200;
    const FILES: u64 = 0x400;
    const SIGHAND: u64 = 0x800;
    /// The parent gets a descriptor of the child.
    pub(super) const PIDFD: u64 = 0x1000;
    pub(super) const VFORK: u64 = 0x4000;
    const PARENT: u64 = 0x8000;
    const THREAD_ITSELF: u64 = 0x1_0000;
    pub(super) const SYSVSEM: u64 = 0x4_0000;
    const SETTLS: u64 = 0x8_0000;
    pub(super) const PARENT_SETTID: u64 = 0x10_0000;
    const CHILD_CLEARTID: u64 = 0x20_0000;
    pub(super) const DETACHED: u64 = 0x40_0000;
    const UNTRACED: u64 = 0x80_0000;
    const CHILD_SETTID: u64 = 0x100_0000;
    const IO: u64 = 0x8000_0000;
    /// The child has none of its parent's signal handlers.
    pub(super) const CLEAR_SIGHAND: u64 = 1 << 32;

    /// A thread, as all libraries make them.
    pub(super) const THREAD: u64 = VM | FS | FILES | SIGHAND | THREAD_ITSELF;
    /// These say where ids are to be written, and where the new task has data of its own.
    pub(super) const PLACES: u64 =
        SETTLS | PARENT_SETTID | CHILD_CLEARTID | DETACHED | CHILD_SETTID;
    /// These are about what a child has at home.
    pub(super) const AT_HOME: u64 = SIGNAL | FS | FILES | PIDFD | PARENT | SYSVSEM | UNTRACED | IO;
}

/// A thread or a child that a guest makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CloneArgs {
    /// As `clone()` takes them, with the signal for the parent.
    flags: u64,
    /// The stack, where to write the id for the parent and for the new task, and its own data.
    places: [u64; 4],
    /// Where to write the descriptor, if one is wanted.
    descriptor: u64,
}

impl CloneArgs {
    /// The one that a call asks for; none if it cannot be read, or has to be made by a process that is at home.
    pub fn read<M: Memory>(nr: u32, args: &Args, memory: &M) -> Option<Self> {
        match operation(nr) {
            CallOp::Clone(CloneForm::Struct) => Self::read_struct(args, memory)?.if_supported(),
            _ => Self::from_registers(nr, args),
        }
    }

    /// Like [`Self::read`], for the calls that have all their arguments in registers.
    pub fn from_registers(nr: u32, args: &Args) -> Option<Self> {
        const CHILD: u64 = 17;

        let new = |flags, places| Self {
            flags,
            places,
            descriptor: 0,
        };
        let birth = match operation(nr) {
            CallOp::Clone(CloneForm::Registers) => {
                let [flags, stack, parent, child, own, _] = *args;
                Self {
                    // It has no place of its own in this call.
                    descriptor: parent,
                    ..new(flags & u64::from(u32::MAX), [stack, parent, child, own])
                }
            }
            CallOp::Clone(CloneForm::Fork) => new(CHILD, [0; 4]),
            CallOp::Clone(CloneForm::Vfork) => new(CHILD | flag::VM | flag::VFORK, [0; 4]),
            _ => return None,
        };
        birth.if_supported()
    }

    fn if_supported(self) -> Option<Self> {
        let same_place = self.flags & flag::PARENT_SETTID != 0 && self.descriptor == self.places[1];
        let clashes = self.wants_descriptor() && (same_place || self.flags & flag::DETACHED != 0);
        (!clashes && (self.is_thread() || self.is_child())).then_some(self)
    }

    /// Reads the argument of `clone3()`.
    fn read_struct<M: Memory>(args: &Args, memory: &M) -> Option<Self> {
        /// `struct clone_args`, up to what few programs use; that has to be zero.
        const WORDS: usize = 11;
        /// Its first size.
        const LEAST: usize = 64;
        /// All user addresses are below.
        const USER_END: u64 = 1 << 47;

        let mut bytes = [0; WORDS * 8];
        let len = usize::try_from(register(args, 1)).ok()?;
        memory.read(register(args, 0), bytes.get_mut(..len)?).ok()?;
        let word = |at: usize| long_at(&bytes, at * 8);
        let [flags, descriptor, child, parent, signal, stack, size, own, ..] =
            core::array::from_fn::<u64, WORDS, _>(word);
        let end = stack.checked_add(size)?;
        // The kernel says what is wrong with others.
        let is_plain = len >= LEAST
            && flags & (flag::SIGNAL | flag::DETACHED) == 0
            && signal & !flag::SIGNAL == 0
            && (stack == 0) == (size == 0)
            && end < USER_END
            && (8..WORDS).all(|at| word(at) == 0);
        is_plain.then_some(Self {
            flags: flags | signal,
            places: [end, parent, child, own],
            descriptor,
        })
    }

    /// The one that a guest has asked its home for, with [`Self::at_home`].
    pub fn asked(args: &Args) -> Option<Self> {
        let birth = Self {
            flags: register(args, 0),
            places: [0; 4],
            descriptor: 0,
        };
        let known = birth.flags & flag::PLACES == 0 && (birth.is_thread() || birth.is_child());
        known.then_some(birth)
    }

    /// Whether it is a thread.
    pub fn is_thread(self) -> bool {
        self.flags & flag::THREAD == flag::THREAD
            && self.flags & !(flag::THREAD | flag::PLACES | flag::SYSVSEM) == 0
    }

    /// A child that uses the memory of a parent which goes on keeps both at home.
    fn is_child(self) -> bool {
        const ALL: u64 =
            flag::VM | flag::VFORK | flag::PLACES | flag::CLEAR_SIGHAND | flag::AT_HOME;
        const SIGNALS: u64 = 64;

        self.flags & !ALL == 0
            && self.flags & flag::SIGNAL <= SIGNALS
            && (!self.shares_memory() || self.flags & flag::VFORK != 0)
    }

    /// Whether it uses the memory of its parent.
    pub fn shares_memory(self) -> bool {
        self.flags & flag::VM != 0
    }

    /// Whether the parent gets a descriptor of it.
    pub fn wants_descriptor(self) -> bool {
        self.flags & flag::PIDFD != 0
    }

    /// Where to write that.
    pub fn descriptor(self) -> Option<u64> {
        self.wants_descriptor().then_some(self.descriptor)
    }

    /// The arguments of the `clone()` by which home is asked.
    pub fn at_home(self) -> Args {
        [self.flags & !flag::PLACES, 0, 0, 0, 0, 0]
    }

    /// The flags with which home makes its half of a child, and the signal that its parent gets.
    pub fn child_at_home(self) -> (u64, u32) {
        let signal = self.flags & flag::SIGNAL;
        (self.flags & !signal, signal as u32)
    }

    /// The flags, and the places, with which the half is made that runs.
    pub fn away(self) -> [u64; 5] {
        let [stack, parent, child, own] = self.places;
        let flags = if self.is_thread() {
            self.flags
        } else {
            self.flags & !flag::AT_HOME
        };
        [flags, stack, parent, child, own]
    }
}
