// SPDX-License-Identifier: GPL-2.0-only
//! Gives a restarted process a working vDSO.
//!
//! A program keeps pointers to the functions of the vDSO. If this kernel's vDSO differs from the
//! saved one, it is mapped elsewhere, and the saved one stays at its address with a jump at the
//! start of each function. An interrupted `getrandom()` starts over with a new key. The clock data
//! is zeros, so any other interrupted function could return a wrong time. The kernel lets a running
//! thread leave such a function before a save, but cannot do so for a stopped thread.

use std::fs::File;
use std::os::unix::fs::FileExt;

use object::{Object, ObjectSymbol, SymbolKind};

use crate::error::{Context, Error, Result, refuse};
use crate::image::{Image, call, words};
use crate::manifest::{Process, Thread, Vdso};
use crate::store::{Checkpoint, Writer};
use crate::{PAGE, proc};

/// The size of `jmp rel32`, and of `jmp *0(%rip)` followed by its target.
const NEAR_JUMP: u64 = 5;
const FAR_JUMP: [u8; 6] = [0xff, 0x25, 0, 0, 0, 0];
/// `mov $-ENOSYS, %rax; ret`, for a function that this kernel lacks.
const NOT_IMPLEMENTED: [u8; 8] = [0x48, 0xc7, 0xc0, 0xda, 0xff, 0xff, 0xff, 0xc3];
/// The room for one far jump.
const SLOT: usize = 16;
/// The offset in the data pages of `struct vdso_rng_data`, which starts with the generation.
const RNG_DATA: u64 = 2 * PAGE;
const SYSCALL: [u8; 2] = [0x0f, 0x05];

/// The code of a vDSO, and the size of the data pages below it.
#[derive(PartialEq)]
struct Layout {
    data_size: u64,
    code: Vec<u8>,
}

impl Layout {
    /// Reads this kernel's vDSO.
    fn current() -> Result<Self> {
        let entries = proc::mappings(std::process::id(), "maps")?;
        let data = entries.iter().find(|entry| entry.name.starts_with("[vvar"));
        let (Some(data), Some(text)) = (data, entries.iter().find(|entry| entry.name == "[vdso]"))
        else {
            return Ok(Self { data_size: 0, code: Vec::new() });
        };
        let mut code = vec![0; (text.mapping.end - text.mapping.start) as usize];
        File::open("/proc/self/mem")
            .and_then(|it| it.read_exact_at(&mut code, text.mapping.start))
            .about("reading the vDSO")?;
        Ok(Self { data_size: text.mapping.start - data.mapping.start, code })
    }

    fn size(&self) -> u64 {
        self.data_size + self.code.len() as u64
    }

    /// Returns the name and the offset of each function.
    fn functions(&self) -> Result<Vec<(&[u8], u64)>> {
        let elf = object::read::elf::ElfFile64::<object::LittleEndian>::parse(&*self.code)
            .map_err(Error::damaged)?;
        let functions =
            elf.dynamic_symbols().filter(|it| it.kind() == SymbolKind::Text && it.is_definition());
        Ok(functions.filter_map(|it| Some((it.name_bytes().ok()?, it.address()))).collect())
    }

    /// Returns whether a thread can continue at this offset after the code has been patched.
    fn can_continue_at(&self, offset: u64) -> Result<bool> {
        let functions = self.functions()?.into_iter().filter(|(_, start)| *start <= offset);
        let (name, start) = functions.max_by_key(|(_, start)| *start).unwrap_or_default();
        let (before, after) = self.code.split_at(offset as usize);
        // A function that falls back to a system call has read no time.
        let is_in_call = before.ends_with(&SYSCALL) || after.starts_with(&SYSCALL);
        let is_intact = offset - start >= NEAR_JUMP;
        Ok(offset == start || (is_intact && (is_in_call || name.ends_with(b"getrandom"))))
    }
}

/// Stores this kernel's vDSO.
pub(crate) fn save(writer: &mut Writer) -> Result<Vdso> {
    let Layout { data_size, code } = Layout::current()?;
    Ok(Vdso { data_size, code_size: code.len() as u64, code: writer.bytes(&code)? })
}

/// The saved vDSO and this kernel's.
pub(super) struct Replacement {
    old: Layout,
    new: Layout,
}

