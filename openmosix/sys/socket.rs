// SPDX-License-Identifier: GPL-2.0-only

//! TCP sockets of the kernel.
//!
//! All calls here either do not sleep on the peer, or sleep by [`super::wait`]: killably and with a deadline.
//! For this the sockets get call-backs of ours, which wake every kind of sleeper, and a [`Watcher`] that does something
//! else.
//!
//! C header: [`include/linux/net.h`](srctree/include/linux/net.h)

use super::{
    address::{
        Address,
        RawAddress, //
    },
    crypto::Secret,
    lazy_vec::LazyVec,
    pages::{
        Held,
        NewPages, //
    },
    wait::{
        wait_on,
        wake_all,
        Deadline,
        Wait, //
    },
    watcher::Watcher, //
};
use crate::{
    limits::{
        REPROBE_MS,
        SOCKET_IDLE_MS,
        SOCKET_SILENCE_MS, //
    },
    wire::{
        cipher::Cipher,
        id::Ip, //
    },
};
use core::{
    cell::UnsafeCell,
    ptr::{
        self,
        NonNull, //
    },
};
use kernel::{
    bindings,
    error::to_result,
    ffi::c_int,
    page::Page,
    prelude::*, //
};

/// Milliseconds to wait when memory for sending is short.
const SHORT_OF_MEMORY: u32 = 10;

/// The watcher of a socket. Protected by its `sk_callback_lock`.
#[derive(Default)]
struct SocketWatch(UnsafeCell<Option<Watcher>>);

/// Owns a socket, and nothing more.
///
/// # Invariants
///
/// The socket is valid, has a `struct sock`, and is released when this is dropped.
pub(super) struct Raw(NonNull<bindings::socket>);

impl Raw {
    /// Makes a TCP socket.
    pub(super) fn create(family: c_int) -> Result<Self> {
        let mut socket = ptr::null_mut();
        // SAFETY: `init_net` lives for ever, and `socket` is valid.
        to_result(unsafe {
            bindings::sock_create_kern(
                &raw mut bindings::init_net,
                family,
                bindings::sock_type_SOCK_STREAM as c_int,
                bindings::IPPROTO_TCP as c_int,
                &raw mut socket,
            )
        })?;
        // INVARIANT: It was just made, and it is ours.
        let raw = NonNull::new(socket).map(Self).ok_or(ENOMEM)?;
        // Otherwise closing stops the timers, and a peer that has missed the last data and the FIN
        // waits for ever. Accepted sockets inherit this.
        // SAFETY: The socket is a new kernel socket.
        unsafe { bindings::sk_net_refcnt_upgrade(raw.sk()) };
        Ok(raw)
    }

    /// The next connection of a socket that listens. Waits for it.
    pub(super) fn accept(&self) -> Result<Self> {
        let mut socket = ptr::null_mut();
        // SAFETY: This socket is valid, and so is `socket`.
        to_result(unsafe { bindings::kernel_accept(self.as_ptr(), &raw mut socket, 0) })?;
        // INVARIANT: It was just made, and it is ours.
        NonNull::new(socket).map(Self).ok_or(ENOTCONN)
    }

    pub(super) fn as_ptr(&self) -> *mut bindings::socket {
        self.0.as_ptr()
    }

    pub(super) fn sk(&self) -> *mut bindings::sock {
        // SAFETY: By the type's invariant.
        unsafe { (*self.as_ptr()).sk }
    }

    pub(super) fn state(&self) -> u32 {
        // SAFETY: The socket is valid.
        unsafe { bindings::openmosix_sk_state(self.sk()) as u32 }
    }

    pub(super) fn shutdown(&self) {
        // A socket that is not connected has nothing to shut down.
        // SAFETY: By the type's invariant.
        let _ = unsafe {
            bindings::kernel_sock_shutdown(self.as_ptr(), bindings::sock_shutdown_cmd_SHUT_RDWR)
        };
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // SAFETY: By the type's invariant.
        unsafe { bindings::sock_release(self.as_ptr()) };
    }
}

/// A socket that is, was, or will be connected.
///
/// # Invariants
///
/// `sk_user_data` points to `watch` while the socket exists; the call-backs are ours.
pub(crate) struct Socket {
    raw: Raw,
    watch: KBox<SocketWatch>,
}

