// SPDX-License-Identifier: GPL-2.0-only
//! Compares a record with the files, and decides how to undo the job's changes. Nothing is modified
//! here.

mod outcome;
mod rotation;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::Access;

use super::RecordDirectory;
use super::completeness::{self, Completeness, Period, changed_files, has_changed_entries};
use super::entry::{Left, Mark, ObjectId, Prior, Record, Stamp, Tracked};
use super::files::{self, Node};
use crate::error::Result;
use crate::holders::describe;
use crate::manifest::{Manifest, Name, Role};
use crate::proc::FileId;

pub(crate) use outcome::Author;

/// The number of files that one message names.
const NAMED: usize = 12;

/// A reason for which the job's changes cannot simply be undone.
#[derive(Debug)]
pub(crate) enum Conflict {
    /// The undoing could remove another program's work, or would be incomplete.
    Changed(String),
    /// A running process uses the files.
    Busy(String),
    /// The files cannot be modified.
    Protected(String),
}

/// The treatment of a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// Its file stays, and gets its old contents and attributes back.
    Repair,
    /// Its file is removed or moved back, and the prior one returns.
    Replace,
}

/// The present file at a recorded path.
pub(super) struct Present {
    pub(super) mode: u32,
    pub(super) id: FileId,
    born: Option<SystemTime>,
    pub(super) stamp: Stamp,
    /// Its number, if it is a regular file that the record knows.
    pub(super) object: Option<ObjectId>,
    /// Whether the job has left it like this.
    is_intact: bool,
    /// Whether it equals the prior file, and whether its attributes do.
    is_prior: bool,
    has_prior_attributes: bool,
}

impl Present {
    pub(super) fn is(&self, kind: u32) -> bool {
        self.mode & libc::S_IFMT == kind
    }

    /// Returns whether this is the prior inode of a path that did not have a regular file.
    fn was_at(&self, tracked: &Tracked) -> bool {
        tracked.inode == Some(self.id.1)
            && !self.is(libc::S_IFREG)
            && tracked.born.is_none_or(|it| self.born == Some(it))
    }
}

/// The changes of a job since its checkpoint, and the plan for undoing them.
pub(crate) struct Review<'a> {
    pub(super) directory: &'a RecordDirectory,
    pub(super) id: String,
    pub(super) record: Record,
    pub(super) completeness: Completeness,
    pub(super) present: BTreeMap<PathBuf, Present>,
    /// The path at which each object is now.
    pub(super) places: HashMap<ObjectId, PathBuf>,
    /// The objects that an interrupted restart has moved aside.
    pub(super) asides: HashMap<ObjectId, PathBuf>,
    /// The other files that it has moved aside, each with its inode number if it was to return.
    pub(super) other_asides: Vec<(Option<u64>, PathBuf)>,
    /// The objects that another program has changed, and those of which that is not known.
    pub(super) foreign: HashSet<ObjectId>,
    doubtful: HashSet<ObjectId>,
    pub(super) actions: BTreeMap<PathBuf, Action>,
    /// The logs that stay as they are, although the checkpoint does not list them.
    pub(super) shared: BTreeMap<PathBuf, ObjectId>,
    /// The logs with lines of abandoned runs that the job can no longer repeat.
    pub(crate) unrepeatable: BTreeSet<Name>,
    pub(crate) conflicts: Vec<Conflict>,
}

/// Returns the paths as a list for a message.
pub(crate) fn list<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) -> String {
    let names: Vec<_> = paths.into_iter().map(|it| it.as_ref().display().to_string()).collect();
    match names.len().checked_sub(NAMED) {
        None | Some(0) => names.join(", "),
        Some(more) => format!("{} and {more} more", names[..NAMED].join(", ")),
    }
}

impl<'a> Review<'a> {
    /// Reviews the record of the checkpoint at `path`. `place` maps a recorded path to the present
    /// one, and `writer` returns a process that may write to a file.
    pub(crate) fn new(
        directory: &'a RecordDirectory,
        (manifest, path): (&Manifest, &Path),
        place: impl Fn(&Name) -> PathBuf,
        writer: impl Fn(FileId) -> Option<u32>,
    ) -> Result<Self> {
        let (completeness, record) = match &manifest.record {
            Some(name) => completeness::read(directory, name, path, place)?,
            None => (Completeness::Unrecorded, Record::default()),
        };
        let id = manifest.record.as_ref().map(|it| it.id.clone()).unwrap_or_default();
        let mut review = Self::empty(directory, id, record, completeness);
        review.look()?;
        review.find_moved_specials();
        review.find_asides();
        review.decide(&writer);
        review.check_logs(&writer);
        review.find_rotated();
        review.check_flags();
        review.check_completeness(manifest, path);
        Ok(review)
    }

