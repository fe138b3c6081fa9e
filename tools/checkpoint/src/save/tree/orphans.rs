// SPDX-License-Identifier: GPL-2.0-only
//! Finds the processes of a job whose parents have exited.

use std::collections::{HashMap, HashSet};

use crate::proc::{self, Stat};

/// The relations of a process, by the ids in `/proc`.
#[derive(Clone, Copy)]
struct Relations {
    parent: u32,
    group: u32,
    session: u32,
}

fn relations(pid: u32) -> Option<Relations> {
    let stat = Stat::read(pid).ok()?;
    let [parent, group, session] = [4, 5, 6].map(|index| stat.field(index).ok());
    Some(Relations { parent: parent?, group: group?, session: session? })
}

/// Returns the orphans in the groups and sessions of the job's own. `started` are the commands that
/// the caller has started, and `known` are all processes of the job so far.
pub(super) fn in_own_groups(started: &[u32], known: &HashSet<u32>) -> Vec<u32> {
    let Some(root) = started.iter().find_map(|pid| relations(*pid)) else { return Vec::new() };
    let caller = relations(root.parent).filter(|it| it.session == root.session);
    // A shell gives each pipeline a group, which outlasts its first command.
    let is_pipeline =
        caller.is_some_and(|it| it.group != root.group) && relations(root.group).is_none();
    let (mut groups, mut sessions) = (HashSet::new(), HashSet::new());
    for Relations { group, session, .. } in known.iter().filter_map(|pid| relations(*pid)) {
        groups.extend(
            (group != root.group || known.contains(&group) || is_pipeline).then_some(group),
        );
        sessions.extend((session != root.session || known.contains(&session)).then_some(session));
    }
    if groups.is_empty() && sessions.is_empty() {
        return Vec::new();
    }
    let pids = proc::numbered("/proc").unwrap_or_default().into_iter();
    let others: HashMap<u32, Relations> = pids
        .filter(|pid| !known.contains(pid))
        .filter_map(|pid| Some((pid, relations(pid)?)))
        .filter(|(_, it)| groups.contains(&it.group) || sessions.contains(&it.session))
        .collect();
    // The caller's other commands have a parent, although they may share the group.
    let has_parent = |it: &Relations| {
        known.contains(&it.parent)
            || others.contains_key(&it.parent)
            || (it.parent == root.parent && caller.is_some_and(|own| own.session == it.session))
    };
    let mut orphans: Vec<u32> =
        others.iter().filter(|it| !has_parent(it.1)).map(|it| *it.0).collect();
    orphans.sort_unstable();
    orphans
}

/// Returns the orphans that join the job next. One waits while its session leader may yet join.
pub(super) fn leaders_first(orphans: Vec<u32>, known: &HashSet<u32>) -> Vec<u32> {
    let sessions: HashSet<u32> =
        known.iter().filter_map(|pid| Some(relations(*pid)?.session)).collect();
    let is_ready = |pid: &u32| {
        relations(*pid).is_none_or(|it| it.session == *pid || sessions.contains(&it.session))
    };
    let (ready, waiting): (Vec<_>, Vec<_>) =
        orphans.into_iter().filter(|pid| !known.contains(pid)).partition(is_ready);
    if ready.is_empty() { waiting } else { ready }
}
