// SPDX-License-Identifier: GPL-2.0-only

//! oMFS: the files of every node, on every node.
//!
//! The [`client`] keeps leases, open files and sessions for the VFS tables in `fs/mfs/client/`. The
//! [`server`] executes the requests of other nodes, within the policies of [`mod@export`] and
//! [`users`].
//!
//! See Documentation/openmosix/internals/leases.rst.

#[macro_use]
mod warnings;

mod client;
pub(crate) mod direct;
mod dying;
pub(crate) mod export;
mod server;
pub(crate) mod users;

pub(crate) use crate::files::user_table::MAX_USER_TABLE;
pub(crate) use client::users::show_comparison;

use crate::{
    cluster,
    grants::exclusive,
    lease::{
        LeaseId,
        LeaseMode,
        SESSION_MS, //
    },
    limits::SILENCE_MS,
    link::{
        silence,
        Connection, //
    },
    sys::mfs::{
        call::FileCall,
        entry::{
            FileSystem,
            Omfs, //
        },
        inode::{
            MfsFile,
            MfsInode,
            WeakInode, //
        },
        vfs::{
            self,
            VfsFile,
            VfsInode,
            VfsPath,
            VfsSuper, //
        },
        write_back_all,
        ACCESS_METADATA, //
    },
    wire::id::NodeId, //
};
use client::{
    cache::InodeCache,
    open::OpenFile,
    session::FileServer, //
};
use kernel::{
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc, //
    },
};

/// How long the server holds a poll when it has no recall to send. Each poll renews the term.
const POLL_WAIT_MS: u32 = 2_000;

/// The maximum number of recalls in one reply.
const RECALL_BATCH: usize = 16;

/// Returns the silence after which both sides end a session. Files outlast any outage that migrated
/// processes survive.
fn session_timeout_ms() -> u64 {
    u64::from(silence::limit_ms()) + (SESSION_MS - u64::from(SILENCE_MS))
}

static WRITTEN_BACK: Atomic<u64> = Atomic::new(0);

fn count_writeback(bytes: usize) {
    WRITTEN_BACK.add(bytes as u64, Relaxed);
}

/// Returns the bytes of cached data that this node has written back, and has received from clients.
pub(crate) fn written_back() -> u64 {
    WRITTEN_BACK.load(Relaxed)
}

/// Returns whether `error` is that of a full disk or an exceeded quota.
fn lacks_space(error: Error) -> bool {
    error == ENOSPC || error == EDQUOT
}

/// Initialises oMFS.
pub(crate) fn start() -> Result {
    client::session::start()?;
    server::start()?;
    users::start()?;
    export::start()
}

/// Serves a connection on which a node uses the files of this one.
pub(crate) fn incoming(connection: Arc<Connection>, from: NodeId) {
    server::incoming(connection, from);
}

/// Completes this node's changes at its servers and those of its clients, and then calls `off`.
/// The waits are killable.
pub(crate) fn shut_down<R>(off: impl FnOnce() -> R) -> R {
    // Programs that have exited may have left dirty data, for which unmounting does not wait.
    let flush = || {
        client::session::end_space_waits();
        write_back_all();
        client::session::commit_all();
    };
    server::shutdown::run(flush, off)
}

/// Follows a change of the cluster's configuration, from which the key for object names derives.
pub(crate) fn refresh() {
    server::shutdown::follow_configuration();
    if let Some(key) = cluster::seal_of_names().and_then(|seal| seal.first_chunk().copied()) {
        let key = u128::from_le_bytes(key);
        vfs::set_secret(key as u64, (key >> 64) as u64);
    }
}

impl FileSystem for Omfs {
    type Server = FileServer;
    type InodeState = Arc<InodeCache>;
    type FileState = OpenFile;

    fn own_node() -> u16 {
        cluster::id_self().map_or(0, NodeId::get)
    }

    fn next_node(after: u16) -> u16 {
        let mut next = 0;
        let _ = cluster::each(|node, _| {
            let node = node.get();
            if node > after && (next == 0 || node < next) {
                next = node;
            }
            Ok(())
        });
        next
    }

    fn trusts(node: u16) -> bool {
        NodeId::new(node).is_some_and(|node| export::trusts(node, cluster::id_self()))
    }

    fn is_awaited(node: u16) -> bool {
        NodeId::new(node).is_some_and(client::session::was_reached)
    }

