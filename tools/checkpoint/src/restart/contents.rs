// SPDX-License-Identifier: GPL-2.0-only
//! Compares a file with its copy in a checkpoint, and writes that copy back.

use std::fs;
use std::os::unix::fs::FileExt;

use rustix::fs::{AtFlags, StatxFlags};

use crate::error::{Error, Result};
use crate::manifest::File;
use crate::record::{read_up_to, writeback};
use crate::store::{Checkpoint, is_zero};
use pure::wire::BULK;

/// The cause of a restart's failure if a file does not keep what the restart writes.
pub(super) const CHANGED: &str = "another program has changed the file during the restart";

/// The relation of a file to its saved state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Match {
    Equal,
    /// The file begins with the saved contents.
    Longer,
    /// The saved contents begin with the file.
    Shorter,
    Different,
}

/// Passes the saved part of a file to `take` in pieces of at most [`BULK`] bytes, each with its
/// position and its size. A hole has no data.
fn pieces(
    checkpoint: &Checkpoint,
    file: &File,
    mut take: impl FnMut(u64, usize, Option<&[u8]>) -> Result<()>,
) -> Result<()> {
    let mut next = file.copied_from;
    let mut advance = |position: u64, data: &[u8]| {
        let end = position.checked_add(data.len() as u64).filter(|end| *end <= file.size);
        let end = end
            .filter(|_| position >= next)
            .ok_or_else(|| Error::damaged("a copy exceeds its file"))?;
        for hole in (next..position).step_by(BULK) {
            take(hole, (position - hole).min(BULK as u64) as usize, None)?;
        }
        next = end;
        take(position, data.len(), Some(data))
    };
    if let Some(content) = &file.content {
        checkpoint.extents(content, &mut advance)?;
    }
    advance(file.size, &[])
}

/// Reads as much of `buffer` as the file has below `size`. Lowers `size` if the file has shrunk, as
/// a shared log does in a rotation or in the restart of another job.
fn read_at<'a>(
    file: &fs::File,
    size: &mut u64,
    position: u64,
    buffer: &'a mut [u8],
) -> Result<&'a [u8]> {
    let wanted = size.saturating_sub(position).min(buffer.len() as u64) as usize;
    let length = read_up_to(file, position, &mut buffer[..wanted])?;
    if length < wanted {
        *size = position + length as u64;
    }
    Ok(&buffer[..length])
}

/// Compares `current` with the part of `file` that the checkpoint contains. Also returns the offset
/// of the first difference.
pub(super) fn compare(
    checkpoint: &Checkpoint,
    file: &File,
    current: &fs::File,
) -> Result<(Match, u64)> {
    let (mut size, mut buffer, mut difference) = (current.metadata()?.len(), vec![0; BULK], None);
    pieces(checkpoint, file, |position, length, saved| {
        if difference.is_some() {
            return Ok(());
        }
        let found = read_at(current, &mut size, position, &mut buffer[..length])?;
        if !saved.map_or_else(|| is_zero(found), |saved| saved.starts_with(found)) {
            let saved = saved.unwrap_or_default().iter().chain(std::iter::repeat(&0));
            difference = Some(
                position + found.iter().zip(saved).take_while(|it| it.0 == it.1).count() as u64,
            );
        }
        Ok(())
    })?;
    let found = match size.cmp(&file.size) {
        _ if difference.is_some() => Match::Different,
        std::cmp::Ordering::Less => Match::Shorter,
        std::cmp::Ordering::Equal => Match::Equal,
        std::cmp::Ordering::Greater => Match::Longer,
    };
    Ok((found, difference.unwrap_or(size.min(file.size))))
}

/// Gives `current` the saved size and the saved contents. Unchanged parts are not written. Stops
/// when another program changes the size.
pub(super) fn write_back(checkpoint: &Checkpoint, file: &File, current: &fs::File) -> Result<()> {
    let check_size = |size: u64| {
        // NFS would write back its dirty pages to report the times.
        let found = rustix::fs::statx(current, "", AtFlags::EMPTY_PATH, StatxFlags::SIZE)?;
        if found.stx_size == size { Ok(()) } else { Err(Error::new(CHANGED)) }
    };
    let (mut size, mut buffer) = (current.metadata()?.len(), vec![0; BULK]);
    pieces(checkpoint, file, |position, length, saved| {
        let found = read_up_to(current, position, &mut buffer[..length])?;
        let found = &mut buffer[..found];
        let data = match saved {
            Some(saved) if saved != found => saved,
            None if !is_zero(found) => {
                found.fill(0);
                found
            }
            _ => return Ok(()),
        };
        check_size(size)?;
        current.write_all_at(data, position)?;
        size = size.max(position + data.len() as u64);
        Ok(())
    })?;
    check_size(size)?;
    current.set_len(file.size)?;
    writeback::sync_if_remote(current)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_file_that_has_shrunk_counts_with_its_new_size() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"first\n").unwrap();
        let (mut size, mut buffer) = (13, [0; 4]);
        assert_eq!(read_at(&file, &mut size, 0, &mut buffer).unwrap(), b"firs");
        assert_eq!(size, 13);
        assert_eq!(read_at(&file, &mut size, 4, &mut buffer).unwrap(), b"t\n");
        assert_eq!(size, 6);
    }
}
