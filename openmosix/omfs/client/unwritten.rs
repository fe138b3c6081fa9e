// SPDX-License-Identifier: GPL-2.0-only

//! The acknowledged data of a hard mount that cannot go to its file any more.
//!
//! The server's disk has lost it, or its [wait for space](super::cache::space) has ended. It stays
//! in memory until it fits into a [`RescuedFile`]. Deleting its file does not drop it, since that may
//! be the end of a move.

use super::{
    changes::Change,
    requests::Requester,
    rescued::RescuedFile,
    resume::BUSY_MS,
    session::FileServer, //
};
use crate::{
    cluster,
    sys::{
        crypto,
        mfs::{
            call::FileCall,
            task, //
        },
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
            FileSystemStatus,
            ObjectKey,
            ObjectName, //
        },
        Records, //
    },
};
use kernel::{
    cred::Credential,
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

/// From this total size on, the data goes to this node, and the writes of its users are not cached.
const LIMIT: usize = 64 << 20;

/// The user, the file, and a unique number.
type WriteKey = (u32, ObjectKey, u64);

/// One write.
#[derive(Clone)]
struct RefusedWrite {
    key: WriteKey,
    change: Arc<Change>,
    /// The write's time on the log's clock. A lost write may be older than a refused one.
    order: u64,
    pos: u64,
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

/// Writes the data of one file to a new one in `dir`. The log shows its name behind `prefix`.
fn store(
    requester: Requester<'_>,
    dir: &ObjectName,
    prefix: &str,
    writes: &[RefusedWrite],
) -> Result {
    // An attempt in vain would take the rest of the space from other programs.
    if free_space(requester, dir)? < writes.iter().map(|it| it.len as u64).sum() {
        return Err(ENOSPC);
    }
    let first = writes.first().ok_or(EINVAL)?;
    // Other users may take names in the directory.
    let number = u32::from_le_bytes(crypto::random());
    let file = RescuedFile::create(requester, &first.change, dir, number.into())?;
    let changes = (writes.iter()).map(|it| (it.change.clone(), Some((it.pos, it.len))));
    if let Err(error) = file.write(requester, changes) {
        return file.remove(requester, dir).and(Err(error));
    }
    file.announce(requester, &first.change, prefix);
    Ok(())
}

/// Like [`store`], into `/var/tmp` of this node.
#[inline(never)]
fn store_locally(cred: &Credential, writes: &[RefusedWrite]) -> Result {
    let own = FileServer::mount(cluster::id_self().ok_or(ENODEV)?, true, false)?;
    let requester = Requester::new(own, cred);
    // The local server acts with the credentials of the task.
    let result = task::serve_as(cred, || {
        let mut dir = requester.root()?;
        for name in [c"var", c"tmp"] {
            dir = requester.lookup(&dir, name)?.ok_or(ENOENT)?;
        }
        store(requester, &dir, "/var/tmp/", writes)
    });
    own.unmount(false);
    result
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

    fn is_full(&self) -> bool {
        self.size.load(Relaxed) >= LIMIT
    }

    /// Returns whether user `uid` may cache no further writes.
    pub(super) fn is_full_for(&self, uid: u32) -> bool {
        let mut writes = self.starting_at((uid, ObjectKey::default(), 0));
        self.is_full() && writes.next().is_some_and(|it| it.key.0 == uid)
    }

    /// Keeps the first `len` bytes of `change`, which belong at `pos`, unless its file has no name.
    pub(super) fn keep(
        self: &Arc<Self>,
        change: Arc<Change>,
        order: u64,
        pos: u64,
        len: usize,
    ) -> Result {
        if change.is_orphan || len == 0 {
            return Ok(());
        }
        let node = RBTreeNodeReservation::new(GFP_KERNEL)?;
        let (uid, file) = (change.uid(), object_key(&change.request.at));
        if self.group((uid, file, 0)).next().is_none() {
            pr_warn_ratelimited!(
                "node {} has not stored data of {:?}, which stays in memory until there is room \
                 for it in a new file\n",
                self.server.node,
                change.name()
            );
        }
        let write = RefusedWrite {
            key: (uid, file, self.serial.fetch_add(1, Relaxed)),
            change,
            order,
            pos,
            len,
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

    /// Iterates over the first writes of the groups.
    fn groups(&self) -> impl Iterator<Item = RefusedWrite> + '_ {
        let first = |key| self.starting_at(key).next();
        core::iter::successors(first(WriteKey::default()), move |last| {
            first((last.key.0, last.key.1, u64::MAX))
        })
    }

    /// Moves all data to this node's disk, and logs the size of what stays in memory.
    pub(super) fn evacuate(&self) {
        self.groups()
            .for_each(|first| self.rescue(&first, false, true));
        if let size @ 1.. = self.size.load(Relaxed) {
            pr_warn!(
                "neither node {} nor /var/tmp has room for {size} bytes that this node has written\n",
                self.server.node
            );
        }
    }

    /// Rescues the group that begins with `first`. It goes to this node unless it `may_be_remote`,
    /// if its directory is unusable, or if it `is_urgent` and does not fit.
    fn try_rescue(&self, first: &RefusedWrite, may_be_remote: bool, is_urgent: bool) -> Result {
        let mut writes = KVVec::new();
        for write in self.group(first.key) {
            writes.push(write, GFP_KERNEL)?;
        }
        writes.sort_unstable_by_key(|it| (it.order, it.key.2));
        let requester = Requester::new(self.server, &first.change.cred);
        let place = first.change.place.as_ref().filter(|_| may_be_remote);
        match (place.ok_or(ESTALE)).and_then(|it| store(requester, &it.dir, "", &writes)) {
            Err(error) if is_urgent || [ESTALE, ENOENT, EACCES, EPERM, EROFS].contains(&error) => {
                store_locally(&first.change.cred, &writes)?
            }
            result => result?,
        }
        self.remove(writes.into_iter());
        Ok(())
    }

    fn rescue(&self, first: &RefusedWrite, may_be_remote: bool, is_urgent: bool) {
        match self.try_rescue(first, may_be_remote, is_urgent) {
            Err(error) if error != ENOSPC && !first.is_logged => self.log_failure(first, error),
            _ => {}
        }
    }

    fn log_failure(&self, first: &RefusedWrite, error: Error) {
        if let Some(write) = self.writes.lock().get_mut(&first.key) {
            write.is_logged = true;
        }
        pr_warn_ratelimited!(
            "user {} cannot yet create a file for the data of {:?} that node {} has not stored \
             ({error:?})\n",
            first.key.0,
            first.change.name(),
            self.server.node
        );
    }
}

impl WorkItem for UnwrittenData {
    type Pointer = Arc<UnwrittenData>;

    fn run(this: Arc<UnwrittenData>) {
        for first in this.groups() {
            let (is_reachable, is_urgent) = (this.server.is_reachable(), this.is_full());
            if is_reachable || is_urgent {
                this.rescue(&first, is_reachable, is_urgent);
            }
        }
        if !this.is_empty() {
            workqueue::run_after_on(&BACKGROUND, this, BUSY_MS);
        }
    }
}
