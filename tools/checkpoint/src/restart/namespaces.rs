// SPDX-License-Identifier: GPL-2.0-only
//! The identity under which a job restarts, and its namespaces.

use std::ffi::CString;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};

use nix::sched::CloneFlags;
use nix::time::ClockId;
use nix::unistd::{Gid, Uid, User};
use rustix::thread::{CapabilitySet, CapabilitySets};

use super::{HELPER, Report};
use crate::error::{Context, Error, Result, refuse};
use crate::manifest::{Clocks, Owner};
use crate::proc;
use crate::store::Checkpoint;

/// The value of [`HELPER`] for a process that only tries to create the namespaces.
pub(super) const PROBE: &str = "probe";

/// Returns the ids with which the caller restarts a checkpoint. For root, these are the ids of the
/// file's owner. The manifest can only narrow them, because that user may have edited it.
pub(super) fn owner(checkpoint: &Checkpoint) -> Result<Owner> {
    let (metadata, saved) = (checkpoint.file.metadata()?, checkpoint.manifest.owner.as_ref());
    let user = metadata.uid();
    match saved.map(|it| it.user) {
        _ if !Uid::effective().is_root() => return Owner::current(),
        Some(other) if other != user => refuse!(
            "the job is that of user {other}, but the file belongs to user {user}; \
             change its owner with chown"
        ),
        _ if user == 0 => return Owner::current(),
        _ => {}
    }
    let (group, mut groups) = match User::from_uid(user.into())? {
        Some(entry) => {
            let name = CString::new(entry.name).map_err(io::Error::from)?;
            let groups = nix::unistd::getgrouplist(&name, entry.gid)?;
            (entry.gid.as_raw(), groups.into_iter().map(Gid::as_raw).collect())
        }
        None if metadata.gid() != 0 => (metadata.gid(), Vec::new()),
        None => refuse!("user {user}, who owns the checkpoint, is unknown and has no group"),
    };
    let group = saved.map(|it| it.group).filter(|it| groups.contains(it)).unwrap_or(group);
    groups.retain(|group| saved.is_none_or(|it| it.groups.contains(group)));
    Ok(Owner { user, group, groups })
}

/// Makes root act as `owner`. Its capabilities stay permitted for [`prepare`], but not effective.
pub(super) fn become_owner(owner: &Owner) -> Result<()> {
    if owner.is_served_by_root() {
        rustix::thread::set_keep_capabilities(true)?;
    }
    owner.assume()
}

/// Keeps these capabilities across `execve()`.
fn pass_on(capabilities: CapabilitySet) -> Result<()> {
    let sets = rustix::thread::capabilities(None)?;
    rustix::thread::set_capabilities(None, CapabilitySets { inheritable: capabilities, ..sets })?;
    let mut each = capabilities.iter();
    each.try_for_each(|it| Ok(rustix::thread::configure_capability_in_ambient_set(it, true)?))
}

/// Gives up all capabilities of the current thread other than `kept`.
pub(super) fn restrict(kept: CapabilitySet) -> Result<()> {
    let CapabilitySets { effective, permitted, inheritable } = rustix::thread::capabilities(None)?;
    let [effective, permitted, inheritable] =
        [effective, permitted, inheritable].map(|it| it & kept);
    Ok(rustix::thread::set_capabilities(
        None,
        CapabilitySets { effective, permitted, inheritable },
    )?)
}

/// Acquires the capabilities that the helpers need, in a user namespace with the caller's own ids.
/// Returns true if the node refuses one, and root lends its own capabilities instead.
fn acquire_capabilities() -> Result<bool> {
    let (user, group) = (Uid::effective(), Gid::effective());
    let needed = CapabilitySet::SYS_ADMIN | CapabilitySet::SETPCAP;
    let sets = rustix::thread::capabilities(None)?;
    // The call needs a process with one thread, and a thread outlives its join for a moment.
    while proc::Fields::read(std::process::id(), "status")?.first::<u32>("Threads")? > 1 {
        std::thread::yield_now();
    }
    match nix::sched::unshare(CloneFlags::CLONE_NEWUSER) {
        Err(_) if sets.permitted.contains(needed) => {
            let lent = needed | CapabilitySet::CHECKPOINT_RESTORE;
            let all = lent | CapabilitySet::SYS_TIME;
            let sets = CapabilitySets { effective: all, permitted: all, ..sets };
            rustix::thread::set_capabilities(None, sets)?;
            // The job chooses its bounding set and its securebits, which could mislead such a program.
            rustix::thread::set_no_new_privs(true)?;
            return pass_on(lent).map(|()| true);
        }
        created => created
            .about("this node lets only root restart jobs, because it refuses a user namespace")?,
    }
    let maps = [
        ("setgroups", "deny".into()),
        ("uid_map", format!("{user} {user} 1")),
        ("gid_map", format!("{group} {group} 1")),
    ];
    for (file, text) in maps {
        fs::write(format!("/proc/self/{file}"), text).about(file)?;
    }
    pass_on(needed).map(|()| false)
}

/// Makes the next child the first process of new pid and time namespaces, whose clocks continue.
/// Returns whether root has lent its capabilities for that.
pub(super) fn prepare(clocks: Clocks) -> Result<bool> {
    const SECOND: i128 = 1_000_000_000;
    let is_capable =
        rustix::thread::capabilities(None)?.effective.contains(CapabilitySet::SYS_ADMIN);
    let is_lent = !is_capable && acquire_capabilities()?;
    let own = proc::text(std::process::id(), "timens_offsets")?;
    let flags = CloneFlags::CLONE_NEWPID | CloneFlags::from_bits_retain(libc::CLONE_NEWTIME);
    nix::sched::unshare(flags).about("creating the namespaces of the job")?;
    let mut offsets = String::new();
    let saved =
        [(ClockId::CLOCK_MONOTONIC, clocks.monotonic), (ClockId::CLOCK_BOOTTIME, clocks.boottime)];
    for ((clock, saved), line) in saved.into_iter().zip(own.lines()) {
        // The offsets count from the node's clocks, not from those of this process.
        let word =
            |index| proc::number::<i128>(line.split_whitespace().nth(index), "timens_offsets");
        let now = std::time::Duration::from(clock.now()?).as_nanos() as i128
            - word(1)? * SECOND
            - word(2)?;
        let offset = i128::from(saved) - now;
        offsets += &format!(
            "{} {} {}\n",
            clock.as_raw(),
            offset.div_euclid(SECOND),
            offset.rem_euclid(SECOND)
        );
    }
    fs::write("/proc/self/timens_offsets", offsets).about("setting the clocks of the job")?;
    Ok(is_lent)
}

/// Does the work of the [`PROBE`] helper.
pub(super) fn run_probe() -> Result<()> {
    const SECOND: i64 = 1_000_000_000;
    prepare(Clocks { realtime: 0, monotonic: SECOND, boottime: SECOND }).map(drop)
}

/// Fails unless the caller can create the namespaces of a job.
pub(crate) fn probe() -> Result<()> {
    if rustix::thread::capabilities(None)?.permitted.contains(CapabilitySet::SYS_ADMIN) {
        return Ok(());
    }
    let mut command = Command::new("/proc/self/exe");
    let mut child =
        command.env(HELPER, PROBE).stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let mut line = Vec::new();
    child.stdout.take().map(|mut it| it.read_to_end(&mut line)).transpose()?;
    // The caller may ignore `SIGCHLD`.
    let _ = child.wait();
    match serde_json::from_slice(&line) {
        Ok(Report::Failed(text)) => Err(Error::new(text)),
        _ => Ok(()),
    }
}
