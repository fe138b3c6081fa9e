// SPDX-License-Identifier: GPL-2.0-only

//! This node's [`NameCache`]: its lock, its memory, and its use by the threads of guests.
//!
//! Locks: `SharedNames::cache` is a leaf spinlock, which page faults and reclaim take too.

use super::{
    outgoing::{
        copy_out,
        CallPurpose,
        OutgoingCall, //
    },
    LocalAttempt,
    LocalCalls, //
};
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    error::KernelSlots,
    names::{
        cache::{
            CacheTicket,
            CachedAnswer,
            NameCache,
            NameTables,
            ThreadView, //
        },
        lookup::{
            LookupKind,
            PathLookup, //
        }, //
    },
    sys::{
        atomic::fetch_max,
        crypto,
        machine::{
            self,
            now_ms, //
        },
        mm::PAGE,
        shrinker::{
            self,
            Reclaimable, //
        },
        uaccess::User, //
    },
    syscall::{
        self,
        Request, //
    },
    wire::{
        call::{
            Reply,
            ReplyFlag, //
        },
        id::NodeId, //
    }, //
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        SetOnce,
        SpinLock, //
    },
    warn_on, //
};

/// The tables take this fraction of the node's memory, within the bounds of [`TABLE_BYTES`].
const MEMORY_SHARE: u64 = 256;
const TABLE_BYTES: (u64, u64) = (1 << 20, 64 << 20);

/// The tables are allocated only if this multiple of their size is free.
const FREE_MULTIPLE: u64 = 8;

/// The time after a failed attempt to allocate the tables before the next one.
const ALLOCATE_INTERVAL_MS: u64 = 1_000;

#[pin_data]
struct SharedNames {
    #[pin]
    cache: SpinLock<NameCache<KernelSlots>>,
}

static NAMES: SetOnce<Pin<KBox<SharedNames>>> = SetOnce::new();

/// The earliest time for the next attempt to allocate the tables.
static ALLOCATE_AT_MS: Atomic<u64> = Atomic::new(0);

static HITS: Atomic<u64> = Atomic::new(0);
static VERIFIED: Atomic<u64> = Atomic::new(0);

/// Creates the cache, without tables.
pub(crate) fn start() -> Result {
    let cache = NameCache::new(crypto::keyed_hash()).ok_or(ENOMEM)?;
    let names = pin_init!(SharedNames {
        cache <- new_spinlock!(cache, "SharedNames::cache"),
    });
    NAMES.populate(KBox::pin_init(names, GFP_KERNEL)?);
    shrinker::register::<SharedNames>()
}

/// Runs `work` under the lock. The caller drops the result.
pub(super) fn with_cache<R>(
    work: impl FnOnce(&mut NameCache<KernelSlots>) -> Option<R>,
) -> Option<R> {
    work(&mut NAMES.as_ref()?.cache.lock())
}

fn table_bytes() -> usize {
    with_cache(|cache| cache.tables.as_ref().map(NameTables::bytes)).unwrap_or(0)
}

impl Reclaimable for SharedNames {
    const NAME: &'static CStr = c"openmosix-names";

    fn pages() -> usize {
        table_bytes() / PAGE
    }

    fn reclaim() -> usize {
        with_cache(|cache| cache.tables.take()).map_or(0, |tables| tables.bytes() / PAGE)
    }
}

/// Allocates the tables if there are none and memory is plentiful.
fn allocate_tables() {
    let (due_ms, now_ms) = (ALLOCATE_AT_MS.load(Relaxed), now_ms());
    if table_bytes() > 0 || now_ms < due_ms {
        return;
    }
    let next_ms = now_ms + ALLOCATE_INTERVAL_MS;
    let bytes = (machine::memory() / MEMORY_SHARE).clamp(TABLE_BYTES.0, TABLE_BYTES.1);
    if ALLOCATE_AT_MS.cmpxchg(due_ms, next_ms, Relaxed).is_ok()
        && machine::free_memory() >= FREE_MULTIPLE * bytes
    {
        if let Some(tables) = NameTables::new(bytes as usize) {
            drop(with_cache(|cache| cache.tables.replace(tables)));
            ALLOCATE_AT_MS.store(0, Relaxed);
        }
    }
}

