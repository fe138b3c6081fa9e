// SPDX-License-Identifier: GPL-2.0-only
//! The `ninja` wrapper of `mosrun --wide`: see [`programs::wide::wrapper`].

use std::process::ExitCode;

fn main() -> ExitCode {
    programs::wide::wrapper::ninja()
}
