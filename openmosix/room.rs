// SPDX-License-Identifier: GPL-2.0-only

//! The memory that processes can still get on this node, at a safe distance from the OOM killer.
//!
//! The balancer works with samples and trends. These functions measure, because a program can take
//! all memory between two samples.

use crate::{
    balance::{
        load::NodeMemory,
        quota::GuestQuota, //
    },
    cluster::{
        self,
        settings::exempts_remote, //
    },
    sys::{
        self, machine,
        mm::GroupLimit,
        room::GroupMemory,
        wait::{
            poll_until,
            Deadline, //
        },
    },
};
use kernel::sync::atomic::{
    Atomic,
    Full,
    Relaxed, //
};

/// The bytes of a process that may always return. It is no more of a risk than a new program.
const SMALL: u64 = 4 << 20;

/// The bytes that returning processes have yet to install.
static RETURNING: Atomic<u64> = Atomic::new(0);

/// Returns the bytes that can still be allocated on this node.
pub(crate) fn on_node() -> u64 {
    let memory = NodeMemory {
        free: machine::free_memory(),
        total: machine::memory(),
        pressure: 0,
    };
    memory.headroom(machine::cpus(), sys::room::free_swap())
}

fn as_node(group: GroupMemory) -> NodeMemory {
    NodeMemory {
        free: group.free,
        total: group.limit,
        pressure: 0,
    }
}

fn within(group: Option<GroupMemory>) -> u64 {
    let in_group = |it: GroupMemory| as_node(it).headroom(machine::cpus(), it.swap);
    on_node().min(group.map_or(u64::MAX, in_group))
}

/// Returns the bytes that the current task, which is a guest, can still allocate.
pub(crate) fn for_guest() -> u64 {
    within(sys::room::own_group_memory())
}

/// Like [`for_guest`], for a worker that acts on behalf of guests.
pub(crate) fn in_slice() -> u64 {
    within(sys::room::slice_memory())
}

/// Returns the bytes that the current guest could have if it were alone on this node.
pub(crate) fn guest_capacity() -> u64 {
    let group = sys::room::own_group_memory();
    group.map_or(cluster::memory(), as_node).capacity()
}

/// Returns the limits of `openmosix.slice`. Only workers may call this.
pub(crate) fn guest_quota() -> GuestQuota {
    GuestQuota {
        cpus: Some(sys::room::slice_cpus()).filter(|cpus| *cpus != u32::MAX),
        memory: guest_memory(),
    }
}

/// Returns the memory limit of [`guest_quota`] alone, which is much quicker.
pub(crate) fn guest_memory() -> Option<NodeMemory> {
    sys::room::slice_memory().map(as_node)
}

/// Waits for at most `ms` until `has_room` holds. A fatal signal ends the wait.
pub(crate) fn wait(ms: u32, has_room: impl FnMut() -> bool) {
    // The caller repeats its access in any case.
    let _ = poll_until(Deadline::ms(ms), ms, has_room);
}

/// Returns whether a process with `bytes` of memory could return to this node now.
pub(crate) fn fits_home(bytes: u64) -> bool {
    fits_beside(bytes, RETURNING.load(Relaxed))
}

/// Returns `limit`, unless the administrator has exempted the use of other nodes.
pub(crate) fn remote_limit(limit: GroupLimit) -> GroupLimit {
    match exempts_remote() {
        true => GroupLimit::Exempt,
        false => limit,
    }
}

/// Returns whether the control group of the current deputy could hold the `bytes` of its guest.
/// Without the exemption it holds them already.
pub(crate) fn fits_group(bytes: u64) -> bool {
    let group = || sys::room::own_group_memory();
    let fits = |it: GroupMemory| bytes <= it.free.saturating_add(it.swap);
    bytes <= SMALL || !exempts_remote() || group().is_none_or(fits)
}

fn fits_beside(bytes: u64, others: u64) -> bool {
    bytes <= SMALL || bytes.saturating_add(others) <= on_node()
}

/// The room of a returning process, which other returns cannot count on.
pub(crate) struct ReturnRoom {
    promised: u64,
    installed: u64,
}

impl ReturnRoom {
    /// Takes the room for a process with `needed` bytes, if there is enough. Only its `own` bytes
    /// are set aside, because each member of a family counts the memory that all share.
    pub(crate) fn take(needed: u64, own: u64) -> Option<Self> {
        let promised = own.min(needed).min(sys::room::commit_limit());
        let others = RETURNING.fetch_add(promised, Full);
        let room = Self {
            promised,
            installed: 0,
        };
        fits_beside(needed, others).then_some(room)
    }

    /// Records that `bytes` are being installed. Returns false if the room has gone meanwhile.
    pub(crate) fn install(&mut self, bytes: u64) -> bool {
        let kept = bytes.min(self.promised);
        RETURNING.fetch_sub(kept, Relaxed);
        self.promised -= kept;
        self.installed += bytes;
        self.installed <= SMALL || on_node() > 0
    }
}

impl Drop for ReturnRoom {
    fn drop(&mut self) {
        RETURNING.fetch_sub(self.promised, Relaxed);
    }
}
