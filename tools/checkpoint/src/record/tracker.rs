// SPDX-License-Identifier: GPL-2.0-only
//! Preserves what each change of the job would destroy.
//!
//! A request precedes its change, which may then fail. The tracker therefore stores states and not
//! operations: the first state of each path, and the old contents of each file.

mod comparers;
mod directories;
mod names;
mod space;
mod survey;

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{Access, AtFlags, CWD};

use super::entry::{CHUNK, Entry, Left, Mark, ObjectId, Prior};
use super::files::{self, Node};
use super::kernel::Watches;
use super::log::Log;
use super::messages::has_output;
use super::replay::Replay;
use super::{OpenFile, Owed};
use crate::error::{Context, Result, refuse};
use crate::proc::FileId;
use directories::Directories;
use names::Names;
use pure::wire::Flags;
use pure::wire::recorder::{APPEND, WatchFlag};
use space::{MAX_LOG, Space};

/// The size up to which a file is preserved at once, and is hashed for the seal.
const SMALL_FILE: u64 = 16 << 20;
/// The number of bytes after which the seal hashes no further file.
const MAX_HASHED: u64 = 256 << 20;
/// The maximum number of paths in a record.
const MAX_PATHS: u64 = 200_000;
/// The time by which the clock of a file system may lag.
const CLOCK_ERROR: Duration = Duration::from_secs(2);

/// A file whose last name the job is about to remove. Its inode number may then be used again.
struct Doomed {
    id: FileId,
    path: PathBuf,
    thread: u32,
    /// Its [`Node::version`] at the end of its watch, unless it is watched.
    unwatched: Option<(u64, i64)>,
}

/// See the module documentation.
pub(super) struct Tracker<'a> {
    pub(super) log: Log,
    watches: &'a dyn Watches,
    /// The objects by their inodes, each with its time of birth.
    objects: HashMap<FileId, (ObjectId, Option<SystemTime>)>,
    /// The objects whose contents the checkpoint has.
    copied: HashSet<ObjectId>,
    /// The objects that the job has open as logs. Each of its writes to those has a notice.
    logs: HashSet<ObjectId>,
    /// The paths of the logs that have lines of an abandoned run.
    stale: HashMap<ObjectId, PathBuf>,
    /// Whether the files that the job had open at the save have all been added.
    pub(super) is_started: bool,
    /// The objects that had several names when they were first seen.
    aliased: HashSet<ObjectId>,
    /// The changed objects that have lost a name and keep another, which the record may not have.
    stranded: HashMap<ObjectId, PathBuf>,
    replays: HashMap<ObjectId, Replay>,
    doomed: Vec<Doomed>,
    names: Names,
    directories: Directories,
    /// The files and directories that the job had open or worked in when the record began.
    held: HashMap<FileId, PathBuf>,
    /// The directory of the record itself.
    own: Option<PathBuf>,
    space: Space,
    begin: SystemTime,
    /// The thread that has made the current request.
    thread: u32,
}

impl<'a> Tracker<'a> {
    pub(super) fn new(log: Log, watches: &'a dyn Watches) -> Self {
        let own = Node::behind(&log.directory.path()).ok().and_then(|it| it.path());
        let space = Space::new(&log.directory.path());
        let (objects, copied, logs, aliased, replays, doomed, names) = Default::default();
        Self {
            log,
            watches,
            objects,
            copied,
            logs,
            stale: HashMap::new(),
            is_started: false,
            aliased,
            stranded: HashMap::new(),
            replays,
            doomed,
            names,
            directories: Directories::default(),
            held: HashMap::new(),
            own,
            space,
            begin: SystemTime::now(),
            thread: 0,
        }
    }

    /// Adds a file that the job has open for writing.
    pub(super) fn add_open(&mut self, file: &OpenFile) -> Result<()> {
        let Some((node, id)) = self.add_known(file.path.path())? else { return Ok(()) };
        self.mark(id, Mark::Open)?;
        if file.is_shared || file.expected.is_some_and(|it| it != node.version() && !file.is_mapped)
        {
            self.mark(id, Mark::Foreign)?;
        }
        if file.is_mapped {
            self.mark(id, Mark::Written)?;
            self.mark(id, Mark::Rewritten)?;
        }
        self.copied.extend(file.is_copied.then_some(id));
        self.logs.extend(file.is_log.then_some(id));
        self.log.hold()?;
        self.watch(&node, id)
    }

    /// Adds a file or a directory that the checkpoint refers to by its name.
    pub(super) fn add_held(&mut self, path: &Path) {
        self.held.extend(Node::at(path).ok().flatten().map(|it| (it.id(), path.into())));
    }

