// SPDX-License-Identifier: GPL-2.0-only
//! Saves a running job.
//!
//! The job is frozen, described, checked as for a restart, and copied. Everything that cannot be
//! saved or restarted is thus refused before any large copy. The job continues after every failure.

mod context;
mod descriptors;
mod files;
mod inotify;
pub(crate) mod ipc;
mod memory;
mod pipes;
mod process;
pub(crate) mod sandbox;
pub(crate) mod sockets;
mod terminals;
mod thread;
mod traversals;
mod tree;

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde::Serialize;

use crate::error::{Context, Error, Result, refuse};
use crate::holders::{self, Holders};
use crate::image::{Arg, KeepAlive, call, word_at};
use crate::manifest::{CONFINEMENT, Clocks, GUARD_REGIONS, Manifest, Owner, Processor};
use crate::record::{DiskUsage, writeback};
use crate::store::Writer;
use crate::{Observer, proc, signals};
use context::NewRecord;
use descriptors::Opens;
use files::Files;
use tree::Job;

/// The time for which a save is repeated while the job is in a passing state.
const PATIENCE: Duration = Duration::from_secs(30);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// The time between two checks whether a save that waits for the disk is cancelled.
const SYNC_POLL: Duration = Duration::from_millis(100);
/// The remedy if `chkexit` is refused, although root or an option could restart the job.
const KEEPS_JOB: &str = "checkpoint and chkstop save it anyway";

/// The state of the job after a successful save.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Afterwards {
    /// It continues.
    Continue,
    /// It is stopped until it receives `SIGCONT`.
    Stop,
    /// It is killed.
    Exit,
}

/// The result of a save.
#[derive(Serialize, Debug)]
pub struct Saved {
    /// The checkpoint.
    pub file: String,
    /// Its size.
    pub bytes: u64,
    /// The number of live processes in the job.
    pub processes: usize,
    /// The number of their threads.
    pub threads: usize,
    /// The microseconds for which the job was frozen.
    pub freeze_us: u64,
    /// The microseconds until the checkpoint was on the disk.
    pub total_us: u64,
    /// Whether a standard stream is a pipe or a socket to a process outside the job.
    pub has_outside_stream: bool,
    /// The numbers of those streams.
    #[serde(skip)]
    pub outside_streams: Vec<u32>,
    /// Whether a restart by the saving process would lose a sandbox or a security label.
    pub has_sandbox: bool,
    /// Whether the saving process could not create the namespaces of a restart.
    pub needs_root: bool,
}

impl Saved {
    /// Returns how the job can be restarted, if a plain `mosrestore` by the caller is refused.
    pub fn caveat(&self) -> Option<&'static str> {
        match (self.needs_root, self.has_sandbox) {
            (false, false) => None,
            (false, true) => Some(
                "a restart cannot restore the job's security label; it needs mosrestore --unconfined",
            ),
            (true, false) => {
                Some("a restart needs a user namespace; without one, root must run mosrestore")
            }
            (true, true) => Some(
                "a restart needs a user namespace, and cannot restore the job's security label; \
                 root must run mosrestore --unconfined",
            ),
        }
    }
}

/// A request to save a job.
pub struct Request<'a> {
    /// A process of the job, or the `mosrun` or `mosrestore` that stands in for it.
    pub pid: u32,
    /// The checkpoint to create or to replace.
    pub file: &'a Path,
    /// The state of the job afterwards.
    pub afterwards: Afterwards,
    /// Whether the user expects no save at this time. It then leaves half of the free space.
    pub is_early: bool,
    /// Returns true to abandon the save.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

/// The state of one attempt that all its parts share.
struct Attempt<'a> {
    request: &'a Request<'a>,
    observer: &'a mut dyn Observer,
    job: &'a Job,
    owner: &'a Owner,
    outsiders: OnceCell<Holders>,
    /// The bytes copied so far, and an estimate of all.
    done: u64,
    total: u64,
}

impl Request<'_> {
    fn check_cancelled(&self) -> Result<()> {
        if (self.is_cancelled)() {
            refuse!("the save was cancelled");
        }
        Ok(())
    }
}

