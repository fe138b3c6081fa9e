// SPDX-License-Identifier: GPL-2.0-only

//! Reads the directories in which lookups have missed the name cache lately, so that the guest's
//! node can answer those of the other names.
//!
//! Locks: `LISTINGS` is a leaf.

use crate::{
    error::KernelSlots,
    lease::LeaseId,
    names::{
        filter::{
            NameFilter,
            MAX_NAMES, //
        },
        slots::Slots, //
    },
    sys::{
        names::{
            self,
            Listed, //
        },
        vfs::VfsPath, //
    },
    wire::call::MAX_NAME_BYTES, //
};
use kernel::{
    alloc::KVVec,
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The number of directories that are remembered.
const DIRECTORIES: usize = 256;

/// The lookups that pay for reading a directory. One that changes all the time is never read.
const MISSES_PER_FILTER: u8 = 2;
const MISSES_PER_LIST: u8 = 3;

/// The state of a directory under one lease.
#[derive(Clone, Copy, Default)]
struct Listing {
    filter: Option<NameFilter>,
    /// The lookups since the directory was last read, by [`Listed`].
    misses: [u8; 2],
    /// The directory is too large for such a list, or cannot be read.
    is_unsuitable: [bool; 2],
}

/// By the lease on the directory.
type Listings = Slots<KernelSlots, Listing>;

static LISTINGS: SetOnce<Pin<KBox<Mutex<Listings>>>> = SetOnce::new();

/// Creates the empty table.
pub(super) fn start() -> Result {
    let table = Slots::new(DIRECTORIES, Listing::default()).ok_or(ENOMEM)?;
    let table = new_mutex!(table, "deputy::LISTINGS");
    LISTINGS.populate(KBox::pin_init(table, GFP_KERNEL)?);
    Ok(())
}

fn update<R>(lease: LeaseId, change: impl FnOnce(&mut Listing) -> R) -> Option<R> {
    let mut table = LISTINGS.as_ref()?.lock();
    let mut listing = table.get(lease).copied().unwrap_or_default();
    let result = change(&mut listing);
    table.insert(lease, listing);
    Some(result)
}

/// Counts a lookup in `dir`, and reads the directory after every `period` of them.
fn list_if_due(dir: &VfsPath, lease: LeaseId, listed: Listed, period: u8) -> Option<KVVec<u8>> {
    let at = listed as usize;
    let is_due = update(lease, |it| {
        it.misses[at] = (it.misses[at] + 1) % period;
        it.misses[at] == 0 && !it.is_unsuitable[at]
    })?;
    let names = is_due.then(|| names::list(dir, listed, MAX_NAMES, MAX_NAME_BYTES))?;
    if matches!(names, Err(error) if ![EINTR, ENOMEM, EACCES].contains(&error)) {
        update(lease, |it| it.is_unsuitable[at] = true);
    }
    names.ok()
}

/// Records that a lookup has failed in `dir` under `lease`, and returns the filter if there is one.
pub(super) fn filter(dir: &VfsPath, lease: LeaseId) -> Option<NameFilter> {
    update(lease, |it| it.filter)?.or_else(|| {
        let names = list_if_due(dir, lease, Listed::All, MISSES_PER_FILTER)?;
        let filter = NameFilter::of(names.split(|byte| *byte == 0));
        update(lease, |it| *it.filter.insert(filter))
    })
}

/// Records that a call has read a regular file in `dir` as a link, and may return the names of all
/// regular files. They are not kept, because they also depend on the mounts and on the caller.
pub(super) fn regular_files(dir: &VfsPath, lease: LeaseId) -> Option<KVVec<u8>> {
    list_if_due(dir, lease, Listed::Regular, MISSES_PER_LIST)
}
