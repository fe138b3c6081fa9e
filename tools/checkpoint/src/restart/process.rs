// SPDX-License-Identifier: GPL-2.0-only
//! Loads one process into an empty, frozen one.

use std::collections::HashSet;
use std::fs;

use libc::{
    MAP_ANONYMOUS, MAP_FIXED_NOREPLACE, MAP_PRIVATE, MAP_SHARED, PROT_EXEC, PROT_READ, PROT_WRITE,
};
use mosix::{Place, System};

use super::placement::{self, Placement};
use super::sandbox::Builders;
use super::{ipc, memory, opens, pages, thread, vdso};
use crate::error::{Context, Error, Result};
use crate::image::{Arg, Image, c_string, call, setting, words};
use crate::manifest::{self, Mapping, Name, Process, Settings};
use crate::proc::{self, Fields};
use crate::store::Checkpoint;
use pure::wire::image::{ImageEnd, ImageStart, Mm};

const MAP_DROPPABLE: i32 = 8;
const MADV_GUARD_INSTALL: i32 = 102;
const PR_TIMER_CREATE_RESTORE_IDS: i32 = 77;
const CAPABILITY_VERSION: u32 = 0x2008_0522;
/// The size of the parts in which a mapping is created that exceeds the memory of the home node.
const MAPPING_PART: u64 = 128 << 20;

const PROTECTION: [(&str, i32); 3] = [("rd", PROT_READ), ("wr", PROT_WRITE), ("ex", PROT_EXEC)];

/// The advice that changes what a program observes, and the advice that only affects its speed.
const ADVICE: [(&str, i32); 3] =
    [("dc", libc::MADV_DONTFORK), ("wf", libc::MADV_WIPEONFORK), ("dd", libc::MADV_DONTDUMP)];
const HINTS: [(&str, i32); 5] = [
    ("hg", libc::MADV_HUGEPAGE),
    ("nh", libc::MADV_NOHUGEPAGE),
    ("sr", libc::MADV_SEQUENTIAL),
    ("rr", libc::MADV_RANDOM),
    ("mg", libc::MADV_MERGEABLE),
];

/// The state that the loading of all processes shares.
pub(super) struct Loader<'a> {
    pub(super) checkpoint: &'a Checkpoint,
    /// The path at which each file of the manifest can be opened.
    pub(super) paths: &'a [Name],
    /// The inherited descriptor of each open file description.
    pub(super) descriptions: &'a [u32],
    /// The size of this processor's `XSAVE` area.
    pub(super) extended_size: usize,
    pub(super) vdso: vdso::Replacement,
    pub(super) builders: Builders<'a>,
    pub(super) placement: Placement,
    /// The lowest id from which on the job has none.
    pub(super) spare_id: u32,
    /// The ids of the processes that have their memory.
    pub(super) filled: HashSet<u32>,
    /// Receives the number of bytes that have been loaded.
    pub(super) advance: &'a mut dyn FnMut(usize),
}

