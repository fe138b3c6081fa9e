// SPDX-License-Identifier: GPL-2.0-only
//! Checks that the lines of an abandoned run in a shared log have not misled the restarted job.
//!
//! The job may conclude from the log's size or times that undone work is done. A job that may have
//! examined a log must therefore repeat all its lines there.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use rustix::fs::MemfdFlags;
use xxhash_rust::xxh64::xxh64;

use super::completeness::{Completeness, read_log};
use super::entry::{Mark, Prior, Record};
use super::log::boot_id;
use super::review::list;
use super::{Owed, RecordDirectory, Start};
use crate::manifest::{Backlog, Name, PendingLines};
use crate::proc;

/// The beginning of a message of the supervisor, which counts as the job's output.
const MESSAGE: &[u8] = b"mosrun: ";
/// The name of the memfd of [`StaleLogs`].
const MEMFD: &str = "openmosix-backlog";

/// Returns whether `ranges` of a log have more than messages of the supervisor.
pub(super) fn has_output(log: &Path, ranges: &[[u64; 2]]) -> bool {
    let is_messages = |[start, end]: [u64; 2]| -> std::io::Result<bool> {
        let mut file = File::open(log)?;
        file.seek(SeekFrom::Start(start))?;
        let (mut reader, mut length) = (BufReader::new(file.take(end - start)), 0);
        let mut head = [0; MESSAGE.len()];
        while reader.read_exact(&mut head).is_ok() && head == MESSAGE {
            length += head.len() + reader.skip_until(b'\n')?;
        }
        Ok(length as u64 == end - start)
    };
    !ranges.iter().all(|it| is_messages(*it).unwrap_or(false))
}

impl Owed {
    /// Returns whether the lines are more than messages of the supervisor.
    pub(crate) fn has_output(&self) -> bool {
        has_output(self.path.path(), &self.ranges)
    }

    fn log_size(&self) -> u64 {
        fs::metadata(self.path.path()).map_or(0, |it| it.len())
    }

    /// Returns whether no other program has added to the log since the first of these lines.
    pub(crate) fn is_unmixed(&self) -> bool {
        let lengths = self.ranges.iter().map(|[start, end]| end - start);
        let first = self.ranges.iter().map(|it| it[0]).min();
        first.is_some_and(|it| lengths.fold(it, u64::saturating_add) >= self.log_size())
    }

    /// Returns whether the abandoned run has begun the log, or alone has extended it. The job could
    /// rely on its size then. No hook can tell that from an append, for which stdio asks too.
    fn determines_size(&self) -> bool {
        self.ranges.iter().any(|it| it[0] == 0) || self.is_unmixed()
    }

    /// Returns the value of [`PendingLines::hash`].
    fn hash(&self) -> Option<u64> {
        let [start, end] = *self.ranges.first()?;
        let mut head = vec![0; (end - start).min(4096) as usize];
        File::open(self.path.path()).ok()?.read_exact_at(&mut head, start).ok()?;
        Some(xxh64(&head, 0))
    }
}

impl Start {
    /// Adds the logs of a restart to the backlog, and returns all those that need the final check.
    /// Programs do not rely on the size of their standard `streams`, which may as well be pipes.
    pub(crate) fn complete_backlog(&mut self, streams: &BTreeSet<Name>) -> Option<StaleLogs> {
        let mut backlog = self.backlog.take()?;
        let recorded: BTreeSet<_> = self.owed.iter().map(|it| it.path.clone()).collect();
        for PendingLines { path, ranges, hash } in std::mem::take(&mut backlog.pending) {
            let owed = Owed { path, ranges };
            if hash.is_none() || hash != owed.hash() {
                backlog.unrepeated.insert(owed.path);
            } else if !recorded.contains(&owed.path) {
                self.owed.push(owed);
            }
        }
        let mut logs = backlog.unrepeated.clone();
        for owed in self.owed.iter_mut().filter(|it| it.has_output()) {
            let size = owed.log_size();
            if owed.ranges.iter().any(|[_, end]| *end > size) {
                // The log has been rotated.
                owed.ranges.retain(|[_, end]| *end <= size);
                backlog.unrepeated.insert(owed.path.clone());
            }
            let is_examined = !streams.contains(&owed.path) && owed.determines_size();
            backlog.examined.extend(is_examined.then(|| owed.path.clone()));
            logs.insert(owed.path.clone());
        }
        self.backlog = Some((!logs.is_empty()).then_some(backlog)?);
        Some(StaleLogs::new(logs))
    }
}

/// The shared logs in which a restarted job begins with lines of an abandoned run.
pub(crate) struct StaleLogs {
    /// The backlog that applies if the record is gone.
    pub(crate) worst_case: Backlog,
    /// A memfd with that backlog, for [`Outstanding::without_record`].
    _copy: Option<File>,
}

