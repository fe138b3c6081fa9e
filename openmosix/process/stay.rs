// SPDX-License-Identifier: GPL-2.0-only

//! Stay reasons, which currently keep a process from migrating.
//!
//! The names appear in `/proc/PID/cantmove`, and match the original openMosix where it had the same
//! reason. The bits are set in `kernel/openmosix/task.c`, `mm/openmosix/vma.c` and
//! `arch/x86/kernel/openmosix.c`.

use super::error::MigrationError;
use crate::sys::{
    self,
    mm::AddressSpace, //
};
use kernel::{
    bindings,
    task::Task, //
};

/// A set of stay reasons.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stay {
    bits: u32,
    /// The reasons that apply only while the process uses its shared memory.
    sharing: u32,
}

const NAMES: &[(u32, &str)] = &[
    (bindings::OPENMOSIX_STAY_MONKEY, "monkey"),
    (bindings::OPENMOSIX_STAY_MMAP_DEV, "mmap_dev"),
    (bindings::OPENMOSIX_STAY_MLOCK, "mlock"),
    (bindings::OPENMOSIX_STAY_CLONE_VM, "clone_vm"),
    (bindings::OPENMOSIX_STAY_SHM, "shm"),
    (bindings::OPENMOSIX_STAY_HUGETLB, "hugetlb"),
    (bindings::OPENMOSIX_STAY_USERFAULTFD, "userfaultfd"),
    (bindings::OPENMOSIX_STAY_GUARD, "guard"),
    (bindings::OPENMOSIX_STAY_IO_URING, "io_uring"),
    (bindings::OPENMOSIX_STAY_AIO, "aio"),
    (bindings::OPENMOSIX_STAY_PTRACE, "ptrace"),
    (bindings::OPENMOSIX_STAY_SECCOMP, "seccomp"),
    (bindings::OPENMOSIX_STAY_RT_SCHED, "rt_sched"),
    (bindings::OPENMOSIX_STAY_COMPAT, "compat"),
    (bindings::OPENMOSIX_STAY_LDT, "ldt"),
    (bindings::OPENMOSIX_STAY_DIRECT_IO, "direct_io"),
    (bindings::OPENMOSIX_STAY_SHSTK, "shstk"),
    (bindings::OPENMOSIX_STAY_DEBUG, "debug"),
    (bindings::OPENMOSIX_STAY_SYSTEM, "system"),
    (bindings::OPENMOSIX_STAY_INIT, "init"),
    (bindings::OPENMOSIX_STAY_GUEST, "guest"),
    (bindings::OPENMOSIX_STAY_PKEY, "pkey"),
    (bindings::OPENMOSIX_STAY_PERF, "perf"),
    (bindings::OPENMOSIX_STAY_MSEAL, "mseal"),
    (bindings::OPENMOSIX_STAY_PINNED, "pinned"),
    (bindings::OPENMOSIX_STAY_AMX, "amx"),
    (bindings::OPENMOSIX_STAY_LAM, "lam"),
    (bindings::OPENMOSIX_STAY_NBD, "nbd"),
    (bindings::OPENMOSIX_STAY_CLOSED_FD, "closed_fd"),
];

impl Stay {
    /// Returns the reasons of `task` and `mm`. Pass `None` if the memory is away or has been freed.
    pub(crate) fn of(task: &Task, mm: Option<&AddressSpace>) -> Self {
        if let Some(mm) = mm {
            mm.forget_probes();
        }
        let mut bits = sys::task::stay(task);
        let mut sharing = 0;
        let mut from = 0;
        while let Some(vma) = mm.and_then(|mm| mm.next_vma(from)) {
            bits |= vma.stay;
            sharing |= vma.shares;
            from = vma.end as u64;
        }
        Self { bits, sharing }
    }

    const fn new(bits: u32) -> Self {
        Self { bits, sharing: 0 }
    }

    /// Returns whether the process maps shared memory, whether or not it is using it.
    pub(crate) fn shares(self) -> bool {
        self.sharing != 0
    }

    /// Returns the reasons that remain while the process does not use its shared memory.
    pub(crate) fn without_sharing(self) -> Self {
        Self::new(self.bits)
    }

    fn all(self) -> u32 {
        self.bits | self.sharing
    }