impl Loader<'_> {
    /// Afterwards the process is frozen again, possibly on another node.
    pub(super) fn load(&mut self, image: &Image, process: &Process) -> Result<()> {
        self.placement.declare(process).about("declaring its resources")?;
        let remote = self.placement.admit(process)?;
        self.load_memory(image, process)?;
        protect_memory(image, process)?;
        self.set_bounds(image, process).about("setting its program and arguments")?;
        let directory = &process.directory;
        call!(image, SYS_chdir, Arg::Data(&c_string(directory.bytes()))).about(directory)?;
        opens::arrange(image, &self.checkpoint.manifest, process, self.descriptions)?;
        // The threads inherit these settings.
        apply_settings(image, &process.settings)?;
        thread::load_signals(image, process)?;
        thread::load_all(image, process, self.extended_size, &mut self.builders)?;
        start_timers(image, process).about("starting its timers")?;
        apply_limits(image, &process.settings).about("setting its resource limits")?;
        if let Some(node) = remote {
            steer(process, "goto", &node.to_string())?;
        } else if let Some(node) = self.next_node(process) {
            // After a failure the process stays at home.
            let _ = steer(process, "goto", &node.to_string());
        }
        restore_rules(process)?;
        call!(image, SYS_prctl, libc::PR_SET_DUMPABLE, process.settings.is_dumpable)?;
        image.send(&ImageEnd { pages: 0 })?;
        let frozen = image.await_frozen(|| Ok(()))?;
        let Some(node) = remote else { return Ok(()) };
        placement::check_arrival(process, node, frozen.node)?;
        self.load_deferred(image, process).about(format_args!("on node {node}"))?;
        self.placement.declare(process).about("ending the reservation for its load")
    }

    /// Returns the node for which a process leaves once it is loaded at home.
    fn next_node(&self, process: &Process) -> Option<u16> {
        // A process with shared memory waits for the others that use it, and for the rollback of
        // its files. No process takes the memory that is planned for a remote one.
        let stays =
            process.mappings.iter().any(Mapping::may_write_file) || self.placement.has_remote();
        choose_node(&self.placement, process, self.is_home_short()).filter(|_| !stays)
    }

    /// Sends a remote process the rest of its pages.
    fn load_deferred(&mut self, image: &Image, process: &Process) -> Result<()> {
        self.send_pages(image, process, &pages::deferred(process))?;
        // The reply follows the last pages.
        call!(image, SYS_clock_gettime, libc::CLOCK_MONOTONIC, Arg::Room(16)).map(drop)
    }

    /// Sends the pages within `ranges`, except for those that a fork has. Verifies all stored ones.
    fn send_pages(&mut self, image: &Image, process: &Process, ranges: &[[u64; 2]]) -> Result<()> {
        let mut send = |addr, data: &[u8]| image.send_pages(addr, data).about("loading its memory");
        if !self.placement.is_fork(process) {
            pages::read_inherited(self.checkpoint, process, ranges, &mut send)?;
        }
        super::tree::set_next_id(self.spare_id)?;
        self.checkpoint.extents_ahead(&process.memory, |addr, data| {
            (self.advance)(data.len());
            pages::select(ranges, addr, data, &mut send)
        })
    }

    /// Sends a remote process the pages that it needs at home.
    fn send_early_pages(&self, image: &Image, process: &Process) -> Result<()> {
        let mut send = |addr, data: &[u8]| image.send_pages(addr, data).about("loading its memory");
        let ranges = pages::early(process);
        pages::read_inherited(self.checkpoint, process, &ranges, &mut send)?;
        pages::read_within(self.checkpoint, &process.memory, &ranges, &mut send)
    }

    fn is_home_short(&self) -> bool {
        let needed: u64 =
            self.checkpoint.manifest.processes.iter().map(|it| it.memory.length).sum();
        let available = fs::read_to_string("/proc/meminfo").map(Fields).ok();
        available
            .and_then(|it| it.first::<u64>("MemAvailable").ok())
            .is_some_and(|kib| needed >> 10 > kib)
    }

    /// Begins to load a process, unless that has happened. Afterwards its forks share its memory.
    pub(super) fn load_memory(&mut self, image: &Image, process: &Process) -> Result<()> {
        if !self.filled.insert(process.identity.id) {
            return Ok(());
        }
        image.send(&ImageStart {})?;
        let inherited = self.checkpoint.manifest.source_of(process);
        let inherited = inherited.filter(|_| self.placement.is_fork(process));
        let missing = memory::clear(image, process, inherited)?;
        let [_, _, _, _, start_brk, brk, ..] = process.layout.bounds;
        let (vdso, mmap_base) = (self.vdso.address(process)?, process.layout.mmap_base);
        image.send(&Mm { start_brk, brk, vdso, mmap_base, huge: 0, family: [0; 16] })?;
        self.vdso.redirect(image, process, vdso).about("mapping the vDSO")?;
        // Consecutive mappings of a file share one open file description, as they usually did.
        let key = |mapping: &Mapping| (mapping.file, mapping.may_write_file());
        for run in missing.chunk_by(|a, b| key(a) == key(b)) {
            let name = run[0].file.map_or(Name::Text("memory".into()), |file| {
                self.checkpoint.manifest.files[file].path.clone()
            });
            self.map(image, run).about(format_args!("mapping {name} at {:#x}", run[0].start))?;
        }
        match self.placement.is_remote(process) {
            true => self.send_early_pages(image, process)?,
            false => self.send_pages(image, process, &[pages::EVERYTHING])?,
        }
        // This call also waits for the last pages.
        call!(image, SYS_umask, process.settings.umask).about("loading its memory").map(drop)
    }

    fn map(&self, image: &Image, run: &[&Mapping]) -> Result<()> {
        let access = if run[0].may_write_file() { libc::O_RDWR } else { libc::O_RDONLY };
        let open = |file| match self.checkpoint.manifest.original_of(file) {
            // A mapping through another description would keep a memfd from being executed.
            Some(open) if access == libc::O_RDWR => {
                Ok(call!(image, SYS_fcntl, self.descriptions[open], libc::F_DUPFD, 0)?.value as u32)
            }
            _ => opens::open(image, &self.paths[file], access),
        };
        let file = run[0].file.map(open).transpose()?;
        for mapping in run {
            let protection = flag_bits(mapping, &PROTECTION);
            let kind = match file {
                Some(_) if mapping.has("ms") => MAP_SHARED,
                Some(_) => MAP_PRIVATE,
                None if mapping.has("dp") => MAP_DROPPABLE | MAP_ANONYMOUS,
                None => MAP_PRIVATE | MAP_ANONYMOUS,
            };
            let flags = kind
                | MAP_FIXED_NOREPLACE
                | flag_bits(mapping, &[("gd", libc::MAP_GROWSDOWN), ("nr", libc::MAP_NORESERVE)]);
            let (start, size) = (mapping.start, mapping.end - mapping.start);
            match mapping.file.and_then(|file| self.checkpoint.manifest.segment_of(file)) {
                Some(segment) => ipc::attach(image, segment, mapping, protection)?,
                None => create_mapping(image, mapping, protection, flags, file)?,
            }
            for (_, advice) in ADVICE.into_iter().filter(|(code, _)| mapping.has(code)) {
                call!(image, SYS_madvise, start, size, advice)?;
            }
            for (_, hint) in HINTS.into_iter().filter(|(code, _)| mapping.has(code)) {
                let _ = call!(image, SYS_madvise, start, size, hint);
            }
        }
        file.map_or(Ok(()), |number| opens::close(image, number))
    }

    fn set_bounds(&self, image: &Image, Process { layout, program, .. }: &Process) -> Result<()> {
        /// The size of `struct prctl_mm_map`, which the auxiliary vector follows here.
        const SIZE: u64 = 13 * 8;
        let program = opens::open(image, &self.paths[*program], libc::O_RDONLY)?;
        let sizes = layout.auxv.0.len() as u64 | u64::from(program) << 32;
        let map = [words(&layout.bounds), words(&[SIZE, sizes]), layout.auxv.0.clone()].concat();
        call!(
            image,
            SYS_prctl,
            libc::PR_SET_MM,
            libc::PR_SET_MM_MAP,
            Arg::Linked(&map, layout.bounds.len()),
            SIZE,
            0
        )?;
        call!(image, SYS_close, program).map(drop)
    }
}

