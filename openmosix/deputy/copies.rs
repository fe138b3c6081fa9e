// SPDX-License-Identifier: GPL-2.0-only

//! Copies of the guest's pages, for system calls that run with the program's own pointers.
//!
//! Home has no pages of a process that is away. The pages that such a call touches are copied from
//! the guest, which keeps the originals. After the call, home sends back the changed bytes and
//! drops the copies. A call that traverses much memory keeps only its most recent pages.
//!
//! Other threads may run meanwhile, which needs [further care](shared). The deputies of a process
//! share one list, which each of them flushes before and after a call that uses copies. A call that
//! still needs a page faults it in again.

mod outbox;
mod shared;

use super::{
    memory::FetchReply,
    Deputy, //
};
use crate::{
    limits::PEER_TIMEOUT_MS,
    link::{
        stream::Frame,
        Deadline,
        Wait, //
    },
    process::Process,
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
        }, //
    },
    wire::pages::{
        addresses,
        Pages,
        PokeKind, //
    },
};
use kernel::{
    alloc::{
        KVVec,
        KVec, //
    },
    prelude::*, //
};
use outbox::ChangeOutbox;
use shared::SharedCalls;

/// The maximum number of copied pages, not counting pinned ones. A flush keeps half of them,
/// because a call may prefault 2 MiB of buffers, each on its own page, before it takes locks and
/// copies.
const MAX_PAGES: usize = 4096;

/// The contents of a page.
type Page = [u8; PAGE];

static ZEROS: Page = [0; PAGE];

fn page_at(bytes: &[u8], from: usize) -> Result<&Page> {
    let page = bytes.get(from..).and_then(|rest| rest.first_chunk());
    page.ok_or(EINVAL)
}

/// The contents of pages at the time of the copy.
enum Original {
    /// Private pages of the guest.
    Own(Frame),
    /// File pages to which the process has not written.
    File(KVVec<u8>),
    /// One such page to which the call writes. It becomes private even if no byte changes.
    WrittenFile(KVVec<u8>),
    /// Anonymous pages that the process has not touched.
    Zeros,
}

/// A run of contiguous copied pages.
struct CopiedRun {
    start: u64,
    count: usize,
    original: Original,
}

impl CopiedRun {
    fn has(&self, addr: u64) -> bool {
        addr.wrapping_sub(self.start) < (self.count * PAGE) as u64
    }

    /// Returns the address of each page.
    fn addresses(&self) -> impl Iterator<Item = u64> {
        addresses(self.start, self.count)
    }

    /// Returns the content of the page at `addr` at the time of the copy.
    fn original_at(&self, addr: u64) -> Result<&Page> {
        let from = addr.wrapping_sub(self.start) as usize;
        match &self.original {
            Original::Own(frame) => page_at(frame.read::<Pages<'_>>()?.content(), from),
            Original::File(bytes) | Original::WrittenFile(bytes) => page_at(bytes, from),
            Original::Zeros => Ok(&ZEROS),
        }
    }
}

/// The copies of the guest's memory that a call uses.
#[derive(Default)]
pub(super) struct PageCopies {
    /// The runs, oldest first.
    list: KVec<CopiedRun>,
    /// The number of pages in `list`.
    pages: usize,
    /// The end address and the page count of the latest run.
    end: u64,
    run: usize,
    /// A page that could not be fetched.
    missing: Option<u64>,
    calls: SharedCalls,
}

impl PageCopies {
    /// Returns how many pages to fetch at `addr`, where the mapping has `room` pages left. The
    /// count quadruples with each sequential fault; beside other threads, it covers the rest of the
    /// call's buffer. It stops short of pages that are already present.
    fn wanted_at(&self, addr: u64, room: usize) -> usize {
        let wanted = match self.calls.is_shared {
            true => self.calls.readahead_at(addr),
            false if addr == self.end => self.run * 4,
            false => return 1,
        };
        let following = self.list.iter().filter_map(|run| {
            let bytes = run.start.checked_sub(addr)?;
            Some(bytes as usize / PAGE)
        });
        let free = following.min().unwrap_or(RUN);
        wanted.min(RUN).min(room).min(free).max(1)
    }
}

impl Deputy {
    /// Handles a fault of this deputy on a missing page.
    pub(crate) fn fault(&self, fault: PageFault) -> kernel::bindings::vm_fault_t {
        let addr = fault.addr() & !(PAGE as u64 - 1);
        if fault.is_common() || self.is_present(addr) {
            return 0;
        }
        if fault.is_retry() && self.pages.copies.lock().missing == Some(addr) {
            return REFUSED;
        }
        let is_write = fault.user_fault().is_write;
        let Some(retry) = fault.unlock() else {
            return REFUSED;
        };
        self.note_copy_use();
        self.fault_in(addr, is_write);
        retry.result()
    }

