// SPDX-License-Identifier: GPL-2.0-only
//! Runs a job, saves it periodically, and restarts it after a node has been lost.
//!
//! The supervisor stays at home as the job's parent and subreaper. A process of the job that loses
//! its guest waits until the supervisor has stopped the others, so that none reacts to its death.

mod schedule;

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use rustix::process::WaitOptions;

use crate::error::{Context, Result, refuse};
use crate::holders::is_helper;
use crate::image::Image;
use crate::record::{RECORDER_TIME, RecordDirectory, SAVE_AGAIN, is_recorder, protects_descendant};
use crate::restart::{INIT_NAME, Override, is_guard};
use crate::save::{self, Afterwards, Request};
use crate::signals::{self, Arrived, Signals, TERMINAL_STOPS};
use crate::{Observer, proc};
use schedule::Schedule;

/// The environment variable that makes the program call [`stop_at_exec`].
const SUPERVISED: &str = "OPENMOSIX_SUPERVISED";
/// The signal with which the kernel reports a lost guest.
const LOSS: Signal = Signal::SIGSTKFLT;
/// The time between checks whether `mosrestore` has loaded the job, or a lost job has ended.
const POLL: Duration = Duration::from_millis(100);
/// The time for which a signal that ends the job waits for the processes of the lost run to exit.
const EXIT_TIME: Duration = Duration::from_secs(10);
/// The time between checks whether the checkpoint and its recorder still exist.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The time for which a new job waits until the recorder of an earlier one has exited.
const SEAL_TIME: Duration = Duration::from_secs(5);
/// The number of restarts from one checkpoint after which the supervisor gives up.
const MAX_RESTARTS: u32 = 3;

/// The jobs that are restarted after the loss of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnLoss {
    /// Those without a pipe or a socket to the outside, which a restart cannot rewind.
    Auto,
    /// Also those with such a stream. A job with a security label of its own is never restarted.
    Always,
    /// None.
    Never,
}

/// The user's choices.
pub struct Supervision {
    /// The checkpoint.
    pub file: PathBuf,
    /// The time from the end of one save to the next.
    pub interval: Duration,
    /// The reaction to a lost node.
    pub on_loss: OnLoss,
    /// Whether a restart gets [`Override::SharedLogs`].
    pub accepts_shared_logs: bool,
}

/// Brings the current process home, and keeps it there.
pub fn stay_at_home() -> Result<()> {
    let system = mosix::System::at("/");
    system.require_openmosix()?;
    system.lock_myself(true)?;
    let is_set = |file| proc::text(std::process::id(), file).map(|it| it != "0");
    // The lock does not cancel a migration whose target has been contacted.
    if is_set("goto")? || is_set("where")? {
        system.lock_myself_at_home()?;
        while is_set("goto")? {
            std::thread::sleep(POLL);
        }
    }
    Ok(())
}

/// Returns whether [`Supervision::run`] has started this instance of the program.
pub fn is_supervised() -> bool {
    std::env::var_os(SUPERVISED)
        .is_some_and(|parent| *parent == *std::os::unix::process::parent_id().to_string())
}

/// Makes `command`, which the current process is about to execute, stop before its first
/// instruction, so that the supervisor can save it.
pub fn stop_at_exec(command: &mut Command) -> Result<()> {
    command.env_remove(SUPERVISED);
    nix::sys::ptrace::traceme().about("stopping the program for its first checkpoint")
}

struct Supervisor<'a> {
    options: &'a Supervision,
    observer: &'a mut dyn Observer,
    inbox: Inbox,
    /// The job's main process, or the `mosrestore` that stands in for it.
    child: u32,
    /// Whether the job can be restarted from the file, or else the reason.
    protection: std::result::Result<(), &'static str>,
    restarts: u32,
    /// The notes of the saves, each of which is passed on once.
    noted: HashSet<String>,
}

