// SPDX-License-Identifier: GPL-2.0-only
//! Handles the job's changes of names, and tells them from those of other programs.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, OFlags, RenameFlags};

use super::{MAX_PATHS, Tracker};
use crate::error::{Context, Result, refuse};
use crate::proc::is_busy;
use crate::record::entry::{Entry, Mark, Prior};
use crate::record::files::{Identity, Node, may_access};

/// The number of created paths that may wait for an inspection, and of blocked changes.
const MAX_PENDING: usize = 64;

/// A change that fails, unless another task of the job changes `path` before it takes place.
struct Blocked {
    thread: u32,
    path: PathBuf,
    /// The new name if this is a rename of a missing file, and not the creation of an existing one.
    target: Option<PathBuf>,
}

/// The facts about paths that the record does not store.
#[derive(Default)]
pub(super) struct Names {
    /// The paths whose files the job has last removed or renamed, each with that file. Any other
    /// file at such a path is not the job's.
    pub(super) vacated: HashMap<PathBuf, Identity>,
    /// The paths that the job has tried to remove while they had no file.
    cleared: HashSet<PathBuf>,
    /// The new paths at which the job would have appended to another program's file as well.
    pub(super) appendable: HashSet<PathBuf>,
    /// The paths at which the job is creating a file that may be a symbolic link.
    created: Vec<PathBuf>,
    /// The symbolic links that the job has created, or has found at its first change of their paths.
    pub(super) links: HashSet<Identity>,
    /// The paths to which the job has renamed an old file.
    pub(super) arrived: HashSet<PathBuf>,
    /// The last request of each thread, if it could not succeed.
    blocked: Vec<Blocked>,
    /// The core dumps of the job.
    cores: Vec<PathBuf>,
}

