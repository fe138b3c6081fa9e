// SPDX-License-Identifier: GPL-2.0-only
//! The format of a record's log, version 1: one [`Entry`] a line, as JSON.
//!
//! Every later release must read this format.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::manifest::{Backlog, Bytes, Name};

/// The version of the format that this release writes.
pub(super) const FORMAT: u32 = 1;
/// The size of the pieces in which the contents of a file are preserved.
pub(super) const CHUNK: u64 = 1 << 20;

/// The number of a regular file in a record, from 1 on. It stays the same when the file is renamed.
pub(super) type ObjectId = u32;

/// The first entry.
#[derive(Serialize, Deserialize, Default, Clone, Debug)]
pub(super) struct Header {
    pub(super) format: u32,
    /// The name and the boot id of the home node.
    pub(super) host: String,
    pub(super) boot: String,
    /// The process ids of the recorder, and of the `mosrestore` that has restarted the job or 0.
    pub(super) recorder: u32,
    pub(super) restarter: u32,
}

/// The attributes of a file.
#[derive(Serialize, Deserialize, Default, Clone, Debug, PartialEq, Eq)]
pub(super) struct Attributes {
    /// The type and the permissions.
    pub(super) mode: u32,
    pub(super) user: u32,
    pub(super) group: u32,
    /// The modification time in nanoseconds.
    pub(super) modified: i64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) extended: Vec<(Name, Bytes)>,
}

/// The file at a path before the job first changed that path.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum Prior {
    Absent,
    File(ObjectId),
    Directory(Attributes),
    /// A symbolic link with this target.
    Link(Name),
    /// A FIFO, a socket or a device, with its mode and its device number.
    Special(u32, u64),
}

/// The state of a regular file, by which a later change is recognized. Times are in nanoseconds.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) size: u64,
    pub(super) modified: i64,
    pub(super) changed: i64,
    /// XXH64 of the contents of a small file.
    pub(super) hash: Option<u64>,
}

/// The file that the job has left at a path.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum Left {
    /// A regular file, with its number if the job has written or moved it.
    File(Option<ObjectId>, Stamp),
    Directory,
    Link(Name),
    Special,
}

/// A fact about an object.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum Mark {
    /// The checkpoint lists it as a file that the job writes.
    Open,
    /// The job has changed its contents.
    Written,
    /// The job has written it with `O_APPEND`, or it has lines of an abandoned run.
    Appended,
    /// The job has done more than extend it.
    Rewritten,
    /// The job has changed its attributes.
    Attributed,
    /// Another program has changed its contents.
    Foreign,
    /// The record has a hard link to it.
    Linked,
    /// The record no longer has that link.
    Unlinked,
    /// It is a log that the job has read, or has found to be missing or empty.
    Read,
    /// The job has looked it up or read it before repeating the lines of an abandoned run.
    LookedUp,
    /// The recorder no longer expects the job to repeat such lines.
    Unrepeated,
    /// The program that has deleted it would not accept a copy.
    Compared,
}

/// A preserved piece of a file, which begins at a multiple of [`CHUNK`].
#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
pub(super) struct Chunk {
    pub(super) length: u32,
    /// Its offset in the data file and its XXH64, unless all its bytes are zero.
    pub(super) stored: Option<(u64, u64)>,
}

/// A line of the log. A range is a start and an end.
#[derive(Serialize, Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
pub(super) enum Entry {
    Begin(Header),
    /// The next object, as the recorder first saw it.
    Object {
        inode: u64,
        size: u64,
        attributes: Attributes,
    },
    Mark(ObjectId, Mark),
    /// The first change of a path.
    Path(Name, Prior),
    /// The inode number of the prior file of a path, which is not a regular file.
    Inode(Name, u64),
    /// Its time of birth, which tells it from a later file with that number.
    Born(Name, SystemTime),
    /// Its attributes, if it is not a directory either.
    Attributes(Name, Attributes),
    /// The job removes or replaces the file at a path.
    Displaced(Name),
    /// The job has removed another program's work at a path, or the reverse.
    Consumed(Name),
    /// The piece of an object with this index.
    Chunk(ObjectId, u64, Chunk),
    /// The job has written a range of a log.
    Wrote(ObjectId, [u64; 2]),
    /// An abandoned run has written a range of a log.
    Owed(ObjectId, [u64; 2]),
    /// The job has repeated a part of such a range.
    Repeated(ObjectId, [u64; 2]),
    /// The state of the shared logs when the record began. `mosrestore` awaits such a record.
    Backlog(Backlog),
    /// The recorder was running at this time, in nanoseconds since 1970.
    Alive(i64),
    /// The recorder confirms that the job is running.
    Running,
    /// The recorder has given up, for this reason.
    Lost(String),
    /// The job has ended.
    Ended,
    /// The state of each recorded path that exists.
    Sealed(Vec<(Name, Left)>),
    /// The job has created this file by appending to this path.
    NewLog(ObjectId, Name),
    /// A restart has begun to undo the changes.
    Undoing,
    /// It has undone them. Only these paths still count, and a new seal follows.
    Undone(Vec<(Name, ObjectId)>),
}