impl Supervision {
    /// Runs `command`, another instance of this program that calls [`stop_at_exec`], until the job
    /// has ended. The calling process must have one thread.
    pub fn run(&self, mut command: Command, observer: &mut dyn Observer) -> Result<ExitStatus> {
        // The directories must be usable before the job has done any work.
        drop(crate::store::Writer::create(&self.file)?);
        crate::keep_dir::KeepDir::chosen().transpose()?;
        rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
        let mut subscription = subscribe()?;
        let child = command.env(SUPERVISED, std::process::id().to_string()).spawn()?.id();
        // The child has inherited the caller's signal mask and lock.
        let signals = Signals::block(&TERMINAL_STOPS)?;
        stay_at_home()?;
        if let Some(status) = await_exec(child)? {
            return Ok(status);
        }
        let is_restart = proc::program(child).is_some_and(|name| name == "mosrestore");
        let check = || if is_restart { Ok(()) } else { self.check_unused() };
        let prepared = check().and_then(|()| self.keep_previous(is_restart, observer));
        prepared.inspect_err(|_| kill(vec![child]))?;
        let mut supervisor = Supervisor {
            options: self,
            observer,
            inbox: Inbox {
                signals,
                has_lost: Cell::new(false),
                is_save_due: Cell::new(false),
                deferred: RefCell::default(),
                signalled: Cell::new(None),
            },
            child,
            protection: Err("it has no checkpoint"),
            restarts: 0,
            noted: HashSet::new(),
        };
        if is_restart {
            // The job is the one that this program restarts.
            signals::send(child as i32, Signal::SIGCONT);
            supervisor.await_load();
            supervisor.save(false);
        } else {
            supervisor.save(false);
            signals::send(child as i32, Signal::SIGCONT);
        }
        let mut schedule = Schedule::new(self.interval, Instant::now());
        loop {
            supervisor.inbox.take();
            if supervisor.inbox.has_lost.take() {
                supervisor.recover(subscription, schedule.is_ending(Instant::now()))?;
                subscription = subscribe()?;
                schedule = Schedule::new(self.interval, Instant::now());
            }
            supervisor.inbox.forward(supervisor.child);
            if let Some(status) = supervisor.reap() {
                supervisor.await_recorders();
                return Ok(status);
            }
            if supervisor.inbox.is_save_due.take() {
                schedule.request(Instant::now());
            }
            supervisor.inbox.signalled.take().into_iter().for_each(|it| schedule.note_signal(it));
            match schedule.next().checked_duration_since(Instant::now()) {
                Some(left) => {
                    supervisor.inbox.signals.wait(None, Some(left.min(CHECK_INTERVAL)));
                    if supervisor.protection.is_ok() && !supervisor.has_checkpoint() {
                        supervisor.inbox.is_save_due.set(true);
                    }
                }
                None if supervisor.is_loading() => {
                    supervisor.inbox.signals.wait(None, Some(POLL));
                }
                None => {
                    let begin = Instant::now();
                    let is_saved = supervisor.save(schedule.is_early(begin));
                    schedule.note_save(begin..Instant::now(), is_saved);
                }
            }
        }
    }

