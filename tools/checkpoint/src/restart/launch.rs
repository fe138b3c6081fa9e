// SPDX-License-Identifier: GPL-2.0-only
//! The part of a restart that stays outside the job's namespaces, and stands in for the job.

use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use rustix::thread::CapabilitySet;

use super::plan::Plan;
use super::preparation::{Companions, Notes};
use super::{HELPER, PARENT_NAME, Report, namespaces};
use crate::error::{Context, Error, Result, refuse};
use crate::manifest::Identity;
use crate::proc::{self, Fields};
use crate::signals::{self, Arrived, Signals, TERMINAL_STOPS};
use crate::store::Checkpoint;

/// The signals that a shell sends to all processes of a job.
const FOR_GROUP: [Signal; 7] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGTSTP,
    Signal::SIGCONT,
    Signal::SIGWINCH,
];

/// Starts init, and waits until the job has ended. The calling process must have one thread, and can
/// create no further process afterwards.
pub(super) fn launch(
    Checkpoint { file, manifest, .. }: Checkpoint,
    mut plan: Plan,
    companions: Companions,
    notes: &mut Notes<'_>,
) -> Result<ExitStatus> {
    let main = manifest
        .roots()
        .map(|root| root.identity)
        .find(|it| it.id == manifest.main)
        .unwrap_or_default();
    // oMFS binds this node's files at their first use, which it cannot do in the job's namespace.
    let _ = crate::record::own_mfs_root().map(fs::read_dir);
    plan.has_lent_capabilities = namespaces::prepare(manifest.clocks)?;
    drop(manifest);
    let ignored = Fields::read(std::process::id(), "status")?.radix("SigIgn", 16)?;
    plan.ignores_hangup = ignored >> (libc::SIGHUP - 1) & 1 != 0;

    let streams = [
        rustix::io::dup(io::stdin())?,
        rustix::io::dup(io::stdout())?,
        rustix::io::dup(io::stderr())?,
    ];
    plan.inherited = streams.each_ref().map(AsRawFd::as_raw_fd);
    let (mut socket, its_socket) = UnixStream::pair()?;
    // A job in the caller's group stops and continues together with this process.
    let is_in_group = main.group == 0 && !plan.ignores_hangup;
    let signals = Signals::block(if is_in_group { &TERMINAL_STOPS } else { &[] })?;
    let mut init = Command::new("/proc/self/exe");
    init.env(HELPER, "init").stdin(file).stdout(OwnedFd::from(its_socket)).stderr(Stdio::null());
    let child = init.spawn().about("starting the init process of the job")?;
    drop((init, streams));
    companions.enrol(child.id())?;
    if plan.has_lent_capabilities {
        namespaces::restrict(CapabilitySet::empty())?;
    }
    socket.write_all(&serde_json::to_vec(&plan).map_err(io::Error::from)?)?;
    socket.write_all(b"\n")?;
    let ignores_hangup = plan.ignores_hangup;
    StandIn {
        init: child,
        main,
        companions,
        ignores_hangup,
        is_running: false,
        lent_terminal: None,
    }
    .wait(socket, &signals, notes)
}

/// This process as the representative of the job.
struct StandIn {
    init: Child,
    main: Identity,
    companions: Companions,
    ignores_hangup: bool,
    is_running: bool,
    /// The controlling terminal, while the job's own group is in the foreground.
    lent_terminal: Option<fs::File>,
}

