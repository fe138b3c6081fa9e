// SPDX-License-Identifier: GPL-2.0-only

//! The descriptors that home has handed over to a guest.
//!
//! # Invariants
//!
//! * A call that could share or close a descriptor, or move its position, is forwarded only after
//!   the table has forgotten that descriptor.
//! * The table forgets a descriptor only when home will learn of its changes: in
//!   [`DescriptorTable::flush`], which passes them on first, when a reply arrives, which a flush
//!   has preceded, and when the program closes it.

use super::{
    cached::CachedDescriptor,
    direct::{
        DataCall,
        DirectDescriptor, //
    },
};
use crate::{
    names::cache::{
        CacheTicket,
        ThreadView, //
    },
    syscall::{
        self,
        Args,
        CallOp,
        ReadWrite,
        TransferStart, //
    },
    wire::{
        call::Handover,
        direct::{
            DirectFile,
            Transferred, //
        },
        journal::{
            Deferred,
            MAX_DEFERRED_BYTES, //
        },
    },
};
use core::{
    mem::discriminant,
    ops::Range, //
};

/// The most descriptors of one kind. A new one replaces the oldest.
pub const MAX_OF_KIND: usize = 8;

/// The most entries that one [`DescriptorTable::flush`] produces.
pub const MAX_CHANGES: usize = 2 * MAX_OF_KIND + 1;

/// The way in which the guest uses a descriptor.
#[derive(Clone, Copy)]
enum LocalAccess {
    Cached(CachedDescriptor),
    Direct(DirectDescriptor),
    /// The guest may defer appends of this many more bytes.
    Append(usize),
}

/// The descriptors that a [flush](DescriptorTable::flush) returns to home.
#[derive(Clone, Copy)]
pub enum ReleaseScope<'a> {
    Nothing,
    /// Those that this call, which is about to be forwarded, may affect.
    Before(u32, &'a Args),
    Everything,
}

impl ReleaseScope<'_> {
    fn includes(self, fd: u32, access: &LocalAccess) -> bool {
        const MAP_ANONYMOUS: u64 = 0x20;

        let (nr, args) = match (self, access) {
            (Self::Nothing, _) => return false,
            (Self::Everything, _) | (_, LocalAccess::Append(_)) => return true,
            (Self::Before(nr, args), _) => (nr, args),
        };
        let (is_used, is_direct) = (
            fd == args[0] as u32,
            matches!(access, LocalAccess::Direct(_)),
        );
        match syscall::operation(nr) {
            CallOp::Inert | CallOp::Lookup(_) | CallOp::Stat => false,
            // A mapping must show the process's own writes, which takes a call at home.
            CallOp::Map => is_direct && args[3] & MAP_ANONYMOUS == 0,
            CallOp::Transfer(it) if it.start == TransferStart::Offset => is_direct && is_used,
            CallOp::Transfer(_) | CallOp::Seek | CallOp::List => is_used,
            CallOp::Close | CallOp::Fcntl => is_used,
            _ => true,
        }
    }
}

/// The descriptors in a reply.
#[derive(Clone, Copy, Default)]
pub struct HandedOver {
    /// The numbers below 64 that a cached open may use, as a mask.
    pub free: u64,
    pub cached: Option<(u32, Handover)>,
    pub direct: Option<(u32, DirectFile)>,
    pub append: Option<u32>,
}

/// The local descriptors of a process.
#[derive(Default)]
pub struct DescriptorTable {
    /// The newest first. There is room for all cached and direct descriptors, and for one append.
    slots: [Option<(u32, LocalAccess)>; 2 * MAX_OF_KIND + 1],
    /// See [`HandedOver::free`].
    free: u64,
    /// The fields of the next [`Deferred::Reads`].
    reads: (u64, u64),
    /// Home lacks a change that other processes can observe. A process that learns of a direct write
    /// could then find the home node behind.
    is_ahead: bool,
}

impl DescriptorTable {
    fn find(&mut self, fd: u32) -> Option<&mut LocalAccess> {
        let mut slots = self.slots.iter_mut().flatten();
        slots.find(|it| it.0 == fd).map(|it| &mut it.1)
    }

