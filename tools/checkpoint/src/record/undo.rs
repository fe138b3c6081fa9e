// SPDX-License-Identifier: GPL-2.0-only
//! Returns each recorded path to its prior state, as a [`Review`] has decided.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, File};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode};
use xxhash_rust::xxh64::xxh64;

use super::entry::{Attributes, CHUNK, Chunk, Entry, Mark, Object, ObjectId, Prior};
use super::files::{self, Node, copy_sparse, create_new, remove_any};
use super::inodes::InodeAllocator;
use super::log::{Log, RecordDirectory};
use super::review::{Action, Review};
use super::{DiskUsage, tracker, writeback};
use crate::durability::SyncedFileSystems;
use crate::error::{Context, Error, Result};
use crate::manifest::Backlog;
use crate::store::is_zero;

/// The part of a temporary name before the inode number of a file that is not a regular one.
const INODE: &str = "inode-";

fn set_mode(path: &Path, mode: u32) -> Result<()> {
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(mode))?)
}

/// Returns whether a file equals an object of which the record has all contents.
fn has_old_contents(node: &Node, object: &Object) -> bool {
    let (file, mut buffer) = (File::open(node.link()), Vec::new());
    let is_equal = |(index, chunk): (&u64, &Chunk)| {
        buffer.resize(chunk.length as usize, 0);
        file.as_ref().is_ok_and(|it| it.read_exact_at(&mut buffer, index * CHUNK).is_ok())
            && chunk.stored.map_or_else(|| is_zero(&buffer), |it| xxh64(&buffer, 0) == it.1)
    };
    node.metadata.len() == object.size && object.chunks.iter().all(is_equal)
}

/// The newer files of which the undoing keeps copies.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum CopyScope {
    /// Those on network file systems, which another machine may have written unnoticed.
    Remote,
    #[default]
    All,
}

/// The old files that have left their present paths.
#[derive(Default)]
struct Asides<'a> {
    /// The place of each object, and whether the object may leave that place.
    objects: HashMap<ObjectId, (PathBuf, bool)>,
    /// The place of each file of another type, by the path to which it returns.
    others: HashMap<&'a Path, PathBuf>,
}