    /// Adds a shared log that has output which the job will repeat.
    pub(super) fn add_owed(&mut self, owed: &Owed) -> Result<()> {
        let Some((node, id)) = self.add_known(owed.path.path())? else { return Ok(()) };
        self.mark(id, Mark::Foreign)?;
        self.mark(id, Mark::Appended)?;
        owed.ranges.iter().try_for_each(|range| self.log.append(Entry::Owed(id, *range)))?;
        self.stale.insert(id, owed.path.path().into());
        if let Ok(file) = File::open(node.link()) {
            self.replays.insert(id, Replay::read(&file, &owed.ranges)?);
        }
        self.logs.insert(id);
        self.watch(&node, id)
    }

    fn add_known(&mut self, path: &Path) -> Result<Option<(Node, ObjectId)>> {
        let path = fs::canonicalize(path).unwrap_or(path.into());
        let node = self.visit(&path)?;
        Ok(node.and_then(|node| self.object_of(&node).map(|id| (node, id))))
    }

    pub(super) fn mark(&mut self, id: ObjectId, mark: Mark) -> Result<()> {
        if self.log.record.object(id).has(mark) {
            return Ok(());
        }
        self.log.append(Entry::Mark(id, mark))
    }

    fn object_of(&self, node: &Node) -> Option<ObjectId> {
        let found = self.objects.get(&node.id()).filter(|_| node.metadata.is_file());
        found.filter(|it| node.was_born(it.1)).map(|it| it.0)
    }

    fn add_object(&mut self, node: &Node) -> Result<ObjectId> {
        let id = self.log.record.next_id();
        let (inode, size) = (node.metadata.ino(), node.metadata.len());
        self.log.append(Entry::Object { inode, size, attributes: node.attributes() })?;
        self.objects.insert(node.id(), (id, node.metadata.created().ok()));
        self.aliased.extend((node.metadata.nlink() > 1).then_some(id));
        self.watch(node, id)?;
        // A new mapping of the job would have had a request first.
        if self.is_started && self.watches.is_mapped(&node.handle) {
            self.mark(id, Mark::Foreign)?;
        }
        Ok(id)
    }

    /// Returns whether the job only extends an object.
    pub(super) fn is_log(&self, id: ObjectId) -> bool {
        self.logs.contains(&id) && !self.log.record.object(id).has(Mark::Rewritten)
    }

    /// Tells the kernel which changes of an object need a request.
    fn watch(&self, node: &Node, id: ObjectId) -> Result<()> {
        let object = self.log.record.object(id);
        let is_log = self.is_log(id);
        let limit = match () {
            _ if !object.has(Mark::Written) => u64::MAX,
            _ if is_log => object.size,
            _ if !object.is_old || self.copied.contains(&id) || object.is_whole() => 0,
            _ => object.size,
        };
        let is_older = node.metadata.created().is_ok_and(|it| it + CLOCK_ERROR < self.begin);
        let flags = WatchFlag::Track.only_if(is_log)
            | WatchFlag::Old.only_if(is_older)
            | WatchFlag::Replay.only_if(self.replays.contains_key(&id));
        match self.watches.watch(&node.handle, id, flags, limit) {
            // The job can rename or remove such a file, but not change it.
            Err(error) if error.is(libc::EACCES) => Ok(()),
            watched => watched,
        }
    }

    /// Records the state of a path, unless the job has changed it before. Returns its file.
    fn visit(&mut self, path: &Path) -> Result<Option<Node>> {
        self.reserve(0)?;
        let (node, is_first) = (Node::at(path)?, !self.log.record.paths.contains_key(path));
        let prior = match &node {
            Some(node) if node.metadata.is_file() => {
                let known = self.object_of(node);
                let id = known.map_or_else(|| self.add_object(node), Ok)?;
                // Another program has put its file where the job's was, or has moved the job's.
                let is_foreign = match known {
                    None => !is_first && node.metadata.len() > 0,
                    Some(id) => is_first && !self.log.record.object(id).is_old,
                };
                if is_foreign {
                    self.mark(id, Mark::Foreign)?;
                }
                Prior::File(id)
            }
            _ if !is_first => return Ok(node),
            Some(node) if node.metadata.is_dir() => Prior::Directory(node.attributes()),
            Some(node) if node.metadata.is_symlink() => Prior::Link(fs::read_link(path)?.into()),
            Some(node) => Prior::Special(node.metadata.mode(), node.metadata.rdev()),
            None => Prior::Absent,
        };
        if is_first {
            self.log.append(Entry::Path(path.to_path_buf().into(), prior))?;
            self.note_parent(path)?;
            if let Some(node) = node.as_ref().filter(|it| !it.metadata.is_file()) {
                self.describe(path, node)?;
            }
        }
        Ok(node)
    }