impl Replacement {
    pub(super) fn new(checkpoint: &Checkpoint) -> Result<Self> {
        let Vdso { data_size, code_size, code } = &checkpoint.manifest.vdso;
        let old = Layout { data_size: *data_size, code: checkpoint.bytes(code)? };
        if old.code.len() as u64 != *code_size {
            return Err(Error::damaged("vDSO size"));
        }
        Ok(Self { old, new: Layout::current()? })
    }

    /// Returns a thread that was saved within a function that cannot continue on this kernel.
    pub(super) fn find_interrupted<'a>(&self, process: &'a Process) -> Result<Option<&'a Thread>> {
        if process.layout.vdso == 0 || self.old == self.new {
            return Ok(None);
        }
        let code = process.layout.vdso.wrapping_add(self.old.data_size);
        for thread in &process.threads {
            let offset = thread.registers[Thread::RIP].wrapping_sub(code);
            if offset < self.old.code.len() as u64 && !self.old.can_continue_at(offset)? {
                return Ok(Some(thread));
            }
        }
        Ok(None)
    }

    /// Returns the address for this kernel's vDSO.
    pub(super) fn address(&self, process: &Process) -> Result<u64> {
        let old = process.layout.vdso;
        if old == 0 || self.old == self.new {
            return Ok(old);
        }
        // Take the highest gap below the old vDSO, which stays away from the stack.
        let mut end = old;
        for mapping in process.mappings.iter().rev().filter(|mapping| mapping.start < old) {
            if end.saturating_sub(mapping.end) >= self.new.size() {
                break;
            }
            end = mapping.start;
        }
        match end.checked_sub(self.new.size()).filter(|start| *start > PAGE) {
            Some(start) if !self.new.code.is_empty() => Ok(start),
            _ => refuse!("there is no room for the vDSO of this kernel"),
        }
    }

    /// Maps the saved vDSO with jumps to the new one, unless the new one has taken its place.
    pub(super) fn redirect(&self, image: &Image, process: &Process, new: u64) -> Result<()> {
        let old = process.layout.vdso;
        if old == new {
            return Ok(());
        }
        let code = old.wrapping_add(self.old.data_size);
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED_NOREPLACE;
        call!(
            image,
            SYS_mmap,
            old,
            self.old.size(),
            libc::PROT_READ | libc::PROT_EXEC,
            flags,
            -1,
            0
        )?;
        if self.old.data_size >= RNG_DATA + PAGE {
            // The generator's state is not saved, so its key and its generation are zeros. With the
            // same generation here, `getrandom()` would return the output of that key.
            let mut page = words(&[u64::MAX]);
            page.resize(PAGE as usize, 0);
            image.send_pages(old.wrapping_add(RNG_DATA), &page)?;
        }
        image.send_pages(code, &self.patched(new + self.new.data_size)?)
    }

    /// Returns the saved code with jumps to the new code at `target`.
    ///
    /// A function may be too short for a far jump. It jumps to a table of those instead, which
    /// overwrites the end of the last page: padding, or section headers that only debuggers read.
    fn patched(&self, target: u64) -> Result<Vec<u8>> {
        let (mut code, new) = (self.old.code.clone(), self.new.functions()?);
        let mut old = self.old.functions()?;
        old.sort_by_key(|(name, offset)| (*offset, *name));
        old.dedup_by_key(|(_, offset)| *offset);
        let no_room = || Error::new("the saved vDSO has no room for jumps");
        let table = code.len().checked_sub(old.len() * SLOT).ok_or_else(no_room)?;
        for ((name, offset), slot) in old.into_iter().zip((table..).step_by(SLOT)) {
            let body = match new.iter().find(|(other, _)| *other == name) {
                Some((_, offset)) => [&FAR_JUMP[..], &(target + offset).to_le_bytes()].concat(),
                None => NOT_IMPLEMENTED.into(),
            };
            code[slot..slot + body.len()].copy_from_slice(&body);
            let distance =
                (slot as u64).checked_sub(offset.saturating_add(NEAR_JUMP)).ok_or_else(no_room)?;
            let jump = [&[0xe9], &(distance as u32).to_le_bytes()[..]].concat();
            code[offset as usize..][..jump.len()].copy_from_slice(&jump);
        }
        Ok(code)
    }
}
