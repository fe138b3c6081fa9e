// SPDX-License-Identifier: GPL-2.0-only

//! Keeps the deleted files that hard clients have open, so that they survive a reboot.
//!
//! Such an *orphan* has one hidden link for each of these clients: `.mfs-orphans/NODE-INODE` at the
//! top of its mount or Btrfs subvolume, its *volume*. Clients do not see it in the link count.
//!
//! A client reopens all its files before the first poll of a new session. From then on, a link whose
//! file it does not have open is removed.

use super::{
    handles::without_recalls,
    session::{
        self,
        FileSession, //
    },
};
use crate::{
    files::folders::entries,
    lease::table::{
        FileKey,
        HolderId, //
    },
    sys::{
        machine::now_ms,
        mfs::{
            task::{
                self,
                FileUser, //
            },
            vfs::{
                self,
                VfsInode,
                VfsPath, //
            },
        },
    },
    wire::{
        file_ops::OpCode,
        files::{
            FileAttributes,
            FileRequest,
            ObjectName, //
        },
        id::NodeId,
        PAGE, //
    },
};
use kernel::{
    bindings::{
        S_IFDIR,
        S_IFMT,
        S_IRWXG,
        S_IRWXO,
        S_IRWXU, //
    },
    fs::file::flags::O_RDONLY,
    new_mutex,
    prelude::*,
    rbtree::RBTree,
    str::CString,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Mutex,
        SetOnce, //
    },
};

const DIRECTORY: &CStr = c".mfs-orphans";

/// The worker leaves a new link alone for this long: its file is about to be opened, or to lose its name.
const SETTLE_MS: u64 = 1_000;

/// How often a link is attempted. Another session may remove the empty directory in between.
const ATTEMPTS: usize = 3;

struct HiddenLink {
    volume: ObjectName,
    /// `None` if the file has been an orphan in an earlier session.
    made_at: Option<u64>,
    /// The client has the file open, but may not reopen it.
    is_refused: bool,
}

/// By the fingerprint of the file, and the node.
type HiddenLinks = RBTree<(FileKey, u16), HiddenLink>;

/// Taken before `OrphanSweeper::volumes`.
static LINKS: SetOnce<Pin<KBox<Mutex<HiddenLinks>>>> = SetOnce::new();

/// Spares all other requests the lock.
static HAS_LINKS: Atomic<bool> = Atomic::new(false);

pub(super) fn start() -> Result {
    let links = new_mutex!(HiddenLinks::new(), "LINKS");
    LINKS.populate(KBox::pin_init(links, GFP_KERNEL)?);
    Ok(())
}

fn with_links<T>(work: impl FnOnce(&mut HiddenLinks) -> T) -> Option<T> {
    let mut links = LINKS.as_ref()?.lock();
    let result = work(&mut links);
    HAS_LINKS.store(!links.is_empty(), Relaxed);
    Some(result)
}

/// Counts the hidden links of a file that satisfy `test`.
fn count_links(inode: &VfsInode, test: impl Fn(u16, &HiddenLink) -> bool) -> u32 {
    let file = inode.fingerprint();
    let count = |links: &mut HiddenLinks| {
        let cursor = links.cursor_lower_bound(&(file, 0));
        core::iter::successors(cursor.as_ref().map(|it| *it.current().0), |&(_, node)| {
            Some(
                *links
                    .cursor_lower_bound(&(file, node.checked_add(1)?))?
                    .current()
                    .0,
            )
        })
        .take_while(|key| key.0 == file)
        .filter(|key| links.get(key).is_some_and(|link| test(key.1, link)))
        .count() as u32
    };
    let counted = HAS_LINKS.load(Relaxed).then(|| with_links(count));
    counted.flatten().unwrap_or(0)
}

/// Returns the number of links that the attributes of a file must not show.
pub(super) fn hidden_links(inode: &VfsInode) -> u32 {
    count_links(inode, |_, _| true)
}

/// Returns whether a file has been an orphan since an earlier session. Its last name is unknown.
pub(super) fn is_adopted(inode: &VfsInode) -> bool {
    count_links(inode, |_, link| link.made_at.is_none()) > 0
}

/// Returns whether a file has no name. An adopted one may have links that have no record yet.
pub(super) fn is_orphan(inode: &VfsInode) -> bool {
    vfs::links(inode) <= hidden_links(inode) || is_adopted(inode)
}

fn has_link(inode: &VfsInode, node: NodeId) -> bool {
    count_links(inode, |owner, _| owner == node.get()) > 0
}

