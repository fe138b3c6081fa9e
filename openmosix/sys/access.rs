// SPDX-License-Identifier: GPL-2.0-only

//! Instructions of the current guest, and single accesses to the memory of the current deputy.
//!
//! C header: [`include/linux/openmosix/access.h`](srctree/include/linux/openmosix/access.h)

use super::mm::AddressSpace;
use crate::{
    access::instruction::Instruction,
    syscall::BadAddress, //
};
use kernel::{
    bindings,
    error::to_result,
    prelude::*, //
};

safe_calls! {
    /// Returns the instruction pointer of the program. Does not sleep.
    user_ip = openmosix_user_ip() -> u64;
    /// Sends the current task the signal of a fault.
    force_fault = openmosix_force_fault(signal: u32, code: i32, addr: u64, is_write: bool);
    /// Returns the futex of the robust mutex that the thread is locking or unlocking, or 0.
    pending_futex = openmosix_pending_futex() -> u64;
    /// Returns the address of the head of the thread's robust list, or 0.
    robust_list = openmosix_robust_list() -> u64;
    /// Returns the value by which a futex names the current thread as its owner.
    futex_owner_id = openmosix_futex_owner_id() -> u32;
    /// Wakes one waiter of a shared futex.
    wake_futex = openmosix_wake_futex(addr: u64);
    /// Returns whether a new mapping of `fd` would miss stores through another mapping of the process.
    would_alias = openmosix_would_alias(fd: u32, is_shared: bool) -> bool;
    /// Returns whether `fd` is a regular file.
    is_regular_file = openmosix_is_regular_file(fd: u32) -> bool;
}

/// Returns the next instruction of the program, unless it must not run out of line.
pub(crate) fn next_instruction() -> Option<Instruction> {
    let mut out = bindings::openmosix_instruction::default();
    // SAFETY: `out` is valid for writes.
    let is_decoded = unsafe { bindings::openmosix_decode(&mut out) };
    let (code, ends) = (out.code, out.ends);
    is_decoded.then_some(Instruction { code, ends })
}

/// Maps a [stub](crate::access::stub) with `code`, and returns its address.
pub(crate) fn map_stub(code: &[u8]) -> Result<u64> {
    let _mm = AddressSpace::current()?;
    // SAFETY: The current task has an address space, and `code` is read within its length.
    let addr = unsafe { bindings::openmosix_map_stub(code.as_ptr().cast(), code.len()) };
    u64::try_from(addr).map_err(|_| Error::from_errno(addr as i32))
}

/// Unmaps the stub at `addr`.
pub(crate) fn unmap_stub(addr: u64) -> Result {
    let _mm = AddressSpace::current()?;
    // SAFETY: The current task has an address space, and the function validates the address.
    to_result(unsafe { bindings::openmosix_unmap_stub(addr as usize) })
}

fn halves(value: u128) -> [u64; 2] {
    [value as u64, (value >> 64) as u64]
}

fn whole([low, high]: [u64; 2]) -> u128 {
    u128::from(high) << 64 | u128::from(low)
}

/// Reads 1, 2, 4, 8 or 16 bytes of user memory with one instruction.
pub(crate) fn load(addr: u64, len: usize) -> Result<u128, BadAddress> {
    let mut value = [0; 2];
    // SAFETY: `value` has two words, and the function validates the other arguments.
    match unsafe { bindings::openmosix_user_load(addr, len, value.as_mut_ptr()) } {
        0 => Ok(whole(value)),
        _ => Err(BadAddress),
    }
}

/// Writes 1, 2, 4, 8 or 16 bytes of user memory with one instruction.
pub(crate) fn store(addr: u64, len: usize, value: u128) -> Result<(), BadAddress> {
    if len == 16 {
        return update(addr, len, |_| value).map(drop);
    }
    // SAFETY: The function validates its arguments.
    match unsafe { bindings::openmosix_user_store(addr, len, value as u64) } {
        0 => Ok(()),
        _ => Err(BadAddress),
    }
}

/// Atomically replaces a value of 1, 2, 4, 8 or 16 bytes in user memory. Returns the old value.
pub(crate) fn update(
    addr: u64,
    len: usize,
    change: impl Fn(u128) -> u128,
) -> Result<u128, BadAddress> {
    let mut old = [0; 2];
    loop {
        let new = halves(change(whole(old)));
        // SAFETY: Both arrays have two words, and the function validates the other arguments.
        match unsafe { bindings::openmosix_user_cmpxchg(addr, len, old.as_mut_ptr(), new.as_ptr()) }
        {
            0 => {}
            1 => return Ok(whole(old)),
            _ => return Err(BadAddress),
        }
    }
}
