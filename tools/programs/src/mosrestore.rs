// SPDX-License-Identifier: GPL-2.0-only
//! `mosrestore`: restart a job from a checkpoint.

mod info;

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;

use checkpoint::restart::{Options, Override, Restart};
use checkpoint::store::Checkpoint;
use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Parser, ValueHint};
use mosix::{Error, Result, System};

use crate::cli::Program;
use crate::output::Json;
use crate::progress::Progress;

const OVERRIDES: &str = "Overrides (each obstacle that one overrides is printed)";

/// Restart a job from a checkpoint
///
/// Works after a reboot, and on any node that has the job's files. The node becomes the job's home.
/// The job keeps its process IDs in namespaces of its own. mosrestore waits for the job, forwards
/// signals to it, and exits with its status. Executing the checkpoint itself does the same, as does
/// ld-chpox.
///
/// Nothing is modified unless the checkpoint is intact, the processor is suitable, and the job's
/// input files are unchanged. The changes that the job has made to files since the save are then
/// undone, and the newer contents are kept beside the checkpoint. The restart is refused if that
/// would remove the work of another program. The standard streams of mosrestore replace a terminal,
/// and pipes to programs outside the job.
///
/// The job gets the processors and the memory back that it had reserved with mosrun. A process that
/// does not fit into this node's memory is loaded on another node. If no node has room now,
/// mosrestore says so and waits; if none is large enough, the restart is refused.
///
/// For a checkpoint on NFS or a similar file system, large copies go to /var/tmp. The environment
/// variable OPENMOSIX_KEEP_DIR names another directory for all copies.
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

    /// Look for the job's files below NEW, if they were below the directory OLD
    #[arg(long, value_name = "OLD=NEW",
          value_parser = OsStringValueParser::new().try_map(relocation))]
    relocate: Vec<(PathBuf, PathBuf)>,

    /// Restart although files that the job reads have changed or are missing
    #[arg(long, help_heading = OVERRIDES)]
    changed_inputs: bool,

    /// Restart although the job would find other inode numbers, device numbers or directory positions
    #[arg(long, help_heading = OVERRIDES)]
    other_inodes: bool,

    /// Roll files back although other programs may have changed them; copies are kept, except of
    /// the job's own local output on a full disk
    #[arg(long, help_heading = OVERRIDES)]
    discard_changes: bool,

    /// Continue at the present end of an output that cannot be rolled back
    #[arg(long, help_heading = OVERRIDES)]
    keep_output: bool,

    /// Restart although a running process uses the job's files
    #[arg(long, help_heading = OVERRIDES)]
    busy_files: bool,

    /// Succeed although the job's earlier lines in a shared log may have made it skip work
    #[arg(long, help_heading = OVERRIDES)]
    shared_logs: bool,

    /// Restart without a security label, or a sandbox that the checkpoint lacks
    #[arg(long, help_heading = OVERRIDES)]
    unconfined: bool,

    /// Restart a thread that was stopped within the vDSO of another kernel
    #[arg(long, help_heading = OVERRIDES)]
    other_vdso: bool,

    /// Set all of these options
    #[arg(short, long, help_heading = OVERRIDES)]
    force: bool,

    /// Used by mosrun -A: treat the changes of other programs as an undisturbed job would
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

fn relocation(word: OsString) -> std::result::Result<(PathBuf, PathBuf), &'static str> {
    let parts = word.as_bytes().splitn(2, |byte| *byte == b'=').filter(|it| !it.is_empty());
    let mut paths = parts.map(|it| PathBuf::from(OsString::from_vec(it.into())));
    paths.next().zip(paths.next()).ok_or("expected two directories, such as /scratch/run=/data/run")
}

impl Program for Mosrestore {
    const EXIT_STATUS: &'static str =
        "  125  the job was not restarted or, with -I, cannot be; or it may have skipped work
  otherwise that of the job, or 0 with -I";
    const USAGE: u8 = 125;

    fn run(self, system: &System) -> Result<()> {
        checkpoint::defer_to_previous("mosrestore")?;
        let overrides = [
            (self.changed_inputs, Override::ChangedInputs),
            (self.other_inodes, Override::OtherInodes),
            (self.discard_changes, Override::DiscardChanges),
            (self.keep_output, Override::KeepOutput),
            (self.busy_files, Override::BusyFiles),
            (self.shared_logs, Override::SharedLogs),
            (self.unconfined, Override::Unconfined),
            (self.other_vdso, Override::OtherVdso),
        ];
        let checkpoint = Checkpoint::open(&self.file)?;
        let options = Options {
            path: self.file,
            substitutes: self.open,
            relocations: self.relocate,
            overrides: overrides
                .into_iter()
                .filter(|it| it.0 || self.force)
                .map(|it| it.1)
                .collect(),
            is_supervised: self.supervised,
            omits_precautions: false,
        };
        let restart = Restart::new(checkpoint, options, !self.info)?;
        if self.info {
            return info::show(&restart, &self.json);
        }
        system.require_openmosix()?;
        checkpoint::exit_like(restart.run(&mut Progress::new("mosrestore", "loading"))?)
    }

    fn status(_: &Error) -> u8 {
        125
    }
}
