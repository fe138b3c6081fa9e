// SPDX-License-Identifier: GPL-2.0-only
//! Divides the pages of a process that is loaded on another node, and finds them in the checkpoint.
//!
//! The *early* pages are loaded at home, because the kernel may use them before the process has
//! migrated. All others are *deferred* until it has.

use super::memory::gaps;
use crate::PAGE;
use crate::error::Result;
use crate::manifest::{Content, Manifest, Mapping, Process, Thread};
use crate::store::Checkpoint;

/// The start and the end of each range of pages, in ascending order and without overlaps.
pub(super) type Ranges = Vec<[u64; 2]>;

/// All addresses.
pub(super) const EVERYTHING: [u64; 2] = [0, !(PAGE - 1)];
/// The size up to which the modified pages of a file mapping, such as a library's data, are early.
const MAX_EARLY_MAPPING: u64 = 16 << 20;
/// The maximum size of the arguments or the environment. A program can move their bounds.
const MAX_ARGUMENTS: u64 = 6 << 20;
/// The size of `struct robust_list_head`, and that of a futex word.
const ROBUST_HEAD: u64 = 24;
const WORD: u64 = 4;

/// Returns the address and the size of each object of a thread that the kernel knows.
fn thread_objects(thread: &Thread) -> [(u64, u64); 6] {
    [
        (thread.rseq, thread.rseq_fields[0].into()),
        (thread.robust_list, ROBUST_HEAD),
        (thread.clear_tid, WORD),
        (thread.registers[Thread::RIP], 1),
        (thread.registers[Thread::RSP], 1),
        // The word of a futex wait.
        (thread.registers[Thread::RDI], WORD),
    ]
}

/// Returns the early pages.
pub(super) fn early(process: &Process) -> Ranges {
    let [.., stack, arguments, arguments_end, environment, environment_end] = process.layout.bounds;
    let strings = [[stack, arguments], [arguments, arguments_end], [environment, environment_end]]
        .map(|[start, end]| (start, end.saturating_sub(start).min(MAX_ARGUMENTS)));
    let objects = process.threads.iter().flat_map(thread_objects).chain(strings);
    let objects = objects.filter(|(addr, size)| *size > 0 && process.mapping_at(*addr).is_some());
    let is_small_file = |it: &&Mapping| it.file.is_some() && it.end - it.start <= MAX_EARLY_MAPPING;
    let files = process.mappings.iter().filter(is_small_file);
    let mut all: Ranges = objects
        .map(|(addr, size)| [addr, addr.saturating_add(size)])
        .chain(files.map(|it| [it.start, it.end]))
        .map(|[start, end]| [start, end.saturating_add(PAGE - 1)].map(|it| it & !(PAGE - 1)))
        .collect();
    all.sort_unstable();
    all.dedup_by(|next, last| {
        let is_joined = next[0] <= last[1];
        if is_joined {
            last[1] = last[1].max(next[1]);
        }
        is_joined
    });
    all
}

/// Returns the deferred pages.
pub(super) fn deferred(process: &Process) -> Ranges {
    gaps(EVERYTHING, early(process).into_iter()).collect()
}

/// Returns an upper estimate of the bytes of the early pages that the checkpoint contains.
pub(super) fn early_size(process: &Process) -> u64 {
    let early = early(process);
    // A file mapping that is not charged to the commit limit has hardly any pages of its own.
    let has_pages = |it: &&Mapping| it.file.is_none() || it.has("ac") || it.has("wr");
    let mappings = process.mappings.iter().filter(has_pages);
    let parts = mappings.flat_map(|it| overlaps(&early, [it.start, it.end]));
    parts.map(|[start, end]| end - start).sum::<u64>().min(process.private_size())
}

/// Returns the parts of `ranges` that lie between `start` and `end`.
fn overlaps(ranges: &[[u64; 2]], [start, end]: [u64; 2]) -> impl Iterator<Item = [u64; 2]> {
    let later = &ranges[ranges.partition_point(|it| it[1] <= start)..];
    later.iter().take_while(move |it| it[0] < end).map(move |it| [it[0].max(start), it[1].min(end)])
}

/// Passes the parts of an extent that lie within `ranges` to `take`.
pub(super) fn select(
    ranges: &[[u64; 2]],
    addr: u64,
    data: &[u8],
    take: &mut impl FnMut(u64, &[u8]) -> Result<()>,
) -> Result<()> {
    overlaps(ranges, [addr, addr + data.len() as u64]).try_for_each(|[start, end]| {
        take(start, &data[(start - addr) as usize..(end - addr) as usize])
    })
}

/// Returns the contents that have those pages in `wanted` which `process` inherits, each with the
/// ranges that it may provide. A source may have inherited them itself.
fn ancestry<'a>(
    manifest: &'a Manifest,
    mut process: &'a Process,
    wanted: &[[u64; 2]],
) -> Vec<(&'a Content, Ranges)> {
    let mut found: Vec<(&Content, Ranges)> = Vec::new();
    while let Some((source, inherited)) = manifest.source_of(process) {
        let wanted = found.last().map_or(wanted, |it| &it.1);
        let ranges: Ranges = inherited.iter().flat_map(|it| overlaps(wanted, *it)).collect();
        if ranges.is_empty() {
            break;
        }
        found.push((&source.memory, ranges));
        process = source;
    }
    found
}

/// Passes the pages of `content` within `ranges` to `take`, and reads little else.
pub(super) fn read_within(
    checkpoint: &Checkpoint,
    content: &Content,
    ranges: &[[u64; 2]],
    take: &mut impl FnMut(u64, &[u8]) -> Result<()>,
) -> Result<()> {
    let is_wanted = |extent| overlaps(ranges, extent).next().is_some();
    checkpoint.some_extents(content, is_wanted, |addr, data| select(ranges, addr, data, take))
}

/// Passes the pages within `wanted` that `process` inherits to `take`.
pub(super) fn read_inherited(
    checkpoint: &Checkpoint,
    process: &Process,
    wanted: &[[u64; 2]],
    take: &mut impl FnMut(u64, &[u8]) -> Result<()>,
) -> Result<()> {
    let mut oldest_first = ancestry(&checkpoint.manifest, process, wanted).into_iter().rev();
    oldest_first.try_for_each(|(content, ranges)| read_within(checkpoint, content, &ranges, take))
}

#[cfg(test)]
mod tests;
