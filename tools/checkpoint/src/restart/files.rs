// SPDX-License-Identifier: GPL-2.0-only
//! Creates the missing files and pipes of a job, and rolls the written files back.

use std::collections::HashMap;
use std::fs;
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, CWD, FileType, MemfdFlags, Mode, OFlags, SealFlags};
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags};

use super::Report;
use super::contents::{CHANGED, Match, compare, write_back};
use super::plan::{Backup, Plan, Step};
use crate::error::{Context, Error, Result};
use crate::manifest::{Directory, File, Name, Pipe, Role};
use crate::record::{copy_sparse, is_appended, modified, set_modified, writeback};
use crate::store::Checkpoint;

/// Returns the path by which the other processes of the namespace open a descriptor of init.
fn through_init(descriptor: &impl AsRawFd) -> Name {
    Name::Text(format!("/proc/1/fd/{}", descriptor.as_raw_fd()))
}

/// The files and pipes of a job, ready to be opened. Dropping this value before
/// [`Provided::finish`] removes the files that were created.
#[derive(Default)]
pub(super) struct Provided {
    /// The path at which each file and each pipe of the manifest can be opened.
    pub(super) files: Vec<Name>,
    pub(super) pipes: Vec<Name>,
    /// The descriptor of each file that is a memfd, by the file's index.
    pub(super) memfds: HashMap<usize, RawFd>,
    /// The descriptors that keep the objects without a name alive, with the seals that they get.
    held: Vec<(OwnedFd, u32)>,
    /// The descriptors that keep the data in the pipes.
    pipe_ends: Vec<OwnedFd>,
    /// A tmpfs without a mount point.
    scratch: Option<OwnedFd>,
    created: Vec<PathBuf>,
    /// The permissions that files get back, once the job has opened them.
    modes: Vec<(PathBuf, u32)>,
}

impl Provided {
    pub(super) fn new(checkpoint: &Checkpoint, plan: &Plan) -> Result<Self> {
        let mut provided = Self::default();
        for directory in &checkpoint.manifest.directories {
            provided.directory(directory).about(&directory.path)?;
        }
        for (file, (path, step)) in checkpoint.manifest.files.iter().zip(&plan.files) {
            let place = match step {
                Step::Copy => provided.copy(checkpoint, file),
                Step::Create => {
                    provided.create(checkpoint, file, path.path()).map(|()| path.clone())
                }
                Step::Share if !path.path().exists() => {
                    let empty =
                        File { mode: file.mode, modified: file.modified, ..File::default() };
                    provided.create(checkpoint, &empty, path.path()).map(|()| path.clone())
                }
                Step::Use | Step::RollBack { .. } | Step::Share => {
                    provided.unprotect(file, path.path()).map(|()| path.clone())
                }
            };
            provided.files.push(place.about(path)?);
            // The error of a shared file may be that of another program.
            if matches!(step, Step::Use | Step::RollBack { .. })
                && matches!(file.role, Role::Output | Role::Mutable)
            {
                writeback::forget(path.path());
            }
        }
        for pipe in &checkpoint.manifest.pipes {
            let name = pipe.path.as_ref().map_or("a pipe".into(), Name::to_string);
            let place = provided.pipe(checkpoint, pipe).about(name)?;
            provided.pipes.push(place);
        }
        Ok(provided)
    }

    /// Creates a temporary directory again, if it is missing.
    fn directory(&mut self, directory: &Directory) -> Result<()> {
        let path = directory.path.path();
        if path.symlink_metadata().is_err() {
            fs::DirBuilder::new().mode(0o700).create(path)?;
            self.created.push(path.into());
            self.modes.push((path.into(), directory.mode));
        }
        Ok(())
    }

    /// Lets the job open one of its own files again that was write-protected while it was open.
    fn unprotect(&mut self, file: &File, path: &Path) -> Result<()> {
        if matches!(file.role, Role::Output | Role::Mutable)
            && rustix::fs::access(path, Access::WRITE_OK).is_err()
            && fs::metadata(path)?.uid() == rustix::process::geteuid().as_raw()
        {
            let mode = fs::metadata(path)?.permissions().mode();
            fs::set_permissions(path, fs::Permissions::from_mode(mode | 0o200))?;
            self.modes.push((path.into(), mode));
        }
        Ok(())
    }

