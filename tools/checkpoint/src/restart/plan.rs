// SPDX-License-Identifier: GPL-2.0-only
//! Compares the checkpoint with this node, and decides what a restart does with each file.
//! Nothing is modified here.

mod copies;
mod files;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use rustix::fs::Access;
use serde::{Deserialize, Serialize};

use super::kept::Kept;
use super::objects::descriptor_obstacles;
use super::obstacle::{Obstacle, Override};
use super::{Options, vdso};
use crate::error::{Context, Result, refuse};
use crate::holders::Holders;
use crate::manifest::{Manifest, Name, OpenKind, Owner, Processor, Relocations, Role};
use crate::proc;
use crate::record::{Conflict, CopyScope, DiskUsage, RecordDirectory, Review};
use crate::store::Checkpoint;

/// The treatment of one file.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// The job gets the file as it is.
    Use,
    /// The job gets a private copy from the checkpoint.
    Copy,
    /// The file is missing, and is created from the checkpoint.
    Create,
    /// The file gets its saved state back, unless its size or its modification time has changed
    /// again. A log is then shared.
    RollBack { size: u64, modified: i64, is_log: bool, backup: Backup },
    /// The file stays as it is. The job continues at the caller's position, or else at the end.
    Share,
}

/// Whether a rollback keeps a copy of the data that it removes.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Backup {
    None,
    /// The restart continues if the copy fails, as it may at a quota.
    Optional,
    Required,
}

/// The decisions that init carries out.
#[derive(Serialize, Deserialize, Default)]
pub(super) struct Plan {
    pub(super) kept: Kept,
    pub(super) relocations: Relocations,
    /// The path and the treatment of each file of the manifest.
    pub(super) files: Vec<(Name, Step)>,
    /// The descriptions for which the job gets a descriptor of the caller, with its number.
    pub(super) streams: BTreeMap<usize, u32>,
    /// The files that replace outside streams.
    pub(super) redirected: BTreeMap<usize, Name>,
    /// The descriptors under which the helpers inherit the standard streams.
    pub(super) inherited: [i32; 3],
    /// Whether the caller ignores `SIGHUP`, as under `nohup`.
    pub(super) ignores_hangup: bool,
    /// Whether root has lent its capabilities, for lack of a user namespace.
    pub(super) has_lent_capabilities: bool,
    /// Whether `mosrun -A` restarts the job.
    pub(super) is_supervised: bool,
}

/// The result of the comparison.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) plan: Plan,
    pub(super) obstacles: Vec<Obstacle>,
    /// The things that the user must know if the job restarts, including the overridden obstacles.
    pub(super) notes: Vec<String>,
    /// The newer files of which the undoing keeps copies.
    pub(super) copy_scope: CopyScope,
    /// The logs that fail the final check, because the job's earlier results are not kept.
    pub(super) unprotected_logs: BTreeSet<Name>,
    /// Whether the job is expected to do its work again, so that its own changes need no copies.
    is_redone: bool,
    /// The space of the planned copies, and that of the copies of earlier restarts.
    pub(super) copies: DiskUsage,
    earlier_copies: OnceCell<DiskUsage>,
    /// Whether a copy has been rejected for lack of space.
    lacks_room: bool,
}

struct Planner<'a> {
    manifest: &'a Manifest,
    /// The checkpoint, unless it is being saved. The files then equal their copies.
    checkpoint: Option<&'a Checkpoint>,
    options: &'a Options,
    review: &'a Review<'a>,
    holders: &'a OnceCell<Holders>,
    findings: Findings,
}

/// Plans a restart. The files that `review` restores are checked only after that.
pub(super) fn make(
    checkpoint: &Checkpoint,
    options: &Options,
    review: &Review<'_>,
    holders: &OnceCell<Holders>,
    beside: &Kept,
) -> Result<Findings> {
    let plan = |kept: &Kept| make_for(checkpoint, options, review, holders, kept);
    copies::place(&options.path, beside, plan)
}

