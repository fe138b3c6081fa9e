// SPDX-License-Identifier: GPL-2.0-only

//! Repeats the [log](super::log) after a crash of the server, before any other request is sent.
//!
//! The disk may have any part of the log, and other programs may have run since. A change is
//! therefore repeated only if its files are still in a state that this node has left: a name must
//! belong to the same file, and a file must have a modification time that the log knows.

mod busy;
mod names;
mod obstacles;
mod rescue;
mod survey;

use super::{
    changes::{
        Change,
        ChangeOutcome,
        Effect,
        KnownRights, //
    },
    handles::HandleRef,
    log::{
        LogEntry,
        RedoDecision, //
    },
    requests::Requester,
    session::FileServer, //
};
use crate::wire::{
    file_ops::OpCode,
    files::{
        object_key,
        FileOption,
        FileRequest,
        FileTimes,
        ObjectName, //
    }, //
};
use kernel::{
    bindings::{
        S_ISGID,
        S_ISUID, //
    },
    prelude::*,
    sync::Arc, //
};
use rescue::Rescues;
use survey::LogSurvey;

/// The lag of the coarse clock from which file systems take their times.
pub(super) const TICK_NS: i128 = 20_000_000;

/// `FALLOC_FL_KEEP_SIZE`, the only mode that changes no data.
const KEEP_SIZE: u32 = 1;

/// The error of a change that would overwrite another program's.
const CONFLICT: Error = ENOLINK;

/// The number of lost changes that a recovery names in the kernel log.
const MAX_LOGGED: u32 = 1_000;

/// Returns whether the recovery has to start again after `error`.
pub(super) fn is_transient(error: Error) -> bool {
    error == ECONNRESET || error == ENOMEM
}

/// Turns the server's refusal of a request into `None`.
fn unless_refused<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if is_transient(error) => Err(error),
        result => Ok(result.ok()),
    }
}

fn is_same(found: Option<ObjectName>, expected: Option<ObjectName>) -> bool {
    found.is_some() && found.as_ref().map(object_key) == expected.as_ref().map(object_key)
}

/// Returns whether `request` reserves space, and changes no data.
fn is_allocation(request: &FileRequest) -> bool {
    request.is(OpCode::Fallocate) && request.flags & !KEEP_SIZE == 0
}

fn grants_privileges(change: &Change) -> bool {
    let (request, [name, _]) = (&change.request, change.names());
    request.is(OpCode::Chmod) && request.mode & (S_ISUID | S_ISGID) != 0
        || request.is(OpCode::Setxattr) && name == Some(c"security.capability")
}

/// The file whose content is being restored.
struct OpenTarget {
    /// The first of the consecutive changes of the file.
    change: Arc<Change>,
    file: HandleRef,
    /// Keeps other programs out, and lets the file keep its times. Some file systems have none.
    lease: Option<HandleRef>,
    times: Option<FileTimes>,
    /// The times of a file that another program has written after this node's last change on disk.
    foreign_times: Option<FileTimes>,
    /// The size that the crash has left, and the bytes that have been moved behind it.
    size: u64,
    appended: u64,
    /// The size after the changes that have been repeated, at most.
    end: u64,
}

impl OpenTarget {
    /// Returns whether `request` may overwrite or remove data of the file.
    fn is_destroyed_by(&self, request: &FileRequest) -> bool {
        match OpCode::from_number(request.code) {
            Some(OpCode::Truncate) => request.len < self.end,
            Some(OpCode::Write) => request.pos < self.end && !request.appends(),
            _ => request.pos < self.end && request.flags & !KEEP_SIZE != 0,
        }
    }

    /// Returns whether `request` only allocates a range that is already inside the file.
    fn is_allocated_by(&self, request: &FileRequest) -> bool {
        is_allocation(request) && request.pos.saturating_add(request.len) <= self.end
    }

    /// Fails if another program's data is in the place of an append. A hole is none.
    #[inline(never)]
    fn check_vacant(
        &self,
        requester: Requester<'_>,
        change: &Change,
        outcome: &ChangeOutcome,
    ) -> Result {
        let options = FileOption::UnderLease.only_if(self.lease.is_some());
        let via = self.lease.as_ref().unwrap_or(&self.file);
        let found = unless_refused(requester.read(via, outcome.pos, outcome.len, options))?;
        let found = found.unwrap_or_default();
        change.with_data(|data| {
            let is_vacant = found
                .iter()
                .zip(data)
                .all(|(old, new)| *old == 0 || old == new);
            is_vacant.then_some(()).ok_or(CONFLICT)
        })
    }
}

struct Redo {
    server: &'static FileServer,
    generation: u32,
    survey: LogSurvey,
    open: Option<OpenTarget>,
    /// The number of lost changes.
    lost: u32,
    rescues: Rescues,
}

