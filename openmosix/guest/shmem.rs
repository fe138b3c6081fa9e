// SPDX-License-Identifier: GPL-2.0-only

//! The shared memory of a guest, which is of two kinds.
//!
//! A *family object* is shared only within a family, and migrates with it. The first member that
//! maps an object creates it, and the others look it up while any member is still arriving. After
//! that only the mappings, which children inherit, keep the object alive.
//!
//! *Home-resident* memory is shared with other processes and stays on the home node. A fault on
//! this memory migrates the process home, or has home [make the access](super::access).
//!
//! Locks: `ObjectTable::families` is a leaf; its holder may allocate memory.

use super::thread::GuestThread;
use crate::{
    dialogue::guest::PendingWork,
    process::target::Token,
    sys::{
        family::SharedObject,
        fault::{
            PageFault,
            LATER,
            REFUSED, //
        },
        mm::{
            AddressSpace,
            Vma,
            HOME_RESIDENT, //
        },
    },
    syscall::{
        self,
        pointers,
        table::ArgSet,
        Args,
        CallOp,
        Special, //
    },
    wire::id::NodeId, //
};
use kernel::{
    alloc::KVec,
    bindings, new_mutex,
    prelude::*,
    sync::{
        atomic::Relaxed,
        Mutex,
        SetOnce, //
    },
};

/// The objects of an arriving family.
struct ArrivingFamily {
    home: NodeId,
    token: Token,
    /// The number of [`FamilyMember`]s that refer to this entry.
    members: usize,
    /// The objects, keyed by their numbers at home.
    objects: KVec<(u64, SharedObject)>,
}

#[pin_data]
struct ObjectTable {
    #[pin]
    families: Mutex<KVec<ArrivingFamily>>,
}

static TABLE: SetOnce<Pin<KBox<ObjectTable>>> = SetOnce::new();

/// Initializes the table.
pub(super) fn start() -> Result {
    let table = KBox::pin_init(
        pin_init!(ObjectTable {
            families <- new_mutex!(KVec::new(), "guest::ObjectTable::families"),
        }),
        GFP_KERNEL,
    )?;
    TABLE.populate(table);
    Ok(())
}

/// An arriving process's reference to the objects of its family.
pub(crate) struct FamilyMember {
    home: NodeId,
    token: Token,
}

impl FamilyMember {
    /// Finds or creates the entry of the family `token`.
    pub(crate) fn new(home: NodeId, token: Token) -> Result<Self> {
        let mut families = TABLE.as_ref().ok_or(ENODEV)?.families.lock();
        let member = Self { home, token };
        if let Some(family) = families.iter_mut().find(|family| member.belongs_to(family)) {
            family.members += 1;
            return Ok(member);
        }
        let family = ArrivingFamily {
            home,
            token,
            members: 1,
            objects: KVec::new(),
        };
        match families.push(family, GFP_KERNEL) {
            Ok(()) => Ok(member),
            Err(error) => {
                // There is no entry for the destructor to release.
                core::mem::forget(member);
                Err(error.into())
            }
        }
    }

    fn belongs_to(&self, family: &ArrivingFamily) -> bool {
        family.home == self.home && family.token == self.token
    }

    /// Maps an object into the current guest.
    pub(crate) fn map(&self, vma: &Vma) -> Result {
        self.object(vma.object, vma.size)?.map(vma)
    }

    fn object(&self, number: u64, size: u64) -> Result<SharedObject> {
        let mut families = TABLE.as_ref().ok_or(ENODEV)?.families.lock();
        let family = families.iter_mut().find(|family| self.belongs_to(family));
        let objects = &mut family.ok_or(ESRCH)?.objects;
        if let Some((_, object)) = objects.iter().find(|(key, _)| *key == number) {
            return Ok(object.share());
        }
        let object = SharedObject::new(usize::try_from(size)?)?;
        objects.push((number, object.share()), GFP_KERNEL)?;
        Ok(object)
    }
}

impl Drop for FamilyMember {
    fn drop(&mut self) {
        let Some(table) = TABLE.as_ref() else {
            return;
        };
        let mut families = table.families.lock();
        let place = families.iter().position(|family| self.belongs_to(family));
        let last = place.filter(|&place| {
            families.get_mut(place).is_some_and(|family| {
                family.members -= 1;
                family.members == 0
            })
        });
        let gone = last.and_then(|place| families.remove(place).ok());
        drop(families);
        drop(gone);
    }
}

/// Returns whether `mm` maps home-resident shared memory.
pub(super) fn maps_home_shmem(mm: &AddressSpace) -> bool {
    mm.range_has(0, u64::MAX, HOME_RESIDENT)
}

/// Returns whether a range lies within one home-resident mapping.
pub(super) fn is_one_home_mapping(mm: &AddressSpace, start: u64, len: u64) -> bool {
    let vma = mm.vma_at(start);
    vma.is_some_and(|vma| 1 << vma.kind == HOME_RESIDENT && len <= vma.end as u64 - start)
}

impl GuestThread {
    /// Handles a fault on home-resident shared memory. Does not sleep.
    ///
    /// A user-mode access is handled on the way back to user mode. A kernel access fails; a
    /// forwarded call then runs at home with the program's own pointers.
    pub(crate) fn home_shmem_fault(&self, fault: &PageFault) -> bindings::vm_fault_t {
        if !fault.is_by_program() {
            return REFUSED;
        }
        let fault = fault.user_fault();
        self.update(|state| state.fault = fault);
        self.add_work(PendingWork::HomeMemory);
        LATER
    }

    /// Returns whether an argument of a local call may point into home-resident shared memory.
    pub(super) fn may_need_home_shmem(&self, nr: u32, args: &Args) -> Result<bool> {
        self.points_home(args, || pointers::local_pointers(nr, args))
    }

    /// Returns whether a call is an operation on a futex in home-resident shared memory, or advice
    /// on the pages of such memory. Only home has work to do for it.
    pub(super) fn works_on_home_shmem(&self, nr: u32, args: &Args) -> Result<bool> {
        const PAGE_ADVICE: [u32; 7] = [
            bindings::MADV_WILLNEED,
            bindings::MADV_DONTNEED,
            bindings::MADV_REMOVE,
            bindings::MADV_COLD,
            bindings::MADV_PAGEOUT,
            bindings::MADV_POPULATE_READ,
            bindings::MADV_POPULATE_WRITE,
        ];

        let [start, len, advice, ..] = *args;
        if syscall::special(nr) == Some(Special::Madvise) && self.guest.has_home_shmem.load(Relaxed)
        {
            let is_for_pages = PAGE_ADVICE.contains(&(advice as u32))
                || advice as u32 <= bindings::MADV_SEQUENTIAL;
            return Ok(is_for_pages && is_one_home_mapping(&AddressSpace::current()?, start, len));
        }
        let is_futex = syscall::operation(nr) == CallOp::Futex;
        Ok(is_futex && self.points_home(args, || pointers::futex_words(args))?)
    }

    fn points_home(&self, args: &Args, pointers: impl FnOnce() -> ArgSet) -> Result<bool> {
        if !self.guest.has_home_shmem.load(Relaxed) {
            return Ok(false);
        }
        let mm = AddressSpace::current()?;
        let is_at_home = |addr| mm.range_has(addr, 1, HOME_RESIDENT);
        Ok(pointers().values(args).any(is_at_home))
    }
}
