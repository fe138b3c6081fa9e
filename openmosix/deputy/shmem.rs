// SPDX-License-Identifier: GPL-2.0-only

//! Transfers the objects that a quiesced family shares: home, or on to another node.
//!
//! Home fetches each part of an object through one mapping of one member. The guest's node cannot
//! choose these mappings, because it may still hold the address space of a member that has exited.

use super::{
    table,
    Deputy, //
};
use crate::{
    link::stream::Stream,
    process::group::family::Family,
    room::ReturnRoom,
    sys::{
        family::Extent,
        mm::{
            AddressSpace,
            Vma,
            PAGE, //
        },
    },
    wire::{
        pages::Pages,
        Kind, //
    },
};
use core::ops::Range;
use kernel::prelude::*;

/// Stores all shared memory that the members may have changed at home.
#[inline(never)]
pub(crate) fn fetch_objects(family: &Family) -> Result {
    let mut room = ReturnRoom::take(0, 0).ok_or(ENOMEM)?;
    let admit = &mut |bytes| room.install(bytes);
    // No member exits meanwhile: it could not withdraw from the closed round.
    for task in family.tasks()? {
        let mm = AddressSpace::of(&task);
        let deputy = mm.and_then(|mm| table::first_deputy(&mm)).ok_or(ESRCH)?;
        let store = |range| deputy.write_back_within(Some(family), range, Extent::All, admit);
        let result = deputy.for_each_claim(family, |vma| vma.may_write != 0, store);
        if result == Err(ENOSPC) {
            deputy.note_full(&task);
        }
        result?;
    }
    Ok(())
}

impl Deputy {
    /// Sends `target` the shared memory that this process maps and no other member has sent.
    /// Returns the number of pages.
    pub(crate) fn forward_objects(&self, family: &Family, target: &Stream) -> Result<u64> {
        self.write_back_touched(family)?;
        let mut total = 0;
        let forward = |mut range: Range<u64>| {
            while !range.is_empty() {
                let Some(frame) = self.pages.fetch_shared(&range, Extent::All)? else {
                    break;
                };
                let pages: Pages<'_> = frame.read()?;
                let (start, count) = (pages.addr(), pages.count() as u64);
                let end = start.saturating_add(count * PAGE as u64);
                if count == 0 || start < range.start || end > range.end {
                    return Err(EPROTO);
                }
                target.send_parts(Kind::Pages, 0, &[frame.payload()])?;
                (range.start, total) = (end, total + count);
            }
            Ok(())
        };
        self.for_each_claim(family, |_| true, forward)?;
        Ok(total)
    }

    /// Calls `transfer` with each `wanted` mapping of an object that this process can claim.
    fn for_each_claim(
        &self,
        family: &Family,
        wanted: impl Fn(&Vma) -> bool,
        mut transfer: impl FnMut(Range<u64>) -> Result,
    ) -> Result {
        let mut from = 0;
        while let Some(vma) = self.mm().next_vma(from) {
            from = vma.end as u64;
            let part = vma.offset..vma.offset + (vma.end - vma.start) as u64;
            if vma.object != 0 && wanted(&vma) && family.claim(vma.object, part)? {
                transfer(vma.start as u64..from)?;
            }
        }
        Ok(())
    }
}
