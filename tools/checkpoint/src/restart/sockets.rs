// SPDX-License-Identifier: GPL-2.0-only
//! Creates the sockets of a job in its parent.
//!
//! An ordinary user cannot set the state of a connection, so each one is made again, through a
//! temporary listener at its address. The job's own listeners are bound afterwards.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use libc::{AF_UNIX, IPPROTO_TCP, SO_REUSEADDR, SOL_SOCKET};

use super::Report;
use super::objects::{Created, is_lingering, is_stale};
use super::proxy::with_proxy;
use crate::error::{Context, Error, Result, refuse};
use crate::image::{Arg, Image, c_string, call, words};
use crate::manifest::{
    Addresses, Binding, Bytes, Manifest, OpenKind, PairEnd, Socket, SocketOption, ip_address,
    unix_path,
};
use crate::save::sockets::{PIECE, Remote, int_at};
use crate::store::Checkpoint;
use pure::wire::checkpoint::BecomePeer;

/// The time for which closed connections can keep a port: `FIN_WAIT2` and then `TIME_WAIT`.
const LINGER_TIME: Duration = Duration::from_secs(130);
const LINGER_POLL: Duration = Duration::from_millis(250);
/// The seconds in which a connection within this node must be made.
const CONNECT_SECONDS: u64 = 15;

/// The state that the creation of all sockets shares.
pub(super) struct Builder<'a> {
    pub(super) parent: &'a Image,
    pub(super) checkpoint: &'a Checkpoint,
    pub(super) created: &'a mut Created,
}

/// Sets the options that differ from those of the socket.
fn set_options<'a>(
    socket: &Remote<'_>,
    options: impl IntoIterator<Item = &'a SocketOption>,
) -> Result<()> {
    for SocketOption { level, name, value } in options {
        let (level, name) = (*level as i32, *name as i32);
        // For this option, `getsockopt()` reports the MTU of the route instead.
        let is_readable = (level, name) != (libc::IPPROTO_IPV6, libc::IPV6_MTU);
        if is_readable && socket.option(level, name).is_ok_and(|current| current == value.0) {
            continue;
        }
        let result = match (level, name) {
            // The kernel doubles the size of a buffer.
            (SOL_SOCKET, libc::SO_RCVBUF | libc::SO_SNDBUF) => {
                socket.set_number(name, int_at(&value.0, 0) / 2)
            }
            // This only affects speed, and the node may lack the algorithm.
            (IPPROTO_TCP, libc::TCP_CONGESTION) => {
                socket.set_option(level, name, &value.0).or(Ok(()))
            }
            _ => socket.set_option(level, name, &value.0),
        };
        result.about(format_args!("socket option {level}/{name}"))?;
    }
    Ok(())
}

/// Has a process enter the directory in which the relative path of a socket starts.
fn enter_base(image: &Image, checkpoint: &Checkpoint, binding: &Binding) -> Result<()> {
    if unix_path(binding.bytes()).is_some_and(|path| path.is_relative()) {
        let base = binding.base(&checkpoint.manifest);
        call!(image, SYS_chdir, Arg::Data(&c_string(base.bytes()))).about(base)?;
    }
    Ok(())
}

fn connect(image: &Image, number: u32, address: &[u8]) -> Result<()> {
    call!(image, SYS_connect, number, Arg::Data(address), address.len())
        .about("connecting the socket")
        .map(drop)
}

/// Repeats `attempt` while a closed connection is in the way of the TCP address `binding`.
fn await_port(
    binding: &Binding,
    attempt: impl Fn() -> Result<()>,
    is_passing: impl Fn(&Error, u16) -> bool,
) -> Result<()> {
    let Some(port) = ip_address(binding.bytes()).map(|it| it.port()) else { return attempt() };
    let (begin, mut has_noted) = (Instant::now(), false);
    loop {
        match attempt() {
            Err(error) if is_passing(&error, port) && begin.elapsed() < LINGER_TIME => {}
            result => return result,
        }
        if !std::mem::replace(&mut has_noted, true) {
            Report::Note(format!(
                "waiting until the kernel releases port {port} of a closed connection"
            ))
            .send();
        }
        std::thread::sleep(LINGER_POLL);
    }
}

/// Completes a description if it is a socket, once all sockets of the job are bound.
pub(super) fn complete(socket: Remote<'_>, kind: &OpenKind) -> Result<()> {
    let (options, target) = match kind {
        OpenKind::Socket(Socket { options, target, .. }) => (options, target.as_ref()),
        OpenKind::SocketPair(end) => (&end.options, None),
        _ => return Ok(()),
    };
    set_options(&socket, options.iter().filter(|it| is_reuse(it)))?;
    target.map_or(Ok(()), |target| connect(socket.0, socket.1, &target.0))
}

