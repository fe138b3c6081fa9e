// SPDX-License-Identifier: GPL-2.0-only

//! Rewrites the files that are generated from the schema of `openmosix/pure/wire/`.
//!
//! `make format` runs this program, and its test fails if a file is out of date.

mod definitions;
mod manual;
mod python;
mod text;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Returns the path and the contents of each generated file.
fn files() -> [(PathBuf, String); 2] {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let manual = top.join("Documentation/openmosix/internals/messages.rst");
    let python = top.join("tests/cluster/guest/messages.py");
    [(manual, manual::page()), (python, python::module())]
}

fn is_current(path: &Path, contents: &str) -> bool {
    fs::read_to_string(path).is_ok_and(|old| old == contents)
}

fn main() -> io::Result<()> {
    for (path, contents) in files() {
        if !is_current(&path, &contents) {
            fs::write(path, contents)?;
        }
    }
    Ok(())
}

#[test]
fn generated_files_are_current() {
    for (path, contents) in files() {
        assert!(
            is_current(&path, &contents),
            "{} is out of date: run make format",
            path.display()
        );
    }
}
