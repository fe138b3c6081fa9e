// SPDX-License-Identifier: GPL-2.0-only
//! Restarts a job from a checkpoint.
//!
//! Locks in the job's memory contain thread ids, and its deadlines refer to the monotonic clock, so
//! the job gets pid and time namespaces of its own:
//!
//! ```text
//! mosrestore          checks the files; then forwards signals, and ends like the job
//! └─ init             pid 1: loads the job, rolls its files back, and adopts its orphans
//!    └─ parent        has the id of the job's former parent, and reports its exit
//!       └─ the job
//! ```
//!
//! The two helpers are further instances of the current program: see [`crate::run_helper`].

mod barriers;
mod contents;
mod files;
mod guard;
mod init;
mod ipc;
mod kept;
mod launch;
mod memory;
mod namespaces;
mod objects;
mod obstacle;
mod opens;
mod pages;
mod placement;
mod plan;
mod preparation;
mod process;
mod proxy;
mod sandbox;
mod sockets;
mod thread;
mod tree;
pub(crate) mod vdso;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::Result;

pub(crate) use guard::{guarded_places, is_guard};
pub(crate) use namespaces::probe as probe_namespaces;
pub use obstacle::{Obstacle, Override};
pub(crate) use placement::check_size;
pub(crate) use plan::obstacles_at_save;
pub use preparation::Restart;

/// The name of init once the job runs, and that of the parent.
pub(crate) const INIT_NAME: &str = "mosrestore-init";
pub(crate) const PARENT_NAME: &str = "mosrestore-wait";
/// The environment variable that makes the program a helper.
const HELPER: &str = "OPENMOSIX_RESTART_HELPER";

/// The user's choices for a restart.
#[derive(Default, Clone)]
pub struct Options {
    /// The checkpoint. The newer contents of files are kept beside it.
    pub path: PathBuf,
    /// Descriptors of the job, and the files that take the place of theirs.
    pub substitutes: Vec<(u32, PathBuf)>,
    /// Directories that have moved since the save, each with its new path.
    pub relocations: Vec<(PathBuf, PathBuf)>,
    /// The kinds of obstacles that do not prevent the restart.
    pub overrides: Vec<Override>,
    /// Whether `mosrun -A` restarts the job, which then treats the changes of other programs as if
    /// it had not been interrupted.
    pub is_supervised: bool,
    /// Whether a supervised restart makes only the copies that it must keep.
    pub omits_precautions: bool,
}

/// A line that a helper sends to `mosrestore`.
#[derive(Serialize, Deserialize)]
enum Report {
    Progress {
        done: u64,
        total: u64,
    },
    Note(String),
    Failed(String),
    /// Another program has begun to write to the file with this index, which therefore stays.
    Shared(usize),
    /// The job and its files are ready. Init waits for a line before it lets the job run.
    Loaded,
    /// The job runs.
    Running,
    /// The main process has stopped or exited with this wait status.
    Changed(i32),
    /// All commands of the job have exited, and init no longer dies with `mosrestore`.
    Ended,
}

impl Report {
    fn send(&self) {
        use std::io::Write;
        // One write keeps the lines of the two helpers apart. Without a reader they are killed.
        let line = serde_json::to_string(self).unwrap_or_default() + "\n";
        let _ = std::io::stdout().write_all(line.as_bytes());
    }
}

/// Does the work of a helper and exits, if a restart has started the program as one.
pub(crate) fn run_helper() {
    guard::run_helper();
    let Ok(role) = std::env::var(HELPER) else { return };
    let result: Result<()> = match role.parse() {
        Ok(main) => init::run_parent(main),
        Err(_) if role == namespaces::PROBE => namespaces::run_probe(),
        Err(_) => init::run(),
    };
    if let Err(error) = &result {
        Report::Failed(error.to_string()).send();
    }
    std::process::exit(result.is_err().into())
}