    /// Returns a file without a name in memory.
    fn scratch_file(&mut self, name: &Path) -> Result<OwnedFd> {
        let directory = match &self.scratch {
            Some(directory) => directory,
            None => {
                let context = rustix::mount::fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?;
                rustix::mount::fsconfig_create(&context)?;
                self.scratch.insert(rustix::mount::fsmount(
                    context,
                    FsMountFlags::FSMOUNT_CLOEXEC,
                    MountAttrFlags::empty(),
                )?)
            }
        };
        let name = name.file_name().unwrap_or("file".as_ref());
        let file = rustix::fs::openat(
            directory,
            name,
            OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC,
            Mode::RWXU,
        )?;
        rustix::fs::unlinkat(directory, name, rustix::fs::AtFlags::empty())?;
        Ok(file)
    }

    fn copy(&mut self, checkpoint: &Checkpoint, file: &File) -> Result<Name> {
        let path = file.path.path();
        let in_place = || {
            // NFS has no O_TMPFILE.
            if file.role == Role::Deleted && crate::record::is_silly_renamed(path) {
                let name = path.with_file_name(crate::record::new_id().ok()?);
                let copy = crate::record::create_new(&name).ok()?;
                return fs::remove_file(name).ok().map(|()| copy.into());
            }
            let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
            rustix::fs::open(
                path.parent().filter(|_| file.role == Role::Deleted)?,
                flags,
                Mode::RWXU,
            )
            .ok()
        };
        if file.role == Role::Memory {
            let memory = fs::File::from(rustix::fs::memfd_create(
                path,
                MemfdFlags::ALLOW_SEALING | MemfdFlags::CLOEXEC,
            )?);
            write_back(checkpoint, file, &memory)?;
            let place = through_init(&memory);
            self.modes.push((place.path().into(), file.mode & 0o7777));
            self.memfds.insert(self.files.len(), memory.as_raw_fd());
            self.held.push((memory.into(), file.seals));
            return Ok(place);
        }
        let copy = fs::File::from(in_place().map_or_else(|| self.scratch_file(path), Ok)?);
        write_back(checkpoint, file, &copy)?;
        copy.set_permissions(fs::Permissions::from_mode(file.mode & 0o777 | 0o600))?;
        // A program must not be open for writing.
        let handle = rustix::fs::open(
            through_init(&copy).path(),
            OFlags::PATH | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        let place = through_init(&handle);
        self.modes
            .extend((file.role == Role::Deleted).then(|| (place.path().into(), file.mode & 0o777)));
        self.held.push((handle, 0));
        Ok(place)
    }

    fn create_directories(&mut self, path: &Path) -> Result<()> {
        let missing: Vec<_> = path.ancestors().skip(1).take_while(|it| !it.exists()).collect();
        for directory in missing.into_iter().rev() {
            fs::DirBuilder::new().mode(0o700).create(directory)?;
            self.created.push(directory.into());
        }
        Ok(())
    }

    fn create(&mut self, checkpoint: &Checkpoint, file: &File, path: &Path) -> Result<()> {
        self.create_directories(path)?;
        let new =
            fs::File::options().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        self.created.push(path.into());
        self.modes.push((path.into(), file.mode & 0o777));
        write_back(checkpoint, file, &new)?;
        set_modified(path, file.modified);
        Ok(())
    }

    fn pipe(&mut self, checkpoint: &Checkpoint, pipe: &Pipe) -> Result<Name> {
        let (input, place) = match &pipe.path {
            Some(name) => {
                if !name.path().exists() {
                    self.create_directories(name.path())?;
                    rustix::fs::mknodat(
                        CWD,
                        name.path(),
                        FileType::Fifo,
                        Mode::from_raw_mode(pipe.mode),
                        0,
                    )?;
                    self.created.push(name.path().into());
                }
                (
                    rustix::fs::open(
                        name.path(),
                        OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC,
                        Mode::empty(),
                    )?,
                    name.clone(),
                )
            }
            None => {
                let (output, input) = rustix::pipe::pipe_with(
                    rustix::pipe::PipeFlags::NONBLOCK | rustix::pipe::PipeFlags::CLOEXEC,
                )?;
                let place = through_init(&output);
                self.pipe_ends.push(output);
                (input, place)
            }
        };
        if rustix::io::ioctl_fionread(&input)? > 0 {
            return Err(Error::new("another process is using the FIFO"));
        }
        rustix::pipe::fcntl_setpipe_size(&input, pipe.capacity as usize)?;
        let mut input = fs::File::from(input);
        input.write_all(&checkpoint.bytes(&pipe.content)?)?;
        self.pipe_ends.push(input.into());
        Ok(place)
    }

    /// Seals the shared memory, which the job has mapped by now, and lets go of all objects.
    pub(super) fn finish(mut self) -> Result<()> {
        // A seal can fix the mode.
        self.restore_modes();
        for (memory, seals) in self.held.iter().filter(|(_, seals)| *seals != 0) {
            rustix::fs::fcntl_add_seals(memory, SealFlags::from_bits_retain(*seals))
                .about("sealing shared memory")?;
        }
        self.created.clear();
        Ok(())
    }

    fn restore_modes(&mut self) {
        for (path, mode) in self.modes.drain(..).rev() {
            let _ = fs::set_permissions(path, fs::Permissions::from_mode(mode));
        }
    }
}

impl Drop for Provided {
    fn drop(&mut self) {
        self.restore_modes();
        for path in self.created.iter().rev() {
            let _ = crate::record::remove_any(path);
        }
    }
}

/// Copies the part of a file that a rollback destroys to the place for copies. Returns
/// the path of the copy, and its name for people.
fn keep(plan: &Plan, path: &Path, current: &fs::File, from: u64) -> Result<[PathBuf; 2]> {
    let [kept, shown] = plan.kept.new_path(path);
    let copy = crate::record::create_new(&kept).about(shown.display())?;
    let copied = copy_sparse(current, from, &copy).and_then(|()| Ok(copy.sync_all()?));
    copied.inspect_err(|_| drop(fs::remove_file(&kept))).about(shown.display())?;
    fs::File::open(kept.parent().unwrap_or(Path::new("/")))?.sync_all()?;
    Ok([kept, shown])
}

/// Returns the files that the job writes to their saved state. Their newer contents are kept first.
pub(super) fn roll_back(checkpoint: &Checkpoint, plan: &Plan) -> Result<()> {
    let mut due = Vec::new();
    for (index, (file, (path, step))) in
        checkpoint.manifest.files.iter().zip(&plan.files).enumerate()
    {
        let Step::RollBack { size, modified: time, is_log, backup } = *step else { continue };
        let current = fs::File::options().read(true).write(true).open(path.path()).about(path)?;
        let from = match compare(checkpoint, file, &current).about(path)?.0 {
            Match::Different => 0,
            _ => file.size,
        };
        let copy = || {
            keep(plan, path.path(), &current, from).about(format_args!("keeping the newer {path}"))
        };
        let kept = match if size > from { backup } else { Backup::None } {
            Backup::None => None,
            Backup::Optional => copy().inspect_err(|it| Report::Note(it.to_string()).send()).ok(),
            Backup::Required => Some(copy()?),
        };
        due.push((index, (size, time, is_log), current, from, kept));
    }
    for (index, (size, time, is_log), current, from, kept) in due {
        let (file, path) = (&checkpoint.manifest.files[index], &plan.files[index].0);
        let metadata = current.metadata()?;
        if (metadata.len(), modified(&metadata)) != (size, time) {
            if !is_log {
                return Err(Error::new(format_args!("another program is writing to {path}")));
            }
            kept.iter().for_each(|[kept, _]| drop(fs::remove_file(kept)));
            Report::Shared(index).send();
            continue;
        }
        let rolled_back = restore(checkpoint, index, &current, size, from, is_log);
        if let Some([_, kept]) = kept {
            let (part, kept) = (if from == 0 { "contents" } else { "end" }, kept.display());
            let text = format!(
                "{path} returns to the checkpoint; its newer {part} can be found in {kept}"
            );
            Report::Note(text).send();
        }
        if rolled_back.about(path)? == Match::Equal {
            set_modified(path.path(), file.modified);
        }
    }
    Ok(())
}

/// Restores the contents of a file that has `size` bytes, of which the first `unchanged` need no
/// writeback. Returns the state in which the job finds the file.
fn restore(
    checkpoint: &Checkpoint,
    index: usize,
    current: &fs::File,
    size: u64,
    unchanged: u64,
    is_log: bool,
) -> Result<Match> {
    let file = &checkpoint.manifest.files[index];
    // A log is cut before another program appends to it.
    if size > file.size {
        current.set_len(file.size)?;
    }
    if size.min(unchanged) < file.size {
        write_back(checkpoint, file, current)?;
    }
    // No lock keeps other programs out, and a write after their truncation leaves a hole.
    match compare(checkpoint, file, current)?.0 {
        found @ Match::Equal => Ok(found),
        found @ Match::Longer if is_log => Ok(found),
        found @ Match::Shorter if is_appended(&checkpoint.manifest, index) => Ok(found),
        _ => Err(Error::new(CHANGED)),
    }
}
