// SPDX-License-Identifier: GPL-2.0-only

//! Writes the data of lost changes to [new files](RescuedFile).
//!
//! That data may be a copy whose original a later change of the same user destroys. Such a change
//! is therefore repeated only after the rescue. If the directory of the lost file is gone, that of
//! the original takes its place.

use super::{
    is_allocation,
    is_same,
    is_transient,
    obstacles::may_pass,
    unless_refused,
    Redo, //
};
use crate::{
    omfs::client::{
        changes::Change,
        log::LogEntry,
        rescued::RescuedFile, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            ObjectKey,
            ObjectName, //
        },
    },
};
use kernel::{
    prelude::*,
    rbtree::RBTree, //
};

/// The progress of the rescue.
#[derive(Default)]
pub(super) struct Rescues {
    /// The changes that have not been written yet, by their users and in the order of the log.
    queue: RBTree<(u32, u64), LogEntry>,
    /// The new file of each user for each lost file.
    files: RBTree<(u32, ObjectKey), RescuedFile>,
}

impl Rescues {
    /// Returns the first change from position `key` of the queue on.
    fn next(&self, key: (u32, u64)) -> Option<LogEntry> {
        Some(self.queue.cursor_lower_bound(&key)?.current().1.clone())
    }

    /// Iterates over `first` and the changes of the same user and file that follow it directly.
    fn run(&self, first: &LogEntry) -> impl Iterator<Item = LogEntry> + '_ {
        core::iter::successors(Some(first.clone()), |entry| self.successor(entry))
    }

    fn successor(&self, entry: &LogEntry) -> Option<LogEntry> {
        let (uid, at) = (entry.change.uid(), entry.change.request.at);
        self.next((uid, entry.serial + 1)).filter(|next| {
            next.change.uid() == uid && is_same(Some(next.change.request.at), Some(at))
        })
    }

    fn remove_run(&mut self, first: LogEntry) {
        let mut next = Some(first);
        while let Some(entry) = next {
            next = self.successor(&entry);
            self.queue.remove(&key_of(&entry));
        }
    }
}

fn key_of(entry: &LogEntry) -> (u32, u64) {
    (entry.change.uid(), entry.serial)
}

impl Redo {
    /// Queues a lost change of content, unless its file is deleted and closed.
    pub(super) fn queue_rescue(&mut self, entry: &LogEntry) -> Result {
        let file = self.survey.file(&entry.change.request.at)?;
        if !file.is_deleted || file.is_open {
            let queue = &mut self.rescues.queue;
            queue.try_create_and_insert(key_of(entry), entry.clone(), GFP_KERNEL)?;
        }
        Ok(())
    }

    /// Rescues all that its user has lost, before `change` destroys a file in `dir`.
    pub(super) fn rescue_before(&mut self, change: &Change, dir: Option<&ObjectName>) -> Result {
        let uid = change.uid();
        while let Some(entry) = self.rescues.next((uid, 0)).filter(|it| key_of(it).0 == uid) {
            self.rescue(&entry, dir)?;
            self.rescues.remove_run(entry);
        }
        Ok(())
    }

    /// Rescues the rest of the queue, as far as the server allows.
    pub(super) fn rescue_rest(&mut self) -> Result {
        while let Some(entry) = self.rescues.next((0, 0)) {
            unless_refused(self.persist(&entry, |redo, entry| redo.rescue(entry, None)))?;
            self.rescues.remove_run(entry);
        }
        Ok(())
    }

    /// Writes the run of changes that starts with `entry`.
    #[inline(never)]
    fn rescue(&mut self, entry: &LogEntry, spare_dir: Option<&ObjectName>) -> Result {
        let (request, place) = (&entry.change.request, entry.change.place.as_ref());
        let key = (entry.change.uid(), object_key(&request.at));
        let writes = |entry: LogEntry| entry.change.request.is(OpCode::Write);
        if self.rescues.files.get(&key).is_none() && self.rescues.run(entry).any(writes) {
            let (change, requester) = (&entry.change, self.requester(&entry.change));
            let create = |dir: Option<&ObjectName>| {
                RescuedFile::create(requester, change, dir.ok_or(ESTALE)?, entry.serial)
            };
            let is_final = |error| {
                !may_pass(error) || !is_transient(error) && !self.server.may_block_recovery()
            };
            let file = match create(place.map(|place| &place.dir)) {
                Err(error) if is_final(error) => create(spare_dir)?,
                beside => beside?,
            };
            file.announce(requester, change, "");
            let files = &mut self.rescues.files;
            files.try_create_and_insert(key, file, GFP_KERNEL)?;
        }
        let file = self.rescues.files.get(&key);
        file.map_or(Ok(()), |file| self.write_rescued(entry, file))
    }

    #[inline(never)]
    fn write_rescued(&self, first: &LogEntry, file: &RescuedFile) -> Result {
        let run = self.rescues.run(first);
        let run = run.filter(|entry| !is_allocation(&entry.change.request));
        let changes = run.map(|entry| (entry.change, entry.outcome.map(|it| (it.pos, it.len))));
        file.write(self.requester(&first.change), changes)
    }
}
