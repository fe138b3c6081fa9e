// SPDX-License-Identifier: GPL-2.0-only

//! The home node's part of the journal: allows the guest to keep one, and replays it.
//!
//! Only a process with one thread and no family keeps a journal, so nothing else changes its
//! descriptors or its layout between a call on the guest's node and the replay. The guests of other
//! processes send each entry at once.

use super::Deputy;
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    grants::{
        self,
        pins::{
            self,
            JournalHolder, //
        },
    },
    link::Deadline,
    names::lookup::READ_FLAGS,
    process::Process,
    retry,
    sys::{
        self,
        cpu::{
            self,
            is_restart, //
        },
        descriptors,
        fsnotify,
        replay::{
            self,
            SPECIAL_KINDS, //
        },
        signal,
        wait::poll, //
    },
    syscall::{
        layout,
        Args, //
    },
    wire::{
        call::Reply,
        journal::{
            Deferred,
            JournalEntries,
            NewMapping, //
        },
    },
};
use kernel::{
    bindings,
    prelude::*, //
};

/// Milliseconds for which a program that is behind a fast timer runs before the next signal.
const TURN_MS: u64 = 10;

/// The permission that the latest reply has given the guest.
#[derive(Clone, Copy, Default)]
pub(super) struct JournalPermit {
    /// [`Reply::MAY_DEFER`] and [`Reply::MAY_DEFER_LAYOUT`].
    flags: u64,
    /// The view of the thread at that time.
    view: u64,
    /// The descriptor for deferred writes, and the bytes that are left.
    pub(super) writes: Option<(u32, usize)>,
    /// The conditions no longer hold.
    is_revoked: bool,
}

impl Deputy {
    /// Returns the bits of a reply that the state of the process allows.
    fn permitted(&self, process: &Process) -> u64 {
        // The replay bypasses the seccomp filters.
        let allowed = sys::seccomp::always_allowed();
        if !process.is_alone() || !descriptors::owns_table() || !allowed.covers_files() {
            0
        } else if replay::may_defer_layout() && allowed.covers_layout() {
            Reply::MAY_DEFER | Reply::MAY_DEFER_LAYOUT
        } else {
            Reply::MAY_DEFER
        }
    }

    /// Returns whether the next reply is likely to permit a journal.
    pub(super) fn may_keep_journal(&self, process: &Process) -> bool {
        self.permitted(process) != 0 && self.scope(process).view != 0
    }

    /// Allows the guest to keep a journal if it has a `view`, and returns the bits for the reply.
    pub(super) fn permit_journal(&self, process: &Process, view: u64) -> u64 {
        let flags = if view == 0 {
            0
        } else {
            self.permitted(process)
        };
        if flags == 0 {
            return 0;
        }
        if self.holder.as_ref().is_none() {
            JournalHolder::new()
                .map(|holder| self.holder.populate(holder))
                .ok();
        }
        let Some(holder) = self.holder.as_ref() else {
            return 0;
        };
        holder.begin(view);
        self.state.lock().permit = JournalPermit {
            flags,
            view,
            writes: None,
            is_revoked: false,
        };
        flags
    }

    /// Records that the guest keeps no journal until the next reply.
    pub(super) fn end_journal(&self) {
        if let Some(holder) = self.holder.as_ref() {
            self.state.lock().permit = JournalPermit::default();
            holder.end();
        }
    }

    /// Revokes the permit if another process has changed a limit or a setting that it rests on.
    pub(super) fn check_permit(&self, process: &Process) {
        let JournalPermit { flags, writes, .. } = self.state.lock().permit;
        let is_outdated = || {
            flags & !self.permitted(process) != 0
                || super::names::is_off()
                || writes.is_some_and(|(fd, _)| !super::writes::may_defer(fd))
        };
        if flags != 0 && is_outdated() {
            self.state.lock().permit.is_revoked = true;
        }
    }

    /// Returns whether the guest must be paused, which ends its journal. Does not sleep.
    pub(super) fn is_journal_due(&self) -> bool {
        let is_due =
            |holder: &JournalHolder| holder.is_awaited() || self.state.lock().permit.is_revoked;
        self.holder.as_ref().is_some_and(is_due)
    }

    /// Makes the changes that the guest has made.
    ///
    /// # Errors
    ///
    /// The two halves of the process no longer agree, so the process must be killed.
    #[inline(never)]
    pub(super) fn replay(&self, entries: JournalEntries<'_>) -> Result {
        if entries.is_empty() {
            return Ok(());
        }
        self.pages.close_left();
        self.apply_all(entries)?;
        sys::task::after_call();
        Ok(())
    }

    /// Like [`Self::replay`], but does not run the work that follows a system call.
    pub(super) fn apply_all(&self, entries: JournalEntries<'_>) -> Result {
        for entry in entries.iter() {
            let deferred = Deferred::try_from(entry)?;
            let replayed = retry::during_shortage(|| self.apply(deferred));
            if let Err(error) = replayed {
                let pid = kernel::current!().pid();
                pr_warn!(
                    "process {pid}: cannot replay journal entry {}: {error:?}\n",
                    entry.kind
                );
                return Err(error);
            }
        }
        Ok(())
    }

