// SPDX-License-Identifier: GPL-2.0-only

//! The state that lets the writeback of an inode continue after the loss of its write lease.

use super::InodeCache;
use crate::{
    lease::{
        version::OwnVersion,
        LeaseId, //
    },
    omfs::client::{
        handles::HandleRef,
        requests::BareLease, //
    },
    sys::workqueue, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// See the module documentation.
#[derive(Default)]
pub(super) struct LateWriteback {
    pub(super) version: OwnVersion,
    /// The lease that stands in for the lost one.
    pub(super) handle: Option<HandleRef>,
    is_resuming: bool,
    /// Another program has changed the file.
    is_refused: bool,
}

impl InodeCache {
    pub(in crate::omfs::client) fn writeback_handle(&self) -> Option<LeaseId> {
        self.state.lock().writeback_handle().map(HandleRef::id)
    }

    /// Replaces the lease `lost` with the one that `take` obtains through its handle, unless
    /// another task has replaced it.
    pub(in crate::omfs::client) fn resume(
        self: &Arc<Self>,
        lost: LeaseId,
        take: impl FnOnce(HandleRef) -> Result<BareLease>,
    ) -> Result {
        let _lockdep = self.resuming.acquire(false);
        match self.begin_resume(lost)? {
            Some(via) => self.end_resume(take(via)),
            None => Ok(()),
        }
    }

    /// Claims the replacement of the lease `lost`, and returns its handle. Returns `None` if it has
    /// been replaced. The caller passes the new lease to [`Self::end_resume`].
    fn begin_resume(self: &Arc<Self>, lost: LeaseId) -> Result<Option<HandleRef>> {
        let mut outcome = Err(ENOLINK);
        self.state.wait(|state| {
            let lease = state.cache.write_lease();
            if lease.is_some_and(|lease| state.cache.stop(lease)) {
                workqueue::run(self.clone());
            }
            if state.late.is_resuming {
                return false;
            }
            if lease.is_some() && !state.late.is_refused {
                state.late.is_resuming = state.is_writeback_handle(lost);
                let handle = state.writeback_handle().filter(|_| state.late.is_resuming);
                outcome = Ok(handle.cloned());
            }
            true
        })?;
        outcome
    }

    /// Continues the writeback under `lease`. Fails with `ENOLINK` if the file has changed.
    fn end_resume(self: &Arc<Self>, lease: Result<BareLease>) -> Result {
        self.state.update(|state| {
            let late = &mut state.late;
            late.is_resuming = false;
            let lease = match lease {
                Ok(lease) if late.version.matches(&lease.attr) => lease,
                Err(error) if error != ESTALE => return Err(error),
                _ => {
                    late.is_refused = true;
                    return Err(ENOLINK);
                }
            };
            late.version = OwnVersion::new(lease.ticket, &lease.attr);
            lease.handle.begin_lease(self);
            if let Some(lost) = late.handle.replace(lease.handle) {
                lost.end_lease(None);
            }
            Ok(())
        })
    }
}
