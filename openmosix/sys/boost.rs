// SPDX-License-Identifier: GPL-2.0-only

//! Priority boosts of tasks for which another node waits.
//!
//! C header: [`include/linux/openmosix/boost.h`](srctree/include/linux/openmosix/boost.h)

use core::ptr::NonNull;
use kernel::{
    bindings,
    prelude::*,
    task::Task, //
};

/// Boosts the priority of the current task until dropped.
///
/// Without the boost, a migrating task would queue behind all runnable tasks after each network
/// wait. The nice value is unchanged, and the program is not charged for the CPU time.
#[must_use = "the priority boost ends when this is dropped"]
pub(crate) struct PriorityBoost(bindings::openmosix_used);

impl PriorityBoost {
    /// Starts the boost.
    pub(crate) fn begin() -> Self {
        Self::begin_if(true)
    }

    /// Like [`Self::begin`], but the task keeps its weight unless `is_boosted`.
    pub(crate) fn begin_if(is_boosted: bool) -> Self {
        let mut used = bindings::openmosix_used::default();
        // SAFETY: Both act on `current`, and `used` is valid.
        unsafe {
            bindings::openmosix_priority_boost(is_boosted);
            bindings::openmosix_used(&mut used);
        }
        Self(used)
    }

    /// Boosts the current task until the value that it holds is dropped.
    pub(crate) fn raise() {
        // SAFETY: Acts on `current`.
        unsafe { bindings::openmosix_priority_boost(true) };
    }
}

impl Drop for PriorityBoost {
    fn drop(&mut self) {
        // SAFETY: Both act on `current`, and `self.0` is a valid sample.
        unsafe {
            bindings::openmosix_discount_time(&self.0);
            bindings::openmosix_priority_boost(false);
        }
    }
}

/// Lets a deputy run ahead of the other tasks of its node, within its fair share of CPU time.
///
/// The methods have no effect in any task but the deputy.
///
/// # Invariants
///
/// `raw` is the result of `openmosix_call_boost_new()` in the task at the address `owner`, and this
/// value owns it.
pub(crate) struct CallBoost {
    raw: NonNull<bindings::openmosix_call_boost>,
    owner: usize,
}

// SAFETY: Any task may free the boost.
unsafe impl Send for CallBoost {}
// SAFETY: Only one task uses the boost through a shared reference.
unsafe impl Sync for CallBoost {}

impl CallBoost {
    /// Creates the boost of the current task, without starting it.
    pub(crate) fn new() -> Result<Self> {
        // SAFETY: Called in process context.
        let raw = NonNull::new(unsafe { bindings::openmosix_call_boost_new() }).ok_or(ENOMEM)?;
        let owner = Task::current_raw() as usize;
        // INVARIANT: The boost was just created.
        Ok(Self { raw, owner })
    }

    /// The boost holds a reference to its task, so no other task has that address.
    fn is_own(&self) -> bool {
        self.owner == Task::current_raw() as usize
    }

    /// Runs `wait`, in which the deputy waits for its guest. The boost lasts until [`Self::end`].
    #[inline]
    pub(crate) fn during_wait<T>(&self, wait: impl FnOnce() -> T) -> T {
        if !self.is_own() {
            return wait();
        }
        // SAFETY: By the type invariant, this is the boost of the current task.
        unsafe { bindings::openmosix_call_boost_wait(self.raw.as_ptr()) };
        let result = wait();
        // SAFETY: As above.
        unsafe { bindings::openmosix_call_boost_serve(self.raw.as_ptr()) };
        result
    }

    /// Restores the weight of the deputy.
    pub(crate) fn end(&self) {
        if self.is_own() {
            // SAFETY: By the type invariant, this is the boost of the current task.
            unsafe { bindings::openmosix_call_boost_end(self.raw.as_ptr()) };
        }
    }
}

impl Drop for CallBoost {
    fn drop(&mut self) {
        // SAFETY: By the type invariant.
        unsafe { bindings::openmosix_call_boost_free(self.raw.as_ptr()) };
    }
}