    /// Returns the review of a job that has not run since its save.
    pub(crate) fn unchanged(directory: &'a RecordDirectory) -> Self {
        Self::empty(directory, String::new(), Record::default(), Completeness::Unchanged)
    }

    fn empty(
        directory: &'a RecordDirectory,
        id: String,
        record: Record,
        completeness: Completeness,
    ) -> Self {
        let (present, places, foreign, doubtful, actions, shared, conflicts, asides) =
            Default::default();
        Self {
            directory,
            id,
            record,
            completeness,
            present,
            places,
            foreign,
            doubtful,
            actions,
            shared,
            unrepeatable: BTreeSet::new(),
            conflicts,
            asides,
            other_asides: Vec::new(),
        }
    }

    /// Finds the present file at each recorded path.
    fn look(&mut self) -> Result<()> {
        let record = &self.record;
        let period = Period::new(record);
        let by_inode: HashMap<_, _> = record.objects().map(|(id, it)| (it.inode, id)).collect();
        for (path, tracked) in &record.paths {
            let Some(node) = Node::at(path)? else { continue };
            let (metadata, stamp) = (&node.metadata, node.stamp(false));
            let target = || fs::read_link(path).map(Name::from).ok();
            let (object, is_intact) = match record.seal.as_ref().map(|seal| seal.get(path)) {
                Some(Some(Left::File(object, stamp))) if metadata.is_file() => {
                    (*object, node.matches(stamp) || node.has_gained_messages(stamp))
                }
                Some(Some(Left::Link(left))) => (None, target().as_ref() == Some(left)),
                Some(Some(Left::Special)) => (None, !metadata.is_file()),
                Some(Some(Left::Directory)) => (None, metadata.is_dir()),
                Some(_) => (None, false),
                None => {
                    // A copy of the files has other inode numbers.
                    let unmoved = match tracked.prior {
                        Prior::File(id) if !tracked.is_displaced => Some(id),
                        _ => None,
                    };
                    let moved = || {
                        by_inode.get(&metadata.ino()).copied().filter(|id| self.may_be(&node, *id))
                    };
                    let object = metadata.is_file().then(|| unmoved.or_else(moved)).flatten();
                    (object, stamp.modified <= period.job_until)
                }
            };
            let is_prior = match &tracked.prior {
                Prior::Absent => false,
                Prior::File(id) => object == Some(*id),
                Prior::Directory(_) => metadata.is_dir(),
                Prior::Link(prior) => target().as_ref() == Some(prior),
                Prior::Special(mode, device) => {
                    // Without recorded attributes, only a new file gets the permissions back.
                    let mask = if tracked.attributes.is_some() { libc::S_IFMT } else { u32::MAX };
                    (metadata.mode() ^ mode) & mask == 0 && metadata.rdev() == *device
                }
            };
            let has_prior_attributes =
                tracked.attributes.as_ref().is_none_or(|it| node.has_attributes(it));
            if let Some(id) = object {
                let object = record.object(id);
                // The kernel does not see the writers on other machines.
                let own: u64 = object.ranges.iter().map(|[start, end]| end - start).sum();
                let has_gaps = object.has(Mark::Appended)
                    && !object.has(Mark::Rewritten)
                    && record.seal.is_some()
                    && object.size.saturating_add(own) != stamp.size
                    && files::is_remote(path);
                if !is_intact && record.seal.is_none() {
                    self.doubtful.insert(id);
                }
                if !is_intact || has_gaps {
                    self.foreign.insert(id);
                }
                if is_prior || !self.places.contains_key(&id) {
                    self.places.insert(id, path.clone());
                }
            }
            let (mode, (id, born)) = (metadata.mode(), node.identity());
            let present = Present {
                mode,
                id,
                born,
                stamp,
                object,
                is_intact,
                is_prior,
                has_prior_attributes,
            };
            self.present.insert(path.clone(), present);
        }
        let marked = record.objects().filter(|it| it.1.has(Mark::Foreign));
        self.foreign.extend(marked.map(|it| it.0));
        Ok(())
    }

