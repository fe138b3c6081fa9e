// SPDX-License-Identifier: GPL-2.0-only

//! System calls that change the address space. Unless the guest can [make the change
//! first](super::local), home decides, and this node mirrors the change.

use super::{
    dispatch::CallOutcome,
    shmem,
    thread::GuestThread, //
};
use crate::{
    retry,
    sys::{
        self,
        cpu::{
            self,
            Regs, //
        },
        mm::{
            AddressSpace,
            Vma,
            HOME_RESIDENT,
            PAGE, //
        },
    },
    syscall::{
        filter,
        nr,
        Args, //
    },
    wire::{
        call::Reply,
        journal::Deferred,
        life::Stale,
        pages::FileRef, //
    },
};
use kernel::{
    alloc::KVec,
    bindings,
    prelude::*,
    sync::atomic::Relaxed, //
};

const ANON: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_ANON;
const FILE: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_FILE;
const SHARED: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_SHARED;
const SHMEM: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_SHMEM;
const PART: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_PART;
const FAMILY: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY;
const FAMILY_PART: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY_PART;
/// The kinds of mappings that a child would share with its parent.
pub(super) const OBJECTS: u32 = 1 << SHMEM | 1 << PART;
const DROPPABLE: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_DROPPABLE;

const WRITE: u64 = bindings::PROT_WRITE as u64;
const EXEC: u64 = bindings::PROT_EXEC as u64;

/// The protection keys bit of the CPU's extended features.
const KEYS: u64 = 1 << 9;

/// Flags of `mmap()`.
mod map {
    use kernel::bindings;

    pub(super) const TYPE: u64 = 0x0f;
    pub(super) const PRIVATE: u64 = bindings::MAP_PRIVATE as u64;
    pub(super) const ANONYMOUS: u64 = bindings::MAP_ANONYMOUS as u64;
    pub(super) const FIXED: u64 = bindings::MAP_FIXED as u64;
    pub(super) const GROWSDOWN: u64 = bindings::MAP_GROWSDOWN as u64;
    pub(super) const POPULATE: u64 = bindings::MAP_POPULATE as u64;
    pub(super) const NONBLOCK: u64 = bindings::MAP_NONBLOCK as u64;
    /// Flags that work only for a process that runs at home.
    pub(super) const HOME_FIRST: u64 =
        (bindings::MAP_LOCKED | bindings::MAP_HUGETLB | bindings::MAP_SYNC) as u64;
}

/// `-ENOMEM`.
const NO_MEMORY: i64 = -12;

/// `-EACCES`.
const NO_ACCESS: i64 = -13;

/// Returns whether `result` is an error number.
fn failed(result: i64) -> bool {
    (-4095..0).contains(&result)
}

/// Rounds `len` up to a multiple of the page size.
fn pages(len: u64) -> u64 {
    len.wrapping_add(PAGE as u64 - 1) & !(PAGE as u64 - 1)
}

/// Returns whether the kernel assigns a protection key to a mapping with `prot`. Such a key is a
/// stay reason, and home must allocate it, because a register of the program holds its rights.
fn gets_key(prot: u64) -> bool {
    prot & 7 == EXEC && cpu::xfeatures() & KEYS != 0
}

/// Returns whether a range contains a partial mapping of shared memory, or starts or ends inside a
/// shared mapping.
fn cuts_shared(mm: &AddressSpace, start: u64, len: u64) -> bool {
    let is_inside = |at: u64| {
        mm.next_vma(at)
            .is_some_and(|vma| [SHMEM, FAMILY].contains(&vma.kind) && (vma.start as u64) < at)
    };
    let end = start.wrapping_add(pages(len));
    mm.range_has(start, pages(len), 1 << PART | 1 << FAMILY_PART)
        || is_inside(start)
        || is_inside(end)
}

/// Returns the advice on huge pages that the `flags` of `mmap()` imply.
pub(super) fn advice_of(flags: u64) -> u32 {
    if flags & u64::from(bindings::MAP_STACK) != 0 {
        bindings::MADV_NOHUGEPAGE
    } else {
        0
    }
}

/// Unmaps a range that home has unmapped.
fn unmap(start: u64, len: u64) -> Result {
    retry::during_shortage(|| sys::guest::unmap(start, len))
}

/// Returns whether a range consists of private anonymous memory, without a hole.
fn is_anonymous(mm: &AddressSpace, start: u64, len: u64) -> bool {
    let end = start.saturating_add(len);
    let mut next = start;
    while next < end {
        match mm.next_vma(next) {
            Some(vma) if vma.start as u64 <= next && [ANON, DROPPABLE].contains(&vma.kind) => {
                next = vma.end as u64;
            }
            _ => return false,
        }
    }
    true
}

