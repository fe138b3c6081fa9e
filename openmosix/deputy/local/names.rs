// SPDX-License-Identifier: GPL-2.0-only

//! The home node's part of the [name cache](crate::names): walks the path before a lookup, and
//! gives each reply the thread's scope and the steps of that walk.

use super::{
    listings,
    LocalPermit, //
};
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    error::Growing,
    grants::{
        self,
        pins, //
    },
    names::{
        lookup::{
            LookupKind,
            PathLookup, //
        },
        walk::{
            LastDirectory,
            PathWalk,
            WalkEnd, //
        },
        KeyedHash, //
    },
    process::Process,
    recorder,
    sys::{
        crypto,
        lazy_vec::LazyVec,
        names::{
            CacheObstacle,
            CurrentNamespace, //
        },
        vfs::VfsPath, //
    },
    syscall::Request,
    wire::{
        call::{
            DirectoryFilter,
            LookupScope,
            WalkStep,
            MAX_STEPS, //
        },
        codec::Field, //
    }, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*,
    sync::SetOnce, //
};

/// Identifies the steps of all walks. The key also hides the addresses of inodes from other nodes.
static STEP_HASH: SetOnce<KeyedHash> = SetOnce::new();

/// Initializes this module.
pub(crate) fn start() -> Result {
    STEP_HASH.populate(crypto::keyed_hash());
    listings::start()
}

/// The facts on which the result of a lookup depends, encoded for the reply.
#[derive(Default)]
pub(in crate::deputy) struct LookupFacts {
    pub(in crate::deputy) steps: LazyVec<u8>,
    pub(in crate::deputy) filter: LazyVec<u8>,
    pub(in crate::deputy) siblings: LazyVec<u8>,
}

impl LookupFacts {
    /// Appends the step that ends a cached open when all pins are retired. Must precede the pinning.
    pub(super) fn add_pin_step(&mut self) -> Option<()> {
        const STEP_LEN: usize = <WalkStep as Field<'_>>::MIN;

        let has_room = self.steps.len() < MAX_STEPS * STEP_LEN;
        let last = self.steps.last_chunk::<STEP_LEN>().filter(|_| has_room)?;
        let lease = pins::lease()?;
        let id = STEP_HASH.copy()?.of(&[lease], last);
        WalkStep { id, lease }
            .put(&mut Growing(&mut self.steps))
            .ok()
    }
}

/// The walk that has preceded the current call.
pub(super) struct FinishedWalk {
    scope: LookupScope,
    kind: LookupKind,
    end: WalkEnd,
    facts: LookupFacts,
}

/// Returns whether the administrator has switched caching off.
pub(super) fn is_off() -> bool {
    caching::mode() == CacheMode::Off
}

impl LocalPermit {
    /// Returns the scope of the current thread.
    pub(super) fn scope(&self, process: &Process) -> LookupScope {
        if is_off() {
            process.calls().set_obstacle(CacheObstacle::SETTING);
        }
        if is_off() || self.is_vfork_child {
            return CurrentNamespace.scope_without_view();
        }
        // A call of another thread can overwrite this thread's window, and so forge an answer. No
        // other process may be given that answer.
        let is_private = process.threads().count() > 1;
        // A recorder must see each lookup of its job once.
        let (scope, obstacle) = CurrentNamespace.scope(is_private, recorder::view_salt());
        process.calls().set_obstacle(obstacle);
        scope
    }

    /// Leases what the answer to `request` will depend on, if the request is a cacheable lookup.
    #[inline(never)]
    pub(in crate::deputy) fn walk(
        &self,
        process: &Process,
        request: &Request<'_>,
        wants_view: bool,
    ) {
        // The guest wants a view for each lookup, unless its node has switched caching off.
        if !wants_view {
            if PathLookup::parse(request).is_some() {
                process.calls().set_obstacle(CacheObstacle::SETTING);
            }
            return;
        }
        // Another thread may fill the descriptor table, which turns `ENOENT` into `EMFILE`.
        let is_threaded = process.threads().count() > 1;
        let walk = PathLookup::parse(request)
            .filter(|lookup| !is_threaded || !lookup.kind.opens())
            .and_then(|lookup| walk(&lookup, self.scope(process)));
        *self.walk.lock() = walk;
    }

    /// Returns the scope after a call, and the facts if its `result` may be cached.
    pub(super) fn finish_walk(
        &self,
        process: &Process,
        wants_view: bool,
        result: i64,
    ) -> (LookupScope, LookupFacts) {
        if !wants_view {
            return (
                CurrentNamespace.scope_without_view(),
                LookupFacts::default(),
            );
        }
        let scope = self.scope(process);
        let walk = self.walk.lock().take();
        // Another thread may have changed the working directory since the walk.
        let walk = walk.filter(|it| it.scope == scope && it.kind.is_explained(it.end, result));
        (scope, walk.map(|walk| walk.facts).unwrap_or_default())
    }
}

fn walk(lookup: &PathLookup<'_>, scope: LookupScope) -> Option<FinishedWalk> {
    if scope.view == 0 {
        return None;
    }
    let mut scratch = KVVec::from_elem(0, bindings::PATH_MAX as usize, GFP_KERNEL).ok()?;
    let mut facts = LookupFacts::default();
    let lease = |path: &VfsPath| grants::grant_nonblocking(path.inode());
    let (hash, start) = (STEP_HASH.copy()?, lookup.start(&scope));
    let steps = &mut Growing(&mut facts.steps);
    let mut walk = PathWalk::new(&CurrentNamespace, &lease, hash, start, steps);
    let end = walk.run(lookup, &mut scratch)?;
    // A recorder must see each name that its job has looked up.
    match walk.last_dir.take().filter(|_| recorder::view_salt() == 0) {
        Some(last) if end == WalkEnd::Missing => {
            if let Some(filter) = filter_of(&last) {
                filter.put(&mut Growing(&mut facts.filter)).ok()?;
            }
        }
        Some(last) => {
            let names = listings::regular_files(&last.dir, last.lease);
            facts.siblings = names.map(LazyVec::from).unwrap_or_default();
        }
        None => {}
    }
    Some(FinishedWalk {
        scope,
        kind: lookup.kind,
        end,
        facts,
    })
}

fn filter_of(last: &LastDirectory<VfsPath>) -> Option<DirectoryFilter> {
    Some(DirectoryFilter {
        prefix_len: last.prefix_len.try_into().ok()?,
        bits: listings::filter(&last.dir, last.lease)?.0,
    })
}
