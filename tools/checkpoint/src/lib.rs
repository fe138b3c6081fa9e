// SPDX-License-Identifier: GPL-2.0-only
//! Saves a job to a checkpoint file, and restarts it from there.
//!
//! The kernel freezes processes and transfers their state through `/proc/PID/image`. This library
//! translates between those frames and the stored format, and handles everything that the processes
//! share with each other or with the system. It never prints.
//!
//! See Documentation/openmosix/internals/checkpoints.rst.

mod durability;
mod error;
mod helper;
mod holders;
mod image;
mod keep_dir;
pub mod manifest;
mod owner;
mod proc;
mod processor;
mod record;
pub mod restart;
pub mod save;
mod signals;
pub mod store;
pub mod supervisor;
mod upgrade;
pub mod watcher;

pub use error::{Error, Result};
pub use signals::exit_like;
pub use upgrade::defer_to_previous;

/// The size of a page in bytes.
const PAGE: u64 = pure::wire::PAGE as u64;

/// Does the work of a helper and exits, if this library has started the program as one. Every
/// program that saves or restarts jobs calls this first.
pub fn run_helper() {
    // A watcher starts the other helpers, which inherit its variable.
    record::run_helper();
    restart::run_helper();
    watcher::run_helper();
}

/// Receives the progress and the warnings of a long operation.
pub trait Observer {
    /// Reports that `done` of about `total` bytes have been transferred.
    fn progress(&mut self, _done: u64, _total: u64) {}

    /// Reports repeatedly that a save waits for the disk, after it has copied the job.
    fn syncing(&mut self) {}

    /// Reports that a restarted job runs, with the id of its main process unless that has exited.
    fn running(&mut self, _main: Option<u32>) {}

    /// Reports something that the user should know, as a sentence without a full stop.
    fn note(&mut self, text: &str);
}
