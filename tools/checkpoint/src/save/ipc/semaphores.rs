// SPDX-License-Identifier: GPL-2.0-only
//! Reads and sets the amounts that `SEM_UNDO` has recorded for a process.
//!
//! No call reports such an amount. But `semop()` applies all of its operations or none, and fails
//! with `ERANGE` if the amount leaves the range of 16 bits. A list whose last operation cannot
//! succeed thus compares the amount with any number, and changes nothing.

use crate::error::{Error, Result};
use crate::image::{Arg, Image, call};

/// The highest value of a semaphore.
const MAX: i32 = i16::MAX as i32;
/// The number of times that a comparison is repeated because the value has changed.
const ATTEMPTS: usize = 100;

/// A semaphore, as a frozen process sees it.
pub(crate) struct Semaphore<'a> {
    pub(crate) image: &'a Image,
    pub(crate) set: u32,
    pub(crate) index: u16,
}

/// Returns operations, each with its flags, that add `amount` to the recorded one. They start and
/// end with the value 0.
fn record(mut amount: i32) -> Vec<(i32, i32)> {
    let mut operations = Vec::new();
    while amount != 0 {
        let step = amount.clamp(-MAX, MAX);
        let flags = if step > 0 { [0, libc::SEM_UNDO] } else { [libc::SEM_UNDO, 0] };
        operations.extend([(step.abs(), flags[0]), (-step.abs(), flags[1])]);
        amount -= step;
    }
    operations
}

impl Semaphore<'_> {
    pub(super) fn get(&self, command: i32) -> Result<u32> {
        Ok(call!(self.image, SYS_semctl, self.set, u32::from(self.index), command)?.value as u32)
    }

    /// Lowers the semaphore from `value` to 0, applies `operations`, and then adds `last`.
    fn operate(&self, value: i32, operations: Vec<(i32, i32)>, last: i32) -> Result<()> {
        // The operation 0 fails unless the value is 0.
        let all = [vec![(-value, 0), (0, 0)], operations, vec![(last, 0)]].concat();
        let encode = |(change, flags): &(i32, i32)| {
            [self.index, *change as u16, (flags | libc::IPC_NOWAIT) as u16].map(u16::to_le_bytes)
        };
        let bytes: Vec<u8> = all.iter().flat_map(encode).flatten().collect();
        call!(self.image, SYS_semop, self.set, Arg::Data(&bytes), all.len()).map(drop)
    }

    /// Adds `amount` to the recorded one, and leaves the value as it is.
    pub(crate) fn adjust(&self, amount: i16) -> Result<()> {
        let value = self.get(libc::GETVAL)? as i32;
        self.operate(value, record(amount.into()), value)
    }

    /// Returns whether the recorded amount is outside `low..=high`.
    fn is_outside(&self, low: i32, high: i32) -> Result<bool> {
        let (down, up) = (i32::from(i16::MIN) - low, MAX - high);
        for _ in 0..ATTEMPTS {
            let value = self.get(libc::GETVAL)?;
            match self.operate(value as i32, [record(down), record(up - down)].concat(), -1) {
                Err(error) if error.is(libc::ERANGE) => return Ok(true),
                Err(error) if !error.is(libc::EAGAIN) => return Err(error),
                _ if self.get(libc::GETVAL)? == value => return Ok(false),
                _ => {}
            }
        }
        Err(Error::transient("another program keeps changing it"))
    }

    /// Returns the recorded amount.
    pub(super) fn adjustment(&self) -> Result<i16> {
        if !self.is_outside(0, 0)? {
            return Ok(0);
        }
        let (mut low, mut high) = (i32::from(i16::MIN), MAX);
        while low < high {
            let middle = (low + high).div_euclid(2);
            (low, high) =
                if self.is_outside(low, middle)? { (middle + 1, high) } else { (low, middle) };
        }
        Ok(low as i16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recording_keeps_the_value_in_range() {
        for amount in [-65535, -32768, -1, 0, 1, 32767, 65535] {
            let (mut value, mut recorded) = (0, 0);
            for (change, flags) in record(amount) {
                value += change;
                recorded -= if flags == 0 { 0 } else { change };
                assert!((0..=MAX).contains(&value));
            }
            assert_eq!((value, recorded), (0, amount));
        }
    }
}