impl Review<'_> {
    /// Reads a preserved piece into `buffer`, and returns its bytes.
    fn read_chunk<'b>(
        &self,
        data: Option<&File>,
        chunk: &Chunk,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8]> {
        buffer.clear();
        buffer.resize(chunk.length as usize, 0);
        let is_valid = chunk.stored.is_none_or(|(at, hash)| {
            data.is_some_and(|it| it.read_exact_at(buffer, at).is_ok()) && xxh64(buffer, 0) == hash
        });
        is_valid.then_some(&buffer[..]).ok_or_else(|| Error::new("the record is damaged"))
    }

    fn data(&self) -> Option<File> {
        File::open(self.directory.file(&self.id, "data")).ok()
    }

    /// Returns the beginning of the name that a file has while it moves back, or is being removed.
    fn aside_prefix(&self) -> String {
        format!("openmosix-undo-{}-", self.id)
    }

    /// Finds the files that an interrupted restart has left under such names.
    pub(super) fn find_asides(&mut self) {
        let paths = self.record.paths.keys().filter(|_| self.record.lost.is_some());
        let directories: HashSet<_> = paths.flat_map(|it| it.ancestors().skip(1)).collect();
        let (prefix, entries) = (self.aside_prefix(), directories.iter().flat_map(fs::read_dir));
        for entry in entries.flatten().flatten() {
            let name = entry.file_name();
            let Some(suffix) = name.to_str().and_then(|it| it.strip_prefix(&prefix)) else {
                continue;
            };
            if let Ok(id) = suffix.parse() {
                self.asides.insert(id, entry.path());
            } else {
                let inode = suffix.strip_prefix(INODE).and_then(|it| it.parse().ok());
                self.other_asides.push((inode, entry.path()));
            }
        }
    }

    /// Returns whether a file with the inode number of an object can stand for that. The number of a
    /// deleted file is used again, even by the copies that an interrupted restart has made.
    pub(super) fn may_be(&self, node: &Node, id: ObjectId) -> bool {
        let object = self.record.object(id);
        // The record has kept the inode of any other old object alive.
        if !object.is_old || !object.is_whole() {
            return true;
        }
        let (is_written, mut own) = (object.has(Mark::Written), node.attributes());
        if is_written {
            own.modified = object.attributes.modified;
        }
        (object.has(Mark::Attributed) || own == object.attributes)
            && (is_written || has_old_contents(node, object))
    }

    /// Returns the path at which an old object is, if it still exists.
    pub(super) fn source(&self, id: ObjectId) -> Option<PathBuf> {
        let link = self.directory.file(&self.id, id);
        let is_linked = self.record.object(id).has(Mark::Linked) && link.is_file();
        self.places.get(&id).or(self.asides.get(&id)).cloned().or(is_linked.then_some(link))
    }

    /// Returns whether the record has all that an old object needs.
    pub(super) fn can_restore(&self, id: ObjectId) -> bool {
        let (object, mut buffer) = (self.record.object(id), Vec::new());
        let has_source = self.source(id).is_some();
        if has_source && !self.needs_contents(id) {
            return true;
        }
        let data =
            object.chunks.values().any(|it| it.stored.is_some()).then(|| self.data()).flatten();
        let mut stored = object.chunks.values().filter(|it| it.stored.is_some());
        (has_source || object.is_whole())
            && stored.all(|it| self.read_chunk(data.as_ref(), it, &mut buffer).is_ok())
    }

    fn paths(&self, wanted: Action) -> impl DoubleEndedIterator<Item = (&PathBuf, &Prior)> {
        let paths = self.actions.iter().filter(move |it| *it.1 == wanted);
        paths.map(|(path, _)| (path, &self.record.paths[path].prior))
    }

    /// Returns the files whose present contents the undoing removes, each with its old object.
    fn newer_files(&self, scope: CopyScope) -> impl Iterator<Item = (&PathBuf, Option<ObjectId>)> {
        self.actions.keys().filter_map(move |path| {
            let present =
                self.present.get(path).filter(|it| it.is(libc::S_IFREG) && it.stamp.size > 0)?;
            let old = present.object.filter(|id| self.record.object(*id).is_old);
            let is_newer = old.is_none_or(|id| self.needs_contents(id));
            (is_newer && (scope == CopyScope::All || files::is_remote(path))).then_some((path, old))
        })
    }

    /// Returns the offset of the newer contents. Only the end of a log is lost.
    fn newer_start(&self, old: Option<ObjectId>) -> u64 {
        let log = old.map(|id| self.record.object(id)).filter(|it| !it.has(Mark::Rewritten));
        log.map_or(0, |it| it.size)
    }

    /// Returns the files that [`Self::keep`] copies, and the disk space that it takes.
    pub(crate) fn copies(&self, scope: CopyScope) -> (Vec<&PathBuf>, DiskUsage) {
        let newer: Vec<_> = self.newer_files(scope).collect();
        let paths: Vec<_> = newer.iter().map(|it| it.0).collect();
        let directories: HashSet<_> = paths.iter().flat_map(|it| it.ancestors().skip(1)).collect();
        let files = newer.into_iter().filter_map(|(path, old)| {
            Some(DiskUsage::of_copy(&fs::symlink_metadata(path).ok()?, self.newer_start(old)))
        });
        let usage = DiskUsage::DIRECTORY.times(directories.len() as u64) + files.sum();
        (paths, usage)
    }

    /// Copies the files whose present contents the undoing removes into a new `directory`. Returns
    /// their number.
    pub(crate) fn keep(&self, scope: CopyScope, directory: &Path) -> Result<usize> {
        let mut copies = Vec::new();
        for (path, old) in self.newer_files(scope) {
            let action = &self.actions[path];
            let kept = directory.join(path.strip_prefix("/").unwrap_or(path));
            let copy = || -> Result<()> {
                let parent = kept.parent().unwrap_or(directory);
                fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
                if old.is_none() && *action == Action::Replace && fs::hard_link(path, &kept).is_ok()
                {
                    return Ok(());
                }
                let copy = create_new(&kept)?;
                copy_sparse(&File::open(path)?, self.newer_start(old), &copy)?;
                Ok(copy.sync_data()?)
            };
            copy()
                .inspect_err(|_| drop(fs::remove_dir_all(directory)))
                .about(format_args!("keeping the newer {}", path.display()))?;
            copies.push(kept);
        }
        // The names of the copies may be on another disk than the job's files.
        crate::durability::sync_directories(copies.iter().filter_map(|it| it.parent()))?;
        Ok(copies.len())
    }

    /// Undoes the changes, and leaves a sealed record of the rest. Fails with a transient error, and
    /// changes nothing, if a file has changed since the review.
    pub(crate) fn undo(&self) -> Result<()> {
        // The final sync would report a writeback that has failed earlier, as at a server's quota.
        let parents: HashSet<_> = self.actions.keys().filter_map(|it| it.parent()).collect();
        let remote = parents.iter().copied().filter(|it| files::is_remote(it));
        let _ = SyncedFileSystems::default().add_directories(remote);
        for path in self.actions.keys() {
            let now = Node::at(path)?.filter(|it| it.metadata.is_file()).map(|it| it.stamp(false));
            let seen = self.present.get(path).filter(|it| it.is(libc::S_IFREG)).map(|it| it.stamp);
            if now.map(|it| (it.size, it.modified)) != seen.map(|it| (it.size, it.modified)) {
                return Err(Error::transient(format_args!("{} is changing", path.display())));
            }
        }
        // The log continues in the names that it has, whatever the job's files are called now.
        let record = self.directory.read(&self.id, |name| name.path().into())?;
        let mut log = Log::resume(RecordDirectory::at(self.directory.path()), &self.id, record);
        log.truncate_incomplete_line()?;
        log.append(Entry::Undoing)?;
        let (mut done, data) = (HashSet::new(), self.data());
        let mut repair = |path: &Path, prior: &Prior, is_new: bool| match prior {
            Prior::File(id) if done.insert(*id) => self.repair(path, *id, is_new, data.as_ref()),
            _ => Ok(()),
        };
        // Logs come first, before another program appends to one.
        for (path, prior) in self.paths(Action::Repair) {
            repair(path, prior, false).about(path.display())?;
        }
        log.sync()?;
        let unlocked = self.unlock_directories()?;
        let replaced = self.clear().and_then(|mut asides| {
            let mut inodes = InodeAllocator::new(&self.record, self.aside_prefix() + "spare-");
            self.paths(Action::Replace).try_for_each(|(path, prior)| {
                let is_new =
                    self.put_back(path, prior, &mut asides, &mut inodes).about(path.display())?;
                // An incomplete copy must not pass for the old file.
                let remove = |_: &Error| drop(is_new.then(|| fs::remove_file(path)));
                repair(path, prior, is_new).inspect_err(remove).about(path.display())
            })
        });
        let stays = |path: &Path| self.actions.get(path) != Some(&Action::Replace);
        for (path, mode) in unlocked.into_iter().rev().filter(|it| stays(it.0)) {
            set_mode(path, mode).about(path.display())?;
        }
        replaced?;
        for (path, _) in self.actions.iter().rev() {
            if let (Some(attributes), Some(node)) =
                (&self.record.paths[path].attributes, Node::at(path)?)
            {
                node.set_attributes(attributes);
            }
        }
        // The preserved contents may go only once the files are on the disk.
        SyncedFileSystems::default().add_directories(parents.into_iter())?;
        self.reseal(&mut log)
    }

    /// Gives the owner all rights on the directories that change. Returns their modes, parents first.
    fn unlock_directories(&self) -> Result<Vec<(&Path, u32)>> {
        let parents = self.paths(Action::Replace).filter_map(|it| it.0.parent());
        let paths: BTreeSet<_> = self.actions.keys().map(PathBuf::as_path).chain(parents).collect();
        let (own, mut unlocked) = (rustix::process::geteuid().as_raw(), Vec::new());
        for path in paths {
            let metadata = Node::at(path)?.map(|it| it.metadata);
            let directory = metadata.filter(|it| it.is_dir() && it.uid() == own);
            if let Some(mode) = directory.map(|it| it.mode()).filter(|it| !it & 0o700 != 0) {
                set_mode(path, mode | 0o700).about(path.display())?;
                unlocked.push((path, mode));
            }
        }
        Ok(unlocked)
    }

    /// Removes the present files, and moves the old ones among them aside.
    fn clear(&self) -> Result<Asides<'_>> {
        let mut asides = Asides::default();
        // Another program may work in such a directory, or listen on such a socket.
        let mut homes: HashMap<u64, (&Path, &Prior)> = (self.paths(Action::Replace))
            .filter_map(|(path, prior)| Some((self.record.paths[path].inode?, (&**path, prior))))
            .collect();
        for (inode, aside) in &self.other_asides {
            match inode.and_then(|it| homes.remove(&it)) {
                Some((home, _)) => drop(asides.others.insert(home, aside.clone())),
                None => remove_any(aside).about(aside.display())?,
            }
        }
        for (path, _) in self.paths(Action::Replace).rev() {
            let Some(present) = self.present.get(path) else { continue };
            let aside = |number: String| {
                let stays = |it: &&Path| self.actions.get(*it) != Some(&Action::Replace);
                path.ancestors().find(stays).unwrap_or(path).join(self.aside_prefix() + &number)
            };
            let is_prior = |prior: &Prior| match prior {
                Prior::Directory(_) => {
                    present.is(libc::S_IFDIR)
                        && fs::read_dir(path).is_ok_and(|mut it| it.next().is_none())
                }
                Prior::Link(target) => fs::read_link(path).is_ok_and(|it| it == target.path()),
                Prior::Special(mode, _) => present.is(mode & libc::S_IFMT),
                _ => false,
            };
            if let Some((home, _)) = homes.remove(&present.id.1).filter(|it| is_prior(it.1)) {
                let aside = aside(format!("{INODE}{}", present.id.1));
                if fs::rename(path, &aside).is_ok() {
                    asides.others.insert(home, aside);
                    continue;
                }
            }
            let old = present
                .object
                .filter(|id| self.record.object(*id).is_old && self.places[id] == *path);
            match old {
                Some(id) => {
                    let aside = aside(id.to_string());
                    asides.objects.insert(id, (aside.clone(), true));
                    fs::rename(path, aside)
                }
                None if present.is(libc::S_IFDIR) => fs::remove_dir(path),
                // NFS only renames a file that a reader has open, which would keep its directory.
                None if files::is_remote(path) && present.is(libc::S_IFREG) => {
                    let aside = aside(format!("removed-{}", present.id.1));
                    let moved = aside.parent() != path.parent() && fs::rename(path, &aside).is_ok();
                    fs::remove_file(if moved { &aside } else { path })
                }
                None => fs::remove_file(path),
            }
            .about(path.display())?;
        }
        Ok(asides)
    }

    /// Creates the prior file of a path. Returns whether that is a regular file without contents.
    fn put_back(
        &self,
        path: &Path,
        prior: &Prior,
        asides: &mut Asides<'_>,
        inodes: &mut InodeAllocator,
    ) -> Result<bool> {
        if let Some(aside) = asides.others.remove(path) {
            if fs::rename(&aside, path).is_ok() {
                return Ok(false);
            }
            // It was a new file with the same inode number, on another file system.
            remove_any(&aside)?;
        }
        match prior {
            Prior::Absent => {}
            Prior::Directory(_) => fs::DirBuilder::new().mode(0o700).create(path)?,
            Prior::Link(target) => std::os::unix::fs::symlink(target.path(), path)?,
            Prior::Special(mode, device) => {
                let (kind, permissions) =
                    (FileType::from_raw_mode(*mode), Mode::from_raw_mode(*mode));
                rustix::fs::mknodat(CWD, path, kind, permissions, *device)?;
                set_mode(path, *mode)?;
            }
            Prior::File(id) => {
                let kept = || self.source(*id).map(|it| (it, !self.places.contains_key(id)));
                let mut create = || inodes.create(path, self.record.object(*id).inode);
                match asides.objects.insert(*id, (path.into(), false)).or_else(kept) {
                    Some((source, true)) => move_file(&source, path, create)?,
                    Some((source, false)) => fs::hard_link(source, path)?,
                    None => return create().map(|_| true),
                }
            }
        }
        Ok(false)
    }

    /// Gives an old object its contents and its attributes back.
    fn repair(&self, path: &Path, id: ObjectId, is_new: bool, data: Option<&File>) -> Result<()> {
        let object = self.record.object(id);
        let needs_contents = is_new || self.needs_contents(id);
        let mut attributes = object.attributes.clone();
        // Another program may have changed the attributes, which no notice reports.
        if let Some(node) = Node::at(path)?.filter(|_| !is_new && !object.has(Mark::Attributed)) {
            attributes = Attributes { modified: attributes.modified, ..node.attributes() };
        }
        if needs_contents {
            let open = || {
                writeback::forget(path);
                File::options().read(true).write(true).custom_flags(libc::O_NOFOLLOW).open(path)
            };
            let file = match open() {
                Ok(file) => file,
                Err(_) => set_mode(path, 0o600).and_then(|()| Ok(open()?))?,
            };
            // The rollback of an open file keeps its newer end.
            if !object.has(Mark::Open) || file.metadata()?.len() < object.size {
                file.set_len(object.size)?;
            }
            let (mut buffer, mut found) = (Vec::new(), Vec::new());
            for (index, chunk) in &object.chunks {
                let old = self.read_chunk(data, chunk, &mut buffer)?;
                // A hole stays a hole.
                let is_hole = chunk.stored.is_none() && {
                    found.resize(old.len(), 0);
                    let size = files::read_up_to(&file, index * CHUNK, &mut found)?;
                    is_zero(&found[..size])
                };
                if !is_hole {
                    file.write_all_at(old, index * CHUNK)?;
                }
            }
            writeback::sync_if_remote(&file)?;
        }
        if let Some(node) =
            Node::at(path)?.filter(|_| needs_contents || object.has(Mark::Attributed))
        {
            if !needs_contents && self.foreign.contains(&id) {
                attributes.modified = files::modified(&node.metadata);
            }
            node.set_attributes(&attributes);
        }
        Ok(())
    }

    /// Reduces the record to the logs and the open files, whose rollback is still to come.
    fn reseal(&self, log: &mut Log) -> Result<()> {
        let is_restored =
            |path: &Path| self.actions.contains_key(path) || self.in_place(path).is_some();
        let open = self.record.paths.iter().filter_map(|(path, tracked)| match tracked.prior {
            Prior::File(id) if self.record.object(id).has(Mark::Open) && is_restored(path) => {
                Some((path, id))
            }
            _ => None,
        });
        let shared = self.shared.iter().map(|(path, id)| (path, *id));
        let kept: HashMap<&PathBuf, ObjectId> = open.chain(shared).collect();
        for (path, id) in &kept {
            if self.foreign.contains(id) || self.shared.contains_key(*path) {
                log.append(Entry::Mark(*id, Mark::Foreign))?;
            }
        }
        if !self.unrepeatable.is_empty() {
            let unrepeated = self.unrepeatable.clone();
            log.append(Entry::Backlog(Backlog { unrepeated, ..Backlog::default() }))?;
        }
        log.append(Entry::Undone(
            kept.iter().map(|(path, id)| ((*path).clone().into(), *id)).collect(),
        ))?;
        let paths = kept.keys().map(|path| (*path).clone()).collect();
        log.append(tracker::seal(paths, |path, _| kept.get(&path.to_path_buf()).copied())?)?;
        log.sync()?;
        self.directory.remove_files(&self.id, true);
        Ok(())
    }
}

/// Renames a file, or copies it if the record has moved to another file system.
fn move_file(from: &Path, to: &Path, create: impl FnOnce() -> Result<File>) -> Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.raw_os_error() == Some(libc::EXDEV) => {
            copy_sparse(&File::open(from)?, 0, &create()?)?;
            Node::behind(to)?.set_attributes(&Node::behind(from)?.attributes());
            Ok(())
        }
        renamed => Ok(renamed?),
    }
}
