// SPDX-License-Identifier: GPL-2.0-only

//! Replays the journal of a guest.

use super::{
    Granted,
    HomeSide,
    LocalPermit, //
};
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    grants::{
        self,
        pins, //
    },
    link::Deadline,
    names::lookup::READ_FLAGS,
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
        nr,
        Args, //
    },
    wire::journal::{
        Deferred,
        JournalEntries,
        NewMapping, //
    },
};
use kernel::{
    bindings,
    prelude::*, //
};

impl LocalPermit {
    /// Makes the changes that the guest has made.
    ///
    /// # Errors
    ///
    /// The two halves of the process no longer agree, so the process must be killed.
    #[inline(never)]
    pub(in crate::deputy) fn replay(
        &self,
        home: &HomeSide<'_>,
        entries: JournalEntries<'_>,
    ) -> Result {
        for entry in entries.try_iter() {
            let deferred = entry?;
            let replayed = retry::during_brief_shortage(|| self.apply(home, deferred));
            if let Err(error) = replayed {
                let pid = kernel::current!().pid();
                pr_warn!("process {pid}: cannot replay journal entry {deferred:?}: {error:?}\n");
                return Err(error);
            }
        }
        Ok(())
    }

    /// Like [`Self::replay`], during a direct transfer. Any other entry than the growth of a stack
    /// could close the file, or wait for its position.
    pub(in crate::deputy) fn replay_growth(
        &self,
        home: &HomeSide<'_>,
        entries: JournalEntries<'_>,
    ) -> Result {
        let is_growth = |it| matches!(it, Ok(Deferred::Grown { .. }));
        if !entries.try_iter().all(is_growth) {
            return Err(EPROTO);
        }
        self.replay(home, entries)
    }

    fn apply(&self, home: &HomeSide<'_>, deferred: Deferred) -> Result {
        fault_inject::hit(Point::Replay).map_err(|_| ENOMEM)?;
        let Granted { permit, view, .. } = *self.granted.lock();
        if !permit.allows(&deferred) {
            return Err(EPROTO);
        }
        match deferred {
            Deferred::Grown { start } => home.mm.grow(start),
            Deferred::Mask { blocked } => signal::set_blocked(blocked),
            Deferred::Action { signal, action } => {
                // An action that the guest could not set has not changed.
                let _ = signal::take_action(signal.into(), action.into());
            }
            Deferred::RobustList { head, len } => {
                cpu::call(nr!(set_robust_list), &[head, len, 0, 0, 0, 0]);
            }
            Deferred::Map(mapping) => home.replay_map(&mapping)?,
            Deferred::Unmap { addr, len } => {
                home.change_range(nr!(munmap), &[addr, len, 0, 0, 0, 0], 0)?;
            }
            Deferred::Protect { addr, len, prot } if layout::is_plain_protection(len, prot) => {
                home.change_range(nr!(mprotect), &[addr, len, prot, 0, 0, 0], 0)?;
            }
            Deferred::Protect { .. } => return Err(EPROTO),
            Deferred::Brk { end } => home.change_layout(nr!(brk), &[end, 0, 0, 0, 0, 0], end)?,
            Deferred::Open {
                fd,
                flags,
                lease,
                pin,
            } => {
                replay_open(pins::find(lease, pin, view).ok_or(EPROTO)?, fd, flags)?;
            }
            Deferred::Seek { .. } | Deferred::Close { .. }
                if !sys::seccomp::always_allowed().covers_files() =>
            {
                return Err(EPROTO)
            }
            // These fail only on a descriptor whose open was denied.
            Deferred::Seek { fd, position } => {
                cpu::call(nr!(lseek), &[fd.into(), position, 0, 0, 0, 0]);
            }
            Deferred::Close { fd } => {
                cpu::call(nr!(close), &[fd.into(), 0, 0, 0, 0, 0]);
            }
            Deferred::Reads { calls, bytes } => descriptors::count_io(false, calls, bytes),
            Deferred::Written { calls, bytes } => descriptors::count_io(true, calls, bytes),
            Deferred::Accessed { fd } => sys::private_file::replay_access(fd),
            Deferred::Direct(progress) => self.shares.replay(&progress, false)?,
            Deferred::DirectInDoubt(progress) => self.shares.replay(&progress, true)?,
        }
        Ok(())
    }
}

impl HomeSide<'_> {
    fn replay_map(&self, mapping: &NewMapping) -> Result {
        let args = mapping.replay_args().ok_or(EPROTO)?;
        if mapping.is_anonymous() {
            return self.change_range(nr!(mmap), &args, mapping.addr);
        }
        let path = descriptors::path(mapping.fd, false).ok_or(EBADF)?;
        self.change_range(nr!(mmap), &args, mapping.addr)?;
        self.files
            .cover(self.mm, mapping.addr, mapping.addr + mapping.len)?;
        // The watch has missed the changes since the guest has mapped the file.
        if !grants::holds_nonblocking(path.inode(), mapping.lease) {
            fsnotify::invalidate(path.inode());
        }
        Ok(())
    }

    /// Replays a call on the range of its first two arguments.
    fn change_range(&self, nr: u32, args: &Args, expected: u64) -> Result {
        let len = layout::page_len(args[0], args[1]).ok_or(EPROTO)?;
        self.window.close_for(nr, args);
        if self.mm.range_has(args[0], len, SPECIAL_KINDS) {
            return Err(EPROTO);
        }
        self.change_layout(nr, args, expected)
    }

    fn change_layout(&self, nr: u32, args: &Args, expected: u64) -> Result {
        if cpu::call(nr, args) as u64 == expected {
            return Ok(());
        }
        self.window.close();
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
