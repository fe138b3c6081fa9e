// SPDX-License-Identifier: GPL-2.0-only

//! Writes the data of lost changes to new files, `NAME.NUMBER.mfs-rescued`.
//!
//! That data may be a copy whose original a later change of the same user destroys. Such a change
//! is therefore repeated only after the rescue. If the directory of the lost file is gone, that of
//! the original takes its place.

use super::{
    is_allocation,
    is_same,
    is_transient,
    name_of,
    obstacles::may_pass,
    uid_of,
    unless_refused,
    Redo, //
};
use crate::{
    omfs::client::{
        changes::Change,
        log::LogEntry, //
    },
    sys::mfs::call::FileCall,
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
    bindings::{
        S_IFREG,
        S_IRUSR,
        S_IWUSR, //
    },
    fs::file::flags::O_WRONLY,
    prelude::*,
    rbtree::RBTree,
    str::{
        BStr,
        CString, //
    },
};

/// The bytes of its name that a rescued file keeps, which leaves room for the suffix.
const STEM: usize = 200;

/// How many numbers are tried. A recovery that starts again finds the files of its last attempt.
const NUMBERS: usize = 100;

/// The progress of the rescue.
#[derive(Default)]
pub(super) struct Rescues {
    /// The changes that have not been written yet, by their users and in the order of the log.
    queue: RBTree<(u32, u64), LogEntry>,
    /// The new file of each user for each lost file.
    files: RBTree<(u32, ObjectKey), ObjectName>,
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
        let (uid, at) = (uid_of(&entry.change), entry.change.request.at);
        self.next((uid, entry.serial + 1)).filter(|next| {
            uid_of(&next.change) == uid && is_same(Some(next.change.request.at), Some(at))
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
    (uid_of(&entry.change), entry.serial)
}

/// Returns the name of a rescued file, with its terminator.
fn rescued_name(change: &Change, number: u64) -> Result<KVec<u8>> {
    let place = change.place.as_ref();
    let (mut name, stem) = (
        KVec::new(),
        place.map_or(c"unnamed", |it| &it.name).to_bytes(),
    );
    let suffix = CString::try_from_fmt(fmt!(".{number}.mfs-rescued"))?;
    name.extend_from_slice(stem.get(..STEM).unwrap_or(stem), GFP_KERNEL)?;
    name.extend_from_slice(suffix.to_bytes_with_nul(), GFP_KERNEL)?;
    Ok(name)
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
        let uid = uid_of(change);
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
        let key = (uid_of(&entry.change), object_key(&request.at));
        let writes = |entry: LogEntry| entry.change.request.is(OpCode::Write);
        if self.rescues.files.get(&key).is_none() && self.rescues.run(entry).any(writes) {
            let create = |dir: Option<&ObjectName>| self.create_rescued(entry, dir.ok_or(ESTALE)?);
            let is_final = |error| {
                !may_pass(error) || !is_transient(error) && !self.server.may_block_recovery()
            };
            let file = match create(place.map(|place| &place.dir)) {
                Err(error) if is_final(error) => create(spare_dir)?,
                beside => beside?,
            };
            let files = &mut self.rescues.files;
            files.try_create_and_insert(key, file, GFP_KERNEL)?;
        }
        let file = self.rescues.files.get(&key);
        file.map_or(Ok(()), |file| self.write_rescued(entry, file))
    }

    #[inline(never)]
    fn create_rescued(&self, entry: &LogEntry, dir: &ObjectName) -> Result<ObjectName> {
        let change = &entry.change;
        // Many lost files with one name may share a directory.
        for number in (entry.serial..).take(NUMBERS) {
            let name = rescued_name(change, number)?;
            let name = CStr::from_bytes_with_nul(&name).map_err(|_| EINVAL)?;
            let mut call = FileCall::new(OpCode::Mknod, 0);
            call.request_mut().mode = S_IFREG | S_IRUSR | S_IWUSR;
            call.set_names([Some(name), None]);
            match self.requester(change).send(dir, &mut call) {
                Err(error) if error == EEXIST => continue,
                result => drop(result?),
            }
            pr_warn_ratelimited!(
                "node {} keeps the lost data of {:?} as {:?}\n",
                self.server.node,
                name_of(change),
                BStr::from_bytes(name.to_bytes())
            );
            return Ok(call.reply().object);
        }
        Err(EEXIST)
    }

    /// Writes a run of changes, and syncs them, since no log covers the new file.
    #[inline(never)]
    fn write_rescued(&self, first: &LogEntry, file: &ObjectName) -> Result {
        let requester = self.requester(&first.change);
        let handle = requester.open(file, O_WRONLY, None)?;
        let run = self.rescues.run(first);
        let mut run = run.filter(|entry| !is_allocation(&entry.change.request));
        let result = run.try_for_each(|entry| {
            let written = self.resend(&entry.change, |request| {
                (request.at, request.handle) = (*file, handle.id());
                if let (true, Some(outcome)) = (request.is(OpCode::Write), &entry.outcome) {
                    (request.pos, request.len, request.flags) =
                        (outcome.pos, outcome.len as u64, 0);
                }
            });
            written.map(drop)
        });
        let result = result.and_then(|()| requester.sync(&handle));
        requester.release(handle, None).and(result)
    }
}
