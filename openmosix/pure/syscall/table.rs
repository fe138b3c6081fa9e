// SPDX-License-Identifier: GPL-2.0-only

//! The one table of system calls: what each number is, where it runs, what its arguments are.
//!
//! The entries are written down by family, in the files below. [`TABLE`] is assembled from them when
//! the kernel is compiled: a number that is missing, written twice or out of range fails the build.
//!
//! No other file tells calls apart by their numbers, except the allow-lists of checkpoints.

mod admin;
mod file;
mod io;
mod memory;
pub(super) mod net;
mod path;
mod process;
mod signal;
mod time;

use super::{
    class::{
        Class,
        Route,
        Special, //
    },
    command::Commands,
    param::Param,
    route::Choice,
    Args,
    CallOp::{
        self,
        *, //
    },
    ClockRead, CloneForm, OutputFields, PathCall, PathQuery, ReadWrite,
    Replayed::{
        self,
        *, //
    },
    SocketData, SyncScope,
    TimeUnit::{
        self,
        *, //
    },
    TransferStart::{
        Either,
        Offset, //
    },
};

/// The number of system calls of Linux 7.3 on x86-64 (`__NR_syscalls`).
pub const COUNT: usize = count(FAMILIES);

/// The numbers that 7.3 does not use.
const HOLES: core::ops::RangeInclusive<usize> = 337..=423;

/// Everything that openMosix knows about one system call.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// The number.
    pub nr: u16,
    /// The name, as `syscall_64.tbl` has it; empty for a hole.
    pub name: &'static str,
    /// Where it runs.
    pub class: Class,
    /// Its arguments.
    pub shape: Shape,
    /// Its operation.
    pub operation: CallOp,
    /// The descriptors whose files it holds while it blocks. If another thread closes one of them,
    /// the call cannot be restarted by its number.
    pub blocks_on: ArgSet,
    /// The descriptors whose contents or size it reads or changes.
    pub accesses: ArgSet,
    /// The pointers that the guest's node may follow, if the description does not tell them.
    pub follows: Option<ArgSet>,
    /// An in/out argument, and the fields of it that the call sets.
    pub sets: Option<(u8, OutputFields)>,
    /// The call waits on a System V semaphore set or message queue. Removing that object ends a
    /// wait with `EIDRM`, whereas a call that starts later fails with `EINVAL`.
    pub is_queued: bool,
    /// The part of a permit that requires the seccomp filters to allow the call.
    pub replayed_for: Option<Replayed>,
}

/// A set of arguments, with one bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ArgSet(pub u8);

impl ArgSet {
    pub(super) const fn of(mut args: &[u8]) -> Self {
        let mut bits = 0;
        while let [arg, rest @ ..] = args {
            (bits, args) = (bits | 1 << *arg, rest);
        }
        Self(bits)
    }

    /// Returns the values of these arguments.
    pub fn values(self, args: &Args) -> impl Iterator<Item = u64> + '_ {
        let is_member = move |(at, arg): (usize, &u64)| (self.0 >> at & 1 != 0).then_some(*arg);
        args.iter().enumerate().filter_map(is_member)
    }
}

/// The description of a call's arguments.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// Nothing, or nothing is needed. At home such a call runs with its original pointers.
    Opaque,
    /// One description for every call. Arguments beyond its end are values.
    Fixed(&'static [Param]),
    /// One argument is a command, on which the others depend.
    Command(&'static Commands),
}

impl Shape {
    /// The description for these arguments.
    pub fn params(&self, args: &Args) -> Option<&'static [Param]> {
        match self {
            Self::Opaque => None,
            Self::Fixed(params) => Some(params),
            Self::Command(commands) => commands.params(args),
        }
    }
}

/// The entries, by the file that has them.
const FAMILIES: &[&[Entry]] = &[
    admin::CALLS,
    file::CALLS,
    io::CALLS,
    memory::CALLS,
    net::CALLS,
    path::CALLS,
    process::CALLS,
    signal::CALLS,
    time::CALLS,
];

/// The table, indexed by number.
pub static TABLE: [Entry; COUNT] = assemble(FAMILIES);

/// Returns the number of the call `name`. Use [`nr!`](super::nr), which evaluates this at build time.
#[allow(
    clippy::indexing_slicing,
    reason = "an unknown name runs past the table, which fails the build"
)]
pub const fn number(name: &str) -> u32 {
    let mut nr = 0;
    while !is_equal(TABLE[nr].name.as_bytes(), name.as_bytes()) {
        nr += 1;
    }
    nr as u32
}

const fn is_equal(one: &[u8], other: &[u8]) -> bool {
    match (one, other) {
        ([a, one @ ..], [b, other @ ..]) => *a == *b && is_equal(one, other),
        _ => one.is_empty() && other.is_empty(),
    }
}

/// Returns the highest number of an entry, plus one.
const fn count(mut families: &[&[Entry]]) -> usize {
    let mut count = 0;
    while let [family, other_families @ ..] = families {
        let mut entries = *family;
        while let [entry, other_entries @ ..] = entries {
            if entry.nr as usize >= count {
                count = entry.nr as usize + 1;
            }
            entries = other_entries;
        }
        families = other_families;
    }
    count
}

