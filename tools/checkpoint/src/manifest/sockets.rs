// SPDX-License-Identifier: GPL-2.0-only
//! Saved sockets, and their addresses.

use std::ffi::OsStr;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{Bytes, Content, Manifest, Name, OpenKind};

/// A socket that is no end of a connection.
#[derive(Serialize, Deserialize, Debug)]
pub struct Socket {
    /// The three arguments of `socket()`.
    pub family: [u32; 3],
    /// Its address.
    #[serde(flatten)]
    pub binding: Binding,
    /// Whether it listens.
    pub is_listening: bool,
    /// Its options.
    pub options: Vec<SocketOption>,
    /// The argument of `listen()`.
    #[serde(default)]
    pub backlog: Option<u32>,
    /// The `struct sockaddr` to which a datagram socket is connected.
    #[serde(default)]
    pub target: Option<Bytes>,
    /// The process id that `SO_PEERCRED` reports to the clients of a Unix socket, or 0.
    #[serde(default)]
    pub peer_id: u32,
    /// Whether that id had not been released at the save.
    #[serde(default)]
    pub has_peer_process: bool,
}

/// One end of a socket pair or of a connection.
#[derive(Serialize, Deserialize, Debug)]
pub struct PairEnd {
    /// `SOCK_…`.
    pub socket_type: u32,
    /// The index of the other end's open file description, unless that is closed.
    pub peer: Option<usize>,
    /// Whether this end can no longer receive, and no longer send.
    pub is_shut_down: [bool; 2],
    /// The unread messages, or pieces of the stream, oldest first.
    pub messages: Vec<Content>,
    /// Its options.
    pub options: Vec<SocketOption>,
    /// The addresses of a TCP connection, or of Unix sockets of which one has a name.
    #[serde(default)]
    pub addresses: Option<Addresses>,
    /// The process id that `SO_PEERCRED` reports, or 0.
    #[serde(default)]
    pub peer_id: u32,
    /// Whether that id had not been released at the save.
    #[serde(default)]
    pub has_peer_process: bool,
}

/// The addresses of a connection.
#[derive(Serialize, Deserialize, Debug)]
pub struct Addresses {
    /// That of this end.
    pub own: Binding,
    /// That of the other end.
    pub peer: Binding,
}

/// The address of a socket.
#[derive(Serialize, Deserialize, Debug)]
pub struct Binding {
    /// The `struct sockaddr`, unless the socket is not bound.
    pub address: Option<Bytes>,
    /// The file of a Unix socket with a path.
    #[serde(default)]
    pub file: Option<SocketFile>,
}

/// The file of a Unix socket.
#[derive(Serialize, Deserialize, Debug)]
pub struct SocketFile {
    /// The directory in which the path starts.
    pub base: Name,
    /// The permissions, unless the file has been removed or replaced.
    pub mode: Option<u32>,
    /// Whether it is in a place that a reboot clears.
    pub is_volatile: bool,
    /// The owner of its directory, unless that has been removed.
    pub directory_owner: Option<u32>,
}

/// The result of `getsockopt()`.
#[derive(Serialize, Deserialize, Debug)]
pub struct SocketOption {
    /// `SOL_…`.
    pub level: u32,
    /// The option.
    pub name: u32,
    /// Its value.
    pub value: Bytes,
}

fn domain(address: &[u8]) -> Option<i32> {
    address.first_chunk().map(|bytes| u16::from_le_bytes(*bytes).into())
}

/// Parses a `struct sockaddr` of IPv4 or IPv6. A mapped IPv4 address counts as the former.
pub(crate) fn ip_address(address: &[u8]) -> Option<SocketAddr> {
    let port = u16::from_be_bytes(*address.get(2..)?.first_chunk()?);
    match domain(address)? {
        libc::AF_INET => Some((Ipv4Addr::from(*address.get(4..)?.first_chunk()?), port).into()),
        libc::AF_INET6 => {
            let host = Ipv6Addr::from(*address.get(8..)?.first_chunk::<16>()?);
            let scope = u32::from_le_bytes(*address.get(24..)?.first_chunk()?);
            let own = SocketAddrV6::new(host, port, 0, scope).into();
            Some(host.to_ipv4_mapped().map_or(own, |host| (host, port).into()))
        }
        _ => None,
    }
}