    /// Makes each renamed FIFO or socket return, although a new one has its name. Another program
    /// may be using it.
    fn find_moved_specials(&mut self) {
        let keys = |it: &Present| [it.born, None].map(|born| (Some(it.id.1), born));
        let inodes: HashSet<_> = self.present.values().flat_map(keys).collect();
        for (path, present) in &mut self.present {
            let tracked = &self.record.paths[path];
            if matches!(tracked.prior, Prior::Special(..)) && !present.was_at(tracked) {
                present.is_prior &= !inodes.contains(&(tracked.inode, tracked.born));
            }
        }
    }

    /// Returns whether the job has only appended to an object.
    fn is_log(&self, id: ObjectId) -> bool {
        let object = self.record.object(id);
        !object.has(Mark::Rewritten) && (object.has(Mark::Written) || !object.ranges.is_empty())
    }

    /// Returns whether the record, and not the checkpoint, restores the contents of an object.
    pub(super) fn needs_contents(&self, id: ObjectId) -> bool {
        let object = self.record.object(id);
        object.has(Mark::Written) && (!object.has(Mark::Open) || !object.chunks.is_empty())
    }

    fn decide(&mut self, writer: &dyn Fn(FileId) -> Option<u32>) {
        let (mut foreign, mut gone) = (BTreeSet::new(), BTreeSet::new());
        for (path, tracked) in &self.record.paths {
            let present = self.present.get(path);
            let is_prior = present.map_or(tracked.prior == Prior::Absent, |it| it.is_prior);
            let id = present.and_then(|it| it.object);
            let object = id.map(|id| self.record.object(id));
            let busy = || present.filter(|it| it.is(libc::S_IFREG)).and_then(|it| writer(it.id));

            let is_new = tracked.prior == Prior::Absent && object.is_some_and(|it| !it.is_old);
            let is_unlisted = object.is_some_and(|it| !it.has(Mark::Open));
            let log = id.filter(|id| is_unlisted && (is_prior || is_new) && self.is_log(*id));
            if let Some(id) = log.filter(|id| self.foreign.contains(id) || busy().is_some()) {
                self.shared.insert(path.clone(), id);
                continue;
            }
            let is_left = self.record.seal.as_ref().is_none_or(|it| it.contains_key(path));
            let action = match &tracked.prior {
                Prior::File(id) if is_prior => {
                    let is_due =
                        self.needs_contents(*id) || self.record.object(*id).has(Mark::Attributed);
                    is_due.then_some(Action::Repair)
                }
                _ if is_prior => {
                    present.filter(|it| !it.has_prior_attributes).map(|_| Action::Repair)
                }
                // The job has left nothing there, so the file is another program's, such as a lock.
                Prior::Absent if !is_left => None,
                Prior::Absent => Some(Action::Replace),
                _ if tracked.is_displaced => Some(Action::Replace),
                // Another program has removed or replaced the file, which is no longer the job's.
                _ => None,
            };
            let Some(action) = action else {
                if let (Prior::File(id), false) = (&tracked.prior, is_prior) {
                    let object = self.record.object(*id);
                    // An edited copy of a log has the job's lines too, but a rotation leaves none.
                    let is_copy = present.is_some_and(|it| it.stamp.size > 0);
                    let is_changed = object.has(Mark::Written) || object.has(Mark::Attributed);
                    let remains = object.has(Mark::Rewritten) || (is_changed && is_copy);
                    if remains && !object.has(Mark::Open) {
                        foreign.insert(path);
                    }
                }
                continue;
            };
            let loses_contents = match id.zip(object) {
                Some((id, object)) => !object.is_old || self.needs_contents(id),
                None => action == Action::Replace && present.is_some(),
            };
            let is_others = match (id, present) {
                (Some(id), _) => self.foreign.contains(&id),
                (None, Some(it)) => !it.is_intact || (it.is(libc::S_IFREG) && it.stamp.size > 0),
                (None, None) => false,
            };
            if loses_contents && is_others {
                foreign.insert(path);
            }
            if let Some(pid) = loses_contents.then(busy).flatten() {
                let text = format!("{} has {} open; end it first", describe(pid), path.display());
                self.conflicts.push(Conflict::Busy(text));
            }
            match tracked.prior {
                Prior::File(id) if !self.can_restore(id) => drop(gone.insert(path)),
                _ => drop(self.actions.insert(path.clone(), action)),
            }
        }
        let (mut foreign, mut gone): (BTreeSet<PathBuf>, BTreeSet<PathBuf>) =
            (foreign.into_iter().cloned().collect(), gone.into_iter().cloned().collect());
        self.spare_orphans(&mut foreign);
        self.check_directories(&mut foreign, &mut gone);
        foreign.extend(self.record.consumed.iter().cloned());
        if !foreign.is_empty() && self.completeness == Completeness::Sealed {
            let text = format!("another program has changed files of the job: {}", list(foreign));
            self.conflicts.push(Conflict::Changed(text));
        }
        if !gone.is_empty() {
            let spool = self.directory.file(&self.id, "data").read_link().ok();
            let text = match spool.filter(|it| !it.exists()) {
                Some(spool) => format!(
                    "the earlier state of {} was kept in {} on {}; restart the job there, or copy \
                     that file to this node",
                    list(gone),
                    spool.display(),
                    self.record.header.host
                ),
                None => format!("the earlier state of these files is gone: {}", list(gone)),
            };
            self.conflicts.push(Conflict::Changed(text));
        }
    }