    fn get_server(node: u16, local: bool, hard: bool) -> Result<&'static FileServer> {
        FileServer::mount(NodeId::new(node).ok_or(EINVAL)?, local, hard)
    }

    fn put_server(server: &'static FileServer, hard: bool) {
        server.unmount(hard);
    }

    fn abandon_server(server: &'static FileServer) {
        server.abandon();
    }

    fn server_time(server: &'static FileServer) -> i64 {
        server.real_time()
    }

    fn is_reachable(server: &'static FileServer) -> bool {
        server.is_reachable()
    }

    fn call(server: &'static FileServer, call: &mut FileCall<'_>) -> Result<i64> {
        client::call(server, call)
    }

    fn adopt(inode: &MfsInode, call: &mut FileCall<'_>) {
        client::adopt_found(inode.state().server, Some(inode), call);
    }

    fn discard(server: &'static FileServer, call: &mut FileCall<'_>) {
        client::adopt_found(server, None, call);
    }

    fn new_inode(server: &'static FileServer, inode: WeakInode) -> Result<Arc<InodeCache>> {
        InodeCache::new(server, inode)
    }

    fn evict(inode: &MfsInode) {
        inode.state().commit_evicted_appends(inode);
        inode.state().end_return(inode, false);
    }

    fn lease(inode: &MfsInode, write: bool) -> Option<LeaseId> {
        inode.state().usable(LeaseMode::new(write))
    }

    fn writeback_lease(inode: &MfsInode) -> Option<LeaseId> {
        inode.state().writeback_lease()
    }

    fn has_attributes(inode: &MfsInode) -> bool {
        inode.state().has_attributes()
    }

    fn wait_responsive(inode: &MfsInode) -> Result<i64> {
        inode.state().wait_responsive().and(Ok(0))
    }

    fn pin_lease(inode: &MfsInode) -> Option<LeaseId> {
        inode.state().pin()
    }

    fn unpin_lease(inode: &MfsInode) {
        inode.state().unpin();
    }

    fn return_lease(inode: &MfsInode, lease: LeaseId) {
        inode.state().return_soon(lease);
    }

    fn fault_done(inode: &MfsInode) {
        inode.state().fault_done();
    }

    fn note_loss(inode: &MfsInode, error: Error, is_fatal: bool) {
        if is_fatal {
            inode.state().note_loss();
        }
        inode.state().server.losses.note(&inode.object(), error);
    }

    fn take_loss(inode: &MfsInode) -> Result<i64> {
        inode.state().server.losses.take(&inode.object()).and(Ok(0))
    }

    fn open(inode: &MfsInode, flags: u32, lease: LeaseId) -> Result<Pin<KBox<OpenFile>>> {
        OpenFile::open(inode, flags, lease)
    }

    fn open_created(inode: &MfsInode, call: &mut FileCall<'_>) -> Result<Pin<KBox<OpenFile>>> {
        let handle = client::adopt_found(inode.state().server, Some(inode), call).ok_or(EIO)?;
        OpenFile::new(inode, call.request().flags, &handle)
    }

    fn close(state: Pin<KBox<OpenFile>>) {
        OpenFile::close(state);
    }

    fn is_intact(file: &MfsFile) -> bool {
        file.state().check(false).is_ok()
    }

    fn has_lost_lock(file: &MfsFile) -> bool {
        file.state().has_lost_lock()
    }

    fn acquire_lease(file: &MfsFile, write: bool, required: bool) -> Result<i64> {
        client::acquire_lease(file, LeaseMode::new(write), required).map(|lease| lease as i64)
    }

    fn local_file(file: &MfsFile) -> Option<Arc<VfsFile>> {
        file.state().local_file()
    }

    fn admit(inode: &VfsInode, write: bool, kind: u32, wait_ms: u32) -> Result<i64> {
        let mode = LeaseMode::new(write);
        // A guest does not cache the names or the attributes of a private file.
        let changes_metadata = write && kind == ACCESS_METADATA;
        if !changes_metadata && !exclusive::admit(inode.key(), mode, wait_ms) {
            return Err(EAGAIN);
        }
        server::leases::admit(inode, mode, kind, wait_ms)
    }

    fn vacate(sb: &VfsSuper, mount: Option<&VfsPath>) {
        server::session::vacate(Some(sb), mount);
    }

    fn keep_deleted(file: u64) {
        server::orphans::keep_deleted(file, 0);
    }

    fn is_logged() -> bool {
        server::unlogged::is_logged()
    }

    fn is_appending() -> bool {
        server::unlogged::is_appending()
    }

    fn note_lock(inode: &VfsInode, is_exclusive: bool) {
        server::reclaim::note_lock(inode, is_exclusive);
    }

    fn visit_disk(sb: &VfsSuper, device: u64) {
        server::holders::retry(sb, device);
    }

    fn has_hard_clients() -> bool {
        server::session::has_hard_clients()
    }

    fn boot() -> u64 {
        server::restart::boot()
    }

    fn recall_all() {
        server::session::recall_all();
    }
}
