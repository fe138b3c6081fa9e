// SPDX-License-Identifier: GPL-2.0-only
//! Unix sockets, and their files.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

use super::{Seen, Sockets, WAITING, int_at};
use crate::error::{Error, Result, refuse};
use crate::image::word_at;
use crate::manifest::{
    Addresses, Binding, Bytes, OpenKind, PairEnd, Socket, SocketFile, unix_path,
};
use crate::proc::{self, Fields};
use crate::save::files::is_volatile;
use crate::store::Writer;

/// The state of a Unix socket that only `sock_diag(7)` shows.
#[derive(Default)]
struct UnixState {
    /// The inode of the peer, which is 0 before it has been accepted and after it has been closed.
    peer: Option<u64>,
    /// The low half of the inode number of its file.
    file: Option<u32>,
    /// The number of connections that wait in a listener, and their limit.
    waiting: u32,
    backlog: u32,
    shutdown: u64,
}

fn unix_state(inode: u64) -> Result<UnixState> {
    const SOCK_DIAG_BY_FAMILY: u32 = 20;
    /// `UDIAG_SHOW_VFS`, `UDIAG_SHOW_PEER` and `UDIAG_SHOW_RQLEN`.
    const SHOW: u32 = 0x16;
    const VFS: u64 = 1;
    const PEER: u64 = 2;
    const QUEUES: u64 = 4;
    const SHUTDOWN: u64 = 6;
    /// The size of `struct nlmsghdr` and `struct unix_diag_msg`.
    const HEADERS: usize = 32;
    let protocol = Some(netlink::SOCK_DIAG);
    let socket = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        protocol,
    )?;
    // `struct nlmsghdr`, and `struct unix_diag_req` without a cookie.
    let header = [40, SOCK_DIAG_BY_FAMILY | (libc::NLM_F_REQUEST as u32) << 16, 0, 0];
    let request = [libc::AF_UNIX as u32, !0, inode as u32, SHOW, !0, !0];
    let message: Vec<u8> = header.into_iter().chain(request).flat_map(u32::to_le_bytes).collect();
    rustix::net::send(&socket, &message, SendFlags::empty())?;
    let mut reply = [0; 256];
    let (size, _) = rustix::net::recv(&socket, &mut reply, RecvFlags::empty())?;
    if word_at(&reply[4..6], 0) != u64::from(SOCK_DIAG_BY_FAMILY) {
        refuse!("the kernel does not describe Unix sockets (CONFIG_UNIX_DIAG)");
    }
    let (mut state, mut rest) =
        (UnixState::default(), reply.get(HEADERS..size).unwrap_or_default());
    while let Some(value) = rest.get(4..word_at(rest.get(..2).unwrap_or_default(), 0) as usize) {
        match word_at(&rest[2..4], 0) {
            VFS => state.file = Some(int_at(value, 0)),
            QUEUES => (state.waiting, state.backlog) = (int_at(value, 0), int_at(value, 4)),
            PEER => state.peer = Some(word_at(value, 0)),
            SHUTDOWN => state.shutdown = word_at(value, 0),
            _ => {}
        }
        rest = rest.get(4 + value.len().next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(state)
}

fn is_named(address: &[u8]) -> bool {
    address.len() > size_of::<libc::sa_family_t>()
}

/// Returns the permissions of `path` if it is the socket file with this inode number.
fn mode_of(path: &Path, inode: Option<u32>) -> Option<u32> {
    let metadata = path.symlink_metadata().ok().filter(|it| it.file_type().is_socket())?;
    (Some(metadata.ino() as u32) == inode).then(|| metadata.mode() & 0o777)
}

impl Sockets<'_, '_> {
    /// Describes an address that `seen` uses, whose file has this inode number.
    fn binding(&self, seen: &Seen<'_>, address: &[u8], inode: Option<u32>) -> Result<Binding> {
        let describe = |path: &Path| -> Result<SocketFile> {
            let base = match path.is_absolute() {
                true => PathBuf::from("/"),
                false => {
                    let members = self.attempt.job.members.iter();
                    let mut all = members.flat_map(|it| proc::link(it.image.pid, "cwd"));
                    let found = all.find(|it| mode_of(&it.join(path), inode).is_some());
                    found.map_or_else(|| proc::link(seen.socket.0.pid, "cwd"), Ok)?
                }
            };
            let path = base.join(path);
            Ok(SocketFile {
                base: base.into(),
                mode: mode_of(&path, inode),
                is_volatile: is_volatile(&path),
                directory_owner: path.parent().and_then(|it| Some(it.metadata().ok()?.uid())),
            })
        };
        let file = unix_path(address).map(describe).transpose()?;
        Ok(Binding { address: is_named(address).then(|| Bytes(address.into())), file })
    }

    /// Like [`Self::binding`], for a socket that others find by its address.
    fn public_binding(&self, seen: &Seen<'_>, inode: Option<u32>) -> Result<Binding> {
        let binding = self.binding(seen, &seen.address, inode)?;
        if let Some(path) = unix_path(&seen.address).filter(|_| binding.is_unlinked()) {
            let name = path.display();
            if path.is_relative() {
                refuse!("the socket {name} is in no working directory of the job");
            }
            let mut entries = path.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
            if entries.any(|it| mode_of(&it.path(), inode).is_some()) {
                refuse!("the socket {name} now has another name");
            }
        }
        Ok(binding)
    }

    /// Returns the id of the process that `SO_PEERCRED` reports, or 0.
    fn peer_id(&self, seen: &Seen<'_>) -> Result<u32> {
        let credentials = seen.socket.option(libc::SOL_SOCKET, libc::SO_PEERCRED)?;
        let [id, user, group] = [0, 4, 8].map(|offset| int_at(&credentials, offset));
        if user != u32::MAX && (user, group) != self.attempt.job.owner {
            refuse!("the socket has the credentials of another user or group");
        }
        Ok(id)
    }

    pub(super) fn describe_unix(
        &self,
        seen: &Seen<'_>,
        writer: &mut Writer,
    ) -> Result<Option<OpenKind>> {
        let info = Fields::read(seen.socket.0.pid, format_args!("fdinfo/{}", seen.socket.1))?;
        let state = unix_state(seen.found.id.1)?;
        let is_listening = seen.socket.number(libc::SO_ACCEPTCONN)? != 0;
        if is_listening && state.waiting != 0 {
            return Err(Error::transient(WAITING));
        }
        if info.first::<u32>("scm_fds")? > 0 {
            return Err(Error::transient("the socket holds descriptors that are in transit"));
        }
        let single = |target| {
            if state.shutdown != 0 {
                refuse!("the socket has been shut down, but is no end of a connection");
            }
            let binding = self.public_binding(seen, state.file)?;
            let socket = seen.single(binding, is_listening.then_some(state.backlog))?;
            Ok(Some(OpenKind::Socket(Socket { target, peer_id: self.peer_id(seen)?, ..socket })))
        };
        let Some(inode) = state.peer else { return single(None) };
        let peer_address = seen.peer_address.as_deref().unwrap_or_default();
        let has_names = is_named(&seen.address) || is_named(peer_address);
        let is_datagram = seen.family[1] as i32 == libc::SOCK_DGRAM;
        let other = self.by_inode.get(&inode).map(|it| &self.all[it]);
        let its_state = other.map(|_| unix_state(inode)).transpose()?.unwrap_or_default();
        // A connection whose peer has been closed is shut down in both directions.
        let is_closed = inode == 0 && (is_datagram || state.shutdown == 3);
        match other {
            Some(other)
                if is_datagram && (has_names || its_state.peer != Some(seen.found.id.1)) =>
            {
                let target = self.binding(other, peer_address, its_state.file)?;
                if !is_named(peer_address)
                    || target.is_unlinked()
                    || unix_path(peer_address).is_some_and(Path::is_relative)
                {
                    refuse!("the socket sends to one without an absolute or abstract name");
                }
                if its_state.peer.is_some_and(|it| it != seen.found.id.1) {
                    refuse!("the socket sends to one that is connected to a third");
                }
                return single(target.address);
            }
            Some(other) if self.is_shared(seen) || self.is_shared(other) => return Ok(None),
            None if !is_closed || (has_names && (is_datagram || seen.is_standard_stream())) => {
                return Ok(None);
            }
            _ => {}
        }
        let addresses = Addresses {
            own: self.binding(seen, &seen.address, state.file)?,
            peer: self.binding(seen, peer_address, its_state.file)?,
        };
        let is_shut_down = [state.shutdown & 1 != 0, state.shutdown & 2 != 0];
        let end = seen.end(other.map(|it| it.index), is_shut_down, writer)?;
        if !end.messages.is_empty() && seen.socket.number(libc::SO_PASSCRED)? != 0 {
            return Err(Error::transient("the socket holds credentials that are in transit"));
        }
        let (addresses, peer_id) = (has_names.then_some(addresses), self.peer_id(seen)?);
        Ok(Some(OpenKind::SocketPair(PairEnd { addresses, peer_id, ..end })))
    }
}