/// Plans a restart that keeps its copies in one place.
fn make_for(
    checkpoint: &Checkpoint,
    options: &Options,
    review: &Review<'_>,
    holders: &OnceCell<Holders>,
    kept: &Kept,
) -> Result<Findings> {
    let manifest = &checkpoint.manifest;
    let plan = |is_redone| {
        let plan = Plan { kept: kept.clone(), ..Plan::default() };
        let findings = Findings { plan, is_redone, ..Findings::default() };
        let mut planner =
            Planner { manifest, checkpoint: Some(checkpoint), options, review, holders, findings };
        let vectors = manifest.processes.iter().map(|process| &process.layout.auxv);
        if let Err(error) = manifest.processor.completed(vectors).check(&Processor::current()?) {
            planner.add(error, None);
        }
        planner.check_vdso(checkpoint)?;
        planner.check_groups()?;
        planner.plan_undone_copies();
        planner.check().map(|()| planner)
    };
    let findings = plan(options.is_supervised)?.findings;
    if !options.is_supervised || options.overrides.contains(&Override::SharedLogs) {
        return Ok(findings);
    }
    let shared = findings.plan.files.iter().filter(|it| it.1 == Step::Share).map(|it| it.0.path());
    let logs = review.stale_logs(shared);
    if logs.is_empty() {
        return Ok(findings);
    }
    // The final check misses a job that branches on fstat() of a log, yet repeats every line.
    let careful = plan(false)?;
    let is_affordable = !careful.findings.lacks_room
        && (careful.findings.copies == findings.copies || careful.can_afford(DiskUsage::default()));
    Ok(if is_affordable {
        careful.findings
    } else {
        Findings { unprotected_logs: logs, ..findings }
    })
}

/// Returns the obstacles that a restart by the current thread would meet immediately after the save
/// of a frozen job, and after its end.
pub(crate) fn obstacles_at_save(
    manifest: &Manifest,
    directory: &RecordDirectory,
) -> Result<Vec<Obstacle>> {
    let (options, review) = (&Options::default(), &Review::unchanged(directory));
    let (holders, findings) = (&OnceCell::from(Holders::default()), Findings::default());
    let mut planner = Planner { manifest, checkpoint: None, options, review, holders, findings };
    planner.check()?;
    Ok(planner.findings.obstacles)
}

