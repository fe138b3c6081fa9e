// SPDX-License-Identifier: GPL-2.0-only

//! Writeback of delegated mappings, and the exit protocol.
//!
//! ```text
//! last deputy of the process                  guest's node
//!   Terminate                  ───────▶       kills all threads, keeps the address space
//!                              ◀───────       Done: robust futexes are released
//!   FetchShared…               ───────▶
//!   stores the changed pages   ◀───────       Pages…, Done
//!   ends the page stream       ───────▶       frees the address space
//!   exits, and the parent is notified
//! ```
//!
//! Each request has its own timeout, so no deadline cuts a transfer that makes progress.

use super::Deputy;
use crate::{
    fault_inject::{
        self,
        Point, //
    },
    limits::PEER_TIMEOUT_MS,
    link::{
        Deadline,
        Wait, //
    },
    process::{
        group::family::Family,
        log,
        subscription,
        Process, //
    },
    retry,
    sys::{
        family::{
            self,
            Extent, //
        },
        machine::now_ms,
        mm::PAGE,
        signal, //
    },
    syscall::{
        self,
        Args,
        CallOp,
        Special,
        SyncScope, //
    },
    wire::pages::Pages, //
};
use core::ops::Range;
use kernel::{
    bindings,
    prelude::*,
    sync::atomic::{
        Atomic,
        Relaxed, //
    },
    task::Task, //
};

/// The whole address space.
const EVERYTHING: Range<u64> = 0..u64::MAX;

/// Milliseconds for which a full file system may keep a process from returning.
const FULL_MS: u64 = 30_000;

/// Milliseconds after a failed return from which the next attempt begins a new series.
const SERIES_GAP_MS: u64 = 10_000;

/// The latest series of failed returns. The times are milliseconds since boot, or 0.
pub(super) struct FailedReturns {
    last_ms: Atomic<u64>,
    /// The first failure of the series on a full file system.
    full_since_ms: Atomic<u64>,
}

impl FailedReturns {
    pub(super) fn new() -> Self {
        Self {
            last_ms: Atomic::new(0),
            full_since_ms: Atomic::new(0),
        }
    }

    /// Returns whether a further failure would continue the series.
    pub(super) fn are_recent(&self) -> bool {
        let last_ms = self.last_ms.load(Relaxed);
        last_ms != 0 && now_ms().saturating_sub(last_ms) < SERIES_GAP_MS
    }
}

impl Deputy {
    /// Runs the exit protocol for a process that exits or has executed another program.
    ///
    /// # Errors
    ///
    /// Stores to a mapped file have not reached home.
    pub(crate) fn terminate(&self, process: &Process) -> Result {
        let family = process.family();
        let has_data = self.dirty_ranges(EVERYTHING).next().is_some();
        if !has_data && family.as_ref().and_then(|it| it.members().nth(1)).is_none() {
            // No other process can observe the guest.
            return Ok(());
        }
        let terminated = self.pages.terminate();
        // Decide again: a member that was to return the pages may have exited meanwhile.
        self.dirty_ranges(EVERYTHING)
            .map(|(range, extent)| {
                terminated.and_then(|()| self.write_back(family.as_deref(), range, extent))
            })
            // One full file system must not cost the other files.
            .reduce(Result::and)
            .unwrap_or(Ok(()))
    }

    /// Runs the exit protocol in the last thread. If data is lost, the parent sees a death by
    /// signal: `SIGBUS` for a full file system, as a store at home would have raised.
    pub(crate) fn exit(&self, process: &Process) {
        signal::consume_kill();
        let Err(error) = self.terminate(process) else {
            return;
        };
        pr_warn!(
            "process {}: lost writes to a mapped file on node {}: {:?}\n",
            process.leader().tgid(),
            self.node,
            error
        );
        if error == ENOSPC {
            return signal::fail_exit(bindings::SIGBUS);
        }
        subscription::report_loss();
        signal::fail_exit(bindings::SIGKILL);
    }

