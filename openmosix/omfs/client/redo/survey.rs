// SPDX-License-Identifier: GPL-2.0-only

//! Learns from the log, and from the server's disk, what a crash has undone.

use crate::{
    omfs::client::{
        changes::{
            Change,
            Effect,
            KnownRights, //
        },
        log::{
            LogEntry,
            RedoDecision, //
        },
        requests::Requester,
        session::FileServer, //
    },
    sys::mfs::{
        call::FileCall,
        task::current_cred, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            FileAttributes,
            FileOption,
            FileTimes,
            ObjectKey,
            ObjectName, //
        }, //
    }, //
};
use kernel::{
    bindings::{
        S_IFDIR,
        S_IFMT,
        S_IFREG, //
    },
    prelude::*,
    rbtree::RBTree, //
};

/// The history of one file. Positions in the log are on the scale of [`LogEntry::serial`].
#[derive(Clone, Copy, Default)]
pub(super) struct SurveyedFile {
    /// Its change time on the disk once that has been read, or `Some(None)` if it is gone. For a
    /// directory, this ignores the recoveries of other nodes.
    ctime: Option<Option<i128>>,
    /// Its rights when a recovery last read or set them.
    pub(super) rights: Option<KnownRights>,
    /// The changes of its content that had ended here are on the disk.
    synced: u64,
    /// The end of the first change of its content that is not.
    first_unsynced: Option<u64>,
    /// The start of the last change of its content or times.
    pub(super) last: u64,
    /// The file is the target of a change without a reply.
    has_doubts: bool,
    /// A change without a reply has set an unknown modification time after this.
    doubted_since: Option<i128>,
    /// Another program has changed it between two of this node's changes.
    pub(super) is_shared: bool,
    /// This node has done more than to append.
    pub(super) is_overwritten: bool,
    /// The log deletes it.
    pub(super) is_deleted: bool,
    /// The disk has its creation. If it is gone, a later change has deleted it.
    is_created: bool,
    /// The log renames it, or changes its attributes other than the times.
    pub(super) is_altered: bool,
    pub(super) is_recreated: bool,
    /// A program of this node has it open.
    pub(super) is_open: bool,
    /// Some of its content has been written again.
    pub(super) is_rewritten: bool,
    /// A comparison has shown that the disk has its content.
    pub(super) is_intact: bool,
    /// Its content could not be restored.
    pub(super) is_damaged: bool,
    /// The recovery has reported the damage, and rescues the file's further changes.
    pub(super) is_lost: bool,
}

impl SurveyedFile {
    pub(super) fn is_synced(&self, entry: &LogEntry) -> bool {
        entry.ended.is_some_and(|ended| ended < self.synced)
    }
}

/// The files of the log.
pub(super) struct LogSurvey {
    server: &'static FileServer,
    /// See [`FileServer::boot_time`].
    boot: i128,
    /// See [`FileServer::crash_time`].
    crash: i128,
    /// See [`FileServer::doubt_time`].
    doubt: i128,
    files: RBTree<ObjectKey, SurveyedFile>,
    /// The modification times that each file has had from this node's changes, or before them.
    own_times: RBTree<(ObjectKey, i128), ()>,
}

impl LogSurvey {
    /// Gives each entry of the log a verdict. Changes nothing that a program could see.
    pub(super) fn new(server: &'static FileServer, generation: u32) -> Result<Self> {
        let mut survey = Self {
            boot: server.boot_time(),
            crash: server.crash_time(),
            doubt: server.doubt_time(),
            server,
            files: RBTree::new(),
            own_times: RBTree::new(),
        };
        if !server.log.is_empty() {
            survey.free_closed_orphans(server, generation)?;
        }
        for entry in server.log.entries() {
            survey.collect(&entry)?;
        }
        for entry in server.log.entries() {
            survey.link(&entry)?;
            let requester = Requester::recovering(server, &entry.change.cred, generation);
            cache_names(requester, &entry)?;
        }
        for entry in server.log.entries().filter(|it| it.outcome.is_some()) {
            let requester = Requester::recovering(server, &entry.change.cred, generation);
            let verdict = match entry.verdict {
                RedoDecision::Undecided => survey.judge(requester, &entry)?,
                verdict => verdict,
            };
            server.log.set_verdict(entry.serial, verdict);
            if entry.rights.is_some() || entry.change.effect == Effect::Attributes {
                let rights = survey.examine(requester, &entry.subject())?.rights;
                server.log.set_rights(entry.serial, rights);
            }
            let created = entry.outcome.and_then(|it| it.created());
            if let Some(created) = created.filter(|_| verdict == RedoDecision::Skip) {
                survey.file(&created)?.is_created = true;
            }
        }
        Ok(survey)
    }

