// SPDX-License-Identifier: GPL-2.0-only

//! Recalls the saved jobs whose writeback may have to wait for the space of a restart's copies.
//!
//! No job has asked for such a return, so it is not attempted if it could do harm.

use crate::{
    deputy::table::{
        self,
        AwayProcess, //
    },
    sys::{
        family::KINDS,
        machine::free_memory, //
    }, //
};
use kernel::{
    bindings::uid_t,
    prelude::*,
    task::Task, //
};

fn is_of_user(process: &AwayProcess, user: uid_t) -> bool {
    process.task.uid().into_raw().val == user
}

fn has_family(process: &AwayProcess) -> bool {
    let mm = process.address_space();
    mm.is_some_and(|it| it.range_has(0, u64::MAX, KINDS))
}

fn must_return(process: &AwayProcess, device: Option<u32>) -> bool {
    let mm = process.address_space();
    mm.is_some_and(|it| it.must_return(device))
}

/// Recalls the processes of `user` that `is_due` selects. Succeeds if there are none.
///
/// # Errors
///
/// `EBUSY` if they are on their way. `ECANCELED` if they exceed the free memory, or the return of
/// one has just failed. Repeated failures on a full file system would kill that process.
fn recall(user: uid_t, is_due: impl Fn(&AwayProcess) -> bool) -> Result {
    let is_due = |it: &AwayProcess| is_of_user(it, user) && is_due(it);
    if !table::entries().any(|it| is_due(&it)) {
        return Ok(());
    }
    // A family returns as a whole. Any of the user's families may be the one.
    let brings_family = table::entries().any(|it| is_due(&it) && has_family(&it));
    let follows = |it: &AwayProcess| brings_family && is_of_user(it, user) && has_family(it);
    let returning = table::entries().filter(|it| is_due(it) || follows(it));
    let bytes = returning.fold(0, |sum, it| it.remote_bytes().saturating_add(sum));
    if bytes > free_memory() || table::entries().any(|it| is_due(&it) && it.has_failed_return()) {
        return Err(ECANCELED);
    }
    table::recall_if(is_due);
    Err(EBUSY)
}

/// Recalls the jobs of `user` that map files on `device`. The result is that of [`recall`].
pub(super) fn from_device(user: uid_t, device: u32) -> Result {
    recall(user, |it| must_return(it, Some(device)))
}

/// Recalls the process of a task that has just become part of a saved job, if it must and can return.
pub(super) fn after_first_enrolment(task: &Task) {
    let is_due = |it: &AwayProcess| it.task.tgid() == task.tgid() && must_return(it, None);
    let _ = recall(task.uid().into_raw().val, is_due);
}
