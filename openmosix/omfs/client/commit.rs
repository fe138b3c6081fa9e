// SPDX-License-Identifier: GPL-2.0-only

//! Has the server write the changes in the [log](super::log) to its disk, in the background.

use super::{
    changes::{
        appends,
        Change,
        Effect, //
    },
    log::LogEntry,
    requests::Requester,
    session::FileServer, //
};
use crate::{
    sys::{
        mfs::{
            call::FileCall,
            task, //
        },
        workqueue, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::{
            object_key,
            option,
            ObjectName, //
        },
    },
};
use kernel::{
    impl_has_delayed_work, new_delayed_work,
    prelude::*,
    sync::Arc,
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// How long a change stays in a log that is not filling up.
const DELAY_MS: u32 = 5_000;

/// Up to this many files are committed singly, which does not wait for the data of other programs.
const MAX_FILES: usize = 16;

/// Returns the files that `entry` has changed.
fn changed_files(entry: &LogEntry) -> impl Iterator<Item = ObjectName> {
    let (request, effect) = (&entry.change.request, entry.change.effect);
    let created = entry
        .outcome
        .and_then(|it| it.created_regular().or(it.created_directory()));
    let second = (request.is(OpCode::Link) || request.is(OpCode::Rename)).then_some(request.to);
    let target = (effect != Effect::Sync).then_some(request.at);
    let orphan = entry
        .change
        .victim
        .filter(|_| request.wants(option::ORPHANS));
    [orphan.map(|it| it.0), target, second, created]
        .into_iter()
        .flatten()
}

fn note_committed(entry: &LogEntry) {
    if let Some(outcome) = entry.outcome.filter(|_| appends(&entry.change.request)) {
        entry
            .change
            .cache
            .commit_append(outcome.pos + outcome.len as u64);
    }
}

/// The worker for one server.
#[pin_data]
pub(super) struct Committer {
    server: &'static FileServer,
    #[pin]
    work: DelayedWork<Committer>,
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for Committer { self.work }
}

impl Committer {
    pub(super) fn new(server: &'static FileServer) -> Result<Arc<Self>> {
        let committer = pin_init!(Self { server, work <- new_delayed_work!("Committer::work") });
        Arc::pin_init(committer, GFP_KERNEL)
    }

    /// Commits the changes that had ended at `clock`.
    fn commit(&self, clock: u64) -> Result {
        let entries = self.server.log.ended_by(clock);
        let (mut files, mut systems) = (KVec::new(), KVec::new());
        for object in entries.flat_map(|entry| changed_files(&entry)) {
            let key = object_key(&object);
            if files.len() <= MAX_FILES && !files.iter().any(|it| object_key(it) == key) {
                files.push(object, GFP_KERNEL)?;
            }
            // The first word of a key identifies the mount.
            if !systems.iter().any(|it| object_key(it)[0] == key[0]) {
                systems.push(object, GFP_KERNEL)?;
            }
        }
        let (objects, flags) = match files.len() {
            ..=MAX_FILES => (files, 0),
            _ => (systems, flag::COMMIT_ALL),
        };
        let cred = task::current_cred();
        for object in objects {
            let mut call = FileCall::new(OpCode::Commit, flags);
            match Requester::new(self.server, &cred).send(&object, &mut call) {
                // The cluster has a new key.
                Err(error) if error == ESTALE => {}
                // The server reports a failed write only once, so a later commit would hide it.
                Err(error) if [EIO, ENOSPC, EDQUOT].contains(&error) && call.reply().result < 0 => {
                    if flags == 0 {
                        self.server.losses.note(&object, error);
                    }
                    self.server.losses.note_unrepeated(&object);
                    return Err(error);
                }
                result => drop(result?),
            }
        }
        Ok(())
    }
}

impl WorkItem for Committer {
    type Pointer = Arc<Committer>;

    fn run(this: Arc<Committer>) {
        let (server, log) = (this.server, &this.server.log);
        let (generation, clock) = (server.term().generation, log.clock());
        match this.commit(clock) {
            // A recovery has repeated the changes meanwhile.
            _ if generation != server.term().generation => {}
            Ok(()) => {
                log.ended_by(clock).for_each(|entry| note_committed(&entry));
                log.trim(clock);
            }
            Err(error) => {
                pr_warn_ratelimited!(
                    "node {} cannot write recent changes to its disk: {error:?}\n",
                    server.node
                );
                // A reboot of the server may still let them be repeated, but writers must go on.
                if log.is_full() {
                    let note = |it: LogEntry| server.losses.note_unrepeated(&it.change.request.at);
                    log.ended_by(clock).for_each(note);
                    log.trim(clock);
                }
                log.note_failure();
                return server.schedule_commit(false);
            }
        }
        if !log.is_empty() {
            server.schedule_commit(log.is_half_full());
        }
    }
}

impl FileServer {
    /// Reports all changes as lost, and removes them from the log.
    pub(super) fn discard_log(&self) {
        let clock = self.log.clock();
        for entry in self.log.ended_by(clock) {
            self.note_lost_change(&entry.change);
        }
        self.log.trim(clock);
    }

    /// Makes `syncfs()` fail, and for a change of content also the users of its file.
    pub(super) fn note_lost_change(&self, change: &Change) {
        if matches!(change.effect, Effect::Content | Effect::Opaque) && change.cache.is_regular() {
            change.cache.note_loss();
            self.losses.note(&change.request.at, EIO);
        }
        self.losses.note_unrepeated(&change.request.at);
    }

    /// Has the log committed soon, or at once if that `is_urgent`. Does not sleep.
    pub(super) fn schedule_commit(&self, is_urgent: bool) {
        match self.committer.as_ref().cloned() {
            Some(committer) if is_urgent => workqueue::run_now(committer),
            Some(committer) => workqueue::run_after(committer, DELAY_MS),
            None => {}
        }
    }
}
