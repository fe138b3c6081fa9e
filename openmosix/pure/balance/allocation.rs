// SPDX-License-Identifier: GPL-2.0-only

//! The processors and the memory that jobs reserve on a node (`mosrun --cpus N --mem SIZE`).
//!
//! Allocations exclude each other, but not other processes. The balancer moves those away by load.

use super::{
    quota::GuestQuota,
    vector::Status,
    view::Member,
    Balancer, //
};
use core::ops::DerefMut;

/// The most processors of a job, which is the size of the C library's `cpu_set_t`.
pub const MAX_CPUS: u32 = 1_024;

/// The needs that a job has declared. 0 means that it has declared none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// The number of processors.
    pub cpus: u32,
    /// Bytes of memory.
    pub bytes: u64,
}

impl Resources {
    /// Returns what an allocation takes. Each takes a processor, which bounds their number.
    fn taken(self) -> Self {
        Self {
            cpus: self.cpus.max(1),
            ..self
        }
    }
}

/// The reason for which a node refuses an allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllocationError {
    /// The node could not hold the job even if it were idle.
    TooLarge,
    /// The node takes no guests.
    Blocked,
    /// Other jobs have reserved too much, or too much memory is in use.
    Full,
}

impl<S: DerefMut<Target = [Member]>> Balancer<S> {
    /// Reserves resources for a job of this node, or for one that `is_guest`, until [`Self::deallocate`].
    pub fn allocate(&mut self, job: Resources, is_guest: bool) -> Result<(), AllocationError> {
        let (own, job) = (&mut self.own, job.taken());
        let quota = if is_guest {
            own.quota
        } else {
            GuestQuota::NONE
        };
        let (processors, memory) = (quota.processors(own.processors), own.memory());
        let holds = |it: Resources| {
            it.cpus <= processors.count().into()
                && quota.all_memory(&memory, |memory| it.bytes <= memory.capacity())
        };
        let sum = Resources {
            cpus: own.allocated.cpus.saturating_add(job.cpus),
            bytes: own.allocated.bytes.saturating_add(job.bytes),
        };
        if !holds(job) {
            Err(AllocationError::TooLarge)
        } else if is_guest && (own.status.has(Status::BLOCK) || own.expel) {
            Err(AllocationError::Blocked)
        } else if !holds(sum) || !quota.all_memory(&memory, |it| it.fits(job.bytes)) {
            Err(AllocationError::Full)
        } else {
            own.allocated = sum;
            Ok(())
        }
    }

    /// Ends an allocation.
    pub fn deallocate(&mut self, job: Resources) {
        let (sum, job) = (&mut self.own.allocated, job.taken());
        sum.cpus = sum.cpus.saturating_sub(job.cpus);
        sum.bytes = sum.bytes.saturating_sub(job.bytes);
    }
}
