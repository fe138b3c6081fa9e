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
    files::folders::is_folder,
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
            Acquire,
            Atomic,
            Full,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
};

/// The user whom root of another node is taken for: nobody, as everywhere.
pub(super) const NOBODY: u32 = 65_534;

/// The rights of a node over the files of this one.
#[derive(Clone)]
pub(crate) struct ServedRights {
    /// The [`version`] of the policy from which the rights were derived.
    pub(super) version: u64,
    pub(super) read_only: bool,
    /// Its root is mapped to [`NOBODY`].
    pub(super) squash: bool,
    /// The exported folders, each after a comma. `None` exports the whole tree.
    folders: Option<Arc<KVVec<u8>>>,
}

impl ServedRights {
    /// Returns the folders to which the node is confined.
    pub(super) fn folders(&self) -> Option<&[u8]> {
        self.folders.as_deref().map(KVVec::as_slice)
    }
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
    version: 0,
    read_only: false,
    squash: true,
    folders: None,
};

/// The rights of this node over its own files.
pub(super) static OWN_RIGHTS: ServedRights = ServedRights {
    version: 0,
    read_only: false,
    squash: false,
    folders: None,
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

static VERSION: Atomic<u64> = Atomic::new(0);

/// Returns a number that changes before the leases are recalled for new rights.
pub(super) fn version() -> u64 {
    VERSION.load(Acquire)
}

/// Records that the rights of some node have changed.
pub(super) fn note_change() {
    VERSION.fetch_add(1, Full);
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
        return Some(OWN_RIGHTS.clone());
    }
    let policy = EXPORT.as_ref()?.policy.lock();
    let meant = policy.nodes.is_empty() || Mask::has(&policy.nodes, node);
    (meant && !policy.closed).then(|| policy.rights.clone())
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
    note_change();
    recall_all();
}

/// Parses a policy: `rw` or `ro`, `root_squash` or `no_root_squash`, and optional nodes and
/// folders, as in `ro 1,3-5 /srv`.
fn parse(text: &str) -> Result<(ServedRights, KVVec<u64>)> {
    let mut rights = DEFAULT;
    let mut words: Pin<KBox<[u64; WORDS]>> = KBox::pin([0; WORDS], GFP_KERNEL)?;
    let (mut used, mut folders) = (0, KVVec::new());
    let parts = text.split([',', ' ', '\t', '\n']);
    for part in parts.filter(|part| !part.is_empty()) {
        match part {
            "rw" => rights.read_only = false,
            "ro" => rights.read_only = true,
            "root_squash" => rights.squash = true,
            "no_root_squash" => rights.squash = false,
            folder if is_folder(folder.as_bytes()) => {
                folders.push(b',', GFP_KERNEL)?;
                folders.extend_from_slice(folder.as_bytes(), GFP_KERNEL)?;
            }
            nodes => used = used.max(mask::parse(nodes, &mut words).map_err(|_| EINVAL)?),
        }
    }
    if !folders.is_empty() {
        rights.folders = Some(Arc::new(folders, GFP_KERNEL)?);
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
    note_change();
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
    let folders = core::str::from_utf8(policy.rights.folders().unwrap_or_default());
    seq_print!(to, "{}\n", folders.unwrap_or_default());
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
        for (text, read_only, nodes) in [
            ("", false, &[][..]),
            ("rw,root_squash\n", false, &[]),
            ("ro", true, &[]),
            (" ro, 1-2, 4 ", true, &[0b1011]),
            ("1,ro", true, &[1]),
        ] {
            let (told, set) = parse(text)?;
            assert_eq!(told.read_only, read_only);
            assert!(told.squash && told.folders.is_none());
            assert_eq!(&set[..], nodes);
        }
        Ok(())
    }

    #[test]
    fn anything_else_is_refused() {
        for text in ["rx", "ro 0", "root", "2-1", "65536", "-1", "/srv/..", "srv"] {
            assert!(parse(text).is_err());
        }
    }
}
