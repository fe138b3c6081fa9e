// SPDX-License-Identifier: GPL-2.0-only
//! Copies the private memory of the processes.
//!
//! A page that a process shares with its parent or with a sibling is stored once. Only root can see
//! which pages are the same, so equal contents at the same address stand for that.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use super::Attempt;
use crate::PAGE;
use crate::error::{Context, Result};
use crate::image::Image;
use crate::manifest::{Inheritance, Parent, Process};
use crate::proc;
use crate::store::{ContentWriter, Writer};
use pure::wire::life::MemoryRequest;
use pure::wire::{self, BULK};

/// The number of pages from which the shared part of two processes is estimated.
const SAMPLES: u64 = 64;
/// The maximum number of inherited ranges in a job, which must fit into the manifest.
const MAX_RANGES: usize = 1 << 19;

/// Ranges of addresses in ascending order.
type Ranges = Vec<[u64; 2]>;

/// A process that has been copied, and from which a later one may inherit pages.
struct Source<'a> {
    process: &'a Process,
    /// Its pages that a restart loads.
    pages: &'a Ranges,
    memory: File,
}

/// Appends a range, and joins it with the last one unless it begins at `boundary`.
fn extend(ranges: &mut Ranges, Range { start, end }: Range<u64>, boundary: u64) {
    match ranges.last_mut() {
        Some(last) if last[1] == start && start != boundary => last[1] = end,
        _ => ranges.push([start, end]),
    }
}

fn open_memory(image: &Image) -> Result<File> {
    let path = proc::path(image.pid, "mem");
    File::open(&path).about(path.display())
}

impl Source<'_> {
    /// Returns whether `heir` can inherit the page at `addr`, whatever its contents.
    fn offers(&self, heir: &Process, addr: u64) -> bool {
        let range = self.pages.get(self.pages.partition_point(|range| range[1] <= addr));
        let kept = || self.process.bequeaths(heir.mapping_at(addr)?);
        range.is_some_and(|range| range[0] <= addr) && kept().is_some_and(|end| addr < end)
    }

    /// Returns an estimate of the bytes that `heir`, whose memory is `memory`, can inherit.
    fn estimate(&self, heir: &Process, memory: &File) -> u64 {
        let total: u64 = self.pages.iter().map(|[start, end]| (end - start) / PAGE).sum();
        let stride = total.div_ceil(SAMPLES).max(1);
        let read = |file: &File, addr| {
            let mut page = [0; wire::PAGE];
            file.read_exact_at(&mut page, addr).ok().map(|()| page)
        };
        let is_shared = |&addr: &u64| {
            self.offers(heir, addr)
                && read(memory, addr).is_some_and(|page| Some(page) == read(&self.memory, addr))
        };
        let pages = self.pages.iter().flat_map(|&[start, end]| (start..end).step_by(wire::PAGE));
        pages.step_by(stride as usize).filter(is_shared).count() as u64 * stride * PAGE
    }

    /// Returns for each page of `data`, which `heir` has at `addr`, whether it can inherit that.
    fn compare(&self, heir: &Process, addr: u64, data: &[u8], room: &mut [u8]) -> Vec<bool> {
        let addresses = (addr..addr + data.len() as u64).step_by(wire::PAGE);
        let offered: Vec<bool> = addresses.map(|addr| self.offers(heir, addr)).collect();
        let (mut equal, mut at) = (Vec::new(), 0);
        for run in offered.chunk_by(|a, b| a == b) {
            let (own, theirs) = (&data[at..], &mut room[..run.len() * wire::PAGE]);
            let is_read = run[0] && self.memory.read_exact_at(theirs, addr + at as u64).is_ok();
            let pages = theirs.chunks(wire::PAGE).zip(own.chunks(wire::PAGE));
            equal.extend(pages.map(|(theirs, own)| is_read && theirs == own));
            at += theirs.len();
        }
        equal
    }
}

