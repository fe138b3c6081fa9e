// SPDX-License-Identifier: GPL-2.0-only
//! The tool's side of `/proc/PID/image`.

mod access;
mod call;
mod idle_child;
mod keep_alive;

use std::cmp::Ordering;
use std::fs::File;
use std::io::{ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::sync::Arc;

use crate::error::{Context, Error, Result, refuse};
use pure::wire::checkpoint::{Failure, Freeze, Frozen, INTERFACE, Subscribe};
use pure::wire::life::Resume;
use pure::wire::pages::{HEAD, Pages};
use pure::wire::{Header, Kind, Message};

pub(crate) use call::{Arg, Reply, c_string, call, countdown, setting, word_at, words};
pub(crate) use idle_child::with_idle_child;
pub(crate) use keep_alive::KeepAlive;

/// The kernel's own `ENOTSUPP`, with which it reports a stay reason.
const HAS_STAY_REASON: i32 = 524;
/// The error number for a kernel whose interface is older than that of this program.
pub(crate) const OLDER_KERNEL: i32 = libc::EPROTONOSUPPORT;

/// Returns the payload of a message.
pub(crate) fn encode<'a>(message: &impl Message<'a>) -> Vec<u8> {
    let mut payload = Vec::new();
    // A vector is never full.
    let _ = message.encode(&mut payload);
    payload
}

/// A frame from the kernel.
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    payload: Vec<u8>,
}

impl Frame {
    /// Decodes the message.
    pub(crate) fn read<'a, M: Message<'a>>(&'a self) -> Result<M> {
        M::decode(&self.payload).ok().filter(|_| self.kind == M::KIND).ok_or_else(unexpected)
    }
}

pub(crate) fn unexpected() -> Error {
    Error::new("the kernel has sent an unexpected frame")
}

/// Translates the reason for which a process no longer serves the tool.
fn failure(pid: u32, payload: &[u8]) -> Error {
    let Ok(Failure { errno, reason }) = Failure::decode(payload) else {
        return unexpected();
    };
    let reason = String::from_utf8_lossy(reason);
    match errno as i32 {
        HAS_STAY_REASON if reason == "clone_vm" => {
            Error::transient(mosix::stay::sentence([&*reason]))
        }
        HAS_STAY_REASON if reason == "seccomp" => access::seccomp(pid),
        HAS_STAY_REASON => Error::new(mosix::stay::sentence([&*reason])),
        libc::ESRCH | libc::EINTR => Error::transient("it has exited").with_errno(libc::ESRCH),
        libc::ESTALE => {
            Error::transient("it has executed another program").with_errno(libc::ESTALE)
        }
        libc::EAGAIN if reason.is_empty() => Error::transient("its family is migrating"),
        libc::EAGAIN => Error::transient("one of its threads does not stop"),
        libc::ETIMEDOUT => Error::new("it has continued, because this program made no progress"),
        libc::EPERM if reason.is_empty() => {
            Error::new("the sandbox of this program forbids a step").with_errno(libc::EPERM)
        }
        libc::E2BIG => Error::new("it has too many pending signals"),
        _ if !reason.is_empty() => Error::new(reason),
        errno => Error::new(Error::os(errno)),
    }
}

/// An open `/proc/PID/image`. Dropping it lets a saved process continue, and kills a loaded one.
pub(crate) struct Image {
    file: Arc<File>,
    /// The id of the process in the pid namespace of `/proc`.
    pub(crate) pid: u32,
}

