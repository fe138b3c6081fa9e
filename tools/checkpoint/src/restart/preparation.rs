// SPDX-License-Identifier: GPL-2.0-only
//! The steps of a restart before its namespaces exist: the checks, and the undoing of the changes
//! that the job has made since the save.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};

use super::barriers::Barriers;
use super::kept::Kept;
use super::obstacle::{Obstacle, Override};
use super::placement::{self, Placement};
use super::plan::{self, Findings, Plan, Step};
use super::{Options, guard, launch, namespaces};
use crate::Observer;
use crate::error::{Context, Error, Result, refuse};
use crate::helper::{Helper, append};
use crate::holders::{Holders, ancestors};
use crate::keep_dir::KeepDir;
use crate::manifest::{Name, Owner, RecordName, Relocations};
use crate::proc::{self, Fields};
use crate::record::{
    CopyScope, OpenFile, Owed, RecordDirectory, Recording, Relative, Review, StaleLogs, Start,
    held_paths, is_appended, is_standard_error, list, may_hide_quota, set_modified,
};
use crate::store::Checkpoint;
use crate::watcher;

/// The number of reviews after which files that keep changing prevent the restart.
const MAX_REVIEWS: u32 = 8;
/// The time for which `mosrun -A` waits until other programs have closed the job's files, and the
/// time between the checks.
const BUSY_TIME: Duration = Duration::from_secs(60);
const BUSY_POLL: Duration = Duration::from_secs(1);
/// The time for which the exit of the guard is awaited.
const GUARD_EXIT_TIME: Duration = Duration::from_secs(5);

/// A checkpoint that is about to be restarted or described.
pub struct Restart {
    /// The checkpoint, with the present paths of its files.
    pub checkpoint: Checkpoint,
    options: Options,
    relocations: Relocations,
    directory: RecordDirectory,
}

/// Passes each note on once.
pub(super) struct Notes<'a> {
    pub(super) observer: &'a mut dyn Observer,
    /// The file that takes the notes, if they would otherwise end up within the job's output.
    file: Option<PathBuf>,
    seen: HashSet<String>,
    stale_logs: Option<StaleLogs>,
}

/// Keeps the job's lines and the messages on standard error from overwriting each other.
fn set_append_on_standard_error() -> Result<()> {
    let stream = std::io::stderr();
    Ok(fcntl_setfl(&stream, fcntl_getfl(&stream)? | OFlags::APPEND)?)
}

impl Notes<'_> {
    pub(super) fn add(&mut self, text: impl std::fmt::Display) {
        let text = Error::new(text).to_string();
        if self.seen.insert(text.clone())
            && self.file.as_ref().is_none_or(|it| append(it, &text).is_err())
        {
            self.observer.note(&text);
        }
    }

    /// Passes a note on, even again, while a task may hold the position lock of standard error.
    fn add_during_wait(&mut self, text: impl std::fmt::Display) {
        let (text, stream) = (Error::new(text).to_string(), Path::new("/proc/self/fd/2"));
        if !stream.is_file() {
            self.observer.note(&text);
        } else if set_append_on_standard_error().is_ok() {
            let _ = append(stream, &format!("mosrestore: {text}"));
        }
    }

    fn add_shared(&mut self, path: &Path) {
        self.add(format_args!(
            "{} is not rolled back; output that the job does not repeat exactly may appear twice",
            path.display()
        ));
    }
}

impl Restart {
    /// Makes root act as the owner of the checkpoint, and finds the checkpoint's record. `will_run`
    /// is false if the caller only asks for the obstacles.
    pub fn new(mut checkpoint: Checkpoint, mut options: Options, will_run: bool) -> Result<Self> {
        options.path = RecordDirectory::resolve(&options.path)?;
        let mut relocations = Relocations::default();
        for (old, new) in &options.relocations {
            let new = std::fs::canonicalize(new).about(new.display())?;
            relocations.0.push((RecordDirectory::resolve(old)?.into(), new.into()));
        }
        let owner = namespaces::owner(&checkpoint)?;
        let mut directory = RecordDirectory::beside(&options.path)?.provide(&owner, will_run)?;
        namespaces::become_owner(&owner)?;
        if let Some(name) = checkpoint.manifest.record.as_ref().filter(|_| !directory.is_provided())
        {
            relocations.infer(name, &options.path);
        }
        checkpoint.manifest.relocate(&relocations);
        // A copy of a checkpoint uses the record of the original, unless it has a later one.
        if let Some(name) = &checkpoint.manifest.record {
            let original = RecordDirectory::beside(name.checkpoint.path())?;
            let [own, theirs] = [&directory, &original].map(|it| it.last_change(&name.id));
            if theirs > own && (own.is_none() || relocations.0.is_empty()) {
                directory = original;
            }
        }
        Ok(Self { checkpoint, options, relocations, directory })
    }