    /// Returns whether `change` does not matter if its file, `object`, is gone.
    ///
    /// Data matters unless a log deletes the file: a program may have consumed it after the crash, without
    /// that data.
    #[inline(never)]
    pub(super) fn was_deleted(
        &mut self,
        requester: Requester<'_>,
        change: &Change,
        object: &ObjectName,
    ) -> Result<bool> {
        let file = *self.file(object)?;
        if file.is_deleted || file.is_created && change.effect != Effect::Content {
            return Ok(true);
        }
        let found = super::unless_refused(requester.inspect(object))?;
        Ok(matches!(found, Some((None, Some(ctime))) if self.is_before_boot(ctime)))
    }

    pub(super) fn is_before_boot(&self, time: i128) -> bool {
        time < self.boot
    }

    /// The log may need the space of deleted files that were closed just before the crash.
    #[inline(never)]
    fn free_closed_orphans(&mut self, server: &'static FileServer, generation: u32) -> Result {
        for (object, cred) in server.open_files.objects() {
            self.file(&object)?.is_open = true;
            let requester = Requester::recovering(server, &cred, generation);
            super::unless_refused(requester.attributes(&object))?;
        }
        let (cred, mut call) = (current_cred(), FileCall::new(OpCode::Sweep, 0));
        let requester = Requester::recovering(server, &cred, generation);
        super::unless_refused(requester.send(&ObjectName::default(), &mut call)).map(drop)
    }

    pub(super) fn file(&mut self, object: &ObjectName) -> Result<&mut SurveyedFile> {
        let key = object_key(object);
        if self.files.get(&key).is_none() {
            self.files
                .try_create_and_insert(key, SurveyedFile::default(), GFP_KERNEL)?;
        }
        self.files.get_mut(&key).ok_or(ENOMEM)
    }

    pub(super) fn add_time(&mut self, object: &ObjectName, mtime: i128) -> Result {
        self.own_times
            .try_create_and_insert((object_key(object), mtime), (), GFP_KERNEL)
            .map(drop)
    }

    pub(super) fn is_own_time(&self, object: &ObjectName, mtime: i128) -> bool {
        self.own_times.get(&(object_key(object), mtime)).is_some()
    }

    /// Returns the time from which a change of `object` counts as one since the crash.
    fn crash_of(&self, object: &ObjectName) -> i128 {
        match self.files.get(&object_key(object)) {
            Some(file) if file.has_doubts => self.doubt,
            _ => self.crash,
        }
    }

    /// Returns whether another program has written to a file with `attr` since the crash.
    pub(super) fn is_written_since_crash(
        &self,
        object: &ObjectName,
        attr: &FileAttributes,
    ) -> bool {
        let (mtime, ctime) = (attr.times.mtime.to_ns(), attr.times.ctime.to_ns());
        attr.mode & S_IFMT == S_IFREG
            && mtime.min(ctime) >= self.crash_of(object)
            && !self.is_own_time(object, mtime)
    }

    pub(super) fn is_born_since_crash(&self, attr: &FileAttributes) -> bool {
        attr.btime.to_ns() >= self.crash
    }

    /// Returns whether repeating the changes of a file with `times` overwrites no other program's.
    pub(super) fn may_rewrite(&mut self, object: &ObjectName, times: &FileTimes) -> Result<bool> {
        let mtime = times.mtime.to_ns();
        let is_own = self.is_own_time(object, mtime);
        // A program may have set a modification time in the future, or the clock may have gone back.
        let ctime = times.ctime.to_ns();
        let is_older = mtime.min(ctime) < self.boot || self.server.is_ahead_of_clock(ctime);
        let until = self.doubt;
        let file = self.file(object)?;
        let is_doubted = (file.doubted_since).is_some_and(|since| (since..until).contains(&mtime));
        // The server has given the appends of all writers their own places.
        Ok((is_own || is_doubted) && !file.is_shared
            || (is_own || is_older) && !file.is_overwritten)
    }

    /// Records the effects of `entry` on its files.
    fn collect(&mut self, entry: &LogEntry) -> Result {
        let (change, at) = (&entry.change, &entry.change.request.at);
        let known = &mut self.file(&entry.subject())?.rights;
        *known = core::cmp::max_by_key(*known, entry.rights, |it| it.map(|it| it.ctime));
        let is_leased = change.request.wants(FileOption::UnderLease);
        if is_leased && change.effect == Effect::Content {
            self.add_time(at, change.request.times.mtime.to_ns())?;
        }
        let Some(outcome) = entry.outcome.filter(|_| change.effect != Effect::Opaque) else {
            self.file(at)?.has_doubts |= entry.outcome.is_none();
            if change.request.touches_content() || change.effect == Effect::Times {
                let since = &mut self.file(at)?.doubted_since;
                since.get_or_insert(i128::from(change.began) - super::TICK_NS);
            }
            return Ok(());
        };
        if let Some(created) = outcome.created_regular() {
            self.add_time(&created, outcome.times.mtime.to_ns())?;
        }
        let sets_rights = change.effect == Effect::Attributes && !change.request.is(OpCode::Utimes);
        if let Some(altered) = change.source.or(sets_rights.then_some(*at)) {
            self.file(&altered)?.is_altered = true;
        }
        if change.is_orphan {
            self.file(at)?.is_deleted = true;
        }
        if let Some((victim, true)) = change.victim {
            self.file(&victim)?.is_deleted = true;
        }
        if change.effect.is_versioned() {
            self.add_time(at, outcome.times.mtime.to_ns())?;
            self.file(at)?.last = entry.serial;
        } else if change.effect == Effect::Sync {
            self.file(at)?.synced = entry.serial;
        }
        Ok(())
    }