/// Removes the record of a link. The link stays.
fn take_record(inode: &VfsInode, node: NodeId) -> Option<HiddenLink> {
    with_links(|links| links.remove(&(inode.fingerprint(), node.get())))?
}

/// Leaves the links of `session` that satisfy `test` to the sweep.
fn drop_records(session: &FileSession, test: impl Fn(FileKey, &HiddenLink) -> bool) {
    with_links(|links| {
        let mut next = links.cursor_front_mut();
        while let Some(cursor) = next {
            let (&(file, node), link) = cursor.current();
            next = if node == session.node.get() && test(file, link) {
                session.orphans.add(link.volume);
                cursor.remove_current().0
            } else {
                cursor.move_next()
            };
        }
    });
}

/// Forgets the links of a node that begins a new session. It [adopts](adopt) those that it needs.
pub(super) fn forget(session: &FileSession) {
    drop_records(session, |_, _| true);
}

fn as_root<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let root = FileUser {
        uid: 0,
        gid: 0,
        caps: u64::MAX,
        groups: &[],
    };
    task::serve_as(&*root.credential()?, work)
}

fn attributes(path: &VfsPath) -> Result<FileAttributes> {
    let mut attr = FileAttributes::default();
    without_recalls(|| vfs::getattr(path, &mut attr)).and(Ok(attr))
}

/// Returns the directory of a volume. Any user who may write to the volume could have created it.
fn directory(volume: &VfsPath) -> Result<VfsPath> {
    let dir = vfs::lookup(volume, DIRECTORY)?;
    let attr = attributes(&dir)?;
    let is_private = attr.uid == 0 && attr.mode & (S_IFMT | S_IRWXG | S_IRWXO) == S_IFDIR;
    is_private.then_some(dir).ok_or(EPERM)
}

fn link_name(file: &VfsPath, node: NodeId) -> Result<CString> {
    CString::try_from_fmt(fmt!("{node}-{}", attributes(file)?.ino))
}

fn record(file: &VfsPath, node: NodeId, volume: &VfsPath, made_at: Option<u64>) -> Result {
    let mut link = HiddenLink {
        volume: ObjectName::default(),
        made_at,
        is_refused: false,
    };
    vfs::encode(volume, &mut link.volume)?;
    let key = (file.inode().fingerprint(), node.get());
    with_links(|links| links.try_create_and_insert(key, link, GFP_KERNEL).map(drop))
        .ok_or(ENOMEM)?
}

fn make_link(file: &VfsPath, node: NodeId, volume: &VfsPath) -> Result {
    let (name, mut result) = (link_name(file, node)?, Err(ENOENT));
    for _ in 0..ATTEMPTS {
        result = directory(volume).and_then(|dir| {
            // The change is invisible, so no cache has to be returned.
            without_recalls(|| vfs::relink(&dir, &name, file)).map(drop)
        });
        if result != Err(ENOENT) {
            break;
        }
        match vfs::mkdir(volume, DIRECTORY, S_IRWXU, 0) {
            Err(error) if error != EEXIST => return Err(error),
            _ => {}
        }
    }
    result.or_else(|error| (error == EEXIST).then_some(()).ok_or(error))
}

/// Returns whether a program of this node may use `inode` as a lock file. It would take a link for a
/// sign that the lock is still valid.
fn is_local_lock_file(inode: &VfsInode) -> bool {
    vfs::has_had_locks(inode) && {
        let opens = session::all().map(|it| it.handles.count_opens(inode));
        let (readers, writers) = opens.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        vfs::has_other_opens(inode, true, readers, writers)
    }
}

/// Gives a regular file that has no name, or is about to lose it, a hidden link for `session`.
pub(super) fn keep(session: &FileSession, file: &VfsPath) {
    let (node, inode) = (session.node, file.inode());
    if !session.is_hard() || vfs::links(inode) == u32::MAX || has_link(inode, node) {
        return;
    }
    let result = as_root(|| {
        let volume = vfs::volume(file)?;
        // A link without a record would be removed.
        record(file, node, &volume, session.is_restored().then(now_ms))?;
        make_link(file, node, &volume).inspect_err(|_| {
            take_record(inode, node);
        })
    });
    match result {
        Err(error) if error != EOPNOTSUPP && !session.orphans.has_warned.xchg(true, Relaxed) => {
            pr_warn!(
                "a deleted file that node {node} has open will not survive a reboot: \
                 cannot link it into {DIRECTORY:?} at the top of its mount ({error:?})\n"
            )
        }
        _ => {}
    }
}

