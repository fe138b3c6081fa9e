// SPDX-License-Identifier: GPL-2.0-only

//! The state that a checkpoint needs in addition to the image of a migration.
//!
//! C header:
//! [`include/linux/openmosix/checkpoint.h`](srctree/include/linux/openmosix/checkpoint.h)

use crate::wire::{
    checkpoint::{
        RestartKind,
        RestartRecord,
        MAX_QUEUED,
        QUEUED_INFO, //
    },
    Code, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    error::to_result,
    prelude::*,
    task::Task, //
};

/// The per-thread state that only the home node has.
pub(crate) type RawHomeState = bindings::openmosix_home_state;
/// The attributes of a mapped file.
pub(crate) type MappedFileStat = bindings::openmosix_mapped_file;

const _: () = {
    assert!(size_of::<bindings::kernel_siginfo>() == QUEUED_INFO);
    assert!(RestartKind::None as u32 == bindings::openmosix_restart_kind_OPENMOSIX_RESTART_NONE);
    assert!(RestartKind::Sleep as u32 == bindings::openmosix_restart_kind_OPENMOSIX_RESTART_SLEEP);
    assert!(RestartKind::Poll as u32 == bindings::openmosix_restart_kind_OPENMOSIX_RESTART_POLL);
    assert!(RestartKind::Other as u32 == bindings::openmosix_restart_kind_OPENMOSIX_RESTART_OTHER);
};

impl From<bindings::openmosix_restart> for RestartRecord {
    fn from(from: bindings::openmosix_restart) -> Self {
        Self {
            kind: Code::from_number(from.kind),
            number: from.number,
            addr: from.addr,
            left_ns: from.left_ns,
        }
    }
}

impl From<RestartRecord> for bindings::openmosix_restart {
    fn from(from: RestartRecord) -> Self {
        Self {
            kind: from.kind.number(),
            number: from.number,
            addr: from.addr,
            left_ns: from.left_ns,
        }
    }
}

safe_calls! {
    /// Returns whether the current process, which runs at home, has disabled huge pages.
    huge_is_disabled = openmosix_huge_is_disabled() -> bool;
    /// Tests and clears whether [`unstop_threads`] has woken the current task.
    end_unstop = openmosix_end_unstop() -> bool;
    /// Makes the current process the peer of one of its Unix sockets, in place of a reaped one with
    /// the same id. Returns 0 or a negative error number.
    become_peer = openmosix_become_peer(descriptor: u32) -> i32;
}

/// Returns the state that `getsockopt()` does not report for a socket of the current task.
pub(crate) fn hidden_state(descriptor: u32) -> Result<bindings::openmosix_hidden_state> {
    let mut state = bindings::openmosix_hidden_state::default();
    // SAFETY: `state` is valid for writes.
    to_result(unsafe { bindings::openmosix_hidden_state_get(descriptor, &mut state) })?;
    Ok(state)
}

/// Returns the home state of a thread, which must be stopped for the result to be meaningful.
pub(crate) fn home_state(thread: &Task) -> RawHomeState {
    let mut state = RawHomeState::default();
    // SAFETY: The reference keeps the task alive, and `state` is valid for writes.
    unsafe { bindings::openmosix_home_state_get(thread.as_ptr(), &mut state) };
    state
}

/// Installs the home state of the current task.
pub(crate) fn set_home_state(state: &RawHomeState) -> Result {
    // SAFETY: Acts on `current`; the C function validates the values.
    to_result(unsafe { bindings::openmosix_home_state_set(state) })
}

/// Returns the signals that are pending for a thread or, with `shared`, for its process.
///
/// # Errors
///
/// `E2BIG` if there are more than [`MAX_QUEUED`].
pub(crate) fn queued_signals(thread: &Task, shared: bool) -> Result<KVVec<u8>> {
    let mut infos = KVVec::<u8>::new();
    loop {
        let capacity = (infos.len() / QUEUED_INFO) as u32;
        let room = infos.as_mut_ptr().cast();
        // SAFETY: The reference keeps the task alive, and there is room for `capacity` signals.
        let count =
            unsafe { bindings::openmosix_queued_signals(thread.as_ptr(), shared, room, capacity) };
        if count <= capacity {
            infos.truncate(count as usize * QUEUED_INFO);
            return Ok(infos);
        }
        if count as usize > MAX_QUEUED {
            return Err(E2BIG);
        }
        infos = KVVec::from_elem(0, count as usize * QUEUED_INFO, GFP_KERNEL)?;
    }
}

