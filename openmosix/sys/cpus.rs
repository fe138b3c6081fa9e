// SPDX-License-Identifier: GPL-2.0-only

//! The CPUs on which the threads of a guest run.
//!
//! C header: [`include/linux/openmosix/room.h`](srctree/include/linux/openmosix/room.h)

use kernel::{
    bindings,
    error::to_result,
    prelude::*,
    task::Task, //
};

safe_calls! {
    /// Returns the bound of this node's CPU numbers.
    ids = openmosix_cpu_ids() -> u32;

    /// Returns the recent number of runnable tasks on a CPU, in hundredths.
    load = openmosix_cpu_load(cpu: u32) -> u32;
}

/// Returns the CPUs of a task's cpuset in ascending order.
pub(crate) fn allowed(task: &Task) -> Result<KVec<u32>> {
    let capacity = ids();
    let mut cpus = KVec::from_elem(0, capacity as usize, GFP_KERNEL)?;
    // SAFETY: The reference keeps the task alive, and `cpus` has `capacity` elements.
    let count =
        unsafe { bindings::openmosix_allowed_cpus(task.as_ptr(), cpus.as_mut_ptr(), capacity) };
    cpus.truncate(count as usize);
    (count > 0).then_some(cpus).ok_or(ENOMEM)
}

/// Binds a task to `cpus`. Numbers that this node lacks are skipped.
pub(crate) fn confine(task: &Task, cpus: &[u32]) -> Result {
    let count = u32::try_from(cpus.len())?;
    // SAFETY: The reference keeps the task alive, and `cpus` has `count` elements.
    to_result(unsafe { bindings::openmosix_confine(task.as_ptr(), cpus.as_ptr(), count) })
}

/// Returns whether a task still has the affinity that [`confine`] has set.
pub(crate) fn is_confined(task: &Task, cpus: &[u32]) -> bool {
    // SAFETY: The reference keeps the task alive, and the count does not exceed the slice.
    unsafe { bindings::openmosix_is_confined(task.as_ptr(), cpus.as_ptr(), cpus.len() as u32) }
}
