// SPDX-License-Identifier: GPL-2.0-only

//! The cached data of a hard mount that the server has refused, as a full disk does.
//!
//! The writer gets the error, and the file stays usable, so the data cannot go there later: it would
//! overtake newer writes, and ignore locks. It waits in memory until it fits into a [`RescuedFile`],
//! or until its own file has been emptied or deleted.

use super::{
    changes::{
        Change,
        Effect, //
    },
    requests::Requester,
    rescued::RescuedFile,
    resume::BUSY_MS,
    session::FileServer, //
};
use crate::{
    sys::{
        mfs::call::FileCall,
        workqueue::{
            self,
            BACKGROUND, //
        },
    },
    wire::{
        codec::Field,
        file_ops::OpCode,
        files::{
            object_key,
            option,
            FileSystemStatus,
            ObjectKey,
            ObjectName, //
        },
        Records, //
    },
};
use kernel::{
    impl_has_delayed_work, new_delayed_work, new_spinlock,
    prelude::*,
    rbtree::{
        RBTree,
        RBTreeNodeReservation, //
    },
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        SpinLock, //
    },
    workqueue::{
        DelayedWork,
        WorkItem, //
    },
};

/// From this size on, the users who have such data get no write leases.
const LIMIT: usize = 64 << 20;

/// The user, the file, and a number that orders the writes.
type WriteKey = (u32, ObjectKey, u64);

/// One refused writeback.
#[derive(Clone)]
struct RefusedWrite {
    key: WriteKey,
    change: Arc<Change>,
    len: usize,
    /// The kernel log has the reason why its rescue fails.
    is_logged: bool,
}

/// See the module documentation.
#[pin_data]
pub(super) struct UnwrittenData {
    server: &'static FileServer,
    serial: Atomic<u64>,
    /// The total length of `writes`. Written under their lock.
    size: Atomic<usize>,
    #[pin]
    writes: SpinLock<RBTree<WriteKey, RefusedWrite>>,
    #[pin]
    work: DelayedWork<UnwrittenData>,
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for UnwrittenData { self.work }
}

/// Returns whether the server confirms that the target of `change` has been deleted.
#[inline(never)]
fn is_deleted(requester: Requester<'_>, change: &Change) -> bool {
    let mut call = FileCall::new(OpCode::Getattr, 0);
    call.request_mut().options = option::PROBE;
    match requester.send(&change.request.at, &mut call) {
        Ok(_) => call.reply().target.attr.nlink == 0,
        Err(error) => error == ESTALE,
    }
}

/// Returns the bytes that the user may add to `dir`.
#[inline(never)]
fn free_space(requester: Requester<'_>, dir: &ObjectName) -> Result<u64> {
    let mut buffer = [0; FileSystemStatus::MIN];
    let mut call = FileCall::new(OpCode::Statfs, 0);
    call.set_buffer(&mut buffer);
    requester.send(dir, &mut call)?;
    let records = Records::<FileSystemStatus>::new(&buffer)?;
    let status = records.iter().flatten().next().ok_or(EIO)?;
    Ok(match status.blocks {
        0 => u64::MAX,
        _ => status.bavail.saturating_mul(status.frsize.into()),
    })
}

impl UnwrittenData {
    pub(super) fn new(server: &'static FileServer) -> Result<Arc<Self>> {
        let data = pin_init!(Self {
            server,
            serial: Atomic::new(1),
            size: Atomic::new(0),
            writes <- new_spinlock!(RBTree::new(), "UnwrittenData::writes"),
            work <- new_delayed_work!("UnwrittenData::work"),
        });
        Arc::pin_init(data, GFP_KERNEL)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.size.load(Relaxed) == 0
    }

    /// Returns whether user `uid` may cache no further writes.
    pub(super) fn is_full_for(&self, uid: u32) -> bool {
        let mut writes = self.starting_at((uid, ObjectKey::default(), 0));
        self.size.load(Relaxed) >= LIMIT && writes.next().is_some_and(|it| it.key.0 == uid)
    }

