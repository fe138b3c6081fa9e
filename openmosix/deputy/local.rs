// SPDX-License-Identifier: GPL-2.0-only

//! The deputy's side of [local calls](crate::local).
//!
//! [`LocalPermit`] grants the guest a permit with each reply, [replays](replay) what the guest has
//! done under it, and revokes it when its conditions end.
//!
//! Only a process with one thread and no family keeps a journal, so nothing else changes its
//! descriptors or its layout between a call on the guest's node and the replay. The guests of other
//! processes send each journal entry at once.
//!
//! Locks: only the deputy takes them. It holds `private` and `pipes` across calls of the VFS and the
//! tables in [`grants`](crate::grants); the others are leaves.

mod cached;
mod direct;
mod listings;
mod names;
mod pipes;
mod private;
mod replay;
mod threads;
mod writes;

pub(super) use direct::DirectOutcome;
pub(crate) use names::start;
pub(super) use threads::ThreadHolds;

use super::{
    reply::CallHeader,
    window::ArgumentWindow, //
};
use crate::{
    dialogue::deputy::CallEnd,
    grants::pins::{
        JournalHolder,
        PermitHandle, //
    },
    local::{
        cached::{
            handed_over,
            PlainTransfer, //
        },
        direct::{
            described,
            DataCall, //
        },
        private::TransferCounts,
        reach::CallReach,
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
        CallOp, //
    },
    wire::{
        call::{
            Handover,
            LookupScope, //
        },
        direct::DirectFile,
        id::NodeId,
        private::{
            PrivateFile,
            MAX_PRIVATE_FILES, //
        },
    },
};
use kernel::{
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        Arc,
        Mutex,
        SetOnce,
        SpinLock, //
    },
};
use names::{
    FinishedWalk,
    LookupFacts, //
};
use pipes::{
    HeldEnds,
    ListedPipes, //
};
use private::PrivateFiles;
use threads::HoldShare;
use writes::PendingWrites;

/// The parts of the process at home on which local calls act.
pub(super) struct HomeSide<'a> {
    pub(super) process: &'a Process,
    pub(super) mm: &'a AddressSpace,
    pub(super) files: &'a Arc<FileWatch>,
    pub(super) window: &'a ArgumentWindow,
    pub(super) holds: &'a ThreadHolds,
    /// The node of the guest.
    pub(super) node: NodeId,
}

/// A call whose reply is being built.
struct FinishedCall<'a> {
    header: &'a CallHeader,
    args: &'a Args,
    /// The call and its result, if it has read or written any bytes.
    transfer: Option<(PlainTransfer, u64)>,
    /// There have been enough such calls on that descriptor to try a handover.
    is_frequent: bool,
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
    /// Another thread has taken the cached descriptors from earlier replies.
    pub(super) has_lost_descriptors: bool,
    pub(super) private: [Option<PrivateFile>; MAX_PRIVATE_FILES],
    pub(super) pipes: ListedPipes,
    /// The call and its result, if it has transferred data and the guest could use a local pipe.
    pub(super) relayed: Option<(PlainTransfer, u64)>,
}

/// The permit of the latest reply.
#[derive(Clone, Copy, Default)]
struct Granted {
    permit: Permit,
    /// The view of the thread at that time.
    view: u64,
    /// The conditions no longer hold.
    is_revoked: bool,
}

