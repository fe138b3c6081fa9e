// SPDX-License-Identifier: GPL-2.0-only
//! `mosrestore`: restart a job from a checkpoint.

mod info;

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;

use checkpoint::restart::{self, Options};
use checkpoint::store::Checkpoint;
use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Parser, ValueHint};
use mosix::{Error, Result, System};

use crate::cli::Program;
use crate::output::Json;
use crate::progress::Progress;

/// Restart a job from a checkpoint
///
/// Works after a reboot, and on any node that has the job's files. The node becomes the job's home.
/// The job keeps its process IDs in namespaces of its own. mosrestore waits for the job, forwards
/// signals to it, and exits with its status. Executing the checkpoint itself does the same, as does
/// ld-chpox.
///
/// Nothing is modified unless the checkpoint is intact, the processor is suitable, and the job's
/// input files are unchanged. Files that the job writes are then rolled back to their saved state,
/// and their newer contents are kept beside the checkpoint. The standard streams of mosrestore
/// replace a terminal, and pipes to programs outside the job.
///
/// A checkpoint is a program: restart only those that you trust. The job gets the rights of the
/// caller; root restarts it as the owner of the file.
#[derive(Parser, Debug)]
#[command(name = "mosrestore", version, mut_arg("json", |json| json.requires("info")))]
pub struct Mosrestore {
    /// Show the job and what prevents its restart, and change nothing
    #[arg(short = 'I', long)]
    info: bool,

    /// Use FILE in place of the file or stream behind the job's descriptor FD
    #[arg(short = 'O', long, value_name = "FD=FILE",
          value_parser = OsStringValueParser::new().try_map(substitute))]
    open: Vec<(u32, PathBuf)>,

    /// Restart despite changed or busy files, the loss of a sandbox, or a stop in another vDSO
    #[arg(short, long)]
    force: bool,

    /// Used by mosrun -A: create missing inputs, and share logs with other programs
    #[arg(long, hide = true)]
    supervised: bool,

    #[command(flatten)]
    json: Json,

    /// Checkpoint written by migrate, mosrun -A or chpoxctl
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
}

fn substitute(word: OsString) -> std::result::Result<(u32, PathBuf), &'static str> {
    let mut parts = word.as_bytes().splitn(2, |byte| *byte == b'=');
    let number = parts.next().and_then(|it| std::str::from_utf8(it).ok()?.trim().parse().ok());
    let path = parts.next().filter(|it| !it.is_empty()).map(|it| OsString::from_vec(it.into()));
    number.zip(path.map(PathBuf::from)).ok_or("expected a descriptor and a file, such as 1=run.out")
}

impl Program for Mosrestore {
    const EXIT_STATUS: &'static str = "  125  the job was not restarted or, with -I, cannot be
  otherwise that of the job, or 0 with -I";
    const USAGE: u8 = 125;

    fn run(self, system: &System) -> Result<()> {
        let checkpoint = Checkpoint::open(&self.file)?;
        restart::become_owner(&checkpoint)?;
        let options = Options {
            path: self.file,
            substitutes: self.open,
            force: self.force,
            is_supervised: self.supervised,
        };
        if self.info {
            return info::show(&checkpoint, &options, &self.json);
        }
        system.require_openmosix()?;
        let mut progress = Progress::new("mosrestore", "loading");
        checkpoint::exit_like(restart::restart(checkpoint, &options, &mut progress)?)
    }

    fn status(_: &Error) -> u8 {
        125
    }
}
