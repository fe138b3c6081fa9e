// SPDX-License-Identifier: GPL-2.0-only

//! Copies of the guest's pages, for system calls that run with the program's own pointers.
//!
//! Home has no pages of a process that is away. Pages that such a call touches are copied from the guest, which
//! keeps its pages. After the call the bytes that it has changed go back, and home forgets the
//! copies. A call that goes through much memory has only the last part of it here.
//!
//! A process with threads returns home for most such calls, but a restarted `poll()` or sleep uses
//! copies while other threads run. The deputies of a process therefore share one list, which each
//! of them returns before and after its call. A call that still needs a page faults it in again.

use super::{
    memory::Answer,
    Deputy, //
};
use crate::{
    error::Growing,
    limits::PEER_TIMEOUT_MS,
    link::{
        stream::Frame,
        Deadline,
        Wait, //
    },
    retry,
    sys::{
        fault::{
            PageFault,
            REFUSED, //
        },
        mm::{
            PageContent,
            PAGE,
            RUN, //
        },
        signal, //
    },
    wire::{
        changes,
        pages::{
            addresses,
            Pages, //
        },
        BULK, //
    }, //
};
use kernel::sync::atomic::{
    Relaxed, //
};
use kernel::{
    alloc::{
        KVVec,
        KVec, //
    },
    prelude::*, //
};

/// The most pages that a call has here at once, if nobody holds them. Calls touch up to 2 MiB of buffers, each of which
/// may lie on a page of its own, before they take locks and copy: half as many pages as this always stay.
const MOST: usize = 4096;

/// A page of bytes.
type Page = [u8; PAGE];

fn page_at(bytes: &[u8], from: usize) -> Result<&Page> {
    let page = bytes.get(from..).and_then(|rest| rest.first_chunk());
    page.ok_or(EINVAL)
}

/// The content of pages when they came.
enum Was {
    /// The guest's own content.
    Own(Frame),
    /// That of a file, to which the process has not written.
    File(KVVec<u8>),
    /// The process has not touched them.
    Zeros,
}

/// Pages that lie one after the other.
struct Loan {
    start: u64,
    count: usize,
    was: Was,
}

impl Loan {
    fn has(&self, addr: u64) -> bool {
        addr.wrapping_sub(self.start) < (self.count * PAGE) as u64
    }

    /// The address of each.
    fn addresses(&self) -> impl Iterator<Item = u64> {
        addresses(self.start, self.count)
    }

    /// Appends what has changed of a page that is now `new`.
    fn compare(&self, addr: u64, new: &Page, to: &mut KVVec<u8>) -> Result {
        let from = addr.wrapping_sub(self.start) as usize;
        let same = match &self.was {
            Was::Own(frame) => {
                let pages: Pages<'_> = frame.read()?;
                let old = page_at(pages.content(), from)?;
                return Ok(changes::compare(addr, old, new, &mut Growing(to))?);
            }
            Was::File(bytes) => page_at(bytes, from)? == new,
            Was::Zeros => new.iter().all(|byte| *byte == 0),
        };
        // The guest has no such page: it gets all of it.
        if !same {
            changes::put(addr, new, &mut Growing(to))?;
        }
        Ok(())
    }
}

/// The copies of the guest's memory that a call uses.
pub(super) struct Loans {
    /// The oldest first.
    list: KVec<Loan>,
    /// How many pages they are.
    pages: usize,
    /// Where the last one ends, and how many pages it had.
    end: u64,
    run: usize,
    /// A page that cannot be had.
    missing: Option<u64>,
}

impl Loans {
    /// None.
    pub(super) const fn new() -> Self {
        Self {
            list: KVec::new(),
            pages: 0,
            end: 0,
            run: 1,
            missing: None,
        }
    }

    /// How many pages to ask for, of `room` that the mapping has: four times as many as before each time that the call
    /// goes on where the last ones ended, and none that are here already.
    fn wanted_at(&self, addr: u64, room: usize) -> usize {
        if addr != self.end {
            return 1;
        }
        let behind = self.list.iter().filter_map(|loan| {
            let bytes = loan.start.checked_sub(addr)?;
            Some(bytes as usize / PAGE)
        });
        let free = behind.min().unwrap_or(RUN);
        (self.run * 4).min(RUN).min(room).min(free).max(1)
    }
}

impl Deputy {
    /// A page that is missing, touched by this deputy itself.
    pub(crate) fn fault(&self, fault: PageFault) -> kernel::bindings::vm_fault_t {
        let addr = fault.addr() & !(PAGE as u64 - 1);
        if fault.is_common() || self.is_here(addr) {
            return 0;
        }
        if fault.is_retry() && self.pages.loans.lock().missing == Some(addr) {
            return REFUSED;
        }
        let Some(retry) = fault.unlock() else {
            return REFUSED;
        };
        self.bring(addr);
        retry.result()
    }

    /// Brings in the pages of a range that a system call of the deputy needs. Called without locks.
    pub(crate) fn borrow_range(&self, addr: u64, len: u64) {
        let start = addr & !(PAGE as u64 - 1);
        let count = (addr - start).saturating_add(len).div_ceil(PAGE as u64) as usize;
        for page in addresses(start, count) {
            // The call itself finds out that something is not mapped.
            if self.mm().own_room(page) > 0 && !self.is_here(page) {
                self.bring(page);
            }
        }
    }

    /// Can a missing page be served natively?
    fn is_here(&self, addr: u64) -> bool {
        let window = self.window_start.load(Relaxed);
        addr.wrapping_sub(window) < self.window_len.load(Relaxed)
            || self
                .pages
                .loans
                .lock()
                .list
                .iter()
                .any(|loan| loan.has(addr))
    }

