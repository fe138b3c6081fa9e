// SPDX-License-Identifier: GPL-2.0-only
//! The processes outside a job that use its files. Only the caller's own processes are visible,
//! unless the caller is root.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;

use rustix::fs::{AtFlags, CWD, StatxFlags};

use crate::proc::{self, FileId, Stat};

/// One use of a file.
#[derive(Clone, Copy)]
pub(crate) struct Holder {
    pub(crate) pid: u32,
    pub(crate) may_write: bool,
    pub(crate) is_mapping: bool,
}

/// A snapshot of the descriptors and shared mappings of other processes.
#[derive(Default)]
pub(crate) struct Holders(HashMap<FileId, Vec<Holder>>);

impl Holders {
    /// Looks at all processes but this one and those in `except`.
    pub(crate) fn scan(except: &HashSet<u32>) -> Self {
        let mut holders: HashMap<FileId, Vec<Holder>> = HashMap::new();
        let pids = proc::numbered("/proc").unwrap_or_default().into_iter();
        for pid in pids.filter(|pid| !except.contains(pid) && *pid != std::process::id()) {
            for number in proc::numbered(proc::path(pid, "fd")).unwrap_or_default() {
                let path = proc::path(pid, format_args!("fd/{number}"));
                // The server of another program's file may be unreachable.
                let stat = rustix::fs::statx(CWD, &path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO);
                let (Ok(stat), Ok(link)) = (stat, fs::symlink_metadata(&path)) else { continue };
                let id =
                    (rustix::fs::makedev(stat.stx_dev_major, stat.stx_dev_minor), stat.stx_ino);
                holders.entry(id).or_default().push(Holder {
                    pid,
                    may_write: link.mode() & 0o200 != 0,
                    is_mapping: false,
                });
            }
            for entry in proc::mappings(pid, "maps").unwrap_or_default() {
                if entry.is_shared {
                    holders.entry(entry.file).or_default().push(Holder {
                        pid,
                        may_write: true,
                        is_mapping: true,
                    });
                }
            }
        }
        Self(holders)
    }

    pub(crate) fn of(&self, file: FileId) -> impl Iterator<Item = Holder> {
        self.0.get(&file).into_iter().flatten().copied()
    }
}

/// Returns the ancestors of a process.
pub(crate) fn ancestors(pid: u32) -> HashSet<u32> {
    let parent = |pid: &u32| Stat::read(*pid).and_then(|stat| stat.field(4)).ok();
    std::iter::successors(parent(&pid), parent).collect()
}

/// Returns whether a process is a recorder, a watcher or a guard, which belong to no job.
pub(crate) fn is_helper(pid: u32) -> bool {
    crate::record::is_recorder(pid)
        || crate::watcher::is_watcher(pid)
        || crate::restart::is_guard(pid)
}

/// Returns "process PID (NAME)".
pub(crate) fn describe(pid: u32) -> String {
    match proc::text(pid, "comm") {
        Ok(name) => format!("process {pid} ({name})"),
        Err(_) => format!("process {pid}"),
    }
}
