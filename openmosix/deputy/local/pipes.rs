// SPDX-License-Identifier: GPL-2.0-only

//! The home node's part of [local pipes](crate::local::pipes).

use super::{
    FinishedCall,
    HomeSide,
    LocalPermit, //
};
use crate::{
    grants::{
        self,
        pins::PermitHandle,
        pipes::{
            locked,
            LoanTable,
            PipeHolder, //
        },
    },
    local::{
        cached::PlainTransfer,
        pipes::{
            LoanEnd,
            PipeLoan, //
        },
        reach::CallReach, //
    },
    retry,
    sys::pipes::{
        self,
        PipeInfo, //
    },
    syscall::Args,
    wire::pipes::{
        PipeEnd,
        PipeFlag,
        PipeReturn,
        MAX_PIPES,
        MAX_PIPE_LEN, //
    }, //
};
use kernel::prelude::*;

/// An end that the deputy has registered. The loan may have ended since.
#[derive(Clone, Copy)]
pub(super) struct HeldEnd {
    fd: u32,
    loan: u64,
    pipe: PipeInfo,
}

/// The ends of a process.
pub(super) type HeldEnds = [Option<HeldEnd>; MAX_PIPES];

/// The pipes in a reply.
#[derive(Default)]
pub(in crate::deputy) struct ListedPipes {
    pub(in crate::deputy) ends: [Option<PipeEnd>; MAX_PIPES],
    /// The bytes that have been appended to the reply's data.
    pub(in crate::deputy) content_len: usize,
}

impl PipeHolder {
    /// Returns whether nothing is on its way to the guest. Data from a local pipe must not overtake
    /// a signal, or the invalidation of a mapped file.
    fn is_quiet(&self) -> bool {
        !pipes::has_queued_signals(self.permit.deputy())
            && !self.files.is_open()
            && !self.files.has_events()
    }
}

impl HeldEnd {
    /// Registers `fd`.
    fn new(fd: u32, end: LoanEnd<PipeHolder>) -> Option<Self> {
        pipes::describe(fd)?;
        locked(|loans| {
            // Under the lock, so a new user of the pipe either is noticed here or finds the loan.
            let pipe = pipes::describe(fd).filter(|it| it.capacity as usize <= MAX_PIPE_LEN)?;
            let is_valid = |it: &PipeLoan<_>| it.capacity == pipe.capacity || it.is_away();
            if !loans.get(&pipe.key).is_some_and(is_valid) {
                let loan = PipeLoan::new(grants::next_id(), pipe.capacity);
                loans
                    .try_create_and_insert(pipe.key, loan, GFP_KERNEL)
                    .ok()?;
            }
            let loan = loans.get_mut(&pipe.key)?;
            loan.join(pipe.writes, end).then_some(Self {
                fd,
                loan: loan.id,
                pipe,
            })
        })
    }

    fn loan<'a>(&self, loans: &'a mut LoanTable) -> Option<&'a mut PipeLoan<PipeHolder>> {
        loans
            .get_mut(&self.pipe.key)
            .filter(|it| it.id == self.loan)
    }

    fn is_used_by(&self, call: &PlainTransfer) -> bool {
        call.fd == self.fd && call.is_write == self.pipe.writes && call.offset.is_none()
    }

    /// Removes the end. Returns whether the content is away.
    fn leave(&self) -> bool {
        let is_away = locked(|loans| {
            let loan = self.loan(loans)?;
            let is_away = loan.is_away();
            if loan.leave(self.pipe.writes) {
                loans.remove(&self.pipe.key);
            }
            Some(is_away)
        });
        is_away == Some(true)
    }

    /// Marks the end as busy unless the content is away. Returns whether it is.
    fn begin_use(&self) -> bool {
        let is_away = locked(|loans| {
            let loan = self.loan(loans)?;
            loan.end(self.pipe.writes)?.is_busy = !loan.is_away();
            Some(loan.is_away())
        });
        is_away == Some(true)
    }

    /// Returns the entry for a reply. The outer `None` means that the loan has ended. If the guest
    /// wants the content, and the loan has begun or can begin, the content is appended to `data`.
    fn list(&self, loans: &mut LoanTable, data: Option<&mut KVVec<u8>>) -> Option<Option<PipeEnd>> {
        let loan = self.loan(loans)?;
        loan.end(self.pipe.writes)?.is_busy = false;
        let is_quiet = loan
            .end(!self.pipe.writes)
            .is_none_or(|it| it.holder.is_quiet());
        if !is_quiet && loan.is_away() {
            loan.revoke();
        }
        if !is_quiet || !loan.is_listed() {
            return Some(None);
        }
        let capacity = self.pipe.capacity;
        let is_unchanged = |it: PipeInfo| (it.key, it.capacity) == (self.pipe.key, capacity);
        let is_lent = data.is_some_and(|data| {
            (loan.is_away() || pipes::describe(self.fd).is_some_and(is_unchanged) && loan.lend())
                && (pipes::append_content(self.fd, capacity as usize, data).is_some()
                    || !loan.revoke())
        });
        Some(loan.is_listed().then_some(PipeEnd {
            loan: self.loan,
            fd: self.fd,
            flags: PipeFlag::Writes.only_if(self.pipe.writes) | PipeFlag::Lent.only_if(is_lent),
            capacity,
        }))
    }
}

