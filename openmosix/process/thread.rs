// SPDX-License-Identifier: GPL-2.0-only

//! The per-thread state of a process.
//!
//! Locks: `ThreadState::unfinished`, a spinlock under which nothing sleeps. See
//! Documentation/openmosix/internals/locking.rst.

use super::{
    affinity::CpuMask,
    restart::Unfinished,
    Process, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        atomic::Atomic,
        Arc,
        SpinLock, //
    },
};

/// The state of one thread that is independent of its role.
#[pin_data]
pub(crate) struct ThreadState {
    /// The interrupted call that the thread restarts: see [`super::restart`].
    #[pin]
    pub(super) unfinished: SpinLock<Option<Unfinished>>,
    /// The thread restarts a futex wait next: see [`super::group::threads`].
    pub(super) requeues: Atomic<bool>,
    /// The CPU time on other nodes that the bandwidth limit at home has yet to cover.
    pub(crate) cpu_debt_ns: Atomic<u64>,
    /// The thread's latest `vfork()` child that was created away from home: see [`super::vfork`].
    #[pin]
    pub(super) vfork_child: SpinLock<Option<Arc<Process>>>,
    /// The mask that the thread has set: see [`super::affinity`].
    #[pin]
    pub(super) affinity: SpinLock<Option<Arc<CpuMask>>>,
}

impl ThreadState {
    /// Creates the state of a thread without an interrupted call.
    pub(crate) fn new() -> Result<Arc<Self>> {
        Arc::pin_init(
            pin_init!(Self {
                unfinished <- new_spinlock!(None, "ThreadState::unfinished"),
                requeues: Atomic::new(false),
                cpu_debt_ns: Atomic::new(0),
                vfork_child <- new_spinlock!(None, "ThreadState::vfork_child"),
                affinity <- new_spinlock!(None, "ThreadState::affinity"),
            }),
            GFP_KERNEL,
        )
    }
}
