// SPDX-License-Identifier: GPL-2.0-only
//! The limits of a job, and the consistency of an untrusted manifest.
//!
//! After [`Manifest::validate`], every index in the manifest is in range. The kernel validates
//! addresses, registers and the arguments of calls.

use std::collections::{HashMap, HashSet};

use mosix::resources::MAX_CPUS;

use super::{Identity, IpcKind, Manifest, OpenKind, Parent, Process, Role};
use crate::error::{Error, Result, refuse};
use pure::wire::checkpoint::{MAX_QUEUED, QUEUED_INFO};
use pure::wire::image::{SIGNALS, THREADS};

/// The maximum number of processes in a job, including zombies.
pub const MAX_PROCESSES: usize = 4096;
/// The maximum number of threads in a process.
pub const MAX_THREADS: usize = THREADS + 1;
/// The highest id of a task: `PID_MAX_LIMIT` less one.
const MAX_ID: u32 = (4 << 20) - 1;
/// The maximum size of the vDSO's code or data.
const MAX_VDSO: u64 = 1 << 20;

fn require(condition: bool, what: &str) -> Result<()> {
    condition.then_some(()).ok_or_else(|| Error::damaged(what))
}

impl Manifest {
    /// Fails unless a restart can interpret the manifest.
    pub(crate) fn validate(&self) -> Result<()> {
        if let Some(feature) = super::unknown_feature(&self.requires) {
            refuse!(
                "the checkpoint needs the feature \"{feature}\"; restart it with a newer openMosix"
            );
        }
        if self.processes.len() + self.zombies.len() > MAX_PROCESSES {
            refuse!("the job has more than {MAX_PROCESSES} processes");
        }
        require(self.vdso.code_size <= MAX_VDSO && self.vdso.data_size <= MAX_VDSO, "vDSO size")?;
        require(self.roots().any(|root| root.identity.id == self.main), "no main process")?;
        require(self.has_valid_context(), "record or directory")?;
        self.validate_tree()?;
        self.processes.iter().try_for_each(|process| self.validate_process(process))?;
        self.validate_inheritance()?;
        self.validate_sandboxes()?;
        self.validate_files()?;
        self.validate_objects()
    }

    fn validate_tree(&self) -> Result<()> {
        let mut ids = HashSet::from([self.caller]);
        require((2..=MAX_ID).contains(&self.caller), "id of the caller")?;
        let threads = self.processes.iter().flat_map(|it| &it.threads).map(|thread| thread.id);
        for id in threads.chain(self.zombies.iter().map(|zombie| zombie.identity.id)) {
            require((2..=MAX_ID).contains(&id) && ids.insert(id), "invalid or repeated id")?;
        }
        let mut earlier: HashMap<u32, &Identity> = HashMap::new();
        let is_known = |earlier: &HashMap<_, _>, it: &Identity| match it.parent {
            Parent::Process(parent) => earlier.contains_key(&parent),
            Parent::Init => it.adoptive_session().is_none_or(|id| earlier.contains_key(&id)),
            Parent::Caller => true,
        };
        for Process { identity, .. } in &self.processes {
            require(is_known(&earlier, identity), "a process precedes its parent")?;
            earlier.insert(identity.id, identity);
        }
        require(self.zombies.iter().all(|it| is_known(&earlier, &it.identity)), "zombie's parent")
    }

