// SPDX-License-Identifier: GPL-2.0-only
//! The user behind a request, and two ways to act with that user's credentials.

use std::ffi::CString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::unistd::{self, User};
use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use serde::Serialize;
use tokio::net::unix::UCred;
use tokio::process::Command;
use tokio::sync::oneshot;

use crate::failure::{Failure, Result};

#[derive(Clone, Debug, Serialize)]
pub struct Caller {
    pub uid: u32,
    pub user: String,
    #[serde(skip)]
    gid: u32,
    #[serde(skip)]
    groups: Vec<u32>,
    #[serde(skip)]
    home: Option<PathBuf>,
}

impl Caller {
    /// Looks up the name, groups and home directory. May block on a directory service.
    pub fn look_up(uid: u32, gid: u32) -> Self {
        let entry = User::from_uid(uid.into()).ok().flatten();
        let groups = |entry: &User| {
            unistd::getgrouplist(&CString::new(entry.name.as_str()).ok()?, gid.into()).ok()
        };
        let groups = entry.as_ref().and_then(groups).unwrap_or_default();
        Self {
            uid,
            user: entry.as_ref().map_or_else(|| uid.to_string(), |entry| entry.name.clone()),
            gid,
            groups: groups.into_iter().map(unistd::Gid::as_raw).collect(),
            home: entry.map(|entry| entry.dir),
        }
    }

    /// Identifies the process at the other end of the Unix socket.
    pub fn of_peer(peer: &UCred) -> Result<Self> {
        let mut caller = Self::look_up(peer.uid(), peer.gid());
        if caller.is_admin() {
            return Ok(caller);
        }
        // Another /proc can hide processes, or number them differently.
        let process = PathBuf::from(format!("/proc/{}", peer.pid().unwrap_or(0)));
        let device = |path: &Path| path.metadata().map(|it| it.dev()).ok();
        if device(&process.join("root/proc")) != device("/proc".as_ref()) {
            return Err(Failure::forbidden(
                "the caller has its own /proc; connect from outside the container or sandbox",
            ));
        }
        // The process may have dropped groups. If its id was reused, this still grants none.
        let status = fs::read(process.join("status")).unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        let held = status.lines().find_map(|line| line.strip_prefix("Groups:")).unwrap_or_default();
        caller.groups.retain(|group| held.split_whitespace().any(|it| it.parse() == Ok(*group)));
        Ok(caller)
    }

    /// Returns whether the caller is the daemon's own user, who can read the cluster key.
    pub fn is_admin(&self) -> bool {
        self.uid == mosix::user::myself()
    }

    /// Runs `work` on a new thread that has the caller's file system credentials.
    ///
    /// Threads that `work` creates inherit them. The real and saved ids remain the daemon's, so the
    /// caller can neither signal nor trace the thread.
    pub async fn impersonate<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (caller, (sender, receiver)) = (self.clone(), oneshot::channel());
        let run = move || {
            let switched = caller.switch_thread().map_err(Failure::internal);
            // The receiver is gone if the request was abandoned.
            let _ = sender.send(switched.and_then(|()| work()));
        };
        std::thread::Builder::new().spawn(run).map_err(Failure::internal)?;
        receiver.await.map_err(Failure::internal)?
    }

    fn switch_thread(&self) -> io::Result<()> {
        if !self.is_admin() {
            let groups: Vec<Gid> = self.groups.iter().copied().map(Gid::from_raw).collect();
            set_thread_groups(&groups)?;
            set_thread_res_gid(None, Gid::from_raw(self.gid), None)?;
            set_thread_res_uid(None, Uid::from_raw(self.uid), None)?;
        }
        Ok(())
    }

    /// Returns a command that runs `program` as the caller, with a minimal environment.
    pub fn command(&self, program: &Path) -> Command {
        // The standard library cannot set supplementary groups, which a checkpoint may need.
        let mut command = Command::new(if self.is_admin() { program } else { "setpriv".as_ref() });
        if !self.is_admin() {
            let groups: Vec<String> = self.groups.iter().map(u32::to_string).collect();
            command.args([format!("--reuid={}", self.uid), format!("--regid={}", self.gid)]);
            command.arg(match groups.join(",").as_str() {
                "" => "--clear-groups".into(),
                list => format!("--groups={list}"),
            });
            command.args(["--inh-caps=-all", "--"]).arg(program);
        }
        command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").current_dir("/");
        command.envs(self.home.as_ref().map(|home| ("HOME", home)));
        command
    }
}
