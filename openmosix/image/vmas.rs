// SPDX-License-Identifier: GPL-2.0-only

//! Transfers the layout of the address space: the mappings and the bounds of the heap.

use crate::{
    error::Growing,
    link::stream::{
        Frame,
        Stream, //
    },
    process::target::Token,
    sys::{
        guest,
        huge,
        mm::{
            AddressSpace,
            Claim,
            Vma, //
        },
        replay, //
    },
    wire::{
        image::{
            self,
            Mm,
            VmaFlag,
            Vmas, //
        },
        Fixed,
        Flags,
        Records, //
    }, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    prelude::*, //
};

/// Mappings per frame.
const BATCH: usize = 512;

fn to_wire(vma: &Vma) -> image::VmaRecord {
    let flags = Flags::from_bits(vma.prot.into())
        | VmaFlag::GrowsDown.only_if(vma.growsdown != 0)
        | VmaFlag::Huge.only_if(vma.advice == bindings::MADV_HUGEPAGE)
        | VmaFlag::NoHuge.only_if(vma.advice == bindings::MADV_NOHUGEPAGE);
    image::VmaRecord {
        start: vma.start as u64,
        end: vma.end as u64,
        flags,
        kind: u64::from(vma.kind),
        file_ref: vma.file_ref.into(),
        object: vma.object,
        offset: vma.offset,
        size: vma.size,
    }
}

fn from_wire(vma: &image::VmaRecord) -> Result<Vma> {
    let mut out = Vma::default();
    if vma.start >= vma.end || vma.end > usize::MAX as u64 {
        return Err(EPROTO);
    }
    out.start = vma.start as usize;
    out.end = vma.end as usize;
    out.prot = (vma.flags & (VmaFlag::Read | VmaFlag::Write | VmaFlag::Exec)).bits() as u32;
    out.growsdown = u32::from(vma.flags.contains(VmaFlag::GrowsDown));
    if vma.flags.contains(VmaFlag::NoHuge) {
        out.advice = bindings::MADV_NOHUGEPAGE;
    } else if vma.flags.contains(VmaFlag::Huge) {
        out.advice = bindings::MADV_HUGEPAGE;
    }
    out.kind = u32::try_from(vma.kind).map_err(|_| EPROTO)?;
    out.file_ref = vma.file_ref.into();
    (out.object, out.offset, out.size) = (vma.object, vma.offset, vma.size);
    Ok(out)
}

/// Returns the fields of `mm`, the current address space, other than its mappings.
pub(crate) fn numbers(mm: &AddressSpace, huge: u32, family: Token) -> Mm {
    let (start_brk, brk) = guest::brk();
    Mm {
        start_brk,
        brk,
        vdso: mm.vdso(),
        mmap_base: replay::mmap_base() as u64,
        huge,
        family,
    }
}

/// Sends the layout of the current task. `family` is its family's token, or all zeros.
pub(crate) fn capture(stream: &Stream, claim: &Claim, family: Token) -> Result {
    let mm = claim.mm();
    stream.send(0, &numbers(mm, huge::policy(claim), family))?;

    let mut from = 0;
    loop {
        let mut bytes = KVVec::new();
        let mut count = 0;
        while count < BATCH {
            let Some(vma) = mm.next_vma(from) else {
                break;
            };
            from = vma.end as u64;
            if vma.kind != bindings::openmosix_vma_kind_OPENMOSIX_VMA_SPECIAL {
                put(&to_wire(&vma), &mut bytes)?;
                count += 1;
            }
        }
        if count == 0 {
            return Ok(());
        }
        stream.send(
            0,
            &Vmas {
                areas: Records::new(&bytes).map_err(|_| EINVAL)?,
            },
        )?;
    }
}

fn put<'a, T: Fixed<'a>>(record: &T, to: &mut KVVec<u8>) -> Result {
    record.put(&mut Growing(to)).map_err(|_| ENOMEM)
}

/// Maps the vDSO, which precedes all other mappings, and sets the heap bounds of the current task.
/// Returns the message, for its other fields.
pub(crate) fn install_numbers(frame: &Frame) -> Result<Mm> {
    let numbers: Mm = frame.read()?;
    if numbers.vdso != 0 {
        guest::map_vdso(numbers.vdso)?;
    }
    guest::set_brk(numbers.start_brk, numbers.brk)?;
    replay::set_mmap_base(numbers.mmap_base as usize);
    Ok(numbers)
}

/// Calls `map` to create each mapping of the current guest.
pub(crate) fn install_mappings(frame: &Frame, map: impl Fn(&Vma) -> Result) -> Result {
    let vmas: Vmas<'_> = frame.read()?;
    for vma in vmas.areas.iter() {
        map(&from_wire(&vma.map_err(|_| EPROTO)?)?)?;
    }
    Ok(())
}
