// SPDX-License-Identifier: GPL-2.0-only
//! Reads a checkpoint, and passes on no byte before its hash has been verified.

use std::fs::File;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use super::disk::{Transfer, Trial};
use super::pipeline::{Pipeline, Segment, Stage};
use super::*;
use crate::error::{Context, Error, Result, refuse};
use crate::manifest::{Content, Manifest, unknown_feature};

/// The maximum size of a content that is read into memory.
const MAX_IN_MEMORY: u64 = 64 << 20;

/// An open checkpoint whose manifest is valid.
pub struct Checkpoint {
    pub(crate) file: File,
    /// The description of the job.
    pub manifest: Manifest,
    /// The size of the file in bytes.
    pub size: u64,
    trial: Trial,
}

/// The part of the header that all versions have.
#[derive(Deserialize)]
struct Version {
    format: u32,
}

fn read_header(file: &File, size: u64) -> Result<Header> {
    let mut page = vec![0; size.min(PAGE as u64) as usize];
    file.read_exact_at(&mut page, 0)?;
    let Some(rest) = page.strip_prefix(INTERPRETER.as_bytes()) else {
        refuse!("not an openMosix checkpoint");
    };
    if page.len() < PAGE {
        return Err(Error::damaged("it is truncated"));
    }
    let line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let format = serde_json::from_slice::<Version>(line).map_or(0, |it| it.format);
    if format > FORMAT {
        refuse!("the checkpoint has format {format}; restart it with a newer openMosix");
    }
    let header = serde_json::from_slice::<Header>(line).ok();
    let header = header.filter(|header| format > 0 && header.encode() == page);
    header.ok_or_else(|| Error::damaged("invalid header"))
}

impl Checkpoint {
    /// Opens the file at `path`.
    pub fn open(path: &Path) -> Result<Self> {
        // Without the flag, a FIFO would block this call.
        let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path);
        file.map_err(Error::from).and_then(Self::read).about(path.display())
    }

    /// Reads the manifest of an open file.
    pub(crate) fn read(file: File) -> Result<Self> {
        let metadata = file.metadata()?;
        let size = if metadata.is_file() { metadata.len() } else { 0 };
        let header = read_header(&file, size)?;
        match header.manifest_offset.checked_add(header.manifest_length) {
            Some(end) if end == size => {}
            Some(end) if end > size => {
                return Err(Error::damaged(format_args!(
                    "it is truncated to {size} of {end} bytes"
                )));
            }
            _ => return Err(Error::damaged("its size differs from that in its header")),
        }
        if header.manifest_length > MAX_MANIFEST {
            refuse!("the description of the job exceeds {} MiB", MAX_MANIFEST >> 20);
        }
        let mut text = vec![0; header.manifest_length as usize];
        file.read_exact_at(&mut text, header.manifest_offset)?;
        if hash(&text) != header.manifest_hash {
            return Err(Error::damaged("the manifest does not match its hash"));
        }
        let manifest = parse_manifest(&text)?;
        check_coverage(&manifest, header.manifest_offset)?;
        Ok(Self { file, manifest, size, trial: Trial::default() })
    }

    /// Passes each extent of `content` to `take`, with its position.
    pub(crate) fn extents(
        &self,
        content: &Content,
        take: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        pass_extents(self.pipeline(content)?, content, take)
    }

    /// Like [`Self::extents`], but threads read and verify ahead. They take process ids.
    pub(crate) fn extents_ahead(
        &self,
        content: &Content,
        take: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut pipeline = self.pipeline(content)?;
        if content.length > MAX_SEGMENT as u64 {
            pipeline.start_threads();
        }
        pass_extents(pipeline, content, take)
    }

    /// Like [`Self::extents`], but omits the segments in which no extent `is_wanted`, by its start
    /// and its end. Damage to those segments may go unnoticed.
    pub(crate) fn some_extents(
        &self,
        content: &Content,
        is_wanted: impl Fn([u64; 2]) -> bool,
        mut take: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let (mut offset, end) = (content.offset, content.offset + content.length);
        let (mut index, mut chained) = ([0; PAGE], 0);
        while offset < end {
            let left = end - offset;
            self.file.read_exact_at(&mut index[..left.min(PAGE as u64) as usize], offset)?;
            let extents = parse_index(&index).ok_or_else(|| altered(offset))?;
            let length = segment_size(&extents, left).ok_or_else(|| altered(offset))? as u64;
            let stated = u64::from_le_bytes(index.as_chunks().0[0]);
            if extents.iter().any(|&(at, size)| is_wanted([at, at.saturating_add(size as u64)])) {
                self.extents(&Content { offset, length, hash: chain(0, stated) }, &mut take)?;
            }
            (offset, chained) = (offset + length, chain(chained, stated));
        }
        check_chain(content, chained)
    }

    /// Returns the pipeline that fills each buffer with the next verified segment of `content`, or
    /// leaves it empty after the last one.
    fn pipeline(&self, content: &Content) -> Result<Pipeline> {
        let mut reader = SegmentReader {
            transfer: Transfer::new(&self.file, self.trial.clone())?,
            rest: content.offset..content.offset + content.length,
            index: Vec::new(),
        };
        let verify = Stage::new(|it| match it.size == 0 || it.actual_hash() == it.stated_hash() {
            true => Ok(()),
            false => Err(altered(it.offset)),
        });
        Ok(Pipeline::new([Stage::new(move |segment| reader.read(segment)), verify]))
    }

    /// Fails if `content` is damaged.
    pub(crate) fn verify(&self, content: &Content) -> Result<()> {
        self.extents_ahead(content, |_, _| Ok(()))
    }

    /// Returns a content that [`Writer::bytes`] has stored.
    pub(crate) fn bytes(&self, content: &Content) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.extents(content, |position, data| {
            if position != bytes.len() as u64 || position > MAX_IN_MEMORY {
                return Err(Error::damaged("a buffer has a hole or is too large"));
            }
            bytes.extend_from_slice(data);
            Ok(())
        })?;
        Ok(bytes)
    }
}

