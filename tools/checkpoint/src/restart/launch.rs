// SPDX-License-Identifier: GPL-2.0-only
//! The part of a restart that stays outside the job's namespaces, and stands in for the job.

use std::ffi::CString;
use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use nix::sched::CloneFlags;
use nix::sys::signal::Signal;
use nix::time::ClockId;
use nix::unistd::{Gid, Pid, Uid, User};
use rustix::thread::CapabilitySet;

use super::{HELPER, Options, PARENT_NAME, Report, plan};
use crate::Observer;
use crate::error::{Context, Error, Result, refuse};
use crate::manifest::{Clocks, Identity};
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

/// Makes root act as the owner of the checkpoint. Any ids within the file are ignored.
pub fn become_owner(checkpoint: &Checkpoint) -> Result<()> {
    let owner = Uid::from_raw(checkpoint.file.metadata()?.uid());
    if !Uid::effective().is_root() || owner.is_root() {
        return Ok(());
    }
    let change = || -> Result<()> {
        let group = match User::from_uid(owner)? {
            Some(user) => {
                nix::unistd::initgroups(
                    &CString::new(user.name).map_err(io::Error::from)?,
                    user.gid,
                )?;
                user.gid
            }
            None => refuse!("there is no such user"),
        };
        nix::unistd::setresgid(group, group, group)?;
        nix::unistd::setresuid(owner, owner, owner)?;
        Ok(rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::Dumpable)?)
    };
    change().about(format_args!("becoming user {owner}, who owns the checkpoint"))
}

/// Enters a user namespace with the caller's own ids, and keeps the capabilities that init needs
/// there across `execve()`.
fn enter_user_namespace() -> Result<()> {
    let (user, group) = (Uid::effective(), Gid::effective());
    let created = nix::sched::unshare(CloneFlags::CLONE_NEWUSER);
    created.about("this node lets only root restart jobs, because it refuses a user namespace")?;
    let maps = [
        ("setgroups", "deny".into()),
        ("uid_map", format!("{user} {user} 1")),
        ("gid_map", format!("{group} {group} 1")),
    ];
    for (file, text) in maps {
        fs::write(format!("/proc/self/{file}"), text).about(file)?;
    }
    let needed = [CapabilitySet::SYS_ADMIN, CapabilitySet::SETPCAP];
    let mut sets = rustix::thread::capabilities(None)?;
    sets.inheritable = needed.into_iter().collect();
    rustix::thread::set_capabilities(None, sets)?;
    needed
        .into_iter()
        .try_for_each(|it| Ok(rustix::thread::configure_capability_in_ambient_set(it, true)?))
}

/// Makes the next child the first process of new pid and time namespaces, whose clocks continue.
fn prepare_namespaces(clocks: Clocks) -> Result<()> {
    const SECOND: i128 = 1_000_000_000;
    if !rustix::thread::capabilities(None)?.effective.contains(CapabilitySet::SYS_ADMIN) {
        enter_user_namespace()?;
    }
    let own = proc::text(std::process::id(), "timens_offsets")?;
    let flags = CloneFlags::CLONE_NEWPID | CloneFlags::from_bits_retain(libc::CLONE_NEWTIME);
    nix::sched::unshare(flags).about("creating the namespaces of the job")?;
    let mut offsets = String::new();
    let saved =
        [(ClockId::CLOCK_MONOTONIC, clocks.monotonic), (ClockId::CLOCK_BOOTTIME, clocks.boottime)];
    for ((clock, saved), line) in saved.into_iter().zip(own.lines()) {
        // The offsets count from the node's clocks, not from those of this process.
        let word =
            |index| proc::number::<i128>(line.split_whitespace().nth(index), "timens_offsets");
        let now = std::time::Duration::from(clock.now()?).as_nanos() as i128
            - word(1)? * SECOND
            - word(2)?;
        let offset = i128::from(saved) - now;
        offsets += &format!(
            "{} {} {}\n",
            clock.as_raw(),
            offset.div_euclid(SECOND),
            offset.rem_euclid(SECOND)
        );
    }
    fs::write("/proc/self/timens_offsets", offsets).about("setting the clocks of the job")
}

