// SPDX-License-Identifier: GPL-2.0-only

//! The comparison of user names, which keeps a UID from opening the files of another person.
//!
//! A client announces its users in each session before any other request, and again after a change.
//! A session without an announcement has no access. Unless each of the two nodes trusts the UIDs of
//! the other, the server grants access only if it has both tables and they do not conflict.

use super::server::session::recall_all;
use crate::{
    balance::{
        mask::{
            self,
            NodeList,
            WORDS, //
        },
        rules::Mask, //
    },
    files::user_table::{
        UserConflict,
        UserTable, //
    },
    wire::{
        file_ops::flag,
        id::NodeId, //
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
};

/// The users of one node, as it presents them to one other node.
#[derive(Default)]
pub(super) struct UserClaim {
    /// Increases with each change on that node. Zero until the node has announced its users.
    pub(super) version: u64,
    /// The node does not trust the UIDs of the other node.
    is_strict: bool,
    /// A valid [`UserTable`], if the node has one.
    table: Option<Arc<KVVec<u8>>>,
}

/// The result of comparing the users of two nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UserVerdict<'a> {
    /// The nodes may share files.
    Accepted,
    /// A node has no table.
    Unknown,
    Conflict(UserConflict<'a>),
}

fn copy_table(text: &[u8]) -> Result<Arc<KVVec<u8>>> {
    UserTable::new(text).ok_or(EINVAL)?;
    let mut copy = KVVec::new();
    copy.extend_from_slice(text, GFP_KERNEL)?;
    Ok(Arc::new(copy, GFP_KERNEL)?)
}

impl UserClaim {
    /// Validates the claim of another node.
    pub(super) fn decode(version: u64, flags: u32, table: &[u8]) -> Result<Self> {
        let has_table = flags & flag::USERS_TABLE != 0;
        Ok(Self {
            version,
            is_strict: flags & flag::USERS_STRICT != 0,
            table: has_table.then(|| copy_table(table)).transpose()?,
        })
    }

    /// Returns the flags and the data that represent the claim on the wire.
    pub(super) fn encode(&self) -> (u32, &[u8]) {
        let flags = (u32::from(self.is_strict) * flag::USERS_STRICT)
            | (u32::from(self.table.is_some()) * flag::USERS_TABLE);
        let table = self.table.as_deref();
        (flags, table.map_or(&[][..], |table| table.as_slice()))
    }

    fn table(&self) -> Option<UserTable<'_>> {
        UserTable::new(self.table.as_deref()?)
    }

    /// Compares this node's claim with the claim of the node for which it was made.
    pub(super) fn compare<'a>(&'a self, other: &'a Self) -> UserVerdict<'a> {
        if !self.is_strict && !other.is_strict {
            return UserVerdict::Accepted;
        }
        let Some((own, other)) = self.table().zip(other.table()) else {
            return UserVerdict::Unknown;
        };
        own.conflict(other)
            .map_or(UserVerdict::Accepted, UserVerdict::Conflict)
    }
}

#[derive(Default)]
struct UserPolicy {
    table: Option<Arc<KVVec<u8>>>,
    /// The nodes whose UIDs apply here whatever their names. `None` stands for all nodes.
    trusted: Option<KVVec<u64>>,
}

static POLICY: SetOnce<Pin<KBox<Mutex<UserPolicy>>>> = SetOnce::new();

/// Increases with each change of [`POLICY`]. Written under its lock.
static VERSION: Atomic<u64> = Atomic::new(1);

pub(super) fn start() -> Result {
    POLICY.populate(KBox::pin_init(
        new_mutex!(UserPolicy::default(), "users::POLICY"),
        GFP_KERNEL,
    )?);
    Ok(())
}

fn policy() -> Result<&'static Mutex<UserPolicy>> {
    Ok(POLICY.as_ref().ok_or(ENODEV)?)
}

/// Returns the current [`UserClaim::version`] of this node.
pub(super) fn version() -> u64 {
    VERSION.load(Relaxed)
}