    fn kept_beside(&self) -> Kept {
        Kept::beside(&self.options.path, &self.directory)
    }

    /// Returns the places in which a restart from any checkpoint of the job may have kept copies.
    fn copy_places(&self) -> Vec<Name> {
        let manifest = &self.checkpoint.manifest;
        let mut checkpoints = vec![Name::from(self.options.path.clone())];
        if let Some(name) = &manifest.record {
            checkpoints.push(name.checkpoint.clone());
            checkpoints.extend(self.directory.relatives(&name.id));
        }
        let (mut places, mut seen) = (vec![self.kept_beside().prefix], BTreeSet::new());
        for path in checkpoints.iter().map(Name::path) {
            let elsewhere = [KeepDir::chosen(), may_hide_quota(path).then(KeepDir::local)];
            places
                .extend(elsewhere.into_iter().flatten().flatten().map(|it| it.place(path).into()));
        }
        places.extend(checkpoints.into_iter().chain(manifest.copies.clone()));
        places.retain(|it| seen.insert(it.clone()));
        places
    }

    fn examine(&self, options: &Options) -> Result<(Review<'_>, Findings)> {
        let (holders, callers) = (OnceCell::new(), ancestors(std::process::id()));
        let writer = |file| {
            let mut all = holders.get_or_init(|| Holders::scan(&HashSet::new())).of(file);
            all.find(|it| it.may_write && !callers.contains(&it.pid)).map(|it| it.pid)
        };
        let saved = (&self.checkpoint.manifest, self.options.path.as_path());
        let mut review =
            Review::new(&self.directory, saved, |it| self.relocations.place(it), writer)?;
        let kept = self.kept_beside();
        let mut findings = plan::make(&self.checkpoint, options, &review, &holders, &kept)?;
        review.unrepeatable.append(&mut findings.unprotected_logs);
        findings.plan.relocations = self.relocations.clone();
        findings.plan.is_supervised = options.is_supervised;
        Ok((review, findings))
    }

    /// Like [`Self::examine`], but creates the directory of the copies. A supervised job waits
    /// while its files are only busy.
    fn examine_when_idle(&self, options: &Options) -> Result<(Review<'_>, Findings)> {
        let (begin, busy) = (Instant::now(), Some(Override::BusyFiles.option()));
        let mut created: Vec<PathBuf> = Vec::new();
        loop {
            let (review, findings) = self.examine(options)?;
            let obstacles = &findings.obstacles;
            if !obstacles.is_empty() {
                created.drain(..).rev().for_each(|it| drop(std::fs::remove_dir(it)));
            } else if findings.has_copies() {
                created = findings.plan.kept.create()?;
                // The new directories may be among the job's files.
                if !created.is_empty() {
                    continue;
                }
            }
            let is_busy = !obstacles.is_empty() && obstacles.iter().all(|it| it.option == busy);
            if !(self.options.is_supervised && is_busy && begin.elapsed() < BUSY_TIME) {
                return Ok((review, findings));
            }
            std::thread::sleep(BUSY_POLL);
        }
    }

    fn verify_memory(&self) -> Result<()> {
        let mut processes = self.checkpoint.manifest.processes.iter();
        processes.try_for_each(|process| self.checkpoint.verify(&process.memory))
    }

    /// Verifies all data other than the private memory, which is verified while it is loaded.
    fn verify_others(&self) -> Result<()> {
        self.checkpoint.manifest.other_contents().try_for_each(|it| self.checkpoint.verify(it))
    }