impl Image {
    pub(crate) fn open(pid: u32) -> Result<Self> {
        match File::options().read(true).write(true).open(format!("/proc/{pid}/image")) {
            Ok(file) => Ok(Self { file: Arc::new(file), pid }),
            Err(_) if !std::path::Path::new("/proc/self/image").exists() => {
                refuse!("the running kernel does not support checkpoints")
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Err(Error::os(libc::ESRCH)),
            Err(error) if error.raw_os_error() == Some(libc::EACCES) => Err(access::denied(pid)),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends a frame whose payload is the concatenation of `head` and `data`.
    fn send_parts(&self, kind: Kind, head: &[u8], data: &[u8]) -> Result<()> {
        let len = u32::try_from(head.len() + data.len()).unwrap_or(u32::MAX);
        let header = Header { kind, len, epoch: 0, received: 0, seq: 0 }.encode();
        loop {
            match (&*self.file).write_vectored(&[&header, head, data].map(IoSlice::new)) {
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::BrokenPipe => loop {
                    // The frames end with the cause.
                    self.recv(0)?;
                },
                Err(error) => return Err(error.into()),
            }
        }
    }

    pub(crate) fn send<'a, M: Message<'a>>(&self, message: &M) -> Result<()> {
        self.send_parts(M::KIND, &encode(message), &[])
    }

    /// Sends whole pages, at most [`pure::wire::BULK`] bytes.
    pub(crate) fn send_pages(&self, addr: u64, data: &[u8]) -> Result<()> {
        let count = (data.len() / pure::wire::PAGE) as u32;
        self.send_parts(Kind::Pages, &Pages::head(addr, count), data)
    }

    /// Reads the next frame into `head` and `data`, unless none arrives for a moment. Returns its
    /// kind and the size of its payload.
    fn try_read(&self, head: &mut [u8], data: &mut [u8]) -> Result<Option<(Kind, usize)>> {
        let mut header = [0; Header::SIZE];
        match (&*self.file)
            .read_vectored(&mut [&mut header, &mut *head, &mut *data].map(IoSliceMut::new))
        {
            Ok(_) => {}
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        }
        let Header { kind, len, .. } = Header::decode(&header).map_err(|_| unexpected())?;
        if kind == Kind::Failure {
            let payload: Vec<u8> = head.iter().chain(&*data).take(len as usize).copied().collect();
            return Err(failure(self.pid, &payload));
        }
        Ok(Some((kind, len as usize)))
    }

    fn try_recv(&self, room: usize) -> Result<Option<Frame>> {
        let mut payload = vec![0; room.max(Kind::Failure.max_len())];
        Ok(self.try_read(&mut payload, &mut [])?.map(|(kind, len)| {
            payload.truncate(len);
            Frame { kind, payload }
        }))
    }

    /// Waits for the next frame, whose payload has at most `room` bytes.
    pub(crate) fn recv(&self, room: usize) -> Result<Frame> {
        loop {
            if let Some(frame) = self.try_recv(room)? {
                return Ok(frame);
            }
        }
    }

    /// Waits for the next pages, and reads them into `data`. Returns their address and size, or
    /// `None` after the last ones.
    pub(crate) fn recv_pages(&self, data: &mut [u8]) -> Result<Option<(u64, usize)>> {
        let mut head = [0; HEAD];
        loop {
            match self.try_read(&mut head, data)? {
                None | Some((Kind::Zeros, _)) => {}
                Some((Kind::ImageEnd | Kind::Done, _)) => return Ok(None),
                Some((Kind::Pages, len)) => {
                    let len = len.saturating_sub(HEAD);
                    let addr = Pages::place(&head, len / pure::wire::PAGE);
                    return Ok(Some((addr.map_err(|_| unexpected())?, len)));
                }
                Some(_) => return Err(unexpected()),
            }
        }
    }

    /// Stops all threads of the process. `check` is called while that takes time, and may give up.
    pub(crate) fn freeze(&self, check: impl FnMut() -> Result<()>) -> Result<Frozen> {
        match self.send(&Freeze {}) {
            Err(error) if error.is(libc::EBUSY) => {
                Err(Error::transient("another program is saving or restarting it"))
            }
            sent => sent.and_then(|()| self.await_frozen(check)),
        }
    }

    /// Waits until the process reports that all its threads have stopped.
    pub(crate) fn await_frozen(&self, mut check: impl FnMut() -> Result<()>) -> Result<Frozen> {
        loop {
            let Some(frame) = self.try_recv(0)? else {
                check()?;
                continue;
            };
            let version = (frame.kind == Kind::Frozen).then(|| word_at(&frame.payload, 0) as u32);
            match version.map(|it| it.cmp(&INTERFACE)) {
                Some(Ordering::Greater) => {
                    refuse!("the running kernel is newer than this program; upgrade the tools")
                }
                Some(Ordering::Less) => {
                    let text = "the running kernel is older than this program; \
                                install the tools of its release, or boot the new kernel";
                    return Err(Error::new(text).with_errno(OLDER_KERNEL));
                }
                _ => {}
            }
            return frame.read();
        }
    }

    /// Fails if the process has continued or died since it froze.
    pub(crate) fn check_frozen(&self) -> Result<()> {
        self.send_parts(Kind::Ping, &[], &[])
    }

    /// Kills a process that has only helped a restart. The kernel would log a dropped one as lost.
    pub(crate) fn kill(self) {
        crate::signals::send(self.pid as i32, nix::sys::signal::Signal::SIGKILL);
    }

    /// Lets the process continue.
    pub(crate) fn resume(self) -> Result<()> {
        self.send(&Resume {})
    }

    /// Has the kernel send this program the signal `notice` in place of the process's signal
    /// `diverted`. With 0 for that, the event is the loss of a descendant's guest.
    pub(crate) fn subscribe(pid: u32, diverted: u32, notice: i32) -> Result<Self> {
        let image = Self::open(pid).about(format_args!("process {pid}"))?;
        match image.send(&Subscribe { notice: notice as u32, diverted }) {
            Err(error) if error.is(libc::ENOSPC) => {
                refuse!("this user or this node watches too many jobs")
            }
            sent => sent.map(|()| image),
        }
    }
}