/// Returns the names and values of the counters.
pub(crate) fn counters() -> [(&'static str, u64); 3] {
    [
        ("cache_hits", HITS.load(Relaxed)),
        ("cache_verified", VERIFIED.load(Relaxed)),
        ("cache_bytes", table_bytes() as u64),
    ]
}

/// Must precede the effects of every message from `home` that is not the reply to a call. Such a
/// message may tell a guest of a change, but carries no notices.
pub(in crate::guest) fn suspend(home: NodeId) {
    with_cache(|cache| {
        cache.suspend(home);
        Some(())
    });
}

/// The highest [`fs_version`](crate::wire::call::LookupScope) that any thread of a process has
/// received.
pub(in crate::guest) struct FsVersion(Atomic<u64>);

impl FsVersion {
    pub(in crate::guest) fn new() -> Self {
        Self(Atomic::new(0))
    }
}

/// A lookup by a thread, and the answer that the cache has for it.
pub(super) struct PendingLookup<'a> {
    lookup: PathLookup<'a>,
    cached: Option<(ThreadView, CachedAnswer)>,
    /// The cache's position in home's log before it was consulted, if the answer is to be verified.
    verify_at: Option<u64>,
    /// The descriptor that a cached open would return, if the answer is to be verified.
    next_descriptor: Option<u32>,
    /// The call opens a file for reading that this node has not cached.
    pub(super) wants_content: bool,
}

impl PendingLookup<'_> {
    /// Returns the cached answer, unless it is to be verified.
    fn answer(&self) -> Option<&CachedAnswer> {
        let (_, answer) = self.cached.as_ref().filter(|_| self.verify_at.is_none())?;
        Some(answer)
    }

    /// Returns the flags of the call, if it is an `open()`.
    fn open_flags(&self) -> Option<u32> {
        self.lookup.kind.opens().then_some(self.lookup.variant[1])
    }

    /// Compares the cached answer with the native one, unless something has changed meanwhile.
    fn verify(&self, reply: &Reply<'_>, view: Option<ThreadView>) {
        let Some((cached_view, cached)) = &self.cached else {
            return;
        };
        let is_transient = [ENOMEM, ENFILE, EMFILE, EINTR]
            .iter()
            .any(|error| reply.result == error.to_errno().into());
        if view != Some(*cached_view)
            || self.verify_at != Some(reply.latest_notice)
            || !reply.flags.contains(ReplyFlag::Answered)
            || is_transient
        {
            return;
        }
        let PathLookup {
            path,
            kind,
            variant: [nr, ..],
            ..
        } = self.lookup;
        let is_same = match cached.opened().filter(|_| kind.opens()) {
            Some(file) => {
                let mut files = reply.file.iter();
                reply.result >= 0
                    && self
                        .next_descriptor
                        .is_none_or(|fd| reply.result == fd.into())
                    && files.all(|it| LookupKind::STAT.is_same_output(&it.stat, &file.stat))
            }
            None => cached.result == reply.result && kind.is_same_data(cached.data(), reply.data),
        };
        report_difference(is_same, nr, path, (cached.result, cached.data()), reply);
    }
}

/// Counts a call that the cache has answered.
pub(super) fn count_hit() {
    HITS.add(1, Relaxed);
}

/// Counts a verified answer, and raises a kernel warning unless it `is_same` as the native one.
pub(super) fn report_difference(
    is_same: bool,
    nr: u32,
    path: &[u8],
    (result, data): (i64, &[u8]),
    reply: &Reply<'_>,
) {
    /// The most bytes of an answer that are logged.
    const SHOWN: usize = 160;

    VERIFIED.add(1, Relaxed);
    if !is_same {
        pr_err!(
            "wrong cached answer for {}({:?}): {} {:02x?} instead of {} {:02x?}\n",
            syscall::name(nr.into()),
            kernel::str::BStr::from_bytes(path),
            result,
            data.get(..SHOWN).unwrap_or(data),
            reply.result,
            reply.data.get(..SHOWN).unwrap_or(reply.data)
        );
        warn_on!(true);
    }
}

