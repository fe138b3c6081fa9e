// SPDX-License-Identifier: GPL-2.0-only

//! A ring buffer that overwrites its oldest entry. Readers keep their own positions, so a slow
//! reader affects neither the writer nor other readers.

use core::ops::DerefMut;

/// The result of reading at a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetched<T> {
    /// The entry at this position, with its sequence number.
    Entry(u64, T),
    /// This many entries have been overwritten since the position.
    Missed(u64),
}

impl<T> Fetched<T> {
    /// Returns the number of positions by which the reader advances.
    pub fn count(&self) -> u64 {
        match self {
            Self::Entry(..) => 1,
            Self::Missed(count) => *count,
        }
    }
}

/// The latest entries. The first entry ever pushed has the sequence number 1.
pub struct Ring<S> {
    slots: S,
    end: u64,
}

impl<T: Copy, S: DerefMut<Target = [Option<T>]>> Ring<S> {
    /// Creates an empty ring that keeps as many entries as there are `slots`.
    pub fn new(slots: S) -> Self {
        Self { slots, end: 1 }
    }

    /// Returns the sequence number of the oldest entry, or [`Self::end`] if there is none.
    pub fn start(&self) -> u64 {
        self.end.saturating_sub(self.slots.len() as u64).max(1)
    }

    /// Returns the sequence number that the next entry will get.
    pub fn end(&self) -> u64 {
        self.end
    }

    fn index(&self, sequence: u64) -> Option<usize> {
        usize::try_from(sequence.checked_rem(self.slots.len() as u64)?).ok()
    }

    /// Appends an entry.
    pub fn push(&mut self, entry: T) {
        if let Some(slot) = self.index(self.end).and_then(|it| self.slots.get_mut(it)) {
            *slot = Some(entry);
        }
        self.end += 1;
    }

    /// Reads at `position`. Returns `None` if the reader has caught up.
    pub fn fetch(&self, position: u64) -> Option<Fetched<T>> {
        if position < self.start() {
            return Some(Fetched::Missed(self.start() - position));
        }
        if position >= self.end {
            return None;
        }
        let entry = (*self.slots.get(self.index(position)?)?)?;
        Some(Fetched::Entry(position, entry))
    }
}
