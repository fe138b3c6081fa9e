// SPDX-License-Identifier: GPL-2.0-only

//! The files of a reply, with the handles and leases that the client gets for them.

use super::{
    handles::{
        reopen,
        HandleChecks,
        ServedHandle, //
    },
    leases::{
        self,
        LeaseGuard, //
    },
    session::FileSession,
    unlogged, //
};
use crate::{
    grants,
    lease::LeaseMode,
    sys::mfs::{
        vfs::{
            self,
            VfsFile,
            VfsPath, //
        },
        OPEN_EXEC, //
    },
    wire::files::{
        level,
        FileDescription,
        HandleRelease, //
    },
};
use kernel::{
    bindings::{
        MAY_EXEC,
        MAY_READ, //
    },
    fs::file::flags::O_NOATIME,
    prelude::*,
    sync::Arc, //
};

/// A file that the reply describes.
pub(super) struct DescribedFile {
    /// The number of the handle, reserved so that the operation is exempt from its own new lease.
    pub(super) id: u64,
    pub(super) path: Option<VfsPath>,
    handle: Option<ServedHandle>,
    /// The client has opened the file, so it needs the handle even without a lease.
    pub(super) opened: bool,
    /// The caller has privileges that a later policy may withdraw.
    is_privileged: bool,
}

impl DescribedFile {
    pub(super) fn new(is_privileged: bool) -> Self {
        Self {
            id: grants::next_id(),
            path: None,
            handle: None,
            opened: false,
            is_privileged,
        }
    }

    /// Sets the handle. Each read has to check the permission of an `unchecked` one.
    pub(super) fn set_handle(
        &mut self,
        file: Arc<VfsFile>,
        lease: Option<LeaseGuard>,
        unchecked: bool,
    ) {
        let checks = HandleChecks {
            unchecked,
            is_privileged: self.is_privileged,
        };
        self.handle = Some(ServedHandle::new(file, lease, checks));
    }

    /// Tries to lease a file that the client has only looked up.
    pub(super) fn offer(&mut self, session: &FileSession, path: &VfsPath) {
        let is_directory = vfs::is_directory(path.inode());
        let mask = if is_directory { MAY_EXEC } else { MAY_READ };
        self.handle = None;
        if !leases::may_offer(session, path, LeaseMode::Read)
            || vfs::access(path, mask, false).is_err()
        {
            return;
        }
        if let Ok(file) = reopen(path, false, false) {
            let lease = LeaseGuard::offer(session.holder, self.id, &file, None);
            self.set_handle(file, lease, is_directory);
        }
    }

    /// Records a file that the client has opened with `flags`, and leases it if `wanted`.
    pub(super) fn open(
        &mut self,
        session: &FileSession,
        file: VfsFile,
        flags: u32,
        wanted: bool,
    ) -> Result {
        let file = Arc::new(file, GFP_KERNEL)?;
        // Later opens share a leased handle, so it must not have special behaviour.
        let leasable = wanted
            && flags & (OPEN_EXEC | O_NOATIME) == 0
            && vfs::permits(&file, false)
            && leases::may_offer(
                session,
                file.path(),
                LeaseMode::new(vfs::permits(&file, true)),
            );
        let lease = leasable
            .then(|| LeaseGuard::offer(session.holder, self.id, &file, None))
            .flatten();
        // A further change would cancel the lease.
        if lease.as_ref().is_some_and(LeaseGuard::is_write) {
            unlogged::sync_content(session, file.path());
        }
        self.set_handle(file, lease, false);
        self.opened = true;
        Ok(())
    }

    /// Hands the handle over to the client, with its lease if `may_lease` still agrees.
    pub(super) fn publish(
        &mut self,
        session: &FileSession,
        to: &mut FileDescription,
        may_lease: impl FnOnce(&VfsFile) -> bool,
    ) -> Result {
        let Some(mut handle) = self.handle.take() else {
            return Ok(());
        };
        handle
            .lease
            .take_if(|lease| to.attr.mode == 0 || !lease.confirm());
        if handle.lease.is_none() && !self.opened {
            return Ok(());
        }
        let file = handle.file.clone();
        if session.is_hard() {
            vfs::watch_deletions(file.path().inode());
        }
        let write = vfs::permits(&file, true);
        let lease = match session.handles.insert(self.id, handle, || may_lease(&file)) {
            Ok(true) if write => level::WRITE,
            Ok(true) => level::READ,
            Ok(false) if self.opened => level::NONE,
            Ok(false) => {
                session.handles.release(&HandleRelease {
                    handle: self.id,
                    ..HandleRelease::default()
                });
                return Ok(());
            }
            Err(error) => return if self.opened { Err(error) } else { Ok(()) },
        };
        if lease == level::WRITE {
            vfs::delegate_times(&file, true);
        }
        (to.handle, to.lease) = (self.id, lease.into());
        Ok(())
    }
}
