// SPDX-License-Identifier: GPL-2.0-only

//! The descriptors that home has handed over to a guest.
//!
//! # Invariants
//!
//! * A call that could share or close a descriptor, or move its position, is forwarded only after
//!   the table has forgotten that descriptor, or home knows all about it and the reply replaces it.
//! * The table forgets a descriptor only when home will learn of its changes: in
//!   [`DescriptorTable::flush`], which passes them on first, when a reply arrives, which a flush
//!   has preceded, and when the program closes it.

use super::{
    cached::{
        CachedDescriptor,
        PlainTransfer, //
    },
    direct::{
        DataCall,
        DirectDescriptor, //
    },
    private::WriteBudget,
    reach::CallReach, //
};
use crate::{
    names::cache::{
        CacheTicket,
        ThreadView, //
    },
    syscall::{
        self,
        Args,
        CallOp, //
    },
    wire::{
        call::Handover,
        direct::{
            DirectFile,
            Transferred, //
        },
        journal::Deferred,
        private::{
            PrivateFile,
            WriteHeader,
            MAX_PRIVATE_FILES, //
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
pub const MAX_CHANGES: usize = 2 * MAX_OF_KIND + 2 * MAX_PRIVATE_FILES + 2;

/// The way in which the guest uses a descriptor.
#[derive(Clone, Copy)]
enum LocalAccess {
    Cached(CachedDescriptor),
    Direct(DirectDescriptor),
    Private(CachedDescriptor),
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
        match (self, access) {
            (Self::Everything, _) => true,
            // The reply replaces all private files.
            (Self::Nothing, _) | (_, LocalAccess::Private(_)) => false,
            (Self::Before(nr, args), LocalAccess::Cached(_)) => {
                CallReach::of_files(nr, args).includes(fd)
            }
            (Self::Before(nr, args), LocalAccess::Direct(_)) => affects_direct(nr, args, fd),
        }
    }

    /// Returns the local pipes that the scope includes.
    pub fn pipes(self) -> CallReach {
        match self {
            Self::Nothing => CallReach::Nothing,
            Self::Before(nr, args) => CallReach::of_pipes(nr, args),
            Self::Everything => CallReach::All,
        }
    }
}

fn affects_direct(nr: u32, args: &Args, fd: u32) -> bool {
    const MAP_ANONYMOUS: u64 = 0x20;

    match syscall::operation(nr) {
        CallOp::Inert | CallOp::Lookup(_) | CallOp::Stat => false,
        // A mapping must show the process's own writes, which takes a call at home.
        CallOp::Map => args[3] & MAP_ANONYMOUS == 0,
        CallOp::Transfer(_) | CallOp::Seek | CallOp::List | CallOp::Close | CallOp::Fcntl => {
            fd == args[0] as u32
        }
        _ => true,
    }
}

/// The descriptors in a reply.
#[derive(Clone, Copy, Default)]
pub struct HandedOver {
    /// The numbers below 64 that a cached open may use, as a mask.
    pub free: u64,
    pub cached: Option<(u32, Handover)>,
    pub direct: Option<(u32, DirectFile)>,
    pub private: [Option<PrivateFile>; MAX_PRIVATE_FILES],
    /// Home has taken back all earlier cached descriptors.
    pub replaces_cached: bool,
}

/// The local descriptors of a process.
#[derive(Default)]
pub struct DescriptorTable {
    /// The newest first. There is room for the most descriptors of each kind.
    slots: [Option<(u32, LocalAccess)>; 2 * MAX_OF_KIND + MAX_PRIVATE_FILES],
    /// See [`HandedOver::free`].
    free: u64,
    /// The fields of the next [`Deferred::Reads`], and of the next [`Deferred::Written`].
    reads: (u64, u64),
    writes: (u64, u64),
    budget: WriteBudget,
    /// Home lacks a change that other processes can observe. A process that learns of a direct write
    /// could then find the home node behind.
    is_ahead: bool,
    /// A direct transfer has followed the latest call.
    has_transferred: bool,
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

    /// Applies the reply to the call of `ticket`. Without a `view`, the table becomes empty.
    pub fn renew(&mut self, ticket: &CacheTicket, view: Option<ThreadView>, new: &HandedOver) {
        let is_private = |fd| new.private.iter().flatten().any(|it| it.fd == fd);
        self.forget_if(|fd, access| match (access, &view) {
            (LocalAccess::Cached(_), Some(_)) => new.replaces_cached,
            (LocalAccess::Private(_), Some(_)) => !is_private(fd),
            (LocalAccess::Direct(it), Some(view)) => !it.is_valid(view, ticket.sent_ms()),
            _ => true,
        });
        self.free = view.map_or(0, |_| new.free);
        self.budget = WriteBudget::FULL;
        let Some(view) = view else {
            return;
        };
        for file in new.private.iter().flatten() {
            let descriptor = self.continued(file.fd, CachedDescriptor::private(file, view));
            self.insert(file.fd, LocalAccess::Private(descriptor));
        }
        if let Some((fd, file)) = new.cached {
            let descriptor = CachedDescriptor::new(file, view, ticket.expires_ms());
            let descriptor = self.continued(fd, descriptor);
            self.insert(fd, LocalAccess::Cached(descriptor));
        }
        if let Some((fd, file)) = new.direct {
            let descriptor = DirectDescriptor::new(fd, file, view, ticket.sent_ms());
            self.insert(fd, LocalAccess::Direct(descriptor));
        }
    }

    /// Returns `new` with the readahead that `fd` has reached.
    fn continued(&mut self, fd: u32, mut new: CachedDescriptor) -> CachedDescriptor {
        if let Some(old) = self.cached_mut(fd) {
            new.sequence = old.sequence;
        }
        new
    }

    /// Passes the entries that bring home up to date to `journal`, and then forgets the descriptors
    /// of `release`.
    pub fn flush(&mut self, release: ReleaseScope<'_>, journal: impl FnMut(Deferred)) {
        let (calls, bytes) = core::mem::take(&mut self.reads);
        let reads = ((calls, bytes) != (0, 0)).then_some(Deferred::Reads { calls, bytes });
        let (calls, bytes) = core::mem::take(&mut self.writes);
        let writes = ((calls, bytes) != (0, 0)).then_some(Deferred::Written { calls, bytes });
        let slots = self.slots.iter_mut().flatten();
        let changes = slots.flat_map(|(fd, access)| match access {
            LocalAccess::Cached(it) | LocalAccess::Private(it) => {
                [it.take_change(*fd), it.take_access(*fd)]
            }
            LocalAccess::Direct(it) => [it.take_change(), None],
        });
        changes.chain([reads, writes]).flatten().for_each(journal);
        self.forget_if(|fd, access| release.includes(fd, access));
        match release {
            ReleaseScope::Nothing => {}
            ReleaseScope::Before(..) => (self.is_ahead, self.has_transferred) = (false, false),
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
            LocalAccess::Cached(it) | LocalAccess::Private(it) => Some(it),
            LocalAccess::Direct(_) => None,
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
        let bytes = (range.end - range.start).wrapping_sub(fetched.unwrap_or(0));
        self.count_io(false, fetched.is_none().into(), bytes);
        if let Some(descriptor) = self.cached_mut(fd) {
            descriptor.add_read(range);
        }
    }

    /// Decides how a call is served. Completes it if that takes no more than the table.
    pub fn dispatch(&mut self, nr: u32, args: &Args, now_ms: u64) -> Option<LocalRoute> {
        let ([fd, second, third, ..], is_ahead) = (*args, self.is_ahead);
        match (self.find(fd as u32)?, syscall::operation(nr)) {
            (LocalAccess::Private(_), CallOp::Transfer(it)) if it.is_write => {
                PlainTransfer::parse(nr, args).map(LocalRoute::Write)
            }
            (LocalAccess::Cached(_) | LocalAccess::Private(_), _) => Some(LocalRoute::Cached),
            (LocalAccess::Direct(it), CallOp::Seek) => {
                it.seek(second as i64, third as u32).map(LocalRoute::Moved)
            }
            (LocalAccess::Direct(it), _) => {
                let call = DataCall::parse(nr, args).filter(|it| !it.is_write || !is_ahead)?;
                Some(LocalRoute::Direct(call, it.begin(&call, now_ms)?))
            }
        }
    }

    /// Records the result of a [`LocalRoute::Direct`].
    pub fn add_transfer(&mut self, call: &DataCall, done: &Transferred) {
        self.has_transferred = true;
        if let Some(LocalAccess::Direct(descriptor)) = self.find(call.fd) {
            descriptor.complete(call, done);
        }
    }

    /// Accepts a [`LocalRoute::Write`], whose data the caller must then send before any other message.
    /// Returns its place, and the descriptor as it was before.
    pub fn add_write(&mut self, call: &PlainTransfer) -> Option<(WriteHeader, CachedDescriptor)> {
        let mut budget = self.budget;
        let descriptor = self.cached_mut(call.fd)?;
        let before = *descriptor;
        let private = descriptor.private.as_mut()?;
        let write = private.place(call, before.size, before.position)?;
        budget.charge(private, &write)?;
        descriptor.size = before.size.max(write.end());
        if call.offset.is_none() {
            descriptor.position = write.end();
        }
        (self.budget, self.is_ahead) = (budget, true);
        self.count_io(true, 1, call.count);
        Some((write, before))
    }

    /// Adds to the reads or the writes in `/proc/PID/io`.
    pub fn count_io(&mut self, is_write: bool, calls: u64, bytes: u64) {
        let counts = match is_write {
            true => &mut self.writes,
            false => &mut self.reads,
        };
        *counts = (counts.0.wrapping_add(calls), counts.1.wrapping_add(bytes));
    }

    /// Returns whether the process may use a local pipe. The other end could otherwise learn of a
    /// change that home, or the name cache, does not have.
    pub fn is_settled(&self) -> bool {
        !self.is_ahead && !self.has_transferred
    }
}

/// The way in which a guest serves a call whose first argument is a local descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalRoute {
    /// From the page cache, if it is a [`DescriptorCall`](super::cached::DescriptorCall).
    Cached,
    /// At the server of the file, from the position in the [`DirectFile`].
    Direct(DataCall, DirectFile),
    /// By deferring the data for a private file.
    Write(PlainTransfer),
    /// The call was a seek on a direct descriptor, and has returned this position.
    Moved(u64),
}
