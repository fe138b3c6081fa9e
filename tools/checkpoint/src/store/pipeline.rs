// SPDX-License-Identifier: GPL-2.0-only
//! Hashes and transfers segments on threads of their own, while the caller copies the next ones.

use std::ops::{Deref, DerefMut};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};

use super::{MAX_SEGMENT, PAGE};
use crate::error::{Error, Result};

/// The number of segments in a pipeline with threads: one for each stage, and one that waits.
const DEPTH: usize = 3;

/// A segment in a page-aligned buffer, as direct I/O needs it. It dereferences to the whole buffer.
pub(super) struct Segment {
    memory: Vec<u8>,
    /// The place of the segment in the file, and its size in bytes.
    pub(super) offset: u64,
    pub(super) size: usize,
}

impl Segment {
    /// Returns an empty segment with room for up to `size` bytes and for the next index page.
    pub(super) fn new(size: u64) -> Self {
        let room = size.min(MAX_SEGMENT as u64) as usize + PAGE;
        Self { memory: vec![0; PAGE + room], offset: 0, size: 0 }
    }

    fn aligned(&self) -> std::ops::Range<usize> {
        let start = self.memory.as_ptr().addr().wrapping_neg() % PAGE;
        start..start + self.memory.len() - PAGE
    }

    /// Returns the hash that the index page states.
    pub(super) fn stated_hash(&self) -> u64 {
        crate::image::word_at(self, 0)
    }

    /// Returns the hash of the contents.
    pub(super) fn actual_hash(&self) -> u64 {
        super::hash(&self[8..self.size])
    }
}

impl Deref for Segment {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.aligned()]
    }
}

impl DerefMut for Segment {
    fn deref_mut(&mut self) -> &mut [u8] {
        let range = self.aligned();
        &mut self.memory[range]
    }
}

/// A step through which each segment passes.
#[derive(Clone)]
pub(super) struct Stage(Arc<Mutex<Work>>);

type Work = dyn FnMut(&mut Segment) -> Result<()> + Send;

impl Stage {
    pub(super) fn new(work: impl FnMut(&mut Segment) -> Result<()> + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(work)))
    }

    fn apply(&self, mut segment: Segment) -> Result<Segment> {
        let mut work = self.0.lock().map_err(|_| thread_failed())?;
        work(&mut segment).map(|()| segment)
    }
}

fn thread_failed() -> Error {
    Error::new("a thread has failed")
}

/// Passes segments through its stages, and returns them in the same order.
pub(super) struct Pipeline {
    /// The first stages, which have no thread and run in [`Self::submit`].
    inline: Vec<Stage>,
    input: Sender<Result<Segment>>,
    output: Receiver<Result<Segment>>,
    threads: Vec<JoinHandle<()>>,
    /// The number of segments that have been submitted and not taken.
    pending: usize,
}

impl Pipeline {
    /// Returns a pipeline without threads.
    pub(super) fn new(stages: [Stage; 2]) -> Self {
        let (input, output) = channel();
        Self { inline: stages.into(), input, output, threads: Vec::new(), pending: 0 }
    }

    /// Gives each stage a thread, as far as the limit on tasks allows.
    pub(super) fn start_threads(&mut self) {
        while let Some(stage) = self.inline.last().cloned() {
            let ((input, segments), next) = (channel::<Result<Segment>>(), self.input.clone());
            let work = move || {
                for segment in segments {
                    // The receiver outlives the threads.
                    let _ = next.send(segment.and_then(|it| stage.apply(it)));
                }
            };
            let Ok(thread) = Builder::new().spawn(work) else { return };
            self.threads.push(thread);
            self.input = input;
            self.inline.pop();
        }
    }

    /// Returns whether a further segment would only wait.
    pub(super) fn is_full(&self) -> bool {
        self.pending >= if self.threads.is_empty() { 1 } else { DEPTH }
    }

    pub(super) fn submit(&mut self, segment: Segment) {
        let result = self.inline.iter().try_fold(segment, |segment, stage| stage.apply(segment));
        // If a thread has failed, `take()` reports that.
        let _ = self.input.send(result);
        self.pending += 1;
    }

    /// Waits for the oldest segment. Returns `None` if none is pending.
    pub(super) fn take(&mut self) -> Result<Option<Segment>> {
        let Some(others) = self.pending.checked_sub(1) else { return Ok(None) };
        self.pending = others;
        self.output.recv().map_err(|_| thread_failed())?.map(Some)
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        // Each thread ends when the one before it has.
        self.input = channel().0;
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}
