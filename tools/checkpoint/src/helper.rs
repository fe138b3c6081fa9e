// SPDX-License-Identifier: GPL-2.0-only
//! Starts a further instance of the current program, which accompanies a process until that exits.
//!
//! A restart must spawn its helpers before it creates the job's namespaces, so a helper receives the
//! id of its process later. Its standard input is a socket to its creator.

use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

use crate::error::{Error, Result, refuse};
use crate::{proc, signals};

const READY: &str = "ready";
/// The time after which a helper that is not ready is killed.
const START_TIME: Duration = Duration::from_secs(60);
/// The bytes beyond which a message is truncated.
const MAX_MESSAGE: usize = 32 << 10;

fn send(socket: impl AsFd, text: &str) -> Result<()> {
    rustix::net::send(socket, text.as_bytes(), SendFlags::DONTWAIT | SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Returns the next message, which is empty if the peer has closed the socket.
fn receive(socket: impl AsFd, flags: RecvFlags) -> Result<String> {
    let mut buffer = vec![0; MAX_MESSAGE];
    let receive = || rustix::net::recv(&socket, &mut buffer[..], flags);
    let (size, _) = rustix::io::retry_on_intr(receive)?;
    Ok(String::from_utf8_lossy(&buffer[..size]).into())
}

/// The creator's side of a helper. Dropping it before [`Self::attach`] ends the helper.
pub(crate) struct Helper {
    child: Child,
    socket: OwnedFd,
}

impl Helper {
    /// Spawns the helper that passes `variable` to [`run`].
    pub(crate) fn spawn(
        variable: &str,
        configure: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Self> {
        let (family, kind) = (AddressFamily::UNIX, SocketType::SEQPACKET);
        let (socket, peer) = rustix::net::socketpair(family, kind, SocketFlags::CLOEXEC, None)?;
        let mut command = Command::new("/proc/self/exe");
        command.env(variable, "1").current_dir("/").envs(crate::keep_dir::environment());
        command.stdin(peer).stdout(Stdio::null()).stderr(Stdio::null());
        set_socket_timeout(&socket, Timeout::Recv, Some(START_TIME))?;
        // The helper inherits the mask, and so survives a signal to the group before it has left it.
        signals::blocked(|| Ok(Self { child: configure(&mut command).spawn()?, socket }))
    }

    /// Names the helper's process, and waits until the helper is ready.
    pub(crate) fn attach(&mut self, pid: u32) -> Result<()> {
        send(&self.socket, &pid.to_string())?;
        let Ok(answer) = receive(&self.socket, RecvFlags::empty()) else {
            self.child.kill()?;
            refuse!("the helper does not respond");
        };
        if answer == READY {
            return Ok(());
        }
        let status = self.child.wait()?;
        if answer.is_empty() {
            refuse!("the helper has ended: {status}");
        }
        Err(Error::new(answer))
    }

    /// Returns a pending message of [`tell`], or an empty one if the helper has exited.
    pub(crate) fn message(&self) -> Option<String> {
        receive(&self.socket, RecvFlags::DONTWAIT).ok()
    }

    /// Waits at most `time` for the helper's exit.
    pub(crate) fn reap(mut self, time: Duration) -> Option<ExitStatus> {
        signals::exits_within(&signals::exit_event(self.child.id()).ok()?, time);
        self.child.try_wait().ok()?
    }
}

impl AsFd for Helper {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Calls `work` with the id of the process and exits, if the environment has `variable`.
pub(crate) fn run(variable: &str, work: impl FnOnce(u32) -> Result<()>) {
    if std::env::var_os(variable).is_none() {
        return;
    }
    proc::close_inherited();
    // This fails only in the leader of a group.
    let _ = nix::unistd::setsid();
    let pid = receive(io::stdin(), RecvFlags::empty());
    let result = pid.and_then(|it| it.parse().map_or(Ok(()), work));
    if let Err(error) = &result {
        let _ = tell(&error.to_string());
    }
    std::process::exit(result.is_err().into())
}

/// Takes a name, and completes [`Helper::attach`].
pub(crate) fn announce(name: &str) -> Result<()> {
    proc::set_name(name)?;
    tell(READY)
}

/// Sends a message to the creator, without waiting. Fails if the creator no longer listens.
pub(crate) fn tell(text: &str) -> Result<()> {
    send(io::stdin(), text)
}

/// Appends a note to a log, in place of a terminal.
pub(crate) fn append(path: &Path, line: &str) -> io::Result<()> {
    writeln!(std::fs::File::options().append(true).create(true).open(path)?, "{line}")
}
