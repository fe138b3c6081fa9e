// SPDX-License-Identifier: GPL-2.0-only

//! Tells a recorder which logs its job has read or looked up.
//!
//! A restart leaves the lines of the abandoned run in a shared log, where they would mislead such
//! a job. The read may precede the first write, and thus the watch. A test that finds the log
//! missing or empty counts as a read.

use super::{
    Recorder,
    RecorderState,
    WatchedFile, //
};
use crate::{
    sys::recorder::InodeKey,
    wire::recorder::{
        RecorderEvent,
        RecorderEventKind,
        WatchFlag, //
    }, //
};
use kernel::{
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    }, //
};

/// The number of files from which on [`ReadFiles`] stands for all files.
const MAX_FILES: usize = 1 << 16;

/// The files that the job has read while they were not watched, and the names that it has missed.
#[derive(Default)]
pub(super) struct ReadFiles {
    keys: RBTree<InodeKey, ()>,
    count: usize,
}

impl ReadFiles {
    pub(super) fn may_contain(&self, key: InodeKey) -> bool {
        self.count >= MAX_FILES || self.keys.get(&key).is_some()
    }
}

impl RecorderState {
    /// Queues a notice if the change of a watch from `old` to `new` makes it a log that is read.
    pub(super) fn announce_read(&mut self, old: Option<WatchedFile>, new: WatchedFile) {
        let is_due = |it: WatchedFile| it.is_read && it.flags.contains(WatchFlag::Track);
        if is_due(new) && !old.is_some_and(|it| it.object == new.object && is_due(it)) {
            self.announce(RecorderEventKind::Read, new.object);
        }
    }

    fn announce(&mut self, kind: RecorderEventKind, object: u32) {
        let notice = RecorderEvent::new(kind, object, 0, 0);
        self.is_urgent = true;
        if self.notices.push_within_capacity(notice).is_err() {
            self.end.get_or_insert(EOVERFLOW);
        }
    }

    /// Notes a read. Returns false if that needs a new entry in [`ReadFiles`].
    fn try_note_read(&mut self, key: InodeKey) -> bool {
        if self.owner.is_none() || self.end.is_some() {
            return true;
        }
        let Some(watch) = self.watches.get_mut(&key) else {
            return self.reads.may_contain(key);
        };
        let old = *watch;
        watch.is_read = true;
        let new = *watch;
        self.announce_read(Some(old), new);
        true
    }
}

impl Recorder {
    /// Handles a lookup by a task of the job, which may thus learn the size and the times of a log.
    pub(super) fn note_lookup(&self, key: InodeKey) {
        let mut state = self.state.lock();
        let is_due =
            |it: &&mut WatchedFile| !it.is_looked_up && it.flags.contains(WatchFlag::Replay);
        let Some(watch) = state.watches.get_mut(&key).filter(is_due) else {
            return;
        };
        watch.is_looked_up = true;
        let object = watch.object;
        state.announce(RecorderEventKind::Lookup, object);
        drop(state);
        self.reader.wake_all();
    }

    /// Handles a read by a task of the job, which does not wait for the recorder.
    pub(super) fn note_read(&self, key: InodeKey) {
        if !self.state.lock().try_note_read(key) {
            let node = RBTreeNode::new(key, (), GFP_KERNEL_ACCOUNT);
            let mut state = self.state.lock();
            match node {
                _ if state.try_note_read(key) => {}
                Ok(node) => {
                    state.reads.keys.insert(node);
                    state.reads.count += 1;
                }
                Err(_) => state.reads.count = MAX_FILES,
            }
        }
        self.wake_if_urgent();
    }
}
