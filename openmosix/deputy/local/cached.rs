// SPDX-License-Identifier: GPL-2.0-only

//! Hands open files over to the guest, as [cached descriptors](crate::local::cached).

use super::{
    HomeSide,
    LocalPermit, //
};
use crate::{
    grants::{
        self,
        pins::{
            self,
            PermitHandle, //
        },
    },
    lease::LeaseId,
    names::walk::{
        FileType,
        Namespace, //
    },
    sys::{
        cpu,
        descriptors,
        names::CurrentNamespace,
        uaccess::User,
        vfs::VfsPath, //
    },
    syscall::{
        nr,
        Memory, //
    },
    wire::call::{
        Handover,
        HandoverFlag,
        STAT_LEN, //
    }, //
};

/// The size of the largest file that is pinned. A deleted file keeps its blocks for a grace period,
/// and for a larger file the round trip of an open matters little.
const MAX_PINNED_SIZE: u64 = 16 << 20;

impl LocalPermit {
    /// Describes `fd` if a guest whose process has other threads may read it on its own.
    #[inline(never)]
    pub(super) fn hand_over_to_thread(
        &self,
        home: &HomeSide<'_>,
        fd: u32,
        permit: &PermitHandle,
    ) -> Option<Handover> {
        // A descriptor is held only if it is of use, but is described only once it cannot change.
        let path = descriptors::path(fd, true)?;
        (CurrentNamespace.identify(&path)?.file_type != FileType::Directory).then_some(())?;
        let flags = self.hold(home.holds, fd, permit)?;
        let mut file = home.hand_over(fd, None)?;
        file.flags |= flags;
        Some(file)
    }
}

impl HomeSide<'_> {
    /// Describes `fd` if the guest may read it on its own. With `pin_view`, later opens under that
    /// view may be answered from the cache.
    #[inline(never)]
    pub(super) fn hand_over(&self, fd: u32, pin_view: Option<u64>) -> Option<Handover> {
        let path = descriptors::path(fd, true)?;
        let is_directory = CurrentNamespace.identify(&path)?.file_type == FileType::Directory;
        // The leases come first: they cover what is read after them.
        let own = grants::grant_nonblocking(path.inode())?;
        let parent = if is_directory {
            lease_parent(&path, own)?
        } else {
            own
        };
        let info = descriptors::describe(fd)?;
        let mut file = Handover {
            flags: HandoverFlag::Directory.only_if(is_directory)
                | HandoverFlag::MayExec.only_if(info.may_exec)
                | HandoverFlag::MayShare.only_if(info.may_share),
            leases: [own, parent],
            file: info.id,
            pin: 0,
            position: info.position,
            stat: self.fstat(fd)?,
        };
        let pin_view = pin_view.filter(|_| info.may_pin && file.size() <= MAX_PINNED_SIZE);
        file.pin = pin_view
            .and_then(|view| pins::pin(&path, own, view))
            .unwrap_or(0);
        Some(file)
    }

    /// Runs `fstat()`. The output of the guest's call has left the window by now.
    fn fstat(&self, fd: u32) -> Option<[u8; STAT_LEN]> {
        let (window, mut stat) = (self.window.reserve(STAT_LEN).ok()?, [0; STAT_LEN]);
        let result = cpu::call(nr!(fstat), &[fd.into(), window, 0, 0, 0, 0]);
        (result == 0 && User.read(window, &mut stat).is_ok()).then_some(stat)
    }
}

/// Leases the parent of `dir`. Renaming a directory changes its `ctime` and its entry `..`, but
/// breaks only that lease. The root of a file system has no other lease than `own`.
fn lease_parent(dir: &VfsPath, own: LeaseId) -> Option<LeaseId> {
    let Some(parent) = CurrentNamespace.parent(dir) else {
        return Some(own);
    };
    let lease = grants::grant_nonblocking(parent.inode())?;
    (CurrentNamespace.parent(dir)?.inode().key() == parent.inode().key()).then_some(lease)
}