impl Planner<'_> {
    /// Adds an obstacle, or a note if the user has overridden it.
    fn add(&mut self, text: impl Display, kind: Option<Override>) {
        let obstacle = Obstacle::new(text, kind);
        match kind.filter(|it| self.options.overrides.contains(it)) {
            Some(kind) => {
                let text = obstacle.text.trim_end_matches("; end it first");
                let text = text.rsplit_once("; free some space").map_or(text, |it| it.0);
                self.findings.notes.push(format!("{}: {text}", kind.option()));
            }
            None => self.findings.obstacles.push(obstacle),
        }
    }

    fn check(&mut self) -> Result<()> {
        let manifest = self.manifest;
        self.findings.plan.files =
            manifest.files.iter().map(|file| (file.path.clone(), Step::Use)).collect();
        for (number, path) in &self.options.substitutes {
            self.substitute(*number, path)?;
        }
        self.check_confinement()?;
        for conflict in &self.review.conflicts {
            match conflict {
                Conflict::Changed(text) => self.add(text, Some(Override::DiscardChanges)),
                Conflict::Protected(text) => self.add(text, None),
                Conflict::Busy(text) => self.add(text, Some(Override::BusyFiles)),
            }
        }
        if let Some((path, change)) = self.review.lost_inode() {
            let text = format!("the job has {change} {}, and would ignore a copy", path.display());
            self.add(text, Some(Override::OtherInodes));
        }
        self.check_directories();
        self.check_devices();
        // The undoing may bring a watched path back.
        let has_watches = manifest.opens.iter().any(|it| matches!(it.kind, OpenKind::Inotify(_)));
        if !(self.review.has_work() && has_watches) {
            let obstacles = descriptor_obstacles(manifest, self.checkpoint.is_none());
            obstacles.into_iter().for_each(|it| self.add(it, None));
        }
        for (index, file) in manifest.files.iter().enumerate() {
            let path = self.findings.plan.files[index].0.clone();
            if file.is_directory() {
                self.check_listing(index, file);
            }
            self.check_database(file)?;
            if !self.review.restores(path.path()) {
                match self.decide(index, file, &path) {
                    Ok(step) => self.findings.plan.files[index].1 = step,
                    Err(error) => self.add(format_args!("{path}: {error}"), None),
                }
            }
        }
        Ok(())
    }

    fn substitute(&mut self, number: u32, path: &Path) -> Result<()> {
        let (manifest, plan) = (self.manifest, &mut self.findings.plan);
        let mut descriptors = manifest.processes.iter().flat_map(|process| &process.descriptors);
        let Some(descriptor) = descriptors.find(|descriptor| descriptor.number == number) else {
            refuse!("the job has no descriptor {number}");
        };
        let path = Name::from(std::path::absolute(path).about(path.display())?);
        match manifest.opens[descriptor.open].kind {
            OpenKind::File { file, .. } if manifest.files[file].role == Role::Other => {
                refuse!(
                    "descriptor {number} of the job is {}, which cannot be replaced",
                    manifest.files[file].path
                )
            }
            OpenKind::File { file, .. }
                if !matches!(manifest.files[file].role, Role::Deleted | Role::Memory) =>
            {
                plan.files[file].0 = path;
            }
            OpenKind::Inherited { .. } => drop(plan.redirected.insert(descriptor.open, path)),
            _ => refuse!(
                "descriptor {number} of the job is neither a named file nor a standard stream"
            ),
        }
        Ok(())
    }

    fn check_vdso(&mut self, checkpoint: &Checkpoint) -> Result<()> {
        let manifest = self.manifest;
        let vdso = vdso::Replacement::new(checkpoint)?;
        for process in &manifest.processes {
            if let Some(thread) = vdso.find_interrupted(process)? {
                let (id, kernel) = (thread.id, &manifest.kernel);
                self.add(
                    format_args!(
                        "thread {id} of {process} was stopped within the vDSO of kernel {kernel}, \
                         and may crash or read a wrong time here; restart it on that kernel"
                    ),
                    Some(Override::OtherVdso),
                );
            }
        }
        Ok(())
    }

    /// A restarted process is confined like the caller, not as it was at the save.
    fn check_confinement(&mut self) -> Result<()> {
        let (own_labels, kind) =
            (proc::security_labels(std::process::id())?, Some(Override::Unconfined));
        for process in &self.manifest.processes {
            if process.settings.is_landlocked {
                self.add(format_args!("{process} would lose its Landlock sandbox"), kind);
            }
            for label in process.settings.security_labels.difference(&own_labels) {
                self.add(format_args!("{process} would lose its security label {label:?}"), kind);
            }
        }
        Ok(())
    }

    /// A restarted job has the groups of the caller.
    fn check_groups(&mut self) -> Result<()> {
        let own = Owner::current()?;
        let Some(saved) = self.manifest.owner.as_ref().filter(|it| it.user == own.user) else {
            return Ok(());
        };
        let all = saved.groups.iter().chain([&saved.group]);
        let lost: BTreeSet<_> =
            all.filter(|it| **it != own.group && !own.groups.contains(it)).collect();
        if !lost.is_empty() {
            let lost: Vec<_> = lost.into_iter().map(u32::to_string).collect();
            self.findings
                .notes
                .push(format!("the job is no longer in the groups {}", lost.join(", ")));
        }
        Ok(())
    }

    fn check_directories(&mut self) {
        let (manifest, own) = (self.manifest, rustix::process::geteuid().as_raw());
        let mut created = BTreeSet::new();
        for directory in
            manifest.directories.iter().filter(|it| !self.review.restores(it.path.path()))
        {
            let path = &directory.path;
            match fs::symlink_metadata(path.path()) {
                Ok(found) if [own, directory.owner].contains(&found.uid()) => {}
                Ok(_) => self.add(format_args!("{path} now belongs to another user"), None),
                Err(_) => {
                    created.insert(path.path());
                    if directory.has_other_files {
                        let text =
                            format_args!("the working directory {path} and its files are gone");
                        self.add(text, Some(Override::ChangedInputs));
                    }
                }
            }
        }
        let working: BTreeSet<_> =
            manifest.processes.iter().map(|it| it.directory.path()).collect();
        for directory in working.difference(&created).filter(|it| !self.review.restores(it)) {
            if let Err(errno) = rustix::fs::access(directory.join("."), Access::EXEC_OK) {
                let error = crate::Error::from(errno);
                let remedy = if error.is(libc::ENOENT) {
                    "; name its new place with --relocate"
                } else {
                    ""
                };
                self.add(
                    format_args!("the working directory {}: {error}{remedy}", directory.display()),
                    None,
                );
            }
        }
        for path in manifest.pipes.iter().filter_map(|pipe| pipe.path.as_ref()) {
            let is_other = fs::metadata(path.path()).is_ok_and(|it| !it.file_type().is_fifo());
            if is_other && !self.review.restores(path.path()) {
                self.add(format_args!("{path} is no longer a FIFO"), None);
            }
        }
    }
}

impl Plan {
    /// Returns whether standard error is a file in which the job continues at its saved position.
    pub(super) fn owns_standard_error(&self) -> bool {
        self.files.iter().any(|(path, _)| crate::record::is_standard_error(path.path()))
    }
}