    /// Checks that a change of content is based on this node's previous one.
    fn link(&mut self, entry: &LogEntry) -> Result {
        let (change, at) = (&entry.change, &entry.change.request.at);
        let Some(outcome) = entry.outcome.filter(|_| change.effect.is_versioned()) else {
            return Ok(());
        };
        let is_own = self.is_own_time(at, outcome.before);
        let file = self.file(at)?;
        // Changes that were in flight together may have been executed in any order.
        let is_first = file.first_unsynced.is_none_or(|ended| entry.serial < ended);
        file.is_shared |= !is_first && !is_own;
        if !file.is_synced(entry) && change.effect == Effect::Content {
            file.first_unsynced = [file.first_unsynced, entry.ended]
                .into_iter()
                .flatten()
                .min();
            file.is_overwritten |= !change.request.appends();
        }
        if is_first {
            self.add_time(at, outcome.before)?;
        }
        Ok(())
    }

    /// Reads the state of a file on the disk, once.
    fn examine(&mut self, requester: Requester<'_>, at: &ObjectName) -> Result<SurveyedFile> {
        let boot = self.boot;
        let file = self.file(at)?;
        if file.ctime.is_none() {
            let (attr, first) = super::unless_refused(requester.inspect(at))?.unwrap_or_default();
            let found = attr.as_ref().map(KnownRights::of);
            let first =
                first.filter(|first| attr.map_or(*first < boot, |it| it.mode & S_IFMT == S_IFDIR));
            file.ctime = Some(first.or(found.map(|it| it.ctime)));
            // Older rights than an earlier attempt has seen are the work of another crash.
            let is_changed = |known: &KnownRights| {
                found.is_some_and(|found| found.differ_from(known) && found.ctime > known.ctime)
            };
            file.rights = file.rights.filter(is_changed).or(found);
        }
        Ok(*file)
    }

    /// A change of names or attributes is on the disk if a later change of its target is.
    fn judge(&mut self, requester: Requester<'_>, entry: &LogEntry) -> Result<RedoDecision> {
        let at = &entry.change.request.at;
        let crash = self.crash_of(at);
        let time = match (entry.change.effect, entry.outcome) {
            (Effect::Content | Effect::Times | Effect::Failed, _) => {
                return Ok(RedoDecision::Repeat)
            }
            (Effect::Sync | Effect::Opaque, _) | (_, None) => return Ok(RedoDecision::Skip),
            // The directory does not show this change.
            (_, Some(outcome)) if entry.change.request.is(OpCode::Tmpfile) => {
                let is_open = self.file(&outcome.created().ok_or(EINVAL)?)?.is_open;
                return Ok(if is_open {
                    RedoDecision::Repeat
                } else {
                    RedoDecision::Skip
                });
            }
            (_, Some(outcome)) => outcome.time,
        };
        let file = self.examine(requester, at)?;
        // A change after the boot hides the state that the crash has left.
        let is_file_attribute =
            entry.change.effect == Effect::Attributes && !entry.change.cache.is_directory();
        Ok(match file.ctime.flatten() {
            Some(ctime) if time < ctime && ctime < crash => RedoDecision::Skip,
            Some(ctime) if ctime >= crash && is_file_attribute => RedoDecision::Conflict,
            _ => RedoDecision::Repeat,
        })
    }
}

/// A server that exports folders accepts a file only while it has its name in the cache. That name
/// may be any that the file has in the log.
fn cache_names(requester: Requester<'_>, entry: &LogEntry) -> Result {
    let (change, [name, name2]) = (&entry.change, entry.change.names());
    let places = match change.effect {
        Effect::Create | Effect::Link | Effect::Remove => {
            [name.map(|it| (&change.request.at, it)), None]
        }
        Effect::Rename => [
            name.map(|it| (&change.request.at, it)),
            name2.map(|it| (&change.request.to, it)),
        ],
        Effect::Attributes => [change.place.as_ref().map(|it| (&it.dir, &*it.name)), None],
        _ => [None, None],
    };
    for (dir, name) in places.into_iter().flatten() {
        super::unless_refused(requester.lookup(dir, name))?;
    }
    Ok(())
}