    /// Brings in a page that a system call needs. Called without locks.
    #[inline(never)]
    fn bring(&self, addr: u64) {
        match self.borrow(addr) {
            Ok(()) => {}
            // The call fails, as it would at home.
            Err(error) if error == EFAULT => self.pages.loans.lock().missing = Some(addr),
            // The guest does not answer any more: this process alone has failed.
            Err(_) => signal::kill_self(),
        }
    }

    /// Borrows a page, and those behind it when the call goes through memory in order.
    fn borrow(&self, addr: u64) -> Result {
        let _copying = self.pages.copying.enter(Wait::Killable, Deadline::NEVER)?;
        if self.is_here(addr) {
            // Another deputy was first.
            return Ok(());
        }
        self.return_passed()?;
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        retry::on_enomem(deadline, || {
            Ok(self.pages.loans.lock().list.reserve(1, GFP_KERNEL)?)
        })?;
        let room = self.mm().own_room(addr) / PAGE;
        let wanted = self.pages.loans.lock().wanted_at(addr, room);
        let loan = match self.pages.copy(deadline, addr, wanted)? {
            Answer::Content(frame) => self.put_own(deadline, addr, frame)?,
            Answer::Nothing(count) => self.put_fresh(deadline, addr, count.min(wanted))?,
        };
        let mut loans = self.pages.loans.lock();
        loans.missing = None;
        loans.run = loan.count;
        loans.pages += loan.count;
        loans.end = addr + (loan.count * PAGE) as u64;
        loans.list.push_within_capacity(loan).map_err(|_| ENOMEM)
    }

    /// Puts copies of the guest's pages in place.
    fn put_own(&self, deadline: Deadline, addr: u64, frame: Frame) -> Result<Loan> {
        let pages: Pages<'_> = frame.read()?;
        let count = pages.count();
        for ((at, data), expected) in pages.iter().zip(addresses(addr, count)) {
            if at != expected {
                return Err(EPROTO);
            }
            retry::on_enomem(deadline, || self.mm().put(at, data))?;
        }
        Ok(Loan {
            start: addr,
            count,
            was: Was::Own(frame),
        })
    }

    /// Puts pages in place to which the process has not written.
    fn put_fresh(&self, deadline: Deadline, addr: u64, count: usize) -> Result<Loan> {
        let mut file = KVVec::new();
        let mut page = retry::on_enomem(deadline, || {
            file.reserve(count * PAGE, GFP_KERNEL)?;
            Ok(KVVec::from_elem(0u8, PAGE, GFP_KERNEL)?)
        })?;
        let room: &mut Page = page.first_chunk_mut().ok_or(EINVAL)?;
        let mut put = 0;
        for at in addresses(addr, count) {
            match retry::on_enomem(deadline, || self.mm().fresh(at, room))? {
                PageContent::Copied => file.extend_from_slice(room, GFP_KERNEL)?,
                PageContent::None => {}
                PageContent::Unmapped if put == 0 => return Err(EFAULT),
                PageContent::Unmapped => break,
            }
            retry::on_enomem(deadline, || self.mm().put(at, room))?;
            put += 1;
        }
        let was = if file.is_empty() {
            Was::Zeros
        } else {
            Was::File(file)
        };
        Ok(Loan {
            start: addr,
            count: put,
            was,
        })
    }

    /// Gives back what a call has gone past. Pages into which a disk still reads have to stay.
    fn return_passed(&self) -> Result {
        let mut list = {
            let mut loans = self.pages.loans.lock();
            if loans.pages < MOST {
                return Ok(());
            }
            core::mem::take(&mut loans.list)
        };
        let mut passed = 0;
        for loan in &mut list {
            passed += loan.count;
            if passed > MOST / 2 {
                break;
            }
            if !loan.addresses().any(|addr| self.mm().is_held(addr)) {
                self.settle(core::slice::from_ref(loan))?;
                loan.count = 0;
            }
        }
        list.retain(|loan| loan.count > 0);
        let mut loans = self.pages.loans.lock();
        loans.pages = list.iter().map(|loan| loan.count).sum();
        loans.list = list;
        Ok(())
    }

    /// Sends the guest the bytes that calls have changed, and removes all copies.
    #[inline(never)]
    pub(super) fn return_loans(&self) -> Result {
        let _copying = self.pages.copying.enter(Wait::Killable, Deadline::NEVER)?;
        let loans = core::mem::replace(&mut *self.pages.loans.lock(), Loans::new());
        if loans.list.is_empty() {
            return Ok(());
        }
        self.settle(&loans.list)
    }

    /// Removes these copies, and sends the guest their changes.
    fn settle(&self, loans: &[Loan]) -> Result {
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        let mut page = retry::on_enomem(deadline, || Ok(KVVec::from_elem(0u8, PAGE, GFP_KERNEL)?))?;
        let room: &mut Page = page.first_chunk_mut().ok_or(EINVAL)?;
        let mut changed = KVVec::new();
        for loan in loans {
            for addr in loan.addresses() {
                if retry::on_enomem(deadline, || self.mm().take(addr, room))? == PageContent::Copied
                {
                    let len = changed.len();
                    retry::on_enomem(deadline, || {
                        changed.truncate(len);
                        loan.compare(addr, room, &mut changed)
                    })?;
                }
                if changed.len() > BULK - changes::MOST {
                    self.pages.change(&changed)?;
                    changed.clear();
                }
            }
        }
        self.pages.change(&changed)
    }
}
