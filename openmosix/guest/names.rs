// SPDX-License-Identifier: GPL-2.0-only

//! This node's [`NameCache`]: its lock, its memory, and its use by the threads of guests.
//!
//! Locks: `SharedNames::cache` is a leaf spinlock, which page faults and reclaim take too.

use super::thread::GuestThread;
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    names::{
        cache::{
            CacheTicket,
            CachedAnswer,
            NameCache,
            NameTables,
            ThreadView, //
        },
        lookup::PathLookup,
        slots::SlotStorage, //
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
        }, //
    },
    syscall::{
        self,
        Request, //
    },
    wire::{
        call::Reply,
        id::NodeId, //
    }, //
};
use kernel::{
    alloc::flags::__GFP_NOWARN,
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

struct KernelSlots;

impl SlotStorage for KernelSlots {
    type Slice<T> = KVVec<T>;

    fn filled<T: Clone>(value: T, len: usize) -> Option<KVVec<T>> {
        KVVec::from_elem(value, len, GFP_KERNEL | __GFP_NOWARN).ok()
    }
}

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
fn with_cache<R>(work: impl FnOnce(&mut NameCache<KernelSlots>) -> Option<R>) -> Option<R> {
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
pub(super) fn suspend(home: NodeId) {
    with_cache(|cache| {
        cache.suspend(home);
        Some(())
    });
}

/// A lookup by a thread, and the answer that the cache has for it.
pub(super) struct PendingLookup<'a> {
    lookup: PathLookup<'a>,
    cached: Option<(ThreadView, CachedAnswer)>,
    /// The cache's position in home's log before it was consulted, if the answer is to be verified.
    verify_at: Option<u64>,
}

impl PendingLookup<'_> {
    /// Returns the cached answer if the call need not be forwarded, and counts that as a hit.
    pub(super) fn hit(&self) -> Option<&CachedAnswer> {
        let (_, answer) = self.cached.as_ref().filter(|_| self.verify_at.is_none())?;
        HITS.add(1, Relaxed);
        Some(answer)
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
            || reply.flags & Reply::ANSWERED == 0
            || is_transient
        {
            return;
        }
        VERIFIED.add(1, Relaxed);
        let PathLookup {
            path,
            kind,
            variant: [nr, ..],
            ..
        } = self.lookup;
        if cached.result != reply.result || !kind.is_same_data(cached.data(), reply.data) {
            pr_err!(
                "wrong cached answer for {}({:?}): {} {:02x?} instead of {} {:02x?}\n",
                syscall::name(nr.into()),
                kernel::str::BStr::from_bytes(path),
                cached.result,
                cached.data(),
                reply.result,
                reply.data
            );
            warn_on!(true);
        }
    }
}

impl GuestThread {
    /// Returns the thread's view, unless another thread has since changed the working directory.
    pub(super) fn view(&self) -> Option<ThreadView> {
        let fs_version = self.guest.fs_version.load(Relaxed);
        self.view
            .lock()
            .filter(|view| view.scope.fs_version >= fs_version)
    }

    /// Consults the cache if `request` is a cacheable lookup.
    pub(super) fn begin_lookup<'a>(&self, request: &Request<'a>) -> Option<PendingLookup<'a>> {
        let mode = caching::mode();
        let lookup = PathLookup::parse(request).filter(|_| mode != CacheMode::Off)?;
        let (home, view, now_ms) = (self.guest.origin.node, self.view(), now_ms());
        with_cache(|cache| {
            let verifies = mode == CacheMode::Verify;
            Some(PendingLookup {
                lookup,
                cached: view.and_then(|it| Some((it, cache.find(home, &it, &lookup, now_ms)?))),
                verify_at: verifies.then(|| cache.ticket(home, now_ms).notices_seen()),
            })
        })
    }

    /// Records that the thread is about to send a call.
    pub(super) fn cache_ticket(&self) -> Result<CacheTicket> {
        let (home, now_ms) = (self.guest.origin.node, now_ms());
        with_cache(|cache| Some(cache.ticket(home, now_ms))).ok_or(ENODEV)
    }

    /// Applies the notices in a reply, caches its answer, and replaces the thread's view. Must
    /// precede every other effect of the reply.
    pub(super) fn update_cache(
        &self,
        ticket: &CacheTicket,
        reply: &Reply<'_>,
        pending: Option<&PendingLookup<'_>>,
    ) {
        if !reply.steps.is_empty() {
            allocate_tables();
        }
        let lookup = pending.map(|pending| &pending.lookup);
        // A restarted call must reach the deputy, which defers signals until then.
        let view = with_cache(|cache| cache.update(ticket, reply, lookup))
            .filter(|_| reply.flags & Reply::RESTARTS == 0);
        // A `vfork()` child has its own working directory, and gets no view.
        if !self.is_vfork_child {
            fetch_max(&self.guest.fs_version, reply.scope.fs_version);
        }
        *self.view.lock() = view;
        if let Some(pending) = pending {
            pending.verify(reply, view);
        }
    }
}