impl LocalCalls {
    /// Returns the thread's view, unless another thread has since changed the working directory.
    pub(super) fn view(&self) -> Option<ThreadView> {
        let fs_version = self.guest.fs_version.0.load(Relaxed);
        let view = self.state.lock().view;
        view.filter(|view| view.scope.fs_version >= fs_version)
    }

    /// Stops the thread's use of the name cache and of cached descriptors until the next reply.
    pub(super) fn drop_view(&self) {
        self.state.lock().view = None;
    }

    /// Completes `call` from the cache, if it is a lookup that the cache can answer.
    pub(super) fn try_lookup<'a>(&self, call: OutgoingCall<'a>) -> Result<LocalAttempt<'a>> {
        let lookup = call.request.and_then(|it| self.begin_lookup(&it));
        let Some((request, lookup)) = call.request.zip(lookup) else {
            return Ok(LocalAttempt::Forward(call));
        };
        let result = match (lookup.answer(), lookup.open_flags()) {
            (Some(it), Some(flags)) if it.result >= 0 => self.open(it, flags)?.map(i64::from),
            (Some(it), _) => Some(copy_out(&mut User, &request, it.result, it.data())?),
            (None, _) => None,
        };
        Ok(match result.inspect(|_| count_hit()) {
            Some(result) => LocalAttempt::Done(result),
            None => LocalAttempt::Forward(call.for_purpose(CallPurpose::Lookup(lookup))),
        })
    }

    /// Consults the cache if `request` is a cacheable lookup.
    fn begin_lookup<'a>(&self, request: &Request<'a>) -> Option<PendingLookup<'a>> {
        let mode = caching::mode();
        let lookup = PathLookup::parse(request).filter(|_| mode != CacheMode::Off)?;
        let (home, view, now_ms) = (self.home(), self.view(), now_ms());
        let verifies = mode == CacheMode::Verify;
        let next_descriptor = verifies.then(|| self.with_table(|table| table.next_free()));
        with_cache(|cache| {
            let cached = view.and_then(|it| Some((it, cache.find(home, &it, &lookup, now_ms)?)));
            Some(PendingLookup {
                lookup,
                wants_content: lookup.kind == LookupKind::OpenRead
                    && cached.is_none()
                    && view.is_some_and(|it| !cache.has_opened(&it, &lookup)),
                cached,
                verify_at: verifies.then(|| cache.ticket(home, now_ms).notices_seen()),
                next_descriptor: next_descriptor.flatten(),
            })
        })
    }

    /// Records that the thread is about to send a call.
    pub(super) fn cache_ticket(&self) -> Result<CacheTicket> {
        let (home, now_ms) = (self.home(), now_ms());
        with_cache(|cache| Some(cache.ticket(home, now_ms))).ok_or(ENODEV)
    }

    /// Applies the notices in a reply, caches its answer, and replaces the thread's view.
    pub(super) fn update_cache(
        &self,
        ticket: &CacheTicket,
        reply: &Reply<'_>,
        pending: Option<&PendingLookup<'_>>,
    ) {
        if !reply.steps.is_empty() || reply.file.is_some() {
            allocate_tables();
        }
        let lookup = pending.map(|pending| &pending.lookup);
        // A restarted call must reach the deputy, which defers signals until then.
        let view = with_cache(|cache| cache.update(ticket, reply, lookup))
            .filter(|_| !reply.flags.contains(ReplyFlag::Restarts));
        // A `vfork()` child has its own working directory, and gets no view.
        if !self.is_vfork_child {
            fetch_max(&self.guest.fs_version.0, reply.scope.fs_version);
        }
        self.state.lock().view = view;
        if let Some(pending) = pending {
            pending.verify(reply, view);
        }
    }
}
