// SPDX-License-Identifier: GPL-2.0-only

//! The rights of other nodes over files of this one, which the administrator sets (`/proc/hpc/admin/export`).

use crate::{
    balance::{
        mask::{
            self,
            NodeList,
            WORDS, //
        },
        rules::Mask, //
    },
    omfs::server::session::recall_all,
    wire::id::NodeId, //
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
        Mutex,
        SetOnce, //
    },
};

/// The user whom root of another node is taken for: nobody, as everywhere.
pub(super) const NOBODY: u32 = 65_534;

/// The rights of a node over the files of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServedRights {
    pub(super) read_only: bool,
    /// Its root is mapped to [`NOBODY`].
    pub(super) squash: bool,
}

/// The policy of this node.
struct ExportPolicy {
    /// No node sees anything (`nomfs`).
    closed: bool,
    rights: ServedRights,
    /// The nodes that it is for; none is all of them.
    nodes: KVVec<u64>,
}

/// See the module. Held for moments.
#[pin_data]
struct Export {
    #[pin]
    policy: Mutex<ExportPolicy>,
}

static EXPORT: SetOnce<Pin<KBox<Export>>> = SetOnce::new();

/// The policy of a node that was told none.
const DEFAULT: ServedRights = ServedRights {
    read_only: false,
    squash: true,
};

/// Makes ready.
pub(super) fn start() -> Result {
    let policy = ExportPolicy {
        closed: false,
        rights: DEFAULT,
        nodes: KVVec::new(),
    };
    let export = KBox::pin_init(
        pin_init!(Export { policy <- new_mutex!(policy, "Export::policy") }),
        GFP_KERNEL,
    )?;
    EXPORT.populate(export);
    Ok(())
}

/// Operations of nodes that see nothing here.
static CLOSED: Atomic<u64> = Atomic::new(0);

/// Object names that failed authentication.
static FORGED: Atomic<u64> = Atomic::new(0);

pub(super) fn count_closed() {
    CLOSED.add(1, Relaxed);
}

pub(super) fn count_forged() {
    FORGED.add(1, Relaxed);
}

/// Whether root of a node is root here.
pub(super) fn trusts(node: NodeId, own: Option<NodeId>) -> bool {
    rights(node, own).is_some_and(|rights| !rights.squash)
}

/// Returns the rights of a node, if it has any. This node has all rights.
pub(super) fn rights(node: NodeId, own: Option<NodeId>) -> Option<ServedRights> {
    if own == Some(node) {
        return Some(ServedRights {
            read_only: false,
            squash: false,
        });
    }
    let policy = EXPORT.as_ref()?.policy.lock();
    let meant = policy.nodes.is_empty() || Mask::has(&policy.nodes, node);
    (meant && !policy.closed).then_some(policy.rights)
}

/// Whether files are closed to all other nodes.
pub(crate) fn is_closed() -> bool {
    EXPORT
        .as_ref()
        .is_some_and(|export| export.policy.lock().closed)
}

/// Closes files to all other nodes, or opens them.
pub(crate) fn close(closed: bool) {
    if let Some(export) = EXPORT.as_ref() {
        export.policy.lock().closed = closed;
    }
    recall_all();
}

/// Reads a policy: `rw` or `ro`, `root_squash` or `no_root_squash`, and nodes if it is not for all, as in `ro 1,3-5`.
fn parse(text: &str) -> Result<(ServedRights, KVVec<u64>)> {
    let mut rights = DEFAULT;
    let mut words: Pin<KBox<[u64; WORDS]>> = KBox::pin([0; WORDS], GFP_KERNEL)?;
    let mut used = 0;
    let parts = text.split([',', ' ', '\t', '\n']);
    for part in parts.filter(|part| !part.is_empty()) {
        match part {
            "rw" => rights.read_only = false,
            "ro" => rights.read_only = true,
            "root_squash" => rights.squash = true,
            "no_root_squash" => rights.squash = false,
            nodes => used = used.max(mask::parse(nodes, &mut words).map_err(|_| EINVAL)?),
        }
    }
    let mut nodes = KVVec::new();
    nodes.extend_from_slice(words.get(..used).ok_or(EINVAL)?, GFP_KERNEL)?;
    Ok((rights, nodes))
}

/// Takes a policy that the administrator wrote.
pub(crate) fn write(text: &[u8]) -> Result {
    let (rights, nodes) = parse(core::str::from_utf8(text).map_err(|_| EINVAL)?)?;
    let mut policy = EXPORT.as_ref().ok_or(ENODEV)?.policy.lock();
    policy.rights = rights;
    let old = core::mem::replace(&mut policy.nodes, nodes);
    drop(policy);
    drop(old);
    recall_all();
    Ok(())
}

/// Shows the policy.
pub(crate) fn show(to: &SeqFile) -> Result {
    let policy = EXPORT.as_ref().ok_or(ENODEV)?.policy.lock();
    let mode = if policy.rights.read_only { "ro" } else { "rw" };
    let no = if policy.rights.squash { "" } else { "no_" };
    seq_print!(to, "{mode},{no}root_squash");
    if !policy.nodes.is_empty() {
        seq_print!(to, ",{}", NodeList(&policy.nodes));
    }
    seq_print!(to, "\n");
    Ok(())
}

/// Shows how often another node was refused, by reason.
pub(crate) fn show_refused(to: &SeqFile) -> Result {
    seq_print!(to, "forged {}\n", FORGED.load(Relaxed));
    seq_print!(to, "closed {}\n", CLOSED.load(Relaxed));
    Ok(())
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_export)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_words_in_any_order() -> Result {
        let ro = ServedRights {
            read_only: true,
            squash: true,
        };
        for (text, rights, nodes) in [
            ("", DEFAULT, &[][..]),
            ("rw,root_squash\n", DEFAULT, &[]),
            ("ro", ro, &[]),
            (" ro, 1-2, 4 ", ro, &[0b1011]),
            ("1,ro", ro, &[1]),
        ] {
            let (told, set) = parse(text)?;
            assert_eq!(told, rights);
            assert_eq!(&set[..], nodes);
        }
        Ok(())
    }

    #[test]
    fn anything_else_is_refused() {
        for text in ["rx", "ro 0", "root", "2-1", "65536", "-1"] {
            assert!(parse(text).is_err());
        }
    }
}
