// SPDX-License-Identifier: GPL-2.0-only

//! The answers that a node has cached for the guests of all home nodes.
//!
//! An answer refers to the last step of its walk, each step to its predecessor and to its lease.
//! The answer is valid while all of these are in their tables, so dropping any entry is safe.
//!
//! # Invariants
//!
//! * A guest learns of a change at home only through messages from home. A reply brings the notices
//!   up to its own time; any other message [suspends](NameCache::suspend) the cache until a later
//!   call has been answered. No guest therefore sees an answer that it knows to be outdated.
//! * Every key includes the *generation* of its home node, so a new generation discards all that
//!   node's entries at once, and no node can affect the answers of another.

use super::{
    filter::{
        NameFilter,
        MAX_NAMES, //
    },
    lookup::{
        LookupKind,
        PathLookup,
        EINVAL,
        ENOENT,
        MAX_ANSWER, //
    },
    slots::{
        SlotStorage,
        Slots, //
    },
    KeyedHash, //
};
use crate::wire::{
    call::{
        Handover,
        LookupScope,
        Reply,
        ReplyFlag,
        FILTER_LEN,
        MAX_STEPS, //
    },
    codec::{
        Field,
        Reader, //
    },
    id::NodeId,
    Full,
    Put, //
};

/// How long the cache is used after the sending of the latest call that home has answered. A guest
/// that polls a path sees a change after this time at most.
pub const FRESH_MS: u64 = 100;

/// How long attributes are used. This bounds the effect of changes that break no lease, such as the
/// count of blocks after writeback.
pub const MAX_AGE_MS: u64 = 300_000;

/// How long other answers are used. This bounds the delay of a symbolic link's daily `atime` update.
pub const MAX_NAME_AGE_MS: u64 = 3_600_000;

/// The number of directories at the end of a path for which a miss looks for a filter.
const FILTERED_DEPTH: usize = 8;

/// The size of the longest path with its NUL.
const PATH_MAX: usize = 4096;

/// The number of home nodes whose state is kept.
const HOMES: usize = 1024;

/// The number of steps, of leases and of siblings for which there is room per answer.
const STEPS_PER_ANSWER: usize = 2;

/// The result of a lookup and its reply data.
#[derive(Clone, Copy)]
pub struct CachedAnswer {
    pub result: i64,
    last_step: u64,
    pub expires_ms: u64,
    len: u16,
    data: [u8; MAX_ANSWER],
}

impl CachedAnswer {
    const EMPTY: Self = Self {
        result: 0,
        last_step: 0,
        expires_ms: 0,
        len: 0,
        data: [0; MAX_ANSWER],
    };

    /// Returns the reply data.
    pub fn data(&self) -> &[u8] {
        self.data.get(..self.len.into()).unwrap_or_default()
    }

    /// Returns the file, if this is the answer to a successful [`LookupKind::OpenRead`].
    pub fn opened(&self) -> Option<Handover> {
        Reader::new(self.data()).get().ok()
    }
}

/// A filter is stored as the answer for the names that it excludes, behind the reply data.
impl CachedAnswer {
    fn with_filter(mut self, bits: &[u8; FILTER_LEN]) -> Option<Self> {
        let free = self.data.get_mut(self.len.into()..)?;
        *free.last_chunk_mut()? = *bits;
        Some(self)
    }

    fn excludes(&self, name: &[u8]) -> bool {
        let bits = self.data.last_chunk();
        bits.is_some_and(|bits| NameFilter(*bits).excludes(name))
    }
}

impl Put for CachedAnswer {
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        let free = self.data.get_mut(self.len.into()..).ok_or(Full)?;
        let to = free.get_mut(..bytes.len()).ok_or(Full)?;
        to.copy_from_slice(bytes);
        self.len += bytes.len() as u16;
        Ok(())
    }
}

/// The keys of a step's predecessor, or zero, and of its lease.
#[derive(Clone, Copy, Default)]
struct CachedStep {
    previous: u64,
    lease: u64,
}