    /// Returns everything that prevents a restart. Reads the whole checkpoint.
    pub fn obstacles(&self) -> Result<Vec<Obstacle>> {
        self.verify_memory()?;
        self.verify_others()?;
        let mut obstacles = self.examine(&self.options)?.1.obstacles;
        let checks = [namespaces::probe(), placement::check_size(&self.checkpoint.manifest)];
        obstacles
            .extend(checks.into_iter().filter_map(Result::err).map(|it| Obstacle::new(it, None)));
        Ok(obstacles)
    }

    /// Restarts the job, and waits until it has ended. The calling process must have one thread, and
    /// can create no further process afterwards.
    pub fn run(self, observer: &mut dyn Observer) -> Result<ExitStatus> {
        // The helpers inherit the lock. The job gets its own rules back.
        crate::supervisor::stay_at_home()?;
        self.verify_others()?;
        self.await_memory(observer)?;
        proc::raise_file_limit();
        let mut notes = Notes { observer, file: None, seen: HashSet::new(), stale_logs: None };
        let (plan, companions) = self.prepare(&mut notes)?;
        let status = launch::launch(self.checkpoint, plan, companions, &mut notes)?;
        if status.success() {
            check_logs(&self.directory, &self.options, &mut notes)?;
        }
        Ok(status)
    }

    /// Waits until the job fits, before anything is modified. Init repeats the search, so that only
    /// the job inherits the reservation.
    fn await_memory(&self, observer: &mut dyn Observer) -> Result<()> {
        let (manifest, note) = (&self.checkpoint.manifest, |text: String| observer.note(&text));
        let own = std::process::id();
        let (placement, _) = Placement::find(manifest, own, self.options.is_supervised, note)?;
        placement.exclude(own)
    }

    fn prepare(&self, notes: &mut Notes<'_>) -> Result<(Plan, Companions)> {
        let (mut deferred, mut barriers) = (Vec::new(), Barriers::default());
        let mut options = self.options.clone();
        for round in 0..MAX_REVIEWS {
            let (mut review, mut findings) = self.examine_when_idle(&options)?;
            // The files and the free space may change during the wait.
            while barriers.raise(&findings, &mut options, notes.observer)? {
                (review, findings) = self.examine_when_idle(&options)?;
            }
            let Findings { plan, obstacles, notes: found, copy_scope, .. } = findings;
            if let Some((last, others)) = obstacles.split_last() {
                deferred.iter().for_each(|text| notes.add(text));
                others.iter().for_each(|obstacle| notes.observer.note(&obstacle.refusal()));
                refuse!("{}", last.refusal());
            }
            deferred.extend(found);
            self.supersede_others(&plan, &review)?;
            if !review.has_work() {
                let [log, _] = self.kept_beside().path(".log");
                notes.file = plan.owns_standard_error().then_some(log);
                for (old, new) in &self.relocations.0 {
                    notes.add(format_args!("the job finds {old} at {new}"));
                }
                deferred.iter().for_each(|text| notes.add(text));
                let companions = Companions::new(self, &plan, &review, barriers, notes)?;
                return Ok((plan, companions));
            }
            if round == 0 {
                self.verify_memory()?;
                namespaces::probe()?;
            }
            match self.undo(&review, &plan, copy_scope) {
                Err(error) if error.is_transient() => {}
                undone => deferred.extend(undone?),
            }
        }
        refuse!("other programs keep changing the job's files")
    }

    /// Supersedes the records of the job's other checkpoints, if the restart changes files.
    fn supersede_others(&self, plan: &Plan, review: &Review<'_>) -> Result<()> {
        let Some(name) = &self.checkpoint.manifest.record else { return Ok(()) };
        let rolled_back = plan.files.iter().filter(|it| matches!(it.1, Step::RollBack { .. }));
        let paths: Vec<_> = rolled_back.map(|it| it.0.path()).collect();
        let only = (!review.has_work()).then_some(&paths[..]);
        if only.is_some_and(<[_]>::is_empty) {
            return Ok(());
        }
        self.directory.supersede_others(&name.id, &self.options.path, only)
    }