    /// Keeps the data of the writeback in `call`.
    pub(super) fn keep(self: &Arc<Self>, call: &FileCall<'_>) -> Result {
        let change = Change::new(Effect::Content, call)?;
        let node = RBTreeNodeReservation::new(GFP_KERNEL)?;
        let (uid, file) = (change.uid(), object_key(&change.request.at));
        if self.group((uid, file, 0)).next().is_none() {
            pr_warn_ratelimited!(
                "node {} refuses cached data of {:?}, which stays in memory until the node has \
                 room for it in a new file\n",
                self.server.node,
                change.name()
            );
        }
        let write = RefusedWrite {
            key: (uid, file, self.serial.fetch_add(1, Relaxed)),
            change,
            len: call.size(),
            is_logged: false,
        };
        let mut writes = self.writes.lock();
        self.size.add(write.len, Relaxed);
        writes.insert(node.into_node(write.key, write));
        drop(writes);
        workqueue::run_after_on(&BACKGROUND, self.clone(), BUSY_MS);
        Ok(())
    }

    /// Iterates over the writes from `key` on, without holding the lock.
    fn starting_at(&self, mut key: WriteKey) -> impl Iterator<Item = RefusedWrite> + '_ {
        core::iter::from_fn(move || {
            let write = (self.writes.lock().cursor_lower_bound(&key)?.current().1).clone();
            key = (write.key.0, write.key.1, write.key.2 + 1);
            Some(write)
        })
    }

    /// Like [`Self::starting_at`], for the user and the file of `key`.
    fn group(&self, key: WriteKey) -> impl Iterator<Item = RefusedWrite> + '_ {
        self.starting_at(key)
            .take_while(move |it| (it.key.0, it.key.1) == (key.0, key.1))
    }

    fn remove(&self, removed: impl Iterator<Item = RefusedWrite>) {
        // The reference of `write` frees the change without the lock.
        for write in removed {
            let mut writes = self.writes.lock();
            if writes.remove(&write.key).is_some() {
                self.size.fetch_sub(write.len, Relaxed);
            }
        }
    }

    /// Drops the data of a file that has been emptied.
    pub(super) fn forget(&self, object: &ObjectName) {
        let writes = self.starting_at(WriteKey::default());
        self.remove(writes.filter(|it| it.key.1 == object_key(object)));
    }

    /// Logs that the data is lost unless this node goes on.
    pub(super) fn warn(&self) {
        if let size @ 1.. = self.size.load(Relaxed) {
            pr_warn!(
                "node {} has had no room for {size} bytes that this node has written\n",
                self.server.node
            );
        }
    }

    /// Drops all data.
    pub(super) fn discard(&self) {
        self.warn();
        self.remove(self.starting_at(WriteKey::default()));
    }

    /// Rescues the group that begins with `first`, unless its file is gone.
    fn rescue(&self, first: &RefusedWrite) -> Result {
        let (change, mut writes) = (&first.change, KVVec::new());
        let requester = Requester::new(self.server, &change.cred);
        for write in self.group(first.key) {
            writes.push(write, GFP_KERNEL)?;
        }
        if !is_deleted(requester, change) {
            let dir = &change.place.as_ref().ok_or(ESTALE)?.dir;
            // An attempt in vain would take the rest of the space from other programs.
            if free_space(requester, dir)? < writes.iter().map(|it| it.len as u64).sum() {
                return Err(ENOSPC);
            }
            let file = RescuedFile::create(requester, change, dir, first.key.2)?;
            let changes = (writes.iter())
                .map(|it| (it.change.clone(), Some((it.change.request.pos, it.len))));
            if let Err(error) = file.write(requester, changes) {
                return file.remove(requester, dir).and(Err(error));
            }
            file.announce(requester, change);
        }
        self.remove(writes.into_iter());
        Ok(())
    }

    fn log_failure(&self, first: &RefusedWrite, error: Error) {
        if let Some(write) = self.writes.lock().get_mut(&first.key) {
            write.is_logged = true;
        }
        pr_warn_ratelimited!(
            "user {} cannot create a file for the refused data of {:?} in its directory at node {} \
             ({error:?}); deleting or emptying the file gives that data up\n",
            first.key.0,
            first.change.name(),
            self.server.node
        );
    }
}

impl WorkItem for UnwrittenData {
    type Pointer = Arc<UnwrittenData>;

    fn run(this: Arc<UnwrittenData>) {
        let mut next = WriteKey::default();
        while let Some(first) = this.starting_at(next).next() {
            match this.server.is_reachable().then(|| this.rescue(&first)) {
                Some(Err(error)) if error != ENOSPC && !first.is_logged => {
                    this.log_failure(&first, error)
                }
                _ => {}
            }
            next = (first.key.0, first.key.1, u64::MAX);
        }
        if !this.is_empty() {
            workqueue::run_after_on(&BACKGROUND, this, BUSY_MS);
        }
    }
}
