// SPDX-License-Identifier: GPL-2.0-only
//! Recognizes the writes with which a restarted job repeats its output in a shared log.
//!
//! A restart cannot remove the output of the abandoned run from between the lines of other programs.
//! The job skips each write that equals a part of that output instead.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;

use super::files::read_up_to;
use crate::error::Result;

/// The most output that is kept in memory for one log, in bytes.
const MAX_BYTES: u64 = 256 << 20;
/// The number of bytes among which a write is looked for. Processes may write in another order.
const WINDOW: usize = 256 << 10;
/// The length from which on output without a line feed is not taken for a line.
const MAX_LINE: usize = 4096;
/// The number of new writes in a row after which the job is taken not to repeat itself.
const MAX_MISSES: u32 = 4096;

/// The output that the job has yet to repeat.
#[derive(Default)]
pub(super) struct Replay {
    /// All that output, without the lines of others.
    bytes: Vec<u8>,
    /// The remaining pieces by their offset in the log, as ranges of `bytes`.
    pieces: BTreeMap<u64, std::ops::Range<usize>>,
    misses: u32,
    /// The skipped beginning of the line that each thread is writing.
    beginnings: HashMap<u32, Vec<u8>>,
}

impl Replay {
    pub(super) fn read(log: &File, ranges: &[[u64; 2]]) -> Result<Self> {
        let mut replay = Self::default();
        for [start, end] in ranges {
            let at = replay.bytes.len();
            let length = end.saturating_sub(*start).min(MAX_BYTES - at as u64) as usize;
            replay.bytes.resize(at + length, 0);
            let length = read_up_to(log, *start, &mut replay.bytes[at..])?;
            replay.bytes.truncate(at + length);
            replay.add(*start, at..at + length);
        }
        Ok(replay)
    }

    fn add(&mut self, offset: u64, range: std::ops::Range<usize>) {
        if !range.is_empty() {
            self.pieces.insert(offset, range);
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.pieces.is_empty() || self.misses >= MAX_MISSES
    }

    /// Returns the offset of a piece, and the place in it of a write that begins with `head`. That
    /// place is the beginning of the piece or of a line.
    fn find(&self, head: &[u8], length: usize) -> Option<(u64, usize)> {
        let mut room = WINDOW;
        for (offset, range) in &self.pieces {
            let piece = &self.bytes[range.clone()];
            let searched = &piece[..piece.len().min(room)];
            let lines = searched.iter().zip(1..).filter(|it| *it.0 == b'\n').map(|it| it.1);
            let fits = |at: &usize| piece.len() - at >= length && piece[*at..].starts_with(head);
            if let Some(at) = [0].into_iter().chain(lines).find(fits) {
                return Some((*offset, at));
            }
            room = room.checked_sub(piece.len())?;
        }
        None
    }

    /// Returns the range of the log that a write of `length` bytes repeats, if there is one. Each
    /// byte of the log is returned once.
    pub(super) fn take(&mut self, head: &[u8], length: usize) -> Option<[u64; 2]> {
        let found = self.find(head, length);
        self.misses = if found.is_some() { 0 } else { self.misses + 1 };
        let (offset, at) = found?;
        let piece = self.pieces.remove(&offset)?;
        let [start, end] = [at, at + length].map(|it| offset + it as u64);
        self.add(offset, piece.start..piece.start + at);
        self.add(end, piece.start + at + length..piece.end);
        Some([start, end])
    }

    /// Notes the bytes of a write that `thread` skips. For a write that it does not skip, returns the
    /// skipped beginning of its line.
    pub(super) fn skipped_beginning(&mut self, thread: u32, skipped: Option<&[u8]>) -> Vec<u8> {
        let mut line = self.beginnings.remove(&thread).unwrap_or_default();
        let Some(skipped) = skipped else { return line };
        line.extend_from_slice(skipped);
        line.drain(..line.iter().rposition(|it| *it == b'\n').map_or(0, |at| at + 1));
        if (1..MAX_LINE).contains(&line.len()) {
            self.beginnings.insert(thread, line);
        }
        Vec::new()
    }
}
