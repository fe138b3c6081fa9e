// SPDX-License-Identifier: GPL-2.0-only

//! A model of the descriptors of a process. It shares no code with the table of a guest.

use crate::syscall::Args;
use std::{cell::Cell, collections::BTreeMap, rc::Rc};

const EBADF: i64 = -9;
const EINVAL: i64 = -22;
const EMFILE: i64 = -24;

/// A `struct file`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct File {
    pub(super) size: u64,
    pub(super) position: Cell<u64>,
}

impl File {
    /// Returns the number of bytes read.
    pub(super) fn read(&self, count: u64, offset: Option<u64>) -> u64 {
        let start = offset.unwrap_or(self.position.get());
        let end = self.size.min(start + count).max(start);
        if offset.is_none() {
            self.position.set(end);
        }
        end - start
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) files: BTreeMap<u32, Rc<File>>,
    /// The open files that a child has inherited.
    pub(super) child: Vec<Rc<File>>,
    /// `RLIMIT_NOFILE`.
    limit: u32,
    /// `syscr` and `rchar` in `/proc/PID/io`.
    pub(super) reads: (u64, u64),
}

impl Process {
    pub(super) fn new(limit: u32) -> Self {
        Self {
            files: BTreeMap::new(),
            child: vec![],
            limit,
            reads: (0, 0),
        }
    }

    /// Returns the free descriptors in ascending order.
    pub(super) fn free(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.limit).filter(|fd| !self.files.contains_key(fd))
    }

    fn install(&mut self, file: Rc<File>) -> Result<u64, i64> {
        let fd = self.free().next().ok_or(EMFILE)?;
        self.files.insert(fd, file);
        Ok(fd.into())
    }

    /// Makes a call. The path of an `open()` is the size of the file, and the first argument of
    /// `setrlimit()` is the new limit.
    pub(super) fn call(&mut self, nr: i64, args: &Args) -> i64 {
        self.run(nr, args)
            .map_or_else(|error| error, |it| it as i64)
    }

    fn run(&mut self, nr: i64, args: &Args) -> Result<u64, i64> {
        let [first, second, third, fourth, ..] = *args;
        let fd = first as u32;
        let file = self.files.get(&fd).cloned().ok_or(EBADF);
        match nr {
            libc::SYS_open | libc::SYS_socket => self.install(Rc::new(File {
                size: first,
                position: Cell::new(0),
            })),
            libc::SYS_read | libc::SYS_readv | libc::SYS_pread64 => {
                let len = file?.read(third, (nr == libc::SYS_pread64).then_some(fourth));
                self.reads = (self.reads.0.wrapping_add(1), self.reads.1.wrapping_add(len));
                Ok(len)
            }
            libc::SYS_sendfile => {
                let source = self.files.get(&(second as u32)).ok_or(EBADF)?;
                Ok(source.read(third, None))
            }
            libc::SYS_lseek => {
                let file = file?;
                let base = [0, file.position.get(), file.size][third as usize];
                file.position
                    .set(base.checked_add_signed(second as i64).ok_or(EINVAL)?);
                Ok(file.position.get())
            }
            libc::SYS_fstat => file.map(|_| 0),
            libc::SYS_close => self.files.remove(&fd).map(|_| 0).ok_or(EBADF),
            libc::SYS_close_range => {
                self.files
                    .retain(|it, _| !(fd..=second as u32).contains(it));
                Ok(0)
            }
            // `fcntl()` stands for `F_DUPFD`.
            libc::SYS_dup | libc::SYS_fcntl => self.install(file?),
            libc::SYS_dup2 => {
                self.files.insert(second as u32, file?);
                Ok(second)
            }
            libc::SYS_fork => {
                self.child = self.files.values().cloned().collect();
                Ok(1)
            }
            libc::SYS_setrlimit => {
                self.limit = fd;
                Ok(0)
            }
            libc::SYS_write | libc::SYS_stat | libc::SYS_mmap => Ok(0),
            _ => panic!("no model of call {nr}"),
        }
    }
}