/// Returns the path in the `struct sockaddr` of a Unix socket, unless its name is abstract.
pub(crate) fn unix_path(address: &[u8]) -> Option<&Path> {
    let name = address.get(2..).filter(|_| domain(address) == Some(libc::AF_UNIX))?;
    let path = name.split(|byte| *byte == 0).next().filter(|it| !it.is_empty())?;
    Some(Path::new(OsStr::from_bytes(path)))
}

impl Binding {
    pub(crate) fn bytes(&self) -> &[u8] {
        self.address.as_ref().map_or(&[], |it| &it.0)
    }

    /// Returns the family of the address. Only a Unix socket is connected without one.
    pub(crate) fn domain(&self) -> u32 {
        domain(self.bytes()).unwrap_or(libc::AF_UNIX) as u32
    }

    /// Returns the address by which a socket of the family `domain` reaches this one.
    pub(crate) fn address_in(&self, domain: u32) -> Vec<u8> {
        let Some(SocketAddr::V4(address)) = ip_address(self.bytes()) else {
            return self.bytes().into();
        };
        let head = [(domain as u16).to_le_bytes(), address.port().to_be_bytes()].concat();
        match domain as i32 {
            libc::AF_INET => [&head[..], &address.ip().octets(), &[0; 8]].concat(),
            _ => [&head[..], &[0; 4], &address.ip().to_ipv6_mapped().octets(), &[0; 4]].concat(),
        }
    }

    /// Returns whether the socket has a path that no longer leads to it.
    pub(crate) fn is_unlinked(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.mode.is_none())
    }

    /// Returns the directory in which a relative path starts.
    pub(crate) fn base<'a>(&'a self, manifest: &'a Manifest) -> &'a Name {
        self.file.as_ref().map_or(&manifest.processes[0].directory, |file| &file.base)
    }

    /// Returns the absolute path of the socket's file.
    pub(crate) fn path(&self, manifest: &Manifest) -> Option<PathBuf> {
        unix_path(self.bytes()).map(|path| self.base(manifest).path().join(path))
    }
}

impl std::fmt::Display for Binding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let bytes = self.bytes();
        match (ip_address(bytes), unix_path(bytes)) {
            (Some(address), _) => address.fmt(f),
            (_, Some(path)) => path.display().fmt(f),
            _ => write!(f, "@{}", String::from_utf8_lossy(bytes.get(3..).unwrap_or_default())),
        }
    }
}

/// An address that a restart binds.
pub(crate) struct Bound<'a> {
    pub(crate) binding: &'a Binding,
    pub(crate) socket_type: u32,
    /// The options that are in effect at that time.
    pub(crate) options: &'a [SocketOption],
    /// Whether the running job keeps other sockets from the address.
    pub(crate) holds_address: bool,
}

impl Manifest {
    /// Returns the address of each socket, and of each peer that has been closed.
    pub(crate) fn bindings(&self) -> impl Iterator<Item = Bound<'_>> {
        self.opens.iter().flat_map(|open| match &open.kind {
            OpenKind::Socket(Socket { family, binding, options, .. }) => {
                vec![Bound { binding, socket_type: family[1], options, holds_address: true }]
            }
            OpenKind::SocketPair(
                end @ PairEnd { addresses: Some(Addresses { own, peer }), .. },
            ) => {
                let bound = |binding, holds_address| Bound {
                    binding,
                    socket_type: end.socket_type,
                    options: &[],
                    holds_address,
                };
                // The only named end has been accepted, and has the name of its listener.
                let own = bound(own, peer.address.is_some());
                [own].into_iter().chain(end.peer.is_none().then(|| bound(peer, false))).collect()
            }
            _ => Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_address_is_the_same_in_both_families() {
        let bytes = [&[2, 0, 0x1f, 0x90, 127, 0, 0, 1][..], &[0; 8]].concat();
        let binding = |bytes| Binding { address: Some(Bytes(bytes)), file: None };
        let mapped = binding(binding(bytes.clone()).address_in(libc::AF_INET6 as u32));
        assert_eq!((mapped.bytes().len(), mapped.to_string()), (28, "127.0.0.1:8080".into()));
        assert_eq!(mapped.address_in(libc::AF_INET as u32), bytes);
        assert!((0..28).all(|size| ip_address(&mapped.bytes()[..size]).is_none()));
    }

    #[test]
    fn a_socket_without_the_optional_fields_keeps_its_file() {
        let text = r#"{"family":[1,1,0],"address":"01006100","is_listening":true,"options":[]}"#;
        let Socket { binding, .. } = serde_json::from_str(text).unwrap();
        assert_eq!((binding.to_string(), binding.is_unlinked()), ("a".into(), false));
    }
}