    /// Writes back the pages that a system call is about to synchronize, if it is such a call.
    #[inline(never)]
    pub(super) fn sync_for(&self, process: &Process, nr: u32, args: &Args) -> Result {
        let [first, len, flags, ..] = *args;
        let operation = syscall::operation(nr);
        let is_msync = syscall::special(nr) == Some(Special::Msync);
        let range = match operation {
            _ if is_msync && flags & u64::from(bindings::MS_SYNC) != 0 => {
                let end = first
                    .saturating_add(len)
                    .checked_next_multiple_of(PAGE as u64);
                first - first % PAGE as u64..end.unwrap_or(u64::MAX)
            }
            CallOp::Sync(SyncScope::File) if family::object_user(first as u32) == 0 => {
                return Ok(())
            }
            CallOp::Sync(_) | CallOp::SetTimes => EVERYTHING,
            _ => return Ok(()),
        };
        let family = process.family();
        let written = self
            .dirty_ranges(range)
            .map(|(range, _)| self.write_back(family.as_deref(), range, Extent::All))
            .reduce(Result::and);
        // `sync()` cannot fail, and the calls that set times do not report failed stores.
        written
            .filter(|_| {
                !matches!(
                    operation,
                    CallOp::Sync(SyncScope::Everything) | CallOp::SetTimes
                )
            })
            .unwrap_or(Ok(()))
    }

    /// Writes back the pages that a member of a quiesced family has touched. Its exit on the next
    /// node would not, because that node does not know them.
    pub(super) fn write_back_touched(&self, family: &Family) -> Result {
        self.dirty_ranges(EVERYTHING)
            .try_for_each(|(range, _)| self.write_back(Some(family), range, Extent::Touched))
    }

    /// Notes that the guest has stopped. A return that begins after a pause begins a new series.
    pub(crate) fn note_stop(&self) {
        let failed = &self.pages.failed_returns;
        if !failed.are_recent() {
            failed.full_since_ms.store(0, Relaxed);
        }
    }

    /// Notes that a return has failed, for any reason.
    pub(crate) fn note_failed_return(&self) {
        self.pages.failed_returns.last_ms.store(now_ms(), Relaxed);
    }

    /// Notes that a return has failed for lack of space in a mapped file of `task`'s process. At
    /// home the store would have ended that process, so it may not block the file for ever.
    pub(super) fn note_full(&self, task: &Task) {
        self.note_failed_return();
        let (failed, now_ms) = (&self.pages.failed_returns, now_ms());
        let first = failed.full_since_ms.cmpxchg(0, now_ms, Relaxed);
        if first.is_err_and(|since_ms| now_ms.saturating_sub(since_ms) >= FULL_MS) {
            log::kill(task, fmt!("the file system of a mapped file is full"));
        }
    }

    /// Returns the parts of `range` in which the guest may hold data that outlives the process.
    fn dirty_ranges(&self, range: Range<u64>) -> impl Iterator<Item = (Range<u64>, Extent)> + '_ {
        let mm = self.mm();
        let has_any = mm.range_has(range.start, range.end - range.start, family::DELEGATED);
        let first = has_any.then(|| mm.next_vma(range.start)).flatten();
        core::iter::successors(first, |vma| mm.next_vma(vma.end as u64))
            .map(move |vma| range.start.max(vma.start as u64)..range.end.min(vma.end as u64))
            .take_while(|part| !part.is_empty())
            .filter_map(|part| mm.writeback_at(part.start).map(|extent| (part, extent)))
    }

    /// Updates home's copy of a part of one shared mapping.
    pub(super) fn write_back(
        &self,
        family: Option<&Family>,
        range: Range<u64>,
        extent: Extent,
    ) -> Result {
        self.write_back_within(family, range, extent, &mut |_| true)
    }

    /// Like [`Self::write_back`], but fails with `ENOMEM` unless `admit` accepts the bytes of each
    /// run of pages.
    pub(super) fn write_back_within(
        &self,
        family: Option<&Family>,
        mut range: Range<u64>,
        extent: Extent,
        admit: &mut dyn FnMut(u64) -> bool,
    ) -> Result {
        let mut result = Ok(());
        while !range.is_empty() {
            fault_inject::hit(Point::Writeback)?;
            let _members = family
                .map(|family| family.writeback.enter(Wait::Killable, Deadline::NEVER))
                .transpose()?;
            let _threads = self.pages.copying.enter(Wait::Killable, Deadline::NEVER)?;
            let Some(frame) = self.pages.fetch_shared(&range, extent)? else {
                break;
            };
            let pages: Pages<'_> = frame.read()?;
            if !admit(pages.content().len() as u64) {
                return Err(ENOMEM);
            }
            for (addr, data) in pages.iter() {
                if !range.contains(&addr) {
                    return Err(EPROTO);
                }
                match retry::on_enomem(Deadline::ms(PEER_TIMEOUT_MS), || self.mm().put(addr, data))
                {
                    // Later pages may have their blocks already.
                    Err(error) if error == ENOSPC => result = Err(error),
                    stored => stored?,
                }
                range.start = addr + PAGE as u64;
            }
        }
        result
    }
}