/// The memory of the cache. Its size does not change.
pub struct NameTables<S: SlotStorage> {
    answers: Slots<S, CachedAnswer>,
    steps: Slots<S, CachedStep>,
    leases: Slots<S, ()>,
    /// The names to which an answer for regular files applies, by the last step of that answer.
    /// They have a table of their own, so that names which no guest needs displace no answers.
    siblings: Slots<S, ()>,
}

impl<S: SlotStorage> NameTables<S> {
    /// Allocates tables of about `bytes` in total.
    pub fn new(bytes: usize) -> Option<Self> {
        let step_size = Slots::<S, CachedStep>::ENTRY_SIZE + 2 * Slots::<S, ()>::ENTRY_SIZE;
        let len = bytes / (Slots::<S, CachedAnswer>::ENTRY_SIZE + STEPS_PER_ANSWER * step_size);
        Some(Self {
            answers: Slots::new(len, CachedAnswer::EMPTY)?,
            steps: Slots::new(len * STEPS_PER_ANSWER, CachedStep::default())?,
            leases: Slots::new(len * STEPS_PER_ANSWER, ())?,
            siblings: Slots::new(len * STEPS_PER_ANSWER, ())?,
        })
    }

    /// Returns the size in bytes.
    pub fn bytes(&self) -> usize {
        self.answers.bytes() + self.steps.bytes() + self.leases.bytes() + self.siblings.bytes()
    }

    /// Returns the answer under `key`, if it is valid.
    fn answer(&mut self, key: u64, now_ms: u64) -> Option<CachedAnswer> {
        let answer = *self.answers.get(key)?;
        (now_ms < answer.expires_ms && self.is_leased(answer.last_step)).then_some(answer)
    }

    /// Extends the `answer` to `lookup` to the other names of its directory that `reply` describes.
    fn extend(
        &mut self,
        hash: KeyedHash,
        view: &ThreadView,
        lookup: &PathLookup<'_>,
        reply: &Reply<'_>,
        answer: &CachedAnswer,
    ) {
        let filter = reply.filter.iter().next();
        let filter = filter.filter(|_| reply.result == ENOENT).and_then(|it| {
            let key = filter_key(hash, view, lookup, it.prefix_len.into())?;
            Some((key, answer.with_filter(&it.bits)?))
        });
        if let Some((key, answer)) = filter {
            self.answers.insert(key, answer);
        }
        let listed = siblings_key(hash, view, lookup).filter(|_| reply.result == EINVAL);
        let Some((key, _)) = listed else {
            return;
        };
        self.answers.insert(key, *answer);
        let names = reply.siblings.bytes().split(|byte| *byte == 0);
        for name in names.take(MAX_NAMES).filter(|name| !name.is_empty()) {
            self.siblings.insert(hash.of(&[answer.last_step], name), ());
        }
    }

    /// Returns the answer to a `readlink()` of a name that home has listed as a regular file.
    fn sibling(
        &mut self,
        hash: KeyedHash,
        view: &ThreadView,
        lookup: &PathLookup<'_>,
        now_ms: u64,
    ) -> Option<CachedAnswer> {
        let (key, name) = siblings_key(hash, view, lookup)?;
        let answer = self.answer(key, now_ms)?;
        self.siblings.get(hash.of(&[answer.last_step], name))?;
        Some(answer)
    }

    /// Returns whether the step `key` and all its predecessors have a lease.
    fn is_leased(&mut self, mut key: u64) -> bool {
        // The bound ends a cycle that a hostile home node has built.
        for _ in 0..MAX_STEPS {
            let Some(&mut step) = self.steps.get(key) else {
                break;
            };
            if self.leases.get(step.lease).is_none() {
                break;
            }
            if step.previous == 0 {
                return true;
            }
            key = step.previous;
        }
        false
    }
}

