// SPDX-License-Identifier: GPL-2.0-only
//! The process that records the changes of a job.
//!
//! Its standard input is a socket to its creator, and its standard output is `/proc/PID/changes`.
//! It ignores all signals but `SIGKILL`, so that it seals the record after a shutdown has ended the
//! job. Without it, the job continues unrecorded.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::{OFlags, RenameFlags, XattrFlags};

use super::entry::{Entry, Mark};
use super::files::{self, Node};
use super::kernel::{Events, Kernel, Request};
use super::log::{Log, RecordDirectory, UNCHANGED};
use super::tracker::Tracker;
use super::{READY, RECORDER, RECORDER_NAME, SAVE_AGAIN, Start};
use crate::error::{Error, Result};
use crate::manifest::RecordName;
use crate::proc;
use crate::signals::{self, Signals};
use pure::wire::recorder::{RecorderEvent, RecorderEventKind};

/// The signal with which a restart asks whether the job is running.
pub(super) const QUERY: Signal = Signal::SIGUSR1;
/// The time between two [`Entry::Alive`], which reach the disk, once the job has changed a file.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(5);
/// That time before the first change.
pub(super) const IDLE_HEARTBEAT: Duration = Duration::from_secs(60);

/// The minimum time between two surveys of the recorded paths, and its minimum ratio to the time that
/// a survey takes.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
const SURVEY_SHARE: u32 = 100;

/// Does the work of a recorder and exits, if a save or a restart has started the program as one.
pub(crate) fn run_helper() {
    let Ok(supervisor) = std::env::var(RECORDER) else { return };
    let result = run(supervisor.parse().unwrap_or(0));
    if let Err(error) = &result {
        let _ = tell(&format!("{error}\n"));
    }
    std::process::exit(result.is_err().into())
}

/// Sends a line to the creator.
fn tell(line: &str) -> io::Result<()> {
    File::from(io::stdin().as_fd().try_clone_to_owned()?).write_all(line.as_bytes())
}

/// Returns the next line of the creator, which is empty if the creator has given up.
fn listen() -> String {
    let mut line = String::new();
    let _ = io::stdin().lock().read_line(&mut line);
    line
}

fn run(supervisor: u32) -> Result<()> {
    proc::set_name(RECORDER_NAME)?;
    proc::close_inherited();
    let signals = Signals::block(&[])?;
    nix::unistd::setsid()?;
    let directory = RecordDirectory::at(std::env::args_os().nth(1).unwrap_or_default().into());
    let id = std::env::args_os().nth(2).unwrap_or_default().to_string_lossy().into_owned();
    let kernel = Kernel(io::stdout().as_fd().try_clone_to_owned()?.into());
    let Ok(start) = serde_json::from_str::<Start>(&listen()) else { return Ok(()) };
    start.owner.assume()?;

    let log = Log::create(directory, &id, start.restarter)?;
    if start.restarter != 0 && id == start.name.id {
        let _ = rustix::fs::removexattr(start.name.checkpoint.path(), UNCHANGED);
        log.directory.reinstate(&start.name.id)?;
    }
    let mut recorder = Recorder {
        tracker: Tracker::new(log, &kernel),
        kernel: &kernel,
        signals,
        supervisor: signals::exit_event(supervisor).ok(),
        is_committed: false,
        announced: Extent::Nothing,
        name: &start.name,
        heartbeat: Instant::now(),
        next_survey: Instant::now(),
        was_outdated: false,
    };
    if let Err(error) = recorder.begin(&start) {
        recorder.remove();
        return Err(error);
    }
    let served = recorder.serve().inspect_err(|_| recorder.tracker.free_space());
    if let Err(error) = served.and_then(|()| recorder.finish()) {
        let log = &mut recorder.tracker.log;
        let _ = log.append(Entry::Lost(error.to_string())).and_then(|()| log.sync());
        recorder.ask_for_save();
    }
    Ok(())
}

/// The files that a run has changed.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Extent {
    Nothing,
    /// Only those that it had open for writing when the record began.
    OpenFiles,
    AnyFiles,
}

struct Recorder<'a> {
    tracker: Tracker<'a>,
    kernel: &'a Kernel,
    signals: Signals,
    /// The `mosrun -A` of the job, until it has been asked for a new checkpoint.
    supervisor: Option<OwnedFd>,
    /// Whether the checkpoint exists, or the restarted job runs.
    is_committed: bool,
    /// The changes for which the records of the job's other checkpoints have been superseded.
    announced: Extent,
    name: &'a RecordName,
    heartbeat: Instant,
    next_survey: Instant,
    /// The result of the last survey.
    was_outdated: bool,
}

