// SPDX-License-Identifier: GPL-2.0-only

//! The files of a reply, with the handles and leases that the client gets for them.

use super::{
    handles::{
        reopen,
        ServedHandle, //
    },
    leases::{
        self,
        LeaseGuard, //
    },
    session::FileSession, //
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
        FileDescription, //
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
    pub(super) handle: Option<ServedHandle>,
    /// The client has opened the file, so it needs the handle even without a lease.
    pub(super) opened: bool,
}

impl DescribedFile {
    pub(super) fn new() -> Self {
        Self {
            id: grants::next_id(),
            path: None,
            handle: None,
            opened: false,
        }
    }

    /// Tries to lease a file that the client has only looked up.
    pub(super) fn offer(&mut self, session: &FileSession, path: &VfsPath) {
        let is_directory = vfs::is_directory(path.inode());
        let mask = if is_directory { MAY_EXEC } else { MAY_READ };
        self.handle = None;
        if !leases::may_offer(path, LeaseMode::Read) || vfs::access(path, mask, false).is_err() {
            return;
        }
        if let Ok(file) = reopen(path, false, false) {
            let lease = LeaseGuard::offer(session.holder, self.id, &file, None);
            self.handle = Some(ServedHandle {
                file,
                lease,
                unchecked: is_directory,
            });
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
            && leases::may_offer(file.path(), LeaseMode::new(vfs::permits(&file, true)));
        let lease = leasable
            .then(|| LeaseGuard::offer(session.holder, self.id, &file, None))
            .flatten();
        self.handle = Some(ServedHandle {
            file,
            lease,
            unchecked: false,
        });
        self.opened = true;
        Ok(())
    }

    /// Hands the handle and its lease over to the client.
    pub(super) fn publish(&mut self, session: &FileSession, to: &mut FileDescription) -> Result {
        let Some(mut handle) = self.handle.take() else {
            return Ok(());
        };
        handle
            .lease
            .take_if(|lease| to.attr.mode == 0 || !lease.confirm());
        let lease = match &handle.lease {
            Some(lease) if lease.is_write() => {
                vfs::delegate_times(&handle.file, true);
                level::WRITE
            }
            Some(_) => level::READ,
            _ if self.opened => level::NONE,
            _ => return Ok(()),
        };
        match session.handles.insert(self.id, handle) {
            Ok(()) => (to.handle, to.lease) = (self.id, lease.into()),
            Err(error) if self.opened => return Err(error),
            Err(_) => {}
        }
        Ok(())
    }
}