impl Attempt<'_> {
    /// Returns the other processes that use files. They are only looked for on demand.
    fn outsiders(&self) -> &Holders {
        self.outsiders.get_or_init(|| Holders::scan(&self.job.pids()))
    }

    fn advance(&mut self, bytes: usize) -> Result<()> {
        self.done += bytes as u64;
        self.observer.progress(self.done, self.total.max(self.done));
        self.request.check_cancelled()
    }
}

/// Returns a new name for a checkpoint of `program`, in the user's state directory.
pub fn default_file(program: &str, pid: u32) -> Result<PathBuf> {
    use std::os::unix::fs::DirBuilderExt;
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let state = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
    let Some(directory) = state.map(|state| state.join("openmosix")) else {
        refuse!("HOME is not set; name the checkpoint with -C FILE");
    };
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    created.about(directory.display())?;
    let is_plain = |c: char| c.is_alphanumeric() || "+_.".contains(c);
    let program = program.replace(|c| !is_plain(c), "_");
    // A process id is used again after a reboot, when the old checkpoint matters most.
    let mut names = (1..).map(|number| directory.join(format!("{program}-{pid}-{number}.ckpt")));
    Ok(names.find(|path| path.symlink_metadata().is_err()).unwrap_or_default())
}

/// Returns [`default_file`] for a running process.
pub fn file_for_process(pid: u32) -> Result<PathBuf> {
    default_file(&proc::text(pid, "comm").unwrap_or_default(), pid)
}

/// Saves a job.
pub fn save(request: &Request<'_>, observer: &mut dyn Observer) -> Result<Saved> {
    proc::raise_file_limit();
    let (begin, mut backoff) = (Instant::now(), Duration::from_millis(10));
    // A checkpoint that this one replaces needs the same namespaces.
    let needs_root = match crate::restart::probe_namespaces() {
        Err(error) if request.afterwards == Afterwards::Exit => {
            refuse!("the job could not be restarted: {error}; {KEEPS_JOB}")
        }
        probed => probed.is_err(),
    };
    let keep_alive = KeepAlive::start()?;
    // The first attempt to save a large job can take longer than `PATIENCE` by itself.
    let mut is_first = true;
    loop {
        match attempt(request, observer, &keep_alive) {
            Err(error) if error.is_transient() && (is_first || begin.elapsed() < PATIENCE) => {
                is_first = false;
                request.check_cancelled()?;
                std::thread::sleep(backoff);
                backoff = MAX_BACKOFF.min(2 * backoff);
            }
            Ok(saved) => {
                let total_us = begin.elapsed().as_micros() as u64;
                return Ok(Saved { total_us, needs_root, ..saved });
            }
            failed => return failed,
        }
    }
}