/// Installs or removes the guard regions that home has installed or removed.
fn mirror_guards(nr: u32, args: &Args) -> Result {
    retry::during_brief_shortage(|| {
        // The arguments are valid, so only a lack of memory or a race with faults is left.
        (cpu::call(nr, args) == 0).then_some(()).ok_or(ENOMEM)
    })
}

impl GuestThread {
    /// Runs a call that changes the layout: on this node if possible, otherwise by `forward`.
    pub(super) fn change_layout(
        &self,
        nr: u32,
        args: &Args,
        forward: impl FnOnce() -> Result<CallOutcome>,
    ) -> Result<CallOutcome> {
        // Otherwise home could give another thread an address that is still mapped here.
        self.with_layout(|| {
            let mm = AddressSpace::current()?;
            if mm.near_map_limit() {
                // Home may have fewer mappings, because it merges some that are separate here. The
                // local half must not hit the limit after the half at home has succeeded.
                return Ok(CallOutcome::HomeFirst);
            }
            self.sync_stacks()?;
            let outcome = match self.local.try_layout(&mm, nr, args)? {
                Some(result) => CallOutcome::Result(result),
                None => forward()?,
            };
            self.guest.stack_pages.store(mm.stack_pages(), Relaxed);
            Ok(outcome)
        })
    }

    /// Reports stack growth to home, before a forwarded call that may access the stacks.
    pub(super) fn sync_stacks(&self) -> Result {
        let mm = AddressSpace::current()?;
        let pages = mm.stack_pages();
        // Outside of calls that change the layout, stacks change only by growing.
        if pages != self.guest.stack_pages.load(Relaxed) {
            self.report_stack_growth(&mm)?;
            self.guest.stack_pages.store(pages, Relaxed);
        }
        Ok(())
    }

    /// Sends the start of each stack that has grown since the last report.
    fn report_stack_growth(&self, mm: &AddressSpace) -> Result {
        let mut now = KVec::new();
        let mut from = 0;
        while let Some(vma) = mm.next_vma(from) {
            from = vma.end as u64;
            if vma.growsdown == 0 {
                continue;
            }
            let place = (vma.end, vma.start);
            if !self.guest.grown.lock().contains(&place) {
                let start = vma.start as u64;
                self.local.record(Deferred::Grown { start })?;
            }
            now.push(place, GFP_KERNEL)?;
        }
        *self.guest.grown.lock() = now;
        Ok(())
    }

    /// Invalidates the cached pages of a mapped file that has changed at home.
    pub(super) fn invalidate(&self, stale: &Stale) {
        sys::guest::invalidate_files(stale.start, stale.len);
        let gone = stale.len.saturating_sub(stale.kept);
        if gone > 0 {
            let from = stale.start.saturating_add(stale.kept);
            let advice = u64::from(bindings::MADV_DONTNEED);
            cpu::call(nr!(madvise), &[from, gone, advice, 0, 0, 0]);
        }
    }

    /// `mmap()`: home chooses the address, and this node maps there.
    pub(super) fn mmap(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let [_, len, prot, flags, ..] = *args;
        let anonymous = flags & map::ANONYMOUS != 0;
        let shared = flags & map::TYPE != map::PRIVATE;
        let cuts = flags & map::FIXED != 0 && cuts_shared(&AddressSpace::current()?, args[0], len);
        if flags & map::HOME_FIRST != 0 || gets_key(prot) || cuts {
            return Ok(CallOutcome::HomeFirst);
        }
        let mut home_args = *args;
        home_args[3] = flags & !map::POPULATE;
        let (mut kind, mut file_ref) = (0, FileRef::NONE);
        let addr = self.forward_with(nr, &home_args, regs, |reply, created| {
            (kind, file_ref) = (created, reply.file_ref);
            reply.result
        })?;
        if failed(addr) {
            if flags & map::FIXED != 0 && !anonymous && !cpu::is_restart(addr) {
                self.sync_unmapped(args[0], pages(len), regs)?;
            }
            return Ok(CallOutcome::Result(addr));
        }
        let addr = addr as u64;
        let len = pages(len);
        let end = addr.checked_add(len).ok_or(EPROTO)?;
        let vma = Vma {
            start: addr as usize,
            end: end as usize,
            prot: (prot & 7) as u32,
            growsdown: u32::from(flags & map::GROWSDOWN != 0),
            advice: advice_of(flags),
            kind,
            file_ref: file_ref.into(),
            ..Vma::default()
        };
        if sys::guest::map(self.guest.origin().node, &vma, true).is_err() {
            // The mapping may succeed at home even though it fails on this node.
            self.forward(nr!(munmap), &[addr, len, 0, 0, 0, 0], regs)?;
            unmap(addr, len)?;
            return Ok(CallOutcome::HomeFirst);
        }
        if 1u32.checked_shl(kind) == Some(HOME_RESIDENT) {
            self.guest.has_home_shmem.store(true, Relaxed);
        }
        if flags & (map::POPULATE | map::NONBLOCK) == map::POPULATE {
            // `mmap()` does not report a failure to populate.
            let advice = if prot & WRITE != 0 && !shared {
                bindings::MADV_POPULATE_WRITE
            } else {
                bindings::MADV_POPULATE_READ
            };
            let advice = u64::from(advice);
            cpu::call(nr!(madvise), &[addr, len, advice, 0, 0, 0]);
        }
        Ok(CallOutcome::Result(addr as i64))
    }