/// How far the cache has followed one home node.
#[derive(Clone, Copy, Default)]
struct HomeProgress {
    generation: u64,
    /// The number of the latest notice that has been applied.
    notices_seen: u64,
    /// The number of calls of [`NameCache::suspend`].
    suspensions: u64,
    fresh_until_ms: u64,
}

impl HomeProgress {
    fn suspend(&mut self) {
        self.suspensions += 1;
        self.fresh_until_ms = 0;
    }
}

/// The state of the cache at the time when a call was sent.
#[derive(Clone, Copy)]
pub struct CacheTicket {
    home: NodeId,
    progress: HomeProgress,
    sent_ms: u64,
}

impl CacheTicket {
    /// Returns the value for the field of the same name in the call.
    pub fn notices_seen(&self) -> u64 {
        self.progress.notices_seen
    }

    /// Returns the time at which the call was sent.
    pub fn sent_ms(&self) -> u64 {
        self.sent_ms
    }

    /// Returns the time from which attributes in the answer to the call must not be used.
    pub fn expires_ms(&self) -> u64 {
        self.sent_ms + MAX_AGE_MS
    }
}

/// A thread's right to use the cache. Each reply to the thread replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadView {
    generation: u64,
    pub scope: LookupScope,
}

impl ThreadView {
    /// Returns whether the views differ at most in the working directory.
    pub fn continues(&self, other: &Self) -> bool {
        self.generation == other.generation && self.scope.view == other.scope.view
    }
}

/// See the module documentation.
pub struct NameCache<S: SlotStorage> {
    hash: KeyedHash,
    homes: Slots<S, HomeProgress>,
    generations: u64,
    /// May be removed, or replaced by empty tables, at any time.
    pub tables: Option<NameTables<S>>,
}

impl<S: SlotStorage> NameCache<S> {
    /// Creates a cache without tables.
    pub fn new(hash: KeyedHash) -> Option<Self> {
        Some(Self {
            hash,
            homes: Slots::new(HOMES, HomeProgress::default())?,
            generations: 0,
            tables: None,
        })
    }

    fn progress(&mut self, home: NodeId) -> Option<&mut HomeProgress> {
        self.homes.get(home.get().into())
    }

    /// Discards all entries of `home`, and continues after its notice `notices_seen`.
    fn restart(&mut self, home: NodeId, notices_seen: u64) -> HomeProgress {
        self.generations += 1;
        let progress = HomeProgress {
            generation: self.generations,
            notices_seen,
            ..HomeProgress::default()
        };
        self.homes.insert(home.get().into(), progress);
        progress
    }

    /// Records that a call is about to be sent to `home`.
    pub fn ticket(&mut self, home: NodeId, now_ms: u64) -> CacheTicket {
        let known = self.progress(home).copied();
        CacheTicket {
            home,
            progress: known.unwrap_or_else(|| self.restart(home, 0)),
            sent_ms: now_ms,
        }
    }

    /// Stops using the answers of `home` until a call that is sent from now on has been answered.
    pub fn suspend(&mut self, home: NodeId) {
        if let Some(progress) = self.progress(home) {
            progress.suspend();
        }
    }

    /// Returns whether the cache has had the notices of `home` recently enough to be used.
    pub fn is_fresh(&mut self, home: NodeId, view: &ThreadView, now_ms: u64) -> bool {
        self.progress(home)
            .is_some_and(|it| it.generation == view.generation && now_ms < it.fresh_until_ms)
    }

    /// Returns whether no notice that has been applied has ended a lease of `file`.
    pub fn has_leases(&mut self, view: &ThreadView, file: &Handover) -> bool {
        let keys = file
            .leases
            .map(|id| self.hash.of(&[view.generation, id], &[]));
        self.tables
            .as_mut()
            .is_some_and(|tables| keys.iter().all(|key| tables.leases.get(*key).is_some()))
    }