fn attempt(
    request: &Request<'_>,
    observer: &mut dyn Observer,
    keep_alive: &KeepAlive,
) -> Result<Saved> {
    let writer = Writer::create(request.file)?;
    let begin = Instant::now();
    let job = Job::freeze(request, keep_alive)?;
    let owner = context::owner(&job)?;
    let mut record = NewRecord::new(request, &job, &owner)?;
    // After a failure, the file goes before the job continues. It may have filled the disk.
    let mut writer = writer;
    if job.owner.0 != nix::unistd::geteuid().as_raw() {
        // Root restarts a checkpoint as the owner of its file.
        writer.set_owner(job.owner.0, job.owner.1)?;
    }
    let outsiders = OnceCell::new();
    let mut attempt =
        Attempt { request, observer, job: &job, owner: &owner, outsiders, done: 0, total: 0 };
    let (mut manifest, files) = describe(&mut attempt, &mut writer)?;
    manifest.record = record.stored_name();
    manifest.directories = context::directories(&manifest);
    manifest.validate()?;
    let has_sandbox = record.check(&manifest, request, &owner)?;
    let outputs = copy(&mut attempt, &mut manifest, files, &mut writer)?;
    check_size(&mut attempt, &manifest)?;
    let (file, bytes) = writer.usage();
    let usage = DiskUsage { bytes, inodes: 0 };
    let has_room = usage.fits_in(file);
    if request.is_early && !has_room {
        refuse!("the job may need the little space that is left on the disk");
    }
    record.start(&attempt, &mut manifest)?;
    check_frozen(&job)?;

    // A job that continues waits for the disk only if it may need the space of the second checkpoint,
    // or if the sync could consume the error of one of its later writes.
    let continues = request.afterwards == Afterwards::Continue;
    let may_lack_space = !has_room || writer.may_exceed_quota();
    let may_lose_error = outputs.iter().any(|(_, file)| writeback::needs_server_flush(file));
    let job = (!continues || may_lack_space || may_lose_error).then_some(job);
    // After a failure, the file still goes first.
    let writer = writer;
    let thawed = job.is_none().then(|| begin.elapsed());
    let (flush, manifest) = (writer.flusher()?, Arc::new(manifest));
    let synced = manifest.clone();
    sync(move || flush().and_then(|()| context::sync(&synced, outputs)), request, observer)?;
    let check = || job.iter().filter(|_| !continues).try_for_each(check_frozen);
    let bytes = writer.commit(&manifest, check)?;
    let spool = record.check_spool(&owner);
    record.commit(&owner).about("the job is saved, but its other checkpoints are not updated")?;
    let frozen = thawed.unwrap_or(begin.elapsed());
    if let Some(job) = job.filter(|_| !continues) {
        check_frozen(&job).about("the job has continued since its checkpoint; save it again")?;
        if request.afterwards == Afterwards::Exit {
            sockets::release_ports(&job, &manifest);
            ipc::release(&job, &manifest.ipc);
        }
        end(job, request.afterwards)?;
    }
    spool.unwrap_or_else(|it| observer.note(&it.to_string()));
    Ok(Saved {
        file: request.file.to_string_lossy().into(),
        bytes,
        processes: manifest.processes.len(),
        threads: manifest.processes.iter().map(|process| process.threads.len()).sum(),
        freeze_us: frozen.as_micros() as u64,
        total_us: 0,
        has_outside_stream: !manifest.outside_streams().is_empty(),
        outside_streams: manifest.outside_streams(),
        has_sandbox,
        needs_root: false,
    })
}

/// Warns if a restart would lack memory in this cluster, and keeps such a job from being ended.
/// Processes that share pages on another node each need their own after a restart.
fn check_size(attempt: &mut Attempt<'_>, manifest: &Manifest) -> Result<()> {
    match crate::restart::check_size(manifest) {
        Err(error) if attempt.request.afterwards == Afterwards::Exit => {
            refuse!("the job could not be restarted: {error}; {KEEPS_JOB}")
        }
        // The text has no sizes, so that `mosrun -A` prints it once.
        Err(_) => attempt.observer.note(
            "a restart would lack memory at home or on the other nodes; mosrestore -I shows why",
        ),
        Ok(()) => {}
    }
    Ok(())
}

/// Fails if the job has continued, as it does while this process is stopped.
fn check_frozen(job: &Job) -> Result<()> {
    job.members.iter().try_for_each(|it| it.image.check_frozen().about(&it.name))
}

/// Runs `work`, which writes to disks. That may take any time, so a thread does it, which a cancelled
/// save leaves behind.
fn sync(
    work: impl FnOnce() -> Result<()> + Send + 'static,
    request: &Request<'_>,
    observer: &mut dyn Observer,
) -> Result<()> {
    let (sender, receiver) = mpsc::channel();
    std::thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    loop {
        match receiver.recv_timeout(SYNC_POLL) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Disconnected) => refuse!("a thread has failed"),
            Err(RecvTimeoutError::Timeout) => request.check_cancelled()?,
        }
        observer.syncing();
    }
}