    /// Mirrors the effect of a call that failed at home after possibly unmapping a range.
    fn sync_unmapped(&self, start: u64, len: u64, regs: &mut Regs<'_>) -> Result {
        let mm = AddressSpace::current()?;
        let end = start.saturating_add(len);
        let mut next = start;
        while next < end {
            let Some(vma) = mm.next_vma(next).filter(|vma| (vma.start as u64) < end) else {
                break;
            };
            let from = next.max(vma.start as u64);
            next = end.min(vma.end as u64);
            let home_args = [from, next - from, u64::from(bindings::MS_ASYNC), 0, 0, 0];
            if self.forward(nr!(msync), &home_args, regs)? == NO_MEMORY {
                unmap(from, next - from)?;
            }
        }
        Ok(())
    }

    /// `munmap()`: at home, then here.
    pub(super) fn munmap(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        if cuts_shared(&AddressSpace::current()?, args[0], args[1]) {
            // The unmapped part would not migrate, but `mremap()` can expose it again.
            return Ok(CallOutcome::HomeFirst);
        }
        let result = self.forward(nr, args, regs)?;
        if result == 0 {
            unmap(args[0], args[1])?;
        }
        Ok(CallOutcome::Result(result))
    }

    /// `mprotect()`: at home, then here.
    pub(super) fn mprotect(
        &self,
        nr: u32,
        args: &Args,
        regs: &mut Regs<'_>,
    ) -> Result<CallOutcome> {
        let [start, len, prot, ..] = *args;
        let mm = AddressSpace::current()?;
        let writes_file = prot & WRITE != 0 && mm.range_has(start, len, 1 << SHARED);
        let is_at_home = mm.range_has(start, len, HOME_RESIDENT);
        if writes_file || gets_key(prot) || (is_at_home && prot & EXEC != 0) {
            return Ok(CallOutcome::HomeFirst);
        }
        let result = self.forward(nr, args, regs)?;
        if result == NO_ACCESS && is_at_home {
            // This node does not know which rights such a mapping may get.
            return Ok(match shmem::is_one_home_mapping(&mm, start, len) {
                true => CallOutcome::Result(result),
                false => CallOutcome::HomeFirst,
            });
        }
        // A failed call may have changed the pages before a hole or a forbidden mapping.
        if [0, NO_MEMORY, NO_ACCESS].contains(&result) && cpu::call(nr, args) != result {
            // Home's layout is authoritative.
            return Ok(CallOutcome::HomeFirst);
        }
        Ok(CallOutcome::Result(result))
    }