/// Puts the families together. Panics, which fails the build, unless every number appears once.
#[allow(
    clippy::indexing_slicing,
    reason = "only the compiler runs this, and a panic there is a failed build"
)]
const fn assemble(families: &[&[Entry]]) -> [Entry; COUNT] {
    let mut table = [bare(0, "", Class::Hole); COUNT];
    let mut family = 0;
    while family < families.len() {
        let mut i = 0;
        while i < families[family].len() {
            let entry = families[family][i];
            let nr = entry.nr as usize;
            assert!(
                !is_hole(nr),
                "a system call has a number that 7.3 does not use"
            );
            assert!(
                matches!(table[nr].class, Class::Hole),
                "a system call number is listed twice"
            );
            table[nr] = entry;
            i += 1;
        }
        family += 1;
    }
    let mut nr = 0;
    while nr < COUNT {
        assert!(
            is_hole(nr) || !matches!(table[nr].class, Class::Hole),
            "a system call number is missing from the table"
        );
        table[nr].nr = nr as u16;
        nr += 1;
    }
    table
}

/// Whether 7.3 leaves this number unused.
const fn is_hole(nr: usize) -> bool {
    *HOLES.start() <= nr && nr <= *HOLES.end()
}

// The constructors of entries.

/// An entry with a description.
const fn call(nr: u16, name: &'static str, class: Class, params: &'static [Param]) -> Entry {
    Entry {
        shape: Shape::Fixed(params),
        ..bare(nr, name, class)
    }
}

/// An entry without one.
const fn bare(nr: u16, name: &'static str, class: Class) -> Entry {
    Entry {
        nr,
        name,
        class,
        shape: Shape::Opaque,
        operation: Other,
        blocks_on: ArgSet(0),
        accesses: ArgSet(0),
        follows: None,
        sets: None,
        is_queued: false,
        replayed_for: None,
    }
}

/// A home call with a description.
const fn home(nr: u16, name: &'static str, params: &'static [Param]) -> Entry {
    call(nr, name, HOME, params)
}

/// A home call that carries nothing: home touches the guest's memory itself.
const fn opaque(nr: u16, name: &'static str) -> Entry {
    bare(nr, name, HOME)
}

/// A home call whose arguments depend on a command.
const fn command(nr: u16, name: &'static str, class: Class, commands: &'static Commands) -> Entry {
    Entry {
        shape: Shape::Command(commands),
        ..bare(nr, name, class)
    }
}

/// Runs at home.
const HOME: Class = Class::Always(Route::Home);
/// Runs on the guest's node.
const GUEST: Class = Class::Always(Route::Guest);
/// Runs at home, and then on the guest's node.
const BOTH: Class = Class::Always(Route::Both);
/// Brings the process home.
const HOME_FIRST: Class = Class::Always(Route::HomeFirst);

/// The guest has code of its own.
const fn special(special: Special) -> Class {
    Class::Always(Route::Special(special))
}

/// The arguments decide.
const fn depends(choice: Choice) -> Class {
    Class::Depends(choice)
}

const READ: ReadWrite = ReadWrite::READ;
const WRITE: ReadWrite = ReadWrite::WRITE;

/// The setters of the columns that most calls leave at their defaults.
impl Entry {
    /// Sets the operation, and the columns that follow from it.
    const fn does(mut self, operation: CallOp) -> Self {
        self.operation = operation;
        match operation {
            CallOp::Send(_) | Receive(_) | Connect | Accept => self.blocks_on(&[0]),
            CallOp::Transfer(ReadWrite { start: Offset, .. }) => self.accesses(&[0]),
            CallOp::Transfer(_) => self.accesses(&[0]).blocks_on(&[0]),
            _ => self,
        }
    }

    const fn transfers(self, transfer: ReadWrite) -> Self {
        self.does(CallOp::Transfer(transfer))
    }

    const fn looks_up(self, query: PathQuery) -> Self {
        let has_dir = false;
        self.does(Lookup(PathCall { has_dir, query }))
    }

    const fn looks_up_at(self, query: PathQuery) -> Self {
        let has_dir = true;
        self.does(Lookup(PathCall { has_dir, query }))
    }

    const fn times_out(self, arg: u8, unit: TimeUnit) -> Self {
        self.does(Wait { arg, unit })
    }

    const fn blocks_on(mut self, args: &[u8]) -> Self {
        self.blocks_on = ArgSet::of(args);
        self
    }

    const fn accesses(mut self, args: &[u8]) -> Self {
        self.accesses = ArgSet::of(args);
        self
    }

    const fn follows(mut self, args: &[u8]) -> Self {
        self.follows = Some(ArgSet::of(args));
        self
    }

    const fn sets(mut self, arg: u8, fields: OutputFields) -> Self {
        self.sets = Some((arg, fields));
        self
    }

    const fn queues(mut self) -> Self {
        self.is_queued = true;
        self
    }

    const fn replayed_for(mut self, part: Replayed) -> Self {
        self.replayed_for = Some(part);
        self
    }
}