/// Returns the permit that the state of the current process allows.
fn permissible(process: &Process) -> Permit {
    // The replay bypasses the seccomp filters.
    let allowed = sys::seccomp::always_allowed();
    let reads =
        process.family().is_none() && sys::descriptors::owns_table() && allowed.covers_files();
    let journal = reads && process.threads().count() < 2;
    Permit {
        reads,
        journal,
        layout: journal && sys::replay::may_defer_layout() && allowed.covers_layout(),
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
    #[pin]
    counts: SpinLock<TransferCounts>,
    #[pin]
    private: Mutex<PrivateFiles>,
    #[pin]
    pipes: Mutex<HeldEnds>,
    #[pin]
    share: SpinLock<HoldShare>,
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
            counts <- new_spinlock!(TransferCounts::default(), "LocalPermit::counts"),
            private <- new_mutex!(PrivateFiles::default(), "LocalPermit::private"),
            pipes <- new_mutex!(HeldEnds::default(), "LocalPermit::pipes"),
            share <- new_spinlock!(HoldShare::default(), "LocalPermit::share"),
            pending_writes <- new_mutex!(None, "LocalPermit::pending_writes"),
            shares <- DirectShares::new(node),
        })
    }

    /// Takes back what other guests have of the descriptors that a call may affect. Returns `false`
    /// if the call must not run, and the guest is to repeat it.
    pub(super) fn before_call(&self, home: &HomeSide<'_>, nr: u32, args: &Args) -> Result<bool> {
        self.exclude_threads(home, CallReach::of_files(nr, args))?;
        self.admit_to_pipes(nr, args)
    }

    /// Follows each [`Self::before_call`] as soon as the call has run.
    pub(super) fn after_call(&self, home: &HomeSide<'_>, nr: u32, args: &Args) {
        self.end_exclusion(home.holds);
        if PlainTransfer::parse(nr, args).is_none() {
            self.drop_closed_files(CallReach::of_files(nr, args));
        }
        if syscall::operation(nr) == CallOp::Close {
            self.counts.lock().reset(args[0] as u32);
        }
    }

    /// Decides what the guest may do on its own after a call. May append to `data`, the reply's.
    pub(super) fn grant(
        &self,
        home: &HomeSide<'_>,
        header: &CallHeader,
        args: &Args,
        end: CallEnd,
        data: &mut KVVec<u8>,
    ) -> LocalGrant {
        let (nr, result) = (header.nr, end.result);
        let (scope, mut facts) = self.finish_walk(home.process, header.wants_view, result);
        // The guest's next step must be the restarted call, the migration, or a new task.
        let is_clone = matches!(syscall::operation(nr), CallOp::Clone(_));
        let runs_on = !end.restarts && !end.leaves && !is_clone;
        let begun = runs_on.then(|| self.begin(home.process, scope.view));
        let (permit, handle) = begun.flatten().unzip();
        let permit = permit.unwrap_or_default();
        let has_lost_descriptors = self.take_loss(home.holds, false);
        let free_descriptors = match permit.journal {
            true => sys::descriptors::free_numbers(),
            false => 0,
        };
        let used = handed_over(nr, args, result).filter(|_| !header.was_signalled);
        let cached = used.zip(handle.as_ref()).and_then(|(fd, handle)| {
            if !permit.journal {
                return self.hand_over_to_thread(home, fd, handle);
            }
            let is_cached_open = free_descriptors != 0 && facts.add_pin_step().is_some();
            home.hand_over(fd, is_cached_open.then_some(scope.view))
        });
        let is_direct = described(nr, args, result).is_some_and(|fd| self.shares.is_direct(fd));
        let direct = DataCall::parse(nr, args)
            .filter(|_| is_direct && permit.journal && home.has_quiet_mappings())
            .and_then(|call| self.shares.hand_over(&call));
        let len = u64::try_from(result).ok().filter(|len| *len > 0);
        let transfer = PlainTransfer::parse(nr, args).zip(len);
        let call = FinishedCall {
            header,
            args,
            transfer,
            is_frequent: transfer.is_some_and(|(it, _)| self.counts.lock().add(it.fd)),
        };
        let handle = handle.as_ref().filter(|_| permit.journal);
        let pipes = self.list_pipes(home, &call, handle, data);
        LocalGrant {
            scope,
            facts,
            permit,
            free_descriptors,
            cached,
            direct,
            is_direct,
            has_lost_descriptors,
            private: self.list_private_files(&call, handle),
            relayed: transfer.filter(|_| permit.journal),
            pipes,
        }
    }

    /// Starts a permit for a thread that has `view`.
    fn begin(&self, process: &Process, view: u64) -> Option<(Permit, PermitHandle)> {
        let permit = (view != 0)
            .then(|| permissible(process))
            .filter(|it| it.reads)?;
        if self.holder.as_ref().is_none() {
            self.holder.populate(JournalHolder::new().ok()?);
        }
        let holder = self.holder.as_ref()?;
        // Only a guest with a journal opens pinned files.
        holder.begin(if permit.journal { view } else { 0 });
        *self.granted.lock() = Granted {
            permit,
            view,
            is_revoked: false,
        };
        Some((permit, holder.handle()))
    }

    /// Records that the guest has no permit until the next reply.
    pub(super) fn end(&self) {
        if let Some(holder) = self.holder.as_ref() {
            *self.granted.lock() = Granted::default();
            self.private.lock().end();
            holder.end();
        }
    }

    /// Gives up all that the guest has had, which has ended.
    pub(super) fn dismiss(&self, holds: &ThreadHolds) {
        self.end();
        self.end_exclusion(holds);
        self.take_loss(holds, true);
        self.leave_pipes();
        *self.private.lock() = PrivateFiles::default();
    }

    /// Revokes the permit if another process has changed a limit or a setting that it rests on.
    pub(super) fn check(&self, process: &Process) {
        let permit = self.granted.lock().permit;
        let is_outdated = || {
            let now = permissible(process);
            !now.reads || (permit.layout && !now.layout) || names::is_off()
        };
        if self.private.lock().is_outdated() || permit.reads && is_outdated() {
            self.granted.lock().is_revoked = true;
        }
    }

    /// Returns whether the guest must be paused, which ends its permit. Does not sleep.
    pub(super) fn is_due(&self) -> bool {
        let is_due = |holder: &JournalHolder| holder.is_awaited() || self.granted.lock().is_revoked;
        self.holder.as_ref().is_some_and(is_due)
    }
}
