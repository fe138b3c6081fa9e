// SPDX-License-Identifier: GPL-2.0-only

//! Creates the home side of a thread or child that the guest clones.

use super::{
    memory::PageStream,
    Deputy,
    DeputyMemory, //
};
use crate::{
    link::stream::Stream,
    process::thread::ThreadState,
    sys::{
        family,
        fsnotify::FileWatch,
        guest,
        mm::AddressSpace,
        uaccess::User, //
    },
    syscall::{
        self,
        clone::CloneArgs,
        Args,
        CallOp, //
        Memory,
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Clones the current task and returns the new id. The new task [connects to its
/// guest](crate::migrate::clone). A requested pidfd is stored at the given address.
pub(crate) type CloneFn = fn(CloneArgs, u64) -> Result<u32>;

/// The size of a pidfd in bytes.
const PIDFD_SIZE: usize = size_of::<u32>();

impl Deputy {
    /// Returns whether the new task can start on the guest's node. Otherwise the process must
    /// return home for the call.
    pub(super) fn can_clone(&self, args: &Args) -> bool {
        CloneArgs::asked(args).is_none_or(|clone_args| {
            let copies = !clone_args.is_thread() && !clone_args.shares_memory();
            let vforks = !clone_args.is_thread() && clone_args.shares_memory();
            // A `vfork()` child may outlive its parent, which is responsible for the writeback.
            guest::child_inherits_all(copies)
                && (!copies || family::can_share())
                && !(vforks && self.mm().range_has(0, u64::MAX, family::DELEGATED))
        })
    }

    /// Creates the home side of the new task. Returns its id, or a negative error number.
    #[inline(never)]
    pub(super) fn clone_task(&self, args: &Args) -> Result<i64> {
        let clone_args = CloneArgs::asked(args).ok_or(EPROTO)?;
        if !self.can_clone(args) {
            // The return home for this call has failed.
            return Ok(i64::from(ENOMEM.to_errno()));
        }
        let clone_fn = self.clone_fn;
        let cloned = if clone_args.wants_descriptor() {
            self.window
                .reserve(PIDFD_SIZE)
                .and_then(|place| clone_fn(clone_args, place))
        } else {
            clone_fn(clone_args, 0)
        };
        Ok(cloned.map_or_else(|error| i64::from(error.to_errno()), i64::from))
    }

    /// Returns the pidfd of the child that a call has just created, if the call requested one.
    pub(super) fn pidfd(&self, nr: u32, args: &Args, result: i64) -> Option<u32> {
        let cloned = matches!(syscall::operation(nr), CallOp::Clone(_)) && result > 0;
        CloneArgs::asked(args).filter(|clone_args| cloned && clone_args.wants_descriptor())?;
        let mut pidfd = [0; PIDFD_SIZE];
        User.read(self.window.reserve(PIDFD_SIZE).ok()?, &mut pidfd)
            .ok()?;
        Some(u32::from_ne_bytes(pidfd))
    }

    /// Creates the deputy of another thread of this process, or of a `vfork()` child.
    pub(crate) fn new_sharing_mm(
        &self,
        thread: Arc<ThreadState>,
        stream: Stream,
        is_child: bool,
    ) -> Result<Arc<Self>> {
        let memory = DeputyMemory {
            pages: self.pages.clone(),
            claim: self.claim.clone(),
            files: self.files.clone(),
        };
        let mirror = if is_child {
            self.mirror.fork()?
        } else {
            self.mirror.clone()
        };
        Self::new(thread, stream, memory, mirror, is_child, self.clone_fn)
    }

    /// Creates the deputy of the current process, a child with its own address space.
    pub(crate) fn new_forked(
        &self,
        thread: Arc<ThreadState>,
        stream: Stream,
        pages: Arc<PageStream>,
        files: Arc<FileWatch>,
    ) -> Result<Arc<Self>> {
        let claim = Arc::new(AddressSpace::current()?.claim_like(&self.claim), GFP_KERNEL)?;
        let mirror = self.mirror.fork()?;
        let memory = DeputyMemory {
            pages,
            claim,
            files,
        };
        Self::new(thread, stream, memory, mirror, false, self.clone_fn)
    }

    /// Returns whether this is the deputy of a child that uses its parent's memory. Such a child
    /// can only return home, together with its parent.
    pub(crate) fn is_vfork_child(&self) -> bool {
        self.is_vfork_child
    }
}