impl StandIn {
    fn wait(
        mut self,
        mut socket: UnixStream,
        signals: &Signals,
        notes: &mut Notes<'_>,
    ) -> Result<ExitStatus> {
        let (mut unread, mut status) = (Vec::new(), None);
        loop {
            let guards = self.companions.guard_sockets();
            let is_readable = signals.wait([socket.as_fd()].into_iter().chain(guards), None);
            while let Some(arrived) = signals.next() {
                // A blocked signal arrives although it is ignored.
                if self.ignores_hangup && arrived.signal == Signal::SIGHUP {
                    continue;
                }
                if !self.is_running && FOR_GROUP[..4].contains(&arrived.signal) {
                    return Ok(ExitStatus::from_raw(arrived.signal as i32));
                }
                self.forward(arrived);
            }
            self.companions.relay(notes);
            let mut buffer = [0; 4096];
            match is_readable.then(|| socket.read(&mut buffer)).transpose()? {
                Some(0) => refuse!("the init process of the job has ended: {}", self.init.wait()?),
                size => unread.extend_from_slice(&buffer[..size.unwrap_or(0)]),
            }
            while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = unread.drain(..=end).collect();
                match serde_json::from_slice(&line).map_err(io::Error::from)? {
                    Report::Progress { done, total } => notes.observer.progress(done, total),
                    Report::Note(text) => notes.add(text),
                    Report::Shared(index) => self.companions.share(index, notes),
                    Report::Loaded => {
                        self.companions.start(self.init.id(), notes);
                        socket.write_all(b"\n")?;
                    }
                    Report::Failed(text) => {
                        // The processes of the job end with init.
                        self.init.wait()?;
                        return Err(Error::new(text));
                    }
                    Report::Running => {
                        self.is_running = true;
                        notes
                            .observer
                            .running(self.roots().find(|it| it.1 == self.main.id).map(|it| it.0));
                    }
                    Report::Changed(raw) => match ExitStatus::from_raw(raw).stopped_signal() {
                        Some(signal) => self.follow_stop(signal),
                        None => status = Some(ExitStatus::from_raw(raw)),
                    },
                    Report::Ended => {
                        self.take_terminal_back();
                        // A restart that follows at once must find the record sealed.
                        if proc::children(self.init.id()).is_empty() {
                            self.companions.wait();
                        }
                        return status
                            .ok_or_else(|| Error::new("the exit status of the job is lost"));
                    }
                }
            }
        }
    }

    /// Returns the commands of the job: their ids here and in the job, and their groups here.
    fn roots(&self) -> impl Iterator<Item = (u32, u32, i32)> {
        let is_parent = |pid: &u32| proc::text(*pid, "comm").is_ok_and(|name| name == PARENT_NAME);
        let parent = proc::children(self.init.id()).into_iter().find(is_parent);
        parent.into_iter().flat_map(proc::children).filter_map(|pid| {
            let status = Fields::read(pid, "status").ok()?;
            Some((pid, status.last("NSpid").ok()?, status.first("NSpgid").ok()?))
        })
    }

    /// Returns the group of the main process, unless it is that of this process.
    fn own_group(&self) -> Option<i32> {
        let group = self.roots().find(|it| it.1 == self.main.id)?.2;
        (group != nix::unistd::getpgrp().as_raw()).then_some(group)
    }

    fn forward(&self, Arrived { signal, is_from_kernel, .. }: Arrived) {
        if !self.is_running || matches!(signal, Signal::SIGCHLD | Signal::SIGPIPE) {
            return;
        }
        match self.own_group() {
            Some(group) if FOR_GROUP.contains(&signal) => signals::send(-group, signal),
            // The terminal has signalled the whole group.
            _ if is_from_kernel => {}
            _ => self.roots().for_each(|(pid, ..)| signals::send(pid as i32, signal)),
        }
    }

    /// Acts as a shell would when a job with a group of its own has stopped.
    fn follow_stop(&mut self, signal: i32) {
        let stop = TERMINAL_STOPS.into_iter().find(|it| *it as i32 == signal);
        let (Some(stop), Some(group)) = (stop, self.own_group()) else { return };
        let terminal = fs::File::open("/dev/tty").ok();
        let is_ours = |it: &fs::File| nix::unistd::tcgetpgrp(it) == Ok(nix::unistd::getpgrp());
        match terminal.filter(|it| stop != Signal::SIGTSTP && is_ours(it)) {
            Some(terminal) if nix::unistd::tcsetpgrp(&terminal, Pid::from_raw(group)).is_ok() => {
                self.lent_terminal = Some(terminal);
                signals::send(-group, Signal::SIGCONT);
            }
            _ => {
                self.take_terminal_back();
                signals::send(std::process::id() as i32, Signal::SIGSTOP);
            }
        }
    }

    fn take_terminal_back(&mut self) {
        if let Some(terminal) = self.lent_terminal.take() {
            let _ = nix::unistd::tcsetpgrp(terminal, nix::unistd::getpgrp());
        }
    }
}
