// SPDX-License-Identifier: GPL-2.0-only
//! Sockets without a peer, and connections within the job.

mod inet;
mod options;
mod remote;
mod unix;

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;

use libc::{AF_INET, AF_INET6, AF_UNIX, IPPROTO_TCP, IPPROTO_UDP};
use rustix::event::PollFlags;

use super::Attempt;
use super::descriptors::{Found, State};
use super::tree::Job;
use crate::error::{Context, Error, Result, refuse};
use crate::image::words;
use crate::manifest::{Binding, Manifest, OpenKind, PairEnd, Socket, ip_address};
use crate::store::Writer;
use pure::wire::checkpoint::HiddenState;

pub(crate) use inet::open_tcp_sockets;
pub(crate) use remote::{PIECE, Remote, int_at};

/// The data of such a connection cannot be read without accepting it.
const WAITING: &str = "a connection waits to be accepted";

/// A socket of the job.
struct Seen<'a> {
    job: &'a Job,
    /// Its open file description, and the index of that.
    found: &'a Found,
    index: usize,
    socket: Remote<'a>,
    /// The three arguments of `socket()`.
    family: [u32; 3],
    address: Vec<u8>,
    peer_address: Option<Vec<u8>>,
    hidden: HiddenState,
}

/// All sockets of the job, by the indices of their descriptions.
struct Sockets<'a, 'b> {
    attempt: &'a Attempt<'b>,
    all: BTreeMap<usize, Seen<'a>>,
    by_inode: HashMap<u64, usize>,
    /// The TCP socket with each own and peer address, or `None` if there are several.
    by_route: HashMap<(SocketAddr, SocketAddr), Option<usize>>,
}

impl<'a> Seen<'a> {
    fn new(job: &'a Job, index: usize, found: &'a Found) -> Result<Self> {
        let socket = Remote(&job.members[found.member].image, found.number);
        let [domain, socket_type, protocol] =
            [libc::SO_DOMAIN, libc::SO_TYPE, libc::SO_PROTOCOL].map(|name| socket.number(name));
        let family = [domain?, socket_type?, protocol?];
        match family.map(|number| number as i32) {
            [AF_UNIX, ..]
            | [AF_INET | AF_INET6, libc::SOCK_STREAM, IPPROTO_TCP]
            | [AF_INET | AF_INET6, libc::SOCK_DGRAM, IPPROTO_UDP] => {}
            [domain, _, protocol] => {
                refuse!("a socket of family {domain} and protocol {protocol} cannot be saved")
            }
        }
        let address = socket.address()?;
        let peer_address = match family[2] as i32 {
            IPPROTO_TCP => socket.last_peer_address(address.len()),
            _ => socket.peer_address(),
        };
        let (peer_address, hidden) = (peer_address.ok(), socket.hidden_state()?);
        Ok(Self { job, found, index, socket, family, address, peer_address, hidden })
    }

    /// Returns whether a restart can replace the socket with a stream of its caller.
    fn is_standard_stream(&self) -> bool {
        self.found.number <= 2
    }

    /// Returns the events of `poll()`. Fails for those that a restart cannot cause again.
    fn events(&self) -> Result<PollFlags> {
        let events =
            self.found.poll(self.job, PollFlags::IN | PollFlags::PRI | PollFlags::RDHUP)?;
        if events.contains(PollFlags::ERR) {
            return Err(Error::transient("the socket holds an unread error"));
        }
        if self.hidden.has_hidden_data != 0 {
            return Err(Error::transient("the socket holds an empty or unfinished message"));
        }
        if events.contains(PollFlags::PRI) {
            return Err(Error::transient("the socket holds urgent data"));
        }
        Ok(events)
    }

    /// Describes a socket that is no end of a connection. One with a backlog listens.
    fn single(&self, binding: Binding, backlog: Option<u32>) -> Result<Socket> {
        if self.family[1] as i32 == libc::SOCK_DGRAM && self.events()?.contains(PollFlags::IN) {
            return Err(Error::transient("the socket holds unread datagrams"));
        }
        Ok(Socket {
            family: self.family,
            binding,
            is_listening: backlog.is_some(),
            options: options::read(self, false)?,
            backlog,
            target: None,
            peer_id: 0,
            has_peer_process: self.hidden.has_peer_process != 0,
        })
    }