    /// `mremap()`: at home, then here; undone at home if it fails here.
    pub(super) fn mremap(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let [old, old_len, new_len, flags, new, _] = *args;
        let fixed = u64::from(bindings::MREMAP_FIXED);
        let plain = u64::from(bindings::MREMAP_MAYMOVE) | fixed;
        // Growing such a mapping exposes more of home's object, of which this node has only the
        // mapped part.
        let objects = 1 << FILE | 1 << SHARED | OBJECTS | sys::family::KINDS | HOME_RESIDENT;
        let mm = AddressSpace::current()?;
        if pages(old_len) == 0
            || flags & !plain != 0
            || mm.range_has(old, old_len, objects)
            || (flags & fixed != 0 && cuts_shared(&mm, new, new_len))
        {
            return Ok(CallOutcome::HomeFirst);
        }
        let result = self.forward(nr, args, regs)?;
        if failed(result) {
            if flags & fixed != 0 && !cpu::is_restart(result) {
                let left = pages(new_len);
                let cut = pages(old_len).saturating_sub(left);
                self.sync_unmapped(new, left, regs)?;
                self.sync_unmapped(old.wrapping_add(left), cut, regs)?;
            }
            return Ok(CallOutcome::Result(result));
        }
        let here = if result as u64 == old {
            cpu::call(nr, &[old, old_len, new_len, 0, 0, 0])
        } else {
            cpu::call(nr, &[old, old_len, new_len, plain, result as u64, 0])
        };
        if here == result {
            return Ok(CallOutcome::Result(result));
        }
        // Memory ran out, or home has merged mappings that are separate here, as they would be at
        // home if their pages were there. The local result is correct, so home undoes its change.
        let undo = filter::undo_of(nr, args, result).ok_or(EPROTO)?;
        if failed(self.forward(nr, &undo, regs)?) {
            return Err(ENOMEM);
        }
        Ok(CallOutcome::Result(here))
    }

    /// `brk()`: at home, then here; undone at home if it fails here.
    pub(super) fn brk(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let result = self.forward(nr, args, regs)?;
        let here = cpu::call(nr, &[result as u64, 0, 0, 0, 0, 0]);
        if here != result {
            let back = self.forward(nr, &[here as u64, 0, 0, 0, 0, 0], regs)?;
            return Ok(CallOutcome::Result(back));
        }
        Ok(CallOutcome::Result(result))
    }

    /// `mincore()`: at home for files, here for anonymous memory and for ranges with both.
    pub(super) fn mincore(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let mm = AddressSpace::current()?;
        let has = |kinds| mm.range_has(args[0], args[1], kinds);
        if has(1 << FILE | 1 << SHARED) && !has(1 << ANON | 1 << DROPPABLE | 1 << SHMEM | 1 << PART)
        {
            return self.forward(nr, args, regs).map(CallOutcome::Result);
        }
        Ok(CallOutcome::Native)
    }

    /// `madvise()`: advice about page contents applies here, advice about mappings at home.
    pub(super) fn madvise(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let advice = args[2];
        match advice as u32 {
            bindings::MADV_WILLNEED
            | bindings::MADV_COLD
            | bindings::MADV_PAGEOUT
            | bindings::MADV_FREE
            | bindings::MADV_POPULATE_READ
            | bindings::MADV_POPULATE_WRITE
            | bindings::MADV_DONTNEED => Ok(CallOutcome::Native),
            bindings::MADV_NORMAL
            | bindings::MADV_RANDOM
            | bindings::MADV_SEQUENTIAL
            | bindings::MADV_DONTFORK
            | bindings::MADV_DOFORK
            | bindings::MADV_WIPEONFORK
            | bindings::MADV_KEEPONFORK
            | bindings::MADV_DONTDUMP
            | bindings::MADV_DODUMP => self.forward(nr, args, regs).map(CallOutcome::Result),
            bindings::MADV_HUGEPAGE | bindings::MADV_NOHUGEPAGE => {
                let result = self.forward(nr, args, regs)?;
                // Only private memory has huge pages here. A failure costs no more than speed.
                if !AddressSpace::current()?.range_has(args[0], args[1], !(1 << ANON)) {
                    cpu::call(nr, args);
                }
                Ok(CallOutcome::Result(result))
            }
            bindings::MADV_GUARD_INSTALL | bindings::MADV_GUARD_REMOVE => {
                self.change_layout(nr, args, || self.change_guards(nr, args, regs))
            }
            _ => Ok(CallOutcome::HomeFirst),
        }
    }

    /// `MADV_GUARD_INSTALL` and `MADV_GUARD_REMOVE`: at home, then here.
    fn change_guards(&self, nr: u32, args: &Args, regs: &mut Regs<'_>) -> Result<CallOutcome> {
        let [start, len, ..] = *args;
        if len == 0 || start % PAGE as u64 != 0 {
            // The call changes nothing.
            return Ok(CallOutcome::Native);
        }
        if !is_anonymous(&AddressSpace::current()?, start, len) {
            return Ok(CallOutcome::HomeFirst);
        }
        // A call that has run out of memory at home may have installed a part of the region.
        let finish = |reply: &Reply<'_>, _| match reply.result {
            0 | NO_MEMORY => mirror_guards(nr, args).map_or(NO_MEMORY, |()| reply.result),
            result => result,
        };
        self.forward_with(nr, args, regs, finish)
            .map(CallOutcome::Result)
    }
}
