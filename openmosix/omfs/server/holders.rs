// SPDX-License-Identifier: GPL-2.0-only

//! Records on each disk which hard clients have been absent while another program took a lock.
//!
//! The [history](super::lock_history) ends with its boot. Without this record, a client that returns
//! only after the next reboot would restore a lock that another program has had meanwhile.
//!
//! No lock waits for a disk that cannot be written. A worker updates its record later.

use super::{
    restart,
    session, //
};
use crate::{
    cluster,
    sys::{
        mfs::vfs::{
            self,
            VfsSuper, //
        },
        workqueue::{
            self,
            BACKGROUND, //
        },
    },
    wire::id::NodeId,
};
use kernel::{
    impl_has_delayed_work, new_delayed_work, new_mutex,
    prelude::*,
    rbtree::RBTree,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// The interval at which the worker retries the pending updates.
const RETRY_MS: u32 = 1_000;

/// The entry of one client.
struct HolderEntry {
    node: u16,
    /// The boot in which a lock was first granted in its absence, or zero.
    absent_in: u64,
}

const HOLDER_BYTES: usize = size_of::<u16>() + size_of::<u64>();

impl HolderEntry {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (node, boot) = bytes.split_first_chunk()?;
        Some(Self {
            node: u16::from_le_bytes(*node),
            absent_in: u64::from_le_bytes(boot.try_into().ok()?),
        })
    }

    fn encode(&self, bytes: &mut KVec<u8>) -> Result {
        bytes.extend_from_slice(&self.node.to_le_bytes(), GFP_KERNEL)?;
        Ok(bytes.extend_from_slice(&self.absent_in.to_le_bytes(), GFP_KERNEL)?)
    }
}

/// An update that is left to the worker.
#[derive(Clone, Copy, Default)]
struct PendingRecord {
    notes_absent: bool,
    /// Finds the disk under another device number. Zero if it could be mistaken for a clone.
    disk: u64,
}

#[pin_data]
struct HolderRecords {
    /// Serialises the updates.
    #[pin]
    updating: Mutex<()>,
    /// By the key of the device.
    #[pin]
    pending: Mutex<RBTree<u64, PendingRecord>>,
    #[pin]
    work: DelayedWork<Self>,
}

static RECORDS: SetOnce<Arc<HolderRecords>> = SetOnce::new();

static REVISION: Atomic<u64> = Atomic::new(0);

/// Changes with every record. A client that has been present on a device may have become absent while
/// its disk had another device number.
pub(super) fn revision() -> u64 {
    REVISION.load(Relaxed)
}

pub(super) fn start() -> Result {
    let records = pin_init!(HolderRecords {
        updating <- new_mutex!((), "HolderRecords::updating"),
        pending <- new_mutex!(RBTree::new(), "HolderRecords::pending"),
        work <- new_delayed_work!("HolderRecords::work"),
    });
    RECORDS.populate(Arc::pin_init(records, GFP_KERNEL)?);
    Ok(())
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for HolderRecords { self.work }
}

impl WorkItem for HolderRecords {
    type Pointer = Arc<Self>;

    fn run(records: Arc<Self>) {
        if cluster::id_self().is_none() {
            return;
        }
        let next = |last: Option<u64>| {
            let pending = records.pending.lock();
            let mut disks = pending.iter().map(|(device, it)| (*device, it.disk));
            disks.find(|(device, _)| Some(*device) > last)
        };
        core::iter::successors(next(None), |(device, _)| next(Some(*device)))
            .for_each(|(device, disk)| vfs::visit_disk(device, disk));
        schedule_retry(RETRY_MS);
    }
}

fn records() -> Result<&'static Arc<HolderRecords>> {
    RECORDS.as_ref().ok_or(ENOMEM)
}

/// Has the pending updates made in `ms`, provided that this node is on by then.
pub(super) fn schedule_retry(ms: u32) {
    if let Some(records) = RECORDS.as_ref().filter(|it| !it.pending.lock().is_empty()) {
        workqueue::run_after_on(&BACKGROUND, records.clone(), ms);
    }
}

fn read(sb: &VfsSuper) -> Result<KVec<HolderEntry>> {
    let mut holders = KVec::new();
    let bytes = loop {
        let size = match vfs::read_holders(sb, &mut []) {
            Err(error) if error == ENODATA => return Ok(holders),
            size => size? as usize,
        };
        let mut bytes = KVec::from_elem(0, size, GFP_KERNEL)?;
        match vfs::read_holders(sb, &mut bytes) {
            // Another client has been added.
            Err(error) if error == ERANGE => {}
            result => break result.and(Ok(bytes))?,
        }
    };
    for holder in bytes.chunks(HOLDER_BYTES).filter_map(HolderEntry::decode) {
        holders.push(holder, GFP_KERNEL)?;
    }
    Ok(holders)
}