/// Returns this node's claim towards `node`.
pub(super) fn claim(node: NodeId) -> Result<UserClaim> {
    let policy = policy()?.lock();
    let trusted = policy.trusted.as_ref();
    Ok(UserClaim {
        version: version(),
        is_strict: trusted.is_some_and(|nodes| !Mask::has(nodes, node)),
        table: policy.table.clone(),
    })
}

/// Applies `update`, which returns whether it has changed the policy.
fn change(update: impl FnOnce(&mut UserPolicy) -> bool) -> Result {
    let mut policy = policy()?.lock();
    if update(&mut policy) {
        VERSION.add(1, Relaxed);
        drop(policy);
        recall_all();
    }
    Ok(())
}

/// Replaces the table of this node. The word `unknown` removes it.
pub(crate) fn write_table(text: &[u8]) -> Result {
    let is_known = text.trim_ascii() != b"unknown";
    let new = is_known.then(|| copy_table(text)).transpose()?;
    change(|policy| {
        let old = core::mem::replace(&mut policy.table, new);
        old.as_deref().map(KVVec::as_slice) != is_known.then_some(text)
    })
}

/// Shows the table of this node.
pub(crate) fn show_table(to: &SeqFile) -> Result {
    let table = policy()?.lock().table.clone();
    let table = table.as_deref().and_then(|table| UserTable::new(table));
    seq_print!(to, "{}", table.map_or("unknown\n", UserTable::text));
    Ok(())
}

/// Replaces the trusted nodes: `all`, `none`, or a list such as `1,3-5`.
pub(crate) fn write_trusted(text: &[u8]) -> Result {
    let new = match core::str::from_utf8(text).map_err(|_| EINVAL)?.trim() {
        "all" => None,
        "none" => Some(KVVec::new()),
        list => {
            let mut words: Pin<KBox<[u64; WORDS]>> = KBox::pin([0; WORDS], GFP_KERNEL)?;
            let used = mask::parse(list, &mut words).map_err(|_| EINVAL)?;
            let mut nodes = KVVec::new();
            nodes.extend_from_slice(words.get(..used).ok_or(EINVAL)?, GFP_KERNEL)?;
            Some(nodes)
        }
    };
    change(|policy| {
        let old = core::mem::replace(&mut policy.trusted, new);
        old.as_deref() != policy.trusted.as_deref()
    })
}

/// Shows the trusted nodes.
pub(crate) fn show_trusted(to: &SeqFile) -> Result {
    let policy = policy()?.lock();
    match policy.trusted.as_deref() {
        None => seq_print!(to, "all\n"),
        Some([]) => seq_print!(to, "none\n"),
        Some(nodes) => seq_print!(to, "{}\n", NodeList(nodes)),
    }
    Ok(())
}

/// The users of a client, as its server knows them.
#[derive(Default)]
pub(super) struct ClientUsers {
    claim: UserClaim,
    /// The last verdict, and the version of this node for which it holds.
    cached: Option<(u64, bool)>,
}

impl ClientUsers {
    /// Stores an announcement, unless a later one has overtaken it. Returns whether it was stored.
    pub(super) fn update(&mut self, claim: UserClaim) -> bool {
        let is_newer = claim.version > self.claim.version;
        if is_newer {
            (self.claim, self.cached) = (claim, None);
        }
        is_newer
    }

    /// Returns whether the client `node` may use the files of this node.
    pub(super) fn are_accepted(&mut self, node: NodeId) -> bool {
        if self.claim.version == 0 {
            return false;
        }
        if let Some((_, is_accepted)) = self.cached.filter(|cached| cached.0 == version()) {
            return is_accepted;
        }
        claim(node).is_ok_and(|own| {
            let is_accepted = own.compare(&self.claim) == UserVerdict::Accepted;
            self.cached = Some((own.version, is_accepted));
            is_accepted
        })
    }
}