/// Has a new process take the place of its proxy as the peer of sockets. It must still have the
/// parent's descriptor of each description.
pub(super) fn replace_proxy(
    image: &Image,
    manifest: &Manifest,
    descriptions: &[u32],
) -> Result<()> {
    for (open, &descriptor) in manifest.opens.iter().zip(descriptions) {
        let peer = match &open.kind {
            OpenKind::Socket(it) if it.has_peer_process && it.is_listening => it.peer_id,
            OpenKind::SocketPair(it) if it.has_peer_process => it.peer_id,
            _ => continue,
        };
        if peer == image.pid {
            image.send(&BecomePeer { descriptor })?;
            image.recv_result(0).about(format_args!("the sockets of process {peer}"))?;
        }
    }
    Ok(())
}

/// Returns whether this is `SO_REUSEADDR`, with which the job's TCP sockets share a port at first.
fn is_reuse(option: &SocketOption) -> bool {
    (option.level as i32, option.name as i32) == (SOL_SOCKET, SO_REUSEADDR)
}

impl<'a> Builder<'a> {
    /// Calls `work` with a process that has this id and the parent's descriptors. A Unix socket
    /// reports the id of the process that has created, or has called, its peer.
    fn act_as<T>(&self, id: u32, work: impl FnOnce(&Image) -> Result<T>) -> Result<T> {
        match id {
            _ if id <= 1 || id == self.parent.pid => work(self.parent),
            _ => with_proxy(self.parent, id, work),
        }
    }