impl StaleLogs {
    fn new(logs: BTreeSet<Name>) -> Self {
        let worst_case = Backlog { examined: logs.clone(), unrepeated: logs, pending: Vec::new() };
        let copy = rustix::fs::memfd_create(MEMFD, MemfdFlags::CLOEXEC).ok().map(File::from);
        Self { _copy: copy.filter(|it| serde_json::to_writer(it, &worst_case).is_ok()), worst_case }
    }
}

/// The lines of abandoned runs that a restarted job has not repeated.
pub(crate) struct Outstanding {
    /// The `mosrestore` that has restarted the job.
    pub(crate) restarter: u32,
    /// The lines that the job may yet repeat.
    pub(crate) owed: Vec<Owed>,
    pub(crate) backlog: Backlog,
}

impl Outstanding {
    /// Returns `None` unless `mosrestore` awaits the record.
    fn new(record: &Record, is_complete: bool) -> Option<Self> {
        let (mut backlog, mut owed) = (record.backlog.clone()?, Vec::new());
        for (path, tracked) in &record.paths {
            let Prior::File(id) = tracked.prior else { continue };
            let (object, name) = (record.object(id), || Name::from(path.clone()));
            let ranges = object.owed_ranges();
            if has_output(path, &ranges) {
                match is_complete && path.metadata().is_ok_and(|it| it.ino() == object.inode) {
                    true => owed.push(Owed { path: name(), ranges }),
                    false => drop(backlog.unrepeated.insert(name())),
                }
            }
            backlog.unrepeated.extend(object.has(Mark::Unrepeated).then(name));
            let is_examined = object.has(Mark::LookedUp) || object.has(Mark::Read);
            backlog.examined.extend((is_examined || !is_complete).then(name));
        }
        let mut outstanding = Self { restarter: record.header.restarter, owed, backlog };
        let logs = outstanding.settled().unrepeated;
        outstanding.backlog.examined.retain(|it| logs.contains(it));
        Some(outstanding)
    }

    /// Returns the worst case for the job that `restarter` has restarted, if it has had shared logs.
    pub(crate) fn without_record(restarter: u32) -> Option<Self> {
        proc::program(restarter).filter(|it| it == "mosrestore")?;
        let name = format!("/memfd:{MEMFD} (deleted)");
        let mut links = fs::read_dir(proc::path(restarter, "fd")).ok()?.flatten();
        let link = links.find(|it| it.path().read_link().is_ok_and(|it| it == Path::new(&name)))?;
        let backlog = serde_json::from_slice(&fs::read(link.path()).ok()?).ok()?;
        Some(Self { restarter, owed: Vec::new(), backlog })
    }

    /// Returns the backlog for a checkpoint that has no record.
    pub(crate) fn into_backlog(self) -> Backlog {
        let pending = |it: Owed| PendingLines { hash: it.hash(), path: it.path, ranges: it.ranges };
        Backlog { pending: self.owed.into_iter().map(pending).collect(), ..self.backlog }
    }

    /// Returns the backlog if the job repeats no further line.
    pub(crate) fn settled(&self) -> Backlog {
        let mut backlog = self.backlog.clone();
        backlog.unrepeated.extend(self.owed.iter().map(|it| it.path.clone()));
        backlog
    }
}

impl RecordDirectory {
    /// Returns the state of a restarted job that is frozen or has ended, if it has had shared logs.
    pub(crate) fn outstanding(&self, is_restarter: impl Fn(u32) -> bool) -> Option<Outstanding> {
        self.ids().into_iter().find_map(|id| {
            let header = self.header(&id).filter(|it| it.boot == boot_id() && it.restarter != 0);
            header.filter(|it| is_restarter(it.restarter))?;
            let found = Outstanding::new(&self.read(&id, |it| it.path().into()).ok()?, true)?;
            if found.settled().unrepeated.is_empty() {
                return Some(found);
            }
            // The recorder may have unread notices.
            let (completeness, record) = read_log(self, &id, |it| it.path().into()).ok()?;
            Outstanding::new(&record, completeness != Completeness::Unsealed)
        })
    }
}

impl Backlog {
    /// Returns the logs that may have misled the job, as a list for a message.
    pub(crate) fn misleading(&self) -> Option<String> {
        let logs = self.unrepeated.intersection(&self.examined).map(Name::path);
        Some(list(logs)).filter(|it| !it.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_the_supervisor_are_no_output() {
        let log = tempfile::NamedTempFile::new().unwrap();
        fs::write(&log, "mosrun: a\nother\nmosrun: b\njob\n").unwrap();
        assert!(!has_output(log.path(), &[[0, 10], [16, 26]]));
        assert!(has_output(log.path(), &[[0, 10], [16, 30]]));
        assert!(has_output(log.path(), &[[40, 50]]));
    }

    #[test]
    fn only_the_examined_logs_of_the_sample_mislead() {
        let mut record = Record::default();
        for line in include_str!("../../../../tests/samples/changes-1-backlog.log").lines() {
            record.apply(serde_json::from_str(line).unwrap(), |it| it.path().into()).unwrap();
        }
        let backlog = Outstanding::new(&record, true).unwrap().settled();
        assert_eq!(backlog.misleading().unwrap(), "/job/list, /job/older");
    }
}