/// Returns the record that `sb` should have, if it differs. Only a new lock `notes_absent` clients.
fn revised(sb: &VfsSuper, notes_absent: bool) -> Result<Option<KVec<HolderEntry>>> {
    let (mut holders, mut has_changed) = (read(sb)?, false);
    let present = session::lock_holders(vfs::device_key(sb))?;
    for holder in &mut holders {
        let absent_in = match present.iter().any(|(node, _)| node.get() == holder.node) {
            true => 0,
            false if notes_absent && holder.absent_in == 0 => restart::boot(),
            false => holder.absent_in,
        };
        has_changed |= core::mem::replace(&mut holder.absent_in, absent_in) != absent_in;
    }
    for (node, is_hard) in present {
        let node = node.get();
        if is_hard && holders.iter().all(|it| it.node != node) {
            holders.push(HolderEntry { node, absent_in: 0 }, GFP_KERNEL)?;
            has_changed = true;
        }
    }
    Ok(has_changed.then_some(holders))
}

/// Updates the record of `sb`, or leaves that to the worker if the disk cannot take it now.
fn write(sb: &VfsSuper, notes_absent: bool) -> Result {
    let guard = records()?.updating.lock();
    let store = || -> Result<bool> {
        let Some(holders) = revised(sb, notes_absent)? else {
            return Ok(false);
        };
        let mut bytes = KVec::new();
        holders.iter().try_for_each(|it| it.encode(&mut bytes))?;
        vfs::write_holders(sb, &bytes)?;
        REVISION.add(1, Relaxed);
        Ok(true)
    };
    let result = store();
    drop(guard);
    match result {
        Ok(true) => vfs::sync_holders(sb).map(drop),
        Err(error) if [EAGAIN, ENOSPC, ENOMEM].contains(&error) => {
            postpone_on(sb, notes_absent).and(Err(error))
        }
        result => result.map(drop),
    }
}

fn postpone_on(sb: &VfsSuper, notes_absent: bool) -> Result {
    let disk = match vfs::has_clone(sb) {
        true => 0,
        false => vfs::disk_key(sb),
    };
    postpone(vfs::device_key(sb), |record| {
        record.notes_absent |= notes_absent;
        record.disk = disk;
    })
}

fn postpone(device: u64, update: impl FnOnce(&mut PendingRecord)) -> Result {
    let mut pending = records()?.pending.lock();
    let mut record = pending.get(&device).copied().unwrap_or_default();
    update(&mut record);
    pending.try_create_and_insert(device, record, GFP_KERNEL)?;
    drop(pending);
    if cluster::id_self().is_some() {
        schedule_retry(RETRY_MS);
    }
    Ok(())
}

fn log_failure(result: Result) {
    match result {
        Err(error) if error != EOPNOTSUPP && error != EAGAIN => pr_warn_ratelimited!(
            "cannot record the clients that have locks on a disk ({error:?}); \
             after a reboot, they may lose a lock, or restore one that another program has had\n"
        ),
        _ => {}
    }
}

/// Has the record of `device` updated for a client that has recovered or become hard.
pub(super) fn note_change(device: u64) {
    log_failure(postpone(device, |_| ()));
}

/// Records the clients that have begun to lock files on `sb`.
#[inline(never)]
pub(super) fn note_present(sb: &VfsSuper) {
    log_failure(write(sb, false));
}

/// Records the clients that are absent while a new lock on `sb` is granted. Unless that `is_urgent`, it
/// is left until this node is on.
#[inline(never)]
pub(super) fn note_absent(sb: &VfsSuper, is_urgent: bool) {
    let result = read(sb).and_then(|holders| {
        if holders.iter().all(|it| it.absent_in != 0) || revised(sb, true)?.is_none() {
            Ok(())
        } else if is_urgent || cluster::id_self().is_some() {
            write(sb, true)
        } else {
            postpone_on(sb, true)
        }
    });
    log_failure(result);
}

/// Updates the record of `sb` if that is pending for `device`.
pub(in crate::omfs) fn retry(sb: &VfsSuper, device: u64) {
    let take = |records: &Arc<HolderRecords>| records.pending.lock().remove(&device);
    if let Some(PendingRecord { notes_absent, .. }) = RECORDS.as_ref().and_then(take) {
        // A lack of space has been logged at the first attempt.
        log_failure(write(sb, notes_absent).or_else(|it| (it == ENOSPC).then_some(()).ok_or(it)));
    }
}

/// Fails with `ENOLCK` if an earlier boot has granted a lock on `sb` in the absence of `node`, and
/// with `EOPNOTSUPP` if this node `has_rebooted` and no disk could have recorded that.
#[inline(never)]
pub(super) fn check_present(sb: &VfsSuper, node: NodeId, has_rebooted: bool) -> Result {
    let holders = match read(sb) {
        Err(error) if error == EOPNOTSUPP && (!has_rebooted || vfs::is_volatile(sb)) => {
            return Ok(())
        }
        holders => holders?,
    };
    match holders.iter().find(|it| it.node == node.get()) {
        Some(holder) if ![0, restart::boot()].contains(&holder.absent_in) => Err(ENOLCK),
        _ => Ok(()),
    }
}
