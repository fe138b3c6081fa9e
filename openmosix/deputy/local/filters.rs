// SPDX-License-Identifier: GPL-2.0-only

//! The [filters](crate::names::filter) of the directories in which lookups have failed lately.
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
        names,
        vfs::VfsPath, //
    }, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The number of directories that are remembered.
const DIRECTORIES: usize = 256;

/// The state of a directory under one lease.
#[derive(Clone, Copy)]
#[expect(clippy::large_enum_variant, reason = "the table does not allocate")]
enum Listing {
    /// One lookup has failed. A directory that changes all the time is not read for each of them.
    Missed,
    Filter(NameFilter),
    /// The directory is too large, or cannot be read.
    Unsuitable,
}

/// By the lease on the directory.
type Listings = Slots<KernelSlots, Listing>;

static LISTINGS: SetOnce<Pin<KBox<Mutex<Listings>>>> = SetOnce::new();

/// Creates the empty table.
pub(super) fn start() -> Result {
    let table = Slots::new(DIRECTORIES, Listing::Missed).ok_or(ENOMEM)?;
    let table = new_mutex!(table, "deputy::LISTINGS");
    LISTINGS.populate(KBox::pin_init(table, GFP_KERNEL)?);
    Ok(())
}

/// Records that a lookup has failed in `dir` under `lease`, and returns the filter if there is one.
pub(super) fn after_miss(dir: &VfsPath, lease: LeaseId) -> Option<NameFilter> {
    let table = LISTINGS.as_ref()?;
    let known = table.lock().get(lease).copied();
    let listing = match known {
        None => Listing::Missed,
        Some(Listing::Missed) => match names::list(dir, MAX_NAMES) {
            Ok(names) => Listing::Filter(NameFilter::of(names.split(|byte| *byte == 0))),
            Err(error) if error == EINTR || error == ENOMEM => Listing::Missed,
            Err(_) => Listing::Unsuitable,
        },
        Some(listing) => listing,
    };
    table.lock().insert(lease, listing);
    match listing {
        Listing::Filter(filter) => Some(filter),
        Listing::Missed | Listing::Unsuitable => None,
    }
}