    /// Fails if the file is the checkpoint of a running job. That of one which has just ended gets
    /// some time for its seal.
    fn check_unused(&self) -> Result<()> {
        let (directory, begin) = (RecordDirectory::beside(&self.file)?, Instant::now());
        while directory.is_in_use() {
            if begin.elapsed() > SEAL_TIME {
                let file = self.file.display();
                refuse!("{file} is the checkpoint of a running job; choose another name with -C");
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Gives an existing checkpoint a second name. It may hold weeks of work of an earlier run.
    /// Its record goes with it, unless a restart is about to use that.
    fn keep_previous(&self, is_restart: bool, observer: &mut dyn Observer) -> Result<()> {
        if self.file.symlink_metadata().is_ok() {
            let name = |number: u64| {
                PathBuf::from(
                    [self.file.as_os_str(), format!(".old{number}").as_ref()].join("".as_ref()),
                )
            };
            let old =
                (1..).map(name).find(|path| path.symlink_metadata().is_err()).unwrap_or_default();
            std::fs::hard_link(&self.file, &old)
                .or_else(|_| std::fs::copy(&self.file, &old).map(drop))
                .about(self.file.display())?;
            let [from, to] = [&self.file, &old].map(|it| RecordDirectory::beside(it));
            if !is_restart {
                let _ = std::fs::rename(from?.shown, to?.shown);
            }
            observer.note(&format!(
                "the previous {} is kept as {}",
                self.file.display(),
                old.display()
            ));
        }
        Ok(())
    }
}

fn subscribe() -> Result<Image> {
    Image::subscribe(std::process::id(), 0, LOSS as i32)
}

/// Waits until the child has executed the program and is stopped. Returns its status if it has
/// ended instead.
fn await_exec(child: u32) -> Result<Option<ExitStatus>> {
    let (pid, mut is_traced) = (Pid::from_raw(child as i32), true);
    loop {
        match waitpid(pid, (!is_traced).then_some(WaitPidFlag::WUNTRACED))? {
            WaitStatus::Exited(_, code) => return Ok(Some(ExitStatus::from_raw(code << 8))),
            WaitStatus::Signaled(_, signal, _) => {
                return Ok(Some(ExitStatus::from_raw(signal as i32)));
            }
            WaitStatus::Stopped(..) if !is_traced => return Ok(None),
            WaitStatus::Stopped(_, Signal::SIGTRAP) => {
                nix::sys::ptrace::detach(pid, Signal::SIGSTOP)?;
                is_traced = false;
            }
            WaitStatus::Stopped(_, signal) => nix::sys::ptrace::cont(pid, signal)?,
            _ => {}
        }
    }
}

/// Reaps the children that have exited. Returns whether there are others.
fn has_children() -> bool {
    loop {
        match rustix::process::wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            waited => return waited.is_ok(),
        }
    }
}

/// Returns whether a standard stream leads to systemd's journal.
fn is_journal(number: u32) -> bool {
    let stream = std::fs::metadata(proc::path(std::process::id(), format_args!("fd/{number}")));
    let name = stream.map(|it| format!("{}:{}", it.dev(), it.ino()));
    name.is_ok_and(|name| std::env::var("JOURNAL_STREAM").is_ok_and(|it| it == name))
}

/// The signals that the supervisor has taken.
struct Inbox {
    signals: Signals,
    has_lost: Cell<bool>,
    /// Whether the recorder has asked for a new checkpoint.
    is_save_due: Cell<bool>,
    /// The signals for the job, which wait during a save.
    deferred: RefCell<Vec<Arrived>>,
    /// The time at which the job was asked to end, until the [`Schedule`] has it.
    signalled: Cell<Option<Instant>>,
}

impl Inbox {
    /// Sorts the signals that have arrived. Returns whether one of them ends or has ended the job.
    fn take(&self) -> bool {
        while let Some(arrived) = self.signals.next() {
            match arrived {
                Arrived { signal: LOSS, is_from_kernel: true, .. } => self.has_lost.set(true),
                Arrived { signal: SAVE_AGAIN, is_own: false, .. } => self.is_save_due.set(true),
                Arrived { signal: Signal::SIGCHLD | Signal::SIGPIPE | Signal::SIGXFSZ, .. } => {}
                _ => self.deferred.borrow_mut().push(arrived),
            }
        }
        self.has_lost.get() || self.is_ending()
    }

    /// Returns whether a deferred signal asks the job to end.
    fn is_ending(&self) -> bool {
        self.deferred.borrow().iter().any(|it| signals::ENDING.contains(&it.signal))
    }

    /// Sends the deferred signals to the job.
    fn forward(&self, child: u32) {
        if self.is_ending() {
            self.signalled.set(Some(Instant::now()));
        }
        // A terminal signals the whole group.
        for arrived in self.deferred.take().into_iter().filter(|it| !it.is_from_kernel) {
            signals::send(child as i32, arrived.signal);
        }
    }
}

/// The observer of a periodic save, which forwards signals again once the job is copied.
struct Relay<'a> {
    observer: &'a mut dyn Observer,
    inbox: &'a Inbox,
    child: u32,
    noted: &'a mut HashSet<String>,
}

impl Observer for Relay<'_> {
    fn syncing(&mut self) {
        self.inbox.forward(self.child);
    }

    fn note(&mut self, text: &str) {
        if self.noted.insert(text.into()) {
            self.observer.note(text);
        }
    }
}

