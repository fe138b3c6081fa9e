// SPDX-License-Identifier: GPL-2.0-only

//! A robust list with entries on both nodes.
//!
//! The deputy releases the mutexes in home-resident memory. This node's kernel releases the others
//! when the thread exits, but its walk of the list would end at the first entry that is at home.

use super::{
    access::is_at_home,
    thread::GuestThread, //
};
use crate::{
    access::ROBUST_LIST_LEN,
    sys::{
        access,
        family,
        mm::AddressSpace,
        uaccess::User, //
    },
    syscall::Memory, //
};
use kernel::{
    prelude::*,
    sync::atomic::Relaxed, //
};

/// The bit of a link that marks a mutex with priority inheritance.
const PI: u64 = 1;

fn local_link(addr: u64) -> Option<u64> {
    let mut link = [0; 8];
    User.read(addr, &mut link).ok()?;
    Some(u64::from_le_bytes(link))
}

impl GuestThread {
    /// Precedes an exit: takes the entries that are at home off the list. Returns false, without a
    /// change, if the process is to return home first.
    pub(super) fn unlink_home_mutexes(&self) -> Result<bool> {
        let head = access::robust_list();
        if head == 0 || !self.guest.has_home_shmem.load(Relaxed) {
            return Ok(true);
        }
        let (mut changes, mut last_local, mut next) = (KVec::new(), head, local_link(head));
        for _ in 0..ROBUST_LIST_LEN {
            let Some(entry) = next.map(|it| it & !PI).filter(|it| *it != head) else {
                break;
            };
            if !is_at_home(entry)? {
                (last_local, next) = (entry, local_link(entry));
                continue;
            }
            let mut link = [0; 8];
            match self.read_at_home(entry, &mut link)? {
                Some(true) => changes.push((last_local, link), GFP_KERNEL)?,
                Some(false) => break,
                None => return Ok(false),
            }
            next = Some(u64::from_le_bytes(link));
        }
        for (addr, link) in changes {
            // The kernel's walk would fail there too.
            let _ = User.write(addr, &link);
        }
        Ok(true)
    }

    /// Returns whether a mutex at home could hide one that other processes may wait for. A thread
    /// that is killed cannot unlink anything.
    pub(super) fn would_hide_shared_mutex(&self, pending_futex: u64) -> Result<bool> {
        let mm = AddressSpace::current()?;
        if pending_futex == 0 || !mm.range_has(0, u64::MAX, family::MIGRATED) {
            return Ok(false);
        }
        // It would also hide a mutex that the thread is just locking when it is killed.
        if self.guest.fits_home() {
            return Ok(true);
        }
        let head = access::robust_list();
        let next = |entry: &u64| local_link(*entry).map(|it| it & !PI);
        let entries = core::iter::successors(next(&head), next).take(ROBUST_LIST_LEN);
        Ok(entries
            .take_while(|it| *it != head)
            .any(|it| mm.range_has(it, 1, family::MIGRATED)))
    }
}