    /// The reason of a guest, which only its home node can migrate.
    pub(crate) const GUEST: Self = Self::new(bindings::OPENMOSIX_STAY_GUEST);

    /// The reason of a `vfork()` child.
    pub(crate) const CLONE_VM: Self = Self::new(bindings::OPENMOSIX_STAY_CLONE_VM);

    /// Returns whether a process that is away must return for these reasons. `closed_fd` keeps a
    /// process wherever it is.
    pub(crate) fn needs_home(self) -> bool {
        self.all() & !bindings::OPENMOSIX_STAY_CLOSED_FD != 0
    }

    /// Returns whether there is any reason.
    pub(crate) fn is_any(self) -> bool {
        self.all() != 0
    }

    /// Returns whether the process is a system process or init, which never migrate.
    pub(crate) fn is_system(self) -> bool {
        self.bits & (bindings::OPENMOSIX_STAY_SYSTEM | bindings::OPENMOSIX_STAY_INIT) != 0
    }

    /// Returns the first reason if the set contains one that only the program itself can remove. A
    /// program cannot do so while it sleeps in a call.
    pub(crate) fn persistent(self) -> Option<StayReason> {
        const PERSISTENT: u32 = bindings::OPENMOSIX_STAY_IO_URING
            | bindings::OPENMOSIX_STAY_AIO
            | bindings::OPENMOSIX_STAY_SECCOMP
            | bindings::OPENMOSIX_STAY_COMPAT
            | bindings::OPENMOSIX_STAY_NBD
            | bindings::OPENMOSIX_STAY_CLOSED_FD;

        self.first().filter(|_| self.bits & PERSISTENT != 0)
    }

    fn first(self) -> Option<StayReason> {
        let mut bits = NAMES.iter().map(|(bit, _)| *bit);
        bits.find(|bit| self.all() & bit != 0).map(StayReason)
    }

    /// Fails with the first reason, if there is one.
    pub(crate) fn check(self) -> Result<(), MigrationError> {
        self.first().map(MigrationError::Stay).map_or(Ok(()), Err)
    }

    /// Returns the names of the reasons.
    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        NAMES
            .iter()
            .filter(move |(bit, _)| self.all() & bit != 0)
            .map(|&(_, name)| name)
    }
}

/// One stay reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StayReason(u32);

impl StayReason {
    /// The process uses shared memory that cannot migrate with it.
    pub(super) const SHM: Self = Self(bindings::OPENMOSIX_STAY_SHM);

    /// The kernel has pinned pages of the process.
    pub(super) const PINNED: Self = Self(bindings::OPENMOSIX_STAY_PINNED);

    /// Returns the name in `/proc/PID/cantmove`.
    pub(crate) fn name(self) -> &'static str {
        Stay::new(self.0).names().next().unwrap_or("")
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kernel::macros::kunit_tests(openmosix_stay)]
mod tests {
    use super::*;
    use kernel::prelude::*;

    #[test]
    fn every_bit_has_one_name() {
        let all = NAMES.iter().fold(0, |all, (bit, _)| all | bit);
        // The bits are contiguous and distinct.
        assert_eq!(all.count_ones(), all.trailing_ones());
        assert_eq!(all.count_ones() as usize, NAMES.len());
        assert_eq!(Stay::new(all).names().count(), NAMES.len());
        for (bit, name) in NAMES {
            assert_eq!(Stay::new(*bit).names().count(), 1);
            assert_eq!(Stay::new(*bit).names().next(), Some(*name));
            assert_eq!(NAMES.iter().filter(|(_, other)| other == name).count(), 1);
        }
        assert_eq!(Stay::default().names().next(), None);
    }

    #[test]
    fn some_are_persistent() {
        let passing = bindings::OPENMOSIX_STAY_MLOCK | bindings::OPENMOSIX_STAY_PTRACE;
        assert_eq!(Stay::new(passing).persistent(), None);
        let both = Stay::new(passing | bindings::OPENMOSIX_STAY_COMPAT);
        assert_eq!(both.persistent().map(StayReason::name), both.names().next());
        assert_eq!(Stay::default().persistent(), None);
    }

    #[test]
    fn a_kernel_thread_stays() {
        let stay = Stay::of(current!(), None);
        assert!(stay.is_system());
        assert!(stay.names().any(|name| name == "system"));
        assert!(!Stay::GUEST.is_system());
    }
}
