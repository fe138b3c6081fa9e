// SPDX-License-Identifier: GPL-2.0-only

//! Keeps a file or a name in the log of one hard client at a time.
//!
//! Clients recover independently, so they cannot repeat changes that depend on each other. Before a
//! client changes what another has just changed, the server therefore has that one commit its log.

use super::{
    leases,
    recent::RecentMap,
    session::{
        self,
        FileSession, //
    },
};
use crate::{
    grants,
    link::{
        Deadline,
        Wait, //
    },
    names::KeyedHash,
    omfs::{
        monitor::Monitor,
        POLL_WAIT_MS, //
    },
    sys::machine::now_ms,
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
    new_mutex, new_spinlock,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The longest wait for another client's commit.
const WAIT_MS: u32 = 5_000;

/// A client that has not polled for this long would not get the demand.
const SILENT_MS: u64 = POLL_WAIT_MS as u64 + 1_000;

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
    claim(session, request, &request.at, c"", kind);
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
    let pending = session::all()
        .filter(|it| is_writer(it) && !await_commit(it, last.serial))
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

/// Returns whether the client of `session` has committed its changes up to `serial`.
fn await_commit(session: &FileSession, serial: u64) -> bool {
    let state = &session.commits.state;
    let is_polling = session.is_hard() && now_ms() < leases::heard_at(session.holder) + SILENT_MS;
    let is_answered = |it: &mut CommitProgress| it.answered > serial;
    if is_polling && serial > session.holder && !is_answered(&mut state.lock()) {
        let ticket = grants::next_id();
        state.update(|it| it.demanded = it.demanded.max(ticket));
        grants::wake_waiters();
        if state
            .wait_until(Wait::Killable, Deadline::ms(WAIT_MS), is_answered)
            .is_err()
        {
            session.commits.answer(ticket, false);
        }
    }
    // The commits of a session do not cover the changes of an earlier one.
    serial > session.holder && state.lock().committed > serial
}

/// Tickets on the scale of [`LastChange::serial`].
#[derive(Default)]
struct CommitProgress {
    demanded: u64,
    sent: u64,
    /// The last commit that has ended, failed or timed out.
    answered: u64,
    committed: u64,
}

/// The commits that the server demands of one client.
#[pin_data]
pub(super) struct CommitDemands {
    #[pin]
    state: Monitor<CommitProgress>,
}

impl CommitDemands {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            state <- Monitor::new(new_spinlock!(CommitProgress::default(), "CommitDemands::state")),
        })
    }

    /// Returns whether a poll has a demand to bring.
    pub(super) fn is_due(&self) -> bool {
        let state = self.state.lock();
        state.demanded > state.sent
    }

    /// Returns the ticket of a new demand, or zero.
    pub(super) fn take(&self) -> u64 {
        let mut state = self.state.lock();
        let demanded = state.demanded;
        demanded * u64::from(core::mem::replace(&mut state.sent, demanded) < demanded)
    }

    /// Ends the waits for `ticket`. One that this session has not issued is ignored.
    pub(super) fn answer(&self, ticket: u64, is_committed: bool) {
        self.state.update(|it| {
            if ticket <= it.demanded {
                it.answered = it.answered.max(ticket);
                it.committed = it.committed.max(ticket * u64::from(is_committed));
            }
        });
    }
}