/// Restarts a job, and waits until it has ended. The calling process must have one thread, and can
/// create no further process afterwards.
pub fn restart(
    checkpoint: Checkpoint,
    options: &Options,
    observer: &mut dyn Observer,
) -> Result<ExitStatus> {
    let (mut plan, obstacles) = plan::make(&checkpoint, options)?;
    if let Some((last, others)) = obstacles.split_last() {
        others.iter().for_each(|obstacle| observer.note(&obstacle.text));
        let can_force = obstacles.iter().all(|obstacle| obstacle.can_force);
        refuse!("{}{}", last.text, if can_force { " (-f restarts the job anyway)" } else { "" });
    }
    let Checkpoint { file, manifest, .. } = checkpoint;
    let main = manifest
        .roots()
        .map(|root| root.identity)
        .find(|it| it.id == manifest.main)
        .unwrap_or_default();
    // The helpers inherit the lock. The job gets its own rules back.
    crate::supervisor::stay_at_home()?;
    proc::raise_file_limit();
    prepare_namespaces(manifest.clocks)?;
    drop(manifest);

    let streams = [
        rustix::io::dup(io::stdin())?,
        rustix::io::dup(io::stdout())?,
        rustix::io::dup(io::stderr())?,
    ];
    plan.inherited = streams.each_ref().map(AsRawFd::as_raw_fd);
    let (mut socket, its_socket) = UnixStream::pair()?;
    // A job in the caller's group stops and continues together with this process.
    let signals = Signals::block(if main.group == 0 { &TERMINAL_STOPS } else { &[] })?;
    let mut init = Command::new("/proc/self/exe");
    init.env(HELPER, "init").stdin(file).stdout(OwnedFd::from(its_socket)).stderr(Stdio::null());
    let child = init.spawn().about("starting the init process of the job")?;
    drop((init, streams));
    socket.write_all(&serde_json::to_vec(&plan).map_err(io::Error::from)?)?;
    socket.shutdown(std::net::Shutdown::Write)?;
    let is_quiet = plan.owns_standard_error();
    StandIn { init: child, main, is_quiet, is_running: false, lent_terminal: None }
        .wait(socket, &signals, observer)
}

/// This process as the representative of the job.
struct StandIn {
    init: Child,
    main: Identity,
    /// Whether a note would end up within the job's output.
    is_quiet: bool,
    is_running: bool,
    /// The controlling terminal, while the job's own group is in the foreground.
    lent_terminal: Option<fs::File>,
}

impl StandIn {
    fn wait(
        mut self,
        mut socket: UnixStream,
        signals: &Signals,
        observer: &mut dyn Observer,
    ) -> Result<ExitStatus> {
        let (mut unread, mut status) = (Vec::new(), None);
        loop {
            let is_readable = signals.wait(Some(socket.as_fd()), None);
            while let Some(arrived) = signals.next() {
                if !self.is_running && FOR_GROUP[..4].contains(&arrived.signal) {
                    return Ok(ExitStatus::from_raw(arrived.signal as i32));
                }
                self.forward(arrived);
            }
            let mut buffer = [0; 4096];
            match is_readable.then(|| socket.read(&mut buffer)).transpose()? {
                Some(0) => refuse!("the init process of the job has ended: {}", self.init.wait()?),
                size => unread.extend_from_slice(&buffer[..size.unwrap_or(0)]),
            }
            while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = unread.drain(..=end).collect();
                match serde_json::from_slice(&line).map_err(io::Error::from)? {
                    Report::Progress { done, total } => observer.progress(done, total),
                    Report::Note(_) if self.is_quiet => {}
                    Report::Note(text) => observer.note(&Error::new(text).to_string()),
                    Report::Failed(text) => {
                        // The processes of the job end with init.
                        self.init.wait()?;
                        return Err(Error::new(text));
                    }
                    Report::Running => {
                        self.is_running = true;
                        observer
                            .running(self.roots().find(|it| it.1 == self.main.id).map(|it| it.0));
                    }
                    Report::Changed(raw) => match ExitStatus::from_raw(raw).stopped_signal() {
                        Some(signal) => self.follow_stop(signal),
                        None => status = Some(ExitStatus::from_raw(raw)),
                    },
                    Report::Ended => {
                        self.take_terminal_back();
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

    fn forward(&self, Arrived { signal, is_from_kernel }: Arrived) {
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
