// SPDX-License-Identifier: GPL-2.0-only

//! The processor features that a process needs: see [`crate::balance::isa`].

use super::{
    error::MigrationError,
    Process, //
};
use crate::{
    balance::isa::{
        Isa,
        IsaNeeds, //
    },
    cluster::isa::own,
    wire::id::NodeId, //
};

impl Process {
    /// Returns the requirements that the process has acquired since `execve()`.
    pub(crate) fn needs(&self) -> IsaNeeds {
        self.inner.lock().needs
    }

    /// Replaces the requirements, for a new child or a new program.
    pub(crate) fn set_needs(&self, needs: IsaNeeds) {
        self.inner.lock().needs = needs;
    }

    /// Checks that the quiesced process can run on `node`, and records the features that it will be
    /// told of there. The requirements may have changed since `node` accepted the process.
    pub(crate) fn enter_isa(&self, node: NodeId, target: &Isa) -> Result<(), MigrationError> {
        let needs = &mut self.inner.lock().needs;
        if needs.bars(node.get()) {
            return Err(MigrationError::InvalidOpcode);
        }
        own()
            .check(needs.required(own()), target)
            .map_err(|conflict| MigrationError::Refused(conflict.into()))?;
        needs.tell(own(), target.shows_to(own()));
        Ok(())
    }

    /// Records that the program comes from a checkpoint, and may know of features that are hidden.
    pub(crate) fn assume_all_features(&self) {
        self.inner.lock().needs.tell(own(), own().has);
    }

    /// Records that the program has executed an invalid opcode on `node`.
    pub(crate) fn bar(&self, node: NodeId) {
        self.inner.lock().needs.bar(node.get());
    }
}
