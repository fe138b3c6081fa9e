// SPDX-License-Identifier: GPL-2.0-only
//! Saves a job whenever its process is sent a certain signal, as the chpox module did.
//!
//! Each registered process has a watcher, to which the kernel diverts that signal. The name of the
//! watcher is the only record of a registration.

use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use rustix::process::WaitOptions;
use serde::Serialize;

use crate::error::{Context, Result};
use crate::helper::{self, Helper};
use crate::image::Image;
use crate::save::{self, Afterwards, Request};
use crate::signals::{self, Signals};
use crate::{Observer, proc};

/// The environment variable that makes the program a watcher. Its arguments are the signal and the
/// file.
const WATCHER: &str = "OPENMOSIX_CHPOX_WATCHER";
/// The beginning of a watcher's name, which the id of its process follows.
const PREFIX: &str = "chpox-";
const REQUEST: Signal = Signal::SIGUSR1;

/// A registered process.
#[derive(Serialize, Debug)]
pub struct Registration {
    /// The process.
    pub pid: u32,
    /// The signal that requests a checkpoint.
    pub signal: u32,
    /// The checkpoint.
    pub file: String,
    /// The watcher.
    pub watcher: u32,
}

/// Parses a signal that can be registered: a number, or a name such as `sys` or `SIGUSR1`.
pub fn parse_signal(word: &str) -> std::result::Result<u32, &'static str> {
    let word = word.trim().to_ascii_uppercase();
    let named = || format!("SIG{}", word.trim_start_matches("SIG")).parse::<Signal>().ok();
    match word.parse().ok().or_else(|| Some(named()? as i32)) {
        Some(libc::SIGKILL | libc::SIGSTOP | libc::SIGCONT) => {
            Err("this signal cannot be diverted")
        }
        Some(number @ 1..=64) => Ok(number as u32),
        _ => Err("expected a signal, such as 31 or USR1"),
    }
}

/// Returns the registrations of the calling user, or all of them for root.
pub fn list() -> Result<Vec<Registration>> {
    let read = |watcher: u32| {
        let pid = proc::text(watcher, "comm").ok()?.strip_prefix(PREFIX)?.parse().ok()?;
        // Only the owner and root may read this link, and an exited watcher has none.
        proc::link(watcher, "exe").ok()?;
        let arguments = proc::text(watcher, "cmdline").ok()?;
        let (file, signal) = {
            let mut arguments = arguments.trim_end_matches('\0').rsplit('\0');
            (arguments.next()?.into(), arguments.next()?.parse().ok()?)
        };
        Some(Registration { pid, signal, file, watcher })
    };
    Ok(proc::numbered("/proc")?.into_iter().filter_map(read).collect())
}

impl Registration {
    /// Ends the registration. A save in progress is completed first.
    pub fn remove(&self) -> Result<()> {
        let Ok(exit) = signals::exit_event(self.watcher) else { return Ok(()) };
        rustix::process::pidfd_send_signal(&exit, rustix::process::Signal::TERM)?;
        signals::await_exit(&exit);
        Ok(())
    }
}

/// Returns whether a process is a watcher.
pub(crate) fn is_watcher(pid: u32) -> bool {
    proc::text(pid, "comm").is_ok_and(|name| name.starts_with(PREFIX))
}

/// Spawns a watcher. [`Helper::attach`] completes the registration.
pub(crate) fn spawn(signal: u32, file: &Path) -> Result<Helper> {
    Helper::spawn(WATCHER, |it| it.arg0("chpoxctl").arg(signal.to_string()).arg(file))
}

/// Registers a process, or changes its registration.
pub fn add(pid: u32, signal: u32, file: &Path) -> Result<()> {
    let (before, file) = (list()?, std::path::absolute(file).about(file.display())?);
    drop(crate::store::Writer::create(&file)?);
    spawn(signal, &file)?.attach(pid)?;
    before.iter().filter(|it| it.pid == pid).try_for_each(Registration::remove)
}

/// Does the work of a watcher and exits, if the program has been started as one.
pub(crate) fn run_helper() {
    helper::run(WATCHER, |pid| {
        let mut arguments = std::env::args_os().skip(1);
        let signal = arguments.next().and_then(|it| it.to_str()?.parse().ok()).unwrap_or(0);
        watch(pid, signal, &PathBuf::from(arguments.next().unwrap_or_default()))
    });
}

/// Appends to a file beside the checkpoint, because a watcher has no terminal.
struct Log(PathBuf);

impl Observer for Log {
    fn note(&mut self, text: &str) {
        let _ = helper::append(&self.0, text);
    }
}

fn watch(pid: u32, signal: u32, file: &Path) -> Result<()> {
    let signals = Signals::block(&[])?;
    let exit = signals::exit_event(pid).about(format_args!("process {pid}"))?;
    let _subscription = Image::subscribe(pid, signal, REQUEST as i32)?;
    crate::supervisor::stay_at_home()?;
    helper::announce(&format!("{PREFIX}{pid}"))?;

    let mut log = Log([file.as_os_str(), ".log".as_ref()].join("".as_ref()).into());
    while !signals.wait(Some(exit.as_fd()), None) {
        match signals.next().map(|arrived| arrived.signal) {
            Some(Signal::SIGTERM) => break,
            // A recorder has ended.
            Some(Signal::SIGCHLD) => {
                while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG) {}
            }
            Some(REQUEST) => {
                let request = Request {
                    pid,
                    file,
                    afterwards: Afterwards::Continue,
                    is_early: false,
                    is_cancelled: &|| false,
                };
                match save::save(&request, &mut log) {
                    Ok(saved) => saved.caveat().into_iter().for_each(|it| log.note(it)),
                    Err(error) => log.note(&format!("the checkpoint has failed: {error}")),
                }
            }
            _ => {}
        }
    }
    Ok(())
}
