// SPDX-License-Identifier: GPL-2.0-only

//! A vector that costs nothing while it has no memory.
//!
//! The kernel's vectors call the allocator when they are dropped, even without an allocation. A
//! forwarded call has a dozen buffers that usually stay empty.

use core::{
    mem::{
        take,
        ManuallyDrop, //
    },
    ops::{
        Deref,
        DerefMut, //
    },
};
use kernel::prelude::*;

/// See the module documentation.
pub(crate) struct LazyVec<T>(ManuallyDrop<KVVec<T>>);

impl<T> LazyVec<T> {
    /// Creates an empty vector.
    pub(crate) const fn new() -> Self {
        Self(ManuallyDrop::new(KVVec::new()))
    }
}

impl<T> Default for LazyVec<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> From<KVVec<T>> for LazyVec<T> {
    fn from(vector: KVVec<T>) -> Self {
        Self(ManuallyDrop::new(vector))
    }
}

impl<T> Deref for LazyVec<T> {
    type Target = KVVec<T>;

    fn deref(&self) -> &KVVec<T> {
        &self.0
    }
}

impl<T> DerefMut for LazyVec<T> {
    fn deref_mut(&mut self) -> &mut KVVec<T> {
        &mut self.0
    }
}

impl<T> Drop for LazyVec<T> {
    #[inline]
    fn drop(&mut self) {
        if self.0.capacity() > 0 {
            drop(take(&mut *self.0));
        }
    }
}