    /// Fetches the pages of a range that a system call of the deputy needs. Called without locks.
    pub(crate) fn prefault_range(&self, addr: u64, len: u64) {
        // The copies of another thread's call may be out of date.
        if let Some(Err(error)) = self.note_copy_use().then(|| self.flush_copies()) {
            return self.kill_after(error);
        }
        let start = addr & !(PAGE as u64 - 1);
        let count = (addr - start).saturating_add(len).div_ceil(PAGE as u64) as usize;
        for page in addresses(start, count) {
            // The call itself reports unmapped addresses.
            if self.mm().own_room(page) > 0 && !self.is_present(page) {
                self.fault_in(page, false);
            }
        }
    }

    /// Returns whether `addr` is in the window or in a copy, where faults are handled natively.
    fn is_present(&self, addr: u64) -> bool {
        self.window.contains(addr)
            || self
                .pages
                .copies
                .lock()
                .list
                .iter()
                .any(|run| run.has(addr))
    }

    /// Fetches a page that a system call needs. Called without locks.
    #[inline(never)]
    fn fault_in(&self, addr: u64, is_write: bool) {
        match self.copy_run(addr, is_write) {
            Ok(()) => {}
            // The call fails, as it would without migration.
            Err(error) if error == EFAULT => self.pages.copies.lock().missing = Some(addr),
            // The guest no longer responds, which is fatal only for this process.
            Err(error) => self.kill_after(error),
        }
    }

    /// Copies the page at `addr`, with readahead if the access is sequential.
    fn copy_run(&self, addr: u64, is_write: bool) -> Result {
        let _copying = self.pages.copying.enter(Wait::Killable, Deadline::NEVER)?;
        if self.is_present(addr) {
            // Another deputy has fetched the page meanwhile.
            return Ok(());
        }
        self.flush_oldest()?;
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        retry::on_enomem(deadline, || {
            Ok(self.pages.copies.lock().list.reserve(1, GFP_KERNEL)?)
        })?;
        let room = self.mm().own_room(addr) / PAGE;
        let wanted = self.pages.copies.lock().wanted_at(addr, room);
        let run = match self.pages.copy(deadline, addr, wanted)? {
            FetchReply::Content(frame) => self.install_guest_pages(deadline, addr, frame)?,
            FetchReply::Nothing(count) => {
                self.install_clean_pages(deadline, addr, count.min(wanted), is_write)?
            }
        };
        let mut copies = self.pages.copies.lock();
        copies.missing = None;
        copies.run = run.count;
        copies.pages += run.count;
        copies.end = addr + (run.count * PAGE) as u64;
        copies.list.push_within_capacity(run).map_err(|_| ENOMEM)
    }

    /// Installs copies of the guest's private pages.
    fn install_guest_pages(
        &self,
        deadline: Deadline,
        addr: u64,
        frame: Frame,
    ) -> Result<CopiedRun> {
        let pages: Pages<'_> = frame.read()?;
        let count = pages.count();
        for ((at, data), expected) in pages.iter().zip(addresses(addr, count)) {
            if at != expected {
                return Err(EPROTO);
            }
            retry::on_enomem(deadline, || self.mm().put(at, data))?;
        }
        Ok(CopiedRun {
            start: addr,
            count,
            original: Original::Own(frame),
        })
    }

    /// Installs pages to which the process has not written.
    fn install_clean_pages(
        &self,
        deadline: Deadline,
        addr: u64,
        count: usize,
        is_write: bool,
    ) -> Result<CopiedRun> {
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
            // Only its fault shows that the call writes to a page.
            if is_write && !file.is_empty() {
                break;
            }
        }
        let original = match (file.is_empty(), is_write) {
            (true, _) => Original::Zeros,
            (false, false) => Original::File(file),
            (false, true) => Original::WrittenFile(file),
        };
        Ok(CopiedRun {
            start: addr,
            count: put,
            original,
        })
    }