impl Recorder<'_> {
    fn begin(&mut self, start: &Start) -> Result<()> {
        start.files.iter().try_for_each(|file| self.tracker.add_open(file))?;
        start.owed.iter().try_for_each(|owed| self.tracker.add_owed(owed))?;
        start
            .backlog
            .iter()
            .try_for_each(|it| self.tracker.log.append(Entry::Backlog(it.clone())))?;
        start.held.iter().for_each(|path| self.tracker.add_held(path.path()));
        self.tracker.is_started = true;
        self.supersede_others()?;
        self.kernel.start()?;
        Ok(tell(READY)?)
    }

    /// Returns whether the checkpoint's record belongs to another run. This recorder then only serves
    /// to supersede it.
    fn is_second_run(&self) -> bool {
        self.tracker.log.id != self.name.id
    }

    /// Supersedes the records that miss this run, once it changes a file.
    fn supersede_others(&mut self) -> Result<()> {
        let log = &self.tracker.log;
        let extent = match log.record.has_changes {
            true => Extent::AnyFiles,
            false if log.record.is_empty() => Extent::Nothing,
            false => Extent::OpenFiles,
        };
        if extent > self.announced {
            let (id, checkpoint) = (&self.name.id, self.name.checkpoint.path());
            let open = || log.record.paths.keys().map(|it| it.as_path()).collect::<Vec<_>>();
            let only = (extent == Extent::OpenFiles).then(open);
            log.directory.supersede_others(id, checkpoint, only.as_deref())?;
            if self.is_second_run() && extent == Extent::AnyFiles {
                log.directory.supersede(id, checkpoint)?;
            }
            self.announced = extent;
        }
        Ok(())
    }

    fn remove(&self) {
        let log = &self.tracker.log;
        log.directory.remove_files(&log.id, false);
        log.directory.remove_if_empty();
    }

    fn ask_for_save(&mut self) {
        let signal = rustix::process::Signal::from_named_raw(SAVE_AGAIN as i32);
        if let Some((supervisor, signal)) = self.supervisor.take().zip(signal) {
            let _ = rustix::process::pidfd_send_signal(supervisor, signal);
        }
    }

    /// Takes the creator's decision, if it has come or `waits` is true. Returns false if the save or
    /// the restart has failed.
    fn is_wanted(&mut self, waits: bool) -> bool {
        let (input, timeout) = (io::stdin(), Timespec::default());
        let has_come = || {
            let mut polled = [PollFd::new(&input, PollFlags::IN)];
            rustix::event::poll(&mut polled, Some(&timeout)) == Ok(1)
        };
        if !self.is_committed && (waits || has_come()) {
            self.is_committed = listen() == READY;
            return self.is_committed;
        }
        true
    }

    /// Handles events until the job has ended, or the record is not wanted.
    fn serve(&mut self) -> Result<()> {
        let mut buffer = vec![0; Kernel::ROOM];
        let is_done = |it: &Self| it.is_second_run() && it.announced == Extent::AnyFiles;
        while self.is_wanted(false) && !is_done(self) {
            let is_queried = self.signals.next().is_some_and(|it| it.signal == QUERY);
            match self.kernel.read(&mut buffer)? {
                Events::End => break,
                Events::None => self.tracker.inspect_created(),
                Events::Notices(notices) => notices.iter().try_for_each(|it| self.notice(it))?,
                Events::Request(request) => {
                    let reply = self.request(&request)?;
                    drop(request);
                    self.supersede_others()?;
                    self.kernel.reply(reply)?;
                }
            }
            if is_queried {
                self.tracker.log.append(Entry::Running)?;
            }
            if self.tracker.is_half_full() {
                self.ask_for_save();
            }
            self.beat()?;
            self.survey()?;
        }
        Ok(())
    }

    /// Notes that the record is still complete. After a power failure, that dates the job's end.
    fn beat(&mut self) -> Result<()> {
        let log = &mut self.tracker.log;
        let elapsed = self.heartbeat.elapsed();
        if elapsed < HEARTBEAT || (elapsed < IDLE_HEARTBEAT && log.record.is_empty()) {
            return Ok(());
        }
        self.heartbeat = Instant::now();
        let appended = log.append(Entry::Alive(files::now()));
        // The disk of an idle record may be unmounted for a while.
        if log.record.is_empty() { Ok(()) } else { appended.and_then(|()| log.sync()) }
    }

    /// Looks for what the kernel does not report: a disk that fills up, and changes of names by other
    /// programs, after which only a new checkpoint can be restarted.
    fn survey(&mut self) -> Result<()> {
        let begin = Instant::now();
        if begin >= self.next_survey {
            self.tracker.survey_space()?;
            let is_outdated = self.supervisor.is_some() && self.tracker.is_outdated();
            if std::mem::replace(&mut self.was_outdated, is_outdated) && is_outdated {
                self.ask_for_save();
            }
            self.next_survey = begin + SURVEY_INTERVAL.max(begin.elapsed() * SURVEY_SHARE);
        }
        Ok(())
    }

    fn notice(&mut self, event: &RecorderEvent) -> Result<()> {
        match event.kind.variant() {
            Some(RecorderEventKind::Foreign) => {
                // From now on a restart would be refused, unless the file is a log. A new or empty
                // log would keep its lines, although the job may have tested for them.
                let was_empty = self.tracker.log.record.object(event.object).was_empty();
                if was_empty || !self.tracker.is_log(event.object) {
                    self.ask_for_save();
                }
                self.tracker.note_foreign(event.object)
            }
            Some(RecorderEventKind::Lookup) => self.tracker.note_lookup(event.object),
            Some(RecorderEventKind::Read) => {
                self.tracker.note_lookup(event.object)?;
                self.tracker.mark(event.object, Mark::Read)
            }
            _ => self.tracker.wrote(event.object, [event.start, event.start + event.length]),
        }
    }

    /// Handles a request. Returns the value for its reply, if it has one.
    fn request(&mut self, request: &Request<'_>) -> Result<Option<u64>> {
        let (tracker, event, links) = (&mut self.tracker, &request.event, request.links());
        if matches!(event.kind.variant(), Some(RecorderEventKind::Space | RecorderEventKind::Kept))
        {
            // The change of the thread's previous request may be yet to come.
            let Ok(node) = Node::behind(&links[0]) else { return Ok(None) };
            return match event.kind.variant() {
                Some(RecorderEventKind::Kept) => Ok(tracker.freeable(&node)),
                _ => tracker.make_room(&node, event.length).map(|()| None),
            };
        }
        tracker.settle(Some(event.thread))?;
        let names = request.data.split_at_checked(event.name_len as usize).unwrap_or_default();
        let entry = |link, name| tracker.entry(link, Path::new(OsStr::from_bytes(name)));
        let range = [event.start, event.start.saturating_add(event.length)];
        match event.kind.variant() {
            Some(RecorderEventKind::Create | RecorderEventKind::Replace) => {
                let truncates = event.kind == RecorderEventKind::Replace;
                let Some(path) = entry(&links[0], names.0)? else { return Ok(None) };
                if event.length != 0 {
                    tracker.dump_core(&path)?;
                }
                tracker.create(&path, OFlags::from_bits_retain(event.start as u32), truncates)
            }
            Some(RecorderEventKind::Remove) => {
                entry(&links[0], names.0)?.map_or(Ok(()), |path| tracker.remove(&path))
            }
            Some(RecorderEventKind::Rename) => {
                let paths = entry(&links[0], names.0)?.zip(entry(&links[1], names.1)?);
                let flags = RenameFlags::from_bits_retain(event.start as u32);
                paths.map_or(Ok(()), |(from, to)| tracker.rename(&from, &to, flags))
            }
            Some(RecorderEventKind::Attributes) => {
                tracker.set_attributes(&Node::behind(&links[0])?)
            }
            Some(RecorderEventKind::Write) => {
                tracker.write(&Node::behind(&links[0])?, range, false)
            }
            Some(RecorderEventKind::Rewrite) => {
                tracker.write(&Node::behind(&links[0])?, range, true)
            }
            Some(RecorderEventKind::Repeat) => {
                let repeated = tracker.repeats(&Node::behind(&links[0])?, request.data, range)?;
                return Ok(repeated.map(|[_, end]| end));
            }
            _ => Err(Error::new("the running kernel is newer than the recorder")),
        }
        .map(|()| None)
    }

    /// Seals the record, or removes it if it is not wanted or has no information.
    fn finish(&mut self) -> Result<()> {
        let (is_wanted, name) = (!self.is_second_run() && self.is_wanted(true), self.name);
        // The path may have a newer checkpoint by now, whose mark must stay.
        let note_unchanged = || {
            let (path, id) = (name.checkpoint.path(), name.id.as_bytes());
            name.has_ended || rustix::fs::setxattr(path, UNCHANGED, id, XattrFlags::CREATE).is_ok()
        };
        let record = &self.tracker.log.record;
        if !is_wanted || (record.is_empty() && record.backlog.is_none() && note_unchanged()) {
            self.remove();
            return Ok(());
        }
        self.tracker.log.append(Entry::Ended)?;
        let state = self.tracker.final_state()?;
        // That state may include what other programs have written since the end of the job.
        self.serve()?;
        self.tracker.seal(state)
    }
}