    /// Returns a number that stands for `words`, and that no user can make collide with another.
    pub fn key_of(&self, words: &[u64]) -> u64 {
        self.hash.of(words, &[])
    }

    /// Returns the valid answer to a lookup.
    pub fn find(
        &mut self,
        home: NodeId,
        view: &ThreadView,
        lookup: &PathLookup<'_>,
        now_ms: u64,
    ) -> Option<CachedAnswer> {
        if !self.is_fresh(home, view, now_ms) {
            return None;
        }
        let (hash, tables) = (self.hash, self.tables.as_mut()?);
        let exact = tables.answer(answer_key(hash, view, lookup), now_ms);
        let known = exact.or_else(|| tables.sibling(hash, view, lookup, now_ms));
        known.or_else(|| {
            let mut end = lookup.path.len();
            let names = lookup.path.rsplit(|byte| *byte == b'/');
            names.take(FILTERED_DEPTH).find_map(|name| {
                let prefix_len = end - name.len();
                end = prefix_len.saturating_sub(1);
                let answer = tables.answer(filter_key(hash, view, lookup, prefix_len)?, now_ms)?;
                answer.excludes(name).then_some(answer)
            })
        })
    }

    /// Returns whether `lookup` has opened a file before that has not changed since. The answer
    /// itself need not be valid.
    pub fn has_opened(&mut self, view: &ThreadView, lookup: &PathLookup<'_>) -> bool {
        let key = answer_key(self.hash, view, lookup);
        let answer = self.tables.as_mut().and_then(|it| it.answers.get(key));
        let file = answer
            .filter(|it| it.result >= 0)
            .and_then(|it| it.opened());
        file.is_some_and(|file| self.has_leases(view, &file))
    }

    /// Applies the reply to the call of `ticket`, and stores the answer if that call was `lookup`.
    /// Must precede every effect of the reply. Returns the calling thread's new view.
    pub fn update(
        &mut self,
        ticket: &CacheTicket,
        reply: &Reply<'_>,
        lookup: Option<&PathLookup<'_>>,
    ) -> Option<ThreadView> {
        let is_overtaken = self.advance(ticket, reply)?;
        let (hash, generation) = (self.hash, ticket.progress.generation);
        let view = ThreadView {
            generation,
            scope: reply.scope,
        };
        let view = Some(view).filter(|view| view.scope.view != 0);
        let Some(tables) = &mut self.tables else {
            return view;
        };
        let key = |id: u64| hash.of(&[generation, id], &[]);
        let (mut last_step, mut last_lease) = (0, 0);
        // The notice for one of these leases may have been applied already, with a later reply.
        for step in reply.steps.iter().filter(|_| !is_overtaken) {
            let (previous, lease) = (last_step, key(step.lease));
            (last_step, last_lease) = (key(step.id), lease);
            tables.leases.insert(lease, ());
            tables
                .steps
                .insert(last_step, CachedStep { previous, lease });
        }
        let files = reply.file.iter().filter(|_| !is_overtaken);
        for lease in files.flat_map(|file| file.leases) {
            tables.leases.insert(key(lease), ());
        }
        for lease in reply.notices.iter() {
            tables.leases.remove(key(lease));
        }
        // If a lease was broken during the call, the result need not match the steps. A revival of
        // the steps would then revive a wrong answer.
        let is_valid = last_step != 0 && tables.is_leased(last_step);
        let Some((known, lookup)) = view.zip(lookup).filter(|_| is_valid) else {
            return view;
        };
        let Some(answer) = answer_of(ticket, reply, lookup, last_step) else {
            return view;
        };
        tables
            .answers
            .insert(answer_key(hash, &known, lookup), answer);
        if !reply.filter.is_empty() || !reply.siblings.is_empty() {
            // A listing holds under this lease only, so it needs a step that cannot be revived.
            let (previous, lease) = (last_step, last_lease);
            let last_step = hash.of(&[generation, previous, lease], &[]);
            tables
                .steps
                .insert(last_step, CachedStep { previous, lease });
            let answer = CachedAnswer {
                last_step,
                ..answer
            };
            tables.extend(hash, &known, lookup, reply, &answer);
        }
        view
    }

