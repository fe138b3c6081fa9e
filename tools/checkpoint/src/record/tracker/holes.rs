// SPDX-License-Identifier: GPL-2.0-only
//! Counts the holes that the job may fill through its mappings, without a request.
//!
//! A mapping outlasts the name of its file. inotify reports the end of such a file, whereas a
//! descriptor would keep its blocks allocated.

use std::collections::HashMap;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use crate::proc::FileId;
use crate::record::files::Node;
use crate::record::kernel::Watches;

/// The size below which the holes of a file are ignored.
const MIN_HOLES: u64 = 256 << 10;
/// The number of inotify watches that a recorder takes from the user's limit.
const MAX_FILES: usize = 1024;

/// Returns the unallocated bytes of a file that is at least `size` long, unless they are few.
pub(super) fn holes(node: &Node, size: u64) -> Option<u64> {
    let holes = node.metadata.len().max(size).checked_sub(node.metadata.blocks() * 512);
    holes.filter(|it| *it >= MIN_HOLES)
}

struct SparseFile {
    id: FileId,
    path: Option<PathBuf>,
    holes: u64,
}

/// The sparse files that the job may have mapped.
#[derive(Default)]
pub(super) struct Holes {
    inotify: Option<OwnedFd>,
    /// The files by their watch descriptors.
    files: HashMap<i32, SparseFile>,
    /// The holes of the files without a watch, which count until the record ends.
    unwatched: u64,
}

impl Holes {
    pub(super) fn add(&mut self, node: &Node, holes: u64, kernel: &dyn Watches) {
        self.take_events(kernel);
        let create = || inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        self.inotify = self.inotify.take().or_else(create);
        let watch = |it| inotify::add_watch(it, node.link(), WatchFlags::CLOSE_WRITE).ok();
        let file = SparseFile { id: node.id(), path: node.path(), holes };
        match self.inotify.as_ref().filter(|_| self.files.len() < MAX_FILES).and_then(watch) {
            Some(watch) => drop(self.files.insert(watch, file)),
            None => self.unwatched = self.unwatched.saturating_add(holes),
        }
    }

    /// Returns the last known holes of all files that may still be mapped.
    pub(super) fn sum(&mut self, kernel: &dyn Watches) -> u64 {
        self.take_events(kernel);
        self.files.values().map(|it| it.holes).fold(self.unwatched, u64::saturating_add)
    }

    /// Updates the holes of the files that still have their names.
    pub(super) fn measure_all(&mut self, kernel: &dyn Watches) {
        let watches: Vec<_> = self.files.keys().copied().collect();
        watches.into_iter().for_each(|it| self.measure(it, kernel));
        if self.files.is_empty() {
            self.inotify = None;
        }
    }

    fn measure(&mut self, watch: i32, kernel: &dyn Watches) {
        let Some((file, inotify)) = self.files.get_mut(&watch).zip(self.inotify.as_ref()) else {
            return;
        };
        let node = file.path.as_ref().and_then(|it| Node::at(it).ok()?);
        let Some(node) = node.filter(|it| it.id() == file.id) else { return };
        file.holes = holes(&node, 0).unwrap_or(0);
        if !kernel.has_writer(&node.handle) {
            let _ = inotify::remove_watch(inotify, watch);
            self.files.remove(&watch);
        }
    }

    fn take_events(&mut self, kernel: &dyn Watches) {
        let Some(inotify) = &self.inotify else { return };
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(inotify, &mut buffer);
        let next = || reader.next().ok().map(|it| (it.wd(), it.events()));
        for (watch, events) in std::iter::from_fn(next).collect::<Vec<_>>() {
            match events.contains(ReadFlags::IGNORED) {
                true => drop(self.files.remove(&watch)),
                false => self.measure(watch, kernel),
            }
        }
    }
}