/// Creates a mapping of the descriptor `file`, or an anonymous one.
///
/// The process may have mapped more on its node than the overcommit heuristic allows at home. That
/// heuristic judges each call, and the kernel merges adjacent parts.
fn create_mapping(
    image: &Image,
    &Mapping { start, end, offset, .. }: &Mapping,
    protection: i32,
    flags: i32,
    file: Option<u32>,
) -> Result<()> {
    let map = |from: u64, size: u64| {
        let offset = file.map_or(0, |_| offset.wrapping_add(from - start));
        let number = file.unwrap_or(u32::MAX);
        call!(image, SYS_mmap, from, size, protection, flags, number, offset).map(drop)
    };
    match map(start, end - start) {
        Err(error) if error.is(libc::ENOMEM) && end - start > MAPPING_PART => {
            let mut parts = (start..end).step_by(MAPPING_PART as usize);
            parts.try_for_each(|from| map(from, MAPPING_PART.min(end - from)))
        }
        mapped => mapped,
    }
}

/// Returns the union of the values whose codes `mapping` has.
fn flag_bits(mapping: &Mapping, codes: &[(&str, i32)]) -> i32 {
    codes.iter().filter(|it| mapping.has(it.0)).fold(0, |all, it| all | it.1)
}

/// Completes the memory with the state that a fork must not inherit.
fn protect_memory(image: &Image, process: &Process) -> Result<()> {
    for [start, end] in process.guards.iter().copied() {
        call!(image, SYS_madvise, start, end - start, MADV_GUARD_INSTALL)
            .about(format_args!("installing the guard region at {start:#x}"))?;
    }
    restore_accounting(image, process).about("protecting its read-only memory")
}