    fn apply(&self, deferred: Deferred) -> Result {
        fault_inject::hit(Point::Replay).map_err(|_| ENOMEM)?;
        let permit = self.state.lock().permit;
        let needed = match deferred {
            Deferred::Open { .. } | Deferred::Direct(_) => Reply::MAY_DEFER,
            Deferred::Map(_) | Deferred::Unmap { .. } => Reply::MAY_DEFER_LAYOUT,
            Deferred::Protect { .. } | Deferred::Brk { .. } => Reply::MAY_DEFER_LAYOUT,
            _ => 0,
        };
        if needed & !permit.flags != 0 {
            return Err(EPROTO);
        }
        match deferred {
            Deferred::Grown { start } => self.mm().grow(start),
            Deferred::Mask { blocked } => {
                signal::set_blocked(blocked);
                if signal::pending() {
                    self.defer_pause_for(TURN_MS);
                }
            }
            Deferred::Action { signal, action } => {
                // An action that the guest could not set has not changed.
                let _ = signal::take_action(signal.into(), action.into());
            }
            Deferred::RobustList { head, len } => {
                cpu::call(bindings::__NR_set_robust_list, &[head, len, 0, 0, 0, 0]);
            }
            Deferred::Map(mapping) => self.replay_map(&mapping)?,
            Deferred::Unmap { addr, len } => {
                self.change_range(bindings::__NR_munmap, &[addr, len, 0, 0, 0, 0], 0)?;
            }
            Deferred::Protect { addr, len, prot } if layout::is_plain_protection(len, prot) => {
                self.change_range(bindings::__NR_mprotect, &[addr, len, prot, 0, 0, 0], 0)?;
            }
            Deferred::Protect { .. } => return Err(EPROTO),
            Deferred::Brk { end } => {
                self.change_layout(bindings::__NR_brk, &[end, 0, 0, 0, 0, 0], end)?
            }
            Deferred::Open {
                fd,
                flags,
                lease,
                pin,
            } => {
                replay_open(
                    pins::find(lease, pin, permit.view).ok_or(EPROTO)?,
                    fd,
                    flags,
                )?;
            }
            Deferred::Seek { .. } | Deferred::Close { .. }
                if !sys::seccomp::always_allowed().covers_files() =>
            {
                return Err(EPROTO)
            }
            // These fail only on a descriptor whose open was denied.
            Deferred::Seek { fd, position } => {
                cpu::call(bindings::__NR_lseek, &[fd.into(), position, 0, 0, 0, 0]);
            }
            Deferred::Close { fd } => {
                cpu::call(bindings::__NR_close, &[fd.into(), 0, 0, 0, 0, 0]);
            }
            Deferred::Reads { calls, bytes } => descriptors::count_reads(calls, bytes),
            Deferred::Direct(progress) => self.shares.replay(&progress)?,
        }
        Ok(())
    }

    fn replay_map(&self, mapping: &NewMapping) -> Result {
        let args = mapping.replay_args().ok_or(EPROTO)?;
        if mapping.is_anonymous() {
            return self.change_range(bindings::__NR_mmap, &args, mapping.addr);
        }
        let path = descriptors::path(mapping.fd, false).ok_or(EBADF)?;
        self.change_range(bindings::__NR_mmap, &args, mapping.addr)?;
        self.files
            .cover(self.mm(), mapping.addr, mapping.addr + mapping.len)?;
        // The watch has missed the changes since the guest has mapped the file.
        if !grants::holds_nonblocking(path.inode(), mapping.lease) {
            fsnotify::invalidate(path.inode());
        }
        Ok(())
    }

    /// Replays a call on the range of its first two arguments.
    fn change_range(&self, nr: u32, args: &Args, expected: u64) -> Result {
        let len = layout::page_len(args[0], args[1]).ok_or(EPROTO)?;
        self.close_window_for(nr, args);
        if self.mm().range_has(args[0], len, SPECIAL_KINDS) {
            return Err(EPROTO);
        }
        self.change_layout(nr, args, expected)
    }

    fn change_layout(&self, nr: u32, args: &Args, expected: u64) -> Result {
        if cpu::call(nr, args) as u64 == expected {
            return Ok(());
        }
        self.close_window();
        match replay::without_limits(|| cpu::call(nr, args)) {
            result if result as u64 == expected => Ok(()),
            result if result < 0 && !is_restart(result) => Err(Error::from_errno(result as i32)),
            // `brk()` reports no error.
            _ => Err(ENOMEM),
        }
    }
}

fn replay_open(path: sys::vfs::VfsPath, fd: u32, flags: u32) -> Result {
    if flags & !READ_FLAGS != 0 {
        return Err(EPROTO);
    }
    poll(Deadline::NEVER, 1, |_| {
        match descriptors::reopen(&path, fd, flags) {
            // A lease or a delegation on the file is being broken, and a signal is pending.
            Err(error) if error == EINTR || is_restart(error.to_errno().into()) => Ok(None),
            // A policy that was set after the open denies the access: the next read fails.
            Err(error) if error != ENOMEM && error != EPROTO => {
                let flags = bindings::O_PATH | flags & bindings::O_CLOEXEC;
                descriptors::reopen(&path, fd, flags).map(Some)
            }
            result => result.map(Some),
        }
    })
}
