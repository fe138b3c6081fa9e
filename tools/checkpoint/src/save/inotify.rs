// SPDX-License-Identifier: GPL-2.0-only
//! Inotify instances.
//!
//! The kernel shows the inode of a watch, but no path, and only a privileged process can open a
//! file by its inode. The save therefore searches for it, outwards from the job's directories.

use std::collections::{HashMap, HashSet, VecDeque};
use std::ffi::OsString;
use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

use super::Attempt;
use super::descriptors::{Found, State};
use super::files::is_volatile;
use crate::error::{Context, Error, Result, refuse};
use crate::manifest::{FileWatch, OpenKind};
use crate::proc::{self, Fields};

/// The number of directory entries after which the search gives up.
const MAX_ENTRIES: usize = 1 << 20;

/// A watched inode. Btrfs has an inode number once in each subvolume, and the handles differ.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Inode {
    /// The major and the minor number of its file system.
    device: String,
    number: u64,
    handle: String,
}

/// Returns the watch descriptor, the mask and the inode of each watch in `fdinfo`.
fn marks(info: &Fields) -> Result<Vec<(u32, u32, Inode)>> {
    let parse = |line: &str| {
        let word =
            |key: &str| line.split(' ').find_map(|it| it.strip_prefix(key)?.strip_prefix(':'));
        let number = |key| proc::radix(word(key), 16, key);
        let device = number("sdev")?;
        let inode = Inode {
            device: format!("{}:{}", device >> 20, device & 0xf_ffff),
            number: number("ino")?,
            handle: word("f_handle").unwrap_or_default().into(),
        };
        Ok((number("wd")? as u32, number("mask")? as u32, inode))
    };
    info.0.lines().filter_map(|line| line.strip_prefix("inotify ")).map(parse).collect()
}

/// Returns the device that is mounted at each place.
fn mounts() -> Result<HashMap<PathBuf, String>> {
    let unescape = |word: &str| {
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        escapes.into_iter().fold(word.to_string(), |word, (from, to)| word.replace(from, to))
    };
    let parse = |line: &str| {
        let mut words = line.split(' ');
        let device = words.nth(2)?.into();
        Some((unescape(words.nth(1)?).into(), device))
    };
    Ok(proc::text(std::process::id(), "mountinfo")?.lines().filter_map(parse).collect())
}

struct Search {
    missing: HashSet<Inode>,
    /// The numbers of the inodes that were missing at the start.
    numbers: HashSet<u64>,
    paths: HashMap<Inode, PathBuf>,
    /// An instance that shows the inode of a path in the same terms.
    probe: OwnedFd,
}

impl Search {
    /// Records `path`, which has this inode number, if it is watched.
    fn try_path(&mut self, path: impl FnOnce() -> PathBuf, number: u64) -> Result<()> {
        let Some(path) = self.numbers.contains(&number).then(path) else { return Ok(()) };
        let flags = WatchFlags::DELETE_SELF | WatchFlags::DONT_FOLLOW;
        let Ok(watch) = inotify::add_watch(&self.probe, &path, flags) else { return Ok(()) };
        let own = format_args!("fdinfo/{}", self.probe.as_raw_fd()).to_string();
        for (_, _, inode) in marks(&Fields::read(std::process::id(), own)?)? {
            if self.missing.remove(&inode) {
                self.paths.insert(inode, path.clone());
            }
        }
        // The file may have been deleted meanwhile.
        let _ = inotify::remove_watch(&self.probe, watch);
        Ok(())
    }

