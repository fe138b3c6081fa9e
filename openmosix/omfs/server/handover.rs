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
            option,
            FileRequest,
            ObjectName, //
        },
        id::NodeId,
    },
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

/// Returns whether the last change of `name` in `dir` has freed it.
#[inline(never)]
pub(super) fn is_freed(dir: &ObjectName, name: &CStr) -> bool {
    let last = CHANGES
        .as_ref()
        .and_then(|it| it.lock().get(&key_of(dir, name)));
    last.is_some_and(|it| it.kind == ChangeKind::Removal)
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
    if !session.is_hard() || !request.modifies() || request.wants(option::RESTORE) {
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
        false => [Writers::Several, Writers::One(other.node)].contains(&writers),
    };
    let sessions = || session::all().filter(|it| is_writer(it));
    sessions().for_each(|it| commits::demand(&it, last.serial));
    let began = now_ms();
    let pending = sessions()
        .filter(|it| !commits::wait(it, last.serial, session, began))
        .count();
    let mut changes = CHANGES.as_ref()?.lock();
    if changes.get(&key).is_some_and(|it| it.serial == serial) {
        let _ = changes.insert(
            key,
            LastChange {
                earlier: None,
                ..change
            },
        );
    }
    drop(changes);
    (pending > 0 || FileSession::of(last.node).is_none()).then_some(last.kind)
}

/// Lets `waiter` wait until the last hard writer of `object` has committed. A program without a log has
/// changed the file since, and a recovery cannot repeat changes on both sides of that one.
pub(super) fn commit_last(waiter: &FileSession, object: &ObjectName) {
    let last = CHANGES
        .as_ref()
        .and_then(|it| it.lock().get(&key_of(object, c"")));
    // A recovery neither polls nor waits for other clients.
    let writer = last.and_then(|it| FileSession::of(it.node));
    if let Some((last, writer)) = last.zip(writer).filter(|_| waiter.is_restored()) {
        commits::demand(&writer, last.serial);
        commits::wait(&writer, last.serial, waiter, now_ms());
    }
}

/// Stands in for the commit of a client. Leaves an error for that client's next commit.
pub(super) fn sync(object: &ObjectName) {
    let _ = without_recalls(|| vfs::commit_early(object, false));
}