/// Repeats the log in session `generation`. Fails if it has to be called again.
pub(super) fn run(server: &'static FileServer, generation: u32) -> Result {
    let mut redo = Redo {
        server,
        generation,
        survey: LogSurvey::new(server, generation)?,
        open: None,
        lost: 0,
        rescues: Rescues::default(),
    };
    let result =
        server
            .log
            .entries()
            .try_for_each(|entry| match redo.persist(&entry, Redo::repeat) {
                Err(error) if !is_transient(error) => redo.give_up(&entry, error),
                result => result,
            });
    if redo.lost > MAX_LOGGED {
        pr_warn!(
            "the crash of node {} may have lost {} changes in all\n",
            server.node,
            redo.lost
        );
    }
    redo.close().and(result)?;
    redo.rescue_rest()
}

impl Redo {
    fn requester<'a>(&self, change: &'a Change) -> Requester<'a> {
        Requester::recovering(self.server, &change.cred, self.generation)
    }

    fn resend(&self, change: &Change, adjust: impl FnOnce(&mut FileRequest)) -> Result<ObjectName> {
        self.requester(change).resend(change, adjust)
    }

    fn repeat(&mut self, entry: &LogEntry) -> Result {
        let (change, Some(outcome)) = (&entry.change, &entry.outcome) else {
            return Ok(());
        };
        match entry.verdict {
            RedoDecision::Conflict => return Err(CONFLICT),
            RedoDecision::Unrepeatable => return Err(EOPNOTSUPP),
            RedoDecision::Lost => return self.note_lost(entry),
            _ => {}
        }
        // Writing removes privileges, which a later change may have granted.
        let is_undone =
            grants_privileges(change) && self.survey.file(&change.request.at)?.is_rewritten;
        if entry.verdict != RedoDecision::Repeat && !is_undone {
            return Ok(());
        }
        if change.effect.is_versioned() {
            return self.rewrite(entry, outcome);
        }
        self.close()?;
        match change.effect {
            Effect::Create => self.create(entry, outcome),
            Effect::Link => self.link(change),
            Effect::Remove => self.remove(change),
            Effect::Rename => self.rename(change),
            _ => self.set_attribute(entry),
        }
    }

    /// Repeats a change of attributes, unless another program has changed the file's rights since
    /// the first survey, which may be several crashes ago.
    #[inline(never)]
    fn set_attribute(&mut self, entry: &LogEntry) -> Result {
        let change = &entry.change;
        let (requester, at) = (self.requester(change), &change.request.at);
        let rights = || Ok::<_, Error>(requester.attributes(at)?.as_ref().map(KnownRights::of));
        let known = self.survey.file(at)?.rights;
        if let Some(known) = known {
            if rights()?.is_some_and(|found| found.differ_from(&known)) {
                return Err(CONFLICT);
            }
        }
        let in_doubt = known.map(KnownRights::in_doubt);
        self.server.log.set_rights(entry.serial, in_doubt);
        match self.resend(change, |request| request.flags = 0) {
            Err(error) if is_transient(error) => Err(error),
            Err(error) if error != ENODATA => self.note_rights(entry, known).and(Err(error)),
            _ => self.note_rights(entry, unless_refused(rights())?.flatten()),
        }
    }

    fn note_rights(&mut self, entry: &LogEntry, rights: Option<KnownRights>) -> Result {
        self.survey.file(&entry.subject())?.rights = rights;
        self.server.log.set_rights(entry.serial, rights);
        Ok(())
    }

    /// Protects the data that later changes would destroy on the strength of `entry`.
    fn note_lost(&mut self, entry: &LogEntry) -> Result {
        if entry.change.effect != Effect::Content {
            return Ok(());
        }
        let file = self.survey.file(&entry.change.request.at)?;
        (file.is_damaged, file.is_lost) = (true, true);
        self.queue_rescue(entry)
    }

    /// Reports a change that cannot be repeated, unless its file is meant to be gone.
    fn give_up(&mut self, entry: &LogEntry, error: Error) -> Result {
        let (change, requester) = (&entry.change, self.requester(&entry.change));
        let was_deleted = error == ESTALE
            && self
                .survey
                .was_deleted(requester, change, &entry.subject())?;
        self.server
            .log
            .set_verdict(entry.serial, RedoDecision::Skip);
        let file = self.survey.file(&entry.subject())?;
        let is_reported = match change.effect {
            Effect::Content if file.is_synced(entry) => return Ok(()),
            Effect::Content => core::mem::replace(&mut file.is_damaged, true),
            Effect::Times | Effect::Failed => true,
            _ => false,
        };
        if is_reported || was_deleted {
            return Ok(());
        }
        self.server.note_lost_change(change);
        self.server
            .log
            .set_verdict(entry.serial, RedoDecision::Lost);
        self.lost += 1;
        let (node, name) = (self.server.node, change.name());
        match error {
            _ if self.lost > MAX_LOGGED => {}
            error if error == CONFLICT => pr_warn!(
                "the crash of node {node} may have lost a change of {name:?}: \
                 another program has changed it\n"
            ),
            error => pr_warn!(
                "the crash of node {node} may have lost a change of {name:?}: \
                 the node refuses to repeat it ({error:?})\n"
            ),
        }
        self.note_lost(entry)
    }

    /// Repeats a change of a file's content or times.
    fn rewrite(&mut self, entry: &LogEntry, outcome: &ChangeOutcome) -> Result {
        let change = &entry.change;
        let file = *self.survey.file(&change.request.at)?;
        let has_data = change.effect == Effect::Content && !file.is_synced(entry);
        if has_data && file.is_lost {
            return self.queue_rescue(entry);
        }
        // Even `fdatasync()` leaves the times to be restored.
        if file.is_damaged || file.is_intact || !has_data && entry.serial != file.last {
            return Ok(());
        }
        let requester = self.requester(change);
        let Some(target) = self.open(change)? else {
            return Ok(());
        };
        let (mut times, mut pos) = (outcome.times, outcome.pos);
        if let Some(found) = target.foreign_times {
            let is_truncated = found.mtime.to_ns() >= times.mtime.to_ns()
                && change.cache.is_truncated_to(target.size);
            // The truncation has removed the append, unless other writers have hidden their order.
            if !has_data || is_truncated && !change.cache.has_other_writers() {
                return Ok(());
            }
            if is_truncated {
                pos = target.size + target.appended;
                target.appended += outcome.len as u64;
            } else {
                target.check_vacant(requester, change, outcome)?;
            }
            times = core::cmp::max_by_key(times, found, |it| it.mtime.to_ns());
        } else if has_data && file.is_shared {
            // The time of a later append hides that of the other program.
            target.check_vacant(requester, change, outcome)?;
        }
        let lease = target.lease.as_ref().map(HandleRef::id);
        let handle = lease.unwrap_or(target.file.id());
        let is_destructive = has_data && target.is_destroyed_by(&change.request);
        let is_allocated = target.is_allocated_by(&change.request);
        (target.times, target.end) = (Some(times), target.end.max(outcome.size));
        if is_destructive && !change.is_orphan {
            self.rescue_before(change, change.place.as_ref().map(|place| &place.dir))?;
        }
        if has_data {
            self.survey.file(&change.request.at)?.is_rewritten = true;
            let result = self.resend(change, |request| {
                (request.handle, request.times) = (handle, times);
                // Another client's recovery would take a new time for the work of a program.
                let unleased = FileOption::KeepTimes.only_if(change.request.appends());
                request.options = lease.map_or(unleased, |_| FileOption::UnderLease.into());
                if request.is(OpCode::Write) {
                    (request.pos, request.len, request.flags) = (pos, outcome.len as u64, 0);
                    request.pos2 = 0;
                }
            });
            // XFS asks for space even if the file has its blocks.
            if !(is_allocated && result == Err(ENOSPC)) {
                result?;
            }
        }
        Ok(())
    }

    /// Opens the target of `change`, and checks that no other program has changed it. Returns `None`
    /// if the file needs no data, and is being executed.
    #[inline(never)]
    fn open(&mut self, change: &Arc<Change>) -> Result<Option<&mut OpenTarget>> {
        let (requester, at) = (self.requester(change), &change.request.at);
        let is_open = |open: &OpenTarget| is_same(Some(open.change.request.at), Some(*at));
        if self.open.as_ref().is_some_and(is_open) {
            return Ok(self.open.as_mut());
        }
        self.close()?;
        let Some(file) = self.open_unless_executed(change)? else {
            return Ok(None);
        };
        let (lease, attr) = match unless_refused(requester.lease(&file))? {
            Some(lease) => (Some(lease.handle), Some(lease.attr)),
            None => (None, unless_refused(requester.attributes(at))?.flatten()),
        };
        let is_appended = !self.survey.file(at)?.is_overwritten;
        let is_foreign =
            |times: &FileTimes| is_appended && !self.survey.is_own_time(at, times.mtime.to_ns());
        let foreign_times = attr.map(|attr| attr.times).filter(is_foreign);
        self.open = Some(OpenTarget {
            change: change.clone(),
            file,
            lease,
            times: None,
            foreign_times,
            size: attr.map_or(0, |attr| attr.size),
            appended: 0,
            end: attr.map_or(0, |attr| attr.size),
        });
        let may_rewrite = attr.map(|attr| self.survey.may_rewrite(at, &attr.times));
        if may_rewrite.transpose()? != Some(true) {
            return self.close().and(Err(CONFLICT));
        }
        Ok(self.open.as_mut())
    }

    /// Closes the open file. No recall of its lease could be answered during the recovery.
    #[inline(never)]
    fn close(&mut self) -> Result {
        let Some(open) = self.open.take() else {
            return Ok(());
        };
        let (requester, at) = (self.requester(&open.change), &open.change.request.at);
        match open.lease {
            Some(lease) => requester.release(lease, open.times)?,
            // Without a lease the writes have set new times.
            None if open.times.is_some() => {
                if let Some(attr) = unless_refused(requester.attributes(at))?.flatten() {
                    self.survey.add_time(at, attr.times.mtime.to_ns())?;
                }
            }
            None => {}
        }
        requester.release(open.file, None)
    }
}