    /// Flushes the oldest copies if the limit is reached. Pages that are pinned for I/O must stay.
    fn flush_oldest(&self) -> Result {
        let mut list = {
            let mut copies = self.pages.copies.lock();
            if copies.pages < MAX_PAGES {
                return Ok(());
            }
            core::mem::take(&mut copies.list)
        };
        let mut passed = 0;
        for run in &mut list {
            passed += run.count;
            if passed > MAX_PAGES / 2 {
                break;
            }
            if !run.addresses().any(|addr| self.mm().is_held(addr)) {
                self.flush_runs(core::slice::from_ref(run))?;
                run.count = 0;
            }
        }
        list.retain(|run| run.count > 0);
        let mut copies = self.pages.copies.lock();
        copies.pages = list.iter().map(|run| run.count).sum();
        copies.list = list;
        Ok(())
    }

    /// Flushes the copies before or after a call, unless only another thread's call is using them.
    /// That one would make no progress if it lost them all the time.
    pub(super) fn flush_unused_copies(&self, process: &Process) -> Result {
        let is_shared = !self.is_alone(process);
        let has_used = core::mem::take(&mut self.state.lock().uses_copies);
        let mut copies = self.pages.copies.lock();
        let is_in_use = copies.calls.count > 0;
        copies.calls.is_shared = is_shared || is_in_use;
        drop(copies);
        match is_in_use && !has_used {
            true => Ok(()),
            false => self.flush_copies(),
        }
    }

    /// Sends the guest the bytes that calls have changed, and removes all copies.
    #[inline(never)]
    fn flush_copies(&self) -> Result {
        let _copying = self.pages.copying.enter(Wait::Killable, Deadline::NEVER)?;
        let mut copies = self.pages.copies.lock();
        let list = core::mem::take(&mut copies.list);
        (copies.pages, copies.end, copies.missing) = (0, 0, None);
        if list.is_empty() && !copies.calls.has_held_pages() {
            return Ok(());
        }
        drop(copies);
        self.flush_runs(&list)
    }

    /// Removes these copies, and sends the guest their changes.
    fn flush_runs(&self, copies: &[CopiedRun]) -> Result {
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        let mut page = retry::on_enomem(deadline, || Ok(KVVec::from_elem(0u8, PAGE, GFP_KERNEL)?))?;
        let room: &mut Page = page.first_chunk_mut().ok_or(EINVAL)?;
        let mut outbox = ChangeOutbox::new(&self.pages);
        self.flush_held(room, &mut outbox)?;
        for run in copies {
            (run.addresses()).try_for_each(|addr| self.flush_page(run, addr, room, &mut outbox))?;
        }
        outbox.send()
    }

    /// Removes one copy, and adds its changes to `outbox`. `room` is a buffer.
    fn flush_page(
        &self,
        run: &CopiedRun,
        addr: u64,
        room: &mut Page,
        outbox: &mut ChangeOutbox<'_>,
    ) -> Result {
        let deadline = Deadline::ms(PEER_TIMEOUT_MS);
        let (content, held) = retry::on_enomem(deadline, || self.mm().take(addr, room))?;
        if content != PageContent::Copied {
            return Ok(());
        }
        let old = run.original_at(addr)?;
        let is_shared = self.pages.copies.lock().calls.is_shared;
        match run.original {
            Original::Own(_) => outbox.add_changes(addr, old, room)?,
            Original::File(_) | Original::Zeros if old == room => {}
            // The guest does not have this page, so send all of it.
            _ if !is_shared => outbox.add_page(PokeKind::Stores, addr, room)?,
            Original::Zeros => outbox.add_page(PokeKind::OverZeros, addr, room)?,
            Original::File(_) | Original::WrittenFile(_) => {
                outbox.add_page(PokeKind::Originals, addr, old)?;
                outbox.add_changes(addr, old, room)?;
            }
        }
        let is_of_file = matches!(run.original, Original::File(_));
        held.map_or(Ok(()), |page| self.hold(addr, page, room, is_of_file))
    }
}
