// SPDX-License-Identifier: GPL-2.0-only
//! Creates the processes of a job, empty and frozen, with their ids, sessions and groups.

use std::collections::HashMap;

use crate::error::{Context, Result, refuse};
use crate::image::{Arg, Image, call, words};
use crate::manifest::{Identity, Manifest, Parent};
use crate::wire::checkpoint::ForkRequest;

/// The size of a `siginfo_t`.
const INFO_SIZE: usize = 128;

/// Makes `id`, or the next free one after it, the id of the next task in this namespace.
pub(super) fn set_next_id(id: u32) -> Result<()> {
    let path = "/proc/sys/kernel/ns_last_pid";
    std::fs::write(path, (id - 1).to_string()).about(format_args!("choosing the process id {id}"))
}

/// Has `parent` create a process, which exits at once if it has a `status`.
fn fork(parent: &Image, identity: &Identity, status: Option<u16>) -> Result<()> {
    let Identity { id, exit_signal, .. } = *identity;
    if identity.adoptive_session().is_some() {
        // Init adopts the child of a process that `parent`, the leader of the session, has created.
        let child = Identity { parent: Parent::Caller, ..*identity };
        return super::proxy::with_proxy(parent, id + 1, |proxy| fork(proxy, &child, status));
    }
    set_next_id(id)?;
    let is_sibling = (identity.parent == Parent::Init).into();
    let request = ForkRequest { exit_signal, is_sibling, status: status.map_or(-1, i32::from) };
    if parent.fork(&request).about(format_args!("creating process {id}"))? != u64::from(id) {
        refuse!("the process id {id} exceeds kernel.pid_max");
    }
    Ok(())
}

/// Returns the images of the live processes, in the order of the manifest. `caller` is the helper
/// from which they inherit their descriptors.
pub(super) fn create(caller: &Image, manifest: &Manifest) -> Result<Vec<Image>> {
    let mut children: HashMap<Option<u32>, Vec<&Identity>> = HashMap::new();
    for identity in manifest.processes.iter().map(|process| &process.identity) {
        children.entry(parent_of(identity)).or_default().push(identity);
    }
    let mut images: HashMap<u32, Image> = HashMap::new();
    let identities = manifest.processes.iter().map(|process| Some(&process.identity));
    for own in [None].into_iter().chain(identities) {
        let id = own.map(|it| it.id);
        let image = id.map_or(caller, |id| &images[&id]);
        // Some children were born before their parent began its session.
        let is_leader = own.is_some_and(|it| it.session == it.id);
        let all = children.remove(&id).unwrap_or_default().into_iter();
        let (later, earlier): (Vec<_>, Vec<_>) = all.partition(|child| Some(child.session) == id);
        earlier.iter().try_for_each(|child| fork(image, child, None))?;
        if is_leader {
            call!(image, SYS_setsid)?;
        }
        later.iter().try_for_each(|child| fork(image, child, None))?;
        for child in earlier.into_iter().chain(later) {
            let image = Image::open(child.id)?;
            image.freeze(|| Ok(()))?;
            images.insert(child.id, image);
        }
    }

    for zombie in &manifest.zombies {
        let (identity, parent) =
            (&zombie.identity, parent_of(&zombie.identity).map_or(caller, |id| &images[&id]));
        fork(parent, identity, Some(zombie.status))?;
        let exited = libc::WEXITED | libc::WNOWAIT | libc::__WALL;
        call!(parent, SYS_waitid, libc::P_PID, identity.id, Arg::Room(INFO_SIZE), exited)?;
        // The parent's saved signals include this one, unless the parent has handled it.
        let signal = words(&[1 << (identity.exit_signal.wrapping_sub(1) % 64)]);
        let _ = call!(parent, SYS_rt_sigtimedwait, Arg::Data(&signal), 0, Arg::Room(16), 8);
        if identity.group == identity.id {
            call!(parent, SYS_setpgid, identity.id, identity.id)?;
        }
    }
    let mut members: Vec<_> = manifest.processes.iter().map(|process| &process.identity).collect();
    members.retain(|it| it.group != 0 && it.session != it.id);
    members.sort_by_key(|it| it.group != it.id);
    for Identity { id, group, .. } in members {
        call!(images[id], SYS_setpgid, 0, *group)
            .about(format_args!("the group of process {id}"))?;
    }
    for it in manifest.zombies.iter().map(|zombie| &zombie.identity) {
        if ![0, it.id].contains(&it.group) {
            call!(parent_of(it).map_or(caller, |id| &images[&id]), SYS_setpgid, it.id, it.group)
                .about(format_args!("the group of process {}", it.id))?;
        }
    }
    Ok(manifest
        .processes
        .iter()
        .filter_map(|process| images.remove(&process.identity.id))
        .collect())
}

fn parent_of(identity: &Identity) -> Option<u32> {
    match identity.parent {
        Parent::Process(id) => Some(id),
        Parent::Caller | Parent::Init => identity.adoptive_session(),
    }
}
