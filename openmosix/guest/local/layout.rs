// SPDX-License-Identifier: GPL-2.0-only

//! Changes of the address space that the guest makes first, and that home replays from the journal.
//!
//! Each function returns `None`, with nothing changed, if the call must be [forwarded](crate::guest::mmap).

use super::LocalCalls;
use crate::{
    guest::mmap::advice_of,
    sys::{
        self,
        cpu,
        mm::{
            AddressSpace,
            Vma,
            PAGE, //
        },
        replay::{
            self,
            SPECIAL_KINDS, //
        }, //
    },
    syscall::{
        self,
        layout::{
            self,
            MAX_COMMIT, //
        },
        Args,
        Special, //
    },
    wire::{
        call::HandoverFlag,
        journal::{
            Deferred,
            NewMapping, //
        },
        pages::FileRef, //
    }, //
};
use kernel::{
    bindings,
    prelude::*, //
};

const ANON: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_ANON;
const FILE: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_FILE;
const SHARED: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_SHARED;

impl LocalCalls {
    /// Completes `mmap()`, `munmap()`, `mprotect()` or `brk()` without a round trip, if possible.
    pub(in crate::guest) fn try_layout(
        &self,
        mm: &AddressSpace,
        nr: u32,
        args: &Args,
    ) -> Result<Option<i64>> {
        if !self.permit().layout {
            return Ok(None);
        }
        let [addr, len, prot, ..] = *args;
        let has_only_plain = |others: u32| {
            layout::page_len(addr, len).is_some_and(|len| !mm.range_has(addr, len, others))
        };
        // If a native call fails after a partial change, the forwarded one has the same effect.
        let (entry, result) = match syscall::special(nr) {
            Some(Special::Mmap) => match self.map_locally(mm, args) {
                Some(mapping) => (Deferred::Map(mapping), mapping.addr),
                None => return Ok(None),
            },
            Some(Special::Munmap) if has_only_plain(SPECIAL_KINDS) && cpu::call(nr, args) == 0 => {
                (Deferred::Unmap { addr, len }, 0)
            }
            Some(Special::Mprotect)
                if layout::is_plain_protection(len, prot)
                    && has_only_plain(SPECIAL_KINDS | 1 << SHARED)
                    && cpu::call(nr, args) == 0 =>
            {
                (Deferred::Protect { addr, len, prot }, 0)
            }
            Some(Special::Brk) if is_plain_brk(mm, addr) && cpu::call(nr, args) as u64 == addr => {
                (Deferred::Brk { end: addr }, addr)
            }
            _ => return Ok(None),
        };
        self.record(entry)?;
        Ok(Some(result as i64))
    }

    fn map_locally(&self, mm: &AddressSpace, args: &Args) -> Option<NewMapping> {
        let mut mapping = NewMapping::from_args(args)?;
        let (kind, file_ref) = if mapping.is_anonymous() {
            (ANON, FileRef::NONE)
        } else {
            self.mapped_file(&mapping)?
        };
        mapping.lease = file_ref.version;
        if !mapping.is_fixed() {
            mapping.addr = replay::find_room(mapping.addr as usize, mapping.len as usize) as u64;
        }
        mapping.replay_args()?;
        if mapping.is_fixed() && mm.range_has(mapping.addr, mapping.len, SPECIAL_KINDS) {
            return None;
        }
        let vma = Vma {
            start: mapping.addr as usize,
            end: (mapping.addr + mapping.len) as usize,
            prot: mapping.prot,
            advice: advice_of(mapping.flags.into()),
            kind,
            file_ref: file_ref.into(),
            ..Vma::default()
        };
        sys::guest::map(self.home(), &vma, true).ok()?;
        Some(mapping)
    }

    /// Returns the kind and the content of a mapping of a cached descriptor.
    fn mapped_file(&self, mapping: &NewMapping) -> Option<(u32, FileRef)> {
        let descriptor = self.current_descriptor(mapping.fd)?;
        let file = descriptor.private.is_none().then_some(descriptor.file)?;
        let is_allowed = !file.has(HandoverFlag::Directory)
            && (!mapping.is_executable() || file.has(HandoverFlag::MayExec))
            && (!mapping.is_shared() || file.has(HandoverFlag::MayShare));
        let file_ref = FileRef {
            file: file.file,
            version: file.leases[0],
            page: mapping.offset / PAGE as u64,
        };
        is_allowed.then_some((if mapping.is_shared() { SHARED } else { FILE }, file_ref))
    }
}

/// Returns whether home would move the end of the heap to `end` in the same way.
fn is_plain_brk(mm: &AddressSpace, end: u64) -> bool {
    let (start, now) = sys::guest::brk();
    let frees_only_heap = || end >= now || !mm.range_has(end, now - end, !(1 << ANON));
    start <= end && end <= now.saturating_add(MAX_COMMIT) && frees_only_heap()
}
