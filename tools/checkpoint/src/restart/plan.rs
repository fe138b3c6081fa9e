// SPDX-License-Identifier: GPL-2.0-only
//! Compares the checkpoint with this node, and decides what a restart does with each file.
//! Nothing is modified here.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::Access;
use serde::{Deserialize, Serialize};

use super::files::{Match, compare};
use super::{Options, vdso};
use crate::error::{Context, Result, refuse};
use crate::holders::{Holder, Holders, ancestors, describe};
use crate::manifest::{File, Manifest, Name, OpenKind, Processor, Role};
use crate::proc::{self, Fields};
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
    /// The file gets its saved state back.
    RollBack,
    /// Other programs write to the file too. The job continues at the caller's position.
    Share,
}

/// The decisions that init carries out.
#[derive(Serialize, Deserialize, Default)]
pub(super) struct Plan {
    pub(super) checkpoint: Name,
    /// The path and the treatment of each file of the manifest.
    pub(super) files: Vec<(Name, Step)>,
    /// The descriptions for which the job gets a descriptor of the caller, with its number.
    pub(super) streams: BTreeMap<usize, u32>,
    /// The files that replace outside streams.
    pub(super) redirected: BTreeMap<usize, Name>,
    /// The descriptors under which the helpers inherit the standard streams.
    pub(super) inherited: [i32; 3],
}

/// Something that prevents a restart.
#[derive(Serialize, Debug)]
pub struct Obstacle {
    /// The cause and the remedy.
    pub text: String,
    /// Whether [`Options::force`] overrides it.
    pub can_force: bool,
}

struct Planner<'a> {
    checkpoint: &'a Checkpoint,
    options: &'a Options,
    plan: Plan,
    obstacles: Vec<Obstacle>,
    holders: OnceCell<Holders>,
}

/// Returns everything that prevents a restart. Reads the whole checkpoint.
pub fn obstacles(checkpoint: &Checkpoint, options: &Options) -> Result<Vec<Obstacle>> {
    let memory = checkpoint.manifest.processes.iter().map(|process| &process.memory);
    memory.into_iter().try_for_each(|content| checkpoint.verify(content))?;
    Ok(make(checkpoint, options)?.1)
}

/// Verifies all data other than the private memory, which is verified while it is loaded.
pub(super) fn make(checkpoint: &Checkpoint, options: &Options) -> Result<(Plan, Vec<Obstacle>)> {
    let manifest = &checkpoint.manifest;
    manifest.other_contents().try_for_each(|content| checkpoint.verify(content))?;
    let plan = Plan {
        checkpoint: std::path::absolute(&options.path)?.into(),
        files: manifest.files.iter().map(|file| (file.path.clone(), Step::Use)).collect(),
        ..Plan::default()
    };
    let mut planner =
        Planner { checkpoint, options, plan, obstacles: Vec::new(), holders: OnceCell::new() };
    for (number, path) in &options.substitutes {
        planner.substitute(*number, path)?;
    }
    if let Err(error) = manifest.processor.check(&Processor::current()?) {
        planner.add(error, false);
    }
    planner.check_vdso()?;
    planner.check_confinement()?;
    planner.check_directories();
    for (index, file) in manifest.files.iter().enumerate() {
        let path = planner.plan.files[index].0.clone();
        match planner.decide(index, file, &path) {
            Ok(step) => planner.plan.files[index].1 = step,
            Err(error) => planner.add(format_args!("{path}: {error}"), false),
        }
    }
    planner.obstacles.retain(|obstacle| !(obstacle.can_force && options.force));
    Ok((planner.plan, planner.obstacles))
}

/// Returns whether the caller has passed `file` as descriptor `number`, opened like `flags`.
fn is_passed(number: u32, file: &Metadata, flags: u32) -> bool {
    let own = std::process::id();
    let mode = |flags: u32| flags as i32 & (libc::O_ACCMODE | libc::O_APPEND);
    let found = fs::metadata(proc::path(own, format_args!("fd/{number}")));
    let info = || Fields::read(own, format_args!("fdinfo/{number}"))?.radix("flags", 8);
    found.is_ok_and(|it| (it.dev(), it.ino()) == (file.dev(), file.ino()))
        && info().is_ok_and(|it| mode(it as u32) == mode(flags) && it as i32 & libc::O_CLOEXEC == 0)
}

