// SPDX-License-Identifier: GPL-2.0-only

//! The CPU affinity of a thread whose job has declared its CPUs.
//!
//! The numbers refer to the CPUs of the job, which no node has. The mask is therefore stored and
//! reported, but does not bind the thread.

use super::thread::ThreadState;
use crate::{
    balance::allocation::MAX_CPUS,
    sys::uaccess::User,
    syscall::Memory, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// One bit for each CPU.
pub(super) type CpuMask = [u8; MAX_CPUS as usize / 8];

/// Clears the bits of CPUs that the job lacks. Returns `None` if no bit is left.
fn restrict(mut mask: CpuMask, cpus: u32) -> Option<CpuMask> {
    for (first, byte) in (0..).step_by(8).zip(&mut mask) {
        *byte &= ((1_u16 << cpus.saturating_sub(first).min(8)) - 1) as u8;
    }
    mask.iter().any(|byte| *byte != 0).then_some(mask)
}

impl ThreadState {
    /// Runs `sched_getaffinity()` for this thread of a job with `cpus`.
    pub(crate) fn get_affinity(&self, cpus: u32, len: u32, addr: u64) -> Result<u32> {
        let size = cpus.div_ceil(u64::BITS) * 8;
        if len < size || len % 8 != 0 {
            return Err(EINVAL);
        }
        let stored = self.affinity.lock().clone();
        let mask = stored.and_then(|mask| restrict(*mask, cpus));
        let mask = mask
            .or_else(|| restrict([u8::MAX; _], cpus))
            .ok_or(EINVAL)?;
        let bytes = mask.get(..size as usize).ok_or(EINVAL)?;
        User.write(addr, bytes).map_err(|_| EFAULT)?;
        Ok(size)
    }

    /// Runs `sched_setaffinity()` for this thread of a job with `cpus`.
    pub(crate) fn set_affinity(&self, cpus: u32, len: u32, addr: u64) -> Result<u32> {
        let mut mask: CpuMask = [0; _];
        let len = mask.len().min(len as usize);
        User.read(addr, &mut mask[..len]).map_err(|_| EFAULT)?;
        let mask = Arc::new(restrict(mask, cpus).ok_or(EINVAL)?, GFP_KERNEL)?;
        *self.affinity.lock() = Some(mask);
        Ok(0)
    }

    /// Gives a new thread or child the mask of the thread that has created it.
    pub(crate) fn inherit_affinity(&self, creator: &Self) {
        let mask = creator.affinity.lock().clone();
        *self.affinity.lock() = mask;
    }
}
