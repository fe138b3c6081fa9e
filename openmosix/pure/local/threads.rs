// SPDX-License-Identifier: GPL-2.0-only

//! The cached descriptors of a process with several threads, as its home node tracks them.
//!
//! Each thread has its own [table](super::table). A deputy whose call may affect a descriptor first
//! takes it back from the other threads, and no thread gets it while that call is in progress.

use super::reach::CallReach;

const WORDS: usize = 16;

/// A set of descriptors below 1024.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescriptorSet([u64; WORDS]);

impl DescriptorSet {
    fn place(fd: u32) -> (usize, u64) {
        ((fd / u64::BITS) as usize, 1 << (fd % u64::BITS))
    }

    /// Adds `fd`. Returns `false` if the number is too high.
    pub fn insert(&mut self, fd: u32) -> bool {
        let (word, bit) = Self::place(fd);
        self.0.get_mut(word).map(|word| *word |= bit).is_some()
    }

    /// Removes the descriptors of `reach`.
    pub fn remove(&mut self, reach: CallReach) {
        match reach {
            CallReach::Nothing => {}
            CallReach::One(fd) => {
                let (word, bit) = Self::place(fd);
                if let Some(word) = self.0.get_mut(word) {
                    *word &= !bit;
                }
            }
            CallReach::All => *self = Self::default(),
        }
    }

    /// Returns whether the set has any descriptor of `reach`.
    pub fn meets(&self, reach: CallReach) -> bool {
        let mut rest = *self;
        rest.remove(reach);
        rest != *self
    }
}

/// Counts the calls in progress by their reach. A collision only prevents a handover.
#[derive(Default)]
pub struct RunningCalls {
    all: u32,
    by_descriptor: [u32; 32],
}

impl RunningCalls {
    fn count(&mut self, reach: CallReach) -> Option<&mut u32> {
        match reach {
            CallReach::Nothing => None,
            CallReach::One(fd) => {
                let at = fd as usize % self.by_descriptor.len();
                self.by_descriptor.get_mut(at)
            }
            CallReach::All => Some(&mut self.all),
        }
    }

    /// Records the start of a call.
    pub fn begin(&mut self, reach: CallReach) {
        if let Some(count) = self.count(reach) {
            *count += 1;
        }
    }

    /// Records the end of that call.
    pub fn end(&mut self, reach: CallReach) {
        if let Some(count) = self.count(reach) {
            *count -= 1;
        }
    }

    /// Returns whether a call in progress may affect `fd`.
    pub fn may_affect(&mut self, fd: u32) -> bool {
        self.all > 0 || self.count(CallReach::One(fd)).is_some_and(|it| *it > 0)
    }
}
