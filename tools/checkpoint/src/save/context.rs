// SPDX-License-Identifier: GPL-2.0-only
//! Describes the surroundings of a job, and makes sure that its checkpoint is worth having.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::files::{Outputs, is_volatile};
use super::tree::Job;
use super::{Afterwards, Attempt, KEEPS_JOB, Request};
use crate::durability::SyncedFileSystems;
use crate::error::{Context, Result, refuse};
use crate::holders::ancestors;
use crate::manifest::{Directory, Manifest, Owner, Process, RecordName, Role, Trigger};
use crate::record::{self, OpenFile, RecordDirectory, Recording, Relative, Start};
use crate::restart::{self, Obstacle, Override};
use crate::store::Checkpoint;
use crate::{proc, watcher};

/// The time between two checks for a cancellation, while a save waits for a recorder.
const POLL: Duration = Duration::from_millis(1);

/// Returns the ids of a job.
pub(super) fn owner(job: &Job) -> Result<Owner> {
    let groups = job.members[0].status.get("Groups").unwrap_or_default().split_whitespace();
    let groups = groups.map(|it| proc::number(Some(it), "Groups")).collect::<Result<_>>()?;
    Ok(Owner { user: job.owner.0, group: job.owner.1, groups })
}

/// Fails if root would give a user the memory of a process that this user may not read.
pub(super) fn check_readable(processes: &[Process], owner: &Owner) -> Result<()> {
    match processes.iter().find(|it| !it.settings.is_dumpable) {
        Some(process) if owner.is_served_by_root() => {
            refuse!("{process} is not dumpable, so its owner must not get a copy of its memory")
        }
        _ => Ok(()),
    }
}

/// Returns the temporary directories in which the job works or has files, parents first.
pub(super) fn directories(manifest: &Manifest) -> Vec<Directory> {
    let named = manifest.files.iter().filter(|it| !matches!(it.role, Role::Deleted | Role::Memory));
    let pipes = manifest.pipes.iter().filter_map(|it| it.path.as_ref());
    let files: HashSet<&Path> = named.map(|it| &it.path).chain(pipes).map(|it| it.path()).collect();
    let working: HashSet<&Path> = manifest.processes.iter().map(|it| it.directory.path()).collect();
    let all: BTreeSet<&Path> = files.iter().chain(&working).flat_map(|it| it.ancestors()).collect();
    let describe = |path: &&Path| {
        let metadata = fs::symlink_metadata(path).ok().filter(|it| it.is_dir())?;
        let mut entries =
            working.contains(path).then(|| fs::read_dir(path)).into_iter().flatten().flatten();
        is_volatile(path.parent()?.join("file").as_path()).then(|| Directory {
            path: path.to_path_buf().into(),
            owner: metadata.uid(),
            mode: metadata.mode() & 0o7777,
            has_other_files: entries
                .any(|it| it.is_ok_and(|it| !all.contains(it.path().as_path()))),
        })
    };
    all.iter().filter_map(describe).collect()
}

/// Returns the registrations of the job's processes with `chpoxctl`.
pub(super) fn triggers(job: &Job, request: &Request<'_>) -> Result<Vec<Trigger>> {
    let trigger = |it: watcher::Registration| {
        let member = job.members.iter().find(|member| member.image.pid == it.pid);
        // The process may be the one that stands in for the job.
        let process =
            member.map(|it| it.identity.id).or((it.pid == request.pid).then_some(job.main))?;
        Some(Trigger { process, signal: it.signal, file: std::path::PathBuf::from(it.file).into() })
    };
    Ok(watcher::list()?.into_iter().filter_map(trigger).collect())
}

/// The record of a checkpoint that is being saved.
pub(super) struct NewRecord {
    pub(super) name: RecordName,
    // The recorder must have removed its files before the directory goes.
    recording: Option<Recording>,
    directory: RecordDirectory,
    /// The other checkpoints for which the job is being recorded.
    recorded: Vec<Relative>,
}

impl NewRecord {
    /// Spawns the recorder, unless the save ends the job.
    pub(super) fn new(request: &Request<'_>, job: &Job, owner: &Owner) -> Result<Self> {
        let path = RecordDirectory::resolve(request.file)?;
        let directory_inode = fs::metadata(path.parent().unwrap_or(&path))?.ino();
        let has_ended = request.afterwards == Afterwards::Exit;
        let directory = RecordDirectory::beside(&path)?.provide(owner, !has_ended)?;
        let name = RecordName {
            id: record::new_id()?,
            checkpoint: path.into(),
            directory_inode,
            has_ended,
        };
        let leader = job.members[0].image.pid;
        let (members, above) = (job.pids(), ancestors(leader));
        let recorded =
            owner.run(|| record::recorded(|it| members.contains(&it) || above.contains(&it)))?;
        let mut new = Self { name, recording: None, directory, recorded };
        if !has_ended {
            let supervisor =
                Some(request.pid).filter(|it| proc::program(*it).is_some_and(|it| it == "mosrun"));
            new.recording =
                Recording::spawn(&new.directory, &(&new.name).into(), leader, supervisor)?;
        }
        Ok(new)
    }

    /// Returns the name for the manifest, unless the job continues without a recorder.
    pub(super) fn stored_name(&self) -> Option<RecordName> {
        (self.name.has_ended || self.recording.is_some()).then(|| self.name.clone())
    }