    /// Describes an end of a connection, and copies its unread data.
    fn end(
        &self,
        peer: Option<usize>,
        is_shut_down: [bool; 2],
        writer: &mut Writer,
    ) -> Result<PairEnd> {
        let (options, mut messages) = (options::read(self, true)?, Vec::new());
        // Data below `SO_RCVLOWAT` causes no event.
        if self.events()?.contains(PollFlags::IN) || self.socket.number(libc::SO_RCVLOWAT)? > 1 {
            let is_stream = self.family[1] as i32 == libc::SOCK_STREAM;
            self.socket.messages(is_stream, |message| {
                writer.bytes(message).map(|content| messages.push(content))
            })?;
        }
        let socket_type = self.family[1];
        Ok(PairEnd {
            socket_type,
            peer,
            is_shut_down,
            messages,
            options,
            addresses: None,
            peer_id: 0,
            has_peer_process: self.hidden.has_peer_process != 0,
        })
    }
}

impl Sockets<'_, '_> {
    /// Returns whether a process outside the job holds the socket too.
    fn is_shared(&self, seen: &Seen<'_>) -> bool {
        self.attempt.outsiders().of(seen.found.id).next().is_some()
    }

    /// Returns `None` for a connection to the outside.
    fn describe(&self, seen: &Seen<'_>, writer: &mut Writer) -> Result<Option<OpenKind>> {
        match seen.family[2] as i32 {
            IPPROTO_TCP => self.describe_tcp(seen, writer),
            IPPROTO_UDP => self.describe_udp(seen),
            _ => self.describe_unix(seen, writer),
        }
    }
}

/// Saves the sockets that can be created again, and marks the other ones as outside.
pub(super) fn resolve(
    attempt: &Attempt<'_>,
    found: &mut [Found],
    writer: &mut Writer,
) -> Result<()> {
    let job = attempt.job;
    let mut sockets = Sockets {
        attempt,
        all: BTreeMap::new(),
        by_inode: HashMap::new(),
        by_route: HashMap::new(),
    };
    for (index, it) in found.iter().enumerate().filter(|(_, it)| matches!(it.state, State::Socket))
    {
        let seen = Seen::new(job, index, it).about(it.name(job))?;
        if let Some(route) = seen.route().filter(|_| seen.family[2] as i32 == IPPROTO_TCP) {
            sockets.by_route.entry(route).and_modify(|it| *it = None).or_insert(Some(index));
        }
        sockets.by_inode.insert(it.id.1, index);
        sockets.all.insert(index, seen);
    }
    let mut kinds = Vec::new();
    for (index, seen) in &sockets.all {
        kinds.push((*index, sockets.describe(seen, writer).about(seen.found.name(job))?));
    }
    for (index, kind) in kinds {
        found[index].state = kind.map_or(State::Outside { is_terminal: false }, State::Known);
    }
    Ok(())
}

/// Makes the TCP connections of a job that is about to be killed end with a reset. Otherwise the
/// kernel would keep their ports from a restart for a minute.
pub(super) fn release_ports(job: &Job, manifest: &Manifest) {
    for (member, process) in job.members.iter().zip(&manifest.processes) {
        for descriptor in &process.descriptors {
            let OpenKind::SocketPair(end) = &manifest.opens[descriptor.open].kind else { continue };
            let address = end.addresses.as_ref().and_then(|it| it.own.address.as_ref());
            if address.is_some_and(|it| ip_address(&it.0).is_some()) {
                // `struct linger`: enabled, for 0 seconds. A failure only delays the restart.
                let socket = Remote(&member.image, descriptor.number);
                let _ = socket.set_option(libc::SOL_SOCKET, libc::SO_LINGER, &words(&[1]));
            }
        }
    }
}
