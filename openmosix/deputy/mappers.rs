// SPDX-License-Identifier: GPL-2.0-only

//! Recalls the processes whose writeback may need the space of a restart's copies.
//!
//! No process has asked for such a return, so it is not attempted if it could do harm.

use super::table::{
    self,
    AwayProcess, //
};
use crate::{
    room,
    sys::family::KINDS, //
};
use kernel::{
    bindings::uid_t,
    prelude::*, //
};

fn is_of_user(process: &AwayProcess, user: uid_t) -> bool {
    process.task.uid().into_raw().val == user
}

fn has_family(process: &AwayProcess) -> bool {
    process.has_address_space(|it| it.range_has(0, u64::MAX, KINDS))
}

/// Recalls the processes of `user` that have such a mapping on `device`. Succeeds if none is away.
///
/// # Errors
///
/// `EBUSY` if they are on their way. `ECANCELED` if they exceed the free memory, or the return of
/// one has just failed. Repeated failures on a full file system would kill that process.
pub(crate) fn recall(user: uid_t, device: u32) -> Result {
    let is_due = |it: &AwayProcess| {
        is_of_user(it, user) && it.has_address_space(|mm| mm.must_return(device))
    };
    if !table::entries().any(|it| is_due(&it)) {
        return Ok(());
    }
    // A family returns as a whole. Any of the user's families may be the one.
    let brings_family = table::entries().any(|it| is_due(&it) && has_family(&it));
    let follows = |it: &AwayProcess| brings_family && is_of_user(it, user) && has_family(it);
    let returning = table::entries().filter(|it| is_due(it) || follows(it));
    let bytes = returning.fold(0, |sum, it| it.remote_bytes().saturating_add(sum));
    if !room::fits_home(bytes) || table::entries().any(|it| is_due(&it) && it.has_failed_return()) {
        return Err(ECANCELED);
    }
    table::recall_if(is_due);
    Err(EBUSY)
}
