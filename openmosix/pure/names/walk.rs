// SPDX-License-Identifier: GPL-2.0-only

//! The walk along a path at home, which leases everything on which a lookup depends.
//!
//! The walk produces [steps](WalkStep). Each step is a fact, such as "the caller may search this
//! directory, where this name leads to that file", and names the lease that keeps the fact true.
//! The facts of a walk determine where the path ends.
//!
//! A step is identified by a hash of its fact and of all earlier ones, not by its lease. A later
//! walk that establishes the same fact under a new lease thus revives all answers behind the step.
//! The walk leases a directory before it reads from the directory.

use super::{
    lookup::{
        LookupKind,
        PathLookup, //
    },
    KeyedHash, //
};
use crate::{
    lease::LeaseId,
    wire::{
        call::{
            WalkStep,
            MAX_STEPS, //
        },
        codec::Field,
        Put, //
    }, //
};

/// The types of files that a walk distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileType {
    Directory,
    Link,
    Regular,
    /// A device, a socket or a FIFO. Their attributes change without the hooks.
    Special,
}

/// A file as seen through a mount. No two files that exist at the same time are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileIdentity {
    pub mount: u64,
    pub inode: u64,
    pub file_type: FileType,
    pub is_mount_root: bool,
    /// The mount shows only a part of its file system.
    pub is_subtree: bool,
}

/// The files as the caller sees them. A method returns `None` to prevent caching.
pub trait Namespace {
    /// A reference to a mount and a file.
    type Path: Clone;

    /// Returns the root directory, or else the working directory.
    fn start(&self, at_root: bool) -> Self::Path;
    /// Identifies a file on a file system that reports all its changes.
    fn identify(&self, path: &Self::Path) -> Option<FileIdentity>;
    /// Returns whether the lease on a file also covers its attributes.
    fn reports_attributes(&self, path: &Self::Path) -> bool;
    /// Returns whether the caller may search a directory.
    fn may_search(&self, dir: &Self::Path) -> bool;
    /// Looks up a name. Returns `Some(None)` if the name does not exist.
    fn child(&self, dir: &Self::Path, name: &[u8]) -> Option<Option<Self::Path>>;
    /// Returns the directory of the same file system that contains `dir`, even outside the mount.
    /// Returns `None` for the root of a file system.
    fn parent(&self, dir: &Self::Path) -> Option<Self::Path>;
    /// Returns the place at which the mount of `path` is attached.
    fn mount_point(&self, path: Self::Path) -> Option<Self::Path>;
    /// Returns the root of the topmost mount on `path`, or `path` if it is no mount point.
    fn cross_mounts(&self, path: Self::Path) -> Self::Path;
    /// Copies the target of a link in `dir` to the start of `to`, and returns its length.
    fn read_link(&self, dir: &Self::Path, link: &Self::Path, to: &mut [u8]) -> Option<usize>;
}

/// Where a path ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalkEnd {
    /// At a symbolic link that is not followed.
    Link,
    /// At any other file.
    File,
    /// At a name that does not exist.
    Missing,
    /// At a file that the path uses as a directory.
    NotDirectory,
}

/// The kinds of facts.
#[derive(Clone, Copy)]
enum Fact {
    /// The caller may search the directory.
    Searchable,
    /// The caller may search the directory, and a name leads to a file or to none.
    Entry,
    /// Reading the symbolic link does not update its access time.
    Readable,
    /// The directory has a given parent, for as long as the next step holds.
    Contained,
    /// The directory contains a subdirectory.
    Contains,
    /// The inode has not changed since the lease was granted. Such a step cannot be revived.
    Unchanged,
}

/// A file that the walk has reached.
#[derive(Clone)]
struct Reached<P> {
    path: P,
    identity: FileIdentity,
}

/// The directory in which the last step of a walk has looked up a name of the program's path.
pub struct LastDirectory<P> {
    pub dir: P,
    pub lease: LeaseId,
    /// The offset of the name in the path.
    pub prefix_len: usize,
}

/// A walk in progress.
pub struct PathWalk<'a, N: Namespace> {
    namespace: &'a N,
    /// Grants a non-blocking lease, or returns the existing one.
    lease: &'a dyn Fn(&N::Path) -> Option<LeaseId>,
    hash: KeyedHash,
    steps: &'a mut dyn Put,
    count: usize,
    /// The identifier of the last step.
    last: u64,
    /// The lease of the last step.
    last_lease: LeaseId,
    /// Set if the walk has ended at a missing name, or at a regular file that the call reads as a
    /// link, unless the name is part of the target of a link.
    pub last_dir: Option<LastDirectory<N::Path>>,
}