/// Returns the process from which `heir` inherits most: its parent or its previous sibling. A guest
/// shares nothing, and a restart must not need room at home for several guests.
fn choose_source<'a>(
    attempt: &Attempt<'_>,
    earlier: &'a [Process],
    pages: &'a [Ranges],
    heir: &Process,
) -> Result<Option<Source<'a>>> {
    let (members, own) = (&attempt.job.members, &heir.identity);
    let is_parent = |it: &Process| own.parent == Parent::Process(it.identity.id);
    // Another program has another layout.
    let is_fork = |it: &Process| {
        it.layout.mmap_base == heir.layout.mmap_base
            && (it.placement.node, heir.placement.node) == (0, 0)
            && it.identity.can_fork(own)
    };
    let parent = earlier.iter().position(|it| is_parent(it) && is_fork(it));
    let sibling = earlier.iter().rposition(|it| !is_parent(it) && is_fork(it));
    let mut best = (0, None);
    for index in parent.into_iter().chain(sibling) {
        let memory = open_memory(&members[index].image)?;
        let source = Source { process: &earlier[index], pages: &pages[index], memory };
        let bytes = source.estimate(heir, &open_memory(&members[earlier.len()].image)?);
        if bytes > best.0 {
            best = (bytes, Some(source));
        }
    }
    Ok(best.1)
}

/// The state of the copy of one process.
struct Copier<'a> {
    process: &'a Process,
    source: Option<Source<'a>>,
    /// The pages so far, and those of them that are inherited.
    pages: Ranges,
    inherited: Ranges,
    /// The number of ranges that the process may inherit.
    limit: usize,
}

impl Copier<'_> {
    fn copy(
        &mut self,
        attempt: &mut Attempt<'_>,
        image: &Image,
        content: &mut ContentWriter<'_>,
    ) -> Result<()> {
        let (mut own, mut theirs) = (Vec::new(), vec![0; self.source.as_ref().map_or(0, |_| BULK)]);
        image.send(&MemoryRequest {})?;
        while let Some((addr, length)) =
            image.recv_pages(content.room()?).about("copying its memory")?
        {
            attempt.advance(length)?;
            // Shared memory is saved as a file. Droppable memory holds the state of a random
            // generator, which two restarts must not share.
            if self.process.mapping_at(addr).is_none_or(|it| it.has("ms") || it.has("dp")) {
                continue;
            }
            extend(&mut self.pages, addr..addr + length as u64, 0);
            let Some(source) = self.source.as_ref().filter(|_| self.inherited.len() < self.limit)
            else {
                content.commit(addr, length);
                continue;
            };
            own.clear();
            own.extend_from_slice(&content.room()?[..length]);
            let equal = source.compare(self.process, addr, &own, &mut theirs);
            for ((page, is_equal), at) in
                own.chunks(wire::PAGE).zip(equal).zip((addr..).step_by(wire::PAGE))
            {
                if is_equal {
                    let boundary = self.process.mapping_at(at).map_or(at, |it| it.start);
                    extend(&mut self.inherited, at..at + PAGE, boundary);
                } else {
                    content.append_page(at, page)?;
                }
            }
        }
        Ok(())
    }
}

/// Stores the private memory of all processes.
pub(super) fn copy_all(
    attempt: &mut Attempt<'_>,
    processes: &mut [Process],
    writer: &mut Writer,
) -> Result<()> {
    let (mut all_pages, mut limit) = (Vec::new(), MAX_RANGES);
    for (index, member) in attempt.job.members.iter().enumerate() {
        let (earlier, process) = (&processes[..index], &processes[index]);
        let source = choose_source(attempt, earlier, &all_pages, process).about(&member.name)?;
        let id = source.as_ref().map(|it| it.process.identity.id);
        let mut copier =
            Copier { process, source, pages: Vec::new(), inherited: Vec::new(), limit };
        let content = writer.content(|content| copier.copy(attempt, &member.image, content));
        let Copier { pages, inherited: ranges, .. } = copier;
        limit = limit.saturating_sub(ranges.len());
        processes[index].memory = content.about(&member.name)?;
        processes[index].inherited =
            id.filter(|_| !ranges.is_empty()).map(|source| Inheritance { source, ranges });
        all_pages.push(pages);
    }
    Ok(())
}
