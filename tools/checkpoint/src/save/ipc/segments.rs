// SPDX-License-Identifier: GPL-2.0-only
//! The attachments and the contents of System V shared memory.

use std::collections::HashMap;

use super::with_idle_child;
use crate::PAGE;
use crate::error::{Result, refuse};
use crate::image::call;
use crate::manifest::{Content, Process};
use crate::proc::{self, MapsEntry};
use crate::save::tree::Job;
use crate::save::{Attempt, files};
use crate::store::Writer;
use pure::wire::checkpoint::BackingData;

/// Returns the id of the segment that a mapping attaches.
pub(in crate::save) fn segment_id(entry: &MapsEntry) -> Option<u32> {
    let key = entry.name.strip_prefix("/SYSV")?.strip_suffix(" (deleted)")?;
    u32::from_str_radix(key, 16).ok().map(|_| entry.file.1 as u32)
}

/// The job's mappings of one segment.
#[derive(Default)]
pub(super) struct Attached {
    /// The index of the file that stands for the segment.
    pub(super) file: Option<usize>,
    /// The number of mappings, which the kernel counts as attachments.
    pub(super) count: u64,
    /// The offset and the size of each run of adjacent mappings.
    runs: Vec<(u64, u64)>,
}

impl Attached {
    /// Returns the attachments by the ids of their segments.
    pub(super) fn find(job: &Job, processes: &[Process]) -> Result<HashMap<u32, Self>> {
        let mut all: HashMap<u32, Self> = HashMap::new();
        for (member, Process { mappings, .. }) in job.members.iter().zip(processes) {
            if !mappings.iter().any(|mapping| mapping.has("ms")) {
                continue;
            }
            let mut previous = None;
            for entry in proc::mappings(member.image.pid, "maps")? {
                let Some(id) = segment_id(&entry) else { continue };
                let (it, mapping) = (all.entry(id).or_default(), entry.mapping);
                let size = mapping.end - mapping.start;
                it.file =
                    mappings.iter().find(|it| it.start == mapping.start).and_then(|it| it.file);
                it.count += 1;
                match it.runs.last_mut() {
                    Some(run) if previous == Some((id, mapping.start, mapping.offset)) => {
                        run.1 += size
                    }
                    _ => it.runs.push((mapping.offset, size)),
                }
                previous = Some((id, mapping.end, mapping.offset + size));
            }
        }
        Ok(all)
    }

    /// Fails unless `shmat()` can create each attachment of a segment with this size.
    pub(super) fn check(&self, size: u64) -> Result<()> {
        if self.runs.iter().any(|run| *run != (0, size.next_multiple_of(PAGE))) {
            refuse!("a process has attached only a part of it");
        }
        Ok(())
    }
}

/// Copies a segment that no process has attached. The job's layout must not change, so an idle
/// child of this program attaches it.
pub(super) fn copy_detached(
    attempt: &mut Attempt<'_>,
    id: u32,
    size: u64,
    writer: &mut Writer,
) -> Result<Content> {
    with_idle_child(|image| {
        image.freeze(|| attempt.request.check_cancelled())?;
        let job = attempt.job;
        if job.has_ipc_namespace {
            let pid = job.members[0].image.pid;
            let has_users = proc::link(pid, "ns/user")? != proc::link(image.pid, "ns/user")?;
            let kinds = libc::CLONE_NEWIPC | if has_users { libc::CLONE_NEWUSER } else { 0 };
            call!(image, SYS_setns, call!(image, SYS_pidfd_open, pid, 0)?.value, kinds)?;
        }
        let addr = call!(image, SYS_shmat, id, 0, libc::SHM_RDONLY)?.value;
        writer.content(|to| {
            let mut position = 0;
            while position < size {
                let frame = files::request(image, addr, position..size)?;
                let BackingData { offset, data, .. } = frame.read()?;
                if data.is_empty() {
                    break;
                }
                to.append_sparse(offset, data)?;
                position = offset + data.len() as u64;
                attempt.advance(data.len())?;
            }
            Ok(())
        })
    })
}
