// SPDX-License-Identifier: GPL-2.0-only

//! Signals that tell a tool about events of a job: a request for a checkpoint, or a lost guest.
//!
//! Locks: `SUBSCRIPTIONS` is a spinlock that `kill()` takes, possibly under `tasklist_lock`.
//! Interrupts do not take it, and signals are sent outside it.

use crate::{
    limits,
    link::fatal_signal_pending,
    sys::{
        checkpoint::{
            descends_from,
            exec_id,
            has_same_owner,
            is_same_process,
            notify, //
        },
        signal, task,
        wait::{
            poll_until,
            Deadline, //
        },
    },
    wire::checkpoint::Subscribe, //
};
use kernel::{
    bindings,
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        Arc,
        SetOnce,
        SpinLock, //
    },
    task::Task, //
};

/// The maximum number of subscriptions on this node, which bounds the cost of `kill()`.
const MAX_SUBSCRIPTIONS: usize = 4096;
/// The maximum number of subscriptions of one user.
const MAX_PER_USER: usize = 1024;
/// Milliseconds between checks whether the supervisor has ended the job.
const POLL_MS: u32 = 20;

/// Dropping an entry does not sleep.
struct SubscriptionEntry {
    target: ARef<Task>,
    subscriber: ARef<Task>,
    /// A later program of the subscriber may have privileges, and is not notified.
    exec_id: u64,
    user: bindings::uid_t,
    event: Subscribe,
}

type SubscriptionList = KVec<Arc<SubscriptionEntry>>;

static SUBSCRIPTIONS: SetOnce<Pin<KBox<SpinLock<SubscriptionList>>>> = SetOnce::new();

/// Creates the empty list.
pub(crate) fn start() -> Result {
    let list = KVec::with_capacity(MAX_SUBSCRIPTIONS, GFP_KERNEL)?;
    let list = new_spinlock!(list, "process::SUBSCRIPTIONS");
    SUBSCRIPTIONS.populate(KBox::pin_init(list, GFP_KERNEL)?);
    Ok(())
}

fn find(wanted: impl Fn(&SubscriptionEntry) -> bool) -> Option<Arc<SubscriptionEntry>> {
    let list = SUBSCRIPTIONS.as_ref()?.lock();
    let is_valid = |entry: &SubscriptionEntry| exec_id(&entry.subscriber) == entry.exec_id;
    list.iter().rfind(|it| wanted(it) && is_valid(it)).cloned()
}

/// A subscription of the current process, which ends on drop.
pub(crate) struct Subscription(Arc<SubscriptionEntry>);

impl Subscription {
    /// Subscribes to an event of `target`.
    ///
    /// # Errors
    ///
    /// `EINVAL` for an invalid signal, or one that cannot be caught. `ENOSPC` at a limit.
    pub(crate) fn new(target: ARef<Task>, event: Subscribe) -> Result<Self> {
        let is_catchable = |number| {
            (1..=signal::COUNT as u32).contains(&number)
                && !matches!(number, bindings::SIGKILL | bindings::SIGSTOP)
        };
        if !is_catchable(event.notice) || (event.diverted != 0 && !is_catchable(event.diverted)) {
            return Err(EINVAL);
        }
        let entry = SubscriptionEntry {
            target,
            subscriber: task::current(),
            exec_id: exec_id(&task::current()),
            user: task::current().uid().into_raw().val,
            event,
        };
        let entry = Arc::new(entry, GFP_KERNEL)?;
        let mut list = SUBSCRIPTIONS.as_ref().ok_or(ENODEV)?.lock();
        let is_own = |it: &&Arc<SubscriptionEntry>| it.user == entry.user;
        if list.iter().filter(is_own).count() >= MAX_PER_USER {
            return Err(ENOSPC);
        }
        list.push_within_capacity(entry.clone())
            .map_err(|_| ENOSPC)?;
        Ok(Self(entry))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if let Some(list) = SUBSCRIPTIONS.as_ref() {
            list.lock().retain(|entry| !Arc::ptr_eq(entry, &self.0));
        }
    }
}

/// Notifies the subscriber, if there is one for this signal of `task`. Does not sleep.
pub(crate) fn divert(number: u32, task: &Task) -> bool {
    // A program that has gained privileges receives its signals itself.
    let found = find(|it| it.event.diverted == number && is_same_process(&it.target, task))
        .filter(|it| has_same_owner(task, &it.subscriber));
    found
        .map(|it| notify(&it.subscriber, it.event.notice))
        .is_some()
}

/// Reports that the current process has lost its guest, if an ancestor supervises it. Then waits
/// until the supervisor has ended the job, so that no other process reacts to the death.
pub(crate) fn report_loss() {
    if fatal_signal_pending() {
        // A signal has ended the process, and its guest with it.
        return;
    }
    let me = task::current();
    let Some(entry) = find(|it| it.event.diverted == 0 && descends_from(&me, &it.target)) else {
        return;
    };
    notify(&entry.subscriber, entry.event.notice);
    let deadline = Deadline::ms(limits::SUPERVISOR_MS);
    // The subscription also ends when the supervisor calls `execve()`, which has no wake-up.
    let has_ended = || find(|it| core::ptr::eq(it, &*entry)).is_none();
    let _ = poll_until(deadline, POLL_MS, has_ended);
}
