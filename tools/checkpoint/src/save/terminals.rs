// SPDX-License-Identifier: GPL-2.0-only
//! Pseudoterminals through which one process of a job collects the output of others, as `mpirun`
//! does. The kernel hides the state of line editing, so those that carry input are refused.

use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;

use rustix::event::PollFlags;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::Attempt;
use super::descriptors::{Found, State};
use crate::error::{Error, Result, refuse};
use crate::image::{Arg, call};
use crate::manifest::{Bytes, OpenKind, Process, Terminal};
use crate::proc::{self, Fields, FileId};

/// Saves each pseudoterminal whose master the job has.
pub(super) fn resolve(
    attempt: &Attempt<'_>,
    found: &mut [Found],
    processes: &[Process],
) -> Result<()> {
    for index in 0..found.len() {
        let master = &found[index];
        let State::TerminalMaster(number) = master.state else { continue };
        let pid = attempt.job.members[master.member].image.pid;
        let slave = fs::metadata(proc::path(pid, format_args!("root/dev/pts/{number}")))?;
        let slave = (slave.dev(), slave.ino());
        let is_slave = |it: &Found| it.id == slave && matches!(it.state, State::Outside { .. });
        let descriptors = processes.iter().flat_map(|process| &process.descriptors);
        let uses: Vec<_> =
            descriptors.filter(|it| is_slave(&found[it.open])).map(|it| it.number).collect();
        let terminal = save(attempt, master, (number, slave), &uses)?;
        if let Some(slave) = found.iter().find(|it| is_slave(it)) {
            check_input(attempt, slave)?;
        }
        found[index].state = State::Known(OpenKind::TerminalMaster(terminal));
        for it in found.iter_mut().filter(|it| is_slave(it)) {
            it.state = State::Known(OpenKind::TerminalSlave(index));
        }
    }
    Ok(())
}

/// Describes the pseudoterminal `number`, whose slave the job has as the descriptors `uses`.
fn save(
    attempt: &Attempt<'_>,
    master: &Found,
    (number, slave): (u32, FileId),
    uses: &[u32],
) -> Result<Terminal> {
    let (job, outsiders) = (attempt.job, attempt.outsiders());
    let query = |request: libc::Ioctl, size| -> Result<Bytes> {
        let image = &job.members[master.member].image;
        let mut reply = call!(image, SYS_ioctl, master.number, request, Arg::Room(size))?;
        Ok(Bytes(reply.buffers.remove(0)))
    };
    let name = format!("{}: /dev/ptmx is the master of a pseudoterminal", master.name(job));
    let events = master.poll(job, PollFlags::IN)?;
    let is_closed = events.contains(PollFlags::HUP);
    if outsiders.of(slave).next().is_some()
        || outsiders.of(master.id).any(|it| has_master(it.pid, number))
    {
        refuse!("{name} that a process outside the job uses");
    }
    if nix::sys::termios::tcgetsid(master.borrow(job)?).is_ok() {
        refuse!("{name} that controls a session");
    }
    if uses.contains(&0) || !(is_closed || uses.iter().any(|it| matches!(it, 1 | 2))) {
        refuse!("{name} that serves for more than standard output");
    }
    if query(libc::TIOCGPKT, size_of::<i32>())?.0 != [0; 4] {
        refuse!("{name} in packet mode");
    }
    if events.contains(PollFlags::IN) {
        return Err(Error::transient(format_args!("{name} with unread output")));
    }
    Ok(Terminal {
        settings: query(libc::TCGETS2, size_of::<libc::termios2>())?,
        window: query(libc::TIOCGWINSZ, size_of::<libc::winsize>())?,
    })
}

/// Fails while a pseudoterminal has unread input.
fn check_input(attempt: &Attempt<'_>, slave: &Found) -> Result<()> {
    // The poll also waits for the input that has yet to reach the line discipline.
    let has_line = slave.poll(attempt.job, PollFlags::IN)?.contains(PollFlags::IN);
    if has_line || has_incomplete_line(&slave.borrow(attempt.job)?)? {
        let name = slave.name(attempt.job);
        return Err(Error::transient(format_args!("{name}: a pseudoterminal has unread input")));
    }
    Ok(())
}

/// Only noncanonical mode reveals an incomplete line. The job then reads that line in two parts.
fn has_incomplete_line(slave: &OwnedFd) -> Result<bool> {
    let settings = tcgetattr(slave)?;
    let mut noncanonical = settings.clone();
    noncanonical.local_modes.remove(LocalModes::ICANON);
    tcsetattr(slave, OptionalActions::Now, &noncanonical)?;
    let size = rustix::io::ioctl_fionread(slave);
    tcsetattr(slave, OptionalActions::Now, &settings)?;
    Ok(size? > 0)
}

/// Returns whether a process has the master of the pseudoterminal `number`. All masters share one
/// inode.
fn has_master(pid: u32, number: u32) -> bool {
    let index = |it| Fields::read(pid, format_args!("fdinfo/{it}"))?.first::<u32>("tty-index");
    let descriptors = proc::numbered(proc::path(pid, "fd")).unwrap_or_default();
    descriptors.into_iter().any(|it| index(it).is_ok_and(|it| it == number))
}
