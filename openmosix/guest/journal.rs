// SPDX-License-Identifier: GPL-2.0-only

//! The journal: the changes that the guest has made without a round trip, until home has them.
//!
//! The next forwarded call carries the journal, so home is never behind anything that the program
//! has told another process. If there is no such call, a timer sends the journal. A pause and a
//! migration send it too, and end the permission to keep one until the next reply.
//!
//! Locks: `GuestThread::journal` is a leaf spinlock that only the thread itself takes, also in page
//! faults.

use super::thread::GuestThread;
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    names::{
        cache::CacheTicket,
        descriptors::{
            self,
            DescriptorTable,
            LocalDescriptor,
            MAX_CHANGES, //
        },
        direct::{
            DataCall,
            DirectTable,
            MAX_DIRECT, //
        }, //
    },
    sys::task::{
        self,
        KickTime, //
    },
    syscall::Args,
    wire::{
        call::Reply,
        codec::Field,
        journal::{
            Deferred,
            Journal,
            JournalEntry,
            MAX_ENTRIES, //
        },
        Full,
        List,
        Put, //
    }, //
};
use core::mem::{
    replace,
    take, //
};
use kernel::{
    prelude::*,
    time::Delta, //
};

const ENTRY_LEN: usize = <JournalEntry as Field<'_>>::MIN;

/// The milliseconds for which home may lack an entry. Until then, the entry is missing only in
/// `/proc/PID`, in fsnotify events and in file locks.
const DELAY_MS: i64 = 250;

/// The most layout changes between two replies. Each adds up to two mappings at home, where the
/// permit has checked that there is room for them.
const MAX_LAYOUT_CHANGES: u32 = 1024;

/// Encoded entries, in a buffer that does not grow.
#[derive(Default)]
pub(super) struct EntryBuffer(KVVec<u8>);

impl EntryBuffer {
    fn new(entries: usize) -> Result<Self> {
        Ok(Self(KVVec::with_capacity(entries * ENTRY_LEN, GFP_KERNEL)?))
    }

    fn push(&mut self, entry: Deferred) -> Result {
        Ok(JournalEntry::from(entry).put(self)?)
    }

    /// Returns the entries.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Put for EntryBuffer {
    fn put(&mut self, bytes: &[u8]) -> Result<(), Full> {
        if self.0.capacity() - self.0.len() < bytes.len() {
            return Err(Full);
        }
        // There is room, so this does not allocate.
        self.0
            .extend_from_slice(bytes, GFP_ATOMIC)
            .map_err(|_| Full)
    }
}

/// The journal of a thread that has been allowed to keep one at least once.
pub(super) struct JournalState {
    entries: EntryBuffer,
    descriptors: DescriptorTable,
    direct: DirectTable,
    /// The `Reply::MAY_DEFER…` bits of the latest reply.
    permit: u64,
    layout_changes: u32,
    /// The time of the pending kick.
    kick: Option<KickTime>,
}

impl GuestThread {
    fn with_journal<R>(&self, work: impl FnOnce(&mut JournalState) -> Option<R>) -> Option<R> {
        work(self.journal.lock().as_deref_mut()?)
    }

    /// Returns whether the latest reply had the bit `permit`, and no pause has followed it.
    pub(super) fn may_defer(&self, permit: u64) -> bool {
        self.with_journal(|it| Some(it.permit & permit != 0)) == Some(true)
            && caching::mode() != CacheMode::Off
    }

    /// Returns whether the thread has been allowed to defer writes since its last round trip.
    pub(super) fn may_have_writes(&self) -> bool {
        self.with_journal(|it| Some(it.permit & Reply::MAY_DEFER_WRITES != 0)) == Some(true)
    }

    /// Runs `work` on the local descriptors, if the thread may use them.
    pub(super) fn with_descriptors<R>(
        &self,
        work: impl FnOnce(&mut DescriptorTable) -> Option<R>,
    ) -> Option<R> {
        self.with_journal(|it| (it.permit != 0).then(|| work(&mut it.descriptors))?)
    }

    /// Runs `work` on the direct descriptors, if the thread may use them.
    pub(super) fn with_direct<R>(
        &self,
        work: impl FnOnce(&mut DirectTable) -> Option<R>,
    ) -> Option<R> {
        self.with_journal(|it| (it.permit != 0).then(|| work(&mut it.direct))?)
    }

    /// Changes the local descriptors, and makes sure that a timer tells home.
    pub(super) fn change_descriptors(&self, change: impl FnOnce(&mut DescriptorTable)) {
        self.with_descriptors(|table| {
            change(table);
            Some(())
        });
        self.schedule_journal();
    }

    /// Makes sure that a timer sends the journal and the changes of the local descriptors.
    pub(super) fn schedule_journal(&self) {
        self.with_journal(|journal| {
            journal
                .kick
                .get_or_insert_with(|| task::kick_later(Delta::from_millis(DELAY_MS)));
            Some(())
        });
    }

    /// Appends an entry to the journal, or sends it now if the thread keeps none.
    pub(super) fn record(&self, entry: Deferred) -> Result {
        let is_full = self.with_journal(|journal| {
            journal.direct.note(&entry);
            (journal.permit != 0).then(|| journal.entries.push(entry).ok())??;
            Some(journal.entries.0.len() >= (MAX_ENTRIES - MAX_CHANGES - MAX_DIRECT) * ENTRY_LEN)
        });
        match is_full {
            Some(false) => self.schedule_journal(),
            Some(true) => self.send_journal()?,
            None => {
                let mut bytes = [0; ENTRY_LEN];
                JournalEntry::from(entry).put(&mut bytes.as_mut_slice())?;
                self.send_entries(&bytes)?;
            }
        }
        Ok(())
    }

