// SPDX-License-Identifier: GPL-2.0-only

//! The deputy's side of [local calls](crate::local).
//!
//! [`LocalPermit`] grants the guest a permit with each reply, [replays](replay) what the guest has
//! done under it, and revokes it when its conditions end.
//!
//! Only a process with one thread and no family gets a permit, so nothing else changes its
//! descriptors or its layout between a call on the guest's node and the replay. The guests of other
//! processes send each journal entry at once.
//!
//! Locks: all three are leaves.

mod appends;
mod cached;
mod direct;
mod listings;
mod names;
mod replay;

pub(super) use direct::DirectOutcome;
pub(crate) use names::start;

use super::{
    reply::CallHeader,
    window::ArgumentWindow, //
};
use crate::{
    dialogue::deputy::CallEnd,
    grants::pins::JournalHolder,
    local::{
        cached::handed_over,
        direct::{
            described,
            DataCall, //
        },
        Permit, //
    },
    omfs::direct::DirectShares,
    process::Process,
    sys::{
        self,
        fsnotify::FileWatch,
        mm::AddressSpace, //
    },
    syscall::{
        self,
        Args,
        CallOp,
        ReadWrite, //
    },
    wire::{
        call::{
            Handover,
            LookupScope, //
        },
        direct::DirectFile,
        id::NodeId,
        journal::MAX_DEFERRED_BYTES, //
    },
};
use appends::PendingWrites;
use kernel::{
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        Mutex,
        SetOnce,
        SpinLock, //
    },
};
use names::{
    FinishedWalk,
    LookupFacts, //
};

/// The parts of the process at home on which local calls act.
pub(super) struct HomeSide<'a> {
    pub(super) process: &'a Process,
    pub(super) mm: &'a AddressSpace,
    pub(super) files: &'a FileWatch,
    pub(super) window: &'a ArgumentWindow,
}

/// The part of a reply that concerns local calls.
pub(super) struct LocalGrant {
    pub(super) scope: LookupScope,
    /// Empty unless the result may be cached.
    pub(super) facts: LookupFacts,
    pub(super) permit: Permit,
    pub(super) free_descriptors: u64,
    /// The descriptor that the call has opened or used, if it is handed over.
    pub(super) cached: Option<Handover>,
    pub(super) direct: Option<DirectFile>,
    /// That descriptor is a file for direct access.
    pub(super) is_direct: bool,
}

/// The permit of the latest reply.
#[derive(Clone, Copy, Default)]
struct Granted {
    permit: Permit,
    /// The view of the thread at that time.
    view: u64,
    /// The descriptor for deferred writes, and the bytes that are left.
    appends: Option<(u32, usize)>,
    /// The conditions no longer hold.
    is_revoked: bool,
}

/// Returns the permit that the state of the current process allows, without appends.
fn permissible(process: &Process) -> Permit {
    // The replay bypasses the seccomp filters.
    let allowed = sys::seccomp::always_allowed();
    let journal = process.is_alone() && sys::descriptors::owns_table() && allowed.covers_files();
    Permit {
        journal,
        layout: journal && sys::replay::may_defer_layout() && allowed.covers_layout(),
        appends: false,
    }
}

/// The local calls of one thread, as its home node knows them.
#[pin_data]
pub(super) struct LocalPermit {
    is_vfork_child: bool,
    #[pin]
    granted: SpinLock<Granted>,
    /// Set with the first permit.
    holder: SetOnce<JournalHolder>,
    /// The walk for the current call, if that is a cacheable lookup. It is kept off the stack,
    /// because the task may die before the reply.
    #[pin]
    walk: Mutex<Option<FinishedWalk>>,
    /// The deferred writes that a fatal signal has interrupted.
    #[pin]
    pending_writes: Mutex<Option<PendingWrites>>,
    /// The files that the guest accesses directly.
    #[pin]
    shares: DirectShares,
}

