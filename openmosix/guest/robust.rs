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

    /// Returns whether a mutex at home would hide one that other guests may wait for. A thread that
    /// is killed cannot unlink anything.
    pub(super) fn would_hide_family_mutex(&self, pending_futex: u64) -> Result<bool> {
        if pending_futex == 0 || !self.guest.has_family_shmem() {
            return Ok(false);
        }
        let head = access::robust_list();
        match local_link(head).map(|it| it & !PI) {
            Some(first) if first != head => is_at_home(first).map(|it| !it),
            _ => Ok(false),
        }
    }
}
