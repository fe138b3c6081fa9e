// SPDX-License-Identifier: GPL-2.0-only
//! Decides which processes are loaded on other nodes, because home lacks the memory for them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use mosix::nodes::Nodes;
use mosix::size;

use super::survey::Capacity;
use crate::manifest::{Manifest, Mapping, Process, Role};
use crate::restart::pages;

/// The memory that the restart itself needs at home, mostly for its buffers.
const OVERHEAD: u64 = 20 << 20;

/// The node of each process that is loaded elsewhere, by the id of the process.
pub(super) type Assignment = BTreeMap<u32, u16>;
/// An assignment, or else a description of what does not fit.
pub(super) type Fit = std::result::Result<Assignment, String>;

/// Adds the page tables to the size of some pages.
pub(super) fn with_tables(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 256)
}

/// Returns the reason why a process must be loaded at home, if there is one.
fn home_reason(process: &Process) -> Option<&'static str> {
    if process.mappings.iter().any(Mapping::may_write_file) {
        Some("has a writable shared mapping")
    } else if process.placement.node == 0 && process.placement.rules[0] == "1" {
        Some("is locked at home")
    } else {
        None
    }
}

/// Returns whether a process may be sent to `node`, which is not its home node.
pub(super) fn allows(process: &Process, node: u16) -> bool {
    let [lock, nodes, policy, filter] = &process.placement.rules;
    let is_listed = nodes.parse::<Nodes>().is_ok_and(|nodes| nodes.ids().any(|id| id == node));
    match process.placement.node {
        saved if saved == node => true,
        0 if lock == "1" => false,
        _ => filter != "1" || is_listed == (policy == "1"),
    }
}

/// Returns the bytes of the shared memory and the System V objects, which are created at home.
fn shared_size(manifest: &Manifest) -> u64 {
    let files = manifest.files.iter().filter(|file| file.role == Role::Memory);
    let objects = manifest.ipc.iter().flat_map(|object| object.contents());
    files.filter_map(|file| file.content.as_ref()).chain(objects).map(|it| it.length).sum()
}

/// Returns the bytes that a process adds to those of the processes `at_home`.
fn size_at_home(process: &Process, at_home: &HashSet<u32>) -> u64 {
    let is_fork = process.inherited.as_ref().is_some_and(|it| at_home.contains(&it.source));
    with_tables(if is_fork { process.memory.length } else { process.private_size() })
}

/// Assigns the processes, with `preferred` as the first choice of each. Home's swap space is the
/// last resort.
pub(super) fn assign(manifest: &Manifest, capacity: &Capacity, preferred: Option<u16>) -> Fit {
    let Capacity { home, swap, nodes } = capacity;
    let within = |home| assign_within(manifest, home, nodes.clone(), preferred);
    within(*home).or_else(|_| within(home + swap))
}

fn assign_within(
    manifest: &Manifest,
    home: u64,
    mut nodes: BTreeMap<u16, u64>,
    preferred: Option<u16>,
) -> Fit {
    let fixed = OVERHEAD + shared_size(manifest);
    let stored: u64 = manifest.processes.iter().map(|process| process.memory.length).sum();
    if fixed + with_tables(stored) <= home {
        return Ok(Assignment::new());
    }
    let (bound, mut movable): (Vec<_>, Vec<_>) =
        manifest.processes.iter().partition(|process| home_reason(process).is_some());
    let mut at_home: HashSet<u32> = bound.iter().map(|process| process.identity.id).collect();
    // The early pages of one process at a time pass through home.
    let transit = movable.iter().map(|process| pages::early_size(process)).max().unwrap_or(0);
    let sizes = bound.iter().map(|process| size_at_home(process, &at_home));
    let needed = sizes.fold(fixed + transit, u64::saturating_add);
    let mut left =
        home.checked_sub(needed).ok_or_else(|| home_shortage(manifest, &bound, needed, home))?;

    let mut assignment = Assignment::new();
    movable.sort_by_cached_key(|process| Reverse(process.private_size()));
    for process in movable {
        let (here, away) = (size_at_home(process, &at_home), with_tables(process.private_size()));
        let allowed = || nodes.iter().map(|it| (*it.0, *it.1)).filter(|it| allows(process, it.0));
        let fitting = |id: u16| allowed().any(|it| it.0 == id && away <= it.1).then_some(id);
        let roomiest = allowed().max_by_key(|(id, room)| (*room, Reverse(*id)));
        let saved = process.placement.node;
        // A process that ran at home stays there if it can.
        let node = match saved == 0 && here <= left {
            true => None,
            false => preferred
                .into_iter()
                .chain([saved])
                .chain(roomiest.map(|it| it.0))
                .find_map(fitting),
        };
        match node {
            Some(node) => {
                nodes.entry(node).and_modify(|room| *room -= away);
                assignment.insert(process.identity.id, node);
            }
            None if here <= left => {
                left -= here;
                at_home.insert(process.identity.id);
            }
            None => return Err(node_shortage(process, left, roomiest, !assignment.is_empty())),
        }
    }
    Ok(assignment)
}

fn home_shortage(manifest: &Manifest, bound: &[&Process], needed: u64, home: u64) -> String {
    let (needed, home, shared) = (size::format(needed), size::format(home), shared_size(manifest));
    let largest = bound.iter().max_by_key(|process| process.private_size());
    let cause = match largest.filter(|it| it.private_size() >= shared) {
        Some(it) => format!(", because {it} {}", home_reason(it).unwrap_or_default()),
        None if shared > 0 => format!(", because it has {} of shared memory", size::format(shared)),
        None => String::new(),
    };
    format!("the job needs {needed} of memory on its home node{cause}, and can get {home} there")
}

fn node_shortage(
    process: &Process,
    home: u64,
    roomiest: Option<(u16, u64)>,
    has_others: bool,
) -> String {
    let (needed, home) = (size::format(with_tables(process.private_size())), size::format(home));
    let elsewhere = match roomiest {
        Some((node, room)) => format!("at most {} elsewhere (node {node})", size::format(room)),
        None => "has no other node".into(),
    };
    let others = if has_others { " besides that of the job's other processes" } else { "" };
    format!(
        "{process} needs {needed} of memory{others}, but can get {home} at home, and {elsewhere}"
    )
}
