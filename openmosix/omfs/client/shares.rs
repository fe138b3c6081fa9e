// SPDX-License-Identifier: GPL-2.0-only

//! The open files that this node has shared with the nodes of its migrated processes.
//!
//! A share ends when its file is closed or its thread leaves that node. A worker then revokes it, so
//! that a killed task does not have to wait for the server.

use super::{
    cache::{
        AbandonedChange,
        InodeCache, //
    },
    execute,
    handles::HandleRef,
    send,
    unlocks::UnlockBarrier, //
};
use crate::{
    grants,
    lease::LeaseMode,
    link::{
        Deadline,
        Wait, //
    },
    omfs::dying::is_dying,
    sys::{
        mfs::{
            call::FileCall,
            inode::MfsFile,
            task, //
        },
        monitor::Monitor,
        workqueue, //
    },
    wire::{
        direct::{
            DirectAccess,
            DirectFile, //
        },
        file_ops::OpCode,
        id::NodeId,
        Flags, //
    }, //
};
use kernel::{
    cred::Credential,
    impl_has_work, new_spinlock, new_work,
    prelude::*,
    sync::{
        aref::ARef,
        Arc, //
    },
    workqueue::{
        Work,
        WorkItem, //
    },
};

/// How long a task that is not dying waits for a revocation.
const REVOKE_MS: u32 = 3_000;

#[derive(Default)]
struct ShareState {
    /// The worker takes the handle.
    handle: Option<HandleRef>,
    /// The share counts as a writer of the inode.
    is_writing: bool,
    is_ending: bool,
    is_revoked: bool,
    /// Delays later changes and unlocks while a killed writer's last write may be running.
    fence: Option<(UnlockBarrier, Option<AbandonedChange>)>,
}

/// See the module documentation.
#[pin_data]
pub(crate) struct FileShare {
    cache: Arc<InodeCache>,
    /// The description for the guest, without position and flags.
    pub(crate) file: DirectFile,
    pub(crate) generation: u32,
    /// The credentials with which the server executes the guest's calls.
    cred: ARef<Credential>,
    #[pin]
    state: Monitor<ShareState>,
    #[pin]
    work: Work<FileShare>,
}

impl FileShare {
    /// Lets `node` use `file` with the given `access`, as the current task.
    #[inline(never)]
    pub(crate) fn new(
        file: &MfsFile,
        node: NodeId,
        access: Flags<DirectAccess>,
    ) -> Result<Arc<Self>> {
        let (cache, handle) = (file.inode().state(), file.state().handle(file)?);
        let described = DirectFile {
            server: cache.server.node.get(),
            access,
            write_flags: 0,
            handle: handle.id(),
            share: grants::next_id(),
            position: 0,
        };
        let generation = handle.generation();
        let state = ShareState {
            handle: Some(handle),
            ..ShareState::default()
        };
        let share = Arc::pin_init(
            pin_init!(Self {
                cache: cache.clone(),
                file: described,
                generation,
                cred: task::current_cred(),
                state <- Monitor::new(new_spinlock!(state, "FileShare::state")),
                work <- new_work!("FileShare::work"),
            }),
            GFP_KERNEL,
        )?;
        let mut call = FileCall::new(OpCode::Share, access.bits().into());
        let surrender = described.permits(true) || cache.usable(LeaseMode::Write).is_some();
        call.set_inode(file.inode(), surrender);
        let request = call.request_mut();
        (request.handle, request.pos) = (described.handle, described.share);
        request.len = node.get().into();
        // A share that no guest has learned of ends with the handle.
        execute(cache.server, &mut call)?;
        Ok(share)
    }

    /// Returns whether the share has not ended, and has the current task's credentials.
    pub(crate) fn is_usable(&self) -> bool {
        !self.has_ended()
            && self.generation == self.cache.server.term().generation
            && self.cred.as_ptr() == task::current_cred().as_ptr()
    }

    /// Returns whether [`Self::end`] has been called.
    pub(crate) fn has_ended(&self) -> bool {
        self.state.lock().is_ending
    }

    /// Records whether the guest may write from now on, without this node knowing when.
    pub(crate) fn set_writing(&self, is_writing: bool) {
        let mut state = self.state.lock();
        let is_writing = is_writing && self.file.permits(true) && !state.is_ending;
        if core::mem::replace(&mut state.is_writing, is_writing) != is_writing {
            self.cache.count_direct_writer(is_writing, self.generation);
        }
    }

    /// Returns the value of [`Self::set_writing`].
    pub(crate) fn is_writing(&self) -> bool {
        self.state.lock().is_writing
    }

    /// Starts the revocation, unless it has been started.
    pub(crate) fn end(self: &Arc<Self>) {
        if is_dying() {
            self.abandon();
        } else {
            self.start_revocation();
        }
    }

    /// Like [`Self::end`], for a guest that may be in a write.
    pub(crate) fn abandon(self: &Arc<Self>) {
        if self.is_writing() {
            let change = self.cache.grab().map(|it| AbandonedChange::new(it, false));
            let mut fence = Some((self.cache.server.unlocks.barrier(), change));
            let mut state = self.state.lock();
            if !state.is_revoked && state.fence.is_none() {
                state.fence = fence.take();
            }
            // An unused fence is dropped without the lock.
            drop(state);
        }
        self.start_revocation();
    }

    fn start_revocation(self: &Arc<Self>) {
        if !core::mem::replace(&mut self.state.lock().is_ending, true) {
            workqueue::run(self.clone());
        }
    }

    /// Waits a limited time for the revocation.
    pub(crate) fn wait_revoked(&self) {
        let is_revoked = |state: &mut ShareState| state.is_revoked;
        if is_dying() {
            self.state.linger(is_revoked);
        } else {
            let deadline = Deadline::ms(REVOKE_MS);
            let _ = self.state.wait_until(Wait::Killable, deadline, is_revoked);
        }
    }
}

impl_has_work! {
    impl HasWork<Self> for FileShare { self.work }
}

impl WorkItem for FileShare {
    type Pointer = Arc<FileShare>;

    fn run(this: Arc<FileShare>) {
        let handle = this.state.lock().handle.take();
        if handle.as_ref().is_some_and(|handle| !handle.is_stale()) {
            // The reply tells the size, by which a crash of the server is recognised later.
            let inode = this.file.permits(true).then(|| this.cache.grab()).flatten();
            let mut call = FileCall::new(OpCode::Revoke, 0);
            if let Some(inode) = &inode {
                call.set_inode(inode, false);
            }
            let request = call.request_mut();
            (request.handle, request.pos) = (this.file.handle, this.file.share);
            // This fails only if the session has ended, and with it the share.
            let _ = send(this.cache.server, &mut call);
        }
        this.set_writing(false);
        drop(handle);
        drop(this.state.update(|state| {
            state.is_revoked = true;
            state.fence.take()
        }));
        // The log lacks the guest's writes, so they would be in doubt after a reboot.
        let is_logging = this.file.permits(true) && this.cache.server.is_logging();
        if let Some(inode) = is_logging.then(|| this.cache.grab()).flatten() {
            let mut call = FileCall::new(OpCode::Commit, 0);
            call.set_inode(&inode, false);
            let _ = send(this.cache.server, &mut call);
        }
    }
}