    fn forget_if(&mut self, is_gone: impl Fn(u32, &LocalAccess) -> bool) {
        for slot in &mut self.slots {
            slot.take_if(|(fd, access)| is_gone(*fd, access));
        }
    }

    /// Returns the slot of the oldest descriptor of the kind of `access`, if there is no room for
    /// another one.
    fn replaced_by(&self, access: &LocalAccess) -> Option<usize> {
        let is_like = |it: &(u32, LocalAccess)| discriminant(&it.1) == discriminant(access);
        let slots = self.slots.iter().enumerate();
        let mut alike = slots.filter(|(_, slot)| slot.as_ref().is_some_and(is_like));
        alike.nth(MAX_OF_KIND - 1).map(|(at, _)| at)
    }

    fn insert(&mut self, fd: u32, access: LocalAccess) {
        self.forget_if(|other, _| other == fd);
        let unused = || self.slots.iter().position(Option::is_none);
        if let Some(at) = self.replaced_by(&access).or_else(unused) {
            self.slots.copy_within(..at, 1);
            self.slots[0] = Some((fd, access));
        }
    }

    /// Applies the reply to the call of `ticket`. Without a `view`, the thread can only append.
    pub fn renew(&mut self, ticket: &CacheTicket, view: Option<ThreadView>, new: &HandedOver) {
        self.forget_if(|_, access| match (access, &view) {
            (LocalAccess::Cached(_), Some(_)) => false,
            (LocalAccess::Direct(it), Some(view)) => !it.is_valid(view, ticket.sent_ms()),
            _ => true,
        });
        self.free = view.map_or(0, |_| new.free);
        if let Some(fd) = new.append {
            self.insert(fd, LocalAccess::Append(MAX_DEFERRED_BYTES));
        }
        if let Some((view, (fd, file))) = view.zip(new.cached) {
            let mut descriptor = CachedDescriptor::new(file, view, ticket.expires_ms());
            if let Some(old) = self.cached_mut(fd) {
                descriptor.sequence = old.sequence;
            }
            self.insert(fd, LocalAccess::Cached(descriptor));
        }
        if let Some((view, (fd, file))) = view.zip(new.direct) {
            let descriptor = DirectDescriptor::new(fd, file, view, ticket.sent_ms());
            self.insert(fd, LocalAccess::Direct(descriptor));
        }
    }

    /// Passes the entries that bring home up to date to `journal`, and then forgets the descriptors
    /// of `release`.
    pub fn flush(&mut self, release: ReleaseScope<'_>, journal: impl FnMut(Deferred)) {
        let (calls, bytes) = core::mem::take(&mut self.reads);
        let reads = ((calls, bytes) != (0, 0)).then_some(Deferred::Reads { calls, bytes });
        let slots = self.slots.iter_mut().flatten();
        let changes = slots.filter_map(|(fd, access)| match access {
            LocalAccess::Cached(it) => it.take_change(*fd),
            LocalAccess::Direct(it) => it.take_change(),
            LocalAccess::Append(_) => None,
        });
        changes.chain(reads).for_each(journal);
        self.forget_if(|fd, access| release.includes(fd, access));
        match release {
            ReleaseScope::Nothing => {}
            ReleaseScope::Before(..) => self.is_ahead = false,
            ReleaseScope::Everything => self.free = 0,
        }
    }

    /// Records an entry that the journal has received from elsewhere.
    pub fn note(&mut self, entry: &Deferred) {
        self.is_ahead |= matches!(
            entry,
            Deferred::Mask { .. }
                | Deferred::Action { .. }
                | Deferred::Open { .. }
                | Deferred::Close { .. }
        );
    }

    fn cached_mut(&mut self, fd: u32) -> Option<&mut CachedDescriptor> {
        match self.find(fd)? {
            LocalAccess::Cached(descriptor) => Some(descriptor),
            _ => None,
        }
    }

    /// Returns descriptor `fd`, if it is cached for a thread that has `view`.
    pub fn cached(&mut self, fd: u32, view: &ThreadView) -> Option<CachedDescriptor> {
        let descriptor = self.cached_mut(fd)?;
        descriptor.view.continues(view).then_some(*descriptor)
    }

