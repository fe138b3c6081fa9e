// SPDX-License-Identifier: GPL-2.0-only
//! Relates the checkpoints that one job has under different names.
//!
//! A record covers the run during which its checkpoint was saved, and the runs that restart from that
//! checkpoint. When any other run first changes a file, it *supersedes* the record, which then counts
//! as incomplete. The file `FILE.changes/others` lists the other checkpoints for that purpose.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{RecordDirectory, is_recorder};
use crate::error::{Context, Result};
use crate::manifest::{self, Name, RecordName, Role};
use crate::proc;
use crate::store::Checkpoint;

const FILE_NAME: &str = "others";
/// The maximum length of a list. The kernel records for fewer checkpoints than this.
const MAX_OTHERS: usize = 32;

/// A checkpoint, and the id of its record.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub(crate) struct Relative {
    pub(super) id: String,
    pub(super) checkpoint: Name,
}

/// The contents of the file, as JSON.
#[derive(Serialize, Deserialize, Default)]
struct Family {
    /// The record to which the file applies.
    id: String,
    others: Vec<Relative>,
    /// The checkpoint whose run has superseded the record.
    superseded_by: Option<Name>,
}

impl From<&RecordName> for Relative {
    fn from(name: &RecordName) -> Self {
        Self { id: name.id.clone(), checkpoint: name.checkpoint.clone() }
    }
}

impl Relative {
    /// Returns a new record that belongs to no checkpoint.
    pub(crate) fn temporary() -> Result<Self> {
        Ok(Self { id: super::new_id()?, checkpoint: Vec::new().into() })
    }

    /// Returns whether the job had all `files` open for writing at this checkpoint.
    fn has_open(&self, files: &[&Path]) -> bool {
        Checkpoint::open(self.checkpoint.path()).is_ok_and(|Checkpoint { manifest, .. }| {
            let written = |it: &&manifest::File| matches!(it.role, Role::Output | Role::Mutable);
            let open: HashSet<_> =
                manifest.files.iter().filter(written).map(|it| it.path.path()).collect();
            files.iter().all(|it| open.contains(it))
        })
    }

    /// Returns the directory of its record, if the checkpoint exists.
    pub(crate) fn directory(&self) -> Option<RecordDirectory> {
        let checkpoint = Some(self.checkpoint.path()).filter(|it| it.is_file())?;
        RecordDirectory::beside(checkpoint).ok().filter(|it| it.check_owner().is_ok())
    }
}

/// Returns the checkpoints for which the caller's recorders on this node record a job. `is_leader`
/// tells whether a process is in that job or above it.
pub(crate) fn recorded(is_leader: impl Fn(u32) -> bool) -> Result<Vec<Relative>> {
    let own = rustix::process::geteuid().as_raw();
    let read = |pid: u32| {
        fs::metadata(proc::path(pid, "")).ok().filter(|it| it.uid() == own && is_recorder(pid))?;
        let line = proc::read(pid, "cmdline").ok()?;
        let arguments: Vec<_> = line.split(|byte| *byte == 0).collect();
        let [_, _, id, leader, checkpoint, _] = arguments[..] else { return None };
        String::from_utf8_lossy(leader).parse().ok().filter(|pid| is_leader(*pid))?;
        Some(Relative {
            id: String::from_utf8_lossy(id).into(),
            checkpoint: checkpoint.to_vec().into(),
        })
    };
    Ok(proc::numbered("/proc")?.into_iter().filter_map(read).collect())
}

/// Returns whether `checkpoint` exists, and has the record of a job that runs below this process.
pub(crate) fn protects_descendant(checkpoint: &Path) -> Result<bool> {
    let (own, path) = (std::process::id(), RecordDirectory::resolve(checkpoint)?);
    let all = recorded(|leader| leader == own || crate::holders::ancestors(leader).contains(&own))?;
    let has_record = |it: &Relative| it.directory().is_some_and(|directory| directory.has(&it.id));
    Ok(all.iter().any(|it| it.checkpoint.path() == path && has_record(it)))
}

impl RecordDirectory {
    fn family(&self, id: &str) -> Option<Family> {
        self.check_owner().ok()?;
        let family = serde_json::from_slice::<Family>(&fs::read(self.path().join(FILE_NAME)).ok()?);
        family.ok().filter(|it| it.id == id)
    }

