// SPDX-License-Identifier: GPL-2.0-only
//! Handles the job's changes of names, and tells them from those of other programs.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, OFlags, RenameFlags};

use super::{MAX_PATHS, Tracker};
use crate::error::{Context, Result, refuse};
use crate::record::entry::{Entry, Mark, Prior};
use crate::record::files::{Identity, Node, may_access};

/// The number of created paths that may wait for an inspection.
const MAX_CREATED: usize = 64;

/// The facts about paths that the record does not store.
#[derive(Default)]
pub(super) struct Names {
    /// The paths whose files the job has last removed or renamed, each with that file. Any other
    /// file at such a path is not the job's.
    vacated: HashMap<PathBuf, Identity>,
    /// The paths that the job has tried to remove while they had no file.
    cleared: HashSet<PathBuf>,
    /// The new paths at which the job would have appended to another program's file as well.
    pub(super) appendable: HashSet<PathBuf>,
    /// The paths at which the job is creating a file that may be a symbolic link.
    created: Vec<PathBuf>,
    /// The symbolic links that the job has created, or has found at its first change of their paths.
    pub(super) links: HashSet<Identity>,
    /// The directories of the recorded paths.
    parents: HashMap<PathBuf, crate::proc::FileId>,
    /// The core dumps of the job.
    cores: Vec<PathBuf>,
}

impl Tracker<'_> {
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
        self.names.vacated.extend(node.iter().map(|it| (path.into(), it.identity())));
        Ok(node)
    }

    /// Returns the path of an entry of a directory, unless the job cannot change that entry or the
    /// entry belongs to the record.
    pub(crate) fn entry(&self, directory: &Path, name: &Path) -> Result<Option<PathBuf>> {
        let node = Node::behind(directory)?;
        let is_valid = name.as_os_str().len() <= 255 && node.metadata.nlink() > 0;
        if !is_valid || !may_access(directory, Access::EXEC_OK) {
            return Ok(None);
        }
        let Some(path) = node.path() else {
            // A directory in use that another process has just removed has no entries.
            if Node::behind(directory)?.metadata.nlink() == 0 {
                return Ok(None);
            }
            refuse!("{} is out of its reach", fs::read_link(directory)?.display());
        };
        Ok(Some(path.join(name)).filter(|it| !self.is_own(it)))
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
                let Names { vacated, cleared, appendable, created, .. } = &mut self.names;
                let is_first = !cleared.contains(path) && !self.log.record.paths.contains_key(path);
                let mode = flags & (OFlags::APPEND | OFlags::TRUNC | OFlags::EXCL);
                if mode != OFlags::APPEND {
                    appendable.remove(path);
                } else if is_first {
                    appendable.insert(path.into());
                }
                created.extend((!flags.contains(OFlags::CREATE)).then(|| path.into()));
                vacated.remove(path);
                self.visit(path).map(drop)
            }
            Some(node) if truncates && node.metadata.is_file() => {
                let is_writable = may_access(path, Access::WRITE_OK);
                if is_writable { self.write(&node, [0, u64::MAX], true) } else { Ok(()) }
            }
            _ => Ok(()),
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
            && Node::at(from)?.is_some()
            && Node::at(to)?.map_or(!is_exchange, is_replaceable);
        if !is_possible {
            return Ok(());
        }
        let moves = [(from, to)].into_iter().chain(is_exchange.then_some((to, from)));
        let mut pending: Vec<_> =
            moves.map(|it| (it.0.to_path_buf(), it.1.to_path_buf())).collect();
        while let Some((source, target)) = pending.pop() {
            if self.is_own(&source) {
                continue;
            }
            self.displace(&target)?;
            self.names.vacated.remove(&target);
            let node = if is_exchange { self.displace(&source)? } else { self.vacate(&source)? };
            // A second run would not append to a new log under its new name, but replace it.
            if let Some(id) = node.as_ref().and_then(|it| self.object_of(it)) {
                if !self.log.record.object(id).is_old {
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

    /// Returns whether another program has replaced a file that the job has changed, or has
    /// added to a directory that the job has created.
    pub(crate) fn has_foreign_names(&self) -> bool {
        let paths = &self.log.record.paths;
        let is_unknown = |path: PathBuf| !paths.contains_key(&path) && !self.is_own(&path);
        self.moved_parent().is_some()
            || paths.iter().any(|(path, tracked)| {
                let is_new =
                    tracked.prior == Prior::Absent && !self.names.vacated.contains_key(path);
                let is_written = |id| self.log.record.object(id).has(Mark::Written);
                let is_changed = tracked.is_displaced
                    || matches!(tracked.prior, Prior::File(id) if is_written(id));
                match (is_new || is_changed).then(|| Node::at(path).ok()).flatten().flatten() {
                    Some(node) if node.metadata.is_dir() && is_new => fs::read_dir(path)
                        .into_iter()
                        .flatten()
                        .flatten()
                        .any(|it| is_unknown(it.path())),
                    Some(node) if node.metadata.is_file() => {
                        let is_others = |id| {
                            is_changed && tracked.prior != Prior::File(id) && !tracked.is_displaced
                        };
                        node.metadata.len() > 0 && self.object_of(&node).is_none_or(is_others)
                    }
                    node => node.is_some_and(|it| self.is_foreign_link(&it)),
                }
            })
    }

    /// Remembers the directory of a path that enters the record.
    pub(super) fn note_parent(&mut self, path: &Path) -> Result<()> {
        if let Some(parent) = path.parent().filter(|it| !self.names.parents.contains_key(*it)) {
            self.names.parents.extend(Node::at(parent)?.map(|it| (parent.into(), it.id())));
        }
        Ok(())
    }

    /// Returns a directory with recorded paths that another program has renamed or removed.
    fn moved_parent(&self) -> Option<&Path> {
        let is_moved = |(path, id): &(&PathBuf, _)| {
            let is_job = self
                .log
                .record
                .paths
                .get(*path)
                .is_some_and(|it| it.is_displaced || it.prior == Prior::Absent);
            !is_job && Node::at(path).is_ok_and(|it| it.map(|it| it.id()).as_ref() != Some(*id))
        };
        self.names.parents.iter().find(is_moved).map(|it| it.0.as_path())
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
        created.drain(..created.len().saturating_sub(MAX_CREATED));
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
            let node = Node::at(path)?.filter(|it| self.object_of(it).is_none());
            match (node, self.names.vacated.get(path)) {
                (Some(node), Some(removed)) if node.identity() != *removed => continue,
                (Some(node), _) if self.is_foreign_link(&node) => foreign.push(path.clone()),
                _ => {}
            }
            paths.push(path.clone());
        }
        foreign.into_iter().try_for_each(|path| self.log.append(Entry::Consumed(path.into())))?;
        Ok(paths)
    }

    fn is_foreign_link(&self, node: &Node) -> bool {
        node.metadata.is_symlink() && !self.names.links.contains(&node.identity())
    }
}
