// SPDX-License-Identifier: GPL-2.0-only

//! Keeps a file or a name in the log of one hard client at a time.
//!
//! Clients recover independently, so they cannot repeat changes that depend on each other. Before a
//! client changes what another has just changed, the server therefore has that one commit its log.

use super::{
    commits,
    handles::without_recalls,
    recent::RecentMap,
    session::{
        self,
        FileSession, //
    },
};
use crate::{
    grants,
    names::KeyedHash,
    sys::{
        machine::now_ms,
        mfs::vfs, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            FileOption,
            FileRequest,
            ObjectName, //
        },
        id::NodeId, //
    }, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The kind of a change of a file or a name.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ChangeKind {
    /// Commutes with its like: an append, or for a directory the change of one name.
    Shared,
    /// Frees a name.
    Removal,
    Other,
}

/// The nodes that have made some changes.
#[derive(Clone, Copy, PartialEq)]
enum Writers {
    One(NodeId),
    Several,
}

impl Writers {
    fn contains(self, node: NodeId) -> bool {
        self == Self::Several || self == Self::One(node)
    }
}

#[derive(Clone, Copy)]
struct LastChange {
    node: NodeId,
    kind: ChangeKind,
    /// From [`grants::next_id`].
    serial: u64,
    /// The writers of earlier changes that no client has waited for yet.
    earlier: Option<Writers>,
}

impl LastChange {
    /// Returns the writers other than `own` whose logs may have the file.
    fn others(&self, own: NodeId) -> Option<Writers> {
        match self.earlier.filter(|it| *it != Writers::One(own)) {
            earlier if self.node == own => earlier,
            Some(_) => Some(Writers::Several),
            None => Some(Writers::One(self.node)),
        }
    }
}

/// The keys are hashes of a file, or of a directory and a name.
type LastChanges = RecentMap<u64, LastChange>;

static CHANGES: SetOnce<Pin<KBox<Mutex<LastChanges>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    let changes = new_mutex!(RecentMap::new(), "CHANGES");
    CHANGES.populate(KBox::pin_init(changes, GFP_KERNEL)?);
    Ok(())
}

/// Runs `work`, which executes `request`, with a claim to its target.
pub(super) fn follow<T>(
    session: &FileSession,
    request: &FileRequest,
    work: impl FnOnce() -> T,
) -> T {
    let kind = match request.appends() {
        true => ChangeKind::Shared,
        false => ChangeKind::Other,
    };
    // The target of this request is a directory, which it does not change.
    if request.is(OpCode::Tmpfile) {
        return work();
    }
    if claim(session, request, &request.at, c"", kind).is_some() {
        sync(&request.at);
    }
    let result = work();
    claim(session, request, &request.at, c"", kind);
    result
}

fn key_of(object: &ObjectName, name: &CStr) -> u64 {
    KeyedHash(0, 0).of(&object_key(object), name.to_bytes())
}

fn last_change(key: u64) -> Option<LastChange> {
    CHANGES.as_ref()?.lock().get(&key)
}

/// Returns whether the last change of `name` in `dir` has freed it.
#[inline(never)]
pub(super) fn is_freed(dir: &ObjectName, name: &CStr) -> bool {
    last_change(key_of(dir, name)).is_some_and(|it| it.kind == ChangeKind::Removal)
}

/// Returns whether a log may have a change of the file `object` that is not an append.
#[inline(never)]
pub(super) fn is_overwritten(object: &ObjectName) -> bool {
    last_change(key_of(object, c"")).is_some_and(|it| it.kind != ChangeKind::Shared)
}

/// Returns whether the last recorded change of `object` is one of the client of `session`.
#[inline(never)]
pub(super) fn is_last_writer(session: &FileSession, object: &ObjectName) -> bool {
    last_change(key_of(object, c"")).is_some_and(|it| it.node == session.node)
}

/// Records that `session` changes `object`, or its entry `name`, and waits for the previous clients.
///
/// Returns the last change if another log may still have it. A change is claimed before and after it is
/// made, since another client may claim it meanwhile.
#[inline(never)]
pub(super) fn claim(
    session: &FileSession,
    request: &FileRequest,
    object: &ObjectName,
    name: &CStr,
    kind: ChangeKind,
) -> Option<ChangeKind> {
    // A recovery commits at its end, and cannot do so before.
    if !session.is_hard() || !request.modifies() || request.wants(FileOption::Restore) {
        return None;
    }
    let (key, node, serial) = (key_of(object, name), session.node, grants::next_id());
    let mut changes = CHANGES.as_ref()?.lock();
    let last = changes.get(&key);
    let earlier = last.and_then(|it| it.others(node));
    // The next client has to wait for the earlier changes of this one too.
    let is_exclusive = kind == ChangeKind::Shared
        && last.is_some_and(|it| it.node == node && it.kind == ChangeKind::Other);
    let change = LastChange {
        node,
        kind: if is_exclusive {
            ChangeKind::Other
        } else {
            kind
        },
        serial,
        earlier,
    };
    // Without a record, the recoveries report a conflict.
    let _ = changes.insert(key, change);
    drop(changes);
    let (last, writers) = last.zip(earlier)?;
    if [last.kind, kind] == [ChangeKind::Shared; 2] {
        return None;
    }
    // Shared changes may be interleaved with those in the requester's own log.
    let is_writer = |other: &FileSession| match other.node == node {
        true => last.kind == ChangeKind::Shared,
        false => writers.contains(other.node),
    };
    let is_committed = await_commits(session, last.serial, is_writer);
    let settled = LastChange {
        earlier: None,
        ..change
    };
    replace(key, serial, Some(settled));
    (!is_committed || FileSession::of(last.node).is_none()).then_some(last.kind)
}

/// Lets `waiter` wait until the hard writers of `object` have committed. A program without a log has
/// changed the file since, and a recovery cannot repeat changes on both sides of that one.
#[inline(never)]
pub(super) fn commit_writers(waiter: &FileSession, object: &ObjectName) {
    let key = key_of(object, c"");
    // A recovery neither polls nor waits for other clients.
    let Some(last) = last_change(key).filter(|_| waiter.is_restored()) else {
        return;
    };
    let is_writer = |it: &FileSession| {
        it.node == last.node
            || last
                .earlier
                .is_some_and(|earlier| earlier.contains(it.node))
    };
    if await_commits(waiter, last.serial, is_writer) && FileSession::of(last.node).is_some() {
        replace(key, last.serial, None);
    }
}

/// Returns whether all sessions that `is_writer` selects have committed their changes up to `serial`.
fn await_commits(
    waiter: &FileSession,
    serial: u64,
    is_writer: impl Fn(&FileSession) -> bool,
) -> bool {
    let sessions = || session::all().filter(|it| is_writer(it));
    sessions().for_each(|it| commits::demand(&it, serial));
    let began = now_ms();
    let pending = sessions().filter(|it| !commits::wait(it, serial, waiter, began));
    pending.count() == 0
}

/// Replaces the record of the change `serial`, unless a later change has done so.
fn replace(key: u64, serial: u64, change: Option<LastChange>) {
    let Some(mut changes) = CHANGES.as_ref().map(|it| it.lock()) else {
        return;
    };
    if changes.get(&key).is_some_and(|it| it.serial == serial) {
        match change {
            // Without memory the old record stays, and causes a needless wait.
            Some(change) => changes.insert(key, change).unwrap_or_default(),
            None => changes.remove(&key),
        }
    }
}

/// Stands in for the commit of a client. Leaves an error for that client's next commit.
pub(super) fn sync(object: &ObjectName) {
    let _ = without_recalls(|| vfs::commit_early(object, false));
}
