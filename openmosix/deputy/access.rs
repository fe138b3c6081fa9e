// SPDX-License-Identifier: GPL-2.0-only

//! Performs the [accesses](crate::access) of a guest to home-resident shared memory.
//!
//! The deputy uses the program's own addresses, so an access faults, allocates blocks and dirties
//! the page as the program's instruction would.

use super::Deputy;
use crate::{
    access::{
        piece_len,
        update::is_atomic,
        MAX_OPERAND, //
    },
    link::stream::Frame,
    process::Process,
    retry,
    sys::{
        self,
        access,
        mm::{
            SharedSize,
            HOME_RESIDENT,
            PAGE, //
        },
        signal,
        uaccess::User, //
    },
    syscall::{
        BadAddress,
        Memory, //
    },
    wire::access::{
        Access,
        AccessFlag,
        Accessed, //
    },
};
use kernel::{
    bindings,
    prelude::*, //
};

/// Reads user memory. An operand is read in pieces that keep its values whole.
fn read(mut addr: u64, mut to: &mut [u8]) -> Result<(), BadAddress> {
    if to.len() > MAX_OPERAND {
        return User.read(addr, to);
    }
    while let Some((piece @ [_, ..], rest)) = to.split_at_mut_checked(piece_len(addr, to.len())) {
        let value = access::load(addr, piece.len())?.to_le_bytes();
        piece.iter_mut().zip(value).for_each(|(to, it)| *to = it);
        (addr, to) = (addr + piece.len() as u64, rest);
    }
    Ok(())
}

/// Writes user memory, like [`read`].
fn write(mut addr: u64, mut from: &[u8]) -> Result<(), BadAddress> {
    if from.len() > MAX_OPERAND {
        return User.write(addr, from);
    }
    while let Some((piece @ [_, ..], rest)) = from.split_at_checked(piece_len(addr, from.len())) {
        let value = piece.iter().rfold(0, |sum, it| sum << 8 | u128::from(*it));
        access::store(addr, piece.len(), value)?;
        (addr, from) = (addr + piece.len() as u64, rest);
    }
    Ok(())
}

impl Deputy {
    /// Answers an [`Access`].
    #[inline(never)]
    pub(super) fn answer_access(&self, process: &Process, frame: &Frame) -> Result {
        let access: Access<'_> = frame.read()?;
        let len = usize::from(access.len);
        let is_valid = match (access.data.len(), access.update) {
            (0, None) => (1..=PAGE).contains(&len),
            (0, Some(_)) => is_atomic(access.addr, len),
            (written, update) => written <= PAGE && len == 0 && update.is_none(),
        };
        if !is_valid {
            return Err(EPROTO);
        }
        self.local.end();
        let mut data = retry::during_shortage(|| Ok(KVec::from_elem(0, len, GFP_KERNEL)?))?;
        let mut done = 0;
        let failure = match !self.is_small_object(access.addr) && self.prefers_return(process) {
            true => Some(AccessFlag::NeedsHome),
            false => {
                self.robust_futexes.track(self.mm(), access.robust_futex)?;
                process.calls().add_access(len + access.data.len());
                self.perform(&access, &mut data, &mut done).err()
            }
        };
        sys::task::after_call();
        // The bytes may tell the program of these events, as a reply would.
        let mut flags = AccessFlag::Pause.only_if(signal::pending() || self.files.has_events());
        if let Some(failure) = failure {
            flags.set(failure, true);
        }
        let reply = Accessed {
            flags,
            failed_at: done as u16,
            data: data.get(..done).unwrap_or_default(),
        };
        self.stream.send(frame.seq(), &reply)
    }

    /// Returns whether the process is to return for what home could also do on its behalf.
    pub(super) fn prefers_return(&self, process: &Process) -> bool {
        process.fits_home() && !self.pages.failed_returns.are_recent()
    }

    fn is_small_object(&self, addr: u64) -> bool {
        let vma = self.mm().vma_at(addr);
        vma.is_some_and(|it| SharedSize::of((it.end - it.start) as u64) == SharedSize::Small)
    }

    /// Makes an access. Counts in `done` the bytes that have not failed, and fills as many of `data`.
    fn perform(
        &self,
        access: &Access<'_>,
        data: &mut [u8],
        done: &mut usize,
    ) -> Result<(), AccessFlag> {
        let (addr, len) = (access.addr, data.len().max(access.data.len()));
        let in_first = len.min(PAGE - addr as usize % PAGE);
        let parts = [
            (addr, in_first),
            (addr.wrapping_add(in_first as u64), len - in_first),
        ];
        let mut parts = parts.into_iter().filter(|(_, len)| *len > 0);
        let bus_error = |_| AccessFlag::BusError;
        if access.update.is_none() && access.data.is_empty() {
            return parts.try_for_each(|(addr, len)| {
                self.check_page(addr, bindings::PROT_READ | bindings::PROT_WRITE)?;
                let part = data.get_mut(*done..*done + len).unwrap_or_default();
                read(addr, part).map_err(bus_error)?;
                *done += len;
                Ok(())
            });
        }
        let Some(update) = access.update else {
            // A store across two pages writes nothing if one of them faults.
            parts.try_for_each(|(addr, part_len)| {
                self.check_page(addr, bindings::PROT_WRITE)?;
                if part_len < len {
                    access::update(addr, 1, |byte| byte).map_err(bus_error)?;
                }
                *done += part_len;
                Ok(())
            })?;
            *done = 0;
            return write(addr, access.data).map_err(bus_error);
        };
        self.check_page(addr, bindings::PROT_WRITE)?;
        let old = access::update(addr, len, |old| update.apply(old, len)).map_err(bus_error)?;
        (data.iter_mut().zip(old.to_le_bytes())).for_each(|(to, it)| *to = it);
        *done = len;
        Ok(())
    }

    /// Checks that `addr` is in home-resident memory with one of the rights in `prot`. Device memory
    /// has a stay reason, and must see the program's own instructions.
    fn check_page(&self, addr: u64, prot: u32) -> Result<(), AccessFlag> {
        let vma = self.mm().vma_at(addr);
        vma.filter(|vma| 1 << vma.kind == HOME_RESIDENT && vma.prot & prot != 0 && vma.stay == 0)
            .map(drop)
            .ok_or(AccessFlag::NeedsHome)
    }
}
