// SPDX-License-Identifier: GPL-2.0-only
//! Patterns in each kind of memory, which the probe writes before a migration and verifies after.

use std::cell::RefCell;
use std::hint::black_box;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Verdict, pattern};
use crate::output::bytes;

const PAGE: usize = 4096;
const ANONYMOUS_BYTES: usize = 4 << 20;
const FILE_BYTES: usize = 64 << 10;
/// The size of the pattern on the stack.
pub const STACK_BYTES: usize = 1 << 20;

thread_local! {
    static THREAD_LOCAL: RefCell<[u8; 256]> = const { RefCell::new([0; 256]) };
}

/// Whole pages with the contents that the program's file has for them.
#[repr(align(4096))]
pub struct FilePages([[u8; 8]; FILE_BYTES / 8]);

impl FilePages {
    const fn new() -> Self {
        let mut words = [[0; 8]; FILE_BYTES / 8];
        let mut index = 0;
        while index < words.len() {
            words[index] = pattern(0, index).to_ne_bytes();
            index += 1;
        }
        Self(words)
    }
}

/// Returns pages in a private mapping of the program's file, as all initialized writable data is.
pub fn file_pages() -> MutexGuard<'static, FilePages> {
    static PAGES: Mutex<FilePages> = Mutex::new(FilePages::new());
    PAGES.lock().unwrap_or_else(PoisonError::into_inner)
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

    fn write(&self, memory: &mut [u8], step: usize) {
        for (number, page) in memory.chunks_mut(PAGE).enumerate().step_by(step) {
            page.copy_from_slice(&self.get(number)[..page.len()]);
        }
        black_box(memory);
    }
}

/// The memory under test.
pub struct Memory<'a> {
    anonymous: Vec<u8>,
    stack: &'a mut [u8; STACK_BYTES],
    /// Even pages hold the pattern, and odd pages are never written.
    file: &'a mut [u8],
}

impl<'a> Memory<'a> {
    /// Allocates the memory, apart from the caller's array on the `stack` and the `file` pages.
    pub fn new(stack: &'a mut [u8; STACK_BYTES], file: &'a mut FilePages) -> Self {
        Self { anonymous: vec![0; ANONYMOUS_BYTES], stack, file: file.0.as_flattened_mut() }
    }

    /// Writes the pattern `seed`.
    pub fn fill(&mut self, seed: u64) {
        let pages = Pages::new(seed);
        THREAD_LOCAL.with_borrow_mut(|memory| pages.write(memory, 1));
        pages.write(&mut self.anonymous, 1);
        pages.write(self.stack, 1);
        pages.write(self.file, 2);
    }

    /// Returns for each kind of memory whether it holds the pattern `seed`. Is never inlined, so
    /// that it finds the thread-local storage through the FS base as it is now.
    #[inline(never)]
    pub fn verify(&self, seed: u64) -> Vec<(&'static str, Verdict)> {
        let pages = Pages::new(seed);
        let patterned = |memory: &[u8]| verify(memory, |number| pages.get(number));
        let original = FilePages::new();
        let mapped = |number| match number % 2 {
            0 => pages.get(number),
            _ => &original.0.as_flattened()[number * PAGE..],
        };
        vec![
            ("tls", THREAD_LOCAL.with_borrow(|memory| patterned(memory))),
            ("anonymous", patterned(&self.anonymous)),
            ("stack", patterned(self.stack)),
            ("file", verify(self.file, mapped)),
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
        let mut file = FilePages::new();
        let mut memory = Memory::new(stack.as_mut_array().unwrap(), &mut file);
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
        assert_eq!(failures(2, |_| ()).len(), 4);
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
    fn modified_and_clean_file_pages_are_checked() {
        fails("file: 1 of 16 pages differ, first at offset 0x0", |it| {
            it.file[..PAGE].copy_from_slice(&FilePages::new().0.as_flattened()[..PAGE]);
        });
        fails("file: 1 of 16 pages differ, first at offset 0x1000", |it| it.file[PAGE] ^= 1);
    }

    #[test]
    fn the_file_pages_are_in_a_private_mapping_of_the_program() {
        let pages = file_pages().0.as_ptr_range();
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let holds_pages = |line: &&str| {
            let mut bounds =
                line.split(['-', ' ']).map(|it| usize::from_str_radix(it, 16).unwrap());
            bounds.next() <= Some(pages.start.addr()) && Some(pages.end.addr()) <= bounds.next()
        };
        let line = maps.lines().find(holds_pages).unwrap();
        let program = std::env::current_exe().unwrap();
        assert!(line.contains(" rw-p ") && line.ends_with(program.to_str().unwrap()), "{line}");
        assert_eq!(pages.start.addr() % PAGE, 0);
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
