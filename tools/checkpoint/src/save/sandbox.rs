// SPDX-License-Identifier: GPL-2.0-only
//! Describes the Landlock domains and the seccomp filters of a frozen job.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, Statx, StatxFlags};

use super::tree::Job;
use crate::error::{Context, Result, refuse};
use crate::image::{Image, unexpected};
use crate::manifest::{
    Bytes, Filter, Inode, Layer, Nested, Open, OpenKind, OpenSandbox, Process, Rule, Sandboxes,
    Target, ThreadSandbox,
};
use crate::proc::{self, Mount};
use pure::wire::Kind;
use pure::wire::checkpoint::{
    FilterProgram, LayerEnd, LayerRequest, LayerRule, ProgramRequest, SandboxOwner, SandboxRequest,
    SandboxState,
};

/// Collects the sandboxes of threads and files. Each layer and each filter is read once.
#[derive(Default)]
pub(crate) struct Collector {
    pub(crate) sandboxes: Sandboxes,
    /// The index of each layer and of each filter, by its id in the kernel.
    layers: HashMap<u64, usize>,
    filters: HashMap<u64, usize>,
}

/// Returns the index of the last of `ids`, a chain with its oldest node first. `read` gets the
/// position in the chain of each node that is new.
fn insert<T>(
    (tree, known): (&mut Vec<Nested<T>>, &mut HashMap<u64, usize>),
    ids: impl Iterator<Item = u64>,
    mut read: impl FnMut(u32) -> Result<T>,
) -> Result<Option<usize>> {
    let mut parent = None;
    for (position, id) in (0..).zip(ids) {
        let index = *known.entry(id).or_insert(tree.len());
        if index == tree.len() {
            tree.push(Nested { parent, own: read(position)? });
        }
        parent = Some(index);
    }
    Ok(parent)
}

impl Collector {
    /// Returns the sandbox of `owner` as if it were a thread, and the rights that a file lacks.
    fn add(&mut self, image: &Image, owner: SandboxOwner) -> Result<(ThreadSandbox, u64)> {
        image.send(&SandboxRequest { owner })?;
        let frame = image.recv(Kind::SandboxState.max_len())?;
        let state: SandboxState<'_> = frame.read()?;
        let layers = (&mut self.sandboxes.layers, &mut self.layers);
        let layer = insert(layers, state.layers.iter(), |index| read_layer(image, owner, index))?;
        let ids: Vec<u64> = state.filters.iter().flatten().collect();
        let filters = (&mut self.sandboxes.filters, &mut self.filters);
        let filter = insert(filters, ids.iter().rev().copied(), |position| {
            read_filter(image, owner.thread, ids.len() as u32 - 1 - position)
        })?;
        let sandbox = ThreadSandbox {
            layer,
            filter,
            no_new_privs: state.no_new_privs != 0,
            own_layers: state.own_layers,
            mutes_subdomains: state.mutes_subdomains != 0,
        };
        Ok((sandbox, state.denied))
    }

    /// Returns the sandbox of the thread `thread`.
    pub(crate) fn add_thread(&mut self, image: &Image, thread: u32) -> Result<ThreadSandbox> {
        Ok(self.add(image, SandboxOwner { thread, descriptor: 0 })?.0)
    }

    fn add_process(
        &mut self,
        image: &Image,
        process: &mut Process,
        pending: &mut HashSet<usize>,
    ) -> Result<()> {
        for thread in &mut process.threads {
            thread.sandbox = self.add_thread(image, thread.id)?;
        }
        let is_common = process.threads.iter().all(|thread| thread.sandbox.no_new_privs);
        process.settings.no_new_privs = is_common;
        process.threads.iter_mut().for_each(|thread| thread.sandbox.no_new_privs &= !is_common);
        for descriptor in process.descriptors.iter().filter(|it| pending.remove(&it.open)) {
            let owner = SandboxOwner { thread: 0, descriptor: descriptor.number };
            let (ThreadSandbox { layer, .. }, denied) = self.add(image, owner)?;
            if layer.is_some() || denied != 0 {
                self.sandboxes.opens.insert(descriptor.open, OpenSandbox { layer, denied });
            }
        }
        Ok(())
    }
}

/// Gives each thread its sandbox, and returns what those refer to.
pub(super) fn describe(job: &Job, processes: &mut [Process], opens: &[Open]) -> Result<Sandboxes> {
    let mut collector = Collector::default();
    let is_created = |index: &usize| !matches!(opens[*index].kind, OpenKind::Inherited { .. });
    let mut pending = (0..opens.len()).filter(is_created).collect();
    for (member, process) in job.members.iter().zip(processes) {
        collector.add_process(&member.image, process, &mut pending).about(&member.name)?;
    }
    Ok(Sandboxes { boot: proc::boot()?, ..collector.sandboxes })
}

