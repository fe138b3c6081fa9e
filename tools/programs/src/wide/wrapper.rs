// SPDX-License-Identifier: GPL-2.0-only
//! The wrappers for `nproc` and `ninja`.
//!
//! A wrapper executes the real program, which still parses all options. Outside `mosrun --wide` it
//! adds nothing, because build systems record its absolute path and call it later.

use std::env;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use super::{find_program, inherited_count, is_wrapper_directory, makeflags, search_path};
use crate::output::say;

/// Executes `nproc` so that it prints the cluster's count.
///
/// `nproc` prints `OMP_NUM_THREADS` if that is set, and still applies `OMP_THREAD_LIMIT`,
/// `--ignore` and `--all`. Only the `nproc` process gets the variable.
pub fn nproc() -> ExitCode {
    execute("nproc", |command, count| {
        if !env::var("OMP_NUM_THREADS").is_ok_and(|value| is_thread_count(&value)) {
            command.env("OMP_NUM_THREADS", count.to_string());
        }
    })
}

/// Executes `ninja` with `-jCOUNT` as its first argument, which any later `-j` overrides.
pub fn ninja() -> ExitCode {
    execute("ninja", |command, count| {
        if !uses_jobserver(command.get_program()) {
            command.arg(format!("-j{count}"));
        }
    })
}

/// Returns whether `nproc` accepts `value` as `OMP_NUM_THREADS`: a list whose first entry is a
/// positive number.
fn is_thread_count(value: &str) -> bool {
    let first = value.split(',').next().unwrap_or_default().trim();
    first.bytes().all(|byte| byte.is_ascii_digit()) && first.bytes().any(|byte| byte != b'0')
}

/// Returns whether `ninja` would take its jobs from a jobserver. Ninja does so since version 1.13,
/// unless it gets `-j`.
fn uses_jobserver(ninja: &OsStr) -> bool {
    let version = || {
        let output = Command::new(ninja).arg("--version").output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        let mut numbers = text.trim().split('.').map(str::parse::<u32>);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    };
    env::var_os("MAKEFLAGS").is_some_and(|flags| makeflags::has_fifo_jobserver(flags.as_bytes()))
        && version().is_some_and(|version| version >= (1, 13))
}

/// Replaces this process with the real program `name`, after `widen` has adjusted the command if
/// the process runs under `mosrun --wide`. Returns a shell's exit status if that fails.
fn execute(name: &str, widen: impl FnOnce(&mut Command, u32)) -> ExitCode {
    let Some(mut command) = real_command(name) else {
        say(name, "command not found");
        return ExitCode::from(127);
    };
    let mut args = env::args_os();
    if args.next().is_some_and(|arg0| arg0 == name) {
        command.arg0(name);
    }
    if let Some(count) = inherited_count() {
        widen(&mut command, count);
    }
    let error = command.args(args).exec();
    say(name, &error);
    ExitCode::from(if error.kind() == ErrorKind::NotFound { 127 } else { 126 })
}

/// Returns a command for the real program `name`.
///
/// The search starts after the wrapper's directory, because an earlier entry of `PATH` may hold a
/// third-party wrapper that has called this one.
fn real_command(name: &str) -> Option<Command> {
    let mut path = search_path();
    let own = path.iter().position(|directory| is_wrapper_directory(directory, name));
    if let Some(program) = find_program(&path[own.unwrap_or(0)..], name) {
        return Some(Command::new(program));
    }
    // The job has reordered `PATH`. Hide this wrapper from the earlier program to prevent a loop.
    path.retain(|directory| !is_wrapper_directory(directory, name));
    let mut command = Command::new(find_program(&path, name)?);
    command.env("PATH", env::join_paths(path).ok()?);
    Some(command)
}