    /// Looks at `starts` and their ancestors, and then lists the nearest directories first.
    fn run(&mut self, starts: Vec<PathBuf>) -> Result<()> {
        let mounts = mounts()?;
        let devices: HashSet<_> = self.missing.iter().map(|it| it.device.clone()).collect();
        // The server of another file system may be unreachable.
        let is_relevant = |path: &Path| {
            path.ancestors().find_map(|it| mounts.get(it)).is_some_and(|it| devices.contains(it))
        };
        let (mut queue, mut seen) = (VecDeque::new(), HashSet::new());
        let all = || starts.iter().chain(mounts.keys());
        for path in
            all().flat_map(|it| it.ancestors()).filter(|it| is_relevant(it) && seen.insert(*it))
        {
            if let Ok(metadata) = path.symlink_metadata() {
                self.try_path(|| path.into(), metadata.ino())?;
            }
        }
        queue.extend(all().cloned());
        let (mut listed, mut budget) = (HashSet::new(), MAX_ENTRIES);
        while let Some(directory) = queue.pop_front().filter(|_| !self.missing.is_empty()) {
            if !is_relevant(&directory) || !listed.insert(directory.clone()) {
                continue;
            }
            for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
                let Some(left) = budget.checked_sub(1) else { return Ok(()) };
                budget = left;
                self.try_path(|| entry.path(), entry.ino())?;
                queue.extend(entry.file_type().is_ok_and(|it| it.is_dir()).then(|| entry.path()));
            }
            queue.extend(directory.parent().map(PathBuf::from));
        }
        Ok(())
    }
}

/// Returns the working directory of a process, its open files, and the paths in its arguments.
fn known_paths(pid: u32) -> Result<Vec<PathBuf>> {
    let (directory, arguments) = (proc::link(pid, "cwd")?, proc::read(pid, "cmdline")?);
    let arguments = arguments.split(|byte| *byte == 0).map(|it| OsString::from_vec(it.into()));
    let arguments = arguments.flat_map(|it| directory.join(it).canonicalize());
    let numbers = proc::numbered(proc::path(pid, "fd"))?.into_iter();
    let open = numbers.flat_map(|number| proc::link(pid, format_args!("fd/{number}")));
    let open = open.filter(|it| it.as_os_str().as_bytes().starts_with(b"/"));
    Ok([directory.clone()].into_iter().chain(open).chain(arguments).collect())
}

/// Saves the inotify instances.
pub(super) fn resolve(attempt: &Attempt<'_>, found: &mut [Found]) -> Result<()> {
    let (job, mut instances, mut starts) = (attempt.job, Vec::new(), Vec::new());
    for it in found.iter_mut().filter(|it| matches!(it.state, State::Inotify)) {
        // Events cannot be read without removing them.
        if rustix::io::ioctl_fionread(it.borrow(job)?)? != 0 {
            return Err(Error::transient("the inotify instance has unread events"))
                .about(it.name(job));
        }
        let pid = job.members[it.member].image.pid;
        starts.extend(known_paths(pid)?);
        instances.push((marks(&Fields::read(pid, format_args!("fdinfo/{}", it.number))?)?, it));
    }
    let missing: HashSet<_> =
        instances.iter().flat_map(|it| &it.0).map(|it| it.2.clone()).collect();
    let mut paths = HashMap::new();
    if !missing.is_empty() {
        let probe = inotify::init(CreateFlags::CLOEXEC).about("creating an inotify instance")?;
        let numbers = missing.iter().map(|it| it.number).collect();
        let mut search = Search { missing, numbers, paths, probe };
        search.run(starts)?;
        paths = search.paths;
    }
    for (marks, it) in instances {
        let describe = |(id, mask, inode): (u32, u32, Inode)| {
            let Some(path) = paths.get(&inode) else {
                let Inode { device, number, .. } = inode;
                refuse!(
                    "inotify watches inode {number} of device {device}, whose path was not found"
                );
            };
            let (is_directory, is_volatile) =
                (path.symlink_metadata()?.is_dir(), is_volatile(path));
            Ok(FileWatch { id, mask, path: path.clone().into(), is_directory, is_volatile })
        };
        let mut watches: Vec<_> =
            marks.into_iter().map(describe).collect::<Result<_>>().about(it.name(job))?;
        watches.sort_by_key(|watch| watch.id);
        it.state = State::Known(OpenKind::Inotify(watches));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_parsed() {
        let text = "pos:\t0\ninotify wd:1a ino:ff sdev:fe00001 mask:80000100 ignored_mask:0 \
                    fhandle-bytes:4 fhandle-type:1 f_handle:ff000000";
        let inode = Inode { device: "254:1".into(), number: 255, handle: "ff000000".into() };
        assert_eq!(marks(&Fields(text.into())).unwrap(), [(26, 0x8000_0100, inode)]);
    }
}