/// Like [`keep`], but refuses a [lock file](is_local_lock_file).
fn keep_unless_lock(session: &FileSession, file: &VfsPath) {
    if !is_local_lock_file(file.inode()) {
        keep(session, file);
    } else if session.is_hard() && !session.orphans.has_refused.xchg(true, Relaxed) {
        pr_info!(
            "node {} has a deleted lock file open, which will not survive a reboot, \
             because a program of this node uses it too\n",
            session.node
        );
    }
}

/// Removes the link of a file that has a name, or that `session` has closed.
pub(super) fn release(session: &FileSession, file: &VfsPath) {
    let (node, inode) = (session.node, file.inode());
    if !has_link(inode, node) || !session.is_restored() || vfs::is_frozen(inode, true) {
        return;
    }
    if is_orphan(inode) && session.handles.count_opens(inode) != (0, 0) {
        return;
    }
    if let Some(link) = take_record(inode, node) {
        // The sweep makes up for a failure, and removes the directory.
        let _ = as_root(|| {
            let (dir, name) = (directory(&vfs::volume(file)?)?, link_name(file, node)?);
            without_recalls(|| vfs::remove(&dir, &name, false))
        });
        session.orphans.add(link.volume);
    }
}

/// Runs `remove`, which takes the last name from `file`. The link comes first, so that no crash can
/// separate the two.
pub(super) fn keep_during(
    session: &FileSession,
    file: &VfsPath,
    remove: impl FnOnce() -> Result<i64>,
) -> Result<i64> {
    keep_unless_lock(session, file);
    remove().inspect_err(|_| release(session, file))
}

/// Takes over the link that `file` may have from an earlier session of `node`.
pub(super) fn adopt(node: NodeId, file: &VfsPath) {
    if vfs::links(file.inode()) != u32::MAX && !has_link(file.inode(), node) {
        // Most files have no such link.
        let _ = as_root(|| {
            let volume = vfs::volume(file)?;
            vfs::lookup(&directory(&volume)?, &link_name(file, node)?)?;
            record(file, node, &volume, None)
        });
    }
}

/// Keeps the link of an orphan whose reopening has failed, until a later one has succeeded or the
/// session ends. The file has no other name, so its data would be lost.
#[inline(never)]
pub(super) fn keep_refused(node: NodeId, request: &FileRequest, error: Error) {
    let Ok(file) = vfs::decode(&request.at) else {
        return;
    };
    // A recovery names its open files before it asks for the first sweep.
    adopt(node, &file);
    if !request.is(OpCode::Open) {
        return;
    }
    let key = (file.inode().fingerprint(), node.get());
    let mark = |links: &mut HiddenLinks| links.get_mut(&key).map(|link| link.is_refused = true);
    if let (Some(Some(())), Ok(name)) = (with_links(mark), as_root(|| link_name(&file, node))) {
        pr_warn_ratelimited!(
            "node {node} cannot reopen a deleted file ({error:?}), which stays as {name:?} in \
             {DIRECTORY:?} at the top of its mount\n"
        );
    }
}

fn keep_found(session: &FileSession, orphan: &VfsPath) {
    if !vfs::is_frozen(orphan.inode(), true) && !has_link(orphan.inode(), session.node) {
        keep_unless_lock(session, orphan);
    }
}

/// Returns whether another session may need a link for a file that `session` deletes.
pub(super) fn has_other_keepers(session: &FileSession) -> bool {
    session::all().any(|other| other.is_hard() && other.holder != session.holder)
}

/// Links a file that `deleter` may just have deleted, for the other sessions that have it open.
pub(crate) fn keep_deleted(file: FileKey, deleter: HolderId) {
    for session in session::all().filter(|it| it.is_hard() && it.holder != deleter) {
        let handles = &session.handles;
        handles.while_releasing(|| {
            // Without memory the worker makes up for this.
            let paths = handles.select(|it| it.key() == file && is_orphan(it));
            (paths.iter().flatten()).for_each(|path| keep_found(&session, path));
        });
    }
}

/// Syncs the links that a removal by `deleter` has made for other sessions. Its recovery would repeat
/// the removal without them.
#[inline(never)]
pub(super) fn commit_foreign_links(deleter: &FileSession, file: &VfsPath) {
    let mut object = ObjectName::default();
    if deleter.is_hard()
        && count_links(file.inode(), |owner, _| owner != deleter.node.get()) > 0
        && vfs::encode(file, &mut object).is_ok()
    {
        // The next commit or sync reports a failure.
        let _ = without_recalls(|| vfs::commit_early(&object, false));
    }
}