impl<'a, N: Namespace> PathWalk<'a, N> {
    /// Prepares a walk that appends its steps to `steps`. `start` is [`PathLookup::start`].
    pub fn new(
        namespace: &'a N,
        lease: &'a dyn Fn(&N::Path) -> Option<LeaseId>,
        hash: KeyedHash,
        start: u64,
        steps: &'a mut dyn Put,
    ) -> Self {
        Self {
            namespace,
            lease,
            hash,
            steps,
            count: 0,
            last: start,
            last_lease: 0,
            last_dir: None,
        }
    }

    /// Walks the path of `lookup`. Returns `None` if the answer must not be cached.
    ///
    /// `scratch` holds the part of the path that remains, including the targets of links.
    pub fn run(&mut self, lookup: &PathLookup<'_>, scratch: &mut [u8]) -> Option<WalkEnd> {
        let mut at = scratch.len().checked_sub(lookup.path.len())?;
        scratch.get_mut(at..)?.copy_from_slice(lookup.path);
        // The path begins at `first`. The targets of links have replaced the part before `intact`.
        let (first, mut intact) = (at, at);
        let mut here = self.reach(self.namespace.start(lookup.is_absolute()))?;
        if lookup.kind == LookupKind::WorkingDirectory {
            return self.ancestors(here).map(|()| WalkEnd::File);
        }
        loop {
            at += scratch.get(at..)?.iter().take_while(is_slash).count();
            let (free, rest) = scratch.split_at_mut_checked(at)?;
            let name = rest.split(|byte| is_slash(&byte)).next()?;
            if name.is_empty() {
                return self.finish(lookup, &here);
            }
            // A trailing slash also requires a directory.
            let has_more = name.len() < rest.len();
            let (next, target_len) = match name {
                b"." => (self.searchable(&here).map(|()| here.clone())?, 0),
                b".." => (self.up(&here)?, 0),
                _ => {
                    let reads_link = lookup.kind == LookupKind::Target && !has_more;
                    let is_regular = |it: &Reached<_>| it.identity.file_type == FileType::Regular;
                    match self.entry(&here, name, free)? {
                        Some(found) if !(reads_link && is_regular(&found.0)) => found,
                        found => {
                            self.last_dir = (at >= intact).then(|| LastDirectory {
                                dir: here.path,
                                lease: self.last_lease,
                                prefix_len: at - first,
                            });
                            return Some(found.map_or(WalkEnd::Missing, |_| WalkEnd::File));
                        }
                    }
                }
            };
            at += name.len();
            match next.identity.file_type {
                FileType::Directory => here = next,
                FileType::Link if has_more || lookup.follows => {
                    intact = intact.max(at);
                    at = at.checked_sub(target_len).filter(|_| target_len > 0)?;
                    scratch.copy_within(..target_len, at);
                    if scratch.get(at) == Some(&b'/') {
                        here = self.reach(self.namespace.start(true))?;
                    }
                }
                _ if has_more => return Some(WalkEnd::NotDirectory),
                _ => here = next,
            }
        }
    }

    fn reach(&self, path: N::Path) -> Option<Reached<N::Path>> {
        let identity = self.namespace.identify(&path)?;
        Some(Reached { path, identity })
    }

    /// Appends a step about `subject`.
    fn add(
        &mut self,
        lease: LeaseId,
        (fact, subject): (Fact, &FileIdentity),
        object: [u64; 4],
        bytes: &[u8],
    ) -> Option<()> {
        self.count += 1;
        if self.count > MAX_STEPS {
            return None;
        }
        let [a, b, c, d] = object;
        let (fact, mount, inode) = (fact as u64, subject.mount, subject.inode);
        let words = [self.last, fact, mount, inode, a, b, c, d];
        self.last = self.hash.of(&words, bytes);
        self.last_lease = lease;
        let id = self.last;
        WalkStep { id, lease }.put(self.steps).ok()
    }

    /// Leases a directory that the caller may search.
    fn enter(&self, dir: &Reached<N::Path>) -> Option<LeaseId> {
        (self.lease)(&dir.path).filter(|_| self.namespace.may_search(&dir.path))
    }

    fn searchable(&mut self, dir: &Reached<N::Path>) -> Option<()> {
        let lease = self.enter(dir)?;
        self.add(lease, (Fact::Searchable, &dir.identity), [0; 4], &[])
    }

    /// Looks up `name`. Returns the file, if any, and the length of its link target, which is
    /// stored at the start of `target`.
    fn entry(
        &mut self,
        dir: &Reached<N::Path>,
        name: &[u8],
        target: &mut [u8],
    ) -> Option<Option<(Reached<N::Path>, usize)>> {
        let (lease, fact) = (self.enter(dir)?, (Fact::Entry, &dir.identity));
        let Some(child) = self.namespace.child(&dir.path, name)? else {
            return self.add(lease, fact, [0; 4], name).map(|()| None);
        };
        let child = self.reach(self.namespace.cross_mounts(child))?;
        let found = &child.identity;
        let len = match found.file_type {
            FileType::Link => {
                let own = (self.lease)(&child.path)?;
                self.add(own, (Fact::Readable, found), [0; 4], &[])?;
                self.namespace.read_link(&dir.path, &child.path, target)?
            }
            _ => 0,
        };
        // An inode's address may be reused by another file, so the fact includes the file's type
        // and the target of a link.
        let target = self.hash.of(&[], target.get(..len)?);
        let object = [found.mount, found.inode, found.file_type as u64, target];
        self.add(lease, fact, object, name)?;
        Some(Some((child, len)))
    }