impl LocalPermit {
    /// Prepares the pipes for a call. Returns `false` if the call must not run, because it reads or
    /// writes a pipe that has been lent since the guest's last reply.
    #[inline(never)]
    pub(super) fn admit_to_pipes(&self, nr: u32, args: &Args) -> Result<bool> {
        let (reach, transfer) = (
            CallReach::of_pipes(nr, args),
            PlainTransfer::parse(nr, args),
        );
        for slot in self.pipes.lock().iter_mut() {
            let Some(end) = slot.filter(|it| reach.includes(it.fd)) else {
                continue;
            };
            if transfer.is_some_and(|it| end.is_used_by(&it)) {
                return Ok(!end.begin_use());
            }
            *slot = None;
            // The guest returns a pipe before such a call.
            if end.leave() {
                return Err(EPROTO);
            }
        }
        Ok(true)
    }

    /// Returns the pipes for the reply to `call`, whose data is `data`. Without a `permit`, the
    /// guest has to return them.
    #[inline(never)]
    pub(super) fn list_pipes(
        &self,
        home: &HomeSide<'_>,
        call: &FinishedCall<'_>,
        permit: Option<&PermitHandle>,
        data: &mut KVVec<u8>,
    ) -> ListedPipes {
        let (mut ends, mut listed, len) = (self.pipes.lock(), ListedPipes::default(), data.len());
        let transfer = PlainTransfer::parse(call.header.nr, call.args);
        let is_used = |end: &HeldEnd| transfer.is_some_and(|it| end.is_used_by(&it));
        if let Some(((transfer, _), permit)) =
            call.transfer.filter(|_| call.is_frequent).zip(permit)
        {
            let is_new = !ends.iter().flatten().any(|it| it.fd == transfer.fd);
            if let Some(slot) = ends.iter_mut().find(|it| it.is_none() && is_new) {
                let (permit, files) = (permit.clone(), home.files.clone());
                let (node, is_busy, holder) = (home.node, false, PipeHolder { permit, files });
                *slot = HeldEnd::new(
                    transfer.fd,
                    LoanEnd {
                        node,
                        is_busy,
                        holder,
                    },
                );
            }
        }
        let wants_content =
            (call.header.is_pipe_ready || call.header.is_repeated) && permit.is_some();
        for (slot, listed) in ends.iter_mut().zip(&mut listed.ends) {
            if let Some(end) = *slot {
                let data = (wants_content && is_used(&end)).then_some(&mut *data);
                let entry = locked(|loans| end.list(loans, data));
                slot.take_if(|_| entry.is_none());
                *listed = entry.flatten().filter(|_| permit.is_some());
            }
        }
        listed.content_len = data.len() - len;
        listed
    }

    /// Takes a pipe back, unless its other end has returned it first.
    #[inline(never)]
    pub(in crate::deputy) fn take_pipe(&self, pipe: &PipeReturn<'_>) -> Result {
        let held = (self.pipes.lock().iter().flatten().copied()).find(|it| it.loan == pipe.loan);
        let Some(end) = held else {
            return Ok(());
        };
        retry::during_shortage(|| {
            let refilled = locked(|loans| {
                let is_changed = end.loan(loans)?.is_away() && pipe.has_content != 0;
                let refill = || pipes::refill(end.fd, end.pipe.key, pipe.content);
                let refilled = if is_changed { refill() } else { Ok(()) };
                Some(refilled.map(|()| drop(loans.remove(&end.pipe.key))))
            });
            refilled.unwrap_or(Ok(()))
        })?;
        for slot in self.pipes.lock().iter_mut() {
            slot.take_if(|it| it.loan == pipe.loan);
        }
        self.counts.lock().reset(end.fd);
        Ok(())
    }

    /// Removes all ends. The other end of a pipe that is lent returns it.
    pub(super) fn leave_pipes(&self) {
        for end in self.pipes.lock().iter_mut().filter_map(Option::take) {
            end.leave();
        }
    }
}