    /// Undoes the recorded changes. Returns a note if files have been kept.
    fn undo(&self, review: &Review<'_>, plan: &Plan, scope: CopyScope) -> Result<Option<String>> {
        let [directory, shown] = plan.kept.new_path(Path::new("undone"));
        let count = review.keep(scope, &directory)?;
        let undone = crate::signals::blocked(|| review.undo())
            .about("undoing the job's changes since the checkpoint");
        if undone.as_ref().is_err_and(Error::is_transient) && count > 0 {
            std::fs::remove_dir_all(&directory)?;
        }
        if let Some(error) =
            undone.as_ref().err().filter(|it| it.is(libc::ENOSPC) || it.is(libc::EDQUOT))
        {
            let option = Override::DiscardChanges.option();
            refuse!("{error}; free some space, and complete the restart with {option}");
        }
        undone?;
        // tar(1) compares the time of a directory before and after its entries.
        for file in self.checkpoint.manifest.files.iter().filter(|it| it.is_directory()) {
            if review.changes_entries(file.path.path()) {
                set_modified(file.path.path(), file.modified);
            }
        }
        let shown = shown.display();
        let note = || {
            format!(
                "the job's changes since the checkpoint are undone; its newer files can be found in {shown}"
            )
        };
        Ok((count > 0).then(note))
    }
}

/// Fails if the lines of an abandoned run may have misled the job, which has ended.
fn check_logs(directory: &RecordDirectory, options: &Options, notes: &mut Notes<'_>) -> Result<()> {
    let Some(logs) = notes.stale_logs.take() else { return Ok(()) };
    let outstanding = directory.outstanding(|it| it == std::process::id(), || true);
    let backlog = outstanding.map_or(logs.worst_case, |it| it.settled());
    let Some(doubts) = backlog.doubts() else { return Ok(()) };
    // The job may have written to the same file through another description.
    let _ = rustix::fs::seek(std::io::stderr(), rustix::fs::SeekFrom::End(0));
    let text = format!("the job has ended, but may have skipped work: {doubts}; check its results");
    if !options.overrides.contains(&Override::SharedLogs) {
        let option = Override::SharedLogs.option();
        refuse!(
            "{text} (in future, give it a log that nothing else changes, or use {option} if it only writes logs)"
        );
    }
    notes.add(text);
    Ok(())
}

/// The recorder, the watchers and the guards of a restarted job, which run outside its namespaces.
pub(super) struct Companions {
    recording: Option<(Recording, Start)>,
    /// The path of each file of the manifest that is still to be rolled back, and the output that the
    /// abandoned run has left in it.
    candidates: HashMap<usize, (Name, Option<Owed>)>,
    /// The watchers, each with the id of its process in the job.
    watchers: Vec<(u32, Helper)>,
    guards: Vec<Helper>,
    /// These last until the guards run.
    barriers: Barriers,
}

impl Companions {
    fn new(
        restart: &Restart,
        plan: &Plan,
        review: &Review<'_>,
        barriers: Barriers,
        notes: &mut Notes<'_>,
    ) -> Result<Self> {
        let manifest = &restart.checkpoint.manifest;
        let guards = guard::spawn(plan, &restart.copy_places())?;
        let mut companions = Self {
            recording: None,
            candidates: HashMap::new(),
            watchers: Vec::new(),
            guards,
            barriers,
        };
        for trigger in &manifest.triggers {
            companions
                .watchers
                .push((trigger.process, watcher::spawn(trigger.signal, trigger.file.path())?));
        }
        let mut owed: Vec<_> = review.shared_logs().filter_map(|path| review.owed(path)).collect();
        review.shared_logs().for_each(|path| notes.add_shared(path));
        let mut files = Vec::new();
        for (index, (path, step)) in plan.files.iter().enumerate() {
            let is_shared = *step == Step::Share;
            let Some(file) = OpenFile::new(manifest, index) else { continue };
            files.push(OpenFile { path: path.clone(), expected: None, is_shared, ..file });
            if is_appended(manifest, index) && is_standard_error(path.path()) {
                set_append_on_standard_error()?;
            }
            let left = review.owed(path.path());
            if is_shared && review.may_repeat(path.path()) {
                notes.add_shared(path.path());
            }
            if is_shared {
                owed.extend(left);
            } else {
                companions.candidates.insert(index, (path.clone(), left));
            }
        }
        let Some(name) = &manifest.record else { return Ok(companions) };
        let name = RecordName { checkpoint: restart.options.path.clone().into(), ..name.clone() };
        // The record of a job that is still running remains that job's.
        let record = if review.is_running() { Relative::temporary()? } else { (&name).into() };
        let parent = std::os::unix::process::parent_id();
        let supervisor =
            Some(parent).filter(|it| proc::program(*it).is_some_and(|it| it == "mosrun"));
        let (owner, held) = (Owner::current()?, held_paths(manifest));
        let mut backlog = manifest.backlog.clone().unwrap_or_default();
        backlog
            .unrepeated
            .extend(review.unrepeatable.iter().map(|it| restart.relocations.place(it).into()));
        if !(review.unrepeatable.is_empty()
            || review.is_running()
            || restart.options.overrides.contains(&Override::SharedLogs))
        {
            notes.add(format_args!(
                "without {}, the job will fail the final check of {} (usual causes: the file was \
                 rotated, removed or emptied, or the disk has too little room for the undone results)",
                Override::SharedLogs.option(),
                list(review.unrepeatable.iter().map(Name::path))
            ));
        }
        let backlog = (!review.is_running()).then_some(backlog);
        let restarter = std::process::id();
        let start = Start { name, owner, files, held, owed, backlog, restarter };
        let recording = Recording::spawn(&restart.directory, &record, start.restarter, supervisor)?;
        companions.recording = recording.map(|it| (it, start));
        Ok(companions)
    }

