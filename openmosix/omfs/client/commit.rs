// SPDX-License-Identifier: GPL-2.0-only

//! Has the server write the changes in the [log](super::log) to its disk, in the background.

use super::{
    changes::{
        Change,
        Effect, //
    },
    log::{
        LogEntry,
        RedoDecision, //
    },
    requests::Requester,
    session::FileServer, //
};
use crate::{
    omfs::lacks_space,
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
            FileOption,
            ObjectKey,
            ObjectName, //
        }, //
    }, //
};
use kernel::{
    impl_has_delayed_work, new_delayed_work,
    prelude::*,
    rbtree::RBTree,
    sync::{
        atomic::{
            Atomic,
            Full,
            Release, //
        },
        Arc, //
    },
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// How long a change stays in a log that is not filling up.
const DELAY_MS: u32 = 5_000;

/// How long [`FileServer::commit_now`] waits. A program that recalls a lease may block the commit.
const WAIT_MS: u32 = 10_000;

/// Up to this many files of a disk are committed singly, which does not wait for the data of other
/// programs.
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
        .filter(|_| request.wants(FileOption::Orphans));
    [orphan.map(|it| it.0), target, second, created]
        .into_iter()
        .flatten()
}

fn note_committed(entry: &LogEntry) {
    let change = &entry.change;
    let has_appended = change.request.appends() && change.effect != Effect::Failed;
    if let Some(outcome) = entry.outcome.filter(|_| has_appended) {
        change.cache.commit_append(outcome.pos + outcome.len as u64);
    }
}

/// Returns the mount of the target of `entry`: the first word of a key identifies it.
fn disk_of(entry: &LogEntry) -> u64 {
    object_key(&entry.change.request.at)[0]
}

/// The files of one disk that a commit covers.
type ChangedFiles = RBTree<ObjectKey, ObjectName>;

/// Why a commit has not secured all changes on one disk.
#[derive(Clone, Copy)]
enum DiskTrouble {
    /// Its file system has failed. A reboot of the server would let the changes be repeated.
    Failed,
    /// Its file system has failed, and has been unmounted with the changes up to this time.
    LostUntil(i128),
}

/// The worker for one server.
#[pin_data]
pub(super) struct Committer {
    server: &'static FileServer,
    /// The ticket of the commit that the server waits for, or zero.
    demand: Atomic<u64>,
    #[pin]
    work: DelayedWork<Committer>,
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for Committer { self.work }
}

impl Committer {
    pub(super) fn new(server: &'static FileServer) -> Result<Arc<Self>> {
        let committer = pin_init!(Self {
            server,
            demand: Atomic::new(0),
            work <- new_delayed_work!("Committer::work"),
        });
        Arc::pin_init(committer, GFP_KERNEL)
    }

    /// Commits the changes that had ended at `clock`. Returns the disks that may lack some.
    fn commit(&self, clock: u64) -> Result<RBTree<u64, DiskTrouble>> {
        let entries = self.server.log.ended_by(clock);
        let mut disks = RBTree::<u64, ChangedFiles>::new();
        for object in entries.flat_map(|entry| changed_files(&entry)) {
            let key = object_key(&object);
            if disks.get(&key[0]).is_none() {
                disks.try_create_and_insert(key[0], RBTree::new(), GFP_KERNEL)?;
            }
            let files = disks.get_mut(&key[0]).ok_or(ENOMEM)?;
            if files.get(&key).is_none() {
                files.try_create_and_insert(key, object, GFP_KERNEL)?;
            }
        }
        let mut troubles = RBTree::new();
        for (disk, files) in &disks {
            let trouble = match self.commit_disk(files) {
                Ok(0) => continue,
                Ok(failed_at) => DiskTrouble::LostUntil(failed_at.into()),
                Err(error) if error == EROFS => DiskTrouble::Failed,
                Err(error) => return Err(error),
            };
            troubles.try_create_and_insert(*disk, trouble, GFP_KERNEL)?;
        }
        Ok(troubles)
    }

