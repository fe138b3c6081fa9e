// SPDX-License-Identifier: GPL-2.0-only

//! The sending end of [lanes](crate::wire::bypass): memory that another node may read.
//!
//! Each lane has a worker, which takes the next part of the memory whenever it has sent one.
//!
//! Locks: `mmap_lock` nests inside `LentMemory::cursor`, and `LOANS` inside both.

use super::memory::MemoryPart;
use crate::{
    limits,
    link::{
        stream::{
            Frame,
            Stream, //
        },
        Deadline,
        Wait, //
    },
    sys::mm::{
        AddressSpace,
        PageScope,
        WeakAddressSpace, //
    },
    wire::{
        bypass::{
            LaneEnd,
            Lend,
            Redeem,
            MAX_LANES, //
        },
        pages::Done, //
    },
};
use kernel::{
    error::to_result,
    new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
};

type Loans = KVec<Arc<LentMemory>>;

static LOANS: SetOnce<Pin<KBox<Mutex<Loans>>>> = SetOnce::new();

#[pin_data]
struct LentMemory {
    terms: Lend,
    mm: WeakAddressSpace,
    /// The number of lanes that have been opened.
    lanes: Atomic<u32>,
    is_revoked: Atomic<bool>,
    /// The address of the worker that holds `cursor`, or 0.
    reader: Atomic<usize>,
    /// The error number with which the memory could not be read, or 0.
    errno: Atomic<i32>,
    /// The address of the next part, and the number of parts before it.
    #[pin]
    cursor: Mutex<(u64, u64)>,
}

/// The permission for another node to read the memory of a quiesced process, until this is dropped.
pub(crate) struct Loan(Arc<LentMemory>);

/// Initializes this module.
pub(crate) fn start() -> Result {
    let loans = new_mutex!(KVec::new(), "image::loan::LOANS");
    LOANS.populate(KBox::pin_init(loans, GFP_KERNEL)?);
    Ok(())
}

impl Loan {
    /// Lends the pages of `mm`, except for those of a family.
    pub(crate) fn new(mm: &AddressSpace, terms: Lend) -> Result<Self> {
        let lent = Arc::pin_init(
            pin_init!(LentMemory {
                terms,
                mm: mm.weak(),
                lanes: Atomic::new(0),
                is_revoked: Atomic::new(false),
                reader: Atomic::new(0),
                errno: Atomic::new(0),
                cursor <- new_mutex!((0, 0), "LentMemory::cursor"),
            }),
            GFP_KERNEL,
        )?;
        let loans = LOANS.as_ref().ok_or(ENODEV)?;
        loans.lock().push(lent.clone(), GFP_KERNEL)?;
        Ok(Self(lent))
    }

    /// Fails if the memory could not be read. The receiver sees only the end of a lane.
    pub(crate) fn check(&self) -> Result {
        to_result(self.0.errno.load(Relaxed))
    }
}

fn current_task() -> usize {
    current!().as_ptr() as usize
}

/// Returns whether the current task is a worker that reads the lent address space `mm`. Its page
/// faults count as those of the owner.
pub(crate) fn is_reader(mm: usize) -> bool {
    let is_it =
        |it: &Arc<LentMemory>| it.mm.id() == mm && it.reader.load(Relaxed) == current_task();
    let loans = LOANS.as_ref();
    loans.is_some_and(|loans| loans.lock().iter().any(is_it))
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.0.is_revoked.store(true, Relaxed);
        if let Some(loans) = LOANS.as_ref() {
            loans.lock().retain(|it| !Arc::ptr_eq(it, &self.0));
        }
    }
}

impl LentMemory {
    /// Takes the next part, and returns it with the number of parts so far.
    fn next_part(&self) -> Result<(Option<MemoryPart>, u64)> {
        let mm = self.mm.get().ok_or(ESRCH)?;
        let mut cursor = self.cursor.lock();
        self.reader.store(current_task(), Relaxed);
        let part = MemoryPart::next(&mm, PageScope::Own, &mut cursor.0);
        self.reader.store(0, Relaxed);
        let part = part?;
        cursor.1 += u64::from(part.is_some());
        Ok((part, cursor.1))
    }

    /// Sends parts until none is left.
    fn send(&self, lane: &Stream) -> Result {
        let _together = lane.connection().together();
        while !self.is_revoked.load(Relaxed) {
            let next = self.next_part();
            let (part, frames) = next.inspect_err(|it| self.errno.store(it.to_errno(), Relaxed))?;
            match part {
                Some(part) => part.send(lane)?,
                None => return lane.send(0, &LaneEnd { frames }),
            };
        }
        Err(ECANCELED)
    }
}

/// Serves a lane that a peer has opened with the frame `first`. A failure just closes the lane.
pub(crate) fn serve_lane(lane: &Stream, first: &Frame) -> Result {
    let Redeem { ticket } = first.read()?;
    let target = lane.connection().peer().get();
    let loans = LOANS.as_ref().ok_or(ENODEV)?.lock();
    let lent = loans.iter().find(|it| it.terms == Lend { ticket, target });
    let lent = lent.cloned().ok_or(ENOENT)?;
    drop(loans);
    if lent.lanes.fetch_add(1, Relaxed) >= MAX_LANES.into() {
        return Err(EPROTO);
    }
    lane.send(first.seq(), &Done { len: 0 })?;
    lent.send(lane)?;
    drop(lent);
    // The receiver closes the lane. Doing so here could drop frames that are still queued.
    let deadline = Deadline::ms(limits::IMAGE_STALLS_MS);
    lane.recv(Wait::Killable, deadline).map(drop)
}