    fn open(&self, [domain, socket_type, protocol]: [u32; 3]) -> Result<Remote<'a>> {
        let number = call!(self.parent, SYS_socket, domain, socket_type, protocol)?.value;
        Ok(Remote(self.parent, number as u32))
    }

    fn close(&self, socket: Remote<'_>) -> Result<()> {
        call!(self.parent, SYS_close, socket.1).map(drop)
    }

    /// Binds a socket, and calls `work` before the file of an unlinked one is removed again.
    fn bind<T>(
        &mut self,
        socket: Remote<'_>,
        binding: &Binding,
        work: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<T> {
        let Some(Bytes(address)) = &binding.address else { return work(self) };
        let (path, file) = (binding.path(&self.checkpoint.manifest), binding.file.as_ref());
        let before = self.created.count();
        if let Some(path) = &path {
            if let Some(directory) = path.parent().filter(|_| file.is_some_and(|it| it.is_volatile))
            {
                self.created.directories(directory)?;
            }
            if is_stale(path) {
                fs::remove_file(path).about(binding)?;
            }
        }
        enter_base(self.parent, self.checkpoint, binding)?;
        let attempt =
            || call!(self.parent, SYS_bind, socket.1, Arg::Data(address), address.len()).map(drop);
        let is_tcp = socket.number(libc::SO_PROTOCOL)? as i32 == IPPROTO_TCP;
        await_port(binding, attempt, |error, port| {
            is_tcp && error.is(libc::EADDRINUSE) && is_lingering(port)
        })
        .about(format_args!("binding the socket to {binding}"))?;
        let Some(path) = path else { return work(self) };
        let with_directories = self.created.count();
        self.created.add(path.clone());
        let result = work(self)?;
        match file.map(|it| (it.mode, it.directory_owner)) {
            Some((Some(mode), _)) => {
                fs::set_permissions(&path, fs::Permissions::from_mode(mode & 0o777))
                    .about(binding)?
            }
            Some((None, Some(_))) => self.created.remove_from(with_directories),
            Some((None, None)) => self.created.remove_from(before),
            None => {}
        }
        Ok(result)
    }

    /// Creates a socket that is no end of a connection.
    pub(super) fn single(&mut self, saved: &Socket) -> Result<u32> {
        let socket = self.open(saved.family)?;
        set_options(&socket, &saved.options)?;
        if saved.family[2] as i32 == IPPROTO_TCP {
            socket.set_number(SO_REUSEADDR, 1)?;
        }
        self.bind(socket, &saved.binding, |_| Ok(()))?;
        if saved.is_listening {
            let backlog = saved.backlog.unwrap_or(libc::SOMAXCONN as u32);
            self.act_as(saved.peer_id, |image| call!(image, SYS_listen, socket.1, backlog))?;
        }
        Ok(socket.1)
    }

    fn unnamed_pair(&self, end: &PairEnd) -> Result<[Remote<'a>; 2]> {
        let parent = self.parent;
        self.act_as(end.peer_id, |image| {
            let reply = call!(image, SYS_socketpair, AF_UNIX, end.socket_type, 0, Arg::Room(8))?;
            let mut numbers = [0, 4].map(|offset| int_at(&reply.buffers[0], offset));
            if image.pid != parent.pid {
                let process = call!(parent, SYS_pidfd_open, image.pid, 0)?.value;
                for number in &mut numbers {
                    *number = call!(parent, SYS_pidfd_getfd, process, *number, 0)?.value as u32;
                }
                call!(parent, SYS_close, process)?;
            }
            Ok(numbers.map(|number| Remote(parent, number)))
        })
    }

    /// Returns the accepted and the calling end of a new connection. Each end is given by its
    /// address, and by the id of the process that its peer reports.
    fn named_pair(
        &mut self,
        socket_type: u32,
        [server, client]: [(&Binding, u32); 2],
    ) -> Result<[Remote<'a>; 2]> {
        let open = |binding: &Binding| {
            let socket = self.open([binding.domain(), socket_type, 0])?;
            socket.set_number(SO_REUSEADDR, 1)?;
            for name in [libc::SO_RCVTIMEO, libc::SO_SNDTIMEO] {
                socket.set_option(SOL_SOCKET, name, &words(&[CONNECT_SECONDS, 0]))?;
            }
            if binding.domain() as i32 == libc::AF_INET6 {
                socket.set_option(libc::IPPROTO_IPV6, libc::IPV6_V6ONLY, &[0; 4])?;
            }
            Ok::<_, Error>(socket)
        };
        let (listener, caller) = (open(server.0)?, open(client.0)?);
        self.bind(caller, client.0, |_| Ok(()))?;
        let accepted = self.bind(listener, server.0, |this| {
            this.act_as(server.1, |image| call!(image, SYS_listen, listener.1, libc::SOMAXCONN))?;
            this.act_as(client.1, |image| {
                enter_base(image, this.checkpoint, server.0)?;
                let attempt = || connect(image, caller.1, &server.0.address_in(client.0.domain()));
                await_port(client.0, attempt, |error, _| error.is(libc::EADDRNOTAVAIL))
            })?;
            let accepted =
                Remote(this.parent, call!(this.parent, SYS_accept, listener.1, 0, 0)?.value as u32);
            let credentials = accepted.option(SOL_SOCKET, libc::SO_PEERCRED)?;
            let is_own = match ip_address(client.0.bytes()) {
                None => int_at(&credentials, 0) != 0,
                expected => ip_address(&accepted.peer_address()?) == expected,
            };
            if !is_own {
                refuse!("another program has connected to {} during the restart", server.0);
            }
            Ok(accepted)
        })?;
        self.close(listener)?;
        Ok([accepted, caller])
    }

    /// Puts the unread data of `end` back.
    fn refill(
        &self,
        end: &PairEnd,
        receiver: Remote<'_>,
        sender: Remote<'_>,
        is_tcp: bool,
    ) -> Result<()> {
        if !is_tcp {
            // The same data can take more room than before. The saved size is set later.
            sender.set_number(libc::SO_SNDBUF, i32::MAX as u32)?;
        }
        for message in &end.messages {
            let message = self.checkpoint.bytes(message)?;
            let mut rest = &message[..];
            while !rest.is_empty() {
                let (piece, flags) =
                    (&rest[..rest.len().min(PIECE)], libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL);
                let sent =
                    call!(self.parent, SYS_sendto, sender.1, Arg::Data(piece), piece.len(), flags);
                rest = &rest[sent.about("refilling the socket")?.value as usize..];
                if is_tcp {
                    sender.deliver(&receiver)?;
                }
            }
        }
        Ok(())
    }

    /// Creates a connection, whose second end may be closed. Returns the numbers of the open ends.
    pub(super) fn pair(&mut self, first: &PairEnd, second: Option<&PairEnd>) -> Result<Vec<u32>> {
        let [own, other] = match &first.addresses {
            None => self.unnamed_pair(first)?,
            Some(Addresses { own, peer }) => {
                let ends = [(own, second.map_or(0, |it| it.peer_id)), (peer, first.peer_id)];
                // An accepted end shares its address with the listener, and with other such ends.
                let manifest = &self.checkpoint.manifest;
                let uses = |binding: &Binding| {
                    let all = manifest.bindings().filter(|it| it.binding.address.is_some());
                    all.filter(|it| it.binding.address == binding.address).count()
                };
                if uses(own) >= uses(peer) {
                    self.named_pair(first.socket_type, ends)?
                } else {
                    let [other, own] = self.named_pair(first.socket_type, [ends[1], ends[0]])?;
                    [own, other]
                }
            }
        };
        let is_tcp = first.addresses.as_ref().is_some_and(|it| it.own.domain() as i32 != AF_UNIX);
        let ends: Vec<_> =
            [(first, own, other)].into_iter().chain(second.map(|it| (it, other, own))).collect();
        for &(end, socket, peer) in &ends {
            self.refill(end, socket, peer, is_tcp)?;
        }
        for (end, socket, _) in &ends {
            set_options(socket, end.options.iter().filter(|it| !is_reuse(it)))?;
        }
        if second.is_none() {
            self.close(other)?;
        }
        for (end, socket, _) in &ends {
            for (how, _) in
                [libc::SHUT_RD, libc::SHUT_WR].into_iter().zip(end.is_shut_down).filter(|it| it.1)
            {
                call!(self.parent, SYS_shutdown, socket.1, how)?;
            }
        }
        Ok(ends.into_iter().map(|(_, socket, _)| socket.1).collect())
    }
}