fn altered(offset: u64) -> Error {
    Error::damaged(format_args!("the data at offset {offset} is altered"))
}

/// Reads the segments of a content, each together with the index page of the next one.
struct SegmentReader {
    transfer: Transfer,
    /// The part of the file with the remaining segments.
    rest: std::ops::Range<u64>,
    /// The index page of the first of those, if it has been read.
    index: Vec<u8>,
}

impl SegmentReader {
    fn read(&mut self, segment: &mut Segment) -> Result<()> {
        let (offset, left) = (self.rest.start, self.rest.end - self.rest.start);
        (segment.offset, segment.size) = (offset, 0);
        if left == 0 {
            return Ok(());
        }
        match self.index.is_empty() {
            true if left < PAGE as u64 => return Err(altered(offset)),
            true => self.transfer.read(&mut segment[..PAGE], offset)?,
            false => segment[..PAGE].copy_from_slice(&self.index),
        }
        let extents = parse_index(&segment[..PAGE]).ok_or_else(|| altered(offset))?;
        let size = segment_size(&extents, left).ok_or_else(|| altered(offset))?;
        let end = if (size + PAGE) as u64 <= left { size + PAGE } else { size };
        self.transfer.read(&mut segment[PAGE..end], offset + PAGE as u64)?;
        self.index = segment[size..end].into();
        (segment.size, self.rest.start) = (size, offset + size as u64);
        Ok(())
    }
}

fn pass_extents(
    mut pipeline: Pipeline,
    content: &Content,
    mut take: impl FnMut(u64, &[u8]) -> Result<()>,
) -> Result<()> {
    let (mut chained, mut next_position) = (0, 0);
    while !pipeline.is_full() {
        pipeline.submit(Segment::new(content.length));
    }
    while let Some(segment) = pipeline.take()?.filter(|it| it.size > 0) {
        let mut at = PAGE;
        for (position, length) in parse_index(&segment[..PAGE]).unwrap_or_default() {
            let after = position.checked_add(length as u64).filter(|_| position >= next_position);
            next_position = after.ok_or_else(|| altered(segment.offset))?;
            take(position, &segment[at..at + length])?;
            at += length.next_multiple_of(PAGE);
        }
        chained = chain(chained, segment.stated_hash());
        pipeline.submit(segment);
    }
    check_chain(content, chained)
}

/// Returns the size of a segment with these extents, unless it exceeds the `left` bytes.
fn segment_size(extents: &[(u64, usize)], left: u64) -> Option<usize> {
    let size = PAGE + extents.iter().map(|it| it.1.next_multiple_of(PAGE)).sum::<usize>();
    (size as u64 <= left.min(MAX_SEGMENT as u64)).then_some(size)
}

/// Fails unless `chained` is the hash of all segments of `content`.
fn check_chain(content: &Content, chained: u64) -> Result<()> {
    let is_complete = chained == content.hash;
    is_complete.then_some(()).ok_or_else(|| Error::damaged("a segment has been replaced"))
}

pub(super) fn parse_manifest(text: &[u8]) -> Result<Manifest> {
    #[derive(Deserialize)]
    struct Requirements {
        requires: Vec<String>,
    }
    let manifest = serde_json::from_slice(text).or_else(|error| {
        // An unknown feature may come with values that this release cannot parse.
        match serde_json::from_slice(text) {
            Ok(Requirements { requires }) if unknown_feature(&requires).is_some() => {
                Ok(Manifest { requires, ..Manifest::default() })
            }
            _ => Err(Error::damaged(error)),
        }
    })?;
    manifest.validate().map(|()| manifest)
}

/// Fails unless the contents lie in the data section without overlapping.
fn check_coverage(manifest: &Manifest, data_end: u64) -> Result<()> {
    let mut contents: Vec<_> = manifest.contents().map(|it| (it.offset, it.length)).collect();
    contents.sort_unstable();
    let end = contents.into_iter().try_fold(PAGE as u64, |end, (offset, length)| {
        offset.checked_add(length).filter(|_| offset >= end)
    });
    let is_inside = end.is_some_and(|end| end <= data_end);
    is_inside.then_some(()).ok_or_else(|| Error::damaged("contents overlap"))
}

/// Returns the position and the length of each extent in an index page.
fn parse_index(page: &[u8]) -> Option<Vec<(u64, usize)>> {
    let mut words = page.as_chunks().0.iter().copied().map(u64::from_le_bytes);
    let count = words.nth(1)?;
    let extent = |_| {
        let (position, length) = (words.next()?, words.next()?);
        (1..=MAX_EXTENT as u64).contains(&length).then_some((position, length as usize))
    };
    (0..count).map(extent).collect()
}