    fn validate_process(&self, process: &Process) -> Result<()> {
        if process.threads.len() > MAX_THREADS {
            refuse!("{process} has more than {MAX_THREADS} threads");
        }
        require(process.threads.iter().any(|it| it.id == process.identity.id), "no main thread")?;
        let files = process.mappings.iter().filter_map(|mapping| mapping.file);
        require(files.chain([process.program]).all(|file| file < self.files.len()), "file index")?;
        require(process.resources.is_none_or(|it| it.cpus <= MAX_CPUS), "number of processors")?;
        require(process.mappings.iter().all(|it| it.start < it.end), "empty mapping")?;
        require(process.mappings.is_sorted_by(|a, b| a.end <= b.start), "mappings overlap")?;
        let is_anonymous = |[start, end]: &[u64; 2]| {
            let index = process.mappings.partition_point(|mapping| mapping.end <= *start);
            let mapping = process.mappings.get(index).filter(|it| it.file.is_none());
            start < end && mapping.is_some_and(|it| it.start <= *start && *end <= it.end)
        };
        require(process.guards.iter().all(is_anonymous), "guard region")?;
        require(process.descriptors.iter().all(|it| it.open < self.opens.len()), "descriptor")?;
        require(process.descriptors.is_sorted_by(|a, b| a.number < b.number), "descriptor order")?;
        require(
            process.descriptors.iter().all(|it| i32::try_from(it.number).is_ok()),
            "descriptor",
        )?;
        let is_signal = |signal: u32| (1..=SIGNALS as u32).contains(&signal);
        require(process.actions.iter().all(|action| is_signal(action.signal)), "signal action")?;
        let queues = process.threads.iter().map(|thread| &thread.pending);
        for queue in queues.chain([&process.pending]) {
            require(queue.len() <= MAX_QUEUED, "too many pending signals")?;
            require(queue.iter().all(|info| info.0.len() == QUEUED_INFO), "pending signal")?;
        }
        Ok(())
    }

    fn validate_files(&self) -> Result<()> {
        for file in &self.files {
            require(file.role == Role::Memory || file.path.path().is_absolute(), "relative path")?;
            require(
                i64::try_from(file.size).is_ok() && file.copied_from <= file.size,
                "file size",
            )?;
            let needs_copy = !matches!(file.role, Role::Input | Role::Output | Role::Other);
            require(!needs_copy || file.full_copy().is_some(), "a copy of a file is missing")?;
        }
        require(self.pipes.iter().all(|pipe| pipe.size <= pipe.capacity), "pipe size")?;
        for (index, open) in self.opens.iter().enumerate() {
            let is_valid = match &open.kind {
                OpenKind::File { file, .. } => *file < self.files.len(),
                OpenKind::Pipe(pipe) => *pipe < self.pipes.len(),
                OpenKind::Inherited { number, .. } => *number <= 2,
                OpenKind::SocketPair(end) => end.peer.is_none_or(|peer| {
                    let other = self.opens.get(peer).filter(|_| peer != index).map(|it| &it.kind);
                    matches!(other, Some(OpenKind::SocketPair(other)) if other.peer == Some(index))
                }),
                OpenKind::Process(id) => {
                    let live = self.processes.iter().map(|it| &it.identity);
                    live.chain(self.zombies.iter().map(|it| &it.identity)).any(|it| it.id == *id)
                }
                OpenKind::Inotify(watches) => {
                    watches.is_sorted_by(|a, b| a.id < b.id)
                        && watches.iter().all(|it| it.path.path().is_absolute())
                }
                OpenKind::TerminalSlave(master) => {
                    let kind = self.opens.get(*master).map(|it| &it.kind);
                    matches!(kind, Some(OpenKind::TerminalMaster(_)))
                }
                _ => true,
            };
            require(is_valid, "open file description")?;
        }
        Ok(())
    }

    fn validate_objects(&self) -> Result<()> {
        require(self.peer_ids().all(|id| id <= MAX_ID), "id of a socket's peer")?;
        let mut paths = self.bindings().filter_map(|it| it.binding.path(self));
        require(paths.all(|path| path.is_absolute()), "relative path")?;
        for object in &self.ipc {
            let is_valid = match &object.kind {
                IpcKind::Segment { file, .. } => file.is_none_or(|file| file < self.files.len()),
                IpcKind::Semaphores { values, adjustments, .. } => {
                    adjustments.iter().all(|it| usize::from(it.index) < values.len())
                }
                IpcKind::Queue { .. } => true,
            };
            require(is_valid && i32::try_from(object.id).is_ok(), "System V object")?;
        }
        Ok(())
    }
}
