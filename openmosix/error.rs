// SPDX-License-Identifier: GPL-2.0-only

//! The kernel's adapters for the errors and the buffers of pure code.

use kernel::{
    alloc::flags::__GFP_NOWARN,
    prelude::*, //
};

use crate::{
    names::slots::SlotStorage,
    wire::{
        Full,
        Malformed,
        Put, //
    }, //
};

impl From<Malformed> for Error {
    fn from(_: Malformed) -> Self {
        EPROTO
    }
}

impl From<Full> for Error {
    fn from(_: Full) -> Self {
        ENOMEM
    }
}

/// A [`Put`] that grows with what is appended.
pub(crate) struct Growing<'a>(pub &'a mut KVVec<u8>);

impl Put for Growing<'_> {
    fn put(&mut self, bytes: &[u8]) -> core::result::Result<(), Full> {
        self.0
            .extend_from_slice(bytes, GFP_KERNEL)
            .map_err(|_| Full)
    }
}

/// Allocates the tables of pure code.
pub(crate) struct KernelSlots;

impl SlotStorage for KernelSlots {
    type Slice<T> = KVVec<T>;

    fn filled<T: Clone>(value: T, len: usize) -> Option<KVVec<T>> {
        KVVec::from_elem(value, len, GFP_KERNEL | __GFP_NOWARN).ok()
    }
}