// SAFETY: Sockets have their own locks, and `watch` is protected by one of them.
unsafe impl Send for Socket {}
// SAFETY: Sockets have their own locks, and `watch` is protected by one of them.
unsafe impl Sync for Socket {}

impl Socket {
    /// Gives a socket its call-backs.
    pub(super) fn new(raw: Raw) -> Result<Self> {
        let watch = KBox::new(SocketWatch::default(), GFP_KERNEL)?;
        let sk = raw.sk();
        // SAFETY: The socket is valid. INVARIANT: The call-backs and their data are set here.
        unsafe {
            bindings::tcp_sock_set_nodelay(sk);
            // It only fails for values out of range.
            let _ = bindings::tcp_sock_set_keepintvl(sk, (REPROBE_MS / 1_000) as c_int);
            bindings::sock_set_keepalive(sk);
            bindings::openmosix_sk_watch(
                sk,
                ptr::from_ref(&*watch).cast_mut().cast(),
                Some(on_data),
                Some(on_space),
            );
        }
        let socket = Self { raw, watch };
        socket.set_timeout(SOCKET_SILENCE_MS, SOCKET_IDLE_MS / 1_000);
        Ok(socket)
    }

    /// Ends the connection after `timeout_ms` of silence. An idle connection is probed after
    /// `probe_s` seconds, which also bounds the interval between retransmissions.
    ///
    /// TCP gives up a closed window after 15 probes (`tcp_retries2`), the first six of which come
    /// sooner. The timeout should therefore not exceed eleven intervals by much.
    pub(crate) fn set_timeout(&self, timeout_ms: u32, probe_s: u32) {
        // SAFETY: The socket is valid. These only fail for values out of range.
        unsafe {
            let _ = bindings::tcp_sock_set_user_timeout(self.raw.sk(), timeout_ms as c_int);
            let _ = bindings::tcp_sock_set_keepidle(self.raw.sk(), probe_s as c_int);
            bindings::openmosix_sk_set_rto_max(self.raw.sk(), probe_s * 1_000);
        }
    }

    /// Encrypts all that follows in both directions, each with its own key.
    pub(crate) fn encrypt(&self, send: &Secret, receive: &Secret, cipher: Cipher) -> Result {
        let chacha = cipher == Cipher::ChaCha20Poly1305;
        // SAFETY: The socket is valid and has its call-backs, and secrets have 32 bytes.
        to_result(unsafe {
            bindings::openmosix_sk_encrypt(self.raw.sk(), send.as_ptr(), receive.as_ptr(), chacha)
        })
    }

    /// Holds back packets that are not full yet, or sends them.
    pub(crate) fn hold_back(&self, on: bool) {
        // SAFETY: The socket is valid.
        unsafe { bindings::tcp_sock_set_cork(self.raw.sk(), on) };
    }

    /// Milliseconds since the peer's kernel has answered.
    pub(crate) fn silence_ms(&self) -> u32 {
        // SAFETY: The socket is valid.
        unsafe { bindings::openmosix_sk_silence_ms(self.raw.sk()) }
    }

    /// Connects to `to`.
    pub(crate) fn connect(to: Address, wait: Wait, deadline: Deadline) -> Result<Self> {
        let socket = Self::new(Raw::create(to.family())?)?;
        let (mut address, size) = to.to_raw();
        // SAFETY: The socket is valid, and `address` is for its size.
        let started = to_result(unsafe {
            bindings::kernel_connect(
                socket.raw.as_ptr(),
                (&raw mut address).cast(),
                size,
                bindings::O_NONBLOCK as c_int,
            )
        });
        match started {
            Err(error) if error == EINPROGRESS => (),
            started => return started.map(|()| socket),
        }
        socket.wait(wait, deadline, || {
            socket.raw.state() != bindings::TCP_SYN_SENT
                && socket.raw.state() != bindings::TCP_SYN_RECV
        })?;
        if socket.is_connected() {
            return Ok(socket);
        }
        // SAFETY: The socket is valid.
        let error = unsafe { bindings::openmosix_sk_error(socket.raw.sk()) };
        to_result(-error)?;
        Err(ECONNREFUSED)
    }

