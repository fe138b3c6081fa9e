// SPDX-License-Identifier: GPL-2.0-only
//! What all programs share: start, historic words, errors and exit status.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use clap_complete::CompleteEnv;
use mosix::nodes::Nodes;
use mosix::{Error, Place, Result, System};

use crate::output::say;
use crate::pages;

/// The exit status of every program but `mosrun`, as its documentation shows it.
pub const EXIT_STATUS: &str = "  0  success
  1  the operation failed
  2  invalid command line
  3  the node is unreachable or not configured
  4  permission denied";

/// One program.
pub trait Program: Parser {
    /// The section of its manual page.
    const SECTION: u8 = 1;
    /// Its exit status, for people.
    const EXIT_STATUS: &'static str = EXIT_STATUS;
    /// Its exit status when the command line makes no sense.
    const USAGE: u8 = 2;

    /// The subcommands that its help lists; all of them if there are none here.
    const LISTED: &'static [&'static str] = &[];

    /// Rewrite historic words that a modern parser would misread.
    fn modernise(args: Vec<OsString>) -> Vec<OsString> {
        args
    }

    /// Do what the command line says.
    fn run(self, system: &System) -> Result<()>;

    /// The exit status that stands for an error.
    fn status(error: &Error) -> u8 {
        error.exit() as u8
    }
}

/// The command line of a program, its exit status included in the help.
pub fn command<P: Program>() -> clap::Command {
    let mut command = P::command();
    if !P::LISTED.is_empty() {
        // The word help comes with building.
        command.build();
        command = command.mut_subcommands(|word| {
            let listed = P::LISTED.contains(&word.get_name());
            word.hide(!listed)
        });
    }
    let status = format!("Exit status:\n{}", P::EXIT_STATUS);
    let more = command.get_after_long_help().map(ToString::to_string);
    let mut long = more.map_or(status.clone(), |more| format!("{more}\n\n{status}"));
    let examples = pages::of(command.get_name()).help();
    if !examples.is_empty() {
        long.push_str(&format!("\n\nExamples:{examples}"));
    }
    command.after_help(status).after_long_help(long)
}

/// A number of seconds on a command line.
pub fn seconds(text: &str) -> std::result::Result<Duration, String> {
    // Longer than anybody waits, and short enough to be added to any time.
    let most = Duration::from_secs(u32::MAX.into());
    let number = text.parse().ok();
    number
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .filter(|time| *time <= most)
        .ok_or_else(|| format!("'{text}' is not a number of seconds"))
}

/// A node on a command line, by its number or name.
pub fn node(word: &str) -> std::result::Result<u16, String> {
    word.parse().or_else(|_| System::from_env().node_id(word)).map_err(|error| error.to_string())
}

/// A node as for [`node`], or home.
pub fn place(word: &str) -> std::result::Result<Place, String> {
    System::from_env().place(word).map_err(|error| error.to_string())
}

/// Nodes on a command line, such as `1,3-5,beta`.
pub fn nodes(words: &str) -> std::result::Result<Nodes, String> {
    System::from_env().node_set(words).map_err(|error| error.to_string())
}

/// The whole life of a program.
pub fn main<P: Program>() -> ExitCode {
    // A shell that completes a line asks by an environment variable.
    CompleteEnv::with_factory(command::<P>).complete();
    let args = P::modernise(std::env::args_os().collect());
    let parsed = command::<P>().try_get_matches_from(args);
    let program = match parsed.and_then(|matches| P::from_arg_matches(&matches)) {
        Ok(program) => program,
        Err(error) => {
            // Nothing is left to be said if the terminal is gone.
            let _ = error.print();
            return if error.use_stderr() { P::USAGE.into() } else { ExitCode::SUCCESS };
        }
    };
    match program.run(&System::from_env()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(P::command().get_name(), &error);
            P::status(&error).into()
        }
    }
}