    /// Commits `files`, which are on one disk. Returns the time of its last failure, or zero.
    fn commit_disk(&self, files: &ChangedFiles) -> Result<u64> {
        if let Some(object) = files.values().nth(MAX_FILES) {
            match self.request(object, flag::COMMIT_ALL) {
                Ok(Some(failed_at)) => return Ok(failed_at),
                Ok(None) => self.server.losses.note_unrepeated(object),
                // A remount or a freeze does not block the commit of single files.
                Err(error) if error == EBUSY => {}
                Err(error) => return Err(error),
            }
        }
        let mut failed_at = 0;
        for (key, object) in files {
            let concerns = |entry: &LogEntry| object_key(&entry.change.request.at) == *key;
            match self.request(object, 0)? {
                Some(time) => failed_at = failed_at.max(time),
                // The server reports a failed write only once, so a later commit would hide it.
                None => self.salvage(self.server.log.clock(), concerns)?,
            }
        }
        Ok(failed_at)
    }

    /// Sends one commit. Returns `None` after a write error, and otherwise as [`Self::commit_disk`].
    #[inline(never)]
    fn request(&self, object: &ObjectName, flags: u32) -> Result<Option<u64>> {
        let cred = task::current_cred();
        let mut call = FileCall::new(OpCode::Commit, flags);
        match Requester::new(self.server, &cred).send(object, &mut call) {
            Ok(_) => Ok(Some(call.reply().pos)),
            // The cluster has a new key.
            Err(error) if error == ESTALE => Ok(Some(0)),
            Err(error) if (error == EIO || lacks_space(error)) && call.reply().result < 0 => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Ends the server's wait for `ticket`. The server repeats its demand if this fails.
    #[inline(never)]
    fn answer(&self, ticket: u64, has_failed: bool) {
        let flags = u32::from(has_failed) * flag::COMMIT_FAILED;
        let (cred, mut call) = (
            task::current_cred(),
            FileCall::new(OpCode::Committed, flags),
        );
        call.request_mut().pos = ticket;
        let _ = Requester::new(self.server, &cred).send(&ObjectName::default(), &mut call);
    }

    /// Reports the changes that `is_lost` selects, and keeps the data that still matters.
    fn salvage(&self, clock: u64, is_lost: impl Fn(&LogEntry) -> bool) -> Result {
        let server = self.server;
        let lost = || server.log.ended_by(clock).filter(&is_lost);
        // The content of each file is on the disk, or deleted, up to this place in the log.
        let mut settled = RBTree::new();
        for entry in lost().filter(|it| it.outcome.is_some()) {
            let request = &entry.change.request;
            let file = match (entry.change.effect, entry.change.victim) {
                (_, Some((victim, true))) => victim,
                (Effect::Sync, _) => request.at,
                (Effect::Failed, _) => continue,
                _ if request.is(OpCode::Truncate) && request.len == 0 => request.at,
                _ => continue,
            };
            settled.try_create_and_insert(object_key(&file), entry.serial, GFP_KERNEL)?;
        }
        for entry in lost() {
            let change = &entry.change;
            let is_settled = matches!(change.effect, Effect::Sync | Effect::Failed)
                || change.effect == Effect::Content
                    && settled.get(&object_key(&change.request.at)) > entry.ended.as_ref();
            if let Some(outcome) = entry.outcome.filter(|_| !is_settled) {
                if change.request.is(OpCode::Write) {
                    let unwritten = server.unwritten.as_ref().ok_or(ENOMEM)?;
                    unwritten.keep(change.clone(), entry.serial, outcome.pos, outcome.len)?;
                }
                server.note_lost_change(change);
                pr_warn_ratelimited!(
                    "a failed disk of node {} may have lost a change of {:?}\n",
                    server.node,
                    change.name()
                );
            }
            server.log.remove(entry.serial);
        }
        Ok(())
    }

    /// Removes the changes that a commit has settled. Fails if a disk has failed.
    fn trim(&self, clock: u64, troubles: &RBTree<u64, DiskTrouble>) -> Result {
        let log = &self.server.log;
        let trouble = |entry: &LogEntry| troubles.get(&disk_of(entry)).copied();
        let has_failed = |entry: &LogEntry| matches!(trouble(entry), Some(DiskTrouble::Failed));
        if !troubles.is_empty() {
            self.salvage(clock, |entry| match (trouble(entry), entry.outcome) {
                (Some(DiskTrouble::LostUntil(time)), Some(outcome)) => outcome.time <= time,
                _ => false,
            })?;
        }
        let mut result = Ok(());
        for entry in log.ended_by(clock) {
            if !has_failed(&entry) {
                note_committed(&entry);
                log.remove(entry.serial);
                continue;
            }
            result = Err(EROFS);
            // Its caller is still waiting, and must not go on to delete the source of a copy.
            if entry.change.effect == Effect::Opaque && entry.verdict == RedoDecision::Undecided {
                self.server.note_lost_change(&entry.change);
            }
        }
        if log.is_full() {
            self.salvage(clock, has_failed)?;
        }
        result
    }
}

impl WorkItem for Committer {
    type Pointer = Arc<Committer>;

    fn run(this: Arc<Committer>) {
        let (server, log, demand) = (this.server, &this.server.log, this.demand.xchg(0, Full));
        let (generation, clock) = (server.term().generation, log.clock());
        let result = match this.commit(clock) {
            // A recovery has repeated the changes meanwhile.
            _ if generation != server.term().generation => Ok(()),
            troubles => troubles.and_then(|it| this.trim(clock, &it)),
        };
        if demand != 0 {
            this.answer(demand, result.is_err());
        }
        if let Err(error) = result {
            pr_warn_ratelimited!(
                "node {} cannot write recent changes to its disk: {error:?}\n",
                server.node
            );
            // A reboot of the server may still let them be repeated, but writers must go on.
            if log.is_full() && error != EROFS {
                let note = |it: LogEntry| server.losses.note_unrepeated(&it.change.request.at);
                log.ended_by(clock).for_each(note);
                log.trim(clock);
            }
            log.note_failure(clock);
            return server.schedule_commit(false);
        }
        if !log.is_empty() {
            server.schedule_commit(log.is_half_full());
        }
    }
}

impl FileServer {
    /// Fails if the log has a change that the disk of `object` has lost in a failure at `failed_at`.
    /// The next commit reports the details.
    pub(super) fn check_failed_disk(&self, object: &ObjectName, failed_at: u64) -> Result {
        let is_lost = |entry: LogEntry| {
            let time = entry.outcome.map_or(i128::MAX, |it| it.time);
            disk_of(&entry) == object_key(object)[0] && time <= failed_at.into()
        };
        (failed_at == 0 || !self.log.entries().any(is_lost))
            .then_some(())
            .ok_or(EIO)
    }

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
        if change.effect == Effect::Failed {
            return;
        }
        if matches!(change.effect, Effect::Content | Effect::Opaque) && change.cache.is_regular() {
            change.cache.note_loss();
            self.losses.note(&change.request.at, EIO);
        }
        self.losses.note_unrepeated(&change.request.at);
    }

    /// Has the log committed, and waits a limited time for that.
    pub(super) fn commit_now(&self) {
        if self.log.is_empty() {
            return;
        }
        let clock = self.log.clock();
        self.schedule_commit(true);
        if self.log.wait_for_commit(clock, WAIT_MS) == Err(ETIMEDOUT) && self.recovering().is_none()
        {
            pr_warn_ratelimited!(
                "node {} is slow to sync; if it crashes now, shared files may report a loss\n",
                self.node
            );
        }
    }

    /// Has the log committed for another client, which wants to change a file in it.
    pub(super) fn commit_on_demand(&self, ticket: u64) {
        if let Some(committer) = self.committer.as_ref() {
            committer.demand.store(ticket, Release);
        }
        self.schedule_commit(true);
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