    /// Records the position of a reply in home's log. Returns whether a later reply has overtaken
    /// it, or `None` if its notices do not continue those that have been applied.
    fn advance(&mut self, ticket: &CacheTicket, reply: &Reply<'_>) -> Option<bool> {
        let (then, now) = (&ticket.progress, self.progress(ticket.home)?);
        let is_lost = reply.flags.contains(ReplyFlag::NoticesLost);
        if now.generation != then.generation || is_lost && now.notices_seen != then.notices_seen {
            // The call is old. The next one shows whether the cache is really behind.
            now.suspend();
            return None;
        }
        if is_lost {
            self.restart(ticket.home, reply.latest_notice);
            return None;
        }
        if now.suspensions == then.suspensions {
            now.fresh_until_ms = now.fresh_until_ms.max(ticket.sent_ms + FRESH_MS);
        }
        let is_overtaken = reply.latest_notice < now.notices_seen;
        now.notices_seen = now.notices_seen.max(reply.latest_notice);
        Some(is_overtaken)
    }
}

fn answer_key(hash: KeyedHash, view: &ThreadView, lookup: &PathLookup<'_>) -> u64 {
    let [nr, flags, extra] = lookup.variant.map(u64::from);
    let start = lookup.start(&view.scope);
    hash.of(&[view.generation, start, nr, flags, extra], lookup.path)
}

/// Returns the key of the answer for the regular files of the directory in which a `readlink()`
/// ends, and the last name of its path.
fn siblings_key<'a>(
    hash: KeyedHash,
    view: &ThreadView,
    lookup: &PathLookup<'a>,
) -> Option<(u64, &'a [u8])> {
    if lookup.kind != LookupKind::Target || lookup.path.len() >= PATH_MAX {
        return None;
    }
    let name = lookup.path.rsplit(|byte| *byte == b'/').next()?;
    let directory = filter_key(hash, view, lookup, lookup.path.len() - name.len())?;
    Some((hash.of(&[directory], &[]), name))
}

/// Returns the key of the filter for the directory at the first `prefix_len` bytes of the path.
/// Only calls of the same variant use it, because another may fail before it looks at the path.
fn filter_key(
    hash: KeyedHash,
    view: &ThreadView,
    lookup: &PathLookup<'_>,
    prefix_len: usize,
) -> Option<u64> {
    let [nr, flags, extra] = lookup.variant.map(u64::from);
    let (start, prefix) = (lookup.start(&view.scope), lookup.path.get(..prefix_len)?);
    // The further word sets the key apart from that of an answer.
    Some(hash.of(&[view.generation, start, nr, flags, extra, 0], prefix))
}

/// Returns the answer in a reply, unless it is too long.
fn answer_of(
    ticket: &CacheTicket,
    reply: &Reply<'_>,
    lookup: &PathLookup<'_>,
    last_step: u64,
) -> Option<CachedAnswer> {
    let has_attributes = lookup.kind.reads_inode() && reply.result != ENOENT;
    let mut answer = CachedAnswer {
        result: reply.result,
        last_step,
        expires_ms: match has_attributes {
            true => ticket.expires_ms(),
            false => ticket.sent_ms + MAX_NAME_AGE_MS,
        },
        ..CachedAnswer::EMPTY
    };
    if lookup.kind.opens() && reply.result >= 0 {
        let is_pinned = |file: &Handover| file.pin != 0 && lookup.kind == LookupKind::OpenRead;
        let file = reply.file.filter(is_pinned)?;
        file.put(&mut answer).ok()?;
    } else {
        answer.put(reply.data).ok()?;
    }
    reply.flags.contains(ReplyFlag::Answered).then_some(answer)
}