    /// Returns the number that a cached open would return.
    ///
    /// The last free number is not used, because cached failures assume that there is one.
    pub fn next_free(&self) -> Option<u32> {
        let slots = self.slots.iter().flatten();
        let cached = slots.filter(|it| matches!(it.1, LocalAccess::Cached(_)));
        (cached.count() < MAX_OF_KIND && self.free.count_ones() > 1)
            .then(|| self.free.trailing_zeros())
    }

    /// Completes a cached open, and returns its descriptor.
    pub fn open(&mut self, file: Handover, view: ThreadView, expires_ms: u64) -> Option<u32> {
        let fd = self.next_free()?;
        self.free &= self.free - 1;
        let descriptor = CachedDescriptor::new(file, view, expires_ms);
        self.insert(fd, LocalAccess::Cached(descriptor));
        Some(fd)
    }

    /// Completes the `close()` of a cached descriptor, whose position no longer matters.
    pub fn close(&mut self, fd: u32) {
        self.forget_if(|other, _| other == fd);
        // Home reports no numbers to a process that must not use cached opens.
        if self.free != 0 && self.free.ilog2() > fd {
            self.free |= 1 << fd;
        }
    }

    /// Sets the position of `fd`. Returns `false` if the descriptor is not cached.
    pub fn set_position(&mut self, fd: u32, position: u64) -> bool {
        let descriptor = self.cached_mut(fd);
        descriptor.map(|it| it.position = position).is_some()
    }

    /// Records a read of the program that has returned `range`, and what home has read for it.
    pub fn count_read(&mut self, fd: u32, range: &Range<u64>, fetched: Option<u64>) {
        let (calls, bytes) = &mut self.reads;
        *calls = calls.wrapping_add(fetched.is_none().into());
        *bytes = bytes
            .wrapping_add(range.end - range.start)
            .wrapping_sub(fetched.unwrap_or(0));
        if let Some(descriptor) = self.cached_mut(fd) {
            descriptor.add_read(range);
        }
    }

    /// Decides how a call is served. Completes it if that takes no more than the table.
    pub fn dispatch(&mut self, nr: u32, args: &Args, now_ms: u64) -> Option<LocalRoute> {
        let ([fd, second, third, ..], is_ahead) = (*args, self.is_ahead);
        match (self.find(fd as u32)?, syscall::operation(nr)) {
            (LocalAccess::Cached(_), _) => Some(LocalRoute::Cached),
            (LocalAccess::Direct(it), CallOp::Seek) => {
                it.seek(second as i64, third as u32).map(LocalRoute::Moved)
            }
            (LocalAccess::Direct(it), _) => {
                let call = DataCall::parse(nr, args).filter(|it| !it.is_write || !is_ahead)?;
                Some(LocalRoute::Direct(call, it.begin(&call, now_ms)?))
            }
            (LocalAccess::Append(room), CallOp::Transfer(ReadWrite::WRITE)) => (1..=*room as u64)
                .contains(&third)
                .then_some(LocalRoute::Append),
            (LocalAccess::Append(_), _) => None,
        }
    }

    /// Records the result of a [`LocalRoute::Direct`].
    pub fn add_transfer(&mut self, call: &DataCall, done: &Transferred) {
        if let Some(LocalAccess::Direct(descriptor)) = self.find(call.fd) {
            descriptor.complete(call, done);
        }
    }

    /// Records that a [`LocalRoute::Append`] has deferred `len` bytes.
    pub fn add_append(&mut self, fd: u32, len: usize) {
        self.is_ahead = true;
        if let Some(LocalAccess::Append(room)) = self.find(fd) {
            *room = room.saturating_sub(len);
        }
    }
}

/// The way in which a guest serves a call whose first argument is a local descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalRoute {
    /// From the page cache, if it is a [`DescriptorCall`](super::cached::DescriptorCall).
    Cached,
    /// At the server of the file, from the position in the [`DirectFile`].
    Direct(DataCall, DirectFile),
    /// By deferring the data.
    Append,
    /// The call was a seek on a direct descriptor, and has returned this position.
    Moved(u64),
}
