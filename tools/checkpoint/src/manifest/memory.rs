// SPDX-License-Identifier: GPL-2.0-only
//! Private memory that a process shares copy-on-write with its parent or with a sibling.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::{Identity, Manifest, Mapping, Parent, Process};
use crate::PAGE;
use crate::error::{Error, Result};

/// The pages that a process gets from another one, of which a restart makes it a fork.
#[derive(Serialize, Deserialize, Debug)]
pub struct Inheritance {
    /// The id of that process, which is earlier in the manifest.
    pub source: u32,
    /// The start and the end of each range of pages, in ascending order.
    pub ranges: Vec<[u64; 2]>,
}

impl Identity {
    /// Returns whether a fork of this process can take the place of `other` in the tree.
    pub(crate) fn can_fork(&self, other: &Self) -> bool {
        let kin = |it: &Self| (it.parent, it.session, it.exit_signal);
        other.parent == Parent::Process(self.id) || kin(self) == kin(other)
    }
}

impl Process {
    /// Returns the approximate bytes of its private memory, including the inherited pages.
    pub(crate) fn private_size(&self) -> u64 {
        let ranges = self.inherited.iter().flat_map(|it| &it.ranges);
        ranges.map(|[start, end]| end - start).fold(self.memory.length, u64::saturating_add)
    }

    /// Returns the mapping that contains `addr`.
    pub(crate) fn mapping_at(&self, addr: u64) -> Option<&Mapping> {
        let index = self.mappings.partition_point(|mapping| mapping.end <= addr);
        self.mappings.get(index).filter(|mapping| mapping.start <= addr)
    }

    /// Returns the end of the part of `wanted` that a fork of this process has already, if it can
    /// keep that part and extend it to the whole mapping.
    pub(crate) fn bequeaths(&self, wanted: &Mapping) -> Option<u64> {
        let own = self.mapping_at(wanted.start)?;
        let is_copied = !["ms", "dc", "wf", "dp"].iter().any(|code| own.has(code));
        let offset = own.offset.checked_add(wanted.start - own.start);
        let fits = match own.file {
            Some(_) => wanted.end <= own.end && offset == Some(wanted.offset),
            None => true,
        };
        (is_copied && fits && (own.file, &own.flags) == (wanted.file, &wanted.flags))
            .then_some(own.end.min(wanted.end))
    }
}

impl Manifest {
    /// Returns the process from which `heir` inherits pages, and their ranges.
    pub(crate) fn source_of<'a>(
        &'a self,
        heir: &'a Process,
    ) -> Option<(&'a Process, &'a [[u64; 2]])> {
        let Inheritance { source, ranges } = heir.inherited.as_ref()?;
        Some((self.processes.iter().find(|it| it.identity.id == *source)?, ranges))
    }

    /// Fails unless a fork can provide all inherited pages.
    pub(super) fn validate_inheritance(&self) -> Result<()> {
        let mut earlier: HashMap<u32, &Process> = HashMap::new();
        for process in &self.processes {
            if let Some(Inheritance { source, ranges }) = &process.inherited {
                let is_valid = earlier.get(source).is_some_and(|source| {
                    let is_kept = |&[start, end]: &[u64; 2]| {
                        let kept = process.mapping_at(start).and_then(|it| source.bequeaths(it));
                        start < end && (start | end) % PAGE == 0 && kept.is_some_and(|it| end <= it)
                    };
                    source.identity.can_fork(&process.identity) && ranges.iter().all(is_kept)
                });
                if !is_valid || !ranges.is_sorted_by(|a, b| a[1] <= b[0]) {
                    return Err(Error::damaged("inherited memory"));
                }
            }
            earlier.insert(process.identity.id, process);
        }
        Ok(())
    }
}