impl LocalPermit {
    /// Creates the state for a guest on `node`.
    pub(super) fn new(node: NodeId, is_vfork_child: bool) -> impl PinInit<Self> {
        pin_init!(Self {
            is_vfork_child,
            granted <- new_spinlock!(Granted::default(), "LocalPermit::granted"),
            holder: SetOnce::new(),
            walk <- new_mutex!(None, "LocalPermit::walk"),
            pending_writes <- new_mutex!(None, "LocalPermit::pending_writes"),
            shares <- DirectShares::new(node),
        })
    }

    /// Decides what the guest may do on its own after a call.
    pub(super) fn grant(
        &self,
        home: &HomeSide<'_>,
        call: &CallHeader,
        args: &Args,
        end: CallEnd,
    ) -> LocalGrant {
        let (nr, result, operation) = (call.nr, end.result, syscall::operation(call.nr));
        let (scope, mut facts) = self.finish_walk(home.process, call.wants_view, result);
        // The guest's next step must be the restarted call, the migration, or a new task.
        let runs_on = !end.restarts && !end.leaves && !matches!(operation, CallOp::Clone(_));
        let has_written = operation == CallOp::Transfer(ReadWrite::WRITE) && result > 0;
        let permit = runs_on
            .then(|| {
                self.begin(
                    home.process,
                    scope.view,
                    has_written.then_some(args[0] as u32),
                )
            })
            .flatten();
        let free_descriptors = permit.map_or(0, |_| sys::descriptors::free_numbers());
        let cached = handed_over(nr, args, result)
            .filter(|_| permit.is_some() && !call.was_signalled)
            .and_then(|fd| {
                let is_cached_open = free_descriptors != 0 && facts.add_pin_step().is_some();
                home.hand_over(fd, is_cached_open.then_some(scope.view))
            });
        let is_direct = described(nr, args, result).is_some_and(|fd| self.shares.is_direct(fd));
        let direct = DataCall::parse(nr, args)
            .filter(|_| is_direct && permit.is_some() && home.has_quiet_mappings())
            .and_then(|call| self.shares.hand_over(&call));
        LocalGrant {
            scope,
            facts,
            permit: permit.unwrap_or_default(),
            free_descriptors,
            cached,
            direct,
            is_direct,
        }
    }

    /// Starts a permit for a thread that has `view`, and whose call has `written` to a descriptor.
    fn begin(&self, process: &Process, view: u64, written: Option<u32>) -> Option<Permit> {
        let mut permit = (view != 0)
            .then(|| permissible(process))
            .filter(|it| it.journal)?;
        if self.holder.as_ref().is_none() {
            self.holder.populate(JournalHolder::new().ok()?);
        }
        self.holder.as_ref()?.begin(view);
        let appended = written.filter(|fd| appends::may_defer(*fd));
        permit.appends = appended.is_some();
        *self.granted.lock() = Granted {
            permit,
            view,
            appends: appended.map(|fd| (fd, MAX_DEFERRED_BYTES)),
            is_revoked: false,
        };
        Some(permit)
    }

    /// Records that the guest has no permit until the next reply.
    pub(super) fn end(&self) {
        if let Some(holder) = self.holder.as_ref() {
            *self.granted.lock() = Granted::default();
            holder.end();
        }
    }

    /// Revokes the permit if another process has changed a limit or a setting that it rests on.
    pub(super) fn check(&self, process: &Process) {
        let Granted {
            permit, appends, ..
        } = *self.granted.lock();
        let is_outdated = || {
            let now = permissible(process);
            !now.journal
                || (permit.layout && !now.layout)
                || names::is_off()
                || appends.is_some_and(|(fd, _)| !appends::may_defer(fd))
        };
        if permit.journal && is_outdated() {
            self.granted.lock().is_revoked = true;
        }
    }

    /// Returns whether the guest must be paused, which ends its permit. Does not sleep.
    pub(super) fn is_due(&self) -> bool {
        let is_due = |holder: &JournalHolder| holder.is_awaited() || self.granted.lock().is_revoked;
        self.holder.as_ref().is_some_and(is_due)
    }
}