    /// Whether both directions work, as far as is known.
    pub(crate) fn is_connected(&self) -> bool {
        // SAFETY: The socket is valid.
        unsafe { bindings::openmosix_sk_connected(self.raw.sk()) }
    }

    /// Whether the other side has closed the connection, which is no accident.
    pub(crate) fn was_closed(&self) -> bool {
        // SAFETY: The socket is valid.
        unsafe { bindings::openmosix_sk_was_closed(self.raw.sk()) }
    }

    /// Breaks the connection without closing it: the other side takes that for an accident. Tasks that sleep on it wake up.
    pub(crate) fn abort(&self) {
        // SAFETY: The socket is valid. It fails if there is no connection any more.
        let _ = unsafe { bindings::tcp_abort(self.raw.sk(), bindings::ECONNABORTED as c_int) };
        self.wake();
    }

    /// Whether there is something to read. A connection that ended has something too: its end.
    pub(crate) fn is_readable(&self) -> bool {
        // SAFETY: The socket is valid.
        let data = unsafe { bindings::openmosix_sk_has_data(self.raw.sk()) };
        data || !self.is_connected()
    }

    /// The other end.
    pub(crate) fn peer(&self) -> Result<Address> {
        self.end(bindings::kernel_getpeername)
    }

    /// This end.
    pub(crate) fn local(&self) -> Result<Address> {
        self.end(bindings::kernel_getsockname)
    }

    /// Returns the local and the remote IP address. Fails if the connection has been reset.
    pub(crate) fn ends(&self) -> Result<(Ip, Ip)> {
        let (here, there) = (self.local()?, self.peer()?);
        Ok((Ip::from_bits(here.ip), Ip::from_bits(there.ip)))
    }

    fn end(
        &self,
        get: unsafe extern "C" fn(*mut bindings::socket, *mut bindings::sockaddr) -> c_int,
    ) -> Result<Address> {
        let mut raw = RawAddress::default();
        // SAFETY: The socket is valid, and there is room for any address.
        let len = unsafe { get(self.raw.as_ptr(), (&raw mut raw).cast()) };
        if len < 0 {
            return Err(Error::from_errno(len));
        }
        Address::from_raw(&raw)
    }

    /// Wakes `watcher` whenever something arrives or the connection ends.
    pub(crate) fn notify(&self, watcher: Option<Watcher>) {
        let sk = self.raw.sk();
        // SAFETY: The socket is valid, and its lock protects the watch.
        let old = unsafe {
            bindings::openmosix_sk_write_lock(sk, false);
            let old = self.watch.0.get().replace(watcher);
            bindings::openmosix_sk_write_unlock(sk);
            old
        };
        drop(old);
    }

    /// Sleeps until `done`, which must not sleep, and looks at it whenever something happens to the socket.
    pub(crate) fn wait(
        &self,
        wait: Wait,
        deadline: Deadline,
        done: impl FnMut() -> bool,
    ) -> Result {
        // SAFETY: The socket is valid, and has its wait queue as long as it is not released.
        unsafe { wait_on(bindings::sk_sleep(self.raw.sk()), wait, deadline, done) }
    }

    /// Sends all of `parts`, one after the other.
    ///
    /// After `EINTR` and `ENOMEM` nothing was sent. After another error nobody knows how much was, and the connection
    /// is of no more use.
    pub(crate) fn send(&self, parts: &[&[u8]], wait: Wait, deadline: Deadline) -> Result {
        self.send_with(parts, &Held::none(), wait, deadline)
    }

