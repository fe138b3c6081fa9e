// SPDX-License-Identifier: GPL-2.0-only

//! Random calls, made both by a process at home and by a guest with local descriptors.
//!
//! [`Migrated`] stands in for `guest/local/` and `deputy/local/`, which
//! need the kernel, and must make the same calls in the same order.

use super::{PAGE, file, flush, process::Process, renew, view_of};
use crate::{
    local::{
        cached::{DescriptorCall, handed_over},
        table::{DescriptorTable, HandedOver, LocalRoute, ReleaseScope},
    },
    name_tests::random::Dice,
    names::cache::ThreadView,
    syscall::Args,
    wire::journal::Deferred,
};
use libc::{
    SYS_close, SYS_close_range, SYS_dup, SYS_dup2, SYS_fcntl, SYS_fork, SYS_fstat, SYS_lseek,
    SYS_mmap, SYS_open, SYS_pread64, SYS_read, SYS_readv, SYS_sendfile, SYS_setrlimit, SYS_socket,
    SYS_stat, SYS_write,
};
use std::{collections::BTreeMap, rc::Rc};

const HISTORIES: u64 = 300;
const EVENTS: usize = 2000;
const LIMITS: [u32; 6] = [4, 12, 63, 64, 65, 1024];
const SIZES: [u64; 6] = [0, 1, 100, PAGE, 70_000, 1 << 20];

struct Migrated {
    home: Process,
    table: DescriptorTable,
    journal: Vec<Deferred>,
    view: ThreadView,
    dice: Dice,
}

impl Migrated {
    /// Sends the journal, and replays it. The pin of a file is its size.
    fn send_journal(&mut self, scope: ReleaseScope<'_>) {
        self.journal.extend(flush(&mut self.table, scope));
        for entry in self.journal.drain(..) {
            let (nr, [a, b], expected) = match entry {
                Deferred::Open { fd, pin, .. } => (SYS_open, [pin, 0], fd.into()),
                Deferred::Seek { fd, position } => (SYS_lseek, [fd.into(), position], position),
                Deferred::Close { fd } => (SYS_close, [fd.into(), 0], 0),
                Deferred::Reads { calls, bytes } => {
                    let reads = &mut self.home.reads;
                    *reads = (reads.0.wrapping_add(calls), reads.1.wrapping_add(bytes));
                    continue;
                }
                _ => panic!("{entry:?}"),
            };
            let result = self.home.call(nr, &[a, b, 0, 0, 0, 0]);
            assert_eq!(result, expected as i64, "{entry:?}");
        }
    }

    fn forward(&mut self, nr: i64, args: &Args) -> i64 {
        self.send_journal(ReleaseScope::Before(nr as u32, args));
        let result = self.home.call(nr, args);
        let free = self.home.free().take_while(|fd| *fd < 64);
        let mask = free.map(|fd| 1 << fd).sum();
        // Home may withhold the numbers and the file.
        let fd = handed_over(nr as u32, args, result).filter(|_| self.dice.below(4) != 0);
        let cached = fd.and_then(|fd| {
            let open = &self.home.files[&fd];
            (Rc::strong_count(open) == 1).then(|| (fd, file(open.size, open.position.get())))
        });
        let new = HandedOver {
            free: self.dice.pick(&[0, mask, mask, mask]),
            cached,
            ..HandedOver::default()
        };
        renew(&mut self.table, self.view, new);
        result
    }

    fn set_position(&mut self, fd: u32, position: u64) {
        if !self.table.set_position(fd, position) {
            self.journal.push(Deferred::Seek { fd, position });
        }
    }

    /// Completes a call on the guest's node, if possible.
    fn answer(&mut self, nr: i64, args: &Args) -> Option<u64> {
        if nr == SYS_open {
            let fd = self.table.open(file(args[0], 0), self.view, 0)?;
            self.journal.push(Deferred::Open {
                fd,
                flags: 0,
                lease: 0,
                pin: args[0],
            });
            return Some(fd.into());
        }
        assert_eq!(self.table.dispatch(nr as u32, args, 0)?, LocalRoute::Cached);
        let (fd, call) = DescriptorCall::parse(nr as u32, args, |_| false)?;
        let descriptor = self.table.cached(fd, &self.view)?;
        match call {
            DescriptorCall::Close => {
                self.table.close(fd);
                self.journal.push(Deferred::Close { fd });
                Some(0)
            }
            DescriptorCall::Seek { offset, whence } => descriptor
                .seek_target(offset, whence)
                .inspect(|position| self.set_position(fd, *position)),
            DescriptorCall::Read { count, offset, .. } => {
                let read = descriptor.read_range(count, offset)?;
                // The pages may be missing from the cache.
                let fetched = (self.dice.below(8) == 0).then(|| {
                    let pages = descriptor.fetch_range(&read);
                    let args = [fd.into(), 0, pages.end - pages.start, pages.start, 0, 0];
                    let len = self.forward(SYS_pread64, &args) as u64;
                    assert!(read.is_empty() || pages.start + len >= read.end);
                    len
                });
                self.table.count_read(fd, &read, fetched);
                if offset.is_none() {
                    self.set_position(fd, read.end);
                }
                Some(read.end - read.start)
            }
            _ => Some(0),
        }
    }
}