/// A regular file.
#[derive(Default)]
pub(super) struct Object {
    pub(super) inode: u64,
    /// The size before the job's changes.
    pub(super) size: u64,
    pub(super) attributes: Attributes,
    /// A path had this file before the job's changes.
    pub(super) is_old: bool,
    marks: u16,
    pub(super) chunks: BTreeMap<u64, Chunk>,
    /// The ranges of a log that this or an abandoned run has written.
    pub(super) ranges: Vec<[u64; 2]>,
    /// The starts and ends of those that the job has yet to repeat.
    pub(super) owed: BTreeMap<u64, u64>,
}

impl Object {
    pub(super) fn has(&self, mark: Mark) -> bool {
        self.marks >> mark as u8 & 1 != 0
    }

    /// Returns whether this is a log in which a restarted job would read its later output.
    pub(super) fn is_read_back(&self) -> bool {
        self.has(Mark::Read) && !self.ranges.is_empty()
    }

    /// Returns whether the file was missing or empty before the job's changes.
    pub(super) fn was_empty(&self) -> bool {
        !self.is_old || self.size == 0
    }

    /// Returns whether only the inode can matter. With such a file, tar(1) reserves the name of a link.
    pub(super) fn is_placeholder(&self) -> bool {
        self.size == 0 && self.attributes.mode & 0o777 == 0
    }

    /// Returns whether the record has all the old contents.
    pub(super) fn is_whole(&self) -> bool {
        self.chunks.len() as u64 >= self.size.div_ceil(CHUNK)
    }

    pub(super) fn owed_ranges(&self) -> Vec<[u64; 2]> {
        self.owed.iter().map(|(start, end)| [*start, *end]).collect()
    }

    fn add_range(&mut self, [start, end]: [u64; 2]) {
        match self.ranges.last_mut() {
            Some(last) if last[1] == start => last[1] = end,
            _ => self.ranges.push([start, end]),
        }
    }

    fn remove_owed(&mut self, [start, end]: [u64; 2]) {
        let Some((&first, &last)) = self.owed.range(..=start).next_back() else { return };
        self.owed.remove(&first);
        self.owed
            .extend([(first, start.min(last)), (end, last)].into_iter().filter(|it| it.0 < it.1));
    }
}

/// A path that the job has changed, or has open for writing.
pub(super) struct Tracked {
    pub(super) prior: Prior,
    pub(super) is_displaced: bool,
    /// The number, the time of birth and the attributes of a prior file that is not a regular one.
    pub(super) inode: Option<u64>,
    pub(super) born: Option<SystemTime>,
    pub(super) attributes: Option<Attributes>,
}

impl From<Prior> for Tracked {
    fn from(prior: Prior) -> Self {
        let attributes = if let Prior::Directory(it) = &prior { Some(it.clone()) } else { None };
        Self { prior, is_displaced: false, inode: None, born: None, attributes }
    }
}

/// The sum of the entries of a log.
#[derive(Default)]
pub(super) struct Record {
    pub(super) header: Header,
    objects: Vec<Object>,
    pub(super) paths: BTreeMap<PathBuf, Tracked>,
    /// The paths of [`Entry::Consumed`].
    pub(super) consumed: BTreeSet<PathBuf>,
    /// The paths of [`Entry::NewLog`].
    pub(super) new_logs: BTreeMap<ObjectId, PathBuf>,
    pub(super) backlog: Option<Backlog>,
    /// The job has made a change that the checkpoint alone cannot undo.
    pub(super) has_changes: bool,
    pub(super) alive: i64,
    /// The size of the valid lines that have been read, in bytes.
    pub(super) length: u64,
    /// The number of [`Entry::Running`].
    pub(super) confirmations: usize,
    pub(super) lost: Option<String>,
    pub(super) has_ended: bool,
    pub(super) seal: Option<BTreeMap<PathBuf, Left>>,
}

