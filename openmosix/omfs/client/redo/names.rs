// SPDX-License-Identifier: GPL-2.0-only

//! Repeats the changes of directories.

use super::{
    is_same,
    obstacles::may_pass,
    unless_refused,
    Redo,
    CONFLICT, //
};
use crate::{
    omfs::client::{
        changes::{
            Change,
            ChangeOutcome,
            KnownRights, //
        },
        log::LogEntry, //
    },
    sys::mfs::call::FileCall,
    wire::{
        file_ops::OpCode,
        files::{
            FileOption,
            ObjectName, //
        },
        Flags, //
    }, //
};
use kernel::{
    bindings::{
        RENAME_EXCHANGE,
        S_IFDIR,
        S_IFMT,
        S_IFREG,
        S_IRWXG,
        S_IRWXO, //
    },
    prelude::*, //
};

impl Redo {
    #[inline(never)]
    pub(super) fn create(&mut self, entry: &LogEntry, outcome: &ChangeOutcome) -> Result {
        let change = &*entry.change;
        let (requester, old) = (self.requester(change), outcome.created().ok_or(EINVAL)?);
        match requester.inspect(&old)? {
            (Some(_), _) => return Ok(()),
            // The disk had the file, and another node has repeated its removal.
            (None, Some(ctime)) if self.survey.is_before_boot(ctime) => return Ok(()),
            (None, _) => {}
        }
        let created = self.resend(change, |request| {
            if request.is(OpCode::Create) {
                (request.code, request.mode) = (OpCode::Mknod as u16, request.mode | S_IFREG);
            }
        });
        let created = match created {
            Err(error) if error == EEXIST => self.find_substitute(change, outcome)?.ok_or(error),
            created => created,
        };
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
        }
        let attr = requester.attributes(&old)?.ok_or(ESTALE)?;
        if outcome.created_regular().is_some() {
            self.survey.add_time(&old, attr.times.mtime.to_ns())?;
        }
        self.note_rights(entry, Some(KnownRights::of(&attr)))
    }

    /// Returns the directory that stands in for that of `change`: one whose removal has failed, or
    /// one that a program has made since the boot. The latter must expose its files to no other user,
    /// and the log must only fill it.
    #[inline(never)]
    fn find_substitute(
        &mut self,
        change: &Change,
        outcome: &ChangeOutcome,
    ) -> Result<Option<ObjectName>> {
        let (Some(own), [Some(name), _]) = (outcome.created_directory(), change.names()) else {
            return Ok(None);
        };
        let Some((found, attr)) = self.requester(change).find(&change.request.at, name)? else {
            return Ok(None);
        };
        let (own, is_kept) = (
            *self.survey.file(&own)?,
            self.survey.file(&found)?.is_deleted,
        );
        let is_same_kind = attr.mode & S_IFMT == S_IFDIR
            && [0, change.uid()].contains(&attr.uid)
            && attr.mode & !outcome.mode & (S_IRWXG | S_IRWXO) == 0;
        let is_new = self.survey.is_born_since_crash(&attr) && !own.is_altered;
        Ok((is_same_kind && !own.is_deleted && (is_kept || is_new)).then_some(found))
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

    pub(super) fn link(&mut self, change: &Change) -> Result {
        let file = *self.survey.file(&change.request.to)?;
        let result = match self.lookup(change, false)? {
            found if is_same(found, Some(change.request.to)) => Ok(()),
            None if !file.is_damaged => self.resend(change, |_| {}).map(drop),
            _ => Err(CONFLICT),
        };
        result.or_else(|error| {
            let (requester, target) = (self.requester(change), &change.request.to);
            let is_gone = !may_pass(error)
                && self.survey.was_deleted(requester, change, target)?
                && (file.is_deleted || requester.attributes(target)?.is_none());
            is_gone.then_some(()).ok_or(error)
        })
    }

    pub(super) fn remove(&mut self, change: &Change) -> Result {
        if is_same(self.lookup(change, false)?, change.victim.map(|it| it.0)) {
            self.displace(change)?;
        }
        Ok(())
    }

    /// Repeats a removal or a rename, unless that would delete what another program has written, or
    /// the last name of a file that is meant to stay.
    #[inline(never)]
    fn displace(&mut self, change: &Change) -> Result {
        let (request, mut options) = (&change.request, Flags::none());
        let is_rename = request.is(OpCode::Rename);
        let is_exchange = is_rename && request.flags & RENAME_EXCHANGE != 0;
        let dir = if is_rename { &request.to } else { &request.at };
        if let (Some((victim, is_last)), false) = (&change.victim, is_exchange) {
            let file = *self.survey.file(victim)?;
            options = FileOption::Orphans.only_if(*is_last && file.is_open);
            if let Some(attr) = self.requester(change).attributes(victim)? {
                if *is_last && self.survey.is_written_since_crash(victim, &attr)
                    || !file.is_deleted && attr.nlink <= 1
                {
                    return Err(CONFLICT);
                }
                if *is_last && attr.mode & S_IFMT == S_IFREG && attr.size > 0 {
                    self.rescue_before(change, Some(dir))?;
                }
            }
        }
        self.resend(change, |request| request.options = options)
            .map(drop)
    }

    #[inline(never)]
    pub(super) fn rename(&mut self, change: &Change) -> Result {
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
}
