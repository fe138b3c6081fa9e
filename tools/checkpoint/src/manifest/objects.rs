// SPDX-License-Identifier: GPL-2.0-only
//! Saved System V objects, and queries about the kernel objects of a job.

use serde::{Deserialize, Serialize};

use super::{Content, Identity, Manifest, Open, OpenKind, Parent, Role};

impl Manifest {
    /// Returns the process ids that Unix sockets report for their peers. They may be unused by now.
    pub(crate) fn peer_ids(&self) -> impl Iterator<Item = u32> {
        self.opens.iter().filter_map(|open| match &open.kind {
            OpenKind::Socket(socket) => Some(socket.peer_id),
            OpenKind::SocketPair(end) => Some(end.peer_id),
            _ => None,
        })
    }

    /// Returns the index of the description that `memfd_create()` has returned for this file. That
    /// is taken to be its first one for reading and writing.
    pub(crate) fn original_of(&self, file: usize) -> Option<usize> {
        let is_original = |open: &Open| {
            matches!(open.kind, OpenKind::File { file: own, .. } if own == file)
                && open.flags as i32 & (libc::O_ACCMODE | libc::O_PATH) == libc::O_RDWR
        };
        (self.files[file].role == Role::Memory).then(|| self.opens.iter().position(is_original))?
    }

    /// Returns the System V segment that the mappings of this file attach.
    pub(crate) fn segment_of(&self, file: usize) -> Option<&IpcObject> {
        self.ipc
            .iter()
            .find(|it| matches!(it.kind, IpcKind::Segment { file: Some(own), .. } if own == file))
    }
}

impl Identity {
    /// Returns the session of an orphan, if another process of the job leads it.
    pub(crate) fn adoptive_session(&self) -> Option<u32> {
        Some(self.session).filter(|it| self.parent == Parent::Init && ![0, self.id].contains(it))
    }
}

/// A System V object.
#[derive(Serialize, Deserialize, Debug)]
pub struct IpcObject {
    /// Its id.
    pub id: u32,
    /// Its key, or 0 for `IPC_PRIVATE`.
    pub key: u32,
    /// Its permissions.
    pub mode: u32,
    /// Whether the job is known to use it. Otherwise the job may only have created it.
    pub is_used: bool,
    /// Its kind and its state.
    pub kind: IpcKind,
}

/// The kind and the state of a System V object.
#[derive(Serialize, Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
pub enum IpcKind {
    /// Shared memory.
    Segment {
        /// Its size in bytes.
        size: u64,
        /// Whether it ends with its last attachment.
        is_removed: bool,
        /// The index of the file, without contents, that stands for it in mappings.
        file: Option<usize>,
        /// Its contents.
        content: Content,
    },
    /// A set of semaphores.
    Semaphores {
        /// Their values.
        values: Vec<u16>,
        /// Whether `semop()` has been called on the set.
        has_operated: bool,
        /// The effects of `SEM_UNDO`.
        adjustments: Vec<Adjustment>,
    },
    /// A message queue.
    Queue {
        /// Its capacity in bytes.
        capacity: u64,
        /// The `struct msgbuf` of each message, oldest first.
        messages: Vec<Content>,
    },
}

/// The amount that the exit of a process adds to a semaphore.
#[derive(Serialize, Deserialize, Debug)]
pub struct Adjustment {
    /// The id of the process.
    pub process: u32,
    /// The index of the semaphore in its set.
    pub index: u16,
    /// The amount.
    pub amount: i16,
}

impl IpcObject {
    /// Returns the data that the object refers to.
    pub(crate) fn contents(&self) -> &[Content] {
        match &self.kind {
            IpcKind::Segment { content, .. } => std::slice::from_ref(content),
            IpcKind::Semaphores { .. } => &[],
            IpcKind::Queue { messages, .. } => messages,
        }
    }
}