impl Supervisor<'_> {
    /// Returns whether the child is a `mosrestore` whose job does not run yet.
    fn is_loading(&self) -> bool {
        let is_init = |pid| proc::text(pid, "comm").is_ok_and(|name| name == INIT_NAME);
        proc::program(self.child).is_some_and(|name| name == "mosrestore")
            && !proc::children(self.child).into_iter().any(is_init)
    }

    /// Returns whether the file is still a checkpoint of this job, and its record continues.
    fn has_checkpoint(&self) -> bool {
        self.is_loading() || protects_descendant(&self.options.file).unwrap_or(true)
    }

    /// Waits until `mosrestore` has loaded the job, however long that takes, or has ended.
    fn await_load(&self) {
        while self.is_loading() && !self.inbox.take() {
            self.inbox.signals.wait(None, Some(POLL));
        }
    }

    /// Waits for the seal of the record, unless the job has left processes behind. A slow recorder
    /// completes the seal on its own.
    fn await_recorders(&self) {
        let is_awaited = |it| {
            is_recorder(it) || is_guard(it) || proc::Stat::read(it).is_ok_and(|it| it.is_zombie())
        };
        if !proc::children(std::process::id()).into_iter().all(is_awaited) {
            return;
        }
        let end = Instant::now() + RECORDER_TIME;
        while !self.inbox.take() && has_children() {
            let Some(left) = end.checked_duration_since(Instant::now()) else { return };
            self.inbox.signals.wait(None, Some(left));
        }
    }

    /// Reaps the children that have exited. Returns the status of the job if it has ended.
    fn reap(&self) -> Option<ExitStatus> {
        let mut exited = std::iter::from_fn(|| rustix::process::wait(WaitOptions::NOHANG).ok()?);
        let own = exited.find(|(pid, _)| pid.as_raw_pid() as u32 == self.child);
        own.map(|(_, status)| ExitStatus::from_raw(status.as_raw()))
    }

    /// Returns whether there is a new checkpoint.
    fn save(&mut self, is_early: bool) -> bool {
        let has_ended = || proc::Stat::read(self.child).is_ok_and(|stat| stat.is_zombie());
        let is_cancelled = || self.inbox.take() || has_ended();
        let request = Request {
            pid: std::process::id(),
            file: &self.options.file,
            afterwards: Afterwards::Continue,
            is_early,
            is_cancelled: &is_cancelled,
        };
        let mut relay = Relay {
            observer: self.observer,
            inbox: &self.inbox,
            child: self.child,
            noted: &mut self.noted,
        };
        let saved = match save::save(&request, &mut relay) {
            Ok(saved) => saved,
            Err(_) if is_cancelled() => return false,
            Err(error) => {
                self.observer.note(&format!("the checkpoint has failed: {error}"));
                return false;
            }
        };
        let protection = match (self.options.on_loss, saved.caveat()) {
            (OnLoss::Never, _) => Err("--lost never is in effect"),
            (_, Some(caveat)) => Err(caveat),
            // The journal is a log that repeats lines, like a terminal.
            (OnLoss::Auto, _) if !saved.outside_streams.iter().all(|it| is_journal(*it)) => {
                Err("it has a pipe or a socket to the outside, and --lost always is not in effect")
            }
            _ => Ok(()),
        };
        if let (Err(reason), OnLoss::Auto | OnLoss::Always, true) =
            (protection, self.options.on_loss, protection != self.protection)
        {
            self.observer
                .note(&format!("the job will not be restarted after the loss of a node: {reason}"));
        }
        (self.protection, self.restarts) = (protection, 0);
        true
    }

    /// Handles a lost guest, whose process waits as long as `subscription` exists. A job that
    /// `was_ending` is not restarted, because it would forget its signal.
    fn recover(&mut self, subscription: Image, was_ending: bool) -> Result<()> {
        let gone = "its checkpoint has been removed or replaced, or its record has ended";
        if let Err(reason) = self.protection.and(self.has_checkpoint().then_some(()).ok_or(gone)) {
            self.observer.note(&format!(
                "a process has lost its node, and the job is not restarted: {reason}"
            ));
            return Ok(());
        }
        let file = self.options.file.display();
        let stopped = stop_descendants();
        self.inbox.take();
        let is_ending =
            was_ending || self.inbox.signalled.get().is_some() || self.inbox.is_ending();
        let gives_up = self.restarts == MAX_RESTARTS;
        // The record must have this write, if the note is within the job's output.
        if !is_ending && !gives_up {
            self.observer
                .note(&format!("a process has lost its node; the job restarts from {file}"));
        }
        kill(stopped);
        drop(subscription);
        // Each process has its direct access to files revoked as it exits. The recorder exits last.
        let begin = Instant::now();
        while has_children() {
            kill(stop_descendants());
            if self.inbox.is_ending() && begin.elapsed() > EXIT_TIME {
                refuse!("the lost job has not ended yet; continue it with mosrestore {file}");
            }
            self.inbox.signals.wait(None, Some(POLL));
            self.inbox.take();
        }
        self.inbox.take();
        self.inbox.has_lost.set(false);
        if is_ending {
            refuse!("a process has lost its node; continue the job with mosrestore {file}");
        }
        if gives_up {
            refuse!(
                "the job has lost a node again after {MAX_RESTARTS} restarts; continue it with mosrestore {file}"
            );
        }
        self.restarts += 1;
        let program = std::env::current_exe()?.with_file_name("mosrestore");
        self.child = Command::new(&program)
            .args(self.options.accepts_shared_logs.then(|| Override::SharedLogs.option()))
            .args(["--supervised", "--"])
            .arg(&self.options.file)
            .spawn()
            .about(program.display())?
            .id();
        // The new child has missed the signals that a terminal has sent to the group meanwhile.
        self.inbox.deferred.borrow_mut().iter_mut().for_each(|it| it.is_from_kernel = false);
        Ok(())
    }
}

fn kill(pids: Vec<u32>) {
    pids.into_iter().for_each(|pid| signals::send(pid as i32, Signal::SIGKILL));
}

/// Stops all processes of the job, parents first, and returns them.
fn stop_descendants() -> Vec<u32> {
    let (own, mut stopped) = (std::process::id(), Vec::new());
    let mut seen = HashSet::new();
    loop {
        let before = stopped.len();
        let all: Vec<u32> =
            [own].iter().chain(&stopped).flat_map(|pid| proc::children(*pid)).collect();
        for pid in all.into_iter().filter(|pid| !is_helper(*pid) && seen.insert(*pid)) {
            signals::send(pid as i32, Signal::SIGSTOP);
            stopped.push(pid);
        }
        if stopped.len() == before {
            return stopped;
        }
    }
}
