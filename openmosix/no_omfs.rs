// SPDX-License-Identifier: GPL-2.0-only

//! Stands in for `omfs` in a kernel without oMFS, where no file is accessed directly.

#![allow(clippy::missing_docs_in_private_items, reason = "see `omfs::direct`")]

pub(crate) mod direct {
    use crate::{
        local::direct::DataCall,
        wire::{
            direct::{
                DirectFile,
                Transferred, //
            },
            id::NodeId,
            journal::DirectProgress, //
        }, //
    };
    use kernel::prelude::*;

    pub(crate) use AbsentClient as DirectClient;
    pub(crate) use AbsentShares as DirectShares;

    pub(crate) struct AbsentClient;

    impl AbsentClient {
        pub(crate) fn new() -> Self {
            Self
        }

        pub(crate) fn measure(&self, _: &DataCall) -> Option<u64> {
            None
        }

        pub(crate) fn transfer(
            &self,
            _: NodeId,
            _: &DirectFile,
            _: &DataCall,
            _: u64,
        ) -> Transferred {
            Transferred::failed(Transferred::UNAVAILABLE)
        }
    }

    pub(crate) struct AbsentShares;

    impl AbsentShares {
        pub(crate) fn new(_: NodeId) -> Self {
            Self
        }

        pub(crate) fn is_direct(&self, _: u32) -> bool {
            false
        }

        pub(crate) fn transfer(
            &self,
            _: &DataCall,
            _: u64,
            _: impl FnOnce() -> bool,
            _: impl FnOnce(DirectFile) -> Result<Transferred>,
        ) -> Result<Option<i64>> {
            Ok(None)
        }

        pub(crate) fn hand_over(&self, _: &DataCall) -> Option<DirectFile> {
            None
        }

        pub(crate) fn replay(&self, _: &DirectProgress, _: bool) -> Result {
            Err(EPROTO)
        }

        pub(crate) fn end_writes(&self) {}

        pub(crate) fn revoke_all(&self) {}
    }
}
