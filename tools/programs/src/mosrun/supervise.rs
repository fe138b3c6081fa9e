// SPDX-License-Identifier: GPL-2.0-only
//! `mosrun -A`: periodic checkpoints, and a restart after the loss of a node.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use checkpoint::supervisor::{OnLoss, Supervision};
use clap::ValueHint;
use mosix::{Error, Result, System};

use crate::output::say;
use crate::progress::Progress;

/// The longest interval in minutes: a year.
const MAX_MINUTES: f64 = 366.0 * 24.0 * 60.0;

/// The options for periodic checkpoints.
#[derive(clap::Args, Debug)]
pub(super) struct Checkpoints {
    /// Save the job every MINUTES, such as 10 or 0.5, and restart it when a node is lost
    #[arg(short = 'A', long, value_name = "MINUTES", value_parser = minutes)]
    auto: Option<Duration>,

    /// Write the checkpoints to FILE, and not to a new file in ~/.local/state/openmosix
    #[arg(short = 'C', long, value_name = "FILE", requires = "auto",
          value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,

    /// Select the jobs that are restarted when a node is lost [default: auto]
    #[arg(long, value_name = "WHEN", requires = "auto", ignore_case = true)]
    lost: Option<Lost>,

    /// After a restart, succeed although the job's earlier lines in a shared log may have made it
    /// skip work
    #[arg(long, requires = "auto")]
    shared_logs: bool,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Lost {
    /// Jobs without a pipe or a socket to the outside, which cannot be rewound
    Auto,
    /// Also jobs with such a pipe or socket; a job with its own security label is never restarted
    Always,
    /// None; only save the job
    Never,
}

fn minutes(text: &str) -> std::result::Result<Duration, String> {
    let number = text.trim().parse().ok().filter(|it| *it > 0.0 && *it <= MAX_MINUTES);
    let number: f64 = number.ok_or("expected a positive number of minutes, such as 10 or 0.5")?;
    Ok(Duration::from_secs_f64(number * 60.0))
}

impl Checkpoints {
    pub(super) fn are_wanted(&self) -> bool {
        self.auto.is_some()
    }

    /// With `-A`, runs the same command line under supervision, and exits like the job.
    pub(super) fn supervise(&self, system: &System, program: &OsStr) -> Result<()> {
        let Some(interval) = self.auto else { return Ok(()) };
        system.require_openmosix()?;
        checkpoint::defer_to_previous("mosrun")?;
        let file = match &self.file {
            Some(file) => file.clone(),
            None => {
                let name = Path::new(program).file_name().unwrap_or_default().to_string_lossy();
                let file = checkpoint::save::default_file(&name, std::process::id())?;
                say("mosrun", format_args!("checkpoints go to {}", file.display()));
                file
            }
        };
        let on_loss = match self.lost {
            None | Some(Lost::Auto) => OnLoss::Auto,
            Some(Lost::Always) => OnLoss::Always,
            Some(Lost::Never) => OnLoss::Never,
        };
        let own = std::env::current_exe().map_err(|error| Error::io("/proc/self/exe", error))?;
        let (mut command, mut words) = (Command::new(own), std::env::args_os());
        // The name selects the options of an alias.
        command.arg0(words.next().unwrap_or_default()).args(words);
        let supervision =
            Supervision { file, interval, on_loss, accepts_shared_logs: self.shared_logs };
        checkpoint::exit_like(supervision.run(command, &mut Progress::notes_only("mosrun"))?)
    }
}
