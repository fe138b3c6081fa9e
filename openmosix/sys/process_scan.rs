// SPDX-License-Identifier: GPL-2.0-only

//! Sampling the resource usage of this node's processes.
//!
//! C header: [`include/linux/openmosix/usage.h`](srctree/include/linux/openmosix/usage.h)

use core::ptr::NonNull;
use kernel::{
    bindings,
    prelude::*,
    sync::aref::ARef,
    task::Task, //
};

/// The initial capacity of a scan.
const INITIAL_CAPACITY: usize = 128;

/// The maximum number of attempts. New processes can outgrow the buffer each time.
const MAX_TRIES: usize = 4;

/// The resource usage of a process: CPU time, system calls and memory. The `task` field holds no
/// reference and must not be used.
pub(crate) type Uses = bindings::openmosix_usage;

/// A process that a scan found.
pub(crate) struct Seen {
    /// The sampled task.
    pub(crate) task: ARef<Task>,
    /// The resource usage on this node.
    pub(crate) uses: Uses,
}

/// Samples one process.
pub(crate) fn sample(task: &Task) -> Uses {
    let mut uses = Uses::default();
    // SAFETY: The reference keeps the task alive; `uses` is valid for writes.
    unsafe { bindings::openmosix_sample(task.as_ptr(), &mut uses) };
    uses
}

/// Samples the runnable task that has the command name of the current one and the most CPU time.
pub(crate) fn sample_twin() -> Option<Uses> {
    // SAFETY: Always safe to call in process context.
    let twin = NonNull::new(unsafe { bindings::openmosix_find_twin() }.cast::<Task>())?;
    // SAFETY: `openmosix_find_twin()` took a reference, which we now own.
    let twin = unsafe { ARef::from_raw(twin) };
    Some(sample(&twin))
}

/// Returns the candidates for migration: active processes that have used `cpu_ns` of CPU time, have
/// `resident` bytes of memory (ignored if 0), or have openMosix state.
pub(crate) fn walk(cpu_ns: u64, resident: u64) -> Result<KVVec<Seen>> {
    let mut capacity = INITIAL_CAPACITY;
    for _ in 0..MAX_TRIES {
        let mut raw = KVVec::from_elem(Uses::default(), capacity, GFP_KERNEL)?;
        let mut all = KVVec::with_capacity(capacity, GFP_KERNEL)?;
        // SAFETY: `raw` has `capacity` elements.
        let count =
            unsafe { bindings::openmosix_walk(raw.as_mut_ptr(), capacity, cpu_ns, resident) };
        for uses in raw.iter().take(count) {
            let Some(task) = NonNull::new(uses.task.cast::<Task>()) else {
                break;
            };
            // SAFETY: `openmosix_walk()` took a reference, which we now own.
            let task = unsafe { ARef::from_raw(task) };
            let uses = *uses;
            all.push(Seen { task, uses }, GFP_KERNEL)?;
        }
        if count <= capacity {
            return Ok(all);
        }
        capacity = count.saturating_add(INITIAL_CAPACITY);
    }
    Err(EAGAIN)
}
