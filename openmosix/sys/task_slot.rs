// SPDX-License-Identifier: GPL-2.0-only

//! The `openmosix` pointer of a task.
//!
//! The pointer owns one reference to the task's state. It is set and cleared under the task's
//! `alloc_lock`. The task itself may read it without the lock, because only its own exit clears it.
//! `PF_EXITING` is set before that, and [`attach`] does not set the pointer if it finds that flag
//! under the lock.

use core::mem::ManuallyDrop;
use kernel::{
    bindings,
    prelude::*,
    sync::Arc,
    task::Task, //
};

/// Names the type to which the pointer refers.
pub(crate) trait SlotContent {
    /// The state of a task.
    type State: Send + Sync;
}

/// The only implementor of [`SlotContent`], which ensures that all pointers have the same type.
pub(crate) struct TaskSlot;

type AnyState = <TaskSlot as SlotContent>::State;

/// Returns the state of the current task, if it has one.
///
/// # Safety
///
/// The result must not be used after the exit hook of the task.
#[inline]
pub(crate) unsafe fn current_state<'a>() -> Option<&'a AnyState> {
    // SAFETY: Only the exit hook clears the pointer, and by the safety requirements the result is
    // not used after that.
    unsafe { (*Task::current_raw()).openmosix.cast::<AnyState>().as_ref() }
}

/// Returns a reference to the state of any task.
pub(crate) fn state_of(task: &Task) -> Option<Arc<AnyState>> {
    // SAFETY: The task is alive. Under its lock, a non-null pointer owns a reference.
    unsafe {
        bindings::task_lock(task.as_ptr());
        let raw = (*task.as_ptr()).openmosix.cast::<AnyState>().cast_const();
        let state = raw.as_ref().map(|_| {
            let owned = ManuallyDrop::new(Arc::from_raw(raw));
            Arc::clone(&owned)
        });
        bindings::task_unlock(task.as_ptr());
        state
    }
}

/// Attaches `state` to a task, unless the task has a state or is exiting. Returns the task's state.
pub(crate) fn attach(task: &Task, state: Arc<AnyState>) -> Result<Arc<AnyState>> {
    let raw = Arc::into_raw(state.clone());
    // SAFETY: The task is alive; the pointer is changed under its lock.
    let attached = unsafe {
        bindings::task_lock(task.as_ptr());
        let slot = &raw mut (*task.as_ptr()).openmosix;
        let free = (*slot).is_null() && (*task.as_ptr()).flags & bindings::PF_EXITING == 0;
        if free {
            slot.write(raw.cast_mut().cast());
        }
        bindings::task_unlock(task.as_ptr());
        free
    };
    if attached {
        return Ok(state);
    }
    // SAFETY: The reference was not transferred to the task.
    drop(unsafe { Arc::from_raw(raw) });
    state_of(task).ok_or(ESRCH)
}

/// Clears the pointer of an exiting task, and returns its state.
///
/// # Safety
///
/// `task` is current, has `PF_EXITING`, and uses no result of [`current_state`] again.
pub(crate) unsafe fn take(task: &Task) -> Option<Arc<AnyState>> {
    // SAFETY: By the safety requirements. An `attach()` that held the lock earlier has stored its
    // pointer; a later one finds `PF_EXITING`.
    let raw = unsafe {
        bindings::task_lock(task.as_ptr());
        let raw = (&raw mut (*task.as_ptr()).openmosix).replace(core::ptr::null_mut());
        bindings::task_unlock(task.as_ptr());
        raw.cast::<AnyState>().cast_const()
    };
    // SAFETY: This takes over the reference that the pointer owned.
    (!raw.is_null()).then(|| unsafe { Arc::from_raw(raw) })
}