    /// Returns the job's other checkpoints.
    pub(crate) fn relatives(&self, id: &str) -> impl Iterator<Item = Name> {
        self.family(id).unwrap_or_default().others.into_iter().map(|it| it.checkpoint)
    }

    /// Replaces the file, and writes it to the disk.
    fn set_family(&self, family: &Family) -> Result<()> {
        let path = self.path().join(FILE_NAME);
        let temporary = path.with_extension(super::new_id()?);
        let write = || -> Result<()> {
            let mut file =
                File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
            file.write_all(&serde_json::to_vec(family).map_err(std::io::Error::from)?)?;
            file.sync_data()?;
            fs::rename(&temporary, &path)?;
            Ok(File::open(self.path())?.sync_all()?)
        };
        write().inspect_err(|_| drop(fs::remove_file(&temporary))).about(self.shown.display())
    }

    /// Relates the `new` checkpoint of this directory to the `recorded` ones, and to their relatives.
    pub(crate) fn relate(&self, new: &Relative, recorded: &[Relative]) -> Result<()> {
        let mut members: Vec<(Relative, RecordDirectory, Family)> = Vec::new();
        let families = recorded.iter().filter_map(|it| it.directory()?.family(&it.id));
        for member in recorded.iter().cloned().chain(families.flat_map(|it| it.others)) {
            let is_known = members.iter().any(|it| it.0 == member);
            let is_wanted = !is_known && member.checkpoint != new.checkpoint;
            let Some(directory) = member.directory().filter(|_| is_wanted) else { continue };
            let empty = || Family { id: member.id.clone(), ..Family::default() };
            let family = directory.family(&member.id).or(recorded.contains(&member).then(empty));
            if let Some(family) = family.filter(|it| it.superseded_by.is_none()) {
                members.push((member, directory, family));
            }
        }
        members.truncate(MAX_OTHERS);
        if members.is_empty() {
            return match self.check_owner().map(|()| fs::remove_file(self.path().join(FILE_NAME))) {
                Ok(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error.into()),
                _ => Ok(()),
            };
        }
        let all: Vec<_> = members.iter().map(|it| it.0.clone()).collect();
        for (member, directory, family) in members {
            let others = all.iter().chain([new]).filter(|it| **it != member).cloned().collect();
            directory.set_family(&Family { others, ..family })?;
        }
        self.create()?;
        self.set_family(&Family { id: new.id.clone(), others: all, superseded_by: None })
    }

    /// Supersedes the records of the other checkpoints, except for those that are being written. A
    /// run from `own` is about to change files. If it changes `only` some open files, a checkpoint
    /// that has them too can tell that by itself.
    pub(crate) fn supersede_others(
        &self,
        id: &str,
        own: &Path,
        only: Option<&[&Path]>,
    ) -> Result<()> {
        for other in self.family(id).unwrap_or_default().others {
            let idle = other.directory().filter(|it| it.local_recorder(&other.id).is_none());
            let misses = || only.is_none_or(|files| !other.has_open(files));
            if let Some(directory) = idle.filter(|it| it.family(&other.id).is_some() && misses()) {
                directory.supersede(&other.id, own)?;
            }
        }
        Ok(())
    }

    /// Supersedes a record of this directory by a run from the checkpoint `by`.
    pub(super) fn supersede(&self, id: &str, by: &Path) -> Result<()> {
        let family = self.family(id).unwrap_or(Family { id: id.into(), ..Family::default() });
        if family.superseded_by.is_some() {
            return Ok(());
        }
        self.set_family(&Family { superseded_by: Some(by.to_path_buf().into()), ..family })
    }

    /// Returns the checkpoint whose run has superseded a record.
    pub(super) fn superseded_by(&self, id: &str) -> Option<Name> {
        self.family(id)?.superseded_by
    }

    /// Notes that a new record has taken the place of a superseded one.
    pub(super) fn reinstate(&self, id: &str) -> Result<()> {
        match self.family(id).filter(|it| it.superseded_by.is_some()) {
            Some(family) => self.set_family(&Family { superseded_by: None, ..family }),
            None => Ok(()),
        }
    }
}
