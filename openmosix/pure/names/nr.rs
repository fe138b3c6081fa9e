// SPDX-License-Identifier: GPL-2.0-only

//! The numbers of the system calls that concern local and direct descriptors.

pub(super) const READ: u32 = 0;
pub(super) const WRITE: u32 = 1;
pub(super) const OPEN: u32 = 2;
pub(super) const CLOSE: u32 = 3;
pub(super) const STAT: u32 = 4;
pub(super) const FSTAT: u32 = 5;
pub(super) const LSTAT: u32 = 6;
pub(super) const LSEEK: u32 = 8;
pub(super) const MMAP: u32 = 9;
pub(super) const BRK: u32 = 12;
pub(super) const IOCTL: u32 = 16;
pub(super) const PREAD: u32 = 17;
pub(super) const PWRITE: u32 = 18;
pub(super) const READV: u32 = 19;
pub(super) const WRITEV: u32 = 20;
pub(super) const ACCESS: u32 = 21;
pub(super) const MREMAP: u32 = 25;
pub(super) const DUP2: u32 = 33;
pub(super) const FCNTL: u32 = 72;
pub(super) const GETCWD: u32 = 79;
pub(super) const CREAT: u32 = 85;
pub(super) const READLINK: u32 = 89;
pub(super) const GETDENTS: u32 = 217;
pub(super) const FADVISE: u32 = 221;
pub(super) const OPENAT: u32 = 257;
pub(super) const NEWFSTATAT: u32 = 262;
pub(super) const DUP3: u32 = 292;
pub(super) const PREADV: u32 = 295;
pub(super) const PWRITEV: u32 = 296;
pub(super) const PREADV2: u32 = 327;
pub(super) const PWRITEV2: u32 = 328;
pub(super) const STATX: u32 = 332;

/// Returns whether a call can neither share nor close a descriptor, nor move the position of a file
/// that is open for reading only.
pub(super) fn keeps_descriptors(nr: u32) -> bool {
    matches!(nr, WRITE | WRITEV | PREAD | PWRITE | FADVISE)
        || matches!(nr, OPEN | OPENAT | ACCESS | READLINK | GETCWD)
        || matches!(nr, STAT | FSTAT | LSTAT | NEWFSTATAT | STATX)
        // `mmap()`, `mprotect()`, `munmap()` and `brk()`.
        || matches!(nr, MMAP..=BRK | MREMAP)
}