    /// Reports the shared logs that the job reads, such as a list of finished tasks. They would keep
    /// lines about work that the restart undoes.
    fn check_logs(&mut self, writer: &dyn Fn(FileId) -> Option<u32>) {
        let misleads = |it: &Present| {
            let log =
                it.object.filter(|id| self.is_log(*id) && self.record.object(*id).is_read_back());
            log.is_some_and(|id| self.foreign.contains(&id) || writer(it.id).is_some())
        };
        let logs: Vec<_> = self.present.iter().filter(|it| misleads(it.1)).map(|it| it.0).collect();
        if !logs.is_empty() {
            self.conflicts.push(Conflict::Changed(format!(
                "the job would read its later lines in logs that it shares: {}",
                list(logs)
            )));
        }
    }

    /// Reports the files at which the undoing would fail halfway.
    fn check_flags(&mut self) {
        let replaced = self.actions.iter().filter(|it| *it.1 == Action::Replace);
        let parents = replaced.filter_map(|it| it.0.parent());
        let mut paths: BTreeSet<_> = self.actions.keys().map(|it| &**it).chain(parents).collect();
        paths.retain(|it| files::is_protected(it));
        if !paths.is_empty() {
            let text = "these files are immutable or append-only; clear that with chattr";
            self.conflicts.push(Conflict::Protected(format!("{text}: {}", list(paths))));
        }
    }

    /// Leaves each old file alone that has no other place to return to.
    fn spare_orphans(&mut self, foreign: &mut BTreeSet<PathBuf>) {
        let is_home = |path: &PathBuf| {
            self.actions.contains_key(path) || self.present.get(path).is_some_and(|it| it.is_prior)
        };
        let homes = self.record.paths.iter().filter(|it| is_home(it.0));
        let has_home: HashSet<_> = homes
            .filter_map(|it| if let Prior::File(id) = it.1.prior { Some(id) } else { None })
            .collect();
        for (path, present) in &self.present {
            let is_orphan = |id| self.record.object(id).is_old && !has_home.contains(&id);
            if present.object.is_some_and(is_orphan) && self.actions.remove(path).is_some() {
                foreign.insert(path.clone());
            }
        }
    }

    /// Keeps each directory that has files of others, and skips each file that has no directory.
    fn check_directories(&mut self, foreign: &mut BTreeSet<PathBuf>, gone: &mut BTreeSet<PathBuf>) {
        let replaced = self.actions.iter().filter(|it| *it.1 == Action::Replace);
        let replaced: Vec<PathBuf> = replaced.map(|it| it.0.clone()).collect();
        for path in replaced.iter().rev() {
            if !self.present.get(path).is_some_and(|it| it.is(libc::S_IFDIR)) {
                continue;
            }
            let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
            let Some(other) = entries.find(|it| !self.actions.contains_key(&it.path())) else {
                continue;
            };
            self.actions.remove(path);
            foreign.insert(other.path());
        }
        for path in replaced.iter().filter(|it| self.record.paths[*it].prior != Prior::Absent) {
            let parent = path.parent().unwrap_or(path);
            let has_parent = match self.actions.get(parent) {
                Some(_) => matches!(self.record.paths[parent].prior, Prior::Directory(_)),
                None => Node::at(parent).is_ok_and(|it| it.is_some_and(|it| it.metadata.is_dir())),
            };
            if !has_parent && self.actions.remove(path).is_some() {
                gone.insert(path.clone());
            }
        }
        let is_closed = |it: &Path| it.is_dir() && !files::may_access(it, Access::WRITE_OK);
        for path in replaced.iter().filter(|it| it.parent().is_some_and(is_closed)) {
            gone.extend(self.actions.remove(path).map(|_| path.clone()));
        }
    }