/// Queues a signal for the current thread or, with `shared`, for its process.
pub(crate) fn queue_signal(info: &[u8; QUEUED_INFO], shared: bool) -> Result {
    // SAFETY: `info` has the size of a siginfo, and the C function validates the signal number.
    to_result(unsafe { bindings::openmosix_queue_signal(info.as_ptr().cast(), shared) })
}

/// Reads the file that the current task maps at `addr`, from `offset` to at most `end`. Advances
/// `offset` past a hole. Returns the file's attributes and the number of bytes.
pub(crate) fn read_mapped_file(
    addr: u64,
    offset: &mut u64,
    end: u64,
    to: &mut [u8],
) -> Result<(MappedFileStat, usize)> {
    let (mut stat, data) = (MappedFileStat::default(), to.as_mut_ptr().cast());
    // SAFETY: `current` has an address space, and all pointers are valid for writes.
    let len = unsafe {
        bindings::openmosix_read_mapped_file(addr as usize, offset, end, data, to.len(), &mut stat)
    };
    let len = usize::try_from(len).map_err(|_| Error::from_errno(len as i32))?;
    Ok((stat, len))
}

/// Wakes the threads of a process that job control has stopped, so that they run the resume hook.
/// They stop again before they enter user mode.
pub(crate) fn unstop_threads(task: &Task) {
    // SAFETY: The reference keeps the `task_struct` valid, even after the task has exited.
    unsafe { bindings::openmosix_unstop_threads(task.as_ptr()) };
}

/// Returns whether `other` runs as root, or as the user who owns `task`.
pub(crate) fn has_same_owner(task: &Task, other: &Task) -> bool {
    // SAFETY: The references keep the tasks alive.
    unsafe { bindings::openmosix_has_same_owner(task.as_ptr(), other.as_ptr()) }
}

/// Returns whether the process of `ancestor` is an ancestor of `task`.
pub(crate) fn descends_from(task: &Task, ancestor: &Task) -> bool {
    // SAFETY: The references keep the tasks alive.
    unsafe { bindings::openmosix_descends_from(task.as_ptr(), ancestor.as_ptr()) }
}

/// Returns whether two tasks are or were threads of one process.
pub(crate) fn is_same_process(task: &Task, other: &Task) -> bool {
    // SAFETY: The references keep the tasks alive, and the field never changes.
    unsafe { (*task.as_ptr()).signal == (*other.as_ptr()).signal }
}

/// Returns a number that changes whenever `task` executes a program.
pub(crate) fn exec_id(task: &Task) -> u64 {
    // SAFETY: The reference keeps the task alive. The kernel writes the field with `WRITE_ONCE()`.
    unsafe { core::ptr::read_volatile(&raw const (*task.as_ptr()).self_exec_id) }
}

/// Sends a signal to the process of `task` on behalf of the kernel. Does not sleep.
pub(crate) fn notify(task: &Task, signal: u32) {
    let privileged = core::ptr::without_provenance_mut(1);
    // SAFETY: The reference keeps the task alive. The pointer is `SEND_SIG_PRIV`, and signals
    // outside the valid range are not sent.
    unsafe {
        if (1..=super::signal::COUNT as u32).contains(&signal) {
            let process = bindings::pid_type_PIDTYPE_TGID;
            bindings::do_send_sig_info(signal as c_int, privileged, task.as_ptr(), process);
        }
    }
}

/// Returns the offsets of the current task's monotonic and boot-time clocks from this node's, in
/// nanoseconds.
pub(crate) fn time_offsets() -> (i64, i64) {
    let (mut monotonic, mut boottime) = (0, 0);
    // SAFETY: `current` has namespaces, and both pointers are valid for writes.
    unsafe { bindings::openmosix_time_offsets(&mut monotonic, &mut boottime) };
    (monotonic, boottime)
}
