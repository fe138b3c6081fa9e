// SPDX-License-Identifier: GPL-2.0-only

//! The server's state for one client.
//!
//! A session ends when its client begins a new one or has been silent for too long. Its files,
//! leases and locks are released when the last running operation has dropped its reference.
//!
//! The session of a silent hard client stays until it is in the way: until another program wants
//! one of its locks, or unmounts a file system on which it has files.

mod slots;

use super::{
    commits::CommitDemands,
    execute::Response,
    failed_disks,
    handles::ServedHandles,
    holders,
    leases,
    orphans::{
        self,
        OrphanSweeper, //
    },
    reclaim::Reclaimer,
    restart, //
};
use crate::{
    cluster, grants,
    lease::{
        table::HolderId,
        REVOKE_MS, //
    },
    omfs::{
        export::{
            self,
            ServedRights, //
        },
        session_timeout_ms,
        users::{
            self,
            ClientUsers,
            UserClaim, //
        },
    },
    sys::{
        machine::now_ms,
        mfs::vfs::{
            self,
            VfsInode,
            VfsPath,
            VfsSuper, //
        },
        monitor::Monitor,
        wait::{
            poll_until,
            Deadline, //
        },
        workqueue::{
            self,
            BACKGROUND, //
        },
    },
    wire::{
        files::HandleRelease,
        id::NodeId, //
    },
};
use kernel::{
    impl_has_delayed_work, new_delayed_work, new_mutex, new_spinlock,
    prelude::*,
    rbtree::RBTree,
    sync::{
        atomic::{
            Acquire,
            Atomic,
            Relaxed,
            Release, //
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
use slots::SessionSlot;

/// The interval between two checks for expiry.
const CHECK_MS: u32 = 1_000;

/// How long a dormant session keeps a lock that another program wants. After an outage of this node,
/// the client that wants the lock may be back before the one that holds it.
const CONTESTED_MS: u64 = 15_000;

/// The polling interval on rare paths: a duplicate of a running request, and unmounting.
const POLL_MS: u32 = 10;

/// How long an unmount waits for the server's own work on behalf of clients that are gone.
const DRAIN_MS: u32 = 10_000;

/// How long it waits for the requests of a session that it has ended.
const CANCEL_MS: u32 = 1_000;

/// See the module documentation.
#[pin_data]
pub(crate) struct FileSession {
    pub(super) node: NodeId,
    /// Chosen by the client.
    id: u64,
    /// Zero for a local client, which gets no leases.
    pub(super) holder: HolderId,
    closed: Atomic<bool>,
    /// The client waits for this node without a limit.
    is_hard: Atomic<bool>,
    /// By its last poll, the client has no change in flight and sends none.
    is_quiet: Atomic<bool>,
    /// The client has been silent for too long, and its handles have been withdrawn.
    is_dormant: Atomic<bool>,
    /// When another program first wanted a lock of the dormant session, or zero.
    contested_at: Atomic<u64>,
    /// The client has polled, so it has restored all that it had in an earlier session.
    is_restored: Atomic<bool>,
    /// The last boots of this node in which the client has completed and begun a recovery, or zero.
    known_boots: [Atomic<u64>; 2],
    /// The number of running requests, except polls.
    running: Atomic<u32>,
    #[pin]
    pub(super) commits: CommitDemands,
    #[pin]
    pub(super) orphans: OrphanSweeper,
    #[pin]
    pub(crate) handles: ServedHandles,
    /// The devices with a lock in this session, and the [`holders::revision`] at the last one.
    #[pin]
    locked_disks: Mutex<RBTree<u64, u64>>,
    #[pin]
    slots: Mutex<KVVec<SessionSlot>>,
    /// Counts the completed requests and the close of the session.
    #[pin]
    slot_changes: Monitor<u64>,
    #[pin]
    users: Mutex<ClientUsers>,
    #[pin]
    expiry: DelayedWork<FileSession>,
    /// `None` for a local client. Must follow `handles`.
    pub(super) reclaimer: Option<Reclaimer>,
}

type SessionList = Mutex<KVVec<Arc<FileSession>>>;

static SESSIONS: SetOnce<Pin<KBox<SessionList>>> = SetOnce::new();

/// The number of tasks that [vacate] a file system while they hold its `s_umount`.
static FREEZERS: Atomic<u32> = Atomic::new(0);

pub(super) fn start() -> Result {
    SESSIONS.populate(KBox::pin_init(
        new_mutex!(KVVec::new(), "SESSIONS"),
        GFP_KERNEL,
    )?);
    Ok(())
}

fn sessions() -> Result<&'static SessionList> {
    Ok(SESSIONS.as_ref().ok_or(ENODEV)?)
}

/// Iterates over the sessions without holding the list's lock.
pub(super) fn all() -> impl Iterator<Item = Arc<FileSession>> {
    let mut last = 0;
    core::iter::from_fn(move || {
        let next = sessions()
            .ok()?
            .lock()
            .iter()
            .find(|session| session.holder > last)?
            .clone();
        last = next.holder;
        Some(next)
    })
}

pub(crate) fn has_hard_clients() -> bool {
    all().any(|session| session.is_hard())
}

/// Returns the clients that have locked a file on `device` in their current session, and whether each
/// is hard.
pub(super) fn lock_holders(device: u64) -> Result<KVec<(NodeId, bool)>> {
    let mut holders = KVec::new();
    for session in sessions()?.lock().iter() {
        // A client that is cut off during its recovery may have restored only some of its locks.
        let is_present =
            session.is_restored() || now_ms() < leases::heard_at(session.holder) + REVOKE_MS / 2;
        if is_present && session.locked_disks.lock().get(&device).is_some() {
            holders.push((session.node, session.is_hard()), GFP_KERNEL)?;
        }
    }
    Ok(holders)
}

/// Recalls all leases, so that a new export policy applies to cached files too.
pub(crate) fn recall_all() {
    all().for_each(|session| session.handles.recall_all());
}

/// Returns whether a freeze or a remount waits for write leases.
pub(super) fn is_freezing() -> bool {
    FREEZERS.load(Relaxed) > 0
}

/// Ends all leases below `mount`, or without one, the write leases on `sb` or on all file systems.
/// Killable.
pub(crate) fn vacate(sb: Option<&VfsSuper>, mount: Option<&VfsPath>) {
    // A client that keeps using the mount must not delay the caller indefinitely.
    let (before, since) = (grants::next_id(), now_ms());
    // A silent client may have the files open and dirty, so the mount stays busy for it.
    let is_pending = |session: &Arc<FileSession>| {
        !session.handles.vacate(sb, mount, before) && leases::is_awaited(session.holder, since)
    };
    let is_vacated = || all().filter(is_pending).count() == 0;
    let freezers = u32::from(sb.is_some() && mount.is_none());
    FREEZERS.fetch_add(freezers, Relaxed);
    let has_ended = poll_until(Deadline::NEVER, POLL_MS, is_vacated).is_ok();
    FREEZERS.fetch_sub(freezers, Relaxed);
    let Some(sb) = sb.filter(|_| has_ended) else {
        return;
    };
    if let Some(mount) = mount.filter(|_| all().any(|it| it.is_hard())) {
        failed_disks::note_unmount(mount);
    }
    // No client can close its files while this node is off.
    let is_off = cluster::id_self().is_none();
    let may_end = |it: &Arc<FileSession>| {
        it.is_timed_out() || is_off && it.is_quiet() && !it.has_kept_lease()
    };
    let Some(mount) = mount else {
        return (all().filter(may_end)).for_each(|it| it.handles.withdraw(Some(sb)));
    };
    // Work that has waited for the same leases as this task resumes only now, and holds the mount.
    // A request that waits for a kept lease does not resume.
    let awaits_requests = !all().any(|it| it.has_kept_lease());
    let is_busy = |it: Arc<FileSession>| {
        it.handles.is_releasing() || awaits_requests && it.running.load(Acquire) > 0
    };
    let _ = poll_until(Deadline::ms(DRAIN_MS), POLL_MS, || {
        !all().filter(may_end).any(is_busy)
    });
    for session in all().filter(may_end) {
        if session
            .handles
            .any(|it| vfs::blocks_umount(it.path(), mount))
        {
            session.expire();
            if is_off && session.is_hard() {
                restart::schedule_grace();
            }
            // A request that waits for the end of an outage fails now.
            let has_ended = || session.running.load(Acquire) == 0;
            let _ = poll_until(Deadline::ms(CANCEL_MS), POLL_MS, has_ended);
            if session.slots.lock().iter().all(|slot| slot.lane.is_none()) {
                session.handles.close_all();
            }
        }
    }
}

impl FileSession {
    fn new(node: NodeId, id: u64, holder: HolderId) -> Result<Arc<Self>> {
        let reclaimer = (holder != 0).then(|| Reclaimer::new(node)).transpose()?;
        Arc::pin_init(
            pin_init!(Self {
                node,
                id,
                holder,
                closed: Atomic::new(false),
                is_hard: Atomic::new(false),
                is_quiet: Atomic::new(true),
                is_dormant: Atomic::new(false),
                contested_at: Atomic::new(0),
                is_restored: Atomic::new(false),
                known_boots: [0, 0].map(Atomic::new),
                running: Atomic::new(0),
                commits <- CommitDemands::new(),
                orphans <- OrphanSweeper::new(),
                handles <- ServedHandles::new(*holder),
                locked_disks <- new_mutex!(RBTree::new(), "FileSession::locked_disks"),
                slots <- new_mutex!(KVVec::new(), "FileSession::slots"),
                slot_changes <- Monitor::new(new_spinlock!(0, "FileSession::slot_changes")),
                users <- new_mutex!(ClientUsers::default(), "FileSession::users"),
                expiry <- new_delayed_work!("FileSession::expiry"),
                reclaimer,
            }),
            GFP_KERNEL,
        )
    }

    /// Creates the permanent session in which this node uses its own files.
    pub(crate) fn local(node: NodeId) -> Result<Arc<Self>> {
        Self::new(node, 0, 0)
    }

    /// Returns the current session of `node`.
    pub(super) fn of(node: NodeId) -> Option<Arc<Self>> {
        let list = sessions().ok()?.lock();
        list.iter().find(|session| session.node == node).cloned()
    }

    /// Finds a session. With `create`, a new one replaces the node's previous session.
    pub(super) fn find(node: NodeId, id: u64, create: bool) -> Result<Option<Arc<Self>>> {
        let mut list = sessions()?.lock();
        let current = list.iter().find(|session| session.node == node).cloned();
        match &current {
            Some(session) if session.id == id => return Ok(current),
            // A delayed request from an earlier session of the same boot.
            Some(session) if session.id.wrapping_sub(id) <= u32::MAX.into() => return Ok(None),
            _ if !create => return Ok(None),
            _ => {}
        }
        let new = Self::new(node, id, grants::next_id())?;
        leases::add_holder(new.holder)?;
        list.reserve(1, GFP_KERNEL)?;
        current.as_ref().inspect(|previous| previous.note_end());
        list.retain(|session| session.node != node);
        list.push(new.clone(), GFP_KERNEL)?;
        drop(list);
        workqueue::run_after_on(&BACKGROUND, new.clone(), CHECK_MS);
        if let Some(previous) = current {
            previous.close();
            workqueue::run_now_on(&BACKGROUND, previous);
        }
        orphans::forget(&new);
        Ok(Some(new))
    }

    /// Returns the client's rights under the export policy and the comparison of users.
    pub(super) fn rights(&self) -> Option<ServedRights> {
        let (own, version) = (cluster::id_self(), export::version());
        let is_accepted = own == Some(self.node) || self.users.lock().are_accepted(self.node);
        let mut rights = export::rights(self.node, own).filter(|_| is_accepted)?;
        rights.version = version;
        Some(rights)
    }

    pub(super) fn set_hard(&self, is_hard: bool) {
        if self.is_hard.xchg(is_hard, Relaxed) != is_hard && is_hard {
            self.update_holders();
        }
        vfs::set_hard(self.node.get(), is_hard);
    }

    pub(super) fn set_quiet(&self, is_quiet: bool) {
        self.is_quiet.store(is_quiet, Relaxed);
    }

    pub(super) fn set_known_boots(&self, boots: [u64; 2]) {
        for (known, boot) in self.known_boots.iter().zip(boots) {
            known.store(boot, Relaxed);
        }
    }

    /// Returns the earlier boots of this node in which the client may have had its locks.
    pub(super) fn earlier_boots(&self) -> impl Iterator<Item = u64> + '_ {
        let known = self.known_boots.iter().map(|it| it.load(Relaxed));
        known.filter(|boot| ![0, restart::boot()].contains(boot))
    }

    /// Records a lock on `device`, and returns whether its record may lack the client.
    pub(super) fn note_locked_disk(&self, device: u64) -> bool {
        let (mut disks, revision) = (self.locked_disks.lock(), holders::revision());
        // Without memory the client counts as absent, which can only cost it its locks.
        disks.get(&device) != Some(&revision)
            && (disks.try_create_and_insert(device, revision, GFP_KERNEL)).is_ok()
    }

    /// Has the client's records updated by the worker, or by its next lock if that comes first.
    fn update_holders(&self) {
        for (device, revision) in self.locked_disks.lock().iter_mut() {
            *revision = u64::MAX;
            holders::note_change(*device);
        }
    }

    pub(super) fn note_poll(&self) {
        if !self.is_restored.xchg(true, Relaxed) {
            self.reclaimer.as_ref().inspect(|it| it.note_recovery());
            self.update_holders();
        }
    }

    pub(super) fn is_restored(&self) -> bool {
        self.is_restored.load(Relaxed)
    }

    /// Processes a release. The space of an orphan is freed without delay.
    pub(super) fn release(&self, release: &HandleRelease) {
        let file = self
            .is_hard()
            .then(|| self.handles.get(release.handle).ok());
        let path = file.flatten().map(|(file, _)| file.path().clone());
        let orphan = path.filter(|path| orphans::hidden_links(path.inode()) > 0);
        self.handles.while_releasing(|| {
            self.handles.release(release);
            orphan
                .into_iter()
                .for_each(|it| orphans::release(self, &it));
        });
    }

    pub(super) fn is_hard(&self) -> bool {
        self.is_hard.load(Relaxed)
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.is_quiet.load(Relaxed)
    }

    fn is_timed_out(&self) -> bool {
        now_ms() >= leases::heard_at(self.holder) + session_timeout_ms() && !self.has_kept_lease()
    }

    /// Returns whether the client has data that waits for space, and for this node to be on again.
    pub(super) fn has_kept_lease(&self) -> bool {
        let waits = |inode: &VfsInode| leases::is_stalled(inode) && !orphans::is_orphan(inode);
        leases::keeps_stalled() && self.handles.any(|file| waits(file.path().inode()))
    }

    /// Lets the client restore its locks. Called once, when the session leaves the list.
    fn note_end(&self) {
        let has_all_locks = self.is_hard() && self.is_restored();
        if let Some(reclaimer) = self.reclaimer.as_ref().filter(|_| has_all_locks) {
            reclaimer.note_end(&self.handles);
        }
    }

    /// Ends the session of a silent client.
    fn expire(&self) {
        if !self.handles.is_empty() {
            pr_warn!(
                "node {} is silent: closing its files and releasing its locks\n",
                self.node
            );
        }
        if let Ok(mut list) = sessions().map(Mutex::lock) {
            if list.iter().any(|other| other.holder == self.holder) {
                self.note_end();
            }
            list.retain(|other| other.holder != self.holder);
        }
        self.close();
    }

    /// Returns whether the session continues. Called periodically.
    fn survives(&self) -> bool {
        // A request that has failed before the timeout does not count.
        let has_conflict = vfs::take_lock_conflict(self.node.get());
        let is_timed_out = self.is_timed_out();
        let was_dormant = self.is_dormant.xchg(is_timed_out, Relaxed);
        let heard_at = leases::heard_at(self.holder);
        if self.is_hard() && !is_timed_out && now_ms() >= heard_at + REVOKE_MS / 2 {
            // Other programs may write the rest of such a file, which would void the cached data.
            let is_shared = |inode: &VfsInode| vfs::has_range_lock(inode, self.node.get());
            (self.handles).keep_write_leases(heard_at + session_timeout_ms(), is_shared);
        }
        // The wait of a silent client must not cost another silent client its lock.
        if now_ms() >= heard_at + session_timeout_ms() / 2 {
            self.end_lanes();
        }
        if !is_timed_out || !self.is_hard() {
            self.contested_at.store(0, Relaxed);
            return !is_timed_out;
        }
        let is_contested = if was_dormant {
            has_conflict
        } else {
            self.handles.withdraw(None);
            self.handles.any(vfs::has_lock_waiters)
        };
        match self.contested_at.load(Relaxed) {
            0 if is_contested => self.contested_at.store(now_ms(), Relaxed),
            0 => {}
            since => return now_ms() < since + CONTESTED_MS,
        }
        true
    }

    /// Stores the client's users. If they end its access, that applies to cached files too.
    pub(super) fn set_users(&self, version: u64, flags: u32, table: &[u8]) -> Result<i64> {
        let claim = UserClaim::decode(version, flags, table)?;
        let is_new = self.users.lock().update(claim);
        if is_new && self.rights().is_none() {
            export::note_change();
            self.handles.recall_all();
        }
        Ok(0)
    }

    /// Replies with the users of this node.
    pub(super) fn report_users(&self, response: &mut Response) -> Result<i64> {
        let claim = users::claim(self.node)?;
        let (flags, table) = claim.encode();
        response.reply.pos = flags.into();
        response.fill(|buffer| {
            let place = buffer.get_mut(..table.len()).ok_or(ERANGE)?;
            place.copy_from_slice(table);
            Ok(table.len() as i64)
        })
    }

    /// Interrupts the operations that wait on behalf of the client.
    fn close(&self) {
        self.closed.store(true, Relaxed);
        self.end_lanes();
        self.wake_slot_waiters();
        grants::wake_waiters();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Relaxed)
    }

    /// Runs a request that uses files.
    pub(super) fn while_running(&self, work: impl FnOnce()) {
        self.running.fetch_add(1, Relaxed);
        work();
        self.running.fetch_sub(1, Release);
    }
}

impl_has_delayed_work! {
    impl HasDelayedWork<Self> for FileSession { self.expiry }
}

impl WorkItem for FileSession {
    type Pointer = Arc<FileSession>;

    fn run(session: Arc<FileSession>) {
        session.handles.expire_retained();
        if session.is_closed() {
            return;
        }
        if session.is_restored() {
            // Without memory the next run makes up for this one.
            let _ = session
                .handles
                .while_releasing(|| session.orphans.run(&session));
        }
        if session.survives() {
            workqueue::run_after_on(&BACKGROUND, session, CHECK_MS);
        } else {
            session.expire();
        }
    }
}
