// SPDX-License-Identifier: GPL-2.0-only
//! The description of a saved job, which a checkpoint stores as JSON.
//!
//! Every later release must read this format. Add a field with `#[serde(default)]`, and never
//! change the meaning of one. If an older release must not ignore the field, also add a name to
//! [`Manifest::requires`].

mod context;
mod files;
mod memory;
mod objects;
mod process;
mod resources;
mod sandbox;
mod sockets;
mod validate;

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

pub use context::*;
pub use files::*;
pub use memory::Inheritance;
pub use objects::*;
pub use process::*;
pub use resources::Declaration;
pub use sandbox::*;
pub use sockets::*;
pub use validate::{MAX_PROCESSES, MAX_THREADS};

/// The feature of a checkpoint in which a process has [`Process::guards`].
pub(crate) const GUARD_REGIONS: &str = "guard_regions";
/// The feature of a checkpoint in which a process has confinement that a restart cannot restore.
pub(crate) const CONFINEMENT: &str = "confinement";

/// Returns the first of the required features that this release does not know.
pub(crate) fn unknown_feature(requires: &[String]) -> Option<&String> {
    requires.iter().find(|feature| ![GUARD_REGIONS, CONFINEMENT].contains(&feature.as_str()))
}

/// A saved job.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Manifest {
    /// The features that a reader must know.
    pub requires: Vec<String>,
    /// The name of the home node.
    pub host: String,
    /// The release of its kernel.
    pub kernel: String,
    /// The job's clocks.
    pub clocks: Clocks,
    /// The instruction set that the job may rely on.
    pub processor: Processor,
    /// The vDSO of the kernel.
    pub vdso: Vdso,
    /// The id of the process that started the job, and is not part of it.
    pub caller: u32,
    /// The id of the process whose exit status is that of the job.
    pub main: u32,
    /// The ids of its processes.
    #[serde(default)]
    pub owner: Option<Owner>,
    /// The record of its changes to files since the save.
    #[serde(default)]
    pub record: Option<RecordName>,
    /// The logs in which an earlier restart has left lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog: Option<Backlog>,
    /// The beginnings of the paths at which its earlier restarts have kept copies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<Name>,
    /// A path on each file system from which it may be copying.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traversals: Vec<Traversal>,
    /// The temporary directories that it needs, parents first.
    #[serde(default)]
    pub directories: Vec<Directory>,
    /// The signals that save it.
    #[serde(default)]
    pub triggers: Vec<Trigger>,
    /// The live processes, parents first.
    pub processes: Vec<Process>,
    /// The processes that have exited, and for which their parents have yet to wait.
    pub zombies: Vec<Zombie>,
    /// The files that are open or mapped.
    pub files: Vec<File>,
    /// The pipes within the job.
    pub pipes: Vec<Pipe>,
    /// The open file descriptions.
    pub opens: Vec<Open>,
    /// The System V objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ipc: Vec<IpcObject>,
    /// The Landlock domains and the seccomp filters.
    #[serde(default)]
    pub sandboxes: Sandboxes,
}

impl Manifest {
    /// Returns all data that the manifest refers to.
    pub fn contents(&self) -> impl Iterator<Item = &Content> {
        self.processes.iter().map(|process| &process.memory).chain(self.other_contents())
    }

    /// Returns the data other than the private memory of the processes.
    pub(crate) fn other_contents(&self) -> impl Iterator<Item = &Content> {
        let files = self.files.iter().filter_map(|file| file.content.as_ref());
        let messages = self.opens.iter().flat_map(|open| match &open.kind {
            OpenKind::SocketPair(end) => end.messages.as_slice(),
            _ => &[],
        });
        files
            .chain(self.pipes.iter().map(|pipe| &pipe.content))
            .chain(messages)
            .chain(self.ipc.iter().flat_map(IpcObject::contents))
            .chain([&self.vdso.code])
    }

    /// Returns the processes that the caller has started, as opposed to their descendants.
    pub fn roots(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|process| process.identity.parent == Parent::Caller)
    }

    /// Returns the standard streams that are pipes or sockets whose other end is outside the job.
    pub fn outside_streams(&self) -> Vec<u32> {
        let number = |open: &Open| match open.kind {
            OpenKind::Inherited { number, is_terminal: false } => Some(number),
            _ => None,
        };
        self.opens.iter().filter_map(number).collect()
    }
}

/// Clock readings in nanoseconds.
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug)]
pub struct Clocks {
    /// `CLOCK_REALTIME`: when the job was saved.
    pub realtime: i64,
    /// `CLOCK_MONOTONIC`.
    pub monotonic: i64,
    /// `CLOCK_BOOTTIME`.
    pub boottime: i64,
}

/// Processor features, by their names in `/proc/cpuinfo`.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Processor {
    /// The features that the new processor must have.
    pub present: Vec<String>,
    /// The features that it must not have.
    pub absent: Vec<String>,
}

/// The code that the kernel maps into each process.
#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Vdso {
    /// The size of the data pages below the code, in bytes.
    pub data_size: u64,
    /// The size of the code in bytes.
    pub code_size: u64,
    /// The code, an ELF image.
    pub code: Content,
}

/// A sparse sequence of bytes in the data section: see [`crate::store`].
#[derive(Serialize, Deserialize, Default, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Content {
    /// The offset of the first segment in the checkpoint.
    pub offset: u64,
    /// The size of all segments in bytes.
    pub length: u64,
    /// The hash of the hashes of the segments.
    pub hash: u64,
}

/// Bytes that are stored as hexadecimal digits.
#[derive(Serialize, Deserialize, Default, Clone, Debug, PartialEq, Eq)]
#[serde(transparent)]
pub struct Bytes(#[serde(with = "hex::serde")] pub Vec<u8>);

/// A name or a path: a string if it is valid UTF-8, otherwise an array of bytes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(untagged)]
pub enum Name {
    /// Valid UTF-8.
    Text(String),
    /// Anything else.
    Raw(Vec<u8>),
}

impl Name {
    /// Returns the bytes of the name.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Raw(bytes) => bytes,
        }
    }

    /// Returns the name as a path.
    pub fn path(&self) -> &Path {
        Path::new(std::ffi::OsStr::from_bytes(self.bytes()))
    }
}

impl Default for Name {
    fn default() -> Self {
        Self::Text(String::new())
    }
}

impl From<Vec<u8>> for Name {
    fn from(bytes: Vec<u8>) -> Self {
        String::from_utf8(bytes).map_or_else(|error| Self::Raw(error.into_bytes()), Self::Text)
    }
}

impl From<PathBuf> for Name {
    fn from(path: PathBuf) -> Self {
        OsString::from(path).into_vec().into()
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        String::from_utf8_lossy(self.bytes()).fmt(f)
    }
}
