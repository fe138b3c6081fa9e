// SPDX-License-Identifier: GPL-2.0-only
//! Saved Landlock domains and seccomp filters. Numbers have their meaning in the Linux ABI.
//!
//! Layers and filters each form a tree. A thread refers to its newest one, and has all ancestors of
//! that too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Bytes, Manifest, Name};
use crate::error::{Error, Result};
use pure::wire::checkpoint::MAX_LAYERS;

/// The size of a `struct sock_filter`, and the maximum number of them in a filter.
const INSTRUCTION: usize = 8;
const MAX_INSTRUCTIONS: usize = 4096;
/// The maximum number of filters of a thread, which follows from the kernel's limit on their size.
const MAX_FILTERS: usize = 32768 / 5 + 1;

/// The sandboxes of a job.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Sandboxes {
    /// The boot of the home node, during which [`Inode`] identifies a file.
    pub boot: String,
    /// The Landlock layers, parents first.
    pub layers: Vec<Nested<Layer>>,
    /// The seccomp filters, parents first.
    pub filters: Vec<Nested<Filter>>,
    /// The Landlock state of the open file descriptions that have any, by their indices.
    pub opens: BTreeMap<usize, OpenSandbox>,
}

/// A node in the tree of layers or of filters.
#[derive(Serialize, Deserialize, Debug)]
pub struct Nested<T> {
    /// The index of the node on top of which this one was added.
    pub parent: Option<usize>,
    /// The layer or the filter.
    pub own: T,
}

/// Iterates over the index `newest` and those of its ancestors.
pub(crate) fn lineage<T>(tree: &[Nested<T>], newest: Option<usize>) -> impl Iterator<Item = usize> {
    std::iter::successors(newest, |index| tree[*index].parent)
}

/// A Landlock layer.
#[derive(Serialize, Deserialize, Default, Debug, PartialEq, Eq)]
pub struct Layer {
    /// The fields of `struct landlock_ruleset_attr`.
    pub ruleset: [u64; 6],
    /// The flags of `landlock_restrict_self()`.
    pub flags: u32,
    /// The rules in ascending order.
    pub rules: Vec<Rule>,
}

/// A Landlock rule.
#[derive(Serialize, Deserialize, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// The object to which it applies.
    pub target: Target,
    /// The rights that it grants.
    pub access: u64,
    /// The flags of `landlock_add_rule()`.
    pub flags: u32,
}

/// The object of a Landlock rule.
#[derive(Serialize, Deserialize, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// A network port.
    Port(u16),
    /// A file, or a directory with everything beneath it.
    File {
        /// Its path, without symbolic links.
        path: Name,
        /// Its type: the `S_IFMT` bits of its mode.
        kind: u32,
        /// Its identity, unless it is in `/proc`.
        inode: Option<Inode>,
    },
}

/// The identity of a file during one boot.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Inode {
    /// The device, as `stat()` reports it.
    pub device: u64,
    /// The inode number.
    pub number: u64,
    /// The time of its creation in nanoseconds, or 0 if the file system does not record it.
    pub born: i64,
}

/// A seccomp filter.
#[derive(Serialize, Deserialize, Debug, PartialEq, Eq)]
pub struct Filter {
    /// The instructions, each a `struct sock_filter`.
    pub program: Bytes,
    /// Whether it has `SECCOMP_FILTER_FLAG_LOG`.
    pub logs: bool,
}

impl Filter {
    /// Returns the number of instructions.
    pub(crate) fn length(&self) -> usize {
        self.program.0.len() / INSTRUCTION
    }
}

/// The sandbox of a thread.
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadSandbox {
    /// The index of its newest Landlock layer.
    pub layer: Option<usize>,
    /// The index of its newest seccomp filter.
    pub filter: Option<usize>,
    /// Whether it has `PR_SET_NO_NEW_PRIVS`, although not all threads of its process have.
    pub no_new_privs: bool,
    /// The number of its last layers that it has got since its last `execve()`, for the audit log.
    pub own_layers: u32,
    /// Whether it has `LANDLOCK_RESTRICT_SELF_LOG_SUBDOMAINS_OFF`.
    pub mutes_subdomains: bool,
}

impl ThreadSandbox {
    /// Returns whether nothing restricts the thread.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The state that Landlock fixes when a file is opened or a socket is created.
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenSandbox {
    /// The index of the newest layer of the thread that has created a Unix socket.
    pub layer: Option<usize>,
    /// The `LANDLOCK_ACCESS_FS_…` rights that a file lacks.
    pub denied: u64,
}

/// Returns whether each node follows its parent, and has fewer than `limit` ancestors.
fn is_tree<T>(tree: &[Nested<T>], limit: usize) -> bool {
    let mut depths: Vec<usize> = Vec::new();
    tree.iter().all(|node| {
        let above = node.parent.map_or(Some(0), |parent| depths.get(parent).copied());
        depths.extend(above.map(|above| above + 1));
        above.is_some_and(|above| above < limit)
    })
}

impl Manifest {
    /// Iterates over the sandboxes of all threads.
    pub(crate) fn thread_sandboxes(&self) -> impl Iterator<Item = &ThreadSandbox> {
        self.processes.iter().flat_map(|process| &process.threads).map(|thread| &thread.sandbox)
    }

    /// Fails unless all indices of the sandboxes are in range.
    pub(super) fn validate_sandboxes(&self) -> Result<()> {
        let Sandboxes { layers, filters, opens, .. } = &self.sandboxes;
        let of_threads = self.thread_sandboxes().filter_map(|it| it.layer);
        let mut used_layers = of_threads.chain(opens.values().filter_map(|it| it.layer));
        let is_program = |Nested { own, .. }: &Nested<Filter>| {
            own.program.0.len() % INSTRUCTION == 0 && (1..=MAX_INSTRUCTIONS).contains(&own.length())
        };
        let is_valid = is_tree(layers, MAX_LAYERS)
            && is_tree(filters, MAX_FILTERS)
            && filters.iter().all(is_program)
            && used_layers.all(|index| index < layers.len())
            && self.thread_sandboxes().filter_map(|it| it.filter).all(|it| it < filters.len());
        is_valid.then_some(()).ok_or_else(|| Error::damaged("sandbox"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(parents: &[Option<usize>]) -> Vec<Nested<()>> {
        parents.iter().map(|&parent| Nested { parent, own: () }).collect()
    }

    #[test]
    fn a_tree_has_no_cycle_and_a_bounded_depth() {
        let good = tree(&[None, Some(0), None, Some(1)]);
        assert!(is_tree(&good, 3) && !is_tree(&good, 2));
        assert_eq!(lineage(&good, Some(3)).collect::<Vec<_>>(), [3, 1, 0]);
        assert!(!is_tree(&tree(&[Some(0)]), 3));
        assert!(!is_tree(&tree(&[Some(1), None]), 3));
    }
}