    /// Returns the lines that a restarted job, which is frozen, has yet to repeat in shared logs.
    fn outstanding(&self, attempt: &Attempt<'_>) -> Result<Option<record::Outstanding>> {
        let above = ancestors(attempt.job.members[0].image.pid);
        let (owner, own, recorded) = (&attempt.owner, &self.directory, &self.recorded);
        let is_cancelled = AtomicBool::new(false);
        let gives_up = || is_cancelled.load(Ordering::Relaxed);
        let find = |it: &RecordDirectory| it.outstanding(|pid| above.contains(&pid), gives_up);
        let in_others = || recorded.iter().find_map(|it| find(&it.directory()?));
        let worst_case = || above.iter().copied().find_map(record::Outstanding::without_record);
        std::thread::scope(|scope| {
            let search = move || owner.run(|| Ok(find(own).or_else(in_others).or_else(worst_case)));
            let Ok(search) = std::thread::Builder::new().spawn_scoped(scope, search) else {
                return search();
            };
            while !search.is_finished() {
                attempt
                    .request
                    .check_cancelled()
                    .inspect_err(|_| is_cancelled.store(true, Ordering::Relaxed))?;
                std::thread::sleep(POLL);
            }
            search.join().unwrap_or_else(|_| refuse!("a thread has failed"))
        })
    }

    /// Begins the record of the frozen job that `manifest` describes.
    pub(super) fn start(&mut self, attempt: &Attempt<'_>, manifest: &mut Manifest) -> Result<()> {
        let outstanding = self.outstanding(attempt)?;
        let Some(recording) = &mut self.recording else {
            manifest.backlog = outstanding.map(record::Outstanding::into_backlog);
            return Ok(());
        };
        let (restarter, owed, backlog) =
            outstanding.map(|it| (it.restarter, it.owed, Some(it.backlog))).unwrap_or_default();
        manifest.backlog = backlog.clone();
        for member in &attempt.job.members {
            recording.enrol(member.image.pid).about(&member.name)?;
        }
        let is_mapped_outside = |index: usize| {
            let file = Some(&manifest.files[index]).filter(|it| it.role == Role::Mutable);
            let metadata = file.and_then(|it| fs::metadata(it.path.path()).ok());
            metadata.is_some_and(|it| {
                attempt.outsiders().of((it.dev(), it.ino())).any(|it| it.is_mapping)
            })
        };
        let describe = |index| {
            Some(OpenFile {
                is_shared: is_mapped_outside(index),
                ..OpenFile::new(manifest, index)?
            })
        };
        let files = (0..manifest.files.len()).filter_map(describe).collect();
        let (name, owner) = (self.name.clone(), attempt.owner.clone());
        let held = record::held_paths(manifest);
        let start = Start { name, owner, files, held, owed, backlog, restarter };
        recording.start(&start, || attempt.request.check_cancelled())
    }

    /// Fails if the checkpoint is worse than what it replaces. Returns whether its restart
    /// needs the option that drops a sandbox.
    pub(super) fn check(
        &self,
        manifest: &Manifest,
        request: &Request<'_>,
        owner: &Owner,
    ) -> Result<bool> {
        let obstacles = owner.run(|| restart::obstacles_at_save(manifest, &self.directory))?;
        let fatal = obstacles.iter().find(|it| it.option != Some(Override::Unconfined.option()));
        let Some(Obstacle { text, .. }) = fatal.or(obstacles.first()) else { return Ok(false) };
        if fatal.is_some() {
            refuse!("the job could not be restarted: {text}");
        }
        if request.afterwards == Afterwards::Exit {
            refuse!("the job could not be restarted: {text}; {KEEPS_JOB}");
        }
        let labels = proc::security_labels(std::process::id())?;
        let is_better = |old: Checkpoint| {
            !old.manifest.processes.iter().any(|it| it.settings.is_confined_beyond(&labels))
        };
        if Checkpoint::open(request.file).is_ok_and(is_better) {
            let file = request.file.display();
            refuse!("{file} is kept, because at a restart {text}; save the job under another name");
        }
        Ok(true)
    }

    /// Fails if the record has no place for large amounts of data.
    pub(super) fn check_spool(&self, owner: &Owner) -> Result<()> {
        let directory = self.directory.path();
        self.recording.iter().try_for_each(|_| owner.run(|| record::check_spool(&directory)))
    }

    /// Lets the recorder outlive the save, discards the record of the replaced checkpoint, and
    /// relates the new one to the job's others.
    pub(super) fn commit(mut self, owner: &Owner) -> Result<()> {
        self.recording.iter_mut().for_each(Recording::commit);
        let (directory, name, recorded) = (&self.directory, &self.name, &self.recorded);
        owner.run(|| {
            directory.discard_others(&name.id);
            directory.relate(&name.into(), recorded)
        })
    }
}

impl Drop for NewRecord {
    fn drop(&mut self) {
        self.recording = None;
        self.directory.remove_if_empty();
    }
}

/// Writes all that the job has written to the disk, including the files that it has closed.
///
/// A job may have closed a file anywhere. The network file systems in which it has nothing open are
/// left out, because their servers may be away.
pub(super) fn sync(manifest: &Manifest, outputs: Outputs) -> Result<()> {
    let mut synced = SyncedFileSystems::default();
    for (path, file) in &outputs {
        synced.add(file, path.path())?;
        if record::writeback::needs_server_flush(file) {
            file.sync_data().about(path)?;
        }
    }
    let written =
        manifest.files.iter().filter(|it| matches!(it.role, Role::Output | Role::Mutable));
    let working = manifest.processes.iter().map(|it| it.directory.path());
    synced.add_directories(written.filter_map(|it| it.path.path().parent()).chain(working))?;
    let mounts = proc::mounts(std::process::id())?;
    synced.add_directories(mounts.iter().filter(|it| it.is_on_disk).map(|it| &*it.point))
}
