// SPDX-License-Identifier: GPL-2.0-only

//! The journal: the changes that the guest has made without a round trip, until home has them.
//!
//! The next forwarded call carries the journal, so home is never behind anything that the program
//! has told another process. If there is no such call, a timer sends the journal. A pause and a
//! migration send it too, and end the permission to keep one until the next reply.

use super::LocalCalls;
use crate::{
    cluster::caching::{
        self,
        CacheMode, //
    },
    local::{
        table::{
            DescriptorTable,
            ReleaseScope,
            MAX_CHANGES, //
        },
        Permit, //
    },
    sys::{
        lazy_vec::LazyVec,
        signal,
        task::{
            self,
            KickTime, //
        },
    },
    syscall::Args,
    wire::{
        codec::Field,
        journal::{
            Deferred,
            Journal,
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
    alloc::KVVec,
    bindings,
    prelude::*,
    time::Delta, //
};

const ENTRY_LEN: usize = <Deferred as Field<'_>>::MIN;

/// The milliseconds for which home may lack an entry. Until then, the entry is missing only in
/// `/proc/PID`, in fsnotify events and in file locks.
pub(super) const DELAY_MS: u32 = 250;

/// The most layout changes between two replies. Each adds up to two mappings at home, where the
/// permit has checked that there is room for them.
const MAX_LAYOUT_CHANGES: u32 = 1024;

const SIG_DFL: u64 = 0;
const SIG_IGN: u64 = 1;
const IGNORED_BY_DEFAULT: [u32; 4] = [
    bindings::SIGCHLD,
    bindings::SIGCONT,
    bindings::SIGURG,
    bindings::SIGWINCH,
];

/// Returns whether `entry` has no effect until the current task changes its signal mask.
fn is_dormant(entry: &Deferred) -> bool {
    let &Deferred::Action { signal, action } = entry else {
        return false;
    };
    // An action that ignores a signal also discards it while it is blocked.
    let discards = match action.handler {
        SIG_DFL => IGNORED_BY_DEFAULT.contains(&signal),
        handler => handler == SIG_IGN,
    };
    let bit = 1u64.checked_shl(signal.wrapping_sub(1));
    !discards && bit.is_some_and(|bit| signal::blocked() & bit != 0)
}

/// Encoded entries, in a buffer that does not grow.
#[derive(Default)]
pub(super) struct EntryBuffer(LazyVec<u8>);

impl EntryBuffer {
    fn new(entries: usize) -> Result<Self> {
        let bytes = KVVec::with_capacity(entries * ENTRY_LEN, GFP_KERNEL)?;
        Ok(Self(bytes.into()))
    }

    fn push(&mut self, entry: Deferred) -> Result {
        Ok(entry.put(self)?)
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

/// The journal of a thread that has kept one at least once.
pub(super) struct JournalState {
    entries: EntryBuffer,
    table: DescriptorTable,
    permit: Permit,
    layout_changes: u32,
    /// The time of the pending kick.
    kick: Option<KickTime>,
}

impl JournalState {
    /// Takes the permit of a reply. Returns the table, which takes its descriptors.
    pub(super) fn renew(&mut self, permit: Permit) -> &mut DescriptorTable {
        (self.permit, self.layout_changes) = (permit, 0);
        &mut self.table
    }

    /// Appends an entry, and returns whether the journal is full. Returns `None` if the entry has to
    /// be sent at once. An entry that `is_exempt` needs no permit.
    fn push(&mut self, entry: Deferred, is_exempt: bool) -> Option<bool> {
        self.table.note(&entry);
        (self.permit.journal || is_exempt).then(|| self.entries.push(entry).ok())??;
        if entry.changes_layout() {
            self.layout_changes += 1;
            self.permit.layout &= self.layout_changes < MAX_LAYOUT_CHANGES;
        }
        Some(self.entries.0.len() >= (MAX_ENTRIES - MAX_CHANGES) * ENTRY_LEN)
    }

    fn take_entries(&mut self, release: ReleaseScope<'_>) -> EntryBuffer {
        self.table.flush(release, |change| {
            // The buffer always has room for these.
            let _ = self.entries.push(change);
        });
        if matches!(release, ReleaseScope::Everything) {
            self.permit = Permit::default();
        }
        take(&mut self.entries)
    }
}

impl LocalCalls {
    fn with_journal<R>(&self, work: impl FnOnce(&mut JournalState) -> Option<R>) -> Option<R> {
        work(self.state.lock().journal.as_deref_mut()?)
    }

    #[inline(never)]
    pub(super) fn allocate_journal(&self) -> Result {
        if self.state.lock().journal.is_none() {
            let journal = JournalState {
                entries: EntryBuffer::new(MAX_ENTRIES)?,
                table: DescriptorTable::default(),
                permit: Permit::default(),
                layout_changes: 0,
                kick: None,
            };
            let journal = KBox::new(journal, GFP_KERNEL)?;
            self.state.lock().journal = Some(journal);
        }
        Ok(())
    }

    /// Returns the permit of the latest reply, unless a pause has followed that reply.
    pub(in crate::guest) fn permit(&self) -> Permit {
        let permit = self.with_journal(|journal| Some(journal.permit));
        let is_on = caching::mode() != CacheMode::Off;
        permit.filter(|_| is_on).unwrap_or_default()
    }

    /// Runs `work` on the descriptor table, which is empty without a permit.
    pub(super) fn with_table<R>(
        &self,
        work: impl FnOnce(&mut DescriptorTable) -> Option<R>,
    ) -> Option<R> {
        self.with_journal(|journal| work(&mut journal.table))
    }

    /// Changes the descriptor table, and makes sure that a timer tells home.
    pub(super) fn change_table(&self, change: impl FnOnce(&mut DescriptorTable)) {
        self.with_table(|table| {
            change(table);
            Some(())
        });
        self.schedule_flush();
    }

    /// Makes sure that a timer sends the journal and the changes of the descriptor table.
    pub(super) fn schedule_flush(&self) {
        self.with_journal(|journal| {
            journal
                .kick
                .get_or_insert_with(|| task::kick_later(Delta::from_millis(DELAY_MS.into())));
            Some(())
        });
    }

    /// Appends an entry to the journal, or sends it now if the thread keeps none.
    pub(in crate::guest) fn record(&self, entry: Deferred) -> Result {
        self.enter(entry, false)
    }

    fn enter(&self, entry: Deferred, is_exempt: bool) -> Result {
        match self.with_journal(|journal| journal.push(entry, is_exempt)) {
            Some(false) => self.schedule_flush(),
            Some(true) => self.flush()?,
            None => {
                // The entry must not overtake the exempt ones.
                if self
                    .with_journal(|it| it.entries.0.first().copied())
                    .is_some()
                {
                    self.flush()?;
                }
                let mut bytes = [0; ENTRY_LEN];
                entry.put(&mut bytes.as_mut_slice())?;
                self.send_entries(&bytes)?;
            }
        }
        Ok(())
    }

    /// Records a `set_robust_list()` if the thread keeps a journal, and returns whether it does.
    pub(in crate::guest) fn try_robust_list(&self, args: &Args) -> Result<bool> {
        let ([head, len, ..], has_journal) = (*args, self.permit().journal);
        if has_journal {
            self.record(Deferred::RobustList { head, len })?;
        }
        Ok(has_journal)
    }

    /// Sends a change of the signal mask or of an action at once: the sender of a signal may have
    /// only waited a moment for it.
    ///
    /// A `vfork()` child may reset all actions while it blocks all signals. Those entries that
    /// have no effect yet wait for the next message.
    pub(in crate::guest) fn send_signal_state(&self, entry: Deferred) -> Result {
        // A program may look at a file to learn of a signal that it has missed. That look must not
        // precede the entry at home.
        self.drop_view();
        if self.is_vfork_child && is_dormant(&entry) && self.allocate_journal().is_ok() {
            return self.enter(entry, true);
        }
        self.record(entry)?;
        self.flush()
    }

    fn send_entries(&self, bytes: &[u8]) -> Result {
        let entries = List::new(bytes)?;
        self.rpc.stream().send(0, &Journal { entries })
    }

    /// Sends the deferred writes, and takes all entries out. The caller sends these, and then calls
    /// [`Self::reuse`].
    pub(super) fn take_entries(&self, release: ReleaseScope<'_>) -> Result<EntryBuffer> {
        self.send_writes()?;
        let entries = self.with_journal(|journal| Some(journal.take_entries(release)));
        Ok(entries.unwrap_or_default())
    }

    /// Reuses a buffer whose entries have been sent.
    pub(super) fn reuse(&self, mut buffer: EntryBuffer) {
        buffer.0.clear();
        self.with_journal(|journal| Some(replace(&mut journal.entries, buffer)));
    }

    fn send_journal(&self, release: ReleaseScope<'_>) -> Result {
        let buffer = self.take_entries(release)?;
        self.return_pipes(release.pipes())?;
        if !buffer.bytes().is_empty() {
            self.send_entries(buffer.bytes())?;
        }
        self.reuse(buffer);
        Ok(())
    }

    /// Brings home up to date.
    pub(in crate::guest) fn flush(&self) -> Result {
        self.send_journal(ReleaseScope::Nothing)
    }

    /// Brings home up to date if the timer has expired.
    pub(in crate::guest) fn flush_if_due(&self) -> Result {
        match self.with_journal(|journal| journal.kick.take_if(|at| !at.is_ahead())) {
            Some(_) => self.flush(),
            None => Ok(()),
        }
    }

    /// Brings home up to date, and returns the permit. Precedes `Paused`.
    pub(in crate::guest) fn end_permit(&self) -> Result {
        self.send_journal(ReleaseScope::Everything)
    }

    /// Like [`Self::end_permit`], before `Quiesced`. If the thread stays, it needs a new view,
    /// because a checkpoint changes the view.
    pub(in crate::guest) fn end(&self) -> Result {
        self.drop_view();
        self.end_permit()
    }
}
