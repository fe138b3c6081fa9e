// SPDX-License-Identifier: GPL-2.0-only
//! The directories of the recorded paths. Each has one name in the record, although the job may also
//! reach it through a bind mount, such as that of the home node below `/mfs`.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use rustix::fs::Access;

use super::Tracker;
use crate::error::{Result, refuse};
use crate::proc::FileId;
use crate::record::entry::Prior;
use crate::record::files::{Node, may_access, own_mfs_root};

#[derive(Default)]
pub(super) struct Directories {
    parents: HashMap<PathBuf, FileId>,
    /// The first name of each parent, and of each directory above one.
    names: HashMap<FileId, PathBuf>,
}

fn id_at(path: &Path) -> Option<FileId> {
    Some(Node::at(path).ok()??.id())
}

impl Directories {
    /// Returns the name under which the record has `path`.
    pub(super) fn recorded_name(&self, path: PathBuf) -> PathBuf {
        let translate = || {
            let parent = path.parent().filter(|it| !self.parents.contains_key(*it))?;
            let known = |above| Some((above, self.names.get(&id_at(above)?)?));
            let (above, name) = parent.ancestors().find_map(known).filter(|it| it.0 != it.1)?;
            let other = name.join(path.strip_prefix(above).ok()?);
            let state = |it: &Path| (id_at(it), may_access(it, Access::WRITE_OK));
            (state(other.parent()?) == state(parent)).then_some(other)
        };
        translate().unwrap_or(path)
    }

    /// Returns a parent that is the directory `id` at `path`, but on another file system. That is
    /// the case where `/mfs` cannot bind the files of this node.
    fn twin(&self, path: &Path, id: FileId) -> Option<PathBuf> {
        let root = own_mfs_root()?;
        let twin = match path.strip_prefix(root) {
            Ok(rest) => Path::new("/").join(rest),
            Err(_) => root.join(path.strip_prefix("/").ok()?),
        };
        (*self.parents.get(&twin)? != id).then_some(twin)
    }
}

impl Tracker<'_> {
    /// Remembers the directory of a path that enters the record.
    pub(super) fn note_parent(&mut self, path: &Path) -> Result<()> {
        let directories = &mut self.directories;
        let parent = path.parent().filter(|it| !directories.parents.contains_key(*it));
        let Some((parent, id)) = parent.and_then(|it| Some((it, id_at(it)?))) else {
            return Ok(());
        };
        if let Some(twin) = directories.twin(parent, id).filter(|_| self.is_started) {
            refuse!("the job changes {} also as {}", twin.display(), parent.display());
        }
        directories.parents.insert(parent.into(), id);
        for above in parent.ancestors() {
            let is_new =
                |id: &FileId| directories.names.get(id).is_none_or(|it| id_at(it) != Some(*id));
            let Some(id) = id_at(above).filter(is_new) else { break };
            directories.names.insert(id, above.into());
        }
        Ok(())
    }

    /// Returns a directory with recorded paths that another program has renamed or removed.
    pub(super) fn moved_parent(&self) -> Option<&Path> {
        let is_moved = |(path, id): &(&PathBuf, _)| {
            let tracked = self.log.record.paths.get(*path);
            !tracked.is_some_and(|it| it.is_displaced || it.prior == Prior::Absent)
                && Node::at(path).is_ok_and(|it| it.map(|it| it.id()).as_ref() != Some(*id))
        };
        self.directories.parents.iter().find(is_moved).map(|it| it.0.as_path())
    }
}
