// SPDX-License-Identifier: GPL-2.0-only

//! How strong this machine is.

use kernel::{
    bindings,
    error::{
        to_result,
        Result, //
    },
    page::PAGE_SIZE,
    str::{
        CStr,
        CStrExt, //
    },
    time::NSEC_PER_MSEC, //
};

/// Processors that are on.
pub(crate) fn cpus() -> u16 {
    // SAFETY: Always safe to call.
    let cpus = unsafe { bindings::num_online_cpus() };
    u16::try_from(cpus).unwrap_or(u16::MAX)
}

/// Returns the number of online cores, without efficiency cores.
pub(crate) fn cores() -> u16 {
    // SAFETY: Always safe to call.
    let cores = unsafe { bindings::openmosix_fast_cores() };
    u16::try_from(cores).unwrap_or(u16::MAX)
}

/// Returns whether the processor can make `CPUID` fault.
pub(crate) fn can_trap_cpuid() -> bool {
    // SAFETY: Always safe to call.
    unsafe { bindings::openmosix_can_trap_cpuid() }
}

/// Tasks of users that run or wait for a processor, guests among them.
pub(crate) fn running() -> u32 {
    // SAFETY: Always safe to call.
    unsafe { bindings::openmosix_running(false) }
}

/// Like [`running`], without the parent of the current task and the other stages of its pipeline.
pub(crate) fn rivals() -> u32 {
    // SAFETY: Always safe to call.
    unsafe { bindings::openmosix_running(true) }
}

/// Bytes of memory.
pub(crate) fn memory() -> u64 {
    let mut info = bindings::sysinfo::default();
    // SAFETY: `info` is valid.
    unsafe { bindings::si_meminfo(&raw mut info) };
    info.totalram as u64 * PAGE_SIZE as u64
}

/// Bytes of memory that programs could still get.
pub(crate) fn free_memory() -> u64 {
    // SAFETY: Always safe to call.
    let pages = unsafe { bindings::si_mem_available() };
    u64::try_from(pages).unwrap_or(0) * PAGE_SIZE as u64
}

/// Per mille of the last ten seconds in which some task waited for memory; 0 if the kernel does not know.
pub(crate) fn memory_pressure() -> u16 {
    // SAFETY: Always safe to call.
    let pressure = unsafe { bindings::openmosix_memory_pressure() };
    u16::try_from(pressure.min(1_000)).unwrap_or(1_000)
}

/// Nanoseconds since boot, by the monotonic clock.
pub(crate) fn now_ns() -> i64 {
    // SAFETY: Always safe to call outside of NMI context.
    unsafe { bindings::ktime_get() }
}

/// Milliseconds since boot, by the monotonic clock: the time that the balancer is told.
pub(crate) fn now_ms() -> u64 {
    u64::try_from(now_ns() / NSEC_PER_MSEC).unwrap_or(0)
}

/// The release of the running kernel, as `uname -r` shows it.
pub(crate) fn linux() -> &'static str {
    // SAFETY: The release is written during boot only.
    let release: &'static [_; 65] =
        unsafe { &*(&raw const bindings::init_uts_ns.name.release).cast() };
    kernel::str::CStr::from_bytes_until_nul(release)
        .ok()
        .and_then(|release| release.to_str().ok())
        .unwrap_or("unknown")
}

/// Returns the name of this host, followed by at least one zero.
pub(crate) fn host_name() -> [u8; 65] {
    // SAFETY: The semaphore lives for ever, and the name changes only while it is held for writing.
    unsafe {
        bindings::down_read(&raw mut bindings::uts_sem);
        let name = (&raw const bindings::init_uts_ns.name.nodename).cast::<[u8; 65]>();
        let name = name.read();
        bindings::up_read(&raw mut bindings::uts_sem);
        name
    }
}

/// A hash that kernels share which can exchange processes.
pub(crate) fn kind() -> [u8; 32] {
    let mut hash = [0; 32];
    // SAFETY: `hash` is room for a SHA-256.
    unsafe { bindings::openmosix_kind(hash.as_mut_ptr()) };
    hash
}

/// Returns EAX, EBX, ECX and EDX of `CPUID`, including the features that programs do not see.
pub(crate) fn cpuid(leaf: u32, subleaf: u32) -> [u32; 4] {
    let mut out = [0; 4];
    // SAFETY: `out` has room for the four registers.
    unsafe { bindings::openmosix_cpuid(leaf, subleaf, out.as_mut_ptr()) };
    out
}

/// Returns the value of the kernel parameter `openmosix.cpu=`, or an empty string.
pub(crate) fn cpu_parameter() -> &'static str {
    // SAFETY: The string is terminated and static. Only the parser of early parameters writes it,
    // and no reference outlives that parser's call into Rust.
    let value = unsafe { CStr::from_char_ptr(bindings::openmosix_cpu_parameter()) };
    value.to_str().unwrap_or("(not UTF-8)")
}

/// Makes the kernel answer `CPUID` for all programs. Called once, during initialization.
pub(crate) fn trap_cpuid() -> Result {
    // SAFETY: The initcall of openMosix may sleep, and runs before read-only data is protected.
    to_result(unsafe { bindings::openmosix_trap_cpuid() })
}
