// SPDX-License-Identifier: GPL-2.0-only
//! Recognizes the messages that the commands which run a job leave in its log.
//!
//! Those are neither output that the job must repeat, nor the work of another program.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const PREFIXES: [&[u8]; 3] = [b"mosrun: ", b"mosrestore: ", b"nohup: "];
/// The length of the longest message, in bytes.
const MAX_LENGTH: u64 = 64 << 10;

/// Returns whether `ranges` of a log have more than messages.
pub(super) fn has_output(log: &Path, ranges: &[[u64; 2]]) -> bool {
    let is_messages = |[start, end]: [u64; 2]| -> io::Result<bool> {
        let mut file = File::open(log)?;
        file.seek(SeekFrom::Start(start))?;
        let (mut reader, mut length) = (BufReader::new(file.take(end - start)), 0);
        loop {
            let mut line = Vec::new();
            (&mut reader).take(MAX_LENGTH).read_until(b'\n', &mut line)?;
            if !PREFIXES.iter().any(|it| line.starts_with(it)) {
                return Ok(length == end - start);
            }
            length += line.len() as u64;
        }
    };
    !ranges.iter().all(|it| is_messages(*it).unwrap_or(false))
}

/// Returns whether `path` is the standard error of the current process.
pub(crate) fn is_standard_error(path: &Path) -> bool {
    let files = fs::metadata(path).ok().zip(rustix::fs::fstat(io::stderr()).ok());
    files.is_some_and(|(it, own)| it.is_file() && (it.dev(), it.ino()) == (own.st_dev, own.st_ino))
}

/// Returns whether `path` is the standard error, and has messages and nothing else from `start` on.
pub(crate) fn ends_with_messages(path: &Path, start: u64) -> bool {
    let size = fs::metadata(path).map_or(0, |it| it.len());
    size > start && is_standard_error(path) && !has_output(path, &[[start, size]])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_the_supervisor_are_no_output() {
        let log = tempfile::NamedTempFile::new().unwrap();
        fs::write(&log, "mosrun: a\nother\nmosrun: b\njob\n").unwrap();
        assert!(!has_output(log.path(), &[[0, 10], [16, 26]]));
        assert!(has_output(log.path(), &[[0, 10], [16, 30]]));
        assert!(has_output(log.path(), &[[40, 50]]));
    }
}