    /// Leases the directory that contains `dir`, because renaming `dir` breaks only that lease.
    /// Returns that directory, or `Some(None)` at the root of a file system.
    fn container(&mut self, dir: &N::Path) -> Option<Option<(Reached<N::Path>, LeaseId)>> {
        let Some(parent) = self.namespace.parent(dir) else {
            return Some(None);
        };
        let parent = self.reach(parent)?;
        let lease = (self.lease)(&parent.path)?;
        let again = self.reach(self.namespace.parent(dir)?)?;
        (again.identity == parent.identity).then_some(Some((parent, lease)))
    }

    /// Moves from `dir` to its parent in the same mount.
    fn climb(&mut self, dir: &Reached<N::Path>) -> Option<Reached<N::Path>> {
        let (parent, lease) = self.container(&dir.path)??;
        // Evicting `dir` does not break the parent's lease, and a directory with another parent may
        // reuse the address. That directory must not revive the steps that lead to this parent.
        let (own, above) = ((self.lease)(&dir.path)?, [parent.identity.inode, 0, 0, 0]);
        self.add(own, (Fact::Contained, &dir.identity), above, &[])?;
        let child = [dir.identity.inode, 0, 0, 0];
        self.add(lease, (Fact::Contains, &parent.identity), child, &[])?;
        Some(parent)
    }

    /// Follows `..` as `follow_dotdot()` in `fs/namei.c` does.
    fn up(&mut self, dir: &Reached<N::Path>) -> Option<Reached<N::Path>> {
        self.searchable(dir)?;
        let root = self.namespace.identify(&self.namespace.start(true))?;
        let parent = if dir.identity == root {
            dir.clone()
        } else if dir.identity.is_mount_root {
            let below = self.reach(self.namespace.mount_point(dir.path.clone())?)?;
            // Stacked mounts and a covered root are too rare to cache.
            if below.identity.is_mount_root || below.identity == root {
                return None;
            }
            self.connected_parent(&below)?
        } else {
            self.connected_parent(dir)?
        };
        self.reach(self.namespace.cross_mounts(parent.path))
    }

    /// Returns the parent of `dir`. In a mount of a subtree, `..` fails once any ancestor has been
    /// moved out of that subtree.
    fn connected_parent(&mut self, dir: &Reached<N::Path>) -> Option<Reached<N::Path>> {
        let parent = self.climb(dir)?;
        let mut ancestor = parent.clone();
        while ancestor.identity.is_subtree && !ancestor.identity.is_mount_root {
            ancestor = self.climb(&ancestor)?;
        }
        Some(parent)
    }

    /// Leases `dir` and every directory between it and the root, which hold the names of its path.
    fn ancestors(&mut self, mut dir: Reached<N::Path>) -> Option<()> {
        let root = self.namespace.identify(&self.namespace.start(true))?;
        // Another directory may reuse the address of an evicted one.
        self.unchanged(&dir.identity, (self.lease)(&dir.path)?)?;
        while dir.identity != root {
            dir = if dir.identity.is_mount_root {
                self.reach(self.namespace.mount_point(dir.path)?)?
            } else {
                let (parent, lease) = self.container(&dir.path)??;
                self.unchanged(&parent.identity, lease)?;
                parent
            };
        }
        Some(())
    }

    /// Leases the file at the end of the path, if the call reads its inode.
    fn finish(&mut self, lookup: &PathLookup<'_>, file: &Reached<N::Path>) -> Option<WalkEnd> {
        let file_type = file.identity.file_type;
        if lookup.kind.reads_inode() {
            if file_type == FileType::Special {
                return None;
            }
            let lease = (self.lease)(&file.path)
                .filter(|_| self.namespace.reports_attributes(&file.path))?;
            self.unchanged(&file.identity, lease)?;
            // Renaming a directory changes its `ctime`.
            if file_type == FileType::Directory {
                if let Some((parent, lease)) = self.container(&file.path)? {
                    self.unchanged(&parent.identity, lease)?;
                }
            }
        }
        Some(match file_type {
            FileType::Link => WalkEnd::Link,
            _ => WalkEnd::File,
        })
    }

    fn unchanged(&mut self, file: &FileIdentity, lease: LeaseId) -> Option<()> {
        self.add(lease, (Fact::Unchanged, file), [lease, 0, 0, 0], &[])
    }
}

fn is_slash(byte: &&u8) -> bool {
    **byte == b'/'
}
