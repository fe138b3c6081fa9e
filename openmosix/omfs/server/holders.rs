// SPDX-License-Identifier: GPL-2.0-only

//! Records on each disk which hard clients have been absent while another program took a lock.
//!
//! The [history](super::lock_history) ends with its boot. Without this record, a client that returns
//! only after the next reboot would restore a lock that another program has had meanwhile.

use super::{
    restart,
    session, //
};
use crate::{
    sys::{
        mfs::vfs::{
            self,
            VfsPath, //
        },
        wait::sleep_ms, //
    },
    wire::id::NodeId, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::{
        Mutex,
        SetOnce, //
    },
};

/// The interval at which a lock request checks for the end of a freeze.
const THAW_MS: u32 = 100;

/// The entry of one client.
struct Holder {
    node: u16,
    /// The boot in which a lock was first granted in its absence, or zero.
    absent_in: u64,
}

const NODE_BYTES: usize = size_of::<u16>();
const HOLDER_BYTES: usize = NODE_BYTES + size_of::<u64>();

impl Holder {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (node, boot) = bytes.split_first_chunk()?;
        Some(Self {
            node: u16::from_le_bytes(*node),
            absent_in: u64::from_le_bytes(boot.try_into().ok()?),
        })
    }

    fn is_newly_absent(&self) -> bool {
        self.absent_in == 0 && !session::has_lock_holder(self.node)
    }
}

/// Serialises the updates of all records.
static HOLDERS: SetOnce<Pin<KBox<Mutex<()>>>> = SetOnce::new();

pub(super) fn start() -> Result {
    HOLDERS.populate(KBox::pin_init(new_mutex!((), "HOLDERS"), GFP_KERNEL)?);
    Ok(())
}

fn read(disk: &VfsPath) -> Result<KVec<Holder>> {
    let mut holders = KVec::new();
    let bytes = loop {
        let size = match vfs::read_holders(disk, &mut []) {
            Err(error) if error == ENODATA => return Ok(holders),
            size => size? as usize,
        };
        let mut bytes = KVec::from_elem(0, size, GFP_KERNEL)?;
        match vfs::read_holders(disk, &mut bytes) {
            // Another client has been added.
            Err(error) if error == ERANGE => {}
            result => break result.and(Ok(bytes))?,
        }
    };
    for holder in bytes.chunks(HOLDER_BYTES).filter_map(Holder::decode) {
        holders.push(holder, GFP_KERNEL)?;
    }
    Ok(holders)
}

/// Applies `change` to the record of `disk`, and stores the result if it returns true.
fn update(disk: &VfsPath, change: impl FnOnce(&mut KVec<Holder>) -> Result<bool>) -> Result {
    let guard = HOLDERS.as_ref().ok_or(ENOMEM)?.lock();
    let mut holders = read(disk)?;
    if !change(&mut holders)? {
        return Ok(());
    }
    let mut bytes = KVec::new();
    for holder in &holders {
        bytes.extend_from_slice(&holder.node.to_le_bytes(), GFP_KERNEL)?;
        bytes.extend_from_slice(&holder.absent_in.to_le_bytes(), GFP_KERNEL)?;
    }
    vfs::write_holders(disk, &bytes)?;
    drop(guard);
    vfs::sync_holders(disk).map(drop)
}

fn log_failure(result: Result) {
    match result {
        Err(error) if ![EOPNOTSUPP, EROFS, EAGAIN, EINTR].contains(&error) => pr_warn_ratelimited!(
            "cannot record the clients that have locks on a disk ({error:?}); \
             after a reboot, they may restore a lock that another program has had\n"
        ),
        _ => {}
    }
}

/// Records that `node` has been granted a lock on `disk`, or has restored one.
#[inline(never)]
pub(super) fn note_present(disk: &VfsPath, node: NodeId, is_hard: bool) {
    let node = node.get();
    log_failure(update(disk, |holders| {
        if let Some(holder) = holders.iter_mut().find(|it| it.node == node) {
            return Ok(core::mem::take(&mut holder.absent_in) != 0);
        }
        holders.push(Holder { node, absent_in: 0 }, GFP_KERNEL)?;
        Ok(is_hard)
    }));
}

/// Records the clients that are absent while a new lock on `disk` is granted. Waits for a thaw killably.
#[inline(never)]
pub(super) fn note_absent(disk: &VfsPath) {
    let mark = |holders: &mut KVec<Holder>| {
        let absent = holders.iter_mut().filter(|it| it.is_newly_absent());
        Ok(absent.map(|it| it.absent_in = restart::boot()).count() != 0)
    };
    log_failure(read(disk).and_then(|holders| {
        if !holders.iter().any(Holder::is_newly_absent) {
            return Ok(());
        }
        loop {
            match update(disk, mark) {
                Err(error) if error == EAGAIN => sleep_ms(THAW_MS)?,
                result => return result,
            }
        }
    }));
}

/// Fails with `ENOLCK` if an earlier boot has granted a lock on `disk` in the absence of `node`.
#[inline(never)]
pub(super) fn check_present(disk: &VfsPath, node: NodeId) -> Result {
    let holders = match read(disk) {
        Err(error) if error == EOPNOTSUPP => return Ok(()),
        holders => holders?,
    };
    match holders.iter().find(|it| it.node == node.get()) {
        Some(holder) if ![0, restart::boot()].contains(&holder.absent_in) => Err(ENOLCK),
        _ => Ok(()),
    }
}
