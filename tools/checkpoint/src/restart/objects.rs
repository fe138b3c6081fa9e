// SPDX-License-Identifier: GPL-2.0-only
//! The addresses and the paths that the sockets and the inotify watches of a job need on this node.

use std::collections::HashSet;
use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, Mode, OFlags};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, sockopt};

use crate::error::{Context, Error, Result, refuse};
use crate::manifest::{Bound, FileWatch, Manifest, OpenKind, SocketFile, ip_address};
use crate::save::sockets::open_tcp_sockets;

/// The directories and the socket files that a restart has created. Dropping this value before
/// [`Created::keep`] removes them.
#[derive(Default)]
pub(super) struct Created(Vec<PathBuf>);

impl Created {
    pub(super) fn add(&mut self, path: PathBuf) {
        self.0.push(path);
    }

    /// Creates a directory and its ancestors, as far as they are missing.
    pub(super) fn directories(&mut self, path: &Path) -> Result<()> {
        let missing: Vec<_> = path.ancestors().take_while(|it| !it.exists()).collect();
        for directory in missing.into_iter().rev() {
            fs::DirBuilder::new().mode(0o700).create(directory).about(directory.display())?;
            self.add(directory.into());
        }
        Ok(())
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Removes all but the first `count` of them.
    pub(super) fn remove_from(&mut self, count: usize) {
        for path in self.0.drain(count..).rev() {
            let _ = fs::remove_dir(&path).or_else(|_| fs::remove_file(&path));
        }
    }

    pub(super) fn keep(mut self) {
        self.0.clear();
    }
}

impl Drop for Created {
    fn drop(&mut self) {
        self.remove_from(0);
    }
}

/// Returns whether `path` is a socket file to which no socket is bound. A listener does not notice.
pub(super) fn is_stale(path: &Path) -> bool {
    // The path itself may be too long for an address.
    let probe = || {
        let file = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        UnixDatagram::unbound()?.connect(format!("/proc/self/fd/{}", file.as_raw_fd()))
    };
    path.symlink_metadata().is_ok_and(|it| it.file_type().is_socket())
        && probe().is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Returns whether only closed connections can be keeping this TCP port.
pub(super) fn is_lingering(port: u16) -> bool {
    !open_tcp_sockets().iter().any(|(own, _)| own.port() == port)
}

/// Returns the reasons for which the descriptors of a job cannot be restored on this node now.
/// Modifies nothing. If the job `is_running`, the addresses that it holds count as free.
pub(crate) fn descriptor_obstacles(manifest: &Manifest, is_running: bool) -> Vec<String> {
    let (mut reasons, mut seen) = (Vec::new(), HashSet::new());
    let mut add = |result: Result<()>| {
        reasons.extend(result.err().map(|it| it.to_string()).filter(|it| seen.insert(it.clone())));
    };
    let holders: Vec<_> = manifest.bindings().filter(|it| is_running && it.holds_address).collect();
    for bound in manifest.bindings().filter(|it| it.binding.address.is_some()) {
        let (binding, path) = (bound.binding, bound.binding.path(manifest));
        let result = match (ip_address(binding.bytes()), &path) {
            (Some(address), _) => {
                let has_port = |it: &Bound<'_>| {
                    it.socket_type == bound.socket_type
                        && ip_address(it.binding.bytes())
                            .is_some_and(|it| it.port() == address.port())
                };
                check_port(&bound, address, holders.iter().any(has_port))
            }
            (None, Some(name)) => {
                let is_held = holders
                    .iter()
                    .any(|it| !it.binding.is_unlinked() && it.binding.path(manifest) == path);
                check_file(name, binding.file.as_ref(), is_held)
            }
            _ if holders.iter().any(|it| it.binding.address == binding.address) => Ok(()),
            _ => check_abstract_name(&bound),
        };
        add(result.about(format_args!("the socket address {binding}")));
    }
    for open in &manifest.opens {
        let OpenKind::Inotify(watches) = &open.kind else { continue };
        for watch in watches {
            add(check_watch(manifest, watch).about(format_args!("the watched path {}", watch.path)));
        }
    }
    reasons
}

fn test_socket(bound: &Bound<'_>) -> Result<std::os::fd::OwnedFd> {
    let domain = AddressFamily::from_raw(bound.binding.domain() as u16);
    let socket_type = SocketType::from_raw(bound.socket_type);
    Ok(rustix::net::socket_with(domain, socket_type, SocketFlags::CLOEXEC, None)?)
}

fn check_port(bound: &Bound<'_>, address: SocketAddr, is_held: bool) -> Result<()> {
    let value = |level: i32, name: i32| {
        let option =
            bound.options.iter().find(|it| (it.level, it.name) == (level as u32, name as u32));
        option.map_or(&[][..], |it| &it.value.0)
    };
    let is_set = |level, name| !crate::store::is_zero(value(level, name));
    let device = value(libc::SOL_SOCKET, libc::SO_BINDTODEVICE).split(|byte| *byte == 0).next();
    let device = String::from_utf8_lossy(device.unwrap_or_default());
    let (socket, is_tcp) = (test_socket(bound)?, bound.socket_type as i32 == libc::SOCK_STREAM);
    if !device.is_empty() && rustix::net::netdevice::name_to_index(&socket, &device).is_err() {
        refuse!("this node has no interface {device}");
    }
    sockopt::set_socket_reuseaddr(&socket, is_tcp || is_set(libc::SOL_SOCKET, libc::SO_REUSEADDR))?;
    sockopt::set_socket_reuseport(&socket, is_set(libc::SOL_SOCKET, libc::SO_REUSEPORT))?;
    let is_free =
        [libc::IP_FREEBIND, libc::IP_TRANSPARENT].map(|name| is_set(libc::IPPROTO_IP, name));
    sockopt::set_ip_freebind(&socket, is_free.contains(&true))?;
    let address = match address {
        SocketAddr::V4(it) if bound.binding.domain() as i32 == libc::AF_INET6 => {
            SocketAddr::new(it.ip().to_ipv6_mapped().into(), it.port())
        }
        _ => address,
    };
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, is_set(libc::IPPROTO_IPV6, libc::IPV6_V6ONLY))?;
    }
    match rustix::net::bind(&socket, &address) {
        Err(Errno::ADDRINUSE) if is_held || (is_tcp && is_lingering(address.port())) => Ok(()),
        Err(Errno::ADDRINUSE) => refuse!("it is in use"),
        Err(Errno::ADDRNOTAVAIL | Errno::NODEV) => refuse!("it is not an address of this node"),
        result => Ok(result?),
    }
}

