// SPDX-License-Identifier: GPL-2.0-only
//! Creates the System V objects of a job.
//!
//! Only the owner of an IPC namespace can choose ids, so a job with such objects gets its own.

use std::fs;
use std::mem::offset_of;
use std::os::unix::fs::FileExt;

use nix::sched::CloneFlags;

use crate::error::{Context, Error, Result, refuse};
use crate::image::{Arg, Image, call};
use crate::manifest::{IpcKind, IpcObject, Manifest, Mapping};
use crate::proc;
use crate::save::ipc::{Class, STATUS_SIZE, Semaphore};
use crate::store::Checkpoint;

const SHM_EXEC: i32 = 0o100_000;

/// Gives the children of the current thread an IPC namespace, if the job needs one.
pub(super) fn enter_namespace(manifest: &Manifest) -> Result<()> {
    if !manifest.ipc.is_empty() {
        nix::sched::unshare(CloneFlags::CLONE_NEWIPC)
            .about("creating the IPC namespace of the job")?;
    }
    Ok(())
}

fn name(object: &IpcObject) -> String {
    Class::of(object).name(object.id)
}

/// Creates the objects. Returns the addresses at which `parent` keeps the segments attached, so
/// that no process takes one to another node before all have attached it.
pub(super) fn create(parent: &Image, checkpoint: &Checkpoint) -> Result<Vec<u64>> {
    let objects = checkpoint.manifest.ipc.iter();
    objects
        .filter_map(|it| create_one(parent, checkpoint, it).about(name(it)).transpose())
        .collect()
}

fn create_one(parent: &Image, checkpoint: &Checkpoint, object: &IpcObject) -> Result<Option<u64>> {
    let (id, key, flags) = (object.id, object.key, libc::IPC_CREAT | libc::IPC_EXCL | 0o700);
    let create = |prefix: &str, nr: i64, arguments: &[Arg<'_>]| {
        fs::write(format!("/proc/sys/kernel/{prefix}_next_id"), id.to_string())?;
        if parent.call(nr, arguments)?.value != u64::from(id) {
            refuse!("its id is not available");
        }
        Ok(())
    };
    match &object.kind {
        IpcKind::Segment { size, content, .. } => {
            // The saved segment may have been sparse.
            let flags = flags | libc::SHM_NORESERVE;
            create("shm", libc::SYS_shmget, &[key.into(), (*size).into(), flags.into()])?;
            let addr = call!(parent, SYS_shmat, id, 0, 0)?.value;
            let memory = fs::File::options().write(true).open(proc::path(parent.pid, "mem"))?;
            checkpoint.extents(content, |position, data| {
                if position.saturating_add(data.len() as u64) > *size {
                    return Err(Error::damaged("a copy exceeds its segment"));
                }
                Ok(memory.write_all_at(data, addr + position)?)
            })?;
            return Ok(Some(addr));
        }
        IpcKind::Semaphores { values, has_operated, .. } => {
            create("sem", libc::SYS_semget, &[key.into(), values.len().into(), flags.into()])?;
            let bytes: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
            Class::Semaphores.control(parent, id, libc::SETALL, Arg::Data(&bytes))?;
            // Programs take the time of the last operation as the sign that a set is initialized.
            if *has_operated {
                Semaphore { image: parent, set: id, index: 0 }.adjust(0)?;
            }
        }
        IpcKind::Queue { messages, .. } => {
            create("msg", libc::SYS_msgget, &[key.into(), flags.into()])?;
            for message in messages {
                let message = checkpoint.bytes(message)?;
                let size = message.len().checked_sub(8).ok_or_else(|| Error::damaged("message"))?;
                call!(parent, SYS_msgsnd, id, Arg::Data(&message), size, libc::IPC_NOWAIT)?;
            }
        }
    }
    Ok(None)
}

/// Creates a mapping of a segment. The first mapping of an attachment attaches all of it.
pub(super) fn attach(
    image: &Image,
    segment: &IpcObject,
    mapping: &Mapping,
    protection: i32,
) -> Result<()> {
    if mapping.offset == 0 {
        let access = if mapping.may_write_file() { 0 } else { libc::SHM_RDONLY };
        let flags = access | if mapping.has("ex") { SHM_EXEC } else { 0 };
        call!(image, SYS_shmat, segment.id, mapping.start, flags)?;
    }
    call!(image, SYS_mprotect, mapping.start, mapping.end - mapping.start, protection).map(drop)
}

/// Gives the process with this id its effects of `SEM_UNDO`.
pub(super) fn adjust_semaphores(image: &Image, manifest: &Manifest, id: u32) -> Result<()> {
    for object in &manifest.ipc {
        if let IpcKind::Semaphores { adjustments, .. } = &object.kind {
            for it in adjustments.iter().filter(|it| it.process == id) {
                Semaphore { image, set: object.id, index: it.index }
                    .adjust(it.amount)
                    .about(name(object))?;
            }
        }
    }
    Ok(())
}

/// Gives the objects their permissions and limits, once all processes are loaded.
pub(super) fn finish(parent: &Image, manifest: &Manifest, attached: &[u64]) -> Result<()> {
    let complete = |object: &IpcObject| {
        let control = |command, buffer: Arg<'_>| {
            Class::of(object).control(parent, object.id, command, buffer)
        };
        let mut status = control(libc::IPC_STAT, Arg::Room(STATUS_SIZE))?.buffers.concat();
        status[offset_of!(libc::ipc_perm, mode)..][..4].copy_from_slice(&object.mode.to_le_bytes());
        if let IpcKind::Queue { capacity, .. } = object.kind {
            status[offset_of!(libc::msqid_ds, msg_qbytes)..][..8]
                .copy_from_slice(&capacity.to_le_bytes());
        }
        control(libc::IPC_SET, Arg::Data(&status))?;
        if let IpcKind::Segment { is_removed: true, .. } = object.kind {
            control(libc::IPC_RMID, 0.into())?;
        }
        Ok::<_, Error>(())
    };
    manifest.ipc.iter().try_for_each(|object| complete(object).about(name(object)))?;
    attached.iter().try_for_each(|addr| call!(parent, SYS_shmdt, *addr).map(drop))
}
