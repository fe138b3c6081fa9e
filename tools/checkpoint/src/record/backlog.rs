// SPDX-License-Identifier: GPL-2.0-only
//! Checks that the lines of an abandoned run in a shared log have not misled the restarted job.
//!
//! The job may conclude from the log's size or times that undone work is done. No hook can tell
//! such an `fstat()` from that of stdio. The job must therefore repeat all its lines, and must not
//! look the log up or read it until then.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use rustix::fs::MemfdFlags;
use xxhash_rust::xxh64::xxh64;

use super::completeness::{Completeness, read_log};
use super::entry::{Mark, Prior, Record};
use super::log::boot_id;
use super::messages::has_output;
use super::review::list;
use super::{Owed, RecordDirectory, Start};
use crate::manifest::{Backlog, Name, PendingLines};
use crate::proc;

/// The name of the memfd of [`StaleLogs`].
const MEMFD: &str = "openmosix-backlog";

impl Owed {
    /// Returns whether the lines are more than messages of the supervisor.
    pub(crate) fn has_output(&self) -> bool {
        has_output(self.path.path(), &self.ranges)
    }

    fn log_size(&self) -> u64 {
        fs::metadata(self.path.path()).map_or(0, |it| it.len())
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
    pub(crate) fn complete_backlog(&mut self) -> Option<StaleLogs> {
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
        let mut logs = &backlog.unrepeated | &backlog.examined;
        for owed in &mut self.owed {
            // The review has judged the lines that the log has lost.
            let size = owed.log_size();
            owed.ranges.retain(|[start, _]| *start < size);
            logs.extend(owed.has_output().then(|| owed.path.clone()));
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
        let worst_case = Backlog { unrepeated: logs, ..Backlog::default() };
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
            backlog.examined.extend(object.has(Mark::LookedUp).then(name));
        }
        Some(Self { restarter: record.header.restarter, owed, backlog })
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
    pub(crate) fn settled(mut self) -> Backlog {
        self.backlog.unrepeated.extend(self.owed.into_iter().map(|it| it.path));
        self.backlog
    }
}

impl RecordDirectory {
    /// Returns the state of a restarted job that is frozen or has ended, if it has had shared logs.
    /// If the caller `gives_up` waiting for the recorder, all lines that are owed count as unrepeated.
    pub(crate) fn outstanding(
        &self,
        is_restarter: impl Fn(u32) -> bool,
        gives_up: impl Fn() -> bool,
    ) -> Option<Outstanding> {
        self.ids().into_iter().find_map(|id| {
            let header = self.header(&id).filter(|it| it.boot == boot_id() && it.restarter != 0);
            header.filter(|it| is_restarter(it.restarter))?;
            let first = self.read(&id, |it| it.path().into()).ok()?;
            let found = Outstanding::new(&first, true)?;
            if found.owed.is_empty() {
                return Some(found);
            }
            // The recorder may have unread notices.
            let (completeness, record) =
                read_log(self, &id, |it| it.path().into(), &gives_up).ok()?;
            let has_answered =
                completeness == Completeness::Running && record.confirmations > first.confirmations;
            Outstanding::new(&record, has_answered || completeness == Completeness::Sealed)
        })
    }
}

impl Backlog {
    /// Returns the reasons for which the logs may have misled the job, if there are any.
    pub(crate) fn doubts(&self) -> Option<String> {
        let unrepeated = &self.unrepeated - &self.examined;
        let reasons: Vec<_> =
            [("may have noticed", &self.examined), ("is not known to have repeated", &unrepeated)]
                .into_iter()
                .filter(|(_, logs)| !logs.is_empty())
                .map(|(verb, logs)| {
                    format!("it {verb} its earlier lines in {}", list(logs.iter().map(Name::path)))
                })
                .collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_log_of_the_sample_is_named_with_its_reason() {
        let mut record = Record::default();
        for line in include_str!("../../../../tests/samples/changes-1-backlog.log").lines() {
            record.apply(serde_json::from_str(line).unwrap(), |it| it.path().into()).unwrap();
        }
        let backlog = Outstanding::new(&record, true).unwrap().settled();
        let reasons = "it may have noticed its earlier lines in /job/list, /job/older; \
                       it is not known to have repeated its earlier lines in /job/nohup.out";
        assert_eq!(backlog.doubts().unwrap(), reasons);
    }
}