    /// Records the identity and the attributes of a prior file that is not a regular one.
    fn describe(&mut self, path: &Path, node: &Node) -> Result<()> {
        let (name, metadata) = (|| path.to_path_buf().into(), &node.metadata);
        self.log.append(Entry::Inode(name(), metadata.ino()))?;
        if let Some(time) = node.lasting_birth().filter(|it| *it >= SystemTime::UNIX_EPOCH) {
            self.log.append(Entry::Born(name(), time))?;
        }
        if !metadata.is_dir() {
            self.log.append(Entry::Attributes(name(), node.attributes()))?;
        }
        self.names.links.extend(metadata.is_symlink().then(|| node.identity()));
        Ok(())
    }

    /// Stores the old contents of a range of an object.
    fn preserve(&mut self, node: &Node, id: ObjectId, [start, end]: [u64; 2]) -> Result<()> {
        let object = self.log.record.object(id);
        let size = object.size;
        if !object.is_old || start >= size {
            return Ok(());
        }
        let (start, end) = if size <= SMALL_FILE { (0, size) } else { (start, end.min(size)) };
        let indices =
            (start / CHUNK..end.div_ceil(CHUNK)).filter(|it| !object.chunks.contains_key(it));
        let indices: Vec<u64> = indices.take((MAX_LOG / 16) as usize).collect();
        if indices.is_empty() {
            return Ok(());
        }
        let name = || fs::read_link(node.link()).unwrap_or_default();
        let about = |error: crate::Error| Err(error).about(name().display());
        if self.watches.is_leased(&node.handle) {
            refuse!("{} has a lease", name().display());
        }
        let file = File::open(node.link()).or_else(|error| about(error.into()))?;
        self.reserve((indices.len() as u64 * CHUNK).min(size).min(node.metadata.blocks() * 512))?;
        let mut buffer = vec![0; size.min(CHUNK) as usize];
        for index in indices {
            let length = (size - index * CHUNK).min(CHUNK) as usize;
            let length = files::read_up_to(&file, index * CHUNK, &mut buffer[..length])?;
            self.log.store(id, index, &buffer[..length])?;
            self.reserve(0)?;
        }
        Ok(())
    }

    /// Keeps a regular file that is about to lose a name.
    fn keep(&mut self, node: &Node, path: &Path) -> Result<()> {
        let Some(id) = self.object_of(node) else { return Ok(()) };
        if self.log.record.object(id).has(Mark::Foreign) {
            self.log.append(Entry::Consumed(path.to_path_buf().into()))?;
        }
        if self.log.record.new_logs.contains_key(&id) {
            // Its absence is then no sign of a rotation.
            self.mark(id, Mark::Rewritten)?;
        }
        let (object, is_last) = (self.log.record.object(id), node.metadata.nlink() == 1);
        if object.has(Mark::Linked) {
            return Ok(());
        }
        // A link is visible in a file that has another name, or that the job continues to use.
        let is_in_use = object.has(Mark::Open) || object.has(Mark::Written);
        let is_readable = || rustix::fs::access(node.link(), Access::READ_OK).is_ok();
        let wants_link = object.is_old
            && match is_last {
                // The users of a lock file may test whether it still has a name.
                true if object.size == 0 && !is_in_use && !object.is_placeholder() => {
                    self.is_archiving()
                }
                // Programs such as SQLite, mv and tar compare inode numbers.
                true if !self.watches.has_writer(&node.handle)
                    && !self.watches.is_locked(&node.handle) =>
                {
                    !is_in_use || self.held.contains_key(&node.id())
                }
                true => !is_in_use && (object.size > SMALL_FILE || !is_readable()),
                // The job's changes remain under a name that the record may not have.
                false => self.aliased.contains(&id) && (is_in_use || object.has(Mark::Attributed)),
            };
        let is_changed = object.has(Mark::Written) || object.has(Mark::Attributed);
        let is_linked = wants_link && self.link(node, id)?;
        self.stranded.remove(&id);
        if wants_link && is_changed && !is_linked && !is_last {
            self.stranded.insert(id, path.into());
        }
        if !is_linked {
            self.preserve(node, id, [0, u64::MAX])?;
            if is_last && self.is_compared(node) {
                self.mark(id, Mark::Compared)?;
            }
        }
        if is_last {
            let is_unwatched =
                !is_linked && self.watches.watch(&node.handle, 0, Flags::none(), 0).is_ok();
            let (thread, unwatched) = (self.thread, is_unwatched.then(|| node.version()));
            self.doomed.push(Doomed { id: node.id(), path: path.into(), thread, unwatched });
        }
        Ok(())
    }