/// Charges the private mappings that were writable earlier to the commit limit again. The kernel
/// merges only mappings that agree in this, and anonymous ones stay charged only if they have pages.
fn restore_accounting(image: &Image, process: &Process) -> Result<()> {
    for mapping in process.mappings.iter().filter(|it| it.has("ac") && !it.has("wr")) {
        let (start, size) = (mapping.start, mapping.end - mapping.start);
        let protection = flag_bits(mapping, &PROTECTION);
        // A memory limit or `PR_SET_MDWE` can refuse this, which must not prevent the restart.
        let _ = call!(image, SYS_mprotect, start, size, protection | PROT_WRITE);
        call!(image, SYS_mprotect, start, size, protection)?;
    }
    Ok(())
}

/// Returns the numbers of the bits that are set.
fn bits(set: u64) -> impl Iterator<Item = u32> {
    (0..u64::BITS).filter(move |bit| set >> bit & 1 != 0)
}

fn apply_settings(image: &Image, settings: &Settings) -> Result<()> {
    let set = |option: i32, value: u64| call!(image, SYS_prctl, option, value).map(drop);
    // These only affect speed, or may need a right that the caller lacks.
    let _ = set(libc::PR_SET_THP_DISABLE, settings.no_huge_pages.into());
    let _ = fs::write(proc::path(image.pid, "oom_score_adj"), settings.oom_score_adj.to_string());
    set(libc::PR_SET_CHILD_SUBREAPER, settings.is_subreaper.into())?;
    for command in bits(settings.membarrier) {
        call!(image, SYS_membarrier, 1_u64 << command).about("registering for membarrier()")?;
    }
    if settings.deny_write_execute != 0 {
        set(libc::PR_SET_MDWE, settings.deny_write_execute)?;
    }
    drop_capabilities(image, settings).about("dropping its capabilities")?;
    if settings.no_new_privs {
        set(libc::PR_SET_NO_NEW_PRIVS, 1)?;
    }
    Ok(())
}

/// Leaves the process those of its saved capabilities that the caller has.
fn drop_capabilities(image: &Image, settings: &Settings) -> Result<()> {
    let own = Fields::read(image.pid, "status")?;
    // The capabilities of a user's namespace only serve the restart.
    let available = if nix::unistd::geteuid().is_root() { own.radix("CapPrm", 16)? } else { 0 };
    let [inheritable, permitted, effective, bounding, ambient] = settings.capabilities;
    for capability in bits(own.radix("CapBnd", 16)? & !bounding) {
        call!(image, SYS_prctl, libc::PR_CAPBSET_DROP, capability)?;
    }
    if settings.securebits != 0 {
        call!(image, SYS_prctl, libc::PR_SET_SECUREBITS, settings.securebits)?;
    }
    let sets = [effective, permitted, inheritable & bounding].map(|set| set & available);
    let halves = [sets.map(|set| set as u32), sets.map(|set| (set >> 32) as u32)];
    let data: Vec<u8> = halves.as_flattened().iter().flat_map(|half| half.to_le_bytes()).collect();
    call!(image, SYS_capset, Arg::Data(&words(&[CAPABILITY_VERSION.into()])), Arg::Data(&data))?;
    for capability in bits(ambient & available) {
        call!(image, SYS_prctl, libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_RAISE, capability)?;
    }
    Ok(())
}