/// Links the open files of `session` that [`keep_deleted`] has missed. Returns all its orphans.
pub(super) fn keep_all(session: &FileSession) -> Result<RBTree<FileKey, ()>> {
    let mut orphans = RBTree::new();
    for file in session.handles.select(is_orphan)? {
        orphans.try_create_and_insert(file.inode().fingerprint(), (), GFP_KERNEL)?;
        keep_found(session, &file);
    }
    Ok(orphans)
}

/// Removes the links of `node` that have no record. If there are none, removes the directory, unless
/// it is still in use. Returns whether the volume needs another visit.
fn sweep(volume: &VfsPath, node: NodeId) -> Result<bool> {
    let dir = directory(volume)?;
    if vfs::is_frozen(dir.inode(), true) {
        return Ok(true);
    }
    let ((file, _), mut listing) = (vfs::open(&dir, O_RDONLY)?, KVec::zeroed(PAGE, GFP_KERNEL)?);
    let (mut pos, mut has_removed) = (0, false);
    while let len @ 1.. = vfs::readdir(&file, &mut pos, &mut listing)? as usize {
        for entry in entries(listing.get(..len).ok_or(EIO)?) {
            let Ok(name) = core::str::from_utf8(entry.name) else {
                continue;
            };
            let name = CString::try_from_fmt(fmt!("{name}"))?;
            let is_unused = vfs::lookup(&dir, &name).is_ok_and(|file| {
                link_name(&file, node).is_ok_and(|it| it.to_bytes() == entry.name)
                    && !has_link(file.inode(), node)
            });
            has_removed |= is_unused && vfs::remove(&dir, &name, false).is_ok();
        }
    }
    if !has_removed {
        vfs::remove(volume, DIRECTORY, true)?;
    }
    Ok(has_removed)
}

/// The work that the orphans of one session leave to its worker.
#[pin_data]
pub(super) struct OrphanSweeper {
    /// The cursor behind the mounts that have been examined.
    mounts: Atomic<i64>,
    has_warned: Atomic<bool>,
    has_refused: Atomic<bool>,
    /// The volumes that may have unused links.
    #[pin]
    volumes: Mutex<KVec<ObjectName>>,
}

impl OrphanSweeper {
    pub(super) fn new() -> impl PinInit<Self> {
        pin_init!(Self {
            mounts: Atomic::new(0),
            has_warned: Atomic::new(false),
            has_refused: Atomic::new(false),
            volumes <- new_mutex!(KVec::new(), "OrphanSweeper::volumes"),
        })
    }

    fn add(&self, volume: ObjectName) {
        let mut volumes = self.volumes.lock();
        if !volumes.contains(&volume) {
            // Without memory the links stay until the next session.
            let _ = volumes.push(volume, GFP_KERNEL);
        }
    }

    /// Removes the links of `session` that have no record.
    pub(super) fn sweep(&self, session: &FileSession) -> Result {
        let (mut cursor, mut volume) = (self.mounts.load(Relaxed), ObjectName::default());
        as_root(|| {
            while let Some(mount) = session
                .is_hard()
                .then(|| vfs::next_mount(&mut cursor).ok())
                .flatten()
            {
                if directory(&mount).is_ok() && vfs::encode(&mount, &mut volume).is_ok() {
                    self.add(volume);
                }
            }
            self.mounts.store(cursor, Relaxed);
            let volumes = core::mem::take(&mut *self.volumes.lock());
            for volume in volumes.into_iter().filter(|_| !session.is_closed()) {
                if vfs::decode(&volume).and_then(|it| sweep(&it, session.node)) == Ok(true) {
                    self.add(volume);
                }
            }
            Ok(())
        })
    }

    /// Makes the links of `session` match its open files. Its worker calls this periodically.
    pub(super) fn run(&self, session: &FileSession) -> Result {
        if !session.is_hard() && !HAS_LINKS.load(Relaxed) && self.volumes.lock().is_empty() {
            return Ok(());
        }
        let (begun, orphans) = (now_ms(), keep_all(session)?);
        let is_unused = |file, link: &HiddenLink| {
            orphans.get(&file).is_none()
                && !link.is_refused
                && link.made_at.is_none_or(|at| at + SETTLE_MS <= begun)
                && !session.is_closed()
        };
        drop_records(session, is_unused);
        self.sweep(session)
    }
}