fn read_filter(image: &Image, thread: u32, index: u32) -> Result<Filter> {
    image.send(&ProgramRequest { thread, index })?;
    let frame = image.recv(Kind::FilterProgram.max_len())?;
    let FilterProgram { flags, program } = frame.read()?;
    let logs = u64::from(flags) & libc::SECCOMP_FILTER_FLAG_LOG != 0;
    Ok(Filter { program: Bytes(program.into()), logs })
}

fn read_layer(image: &Image, owner: SandboxOwner, index: u32) -> Result<Layer> {
    image.send(&LayerRequest { owner, index })?;
    // A slow file system must not keep the process waiting within its reply.
    let mut frames = Vec::new();
    let LayerEnd { ruleset, flags } = loop {
        let frame = image.recv(Kind::LayerRule.max_len())?;
        match frame.kind {
            Kind::LayerRule => frames.push(frame),
            _ => break frame.read()?,
        }
    };
    let (view, mut rules) = (View::of(image.pid)?, Vec::new());
    for frame in &frames {
        let rule: LayerRule<'_> = frame.read()?;
        let target = match rule.is_port {
            0 => view.locate(&rule)?,
            _ => Some(Target::Port(rule.object.try_into().map_err(|_| unexpected())?)),
        };
        rules.extend(target.map(|target| Rule { target, access: rule.access, flags: rule.flags }));
    }
    rules.sort_unstable();
    Ok(Layer { ruleset, flags, rules })
}

/// Returns the attributes of a file that [`identify`] needs, and the id of its mount.
pub(crate) fn examine(directory: impl AsFd, path: &Path) -> Result<Statx> {
    let wanted = StatxFlags::TYPE | StatxFlags::INO | StatxFlags::BTIME | StatxFlags::MNT_ID;
    Ok(rustix::fs::statx(directory, path, AtFlags::EMPTY_PATH, wanted)?)
}

/// Returns the type and the identity of a file.
pub(crate) fn identify(file: &Statx) -> (u32, Inode) {
    let has_birth = file.stx_mask & StatxFlags::BTIME.bits() != 0;
    let born = file.stx_btime.tv_sec.saturating_mul(1_000_000_000);
    let inode = Inode {
        device: rustix::fs::makedev(file.stx_dev_major, file.stx_dev_minor),
        number: file.stx_ino,
        born: if has_birth { born.saturating_add(file.stx_btime.tv_nsec.into()) } else { 0 },
    };
    (u32::from(file.stx_mode) & libc::S_IFMT, inode)
}

/// The file systems as a process sees them.
struct View {
    root: OwnedFd,
    mounts: Vec<Mount>,
}

impl View {
    fn of(pid: u32) -> Result<Self> {
        let (path, flags) = (proc::path(pid, "root"), OFlags::PATH | OFlags::CLOEXEC);
        let root = rustix::fs::open(&path, flags, Mode::empty()).about(path.display())?;
        Ok(Self { root, mounts: proc::mounts(pid)? })
    }

    fn examine(&self, path: &Path) -> Result<Statx> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let how = ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS;
        examine(rustix::fs::openat2(&self.root, path, flags, Mode::empty(), how)?, Path::new(""))
    }

    /// Finds the file of a rule. Returns `None` if no path leads to it, so that it grants nothing.
    fn locate(&self, rule: &LayerRule<'_>) -> Result<Option<Target>> {
        let names = rule.names.split(|byte| *byte == 0).filter(|name| !name.is_empty());
        let mut lost = rule.names.is_empty().then(|| format!("inode {}", rule.object));
        for name in names.map(|name| Path::new(OsStr::from_bytes(name))) {
            for mount in self.mounts.iter().filter(|mount| mount.device == rule.device) {
                let Ok(rest) = name.strip_prefix(&mount.root) else { continue };
                let path: PathBuf = mount.point.components().chain(rest.components()).collect();
                match self.examine(&path) {
                    // Another mount covers the file.
                    Ok(found) if found.stx_mnt_id != mount.id => {}
                    Ok(found) if found.stx_ino == rule.object => {
                        let (kind, inode) = identify(&found);
                        let inode = (!mount.is_proc).then_some(inode);
                        return Ok(Some(Target::File { path: path.into(), kind, inode }));
                    }
                    // The entry of a process disappears without being deleted.
                    _ if mount.is_proc => {}
                    _ => lost = Some(path.display().to_string()),
                }
            }
        }
        match lost {
            Some(name) => refuse!("it has a Landlock rule for {name}, which is no longer there"),
            None => Ok(None),
        }
    }
}
