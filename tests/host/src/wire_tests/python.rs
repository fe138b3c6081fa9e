// SPDX-License-Identifier: GPL-2.0-only

//! The generated Python codec, which `python_codec.py` tests with the samples.

use super::samples::payload;
use crate::wire::Kind;
use std::{path::Path, process::Command};

#[test]
fn python_codec_has_the_golden_bytes() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let samples = Kind::all().map(|kind| {
        let digits = payload(kind).into_iter().map(|byte| format!("{byte:02x}"));
        format!("{kind:?}={}", digits.collect::<String>())
    });
    let output = Command::new("python3")
        .arg("-B")
        .arg(here.join("src/wire_tests/python_codec.py"))
        .args(samples)
        .env("PYTHONPATH", here.join("../cluster/guest"))
        .output()
        .expect("python3");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
}