    /// Reports the changes that the record may lack.
    fn check_completeness(&mut self, manifest: &Manifest, checkpoint: &Path) {
        let is_written =
            |it: &&crate::manifest::File| matches!(it.role, Role::Output | Role::Mutable);
        let written = || manifest.files.iter().filter(is_written).map(|it| it.path.path());
        let recorded = self.record.paths.keys().map(PathBuf::as_path);
        let working = manifest.processes.iter().map(|it| it.directory.path());
        let directories = written().chain(recorded).filter_map(Path::parent).chain(working);
        let directories: BTreeSet<_> = directories.collect();
        let original = manifest.record.as_ref().map_or(checkpoint, |it| it.checkpoint.path());
        let (saved_at, period) = (manifest.clocks.realtime, Period::new(&self.record));
        let scan =
            |times| changed_files(directories.clone(), times, manifest, &[checkpoint, original]);
        let (cause, is_certain, mut changed) = match (self.completeness, &self.record.lost) {
            (Completeness::Running, Some(reason)) => {
                let text = format!("{reason}, and is still running; end it first");
                self.conflicts = vec![Conflict::Busy(text)];
                return;
            }
            (Completeness::Running, None) => {
                let files: BTreeSet<_> =
                    written().chain(self.actions.keys().map(|it| &**it)).collect();
                if !files.is_empty() {
                    let host = &self.record.header.host;
                    let text =
                        format!("the job is still running on {host}, and writes {}", list(files));
                    self.conflicts = vec![Conflict::Busy(text + "; end it first")];
                }
                return;
            }
            (Completeness::Missing, _) => (
                format!("{} is missing", self.directory.shown.display()),
                false,
                scan(saved_at..i64::MAX),
            ),
            (Completeness::Unsealed, Some(reason)) => {
                (format!("the record has ended early ({reason})"), true, scan(saved_at..i64::MAX))
            }
            (Completeness::Unsealed, None) => {
                let is_certain = self.record.has_changes || period.is_same_boot;
                let start = if is_certain { saved_at } else { period.recorded_until };
                let times = start..period.node_until;
                let mut changed = scan(times.clone());
                let emptied = directories.iter().filter(|it| has_changed_entries(it, &times));
                changed.extend(emptied.filter(|_| !is_certain).map(PathBuf::from));
                let cause = "the recorder was killed, or its node has failed or run out of space";
                (cause.into(), is_certain, changed)
            }
            _ => return,
        };
        // A power failure may also have lost a change.
        let recorded = self.record.paths.keys().filter(|path| written().all(|it| it != *path));
        changed.extend(recorded.chain(self.actions.keys()).cloned());
        changed.sort_unstable();
        changed.dedup();
        let text =
            format!("the job's changes since the checkpoint are not all known, because {cause}");
        match changed.is_empty() {
            true if is_certain => self.conflicts.push(Conflict::Changed(text)),
            true => {}
            false => {
                self.conflicts.push(Conflict::Changed(format!("{text}; check {}", list(changed))))
            }
        }
    }

    /// Returns a conflict if a checkpoint has no record, and newer files lie beside the file at
    /// `path`, which needs a rollback. They may belong to its newer state, as a journal does.
    pub(crate) fn check_beside(
        &self,
        manifest: &Manifest,
        checkpoint: &Path,
        path: &Path,
    ) -> Option<String> {
        let directory = path.parent().filter(|_| self.completeness == Completeness::Unrecorded)?;
        let times = manifest.clocks.realtime..i64::MAX;
        let mut newer = changed_files([directory].into(), times, manifest, &[checkpoint]);
        newer.retain(|it| fs::symlink_metadata(it).is_ok_and(|it| it.is_file() && it.len() > 0));
        (!newer.is_empty()).then(|| {
            let (path, newer) = (path.display(), list(newer));
            format!("the checkpoint has no record of changes, and newer files lie beside {path}: {newer}")
        })
    }
}