/// Returns the manifest without the contents of memory and files, and the files to copy.
fn describe(attempt: &mut Attempt<'_>, writer: &mut Writer) -> Result<(Manifest, Files)> {
    let job = attempt.job;
    let (mut files, mut opens, mut processes) = (Files::default(), Opens::default(), Vec::new());
    for (index, member) in job.members.iter().enumerate() {
        let described = process::describe(job, index, &mut files).and_then(|mut process| {
            process.descriptors = opens.add_descriptors(job, index, &mut files)?;
            Ok(process)
        });
        processes.push(described.about(&member.name)?);
    }
    // The clocks are read after all timers, so that no timer expires early by the job's clock.
    let clocks = read_clocks(job)?;
    let (opens, pipes) = opens.finish(attempt, &mut processes, writer)?;
    let ipc = ipc::describe_all(job, &processes, writer)?;
    let sandboxes = sandbox::describe(job, &mut processes, &opens)?;
    files.classify(attempt)?;
    context::check_readable(&processes, attempt.owner)?;

    let system = rustix::system::uname();
    let has_guards = processes.iter().any(|process| !process.guards.is_empty());
    let mut settings = processes.iter().map(|process| &process.settings);
    let is_confined = settings.any(|it| it.is_confined_beyond(&BTreeSet::new()));
    let features = [has_guards.then_some(GUARD_REGIONS), is_confined.then_some(CONFINEMENT)];
    let manifest = Manifest {
        requires: features.into_iter().flatten().map(String::from).collect(),
        host: system.nodename().to_string_lossy().into(),
        kernel: system.release().to_string_lossy().into(),
        clocks,
        processor: Processor::current()?,
        vdso: crate::restart::vdso::save(writer)?,
        caller: job.caller,
        main: job.main,
        owner: Some(attempt.owner.clone()),
        record: None,
        directories: Vec::new(),
        backlog: None,
        copies: crate::restart::guarded_places(job.members[0].image.pid, job.owner.0)?,
        traversals: traversals::describe(job, &processes, attempt.owner)?,
        triggers: context::triggers(job, attempt.request)?,
        processes,
        zombies: job.zombies(),
        files: files.describe(),
        pipes,
        opens,
        ipc,
        sandboxes,
    };
    Ok((manifest, files))
}

/// Adds the contents of memory and files. Returns the files that must be on the disk first.
fn copy(
    attempt: &mut Attempt<'_>,
    manifest: &mut Manifest,
    files: Files,
    writer: &mut Writer,
) -> Result<files::Outputs> {
    attempt.total =
        files.bytes_to_copy() + attempt.job.members.iter().map(|it| it.memory_size).sum::<u64>();
    memory::copy_all(attempt, &mut manifest.processes, writer)?;
    let outputs;
    (manifest.files, outputs) = files.copy(attempt, writer)?;
    ipc::copy_segments(attempt, &mut manifest.ipc, &mut manifest.files, writer)?;
    manifest.validate().map(|()| outputs)
}

fn read_clocks(job: &Job) -> Result<Clocks> {
    let read = |clock: i32| -> Result<i64> {
        let time =
            &call!(job.members[0].image, SYS_clock_gettime, clock, Arg::Room(16))?.buffers[0];
        Ok((word_at(time, 0) * 1_000_000_000 + word_at(time, 1)) as i64)
    };
    Ok(Clocks {
        realtime: read(libc::CLOCK_REALTIME)?,
        monotonic: read(libc::CLOCK_MONOTONIC)?,
        boottime: read(libc::CLOCK_BOOTTIME)?,
    })
}

/// Stops or kills a frozen job, so that none of its processes runs again.
fn end(job: Job, afterwards: Afterwards) -> Result<()> {
    let signal = if afterwards == Afterwards::Stop { Signal::SIGSTOP } else { Signal::SIGKILL };
    let pids: Vec<u32> = job.members.iter().map(|member| member.image.pid).collect();
    let exits: Vec<_> = pids.iter().flat_map(|pid| signals::exit_event(*pid)).collect();
    for &pid in &pids {
        let sent = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid as i32), signal);
        sent.or_else(
            |errno| if errno == nix::Error::ESRCH { Ok(()) } else { Err(Error::from(errno)) },
        )
        .about(format_args!("the job is saved, but {} got no {signal}", holders::describe(pid)))?;
    }
    drop(job);
    // A restart that follows at once must find the job's files closed.
    if afterwards == Afterwards::Exit {
        exits.iter().for_each(signals::await_exit);
    }
    Ok(())
}