    /// Makes the job that `init` creates a recorded one.
    pub(super) fn enrol(&self, init: u32) -> Result<()> {
        self.recording.iter().try_for_each(|(recording, _)| recording.enrol(init))
    }

    /// Notes that a log is shared after all.
    pub(super) fn share(&mut self, index: usize, notes: &mut Notes<'_>) {
        let Some((path, owed)) = self.candidates.remove(&index) else { return };
        notes.add_shared(path.path());
        if let Some((_, start)) = &mut self.recording {
            start.files.iter_mut().filter(|it| it.path == path).for_each(|it| it.is_shared = true);
            start.owed.extend(owed);
        }
    }

    /// Begins the record and renews the registrations. The job is loaded, and has not run yet.
    pub(super) fn start(&mut self, init: u32, notes: &mut Notes<'_>) {
        let mut report = |error: &Error| notes.add(format_args!("{}: {error}", guard::FAILURE));
        self.guards.retain_mut(|it| it.attach(init).inspect_err(&mut report).is_ok());
        self.barriers = Barriers::default();
        if let Some((recording, start)) = &mut self.recording {
            notes.stale_logs = start.complete_backlog();
            match recording.start(start, || Ok(())) {
                Ok(()) => recording.commit(),
                Err(error) => {
                    notes.add(format_args!("the job's changes to files are not recorded: {error}"))
                }
            }
        }
        let mut pids = if self.watchers.is_empty() { Vec::new() } else { vec![init] };
        while let Some(pid) = pids.pop() {
            pids.extend(proc::children(pid));
            let id = Fields::read(pid, "status").and_then(|it| it.last::<u32>("NSpid")).ok();
            while let Some(at) = self.watchers.iter().position(|it| Some(it.0) == id) {
                if let Err(error) = self.watchers.swap_remove(at).1.attach(pid) {
                    notes.add(format_args!("the registration with chpoxctl has ended: {error}"));
                }
            }
        }
    }

    /// Returns the descriptors that are readable when [`Self::relay`] has work.
    pub(super) fn guard_sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.guards.iter().map(AsFd::as_fd)
    }

    /// Passes the notes of the guards on, and reaps those that have exited.
    pub(super) fn relay(&mut self, notes: &mut Notes<'_>) {
        for guard in std::mem::take(&mut self.guards) {
            match guard.message().as_deref() {
                Some("") => {
                    if let Some(status) =
                        guard.reap(GUARD_EXIT_TIME).filter(|it| it.code().is_none())
                    {
                        notes.add(format_args!(
                            "{}: their guard has ended: {status}",
                            guard::FAILURE
                        ));
                    }
                    continue;
                }
                // If standard error is the job's output, only the guard's own log has the note.
                Some(text) if notes.file.is_none() => notes.add_during_wait(text),
                _ => {}
            }
            self.guards.push(guard);
        }
    }

    /// Waits for the guards and the recorder of a job that has ended.
    pub(super) fn wait(&mut self) {
        for guard in self.guards.drain(..) {
            guard.reap(GUARD_EXIT_TIME);
        }
        self.recording.take().into_iter().for_each(|(recording, _)| recording.wait());
    }
}
