// SPDX-License-Identifier: GPL-2.0-only

//! The changes of the address space that a guest may make before its home node does.
//!
//! Home replays such a change later, and the replay must not fail. These checks accept only
//! arguments that every kernel accepts. The guest applies them before a change, and the deputy
//! before its replay.

use super::Args;
use crate::wire::{
    journal::NewMapping,
    PAGE, //
};

const PROT_READ: u32 = 1;
const PROT_WRITE: u32 = 2;
const PROT_EXEC: u32 = 4;

const MAP_SHARED: u32 = 0x1;
const MAP_PRIVATE: u32 = 0x2;
const MAP_FIXED: u32 = 0x10;
const MAP_ANONYMOUS: u32 = 0x20;
/// `MAP_DENYWRITE`, `MAP_NORESERVE` and `MAP_STACK`.
const MAP_HARMLESS: u32 = 0x800 | 0x4000 | 0x2_0000;

/// The most bytes that one change may commit. The heuristic overcommit mode refuses only a request
/// for more than the memory of the home node.
pub const MAX_COMMIT: u64 = 64 << 20;

/// The addresses that lie above any `vm.mmap_min_addr`, and that every node has.
const ADDRESSES: core::ops::Range<u64> = 1 << 32..(1 << 47) - PAGE as u64;

/// The end of the largest file that every file system can map.
const MAX_FILE_END: u64 = 1 << 40;

/// Rounds `len` up to whole pages, if the range is a valid argument of `munmap()`.
pub fn page_len(addr: u64, len: u64) -> Option<u64> {
    let len = len.checked_next_multiple_of(PAGE as u64)?;
    let is_valid = len > 0 && addr % PAGE as u64 == 0 && addr.checked_add(len)? <= ADDRESSES.end;
    is_valid.then_some(len)
}

/// Returns whether `mprotect()` to `prot` succeeds on any `len` bytes of private memory.
pub fn is_plain_protection(len: u64, prot: u64) -> bool {
    let commits = prot & u64::from(PROT_WRITE) != 0;
    prot & !u64::from(PROT_READ | PROT_WRITE) == 0 && (!commits || len <= MAX_COMMIT)
}

impl NewMapping {
    /// Reads the arguments of `mmap()`. The address is only a hint unless [`Self::is_fixed`].
    pub fn from_args(args: &Args) -> Option<Self> {
        let [addr, len, prot, flags, fd, offset] = *args;
        let mapping = Self {
            addr,
            len: page_len(0, len)?,
            prot: prot.try_into().ok()?,
            flags: flags.try_into().ok()?,
            fd: fd as u32,
            offset,
            lease: 0,
        };
        mapping.is_plain().then_some(mapping)
    }

    /// Returns the arguments with which home replays the call, if the mapping is one that a guest
    /// may have made.
    pub fn replay_args(&self) -> Option<Args> {
        let (prot, flags) = (self.prot.into(), (self.flags | MAP_FIXED).into());
        let is_placed = ADDRESSES.contains(&self.addr) && page_len(self.addr, self.len).is_some();
        let args = [
            self.addr,
            self.len,
            prot,
            flags,
            self.fd.into(),
            self.offset,
        ];
        (is_placed && self.is_plain()).then_some(args)
    }

    fn is_plain(&self) -> bool {
        // Execution without reading takes a protection key. Other executable memory than that of a
        // file is subject to security policies.
        let is_plain_prot = match self.prot {
            prot if prot == PROT_READ | PROT_EXEC => !self.is_anonymous(),
            prot => is_plain_protection(self.len, prot.into()),
        };
        let is_plain_type = match self.flags & !(MAP_FIXED | MAP_ANONYMOUS | MAP_HARMLESS) {
            MAP_PRIVATE => true,
            MAP_SHARED => !self.is_anonymous() && self.prot & PROT_WRITE == 0,
            _ => false,
        };
        let is_plain_offset =
            self.offset % PAGE as u64 == 0 && self.offset.saturating_add(self.len) <= MAX_FILE_END;
        is_plain_prot && is_plain_type && is_plain_offset
    }

    /// Returns whether the mapping has no file.
    pub fn is_anonymous(&self) -> bool {
        self.flags & MAP_ANONYMOUS != 0
    }

    /// Returns whether the mapping replaces what is at its address.
    pub fn is_fixed(&self) -> bool {
        self.flags & MAP_FIXED != 0
    }

    /// Returns whether the mapping has `MAP_SHARED`.
    pub fn is_shared(&self) -> bool {
        self.flags & MAP_SHARED != 0
    }

    /// Returns whether the mapping has `PROT_EXEC`.
    pub fn is_executable(&self) -> bool {
        self.prot & PROT_EXEC != 0
    }
}
