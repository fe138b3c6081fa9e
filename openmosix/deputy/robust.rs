// SPDX-License-Identifier: GPL-2.0-only

//! The robust mutexes that a guest's thread has locked in home-resident memory.
//!
//! The thread's list of these begins in the guest's memory, which is gone if its node is lost. The
//! deputy therefore keeps their addresses, and releases them when it exits.
//!
//! Locks: only the deputy's own task takes `RobustFutexes::addresses`, under which it accesses user
//! memory.

use crate::{
    access::ROBUST_LIST_LEN,
    retry,
    sys::{
        access,
        mm::{
            AddressSpace,
            HOME_RESIDENT, //
        },
    },
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::Mutex, //
};

/// The size and the fields of a futex word.
const WORD: usize = size_of::<u32>();
const WAITERS: u128 = 1 << 31;
const OWNER_DIED: u128 = 1 << 30;
const OWNER: u128 = OWNER_DIED - 1;

/// Returns the owner of a futex in home-resident memory, which is 0 if it is unlocked.
fn owner_of(mm: &AddressSpace, addr: u64) -> Option<u32> {
    let is_valid = addr % WORD as u64 == 0 && mm.range_has(addr, 1, HOME_RESIDENT);
    let word = is_valid.then(|| access::load(addr, WORD))?.ok()?;
    Some((word & OWNER) as u32)
}

fn is_own(mm: &AddressSpace, addr: u64) -> bool {
    owner_of(mm, addr) == Some(access::futex_owner_id())
}

/// The futexes that the thread owns, and the one that it was last locking or unlocking.
#[pin_data]
pub(super) struct RobustFutexes {
    #[pin]
    addresses: Mutex<KVec<u64>>,
}

impl RobustFutexes {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            addresses <- new_mutex!(KVec::new(), "RobustFutexes::addresses"),
        })
    }

    /// Precedes each access, which may lock the futex `pending`.
    pub(super) fn track(&self, mm: &AddressSpace, pending: u64) -> Result {
        let mut addresses = self.addresses.lock();
        // The memory of an unlocked mutex may be reused.
        addresses.retain(|addr| *addr != pending && is_own(mm, *addr));
        if pending == 0 || addresses.len() >= ROBUST_LIST_LEN {
            return Ok(());
        }
        retry::during_shortage(|| Ok(addresses.push(pending, GFP_KERNEL)?))
    }

    /// Returns whether the thread owns a futex that only its deputy would release.
    pub(super) fn are_held(&self, mm: &AddressSpace) -> bool {
        let addresses = self.addresses.lock();
        addresses.iter().any(|addr| is_own(mm, *addr))
    }

    /// Does for the exiting thread what `exit_robust_list()` does at home.
    pub(super) fn release(&self, mm: &AddressSpace) {
        let addresses = core::mem::take(&mut *self.addresses.lock());
        let id = access::futex_owner_id();
        let disown = |word| match word & OWNER == u128::from(id) {
            true => word & WAITERS | OWNER_DIED,
            false => word,
        };
        for addr in addresses {
            let owner = owner_of(mm, addr);
            // The thread may have died between its unlock and the wake-up.
            if owner == Some(0) || (owner == Some(id) && access::update(addr, WORD, disown).is_ok())
            {
                access::wake_futex(addr);
            }
        }
    }
}
