// SPDX-License-Identifier: GPL-2.0-only

//! Repeats the [log](super::log) after a crash of the server, before any other request is sent.
//!
//! The disk may have any part of the log, and other programs may have run since. A change is
//! therefore repeated only if its files are still in a state that this node has left: a name must
//! belong to the same file, and a file must have a modification time that the log knows.

mod survey;

use super::{
    changes::{
        Change,
        ChangeOutcome,
        Effect, //
    },
    handles::HandleRef,
    log::{
        LogEntry,
        RedoDecision, //
    },
    requests::Requester,
    session::FileServer, //
};
use crate::{
    sys::mfs::call::FileCall,
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            option,
            FileRequest,
            FileTimes,
            HandleRelease,
            ObjectName, //
        },
    },
};
use kernel::{
    bindings::{
        S_IFREG,
        S_ISGID,
        S_ISUID, //
    },
    fs::file::flags::{
        O_RDWR,
        O_WRONLY, //
    },
    prelude::*,
    sync::Arc, //
};
use survey::LogSurvey;

/// The lag of the coarse clock from which file systems take their times.
pub(super) const TICK_NS: i128 = 20_000_000;

/// The error of a change that would overwrite another program's.
const CONFLICT: Error = ENOLINK;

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
}

impl OpenTarget {
    /// Fails if another program's data is in the place of an append. A hole is none.
    #[inline(never)]
    fn check_vacant(
        &self,
        requester: Requester<'_>,
        change: &Change,
        outcome: &ChangeOutcome,
    ) -> Result {
        let mut found = KVVec::zeroed(outcome.len, GFP_KERNEL)?;
        let mut read = FileCall::new(OpCode::Read, 0);
        read.request_mut().pos = outcome.pos;
        read.request_mut().options = self.lease.as_ref().map_or(0, |_| option::UNDER_LEASE);
        read.set_buffer(&mut found);
        unless_refused(requester.send_via(self.lease.as_ref().unwrap_or(&self.file), &mut read))?;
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
}

/// Repeats the log in session `generation`. Fails if it has to be called again.
pub(super) fn run(server: &'static FileServer, generation: u32) -> Result {
    let mut redo = Redo {
        server,
        generation,
        survey: LogSurvey::new(server, generation)?,
        open: None,
    };
    let result = server
        .log
        .entries()
        .try_for_each(|entry| match redo.repeat(&entry) {
            Err(error) if !is_transient(error) => redo.give_up(&entry, error),
            result => result,
        });
    redo.close().and(result)
}

impl Redo {
    fn requester<'a>(&self, change: &'a Change) -> Requester<'a> {
        Requester::recovering(self.server, &change.cred, self.generation)
    }

    fn repeat(&mut self, entry: &LogEntry) -> Result {
        let (change, Some(outcome)) = (&entry.change, &entry.outcome) else {
            return Ok(());
        };
        if entry.verdict == RedoDecision::Conflict {
            return Err(CONFLICT);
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
            Effect::Create => self.create(change, outcome),
            Effect::Link => self.link(change),
            Effect::Remove => self.remove(change),
            Effect::Rename => self.rename(change),
            _ => match self.resend(change, |request| request.flags = 0) {
                Err(error) if error == ENODATA => Ok(()),
                result => result.map(drop),
            },
        }
    }

    /// Reports a change that cannot be repeated, unless its file is meant to be gone.
    fn give_up(&mut self, entry: &LogEntry, error: Error) -> Result {
        let (change, at) = (&entry.change, &entry.change.request.at);
        self.server
            .log
            .set_verdict(entry.serial, RedoDecision::Skip);
        let created = entry.outcome.and_then(|it| it.created());
        let subject = created.or(change.source).unwrap_or(*at);
        let file = self.survey.file(&subject)?;
        let is_reported = match change.effect {
            Effect::Content if file.is_synced(entry) => return Ok(()),
            Effect::Content => core::mem::replace(&mut file.is_damaged, true),
            Effect::Times => true,
            _ => false,
        };
        if is_reported || (file.is_deleted && error == ESTALE) {
            return Ok(());
        }
        if change.effect == Effect::Content {
            change.cache.note_loss();
            self.server.losses.note(at, EIO);
        }
        self.server.losses.note_unrepeated();
        let name = match (&change.place, change.names()) {
            (Some(place), _) => place.name.to_bytes(),
            (None, [name, _]) => name.map_or(&b"."[..], CStr::to_bytes),
        };
        let cause = if error == CONFLICT {
            "another program has changed it"
        } else {
            "the node refuses to repeat it"
        };
        pr_warn_ratelimited!(
            "the crash of node {} may have lost a change of {:?}: {cause} ({error:?})\n",
            self.server.node,
            kernel::str::BStr::from_bytes(name)
        );
        Ok(())
    }

    /// Sends the request of `change` again, after `adjust`. Returns the file that it has created.
    #[inline(never)]
    fn resend(&self, change: &Change, adjust: impl FnOnce(&mut FileRequest)) -> Result<ObjectName> {
        change.with_data(|data| {
            let mut call = FileCall::new(OpCode::Withdraw, 0);
            *call.request_mut() = FileRequest {
                options: 0,
                exempt: [0; 4],
                release: HandleRelease::default(),
                ..change.request
            };
            adjust(call.request_mut());
            call.set_names(change.names());
            let len = match call.request() {
                request if request.is(OpCode::Write) => request.len as usize,
                _ => data.len(),
            };
            call.set_data(data.get(..len).ok_or(EIO)?);
            self.requester(change).send(&change.request.at, &mut call)?;
            let is_short = call.request().is(OpCode::Write) && call.reply().result != len as i64;
            (!is_short).then_some(call.reply().object).ok_or(ENOSPC)
        })
    }

    #[inline(never)]
    fn create(&mut self, change: &Change, outcome: &ChangeOutcome) -> Result {
        let (requester, old) = (self.requester(change), outcome.created().ok_or(EINVAL)?);
        if requester.attributes(&old)?.is_some() {
            return Ok(());
        }
        let created = self.resend(change, |request| {
            if request.is(OpCode::Create) {
                (request.code, request.mode) = (OpCode::Mknod as u16, request.mode | S_IFREG);
            }
        });
        let file = self.survey.file(&old)?;
        let new = match created {
            // The disk has the deletion too, and a later file with that name.
            Err(error) if error == EEXIST && file.is_deleted => return Ok(()),
            Err(error) if error == EEXIST => return Err(CONFLICT),
            new => new?,
        };
        file.is_recreated = true;
        self.server.aliases.add(&old, &new)?;
        if outcome.created_regular().is_some() {
            let mut call = FileCall::new(OpCode::Utimes, 0);
            call.request_mut().times = outcome.times;
            unless_refused(requester.send(&old, &mut call))?;
            let attr = requester.attributes(&old)?.ok_or(ESTALE)?;
            self.survey.add_time(&old, attr.times.mtime.to_ns())?;
        }
        Ok(())
    }

    fn lookup(&self, change: &Change, second: bool) -> Result<Option<ObjectName>> {
        let (request, [name, name2]) = (&change.request, change.names());
        let (dir, name) = if second {
            (&request.to, name2)
        } else {
            (&request.at, name)
        };
        self.requester(change).lookup(dir, name.ok_or(EINVAL)?)
    }

    fn link(&mut self, change: &Change) -> Result {
        let file = *self.survey.file(&change.request.to)?;
        let result = match self.lookup(change, false)? {
            found if is_same(found, Some(change.request.to)) => Ok(()),
            None if !file.is_damaged => self.resend(change, |_| {}).map(drop),
            _ => Err(CONFLICT),
        };
        result.or_else(|error| {
            (file.is_deleted && !is_transient(error))
                .then_some(())
                .ok_or(error)
        })
    }

    fn remove(&mut self, change: &Change) -> Result {
        if is_same(self.lookup(change, false)?, change.victim.map(|it| it.0)) {
            self.displace(change)?;
        }
        Ok(())
    }

    /// Repeats a removal or a rename, unless that would delete what another program has written.
    #[inline(never)]
    fn displace(&self, change: &Change) -> Result {
        if let Some((victim, true)) = &change.victim {
            let attr = self.requester(change).attributes(victim)?;
            if attr.is_some_and(|attr| self.survey.is_written_since_boot(victim, &attr)) {
                return Err(CONFLICT);
            }
        }
        self.resend(change, |_| {}).map(drop)
    }

    #[inline(never)]
    fn rename(&mut self, change: &Change) -> Result {
        let (source, victim) = (change.source.ok_or(EINVAL)?, change.victim.map(|it| it.0));
        let (old, new) = (self.lookup(change, false)?, self.lookup(change, true)?);
        let file = *self.survey.file(&source)?;
        if !is_same(old, Some(source)) {
            // The disk has the rename. A file that it replaces may have been created again in vain.
            return match change.victim {
                Some((victim, true))
                    if is_same(new, Some(victim)) && self.survey.file(&victim)?.is_recreated =>
                {
                    self.unlink(change, true)
                }
                _ => Ok(()),
            };
        }
        match new {
            // A damaged file must not replace a good one.
            Some(_) if file.is_damaged => Err(CONFLICT),
            Some(_) if !is_same(new, victim) && file.is_recreated && file.is_deleted => {
                self.unlink(change, false)
            }
            Some(_) if !is_same(new, victim) => Err(CONFLICT),
            _ => self.displace(change),
        }
    }

    /// Removes the old name of a rename, or its `second` one.
    #[inline(never)]
    fn unlink(&self, change: &Change, second: bool) -> Result {
        let (request, names) = (&change.request, change.names());
        let mut call = FileCall::new(OpCode::Unlink, 0);
        call.set_names([names[usize::from(second)], None]);
        let dir = if second { &request.to } else { &request.at };
        self.requester(change).send(dir, &mut call).map(drop)
    }

    /// Repeats a change of a file's content or times.
    fn rewrite(&mut self, entry: &LogEntry, outcome: &ChangeOutcome) -> Result {
        let change = &entry.change;
        let file = *self.survey.file(&change.request.at)?;
        let has_data = change.effect == Effect::Content && !file.is_synced(entry);
        // Even `fdatasync()` leaves the times to be restored.
        if file.is_damaged || !has_data && entry.serial != file.last {
            return Ok(());
        }
        let requester = self.requester(change);
        let target = self.open(change)?;
        let mut times = outcome.times;
        if let Some(found) = target.foreign_times {
            if !has_data {
                return Ok(());
            }
            target.check_vacant(requester, change, outcome)?;
            times = core::cmp::max_by_key(times, found, |it| it.mtime.to_ns());
        }
        target.times = Some(times);
        let lease = target.lease.as_ref().map(HandleRef::id);
        let handle = lease.unwrap_or(target.file.id());
        if has_data {
            self.survey.file(&change.request.at)?.is_rewritten = true;
            self.resend(change, |request| {
                (request.handle, request.times) = (handle, times);
                request.options = lease.map_or(0, |_| option::UNDER_LEASE);
                if request.is(OpCode::Write) {
                    (request.pos, request.len, request.flags) =
                        (outcome.pos, outcome.len as u64, 0);
                }
            })?;
        }
        Ok(())
    }

    /// Opens the target of `change`, and checks that no other program has changed it.
    #[inline(never)]
    fn open(&mut self, change: &Arc<Change>) -> Result<&mut OpenTarget> {
        let (requester, at) = (self.requester(change), &change.request.at);
        let is_open = |open: &OpenTarget| is_same(Some(open.change.request.at), Some(*at));
        if self.open.as_ref().is_some_and(is_open) {
            return self.open.as_mut().ok_or(EINVAL);
        }
        self.close()?;
        let file = match requester.open(at, O_RDWR, change.place.as_ref()) {
            Err(error) if error == EACCES => requester.open(at, O_WRONLY, None)?,
            file => file?,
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
        });
        let mtime = attr.map(|attr| attr.times.mtime.to_ns());
        if mtime
            .map(|mtime| self.survey.may_rewrite(at, mtime))
            .transpose()?
            != Some(true)
        {
            return self.close().and(Err(CONFLICT));
        }
        self.open.as_mut().ok_or(EINVAL)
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
