// SPDX-License-Identifier: GPL-2.0-only
//! The rights of a job's owner, with which root saves and restarts the job.

use rustix::process::{DumpableBehavior, Gid, Uid};

use crate::error::{Context, Error, Result};
use crate::manifest::Owner;

impl Owner {
    /// Returns the ids of the current process.
    pub(crate) fn current() -> Result<Self> {
        Ok(Self {
            user: rustix::process::geteuid().as_raw(),
            group: rustix::process::getegid().as_raw(),
            groups: rustix::process::getgroups()?.iter().map(|it| it.as_raw()).collect(),
        })
    }

    /// Returns whether the current process is root, and this is another user.
    pub(crate) fn is_served_by_root(&self) -> bool {
        rustix::process::geteuid().is_root() && self.user != 0
    }

    /// Gives these ids to the current thread for good.
    fn assume_in_thread(&self) -> Result<()> {
        let (user, group) = (Uid::from_raw(self.user), Gid::from_raw(self.group));
        let groups: Vec<_> = self.groups.iter().map(|it| Gid::from_raw(*it)).collect();
        rustix::thread::set_thread_groups(&groups)?;
        rustix::thread::set_thread_res_gid(group, group, group)?;
        Ok(rustix::thread::set_thread_res_uid(user, user, user)?)
    }

    /// Makes root this user. The process must have one thread.
    pub(crate) fn assume(&self) -> Result<()> {
        if self.is_served_by_root() {
            self.assume_in_thread().about(format_args!("becoming user {}", self.user))?;
            rustix::process::set_dumpable_behavior(DumpableBehavior::Dumpable)?;
        }
        Ok(())
    }

    /// Runs `work` with the rights of this user.
    pub(crate) fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        if !self.is_served_by_root() {
            return work();
        }
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| self.assume_in_thread().and_then(|()| work()));
            thread.join().unwrap_or_else(|_| Err(Error::new("a thread has failed")))
        })
    }
}