    /// As [`Socket::send`], with pages behind, which are not copied: they must not change until the peer has them.
    pub(crate) fn send_with(
        &self,
        parts: &[&[u8]],
        pages: &Held,
        wait: Wait,
        deadline: Deadline,
    ) -> Result {
        /// Parts that need no memory of their own.
        const FEW: usize = 8;

        let mut few = [bindings::kvec::default(); FEW];
        let mut many = LazyVec::new();
        let vectors = match few.get_mut(..parts.len()) {
            Some(few) => few,
            None => {
                many.resize(parts.len(), bindings::kvec::default(), GFP_KERNEL)?;
                &mut many[..]
            }
        };
        let mut len = 0;
        for (vector, part) in vectors.iter_mut().zip(parts) {
            vector.iov_base = part.as_ptr().cast_mut().cast();
            vector.iov_len = part.len();
            len += part.len();
        }

        let more = if pages.count() > 0 {
            bindings::MSG_MORE
        } else {
            0
        };
        let mut message = bindings::msghdr {
            msg_flags: bindings::MSG_DONTWAIT | bindings::MSG_NOSIGNAL | more,
            ..Default::default()
        };
        // SAFETY: The vectors are valid, and so is what they point to, for the whole function.
        unsafe {
            bindings::iov_iter_kvec(
                &raw mut message.msg_iter,
                bindings::WRITE,
                vectors.as_ptr(),
                vectors.len(),
                len,
            )
        };
        let mut done = 0;
        while done < len + pages.len() {
            // SAFETY: The socket and the message are valid; the iterator advances over what was sent. Behind it there
            // are pages.
            let sent = unsafe {
                if done < len {
                    bindings::sock_sendmsg(self.raw.as_ptr(), &raw mut message) as isize
                } else {
                    pages.send(self.raw.as_ptr(), done - len)
                }
            };
            match count(sent) {
                Ok(sent) => done += sent,
                // With a signal pending, TLS gives up when its own worker is sending.
                Err(error) if error == EAGAIN || error == ENOMEM || error == EINTR => {
                    match self.wait_space(wait, deadline) {
                        Err(error) if error == EINTR && done > 0 => return Err(ECONNABORTED),
                        waited => waited?,
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn wait_space(&self, wait: Wait, deadline: Deadline) -> Result {
        // SAFETY: The socket is valid.
        let has_space = || unsafe { bindings::openmosix_sk_has_space(self.raw.sk()) };
        if !has_space() {
            return self.wait(wait, deadline, || has_space() || !self.is_connected());
        }
        // There is room, so it was memory that lacked.
        let soon = Deadline::ms(SHORT_OF_MEMORY);
        match self.wait(wait, soon.min(deadline), || !self.is_connected()) {
            Err(error) if error == ETIMEDOUT && !deadline.is_over() => Ok(()),
            result => result,
        }
    }

    /// Waits for something to read.
    pub(crate) fn wait_readable(&self, wait: Wait, deadline: Deadline) -> Result {
        self.wait(wait, deadline, || self.is_readable())
    }

    /// Waits for something to read, or until `done`, which must not sleep.
    pub(crate) fn wait_readable_or(
        &self,
        wait: Wait,
        deadline: Deadline,
        mut done: impl FnMut() -> bool,
    ) -> Result {
        self.wait(wait, deadline, || self.is_readable() || done())
    }

    /// Reads what is there, at most `to` full; never waits.
    ///
    /// # Errors
    ///
    /// `EAGAIN` when nothing is there, `ECONNRESET` when nothing will ever come.
    ///
    /// # Safety
    ///
    /// `to` must be valid for writing `len` bytes.
    unsafe fn recv_raw(&self, to: *mut u8, len: usize) -> Result<usize> {
        let mut vector = bindings::kvec {
            iov_base: to.cast(),
            iov_len: len,
        };
        let mut message = bindings::msghdr::default();
        // SAFETY: The socket is valid, and the vector is by this function's contract.
        let got = unsafe {
            bindings::kernel_recvmsg(
                self.raw.as_ptr(),
                &raw mut message,
                &raw mut vector,
                1,
                len,
                (bindings::MSG_DONTWAIT | bindings::MSG_NOSIGNAL) as c_int,
            )
        };
        received(got as isize)
    }

    /// Reads what is there, at most `to` full; never waits. Errors are `EAGAIN` when nothing is there, and
    /// `ECONNRESET` when nothing will ever come.
    pub(crate) fn recv(&self, to: &mut [u8]) -> Result<usize> {
        // SAFETY: `to` is valid for its length.
        unsafe { self.recv_raw(to.as_mut_ptr(), to.len()) }
    }

    /// Like [`Self::recv`], into a page.
    pub(super) fn recv_page(&self, page: &mut Page) -> Result<usize> {
        // SAFETY: The socket and the page are valid, and the caller has exclusive access to it.
        received(unsafe { bindings::openmosix_recv_pages(self.raw.as_ptr(), &page.as_ptr(), 1, 0) })
    }

    /// Reads until `to` is full.
    pub(crate) fn recv_exact(&self, to: &mut [u8], wait: Wait, deadline: Deadline) -> Result {
        let mut got = 0;
        while let Some(rest) = to.get_mut(got..).filter(|rest| !rest.is_empty()) {
            match self.recv(rest) {
                Ok(more) => got += more,
                Err(error) if error == EAGAIN => self.wait_readable(wait, deadline)?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads `len` bytes and appends them to `to`.
    pub(crate) fn recv_append(
        &self,
        to: &mut KVVec<u8>,
        len: usize,
        wait: Wait,
        deadline: Deadline,
    ) -> Result {
        to.reserve(len, GFP_KERNEL)?;
        let mut left = len;
        while left > 0 {
            let spare = to.spare_capacity_mut();
            let room = spare.len().min(left);
            // SAFETY: `spare` is valid for `room` bytes.
            match unsafe { self.recv_raw(spare.as_mut_ptr().cast(), room) } {
                Ok(more) => {
                    // SAFETY: That much of the spare capacity was written.
                    unsafe { to.inc_len(more) };
                    left -= more;
                }
                Err(error) if error == EAGAIN => self.wait_readable(wait, deadline)?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads until the pages are full.
    pub(crate) fn recv_pages(&self, to: &mut NewPages, wait: Wait, deadline: Deadline) -> Result {
        while !to.is_full() {
            // SAFETY: The socket is valid, and the pages are not full.
            match received(unsafe { to.receive(self.raw.as_ptr()) }) {
                Ok(_) => {}
                Err(error) if error == EAGAIN => self.wait_readable(wait, deadline)?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Ends the connection in both directions. Tasks that sleep on it wake up and fail.
    pub(crate) fn shutdown(&self) {
        self.raw.shutdown();
        self.wake();
    }

    /// Has all who sleep on it look again whether they are done.
    pub(crate) fn wake(&self) {
        // SAFETY: The socket is valid.
        unsafe { wake_all(bindings::sk_sleep(self.raw.sk())) };
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let sk = self.raw.sk();
        // SAFETY: The socket is valid. Call-backs look at their data under this lock, and so never again.
        unsafe {
            bindings::openmosix_sk_write_lock(sk, true);
            bindings::openmosix_sk_write_unlock(sk);
        }
        self.raw.shutdown();
    }
}

/// Returns how many bytes a call has sent or received, or its error.
fn count(result: isize) -> Result<usize> {
    usize::try_from(result).map_err(|_| Error::from_errno(result as c_int))
}

/// Returns how many bytes a call has received. None mean that none will ever come.
fn received(result: isize) -> Result<usize> {
    match count(result)? {
        0 => Err(ECONNRESET),
        got => Ok(got),
    }
}

/// Something arrived, or the state of the connection changed.
///
/// # Safety
///
/// `sk` must be valid. Called by TCP, in process or softirq context.
unsafe extern "C" fn on_data(sk: *mut bindings::sock) {
    // SAFETY: The socket is valid; under this lock it keeps its wait queue, and `sk_user_data` is null or a
    // valid watch, by the invariant of `Socket`.
    unsafe {
        if let Some(watch) = bindings::openmosix_sk_read_lock(sk)
            .cast::<SocketWatch>()
            .as_ref()
        {
            wake_all(bindings::sk_sleep(sk));
            if let Some(watcher) = &*watch.0.get() {
                watcher.wake();
            }
        }
        bindings::openmosix_sk_read_unlock(sk);
    }
}

/// There is room to send again.
///
/// # Safety
///
/// As for [`on_data`].
unsafe extern "C" fn on_space(sk: *mut bindings::sock) {
    // SAFETY: As in `on_data()`.
    unsafe {
        bindings::sk_stream_write_space(sk);
        if !bindings::openmosix_sk_read_lock(sk).is_null() {
            wake_all(bindings::sk_sleep(sk));
        }
        bindings::openmosix_sk_read_unlock(sk);
    }
}