    /// Gives an object a name in the record. Returns false if its file system does not allow that.
    fn link(&mut self, node: &Node, id: ObjectId) -> Result<bool> {
        if self.log.record.object(id).has(Mark::Linked) {
            return Ok(true);
        }
        let (link, size) =
            (self.log.directory.file(&self.log.id, id), node.metadata.blocks() * 512);
        if !self.may_link(size, self.may_be_compared(node, id))
            || rustix::fs::linkat(CWD, node.link(), CWD, link, AtFlags::SYMLINK_FOLLOW).is_err()
        {
            return Ok(false);
        }
        self.reserve_link(size)?;
        self.mark(id, Mark::Linked).map(|()| true)
    }

    /// Begins a request of `thread`, whose previous change is therefore over. `None` stands for all
    /// threads. Forgets the files that have been deleted.
    pub(super) fn settle(&mut self, thread: Option<u32>) -> Result<()> {
        self.thread = thread.unwrap_or(0);
        self.unblock();
        self.inspect_created();
        for doomed in std::mem::take(&mut self.doomed) {
            let Some(&(id, _)) = self.objects.get(&doomed.id) else { continue };
            let is_linked = self.log.record.object(id).has(Mark::Linked);
            let node = Node::at(&doomed.path)?.filter(|node| self.object_of(node) == Some(id));
            // The job's own write would have had a request.
            if node.as_ref().zip(doomed.unwatched).is_some_and(|(it, old)| it.version() != old) {
                self.mark(id, Mark::Foreign)?;
            }
            match node {
                None if is_linked => {}
                None => drop(self.objects.remove(&doomed.id)),
                Some(_) if thread.is_some_and(|it| it != doomed.thread) => self.doomed.push(doomed),
                Some(node) => {
                    if is_linked {
                        self.log.append(Entry::Mark(id, Mark::Unlinked))?;
                        let _ = fs::remove_file(self.log.directory.file(&self.log.id, id));
                    }
                    self.watch(&node, id)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the object of a regular file that the job has open, unless it needs none.
    fn identify(&mut self, node: &Node) -> Result<Option<ObjectId>> {
        let known = self.object_of(node);
        self.doomed.iter_mut().filter(|it| it.id == node.id()).for_each(|it| it.unwatched = None);
        // The record may lack the name by which the job reaches a file that has several.
        if known.is_some_and(|id| !self.aliased.contains(&id)) {
            return Ok(known);
        }
        match node.path() {
            Some(path) if self.is_own(&path) => Ok(None),
            Some(path) => {
                self.visit(&self.directories.recorded_name(path)).map(|_| self.object_of(node))
            }
            None if known.is_some_and(|id| !self.log.record.object(id).is_old) => Ok(known),
            // The job has removed its name for a file that has others.
            None if known.map(|id| self.link(node, id)).transpose()? == Some(true) => Ok(known),
            // The job may link a temporary file into a directory.
            None if node.is_deleted()? => known.map_or_else(|| self.add_object(node), Ok).map(Some),
            None => refuse!("{} is out of its reach", fs::read_link(node.link())?.display()),
        }
    }

    /// Handles a change of the attributes of a file, or a new link to it.
    pub(super) fn set_attributes(&mut self, node: &Node) -> Result<()> {
        if !node.metadata.is_file() {
            let path = node.path().filter(|it| !self.is_own(it));
            let path = path.map(|it| self.directories.recorded_name(it));
            return path.map_or(Ok(()), |path| self.visit(&path).map(drop));
        }
        match self.identify(node)? {
            Some(id) if self.log.record.object(id).is_old => self.mark(id, Mark::Attributed),
            _ => Ok(()),
        }
    }

    /// Handles a change of a range of a regular file. `rewrites` is false for a plain write.
    pub(super) fn write(&mut self, node: &Node, range: [u64; 2], rewrites: bool) -> Result<()> {
        let Some(id) = self.identify(node)? else { return Ok(()) };
        let object = self.log.record.object(id);
        let size = object.size;
        let is_shareable =
            || object.is_old || node.path().is_some_and(|it| self.names.appendable.contains(&it));
        if !rewrites && range[0] == APPEND && !object.has(Mark::Written) && is_shareable() {
            if let Some(path) = (!object.is_old).then(|| node.path()).flatten() {
                self.log.append(Entry::NewLog(id, self.directories.recorded_name(path).into()))?;
            }
            self.logs.insert(id);
            self.mark(id, Mark::Appended)?;
        }
        if rewrites || range[0] < size || !self.logs.contains(&id) {
            self.mark(id, Mark::Rewritten)?;
        }
        if rewrites {
            // The log may lose the output that the job would skip.
            self.end_replay(node, id)?;
        }
        self.mark(id, Mark::Written)?;
        if !self.copied.contains(&id) {
            self.preserve(node, id, range)?;
        }
        self.watch(node, id)
    }

    /// Returns the output of an abandoned run in a shared log that a write of `range`, which begins
    /// with `head`, repeats.
    pub(super) fn repeats(
        &mut self,
        node: &Node,
        head: &[u8],
        range: [u64; 2],
    ) -> Result<Option<[u64; 2]>> {
        let Some(id) = self.object_of(node) else { return Ok(None) };
        let Some(replay) = self.replays.get_mut(&id) else { return Ok(None) };
        let repeated = replay.take(head, (range[1] - range[0]) as usize);
        let is_over = replay.is_over();
        let skipped = replay.skipped_beginning(self.thread, repeated.map(|_| head));
        if !skipped.is_empty() && range[0] == APPEND {
            // The line differs from the earlier one after all, and needs its beginning.
            let _ = File::options().append(true).open(node.link()).map(|mut it| it.write(&skipped));
        }
        repeated.map_or(Ok(()), |range| self.log.append(Entry::Repeated(id, range)))?;
        if is_over {
            self.end_replay(node, id)?;
            self.watch(node, id)?;
        }
        Ok(repeated)
    }

    fn end_replay(&mut self, node: &Node, id: ObjectId) -> Result<()> {
        self.replays.remove(&id);
        let owed = self.log.record.object(id).owed_ranges();
        if has_output(&node.link(), &owed) {
            self.mark(id, Mark::Unrepeated)?;
        }
        owed.into_iter().try_for_each(|range| self.log.append(Entry::Repeated(id, range)))
    }

    /// Notes that the job has looked up or read a log, which may have lines of an abandoned run.
    pub(super) fn note_lookup(&mut self, id: ObjectId) -> Result<()> {
        let owed = self.log.record.object(id).owed_ranges();
        match self.stale.get(&id).is_some_and(|path| has_output(path, &owed)) {
            true => self.mark(id, Mark::LookedUp),
            false => Ok(()),
        }
    }

    /// Notes a range that the job has written to a log.
    pub(super) fn wrote(&mut self, id: ObjectId, range: [u64; 2]) -> Result<()> {
        self.reserve(0)?;
        self.log.append(Entry::Wrote(id, range))
    }

    /// Notes that another program has changed an object.
    pub(super) fn note_foreign(&mut self, id: ObjectId) -> Result<()> {
        self.log.append(Entry::Mark(id, Mark::Foreign))?;
        self.log.sync()
    }

    /// Returns the entry with the state in which the job, which has ended, has left its paths.
    pub(super) fn final_state(&mut self) -> Result<Entry> {
        self.settle(None)?;
        let paths = self.final_paths()?;
        seal(paths, |_, node| self.object_of(node))
    }

    /// Completes the record with its [`Self::final_state`].
    pub(super) fn seal(&mut self, state: Entry) -> Result<()> {
        self.log.sync_data()?;
        self.log.append(state)?;
        self.log.sync()
    }
}

/// Returns the entry with the current state of `paths`.
pub(super) fn seal(
    paths: Vec<PathBuf>,
    object_of: impl Fn(&Path, &Node) -> Option<ObjectId>,
) -> Result<Entry> {
    let (mut left, mut hashed) = (Vec::new(), 0);
    for path in paths {
        let Some(node) = Node::at(&path)? else { continue };
        let (kind, size) = (node.metadata.file_type(), node.metadata.len());
        let state = if kind.is_file() {
            let with_hash = size <= SMALL_FILE && hashed < MAX_HASHED;
            hashed += u64::from(with_hash) * size;
            Left::File(object_of(&path, &node), node.stamp(with_hash))
        } else if kind.is_symlink() {
            Left::Link(fs::read_link(&path)?.into())
        } else if kind.is_dir() {
            Left::Directory
        } else {
            Left::Special
        };
        left.push((path.into(), state));
    }
    Ok(Entry::Sealed(left))
}
