// SPDX-License-Identifier: GPL-2.0-only

//! The files of this node as the current task sees them, for the [name cache](crate::names).
//!
//! C header: [`include/linux/openmosix/names.h`](srctree/include/linux/openmosix/names.h)

use super::vfs::VfsPath;
use crate::{
    names::walk::{
        FileIdentity,
        FileType,
        Namespace, //
    },
    wire::call::LookupScope, //
};
use kernel::{
    bindings,
    prelude::*, //
};

safe_calls! {
    /// Returns a number that changes with the mounts, audit rules and fsnotify marks for reads.
    node_version = openmosix_node_version() -> u32;
}

/// The names that [`list`] returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listed {
    All,
    /// Those of regular files. The caller must be allowed to read the directory.
    Regular,
}

/// Returns names in `dir`, each followed by a NUL. Fails if `dir` has more than `most`, if they
/// exceed `size` bytes, or if a lookup may find others.
pub(crate) fn list(dir: &VfsPath, listed: Listed, most: usize, size: usize) -> Result<KVVec<u8>> {
    let (most, only_regular) = (most.try_into()?, listed == Listed::Regular);
    let mut names = KVVec::<u8>::with_capacity(size, GFP_KERNEL)?;
    // SAFETY: By the invariant of `VfsPath`. The function writes at most `size` bytes, and returns
    // their number.
    unsafe {
        let to = names.as_mut_ptr().cast();
        let len = bindings::openmosix_list_names(&dir.0, to, size, most, only_regular);
        names.inc_len(usize::try_from(len).map_err(|_| Error::from_errno(len as i32))?);
    }
    Ok(names)
}

/// A cause for which the lookups of a task are forwarded: an `enum openmosix_obstacle`.
#[derive(Clone, Copy)]
pub(crate) struct CacheObstacle(pub(crate) u32);

impl CacheObstacle {
    pub(crate) const SETTING: Self = Self(bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_SETTING);

    /// Returns its name in `/proc/PID/why`, or `None` if nothing hinders the cache.
    pub(crate) fn name(self) -> Option<&'static str> {
        Some(match self.0 {
            bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_SETTING => "setting",
            bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_IDS => "ids",
            bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_LABEL => "label",
            bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_AUDIT => "audit",
            bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_SHARED_FS => "shared_fs",
            bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_DESCRIPTORS => "descriptors",
            bindings::openmosix_obstacle_OPENMOSIX_OBSTACLE_FILE_SYSTEM => "file_system",
            _ => return None,
        })
    }
}

/// The namespace of a deputy that serves a call. Such a task has a root and a descriptor table.
pub(crate) struct CurrentNamespace;

impl CurrentNamespace {
    /// Returns the scope of the current task. If `is_private`, no other process has its view. Nor
    /// has a task with another `salt`.
    pub(crate) fn scope(&self, is_private: bool, salt: u64) -> (LookupScope, CacheObstacle) {
        let mut scope = bindings::openmosix_scope::default();
        // SAFETY: `scope` is valid for writes.
        unsafe { bindings::openmosix_get_scope(is_private, salt, &mut scope) };
        let found = LookupScope {
            view: scope.view,
            cwd: scope.cwd,
            fs_version: scope.fs_version,
        };
        (found, CacheObstacle(scope.obstacle))
    }

    /// Returns a scope without a view, which is cheaper to find.
    pub(crate) fn scope_without_view(&self) -> LookupScope {
        LookupScope {
            view: 0,
            cwd: 0,
            // SAFETY: The function reads only the state of `current`.
            fs_version: unsafe { bindings::openmosix_fs_version() },
        }
    }
}

impl Namespace for CurrentNamespace {
    type Path = VfsPath;

    fn start(&self, at_root: bool) -> VfsPath {
        let mut path = bindings::path::default();
        // SAFETY: `path` is valid for writes.
        unsafe { bindings::openmosix_walk_start(at_root, &mut path) };
        // INVARIANT: The function has taken a reference.
        VfsPath(path)
    }

    fn identify(&self, path: &VfsPath) -> Option<FileIdentity> {
        let mut place = bindings::openmosix_place::default();
        // SAFETY: By the invariant of `VfsPath`; `place` is valid for writes.
        let is_cacheable = unsafe { bindings::openmosix_identify(&path.0, &mut place) };
        is_cacheable.then_some(FileIdentity {
            mount: place.mount,
            inode: place.inode,
            file_type: match place.type_ {
                bindings::S_IFDIR => FileType::Directory,
                bindings::S_IFLNK => FileType::Link,
                bindings::S_IFREG => FileType::Regular,
                _ => FileType::Special,
            },
            is_mount_root: place.is_mount_root,
            is_subtree: place.is_subtree,
        })
    }

    fn reports_attributes(&self, path: &VfsPath) -> bool {
        // SAFETY: By the invariant of `VfsPath`.
        unsafe { bindings::openmosix_reports_attributes(&path.0) }
    }

    fn may_search(&self, dir: &VfsPath) -> bool {
        // SAFETY: By the invariant of `VfsPath`.
        unsafe { bindings::openmosix_may_search(&dir.0) }
    }

    fn child(&self, dir: &VfsPath, name: &[u8]) -> Option<Option<VfsPath>> {
        let mut child = bindings::path::default();
        // SAFETY: The function reads `name` within its length, and `child` is valid for writes.
        let result = unsafe {
            bindings::openmosix_walk_child(&dir.0, name.as_ptr().cast(), name.len(), &mut child)
        };
        match result {
            // INVARIANT: On success the function has taken a reference to a positive dentry.
            0 => Some(Some(VfsPath(child))),
            _ => (result == ENOENT.to_errno()).then_some(None),
        }
    }

    fn parent(&self, dir: &VfsPath) -> Option<VfsPath> {
        let mut parent = bindings::path::default();
        // SAFETY: By the invariant of `VfsPath`; `parent` is valid for writes.
        let is_found = unsafe { bindings::openmosix_walk_parent(&dir.0, &mut parent) };
        // INVARIANT: On success the function has taken a reference.
        is_found.then(|| VfsPath(parent))
    }

    fn mount_point(&self, mut path: VfsPath) -> Option<VfsPath> {
        // SAFETY: The function exchanges the references that `path` owns for others.
        (unsafe { bindings::follow_up(&mut path.0) } != 0).then_some(path)
    }

    fn cross_mounts(&self, mut path: VfsPath) -> VfsPath {
        // SAFETY: The function exchanges the references that `path` owns for others.
        unsafe { bindings::openmosix_walk_mounts(&mut path.0) };
        path
    }

    fn read_link(&self, dir: &VfsPath, link: &VfsPath, to: &mut [u8]) -> Option<usize> {
        // SAFETY: By the invariant of `VfsPath`; the function writes `to` within its length.
        let len = unsafe {
            bindings::openmosix_read_link(&dir.0, &link.0, to.as_mut_ptr().cast(), to.len())
        };
        usize::try_from(len).ok()
    }
}