fn check_abstract_name(bound: &Bound<'_>) -> Result<()> {
    let name =
        SocketAddrUnix::new_abstract_name(bound.binding.bytes().get(3..).unwrap_or_default())?;
    match rustix::net::bind(test_socket(bound)?, &name) {
        Err(Errno::ADDRINUSE) => refuse!("it is in use"),
        result => Ok(result?),
    }
}

/// Fails unless this process can create `path`, and the missing directories above it.
fn check_creation(path: &Path) -> Result<()> {
    let directory = path.ancestors().skip(1).find(|it| it.exists()).unwrap_or(Path::new("/"));
    rustix::fs::access(directory.join("."), Access::WRITE_OK | Access::EXEC_OK)
        .about(directory.display())
}

fn check_file(path: &Path, file: Option<&SocketFile>, is_held: bool) -> Result<()> {
    let user = rustix::process::geteuid().as_raw();
    match path.parent().unwrap_or(path).metadata() {
        Ok(it)
            if it.uid() != user
                && file.is_some_and(|file| file.directory_owner != Some(it.uid())) =>
        {
            refuse!("its directory now belongs to another user")
        }
        Err(error)
            if error.kind() == ErrorKind::NotFound && !file.is_some_and(|it| it.is_volatile) =>
        {
            refuse!("its directory is missing")
        }
        _ => {}
    }
    if !is_held && path.symlink_metadata().is_ok() && !is_stale(path) {
        refuse!("it is in use");
    }
    check_creation(path)
}

fn check_watch(manifest: &Manifest, watch: &FileWatch) -> Result<()> {
    let path = watch.path.path();
    // The checks of the job's files, FIFOs and directories decide whether these are created again.
    let is_provided = || {
        let files = manifest.files.iter().map(|it| &it.path);
        let fifos = manifest.pipes.iter().flat_map(|it| &it.path);
        let directories = manifest.processes.iter().map(|it| &it.directory);
        files.chain(fifos).chain(directories).any(|it| it.path().starts_with(path))
    };
    match path.symlink_metadata() {
        Ok(it) if it.is_dir() != watch.is_directory => refuse!("its type has changed"),
        Ok(it) if it.is_symlink() => Ok(()),
        Ok(_) => Ok(rustix::fs::access(path, Access::READ_OK)?),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::from(error)),
        Err(_) if watch.is_directory && watch.is_volatile => check_creation(path),
        Err(_) if is_provided() => Ok(()),
        Err(_) => refuse!("it is missing"),
    }
}
