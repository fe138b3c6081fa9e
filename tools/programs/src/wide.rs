// SPDX-License-Identifier: GPL-2.0-only
//! `mosrun --wide`: the environment that sizes a job for the cluster.
//!
//! Tools that read a job count from the environment get a variable. `nproc` and `ninja` get a
//! [`wrapper`] in `PATH`, and Python gets `tools/wide/sitecustomize.py` in `PYTHONPATH`.
//! `OMP_NUM_THREADS` and the affinity mask stay unchanged, because all threads of a process run on
//! one node.

use std::env;
use std::ffi::OsString;
use std::num::NonZero;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use mosix::System;
use mosix::user::can_execute;

use crate::nproc::Nproc;
use crate::output::say;

mod makeflags;
pub mod wrapper;

/// The variable that holds the processor count. The wrappers change nothing without it.
const COUNT: &str = "OPENMOSIX_NPROC";

/// The parent of the wrapper directories, relative to the installation prefix. Each wrapper is
/// `NAME/NAME` below it, so that `PATH` can list only the wrappers of installed programs.
const WRAPPERS: &str = "lib/openmosix/wide";

/// The variables that get the count as their whole value. The last is set only with `MAKEFLAGS`.
const VARIABLES: [&str; 3] = ["PYTHON_CPU_COUNT", "CARGO_BUILD_JOBS", "CMAKE_BUILD_PARALLEL_LEVEL"];

/// Sets the environment of `command` so that its process tree sizes itself for the cluster, or for
/// the processors that it has `reserved`.
pub fn configure(command: &mut Command, system: &System, reserved: Option<u32>) {
    // Keep the count of an outer `mosrun --wide`, which the other variables already hold.
    let count = reserved.or_else(inherited_count);
    let count = count.unwrap_or_else(|| Nproc::count(system, "mosrun").cpus);
    command.env(COUNT, count.to_string());

    let [python, cargo, cmake] = VARIABLES;
    let mut variables = vec![python, cargo];
    let flags = |name| env::var_os(name).unwrap_or_default();
    let (make, gnu_make) = (flags("MAKEFLAGS"), flags("GNUMAKEFLAGS"));
    if !makeflags::sets_jobs(make.as_bytes()) && !makeflags::sets_jobs(gnu_make.as_bytes()) {
        command.env("MAKEFLAGS", OsString::from_vec(makeflags::with_jobs(make.as_bytes(), count)));
        // CMake passes this value on make's command line, where it would override the user's flags.
        variables.push(cmake);
    }
    for name in variables.into_iter().filter(|name| env::var_os(name).is_none()) {
        command.env(name, count.to_string());
    }

    match path_with_wrappers() {
        Ok(path) => _ = command.env("PATH", path),
        Err(error) => say("mosrun", format_args!("{error}; nproc and ninja count only this node")),
    }
    match python_path() {
        Ok(path) => _ = command.env("PYTHONPATH", path),
        Err(error) => say("mosrun", format_args!("{error}; joblib counts only this node")),
    }
}

/// Replaces the count of an outer `mosrun --wide` with the `cpus` that a job has reserved. A
/// variable with another value is the user's, and stays.
pub fn replace_inherited_count(command: &mut Command, cpus: u32) {
    let Some(outer) = inherited_count() else { return };
    for name in VARIABLES.into_iter().chain([COUNT]) {
        if env::var(name).is_ok_and(|value| value.parse() == Ok(outer)) {
            command.env(name, cpus.to_string());
        }
    }
    if env::var("MAKEFLAGS").is_ok_and(|flags| flags == format!("-j{outer}")) {
        command.env("MAKEFLAGS", format!("-j{cpus}"));
    }
}

/// Returns the installation prefix of this program.
fn prefix() -> Result<PathBuf, String> {
    let mosrun = env::current_exe().map_err(|error| format!("cannot locate mosrun: {error}"))?;
    Ok(mosrun.ancestors().nth(2).unwrap_or(Path::new("/")).into())
}

/// Returns `PYTHONPATH` with this installation's `sitecustomize` first, and without that of others.
fn python_path() -> Result<OsString, String> {
    let directory = prefix()?.join(WRAPPERS).join("python");
    let module = directory.join("sitecustomize.py");
    if !module.is_file() {
        return Err(format!("{} is not installed", module.display()));
    }
    // An empty entry would add the working directory.
    let inherited = env::var_os("PYTHONPATH").filter(|path| !path.is_empty());
    let others = inherited.iter().flat_map(env::split_paths);
    let others = others.filter(|entry| !is_wrapper_directory(entry, "python"));
    env::join_paths([directory].into_iter().chain(others))
        .map_err(|error| format!("{}: {error}", module.display()))
}

/// Returns the processor count in the environment, if it is valid.
fn inherited_count() -> Option<u32> {
    env::var(COUNT).ok()?.parse().ok().map(NonZero::<u32>::get)
}

/// Returns `PATH` with this installation's wrappers first, and without any other wrappers.
fn path_with_wrappers() -> Result<OsString, String> {
    let (prefix, mut path) = (prefix()?, search_path());
    for name in ["ninja", "nproc"] {
        path.retain(|directory| !is_wrapper_directory(directory, name));
        if find_program(&path, name).is_some() {
            let directory = prefix.join(WRAPPERS).join(name);
            if !can_execute(&directory.join(name)) {
                return Err(format!("{} is not installed", directory.join(name).display()));
            }
            path.insert(0, directory);
        }
    }
    env::join_paths(path).map_err(|error| format!("{}: {error}", prefix.display()))
}

/// Returns the directories of `PATH`, or the default of `execvp()` if it is unset.
fn search_path() -> Vec<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into())).collect()
}

/// Returns whether `directory` holds the wrapper for `name`, of any installation.
fn is_wrapper_directory(directory: &Path, name: &str) -> bool {
    directory.ends_with(Path::new(WRAPPERS).join(name))
}

/// Returns the first program `name` in `directories` that is not a wrapper or a link to one.
fn find_program(directories: &[PathBuf], name: &str) -> Option<PathBuf> {
    let myself = env::current_exe().ok();
    let is_wrapper = |file: &Path| {
        file.canonicalize().is_ok_and(|file| {
            file.parent().is_some_and(|it| is_wrapper_directory(it, name)) || Some(file) == myself
        })
    };
    // An empty entry means the working directory. The dot prevents a second search by `execvp()`.
    let mut files = directories.iter().map(|directory| Path::new(".").join(directory).join(name));
    files.find(|file| can_execute(file) && !is_wrapper(file))
}