fn start_timers(image: &Image, process: &Process) -> Result<()> {
    for (which, timer) in process.interval_timers.iter().enumerate() {
        if *timer != Default::default() {
            // Only this timer waits for the delivery of its signal, and only it forgets its period.
            let setting = setting(*timer, 1000, which == libc::ITIMER_REAL as usize);
            call!(image, SYS_setitimer, which, Arg::Data(&setting), 0)?;
        }
    }
    if process.timers.is_empty() {
        return Ok(());
    }
    call!(image, SYS_prctl, PR_TIMER_CREATE_RESTORE_IDS, true)?;
    for timer in &process.timers {
        let event = words(&[
            timer.value,
            u64::from(timer.signal) | u64::from(timer.notify) << 32,
            timer.thread.into(),
            0,
            0,
            0,
            0,
            0,
        ]);
        call!(
            image,
            SYS_timer_create,
            timer.clock,
            Arg::Data(&event),
            Arg::Data(&timer.id.to_le_bytes())
        )?;
        let setting = setting(timer.countdown, 1, false);
        call!(image, SYS_timer_settime, timer.id, 0, Arg::Data(&setting), 0)?;
    }
    call!(image, SYS_prctl, PR_TIMER_CREATE_RESTORE_IDS, false).map(drop)
}

/// Sets the resource limits, but none above the caller's hard limit.
fn apply_limits(image: &Image, settings: &Settings) -> Result<()> {
    for (resource, saved) in settings.limits.iter().enumerate() {
        let own = call!(image, SYS_prlimit64, 0, resource, 0, Arg::Room(16))?;
        let hard = crate::image::word_at(&own.buffers[0], 1);
        call!(
            image,
            SYS_prlimit64,
            0,
            resource,
            Arg::Data(&words(&saved.map(|it| it.min(hard)))),
            0
        )?;
    }
    Ok(())
}

fn steer(process: &Process, file: &str, text: &str) -> Result<()> {
    let path = proc::path(process.identity.id, file);
    mosix::system::write_once(&path, &format!("{text}\n"))
        .map_err(Error::from)
        .about(path.display())
}

/// Returns the other node on which the process ran, or that of its reservation. If that is gone and
/// home is short of memory, the node with the most free memory takes its place.
fn choose_node(placement: &Placement, process: &Process, is_home_short: bool) -> Option<u16> {
    let system = System::at("/");
    let is_usable = |id: u16| {
        system.me().is_ok_and(|me| me != Some(id))
            && system.require_reachable(Place::Node(id)).is_ok()
    };
    let roomiest = || {
        let nodes = system.nodes().ok()?.into_iter().filter(|node| is_usable(node.id));
        nodes.max_by_key(|node| node.mem).map(|node| node.id).filter(|_| is_home_short)
    };
    let saved = Some(process.placement.node).filter(|id| *id != 0)?;
    placement.reserved_node(process).or(Some(saved)).filter(|id| is_usable(*id)).or_else(roomiest)
}

fn restore_rules(process: &Process) -> Result<()> {
    let mut rules = manifest::Placement::RULES.into_iter().zip(&process.placement.rules);
    rules.try_for_each(|(file, text)| steer(process, file, text))
}

/// Sends a running process with shared memory to its node, and leaves a process that no user has
/// placed to the balancer.
pub(super) fn release_placement(placement: &Placement, process: &Process) {
    let is_late = process.mappings.iter().any(Mapping::may_write_file);
    let is_free = !process.placement.is_ordered && process.placement.rules[0] == "0";
    let request = match choose_node(placement, process, false) {
        _ if is_free && placement.is_remote(process) => "balance".into(),
        Some(_) if is_free && !is_late => "balance".into(),
        Some(node) if !is_free && is_late => node.to_string(),
        _ => return,
    };
    // The process may have exited.
    let _ = steer(process, "goto", &request);
}