impl Tracker<'_> {
    /// Forgets the blocked change of the thread that makes the current request.
    pub(super) fn unblock(&mut self) {
        self.names.blocked.retain(|it| it.thread != self.thread);
    }

    fn block(&mut self, path: &Path, target: Option<&Path>) {
        let (blocked, target) = (&mut self.names.blocked, target.map(PathBuf::from));
        blocked.push(Blocked { thread: self.thread, path: path.into(), target });
        blocked.drain(..blocked.len().saturating_sub(MAX_PENDING));
    }

    /// Returns the changes that `path` has blocked, and that may not have taken place yet.
    fn blocked_by(&self, path: &Path) -> impl Iterator<Item = &Blocked> {
        self.names.blocked.iter().filter(move |it| it.path == path && is_busy(it.thread))
    }

    /// Notes that the job puts a file at `path`, which a blocked rename may then move on.
    fn fill(&mut self, path: &Path) -> Result<()> {
        self.names.vacated.remove(path);
        let targets: Vec<_> = self.blocked_by(path).filter_map(|it| it.target.clone()).collect();
        targets.iter().try_for_each(|it| self.replace(it))
    }

    /// Handles a rename onto `path` whose source does not exist yet.
    fn replace(&mut self, path: &Path) -> Result<()> {
        self.names.vacated.remove(path);
        self.displace(path)?.map_or(Ok(()), |node| self.keep(&node, path))
    }

    /// Like [`Self::visit`], for a path that loses its file.
    fn displace(&mut self, path: &Path) -> Result<Option<Node>> {
        let node = self.visit(path)?;
        let tracked = &self.log.record.paths[path];
        if !tracked.is_displaced && tracked.prior != Prior::Absent {
            self.log.append(Entry::Displaced(path.to_path_buf().into()))?;
        }
        Ok(node)
    }

    /// Like [`Self::displace`], for a path that gets no other file.
    fn vacate(&mut self, path: &Path) -> Result<Option<Node>> {
        let node = self.displace(path)?;
        if self.blocked_by(path).all(|it| it.target.is_some()) {
            self.names.vacated.extend(node.iter().map(|it| (path.into(), it.identity())));
        }
        Ok(node)
    }

    /// Returns the path of an entry of a directory, unless the job cannot change that entry or the
    /// entry belongs to the record.
    pub(crate) fn entry(&self, directory: &Path, name: &Path) -> Result<Option<PathBuf>> {
        let existing = || match Node::behind(directory) {
            // NFS has no attributes of a removed directory.
            Err(error) if error.is(libc::ESTALE) => Ok(None),
            found => found.map(|it| (it.metadata.nlink() > 0).then_some(it)),
        };
        let Some(node) = existing()? else { return Ok(None) };
        if name.as_os_str().len() > 255 || !may_access(directory, Access::EXEC_OK) {
            return Ok(None);
        }
        let Some(path) = node.path() else {
            // A directory in use that another process has just removed has no entries.
            if existing()?.is_none() {
                return Ok(None);
            }
            refuse!("{} is out of its reach", fs::read_link(directory)?.display());
        };
        let path = Some(path.join(name)).filter(|it| !self.is_own(it));
        Ok(path.map(|it| self.directories.recorded_name(it)))
    }

    pub(super) fn is_own(&self, path: &Path) -> bool {
        self.own.as_ref().is_some_and(|own| path.starts_with(own))
    }

    fn may_change_names(path: &Path) -> bool {
        path.parent().is_some_and(|it| may_access(it, Access::WRITE_OK))
    }

    /// Handles the creation of a file with these flags, or else the truncation of the existing one.
    pub(crate) fn create(&mut self, path: &Path, flags: OFlags, truncates: bool) -> Result<()> {
        match Node::at(path)? {
            None if Self::may_change_names(path) => {
                let Names { cleared, appendable, created, .. } = &mut self.names;
                let is_first = !cleared.contains(path) && !self.log.record.paths.contains_key(path);
                let mode = flags & (OFlags::APPEND | OFlags::TRUNC | OFlags::EXCL);
                if mode != OFlags::APPEND {
                    appendable.remove(path);
                } else if is_first {
                    appendable.insert(path.into());
                }
                created.extend((!flags.contains(OFlags::CREATE)).then(|| path.into()));
                self.fill(path)?;
                self.visit(path).map(drop)
            }
            Some(node) if truncates && node.metadata.is_file() => {
                let is_writable = may_access(path, Access::WRITE_OK);
                if is_writable { self.write(&node, [0, u64::MAX], true) } else { Ok(()) }
            }
            // Another task of the job is removing this file, so the creation may succeed.
            Some(node) if self.names.vacated.get(path) == Some(&node.identity()) => self.fill(path),
            _ => {
                self.block(path, None);
                Ok(())
            }
        }
    }

    pub(crate) fn remove(&mut self, path: &Path) -> Result<()> {
        if !Self::may_change_names(path) {
            return Ok(());
        }
        self.names.appendable.remove(path);
        if Node::at(path)?.is_none() {
            let has_room = (self.names.cleared.len() as u64) < MAX_PATHS;
            self.names.cleared.extend(has_room.then(|| path.into()));
            return Ok(());
        }
        self.vacate(path)?.map_or(Ok(()), |node| self.keep(&node, path))
    }

    /// Handles a rename with these `RENAME_…` flags.
    pub(crate) fn rename(&mut self, from: &Path, to: &Path, flags: RenameFlags) -> Result<()> {
        let is_exchange = flags.contains(RenameFlags::EXCHANGE);
        let is_empty = || fs::read_dir(to).is_ok_and(|mut it| it.next().is_none());
        // mv(1) first tries to rename a file onto the directory into which it is to go.
        let is_replaceable = |it: Node| {
            is_exchange
                || (!flags.contains(RenameFlags::NOREPLACE)
                    && (!it.metadata.is_dir() || is_empty()))
        };
        let is_possible = [from, to].into_iter().all(Self::may_change_names)
            && !from.starts_with(to)
            && !to.starts_with(from)
            && Node::at(to)?.map_or(!is_exchange, is_replaceable);
        if !is_possible {
            return Ok(());
        }
        if Node::at(from)?.is_none() {
            self.block(from, Some(to));
            let is_coming =
                self.log.record.paths.contains_key(from) && !self.names.vacated.contains_key(from);
            return if is_coming { self.replace(to) } else { Ok(()) };
        }
        let moves = [(from, to)].into_iter().chain(is_exchange.then_some((to, from)));
        let mut pending: Vec<_> =
            moves.map(|it| (it.0.to_path_buf(), it.1.to_path_buf())).collect();
        while let Some((source, target)) = pending.pop() {
            if self.is_own(&source) {
                continue;
            }
            self.displace(&target)?;
            self.fill(&target)?;
            let node = if is_exchange { self.displace(&source)? } else { self.vacate(&source)? };
            // A second run would not append to a new log under its new name, but replace it.
            if let Some(id) = node.as_ref().and_then(|it| self.object_of(it)) {
                if self.log.record.object(id).is_old {
                    self.names.arrived.insert(target.clone());
                } else {
                    self.mark(id, Mark::Rewritten)?;
                }
            }
            // Each file below a directory changes its path too.
            if node.is_some_and(|it| it.metadata.is_dir()) {
                for entry in fs::read_dir(&source).about(source.display())? {
                    let name = entry?.file_name();
                    pending.push((source.join(&name), target.join(name)));
                }
            }
        }
        Node::at(to)?.filter(|_| !is_exchange).map_or(Ok(()), |node| self.keep(&node, to))
    }

    /// Identifies the symbolic links that the job has created.
    pub(crate) fn inspect_created(&mut self) {
        let Names { created, links, .. } = &mut self.names;
        created.retain(|path| {
            let node = Node::at(path).ok().flatten();
            links.extend(node.iter().filter(|it| it.metadata.is_symlink()).map(Node::identity));
            node.is_none()
        });
        // The oldest creations have failed.
        created.drain(..created.len().saturating_sub(MAX_PENDING));
    }

    /// Notes that the job dumps its core at `path`.
    pub(crate) fn dump_core(&mut self, path: &Path) -> Result<()> {
        self.names.cores.extend(Node::at(path)?.is_none().then(|| path.into()));
        Ok(())
    }

    /// Returns the recorded paths without those at which only another program has left a file.
    pub(super) fn final_paths(&mut self) -> Result<Vec<PathBuf>> {
        if let Some(path) = self.moved_parent() {
            refuse!("another program has renamed or removed {}", path.display());
        }
        for path in std::mem::take(&mut self.names.cores) {
            if let Some(node) = Node::at(&path)?.filter(|it| it.metadata.is_file()) {
                self.object_of(&node).map_or_else(|| self.add_object(&node), Ok)?;
            }
        }
        let (mut paths, mut foreign) = (Vec::new(), Vec::new());
        for path in self.log.record.paths.keys() {
            let node = Node::at(path)?;
            let object = node.as_ref().and_then(|it| self.object_of(it));
            object.and_then(|id| self.stranded.remove(&id));
            match (node.filter(|_| object.is_none()), self.names.vacated.get(path)) {
                (Some(node), Some(removed)) if node.identity() != *removed => continue,
                (Some(node), _) if self.is_foreign_link(&node) => foreign.push(path.clone()),
                _ => {}
            }
            paths.push(path.clone());
        }
        if let Some(path) = self.stranded.values().next() {
            refuse!("the job's changes to {} remain under another hard link", path.display());
        }
        foreign.into_iter().try_for_each(|path| self.log.append(Entry::Consumed(path.into())))?;
        Ok(paths)
    }

    pub(super) fn is_foreign_link(&self, node: &Node) -> bool {
        node.metadata.is_symlink() && !self.names.links.contains(&node.identity())
    }
}