impl Record {
    /// Returns an object whose number [`Self::apply`] has accepted.
    pub(super) fn object(&self, id: ObjectId) -> &Object {
        &self.objects[id as usize - 1]
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = (ObjectId, &Object)> {
        (1..).zip(&self.objects)
    }

    pub(super) fn next_id(&self) -> ObjectId {
        self.objects.len() as ObjectId + 1
    }

    fn object_mut(&mut self, id: ObjectId) -> Option<&mut Object> {
        self.objects.get_mut((id as usize).checked_sub(1)?)
    }

    /// Returns whether the job has changed no file at all.
    pub(super) fn is_empty(&self) -> bool {
        let is_unchanged = |it: &Object| !it.has(Mark::Written) && it.ranges.is_empty();
        !self.has_changes && self.objects.iter().all(is_unchanged)
    }

    /// Adds an entry, and passes each path through `place`. Returns `None` if the entry is invalid.
    pub(super) fn apply(&mut self, entry: Entry, place: impl Fn(&Name) -> PathBuf) -> Option<()> {
        let place = |name: &Name| Some(place(name)).filter(|it| it.is_absolute());
        let valid = |range: [u64; 2]| Some(range).filter(|it| it[0] < it[1]);
        match entry {
            Entry::Begin(header) => self.header = header,
            Entry::Object { inode, size, attributes } => {
                self.objects.push(Object { inode, size, attributes, ..Object::default() })
            }
            Entry::Mark(id, Mark::Unlinked) => {
                self.object_mut(id)?.marks &= !(1 << Mark::Linked as u8)
            }
            Entry::Mark(id, mark) => {
                self.object_mut(id)?.marks |= 1 << mark as u8;
                self.has_changes |= mark == Mark::Attributed
                    || (mark == Mark::Written && !self.object(id).has(Mark::Open));
            }
            Entry::Path(path, prior) => {
                match prior {
                    Prior::File(id) => self.object_mut(id)?.is_old = true,
                    _ => self.has_changes = true,
                }
                self.paths.insert(place(&path)?, prior.into());
            }
            Entry::Inode(path, inode) => self.paths.get_mut(&place(&path)?)?.inode = Some(inode),
            Entry::Born(path, time) => self.paths.get_mut(&place(&path)?)?.born = Some(time),
            Entry::Attributes(path, attributes) => {
                self.paths.get_mut(&place(&path)?)?.attributes = Some(attributes)
            }
            Entry::Displaced(path) => {
                self.paths.get_mut(&place(&path)?)?.is_displaced = true;
                self.has_changes = true;
            }
            Entry::Consumed(path) => drop(self.consumed.insert(place(&path)?)),
            Entry::Chunk(id, index, chunk) => {
                let object = self.object_mut(id)?;
                let fits = index < object.size.div_ceil(CHUNK) && u64::from(chunk.length) <= CHUNK;
                object.chunks.insert(index, fits.then_some(chunk)?);
                self.has_changes = true;
            }
            Entry::Wrote(id, range) => self.object_mut(id)?.add_range(valid(range)?),
            Entry::Owed(id, range) => {
                let object = self.object_mut(id)?;
                object.add_range(valid(range)?);
                object.owed.insert(range[0], range[1]);
            }
            Entry::Repeated(id, range) => self.object_mut(id)?.remove_owed(valid(range)?),
            Entry::NewLog(id, path) => {
                self.object_mut(id)?;
                self.new_logs.insert(id, place(&path)?);
            }
            Entry::Backlog(backlog) => self.backlog = Some(backlog),
            Entry::Alive(time) => self.alive = time,
            Entry::Running => self.confirmations += 1,
            Entry::Lost(reason) => self.lost = Some(reason),
            Entry::Ended => self.has_ended = true,
            Entry::Sealed(paths) => {
                let mut seal = BTreeMap::new();
                for (path, left) in paths {
                    if let Left::File(Some(id), _) = left {
                        self.object_mut(id)?;
                    }
                    seal.insert(place(&path)?, left);
                }
                self.seal = Some(seal);
            }
            Entry::Undoing => {
                (self.seal, self.lost) = (None, Some("a restart was interrupted".into()))
            }
            Entry::Undone(paths) => {
                (self.paths, self.lost, self.has_changes) = (BTreeMap::new(), None, false);
                self.consumed.clear();
                self.new_logs.clear();
                for object in &mut self.objects {
                    object.chunks.clear();
                    object.marks &= !(1 << Mark::Attributed as u8 | 1 << Mark::Linked as u8);
                }
                for (path, id) in paths {
                    self.object_mut(id)?.is_old = true;
                    self.paths.insert(place(&path)?, Prior::File(id).into());
                }
            }
        }
        Some(())
    }
}

#[cfg(test)]
impl Record {
    /// Parses a valid log.
    pub(super) fn sample(log: &str) -> Self {
        let mut record = Self::default();
        for line in log.lines() {
            record.apply(serde_json::from_str(line).unwrap(), |it| it.path().into()).unwrap();
        }
        record
    }
}
