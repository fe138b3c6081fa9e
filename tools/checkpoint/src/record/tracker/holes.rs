// SPDX-License-Identifier: GPL-2.0-only
//! Counts the holes that the job may fill through its mappings, without a request.
//!
//! A mapping outlasts the name of its file. inotify reports the end of such a file, whereas a
//! descriptor would keep its blocks allocated.

use std::collections::HashMap;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use crate::proc::FileId;
use crate::record::files::Node;
use crate::record::kernel::Watches;

/// The size below which the holes of a file are ignored. A file system may keep that much inline.
const MIN_HOLES: u64 = 4096;
/// The number of inotify watches that a recorder takes from the user's limit.
const MAX_FILES: usize = 1024;

/// Returns the unallocated bytes of a file that is at least `size` long, unless they are few.
pub(super) fn holes(node: &Node, size: u64) -> Option<u64> {
    let holes = node.metadata.len().max(size).checked_sub(node.metadata.blocks() * 512);
    holes.filter(|it| *it >= MIN_HOLES)
}

struct SparseFile {
    id: FileId,
    /// Its name, and the name that a rename may have given it.
    paths: [Option<PathBuf>; 2],
    /// Whether it takes its blocks from the disk of the record.
    shares_disk: bool,
    /// The size that the job has last asked for, which the file may not have yet.
    size: u64,
    holes: u64,
}

/// The files without a watch that have one device and holes of one binary magnitude.
#[derive(PartialEq, Eq, Hash)]
struct Class {
    device: u64,
    shares_disk: bool,
    magnitude: u64,
}

/// The sparse files that the job may have mapped.
#[derive(Default)]
pub(super) struct Holes {
    inotify: Option<OwnedFd>,
    /// The files by their watch descriptors, which also number their reservations.
    files: HashMap<i32, SparseFile>,
    /// The reservation and the holes of each class, which count until the record ends.
    unwatched: HashMap<Class, (u32, u64)>,
}

impl Holes {
    /// Notes the size that the job asks for.
    pub(super) fn resize(&mut self, node: &Node, size: u64) {
        self.files.values_mut().filter(|it| it.id == node.id()).for_each(|it| it.size = size);
    }

    /// Notes a rename that is about to be tried.
    pub(super) fn rename(&mut self, from: &Path, to: &Path) {
        for file in self.files.values_mut() {
            let rest = file.paths.iter().flatten().find_map(|it| it.strip_prefix(from).ok());
            if let Some(rest) = rest {
                file.paths = [from, to].map(|it| Some(it.iter().chain(rest).collect()));
            }
        }
    }

    pub(super) fn add(&mut self, node: &Node, shares_disk: bool, size: u64, kernel: &dyn Watches) {
        let Some(holes) = holes(node, size) else { return };
        self.take_events(kernel);
        let create = || inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        self.inotify = self.inotify.take().or_else(create);
        let watch = |it| inotify::add_watch(it, node.link(), WatchFlags::CLOSE_WRITE).ok();
        let (number, holes) =
            match self.inotify.as_ref().filter(|_| self.files.len() < MAX_FILES).and_then(watch) {
                Some(watch) => {
                    let (id, paths) = (node.id(), [node.path(), None]);
                    self.files.insert(watch, SparseFile { id, paths, shares_disk, size, holes });
                    (watch as u32, holes)
                }
                None => {
                    let class =
                        Class { device: node.id().0, shares_disk, magnitude: 1 << holes.ilog2() };
                    let unused = u32::MAX - self.unwatched.len() as u32;
                    let (number, sum) = self.unwatched.entry(class).or_insert((unused, 0));
                    *sum = sum.saturating_add(holes);
                    (*number, *sum)
                }
            };
        kernel.reserve(number, &node.handle, holes, shares_disk);
    }

    /// Returns the last known holes on the disk of the record. `counts` selects a file by its holes.
    pub(super) fn sum(&self, counts: impl Fn(u64) -> bool) -> u64 {
        let watched = self.files.values().filter(|it| it.shares_disk && counts(it.holes));
        let unwatched =
            self.unwatched.iter().filter(|(it, _)| it.shares_disk && counts(it.magnitude));
        watched.map(|it| it.holes).chain(unwatched.map(|(_, it)| it.1)).fold(0, u64::saturating_add)
    }

    /// Updates the holes of the files that still have their names, on one device or on all.
    pub(super) fn measure_all(&mut self, device: Option<u64>, kernel: &dyn Watches) {
        self.take_events(kernel);
        let files = self.files.iter().filter(|(_, file)| device.is_none_or(|it| it == file.id.0));
        let watches: Vec<_> = files.map(|it| *it.0).collect();
        watches.into_iter().for_each(|it| self.measure(it, kernel));
        if self.files.is_empty() {
            self.inotify = None;
        }
    }

    fn measure(&mut self, watch: i32, kernel: &dyn Watches) {
        let Some((file, inotify)) = self.files.get_mut(&watch).zip(self.inotify.as_ref()) else {
            return;
        };
        let mut nodes = file.paths.iter().flatten().filter_map(|it| Node::at(it).ok()?);
        let Some(node) = nodes.find(|it| it.id() == file.id) else { return };
        let holes = holes(&node, file.size).unwrap_or(0);
        if !kernel.has_writer(&node.handle) {
            let _ = inotify::remove_watch(inotify, watch);
            self.forget(watch, kernel);
        } else if std::mem::replace(&mut file.holes, holes) != holes {
            kernel.reserve(watch as u32, &node.handle, holes, file.shares_disk);
        }
    }

    fn forget(&mut self, watch: i32, kernel: &dyn Watches) {
        if self.files.remove(&watch).is_some() {
            kernel.release(watch as u32);
        }
    }

    /// Forgets the files that have been closed or deleted.
    pub(super) fn take_events(&mut self, kernel: &dyn Watches) {
        let Some(inotify) = &self.inotify else { return };
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(inotify, &mut buffer);
        let next = || reader.next().ok().map(|it| (it.wd(), it.events()));
        for (watch, events) in std::iter::from_fn(next).collect::<Vec<_>>() {
            match events.contains(ReadFlags::IGNORED) {
                true => self.forget(watch, kernel),
                false => self.measure(watch, kernel),
            }
        }
    }
}
