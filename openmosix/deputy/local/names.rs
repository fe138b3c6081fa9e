// SPDX-License-Identifier: GPL-2.0-only

//! The home node's part of the [name cache](crate::names): walks the path before a lookup, and
//! gives each reply the thread's scope and the steps of that walk.

use super::LocalPermit;
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    error::Growing,
    grants,
    names::{
        lookup::{
            LookupKind,
            PathLookup, //
        },
        walk::{
            PathWalk,
            WalkEnd, //
        },
        KeyedHash, //
    },
    process::Process,
    recorder,
    sys::{
        crypto,
        names::{
            CacheObstacle,
            CurrentNamespace, //
        },
        vfs::VfsPath, //
    },
    syscall::Request,
    wire::call::LookupScope, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*,
    sync::SetOnce, //
};

/// Identifies the steps of all walks. The key also hides the addresses of inodes from other nodes.
static STEP_HASH: SetOnce<KeyedHash> = SetOnce::new();

/// Chooses the key of [`STEP_HASH`].
pub(crate) fn start() {
    STEP_HASH.populate(crypto::keyed_hash());
}

/// The walk that has preceded the current call.
pub(super) struct FinishedWalk {
    scope: LookupScope,
    kind: LookupKind,
    end: WalkEnd,
    /// The encoded steps.
    steps: KVVec<u8>,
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

    /// Returns the scope after a call, and the encoded steps if its `result` may be cached.
    pub(super) fn finish_walk(
        &self,
        process: &Process,
        wants_view: bool,
        result: i64,
    ) -> (LookupScope, KVVec<u8>) {
        if !wants_view {
            return (CurrentNamespace.scope_without_view(), KVVec::new());
        }
        let scope = self.scope(process);
        let walk = self.walk.lock().take();
        // Another thread may have changed the working directory since the walk.
        let walk = walk.filter(|it| it.scope == scope && it.kind.is_explained(it.end, result));
        (scope, walk.map(|walk| walk.steps).unwrap_or_default())
    }
}

fn walk(lookup: &PathLookup<'_>, scope: LookupScope) -> Option<FinishedWalk> {
    if scope.view == 0 {
        return None;
    }
    let mut scratch = KVVec::from_elem(0, bindings::PATH_MAX as usize, GFP_KERNEL).ok()?;
    let mut steps = KVVec::new();
    let lease = |path: &VfsPath| grants::grant_nonblocking(path.inode());
    let (hash, start) = (STEP_HASH.copy()?, lookup.start(&scope));
    let end = PathWalk::new(
        &CurrentNamespace,
        &lease,
        hash,
        start,
        &mut Growing(&mut steps),
    )
    .run(lookup, &mut scratch)?;
    Some(FinishedWalk {
        scope,
        kind: lookup.kind,
        end,
        steps,
    })
}
