// SPDX-License-Identifier: GPL-2.0-only
//! Patterns in each kind of memory, which the probe writes before a migration and verifies after.

use std::cell::RefCell;
use std::hint::black_box;

use super::{Verdict, pattern};
use crate::output::bytes;

const PAGE: usize = 4096;
const ANONYMOUS_BYTES: usize = 4 << 20;
/// The size of the pattern on the stack.
pub const STACK_BYTES: usize = 1 << 20;

thread_local! {
    static THREAD_LOCAL: RefCell<[u8; 256]> = const { RefCell::new([0; 256]) };
}

/// The contents of all pages. Each page is a window into one pseudo-random sequence, so pages
/// differ from each other throughout, and are yet written and compared at the speed of a copy.
struct Pages(Vec<u8>);

impl Pages {
    fn new(seed: u64) -> Self {
        let words = (PAGE + ANONYMOUS_BYTES / PAGE) / size_of::<u64>();
        Self((0..words).flat_map(|index| pattern(seed, index).to_ne_bytes()).collect())
    }

    fn get(&self, number: usize) -> &[u8] {
        &self.0[number..]
    }

    fn write(&self, memory: &mut [u8]) {
        for (number, page) in memory.chunks_mut(PAGE).enumerate() {
            page.copy_from_slice(&self.get(number)[..page.len()]);
        }
        black_box(memory);
    }
}

/// The memory under test.
pub struct Memory<'a> {
    anonymous: Vec<u8>,
    stack: &'a mut [u8; STACK_BYTES],
}

impl<'a> Memory<'a> {
    /// Allocates the memory, apart from the caller's array on the `stack`.
    pub fn new(stack: &'a mut [u8; STACK_BYTES]) -> Self {
        Self { anonymous: vec![0; ANONYMOUS_BYTES], stack }
    }

    /// Writes the pattern `seed`.
    pub fn fill(&mut self, seed: u64) {
        let pages = Pages::new(seed);
        THREAD_LOCAL.with_borrow_mut(|memory| pages.write(memory));
        pages.write(&mut self.anonymous);
        pages.write(self.stack);
    }

    /// Returns for each kind of memory whether it holds the pattern `seed`. Is never inlined, so
    /// that it finds the thread-local storage through the FS base as it is now.
    #[inline(never)]
    pub fn verify(&self, seed: u64) -> Vec<(&'static str, Verdict)> {
        let pages = Pages::new(seed);
        let patterned = |memory: &[u8]| verify(memory, |number| pages.get(number));
        vec![
            ("tls", THREAD_LOCAL.with_borrow(|memory| patterned(memory))),
            ("anonymous", patterned(&self.anonymous)),
            ("stack", patterned(self.stack)),
        ]
    }
}

/// Compares each page with the start of its `expected` bytes. Reports the place and extent of any
/// damage, but not the wrong contents, which could be the data of another process.
fn verify<'a>(memory: &[u8], expected: impl Fn(usize) -> &'a [u8]) -> Verdict {
    let pages = black_box(memory).chunks(PAGE).enumerate();
    let mut wrong = pages.filter(|(number, page)| !expected(*number).starts_with(page));
    let Some((number, page)) = wrong.next() else { return Ok(bytes(memory.len() as u64)) };
    let intact = page.iter().zip(expected(number)).take_while(|(found, it)| found == it).count();
    Err(format!(
        "{} of {} pages differ, first at offset {:#x}{}",
        wrong.count() + 1,
        memory.len().div_ceil(PAGE),
        number * PAGE + intact,
        if page.iter().all(|byte| *byte == 0) { ", in a page of zeros" } else { "" }
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the failures of the pattern `seed` in memory that held pattern 1 before `corrupt`.
    fn failures(seed: u64, corrupt: fn(&mut Memory)) -> Vec<String> {
        let mut stack = vec![0; STACK_BYTES];
        let mut memory = Memory::new(stack.as_mut_array().unwrap());
        memory.fill(1);
        corrupt(&mut memory);
        let verdicts = memory.verify(seed).into_iter();
        verdicts.filter_map(|(name, it)| Some(format!("{name}: {}", it.err()?))).collect()
    }

    fn fails(text: &str, corrupt: fn(&mut Memory)) {
        assert_eq!(failures(1, corrupt), [text]);
    }

    #[test]
    fn only_the_current_pattern_passes() {
        assert_eq!(failures(1, |_| ()), [""; 0]);
        assert_eq!(failures(2, |_| ()).len(), 3);
    }

    #[test]
    fn a_flipped_bit_fails_its_check_only() {
        fails("tls: 1 of 1 pages differ, first at offset 0xff", |_| {
            THREAD_LOCAL.with_borrow_mut(|memory| memory[255] ^= 1);
        });
        fails("anonymous: 1 of 1024 pages differ, first at offset 0x3fffff", |it| {
            it.anonymous[ANONYMOUS_BYTES - 1] ^= 1;
        });
        fails("stack: 1 of 256 pages differ, first at offset 0x0", |it| it.stack[0] ^= 1);
    }

    #[test]
    fn lost_and_misplaced_pages_fail() {
        fails("stack: 2 of 256 pages differ, first at offset 0x1000, in a page of zeros", |it| {
            it.stack[PAGE..3 * PAGE].fill(0);
        });
        fails("stack: 1 of 256 pages differ, first at offset 0x1000", |it| {
            it.stack.copy_within(..PAGE, PAGE);
        });
    }
}
