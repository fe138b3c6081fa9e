// SPDX-License-Identifier: GPL-2.0-only

//! The disk space that saved jobs may take through mappings, without a system call.
//!
//! Each recorder tells the kernel its job's sparse files and the size of its record. No task
//! therefore waits for the recorder of another job while its own disk has room.

use super::Recorder;
use crate::{
    sys::recorder::InodeKey,
    wire::recorder::RecorderCommand, //
};
use kernel::{
    alloc::KVVec,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNode, //
    },
    sync::Arc, //
};

/// The maximum number of reservations of one recorder.
const MAX_RESERVATIONS: usize = 2048;

/// The holes of a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SparseFile {
    file: InodeKey,
    bytes: u64,
    /// The file is on the disk of the record, possibly through a stacked file system.
    shares_disk: bool,
}

/// The claims of a recorder on disk space.
#[derive(Default)]
pub(super) struct Claims {
    /// The sparse files, by the recorder's numbers.
    holes: RBTree<u32, SparseFile>,
    count: usize,
    /// The bytes that the record could free, and its device.
    kept: u64,
    device: u32,
}

impl Recorder {
    /// Handles [`RecorderCommand::KEEP`].
    pub(super) fn keep(&self, command: &RecorderCommand) -> Result {
        let device = InodeKey::of_descriptor(command.value)?.device;
        let claims = &mut self.state.lock().claims;
        (claims.kept, claims.device) = (command.limit, device);
        Ok(())
    }

    /// Handles [`RecorderCommand::RESERVE`].
    pub(super) fn reserve(&self, command: &RecorderCommand) -> Result {
        let node = match command.limit {
            0 => None,
            bytes => {
                let file = InodeKey::of_descriptor(command.value)?;
                Some(RBTreeNode::new(
                    command.object,
                    SparseFile {
                        file,
                        bytes,
                        shares_disk: command.flags != 0,
                    },
                    GFP_KERNEL_ACCOUNT,
                )?)
            }
        };
        let claims = &mut self.state.lock().claims;
        claims.count -= usize::from(claims.holes.remove(&command.object).is_some());
        let Some(node) = node else { return Ok(()) };
        if claims.count == MAX_RESERVATIONS {
            return Err(ENOSPC);
        }
        claims.holes.insert(node);
        claims.count += 1;
        Ok(())
    }

    /// Returns the bytes that the record could free on its own disk.
    pub(super) fn kept(&self) -> u64 {
        let state = self.state.lock();
        state.end.map_or(state.claims.kept, |_| 0)
    }

    /// Returns whether the record is known to take space from a device.
    pub(super) fn occupies(&self, device: u32) -> bool {
        let claims = &self.state.lock().claims;
        let mut files = claims.holes.values();
        claims.device == device || files.any(|it| it.shares_disk && it.file.device == device)
    }

    /// Returns whether the job has a sparse file on a device.
    pub(super) fn has_holes(&self, device: u32) -> bool {
        let state = self.state.lock();
        let mut files = state.claims.holes.values();
        files.any(|it| it.file.device == device)
    }
}

/// Returns the holes that the jobs are expected to fill on a device with at most `room` bytes.
///
/// A file whose holes exceed the room, such as an LMDB database, is not meant to be filled. If the
/// others do not fit together either, the largest counts.
pub(super) fn expected(recorders: &[Arc<Recorder>], device: u32, room: u64) -> u64 {
    let mut files = KVVec::new();
    for recorder in recorders {
        let count = recorder.state.lock().claims.count;
        let _ = files.reserve(count, GFP_KERNEL);
        let counts = |it: &&SparseFile| it.file.device == device && it.bytes <= room;
        for file in recorder.state.lock().claims.holes.values().filter(counts) {
            let _ = files.push_within_capacity(*file);
        }
    }
    // Each recorder of a job has the same files.
    files.sort_unstable();
    let holes = || {
        files
            .chunk_by(|a, b| a.file == b.file)
            .flat_map(<[_]>::last)
            .map(|it| it.bytes)
    };
    match holes().fold(0, u64::saturating_add) {
        sum if sum <= room => sum,
        _ => holes().max().unwrap_or(0),
    }
}
