// SPDX-License-Identifier: GPL-2.0-only
//! Creates the processes of a job, frozen, with their ids, sessions and groups.
//!
//! A process that shares memory with another one at home is a fork of that, which is loaded first.

use std::collections::HashMap;

use super::process::Loader;
use super::sockets;
use crate::error::{Context, Result, refuse};
use crate::image::{Arg, Image, call, words};
use crate::manifest::{Identity, Parent, Process};
use pure::wire::checkpoint::{ForkLeader, ForkRequest};

/// The size of a `siginfo_t`.
const INFO_SIZE: usize = 128;

/// Makes `id`, or the next free one after it, the id of the next task in this namespace.
pub(super) fn set_next_id(id: u32) -> Result<()> {
    let path = "/proc/sys/kernel/ns_last_pid";
    std::fs::write(path, (id - 1).to_string()).about(format_args!("choosing the process id {id}"))
}

/// Continues the ids at a random place. The jobs that one lost node has hit have similar ids, and their
/// new processes would otherwise meet in names such as `tmp.$$`.
pub(super) fn scatter_next_id() -> Result<()> {
    let text = std::fs::read_to_string("/proc/sys/kernel/pid_max")?;
    let eighth = crate::proc::number::<u32>(Some(text.trim()), "pid_max")? / 8;
    let random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ());
    set_next_id(eighth + random as u32 % (6 * eighth))
}

/// Has `creator` create a child or a sibling, which exits at once if it has a `status`.
fn fork(creator: &Image, identity: &Identity, is_sibling: bool, status: Option<u16>) -> Result<()> {
    let Identity { id, exit_signal, .. } = *identity;
    if identity.adoptive_session().is_some() && !is_sibling {
        // Init adopts the child of a process that `creator`, the leader of the session, has created.
        let child = Identity { parent: Parent::Caller, ..*identity };
        return super::proxy::with_proxy(creator, id + 1, |proxy| {
            fork(proxy, &child, false, status)
        });
    }
    set_next_id(id)?;
    let is_sibling = (is_sibling || identity.parent == Parent::Init).into();
    let request = ForkRequest { exit_signal, is_sibling, status: status.map_or(-1, i32::from) };
    let created = match status.filter(|_| identity.session == id) {
        Some(status) => fork_leader(creator, &ForkLeader { exit_signal, status: status.into() }),
        None => creator.fork(&request),
    };
    if created.about(format_args!("creating process {id}"))? != u64::from(id) {
        refuse!("the process id {id} exceeds kernel.pid_max");
    }
    Ok(())
}

/// Has `parent` create a zombie that leads a session, and returns its id.
fn fork_leader(parent: &Image, request: &ForkLeader) -> Result<u64> {
    parent.send(request)?;
    Ok(parent.recv_result(0)?.0)
}

/// The live processes so far.
struct Tree<'a, 'b> {
    caller: &'a Image,
    loader: &'a mut Loader<'b>,
    created: HashMap<u32, (Image, &'b Process)>,
}

impl<'b> Tree<'_, 'b> {
    /// Returns the process `id`, or the caller for `None`.
    fn image(&self, id: Option<u32>) -> &Image {
        id.map_or(self.caller, |id| &self.created[&id].0)
    }

    fn add(&mut self, process: &'b Process) -> Result<()> {
        let (identity, parent) = (&process.identity, parent_of(&process.identity));
        let is_fork = self.loader.placement.is_fork(process);
        let source = process.inherited.as_ref().filter(|_| is_fork).map(|it| it.source);
        if let Some((image, source)) = source.map(|id| &self.created[&id]) {
            self.loader.load_memory(image, source).about(source)?;
        }
        let creator = source.or(parent);
        fork(self.image(creator), identity, creator != parent, None)?;
        let image = Image::open(identity.id)?;
        image.freeze(|| Ok(()))?;
        sockets::replace_proxy(&image, &self.loader.checkpoint.manifest, self.loader.descriptions)?;
        self.created.insert(identity.id, (image, process));
        Ok(())
    }
}

/// Returns the images of the live processes, in the order of the manifest. `caller` is the helper
/// from which they inherit their descriptors.
pub(super) fn create(caller: &Image, loader: &mut Loader<'_>) -> Result<Vec<Image>> {
    let manifest = &loader.checkpoint.manifest;
    let mut children: HashMap<Option<u32>, Vec<&Process>> = HashMap::new();
    for process in &manifest.processes {
        children.entry(parent_of(&process.identity)).or_default().push(process);
    }
    let mut tree = Tree { caller, loader, created: HashMap::new() };
    let identities = manifest.processes.iter().map(|process| Some(&process.identity));
    for own in [None].into_iter().chain(identities) {
        let id = own.map(|it| it.id);
        // Some children were born before their parent began its session.
        let all = children.remove(&id).unwrap_or_default().into_iter();
        let (later, earlier): (Vec<_>, Vec<_>) =
            all.partition(|child| Some(child.identity.session) == id);
        earlier.into_iter().try_for_each(|child| tree.add(child))?;
        if own.is_some_and(|it| it.session == it.id) {
            call!(tree.image(id), SYS_setsid)?;
        }
        later.into_iter().try_for_each(|child| tree.add(child))?;
    }

    for zombie in &manifest.zombies {
        let (identity, parent) = (&zombie.identity, tree.image(parent_of(&zombie.identity)));
        fork(parent, identity, false, Some(zombie.status))?;
        let exited = libc::WEXITED | libc::WNOWAIT | libc::__WALL;
        call!(parent, SYS_waitid, libc::P_PID, identity.id, Arg::Room(INFO_SIZE), exited)?;
        // The parent's saved signals include this one, unless the parent has handled it.
        let signal = words(&[1 << (identity.exit_signal.wrapping_sub(1) % 64)]);
        let _ = call!(parent, SYS_rt_sigtimedwait, Arg::Data(&signal), 0, Arg::Room(16), 8);
        if identity.group == identity.id && identity.session != identity.id {
            call!(parent, SYS_setpgid, identity.id, identity.id)?;
        }
    }
    let mut members: Vec<_> = manifest.processes.iter().map(|process| &process.identity).collect();
    members.retain(|it| it.group != 0 && it.session != it.id);
    members.sort_by_key(|it| it.group != it.id);
    for Identity { id, group, .. } in members {
        call!(tree.image(Some(*id)), SYS_setpgid, 0, *group)
            .about(format_args!("the group of process {id}"))?;
    }
    for it in manifest.zombies.iter().map(|zombie| &zombie.identity) {
        if ![0, it.id].contains(&it.group) {
            call!(tree.image(parent_of(it)), SYS_setpgid, it.id, it.group)
                .about(format_args!("the group of process {}", it.id))?;
        }
    }
    Ok(manifest
        .processes
        .iter()
        .filter_map(|process| Some(tree.created.remove(&process.identity.id)?.0))
        .collect())
}

fn parent_of(identity: &Identity) -> Option<u32> {
    match identity.parent {
        Parent::Process(id) => Some(id),
        Parent::Caller | Parent::Init => identity.adoptive_session(),
    }
}