fn any_call(dice: &mut Dice, native: &Process) -> (i64, Args) {
    let nr = match dice.below(16) {
        0 => dice.pick(&[
            SYS_dup,
            SYS_dup2,
            SYS_fcntl,
            SYS_fork,
            SYS_close_range,
            SYS_sendfile,
            SYS_setrlimit,
        ]),
        1 => dice.pick(&[SYS_readv, SYS_socket, SYS_write, SYS_stat, SYS_mmap]),
        2..5 => SYS_open,
        5..8 => SYS_close,
        _ => dice.pick(&[SYS_read, SYS_read, SYS_pread64, SYS_lseek, SYS_fstat]),
    };
    // Mostly an open descriptor.
    let mut any_fd = || {
        let fd = native.files.keys().nth(dice.below(native.files.len() + 1));
        fd.map_or_else(|| dice.below(70) as u64, |fd| (*fd).into())
    };
    let (fd, other) = (any_fd(), any_fd());
    let offset: i64 = dice.pick(&[0, 7, -1, -5000, 1 << 16, 1 << 33]);
    let [a, b, c] = match nr {
        libc::SYS_open | libc::SYS_socket => [dice.pick(&SIZES), 0, 0],
        libc::SYS_setrlimit => [dice.pick(&LIMITS).into(), 0, 0],
        libc::SYS_lseek => [fd, offset as u64, dice.below(3) as u64],
        _ => [fd, other, dice.pick(&SIZES)],
    };
    (nr, [a, b, c, offset.unsigned_abs(), 0, 0])
}

/// Every call has its native result, so a new descriptor is the lowest free one. Whenever home has
/// the journal, it has the native descriptors, positions and counts of reads.
#[test]
fn a_guest_has_the_descriptors_of_a_native_process() {
    let (view, mut local) = (view_of(1, 2), BTreeMap::new());
    for seed in 0..HISTORIES {
        let mut dice = Dice(seed);
        let limit = dice.pick(&LIMITS);
        let mut native = Process::new(limit);
        let mut guest = Migrated {
            home: Process::new(limit),
            table: DescriptorTable::default(),
            journal: vec![],
            view,
            dice: Dice(!seed),
        };
        for _ in 0..dice.pick(&[0, 3, 60]) {
            assert_eq!(
                guest.forward(SYS_socket, &[0; 6]),
                native.call(SYS_socket, &[0; 6])
            );
        }
        for _ in 0..EVENTS {
            match dice.below(40) {
                0 => {
                    // A pause ends the permit.
                    let (kept, ended) = (ReleaseScope::Nothing, ReleaseScope::Everything);
                    guest.send_journal(dice.pick(&[kept, kept, kept, ended]));
                    assert_eq!(guest.home, native, "seed {seed}");
                }
                // The child reads without waiting for the journal.
                1 | 2 => {
                    for (one, other) in guest.home.child.iter().zip(&native.child) {
                        assert_eq!(one.read(3, None), other.read(3, None), "seed {seed}");
                    }
                }
                3 => (guest.home.child, native.child) = Default::default(),
                _ => {
                    let (nr, args) = any_call(&mut dice, &native);
                    let expected = native.call(nr, &args);
                    if let Some(result) = guest.answer(nr, &args) {
                        assert_eq!(result as i64, expected, "seed {seed}: {nr} {args:?}");
                        *local.entry(nr).or_insert(0) += 1;
                    } else {
                        assert_eq!(
                            guest.forward(nr, &args),
                            expected,
                            "seed {seed}: {nr} {args:?}"
                        );
                        assert_eq!(guest.home, native, "seed {seed}");
                    }
                }
            }
        }
    }
    println!("local calls by number: {local:?}");
    assert!(local.len() == 6 && local.values().all(|count| *count > 5000));
}
