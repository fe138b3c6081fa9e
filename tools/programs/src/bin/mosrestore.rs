// SPDX-License-Identifier: GPL-2.0-only
//! Restart a job from a checkpoint: see [`programs::mosrestore`].

use std::process::ExitCode;

fn main() -> ExitCode {
    checkpoint::run_helper();
    programs::cli::main::<programs::mosrestore::Mosrestore>()
}
