// SPDX-License-Identifier: GPL-2.0-only
//! Save a job when it receives a signal: see [`programs::chpoxctl`].

use std::process::ExitCode;

fn main() -> ExitCode {
    checkpoint::run_helper();
    programs::cli::main::<programs::chpoxctl::Chpoxctl>()
}