/// Returns the descriptions of a file, each with the numbers of its descriptors.
fn descriptions(manifest: &Manifest, index: usize) -> impl Iterator<Item = (usize, u32)> {
    let descriptors = manifest.processes.iter().flat_map(|process| &process.descriptors);
    let is_of_file = move |open: usize| matches!(manifest.opens[open].kind, OpenKind::File { file, .. } if file == index);
    descriptors.map(|it| (it.open, it.number)).filter(move |(open, _)| is_of_file(*open))
}

impl Planner<'_> {
    fn add(&mut self, text: impl std::fmt::Display, can_force: bool) {
        self.obstacles.push(Obstacle { text: crate::Error::new(text).to_string(), can_force });
    }

    fn substitute(&mut self, number: u32, path: &Path) -> Result<()> {
        let manifest = &self.checkpoint.manifest;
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
                self.plan.files[file].0 = path;
            }
            OpenKind::Inherited { .. } => drop(self.plan.redirected.insert(descriptor.open, path)),
            _ => refuse!(
                "descriptor {number} of the job is neither a named file nor a standard stream"
            ),
        }
        Ok(())
    }

    fn check_vdso(&mut self) -> Result<()> {
        let manifest = &self.checkpoint.manifest;
        let vdso = vdso::Replacement::new(self.checkpoint)?;
        for process in &manifest.processes {
            if let Some(thread) = vdso.find_interrupted(process)? {
                let (id, kernel) = (thread.id, &manifest.kernel);
                self.add(
                    format_args!(
                        "thread {id} of {process} was stopped within the vDSO of kernel {kernel}, \
                         and may crash or read a wrong time here; restart it on that kernel"
                    ),
                    true,
                );
            }
        }
        Ok(())
    }

    /// A restarted process is confined like the caller, not as it was at the save.
    fn check_confinement(&mut self) -> Result<()> {
        let own_labels = proc::security_labels(std::process::id())?;
        for process in &self.checkpoint.manifest.processes {
            if process.settings.is_landlocked {
                self.add(format_args!("{process} would lose its Landlock sandbox"), true);
            }
            for label in process.settings.security_labels.difference(&own_labels) {
                self.add(format_args!("{process} would lose its security label {label:?}"), true);
            }
        }
        Ok(())
    }

    fn check_directories(&mut self) {
        let manifest = &self.checkpoint.manifest;
        let mut directories: Vec<_> =
            manifest.processes.iter().map(|it| it.directory.path()).collect();
        directories.sort_unstable();
        directories.dedup();
        for directory in directories {
            if let Err(errno) = rustix::fs::access(directory.join("."), Access::EXEC_OK) {
                let error = crate::Error::from(errno);
                self.add(
                    format_args!("the working directory {}: {error}", directory.display()),
                    false,
                );
            }
        }
        for path in manifest.pipes.iter().filter_map(|pipe| pipe.path.as_ref()) {
            if fs::metadata(path.path()).is_ok_and(|it| !it.file_type().is_fifo()) {
                self.add(format_args!("{path} is no longer a FIFO"), false);
            }
        }
    }

    fn decide(&mut self, index: usize, file: &File, name: &Name) -> Result<Step> {
        let path = name.path();
        if matches!(file.role, Role::Deleted | Role::Memory) {
            return Ok(Step::Copy);
        }
        let metadata = match fs::metadata(path) {
            Ok(metadata) if metadata.mode() & libc::S_IFMT == file.mode & libc::S_IFMT => metadata,
            _ if file.role == Role::Program => return Ok(Step::Copy),
            Ok(_) => refuse!("the type of the file has changed"),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return self.decide_missing(file, name);
            }
            Err(error) => return Err(error.into()),
        };
        let found = || compare(self.checkpoint, file, &fs::File::open(path)?);
        match file.role {
            Role::Program if found().is_ok_and(|found| found == Match::Equal) => Ok(Step::Use),
            Role::Program => Ok(Step::Copy),
            Role::Input => {
                let modified = metadata
                    .mtime()
                    .saturating_mul(1_000_000_000)
                    .saturating_add(metadata.mtime_nsec());
                let is_same = match file.content {
                    Some(_) => found()? == Match::Equal,
                    None => (metadata.size(), modified) == (file.size, file.modified),
                };
                if !is_same {
                    self.add(
                        format_args!("the input file {name} has changed since the checkpoint"),
                        true,
                    );
                }
                self.find_streams(index, &metadata);
                Ok(Step::Use)
            }
            Role::Output | Role::Mutable => {
                if metadata.uid() != rustix::process::geteuid().as_raw() {
                    rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK)?;
                }
                let found = found()?;
                self.decide_written(index, file, name, (&metadata, found))
            }
            _ => Ok(Step::Use),
        }
    }

    fn decide_missing(&mut self, file: &File, name: &Name) -> Result<Step> {
        let has_directory = name.path().parent().is_some_and(Path::is_dir);
        match file.role {
            Role::Other => refuse!("it is missing"),
            _ if !has_directory && !file.is_volatile => refuse!("its directory is missing"),
            Role::Input if file.full_copy().is_none() => {
                refuse!("it is missing; name its new place with -O")
            }
            // Temporary files disappear when the job continues after a save, and with a reboot.
            Role::Input if !file.is_volatile && !self.options.is_supervised => {
                self.add(format_args!("the input file {name} is missing"), true)
            }
            _ if file.full_copy().is_none() => {
                self.add(format_args!("the output file {name} is missing"), true)
            }
            _ => {}
        }
        Ok(Step::Create)
    }

    fn decide_written(
        &mut self,
        index: usize,
        file: &File,
        name: &Name,
        (metadata, found): (&Metadata, Match),
    ) -> Result<Step> {
        let is_stream = self.find_streams(index, metadata);
        // The shell that starts the restart may have opened the file for it.
        let holders = self.holders.get_or_init(|| Holders::scan(&Default::default()));
        let callers = ancestors(std::process::id());
        let is_caller = |pid| (is_stream || file.role == Role::Output) && callers.contains(&pid);
        let disturbs_readers = file.role == Role::Mutable && found != Match::Equal;
        let conflicts =
            |holder: &Holder| !is_caller(holder.pid) && (holder.may_write || disturbs_readers);
        let user = holders.of((metadata.dev(), metadata.ino())).find(conflicts).map(|it| it.pid);
        match user {
            Some(_)
                if is_stream
                    && file.role == Role::Output
                    && (self.options.is_supervised || self.options.force) =>
            {
                return Ok(Step::Share);
            }
            Some(pid) => {
                self.add(format_args!("{} has {name} open; end it first", describe(pid)), true)
            }
            None => {}
        }
        let is_repairable = match found {
            Match::Equal | Match::Longer => true,
            // The job may have overwritten the file. The newer contents are kept.
            Match::Shorter | Match::Different => file.full_copy().is_some(),
        };
        if file.role == Role::Output && !is_repairable {
            self.add(
                format_args!(
                    "the output file {name} no longer begins with what the job had written"
                ),
                true,
            );
        }
        Ok(if found == Match::Equal { Step::Use } else { Step::RollBack })
    }

    /// Gives the job those descriptors of the caller that are the same file, opened in the same
    /// way. A script that writes after the job then continues at the job's position, and a lock that
    /// the job has inherited is still its own.
    fn find_streams(&mut self, index: usize, metadata: &Metadata) -> bool {
        let manifest = &self.checkpoint.manifest;
        let mut is_stream = false;
        for (open, number) in descriptions(manifest, index) {
            if is_passed(number, metadata, manifest.opens[open].flags) {
                self.plan.streams.entry(open).or_insert(number);
                is_stream = true;
            }
        }
        is_stream
    }
}

impl Plan {
    /// Returns whether standard error is a file in which the job continues at its saved position.
    pub(super) fn owns_standard_error(&self) -> bool {
        let Ok(stream) = rustix::fs::fstat(io::stderr()) else { return false };
        let is_stream =
            |it: Metadata| it.is_file() && (it.dev(), it.ino()) == (stream.st_dev, stream.st_ino);
        self.files.iter().any(|(path, step)| {
            *step != Step::Share && fs::metadata(path.path()).is_ok_and(is_stream)
        })
    }

    /// Returns an unused path beside the checkpoint for the newer contents of `file`.
    pub(super) fn keep_path(&self, file: &Path) -> PathBuf {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let name: String = name.chars().take(32).collect();
        let path = |number: u64| {
            let mut path = self.checkpoint.path().as_os_str().to_owned();
            path.push(format!(".{name}.{number}"));
            PathBuf::from(path)
        };
        (1..).map(path).find(|path| path.symlink_metadata().is_err()).unwrap_or_default()
    }
}