    /// Like [`Self::record`], for a change of the layout.
    pub(super) fn record_layout(&self, entry: Deferred) -> Result {
        self.with_journal(|journal| {
            journal.layout_changes += 1;
            if journal.layout_changes >= MAX_LAYOUT_CHANGES {
                journal.permit &= !Reply::MAY_DEFER_LAYOUT;
            }
            Some(())
        });
        self.record(entry)
    }

    /// Sends a change of the signal mask or of an action at once: the sender of a signal may have
    /// only waited a moment for it.
    pub(super) fn send_signal_state(&self, entry: Deferred) -> Result {
        // A program may look at a file to learn of a signal that it has missed. That look must not
        // precede the entry at home.
        *self.view.lock() = None;
        self.record(entry)?;
        self.send_journal()
    }

    fn send_entries(&self, bytes: &[u8]) -> Result {
        let entries = List::new(bytes)?;
        self.rpc.stream().send(0, &Journal { entries })
    }

    /// Takes all entries out. The caller sends them, and calls [`Self::return_buffer`].
    fn take_entries(&self, then: impl FnOnce(&mut JournalState)) -> EntryBuffer {
        let entries = self.with_journal(|journal| {
            let local = journal.descriptors.take_changes();
            for change in Iterator::chain(local, journal.direct.take_changes()) {
                // The buffer always has room for these.
                let _ = journal.entries.push(change);
            }
            then(journal);
            Some(take(&mut journal.entries))
        });
        entries.unwrap_or_default()
    }

    /// Takes the entries for a call that is about to be forwarded.
    pub(super) fn entries_for_call(&self, nr: u32, args: &Args) -> EntryBuffer {
        self.take_entries(|journal| {
            journal.descriptors.forget_before(nr, args);
            journal.direct.forget_before(nr, args);
        })
    }

    /// Reuses a buffer whose entries have been sent.
    pub(super) fn return_buffer(&self, mut buffer: EntryBuffer) {
        buffer.0.clear();
        self.with_journal(|journal| Some(replace(&mut journal.entries, buffer)));
    }

    fn send_taken(&self, buffer: EntryBuffer) -> Result {
        if !buffer.bytes().is_empty() {
            self.send_entries(buffer.bytes())?;
        }
        self.return_buffer(buffer);
        Ok(())
    }

    /// Sends the journal, if it has entries.
    pub(super) fn send_journal(&self) -> Result {
        self.send_writes()?;
        self.send_taken(self.take_entries(|_| ()))
    }

    /// Sends the journal if its timer has expired.
    pub(super) fn send_due_journal(&self) -> Result {
        match self.with_journal(|journal| journal.kick.take_if(|at| !at.is_ahead())) {
            Some(_) => self.send_journal(),
            None => Ok(()),
        }
    }

    /// Sends the journal, and keeps none until the next reply.
    pub(super) fn end_journal(&self) -> Result {
        self.send_writes()?;
        self.send_taken(self.take_entries(|journal| {
            journal.permit = 0;
            journal.descriptors.forget_all();
            journal.direct.forget_all();
        }))
    }

    /// Takes the permission and the descriptor in the reply to a call. Must follow the update of
    /// the thread's view.
    pub(super) fn renew_journal(
        &self,
        ticket: &CacheTicket,
        nr: u32,
        args: &Args,
        reply: &Reply<'_>,
    ) {
        let mut permit =
            reply.flags & (Reply::MAY_DEFER | Reply::MAY_DEFER_LAYOUT | Reply::MAY_DEFER_WRITES);
        if permit != 0 && (!self.is_isolated() || self.is_vfork_child || self.allocate().is_err()) {
            permit = 0;
        }
        if permit & Reply::MAY_DEFER_WRITES != 0 {
            self.permit_writes(args);
        }
        let fd = descriptors::handed_over(nr, args, reply.result);
        let view = self.view();
        self.with_journal(|journal| {
            (journal.permit, journal.layout_changes) = (permit, 0);
            let (table, Some(view)) = (&mut journal.descriptors, view.filter(|_| permit != 0))
            else {
                journal.descriptors.forget_all();
                journal.direct.forget_all();
                return None;
            };
            let used = DataCall::parse(nr, args).map(|call| call.fd);
            let direct = used.zip(reply.direct.iter().next());
            journal.direct.renew(&view, ticket.sent_ms(), direct);
            table.set_free(reply.free_descriptors);
            let file = reply.file.iter().next()?;
            table.insert(LocalDescriptor::new(fd?, file, view, ticket.expires_ms()));
            Some(())
        });
    }

    #[inline(never)]
    fn allocate(&self) -> Result {
        if self.journal.lock().is_none() {
            let journal = JournalState {
                entries: EntryBuffer::new(MAX_ENTRIES)?,
                descriptors: DescriptorTable::default(),
                direct: DirectTable::default(),
                permit: 0,
                layout_changes: 0,
                kick: None,
            };
            let journal = KBox::new(journal, GFP_KERNEL)?;
            *self.journal.lock() = Some(journal);
        }
        Ok(())
    }
}
