// SPDX-License-Identifier: GPL-2.0-only
//! The container format of a checkpoint. Versions 1 and 2 differ only in the manifest.
//!
//! ```text
//! header     4 KiB: the interpreter line, a line of JSON that locates the manifest, and zeros
//! data       the segments of each content, without gaps
//! manifest   JSON, up to the end of the file
//! ```
//!
//! A segment is an index page followed by its extents, each padded with zeros to whole pages. The
//! index has little-endian 64-bit words: the hash of the rest of the segment, the number of extents,
//! and the position and length of each. Positions ascend, and bytes without an extent are zeros.
//! All hashes are XXH64, and every byte of the file is covered by one or has a fixed value.

mod disk;
mod pipeline;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

pub use reader::Checkpoint;
pub(crate) use writer::{ContentWriter, Writer};

/// The version of the format that this release writes.
pub const FORMAT: u32 = 2;
/// The maximum size of a manifest in bytes.
const MAX_MANIFEST: u64 = 64 << 20;

const INTERPRETER: &str = "#!/usr/bin/env mosrestore\n";
const PAGE: usize = pure::wire::PAGE;
/// The maximum size of an extent, and of a segment with its index.
const MAX_EXTENT: usize = pure::wire::BULK;
const MAX_SEGMENT: usize = PAGE + 4 * MAX_EXTENT;
/// The maximum number of extents in a segment.
const MAX_EXTENTS: usize = PAGE / 16 - 1;

/// The second line of the header.
#[derive(Serialize, Deserialize, PartialEq)]
struct Header {
    format: u32,
    manifest_offset: u64,
    manifest_length: u64,
    manifest_hash: u64,
}

impl Header {
    fn encode(&self) -> Vec<u8> {
        let line = serde_json::to_string(self).unwrap_or_default();
        let mut page = format!("{INTERPRETER}{line}\n").into_bytes();
        page.resize(PAGE, 0);
        page
    }
}

fn hash(bytes: &[u8]) -> u64 {
    xxh64(bytes, 0)
}

/// Returns the hash of a content after one more segment.
fn chain(before: u64, segment: u64) -> u64 {
    xxh64(&segment.to_le_bytes(), before)
}

/// Returns whether all bytes are zero.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE).all(|page| page == &[0; PAGE][..page.len()])
}
