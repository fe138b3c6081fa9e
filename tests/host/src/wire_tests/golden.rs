// SPDX-License-Identifier: GPL-2.0-only

//! The bytes of one message of each kind, as the protocol has them.
//!
//! `golden.txt` has a line for each kind: number, name, length, checksum, the first 64 bytes, and
//! the maximum length.

use super::samples::payload;
use crate::{
    golden::{check, checksum, format_version},
    wire::{Kind, VERSION},
};

fn line(kind: Kind) -> String {
    let payload = payload(kind);
    let digits: String = payload
        .iter()
        .take(64)
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!(
        "{:04x} {} {} {:016x} [{digits}] {}",
        kind.number(),
        kind.name(),
        payload.len(),
        checksum(&payload),
        kind.max_len()
    )
}

#[test]
fn golden_messages() {
    let lines: Vec<String> = Kind::all().map(line).collect();
    let versions = [("format", format_version()), ("protocol", VERSION.into())];
    check("wire_tests/golden.txt", &versions, &lines);
}
