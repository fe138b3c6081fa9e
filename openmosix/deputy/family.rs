// SPDX-License-Identifier: GPL-2.0-only

//! A family comes home: when all its members are here, so does the memory that they share.

use super::{
    table,
    Deputy, //
};
use crate::{
    link::fatal_signal_pending,
    process::{
        family::Family,
        halt::Homecoming, //
    },
    sys::{
        family::Extent,
        mm::AddressSpace, //
    },
    wire::prepare::Reason, //
};
use kernel::prelude::*;

/// The current process is here but for what it shares, or cannot stay: waits for the others of its family.
///
/// # Errors
///
/// The process is killed.
#[inline(never)]
pub(super) fn rejoin<T>(family: &Family, whole: Result<T, Reason>) -> Result<Result<T, Reason>> {
    let home = match family.come_home(whole.is_ok())? {
        Homecoming::Settled(home) => home,
        Homecoming::Settles(all) => {
            let home = all && fetch(family).is_ok();
            if !home && fatal_signal_pending() {
                family.resign();
                return Err(EINTR);
            }
            family.settle_home(home);
            home
        }
    };
    Ok(whole.and_then(|whole| home.then_some(whole).ok_or(Reason::Failed)))
}

/// Fetches the memory that the members share, all of whom stand still. Each object comes by one of them.
fn fetch(family: &Family) -> Result {
    let mut fetched = KVec::new();
    // No member exits meanwhile: see `Halt::withdraws()`.
    for task in family.tasks()? {
        let mm = AddressSpace::of(&task);
        let deputy = mm.and_then(|mm| table::first_deputy(&mm)).ok_or(ESRCH)?;
        let result = deputy.fetch_objects(family, &mut fetched);
        if result == Err(ENOSPC) {
            deputy.note_full(&task);
        }
        result?;
    }
    Ok(())
}

/// A part of an object that is here.
struct Fetched {
    object: u64,
    start: u64,
    end: u64,
}

impl Deputy {
    /// Fetches the parts of objects that the process may have changed and that are not here yet.
    fn fetch_objects(&self, family: &Family, fetched: &mut KVec<Fetched>) -> Result {
        let mut from = 0;
        while let Some(vma) = self.mm().next_vma(from) {
            from = vma.end as u64;
            let part = Fetched {
                object: vma.object,
                start: vma.offset,
                end: vma.offset + (vma.end - vma.start) as u64,
            };
            let is_here = |its: &Fetched| {
                its.object == part.object && its.start <= part.start && part.end <= its.end
            };
            if part.object == 0 || vma.may_write == 0 || fetched.iter().any(is_here) {
                continue;
            }
            self.write_back(Some(family), vma.start as u64..from, Extent::All)?;
            fetched.push(part, GFP_KERNEL)?;
        }
        Ok(())
    }
}
