// SPDX-License-Identifier: GPL-2.0-only

//! A stream carries the messages of one migration of a process on a dedicated connection.
//!
//! Each migrated thread has a call stream between its guest and its deputy. Each migrated process
//! has a page stream, on which home requests memory. A stream has the epoch of its migration, and
//! drops frames of other epochs.

use super::{
    Connection,
    Deadline,
    Wait, //
};
use crate::limits;
use crate::sys::pages::{
    Held,
    NewPages, //
};
use crate::wire::{
    pages::Pages,
    Header,
    Kind,
    Message,
    RequestMessage, //
};
use core::marker::PhantomData;
use kernel::{
    alloc::KVVec,
    prelude::*,
    sync::Arc, //
};

/// A received frame.
pub(crate) struct Frame {
    header: Header,
    payload: KVVec<u8>,
    /// The contents of a `Pages` frame that is part of an image.
    pages: NewPages,
}

impl Frame {
    /// Creates a frame that has not come from a connection.
    pub(crate) fn new(header: Header, payload: KVVec<u8>, pages: NewPages) -> Self {
        Self {
            header,
            payload,
            pages,
        }
    }

    /// Returns the kind of the message.
    pub(crate) fn kind(&self) -> Kind {
        self.header.kind
    }

    /// Returns the sequence number, which pairs a request with its reply.
    pub(crate) fn seq(&self) -> u64 {
        self.header.seq
    }

    /// Decodes the message.
    pub(crate) fn read<'a, M: Message<'a>>(&'a self) -> Result<M> {
        if self.header.kind != M::KIND {
            return Err(EPROTO);
        }
        M::decode(&self.payload).map_err(|_| EPROTO)
    }

    /// Returns the encoded message.
    pub(crate) fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// Returns the address and the number of the image pages in this frame.
    pub(crate) fn place(&self) -> Result<(u64, usize)> {
        if self.header.kind != Kind::Pages {
            return Err(EPROTO);
        }
        let count = self.pages.count();
        let addr = Pages::place(&self.payload, count).map_err(|_| EPROTO)?;
        Ok((addr, count))
    }

    /// Returns the image pages in this frame.
    pub(crate) fn into_pages(self) -> NewPages {
        self.pages
    }

    /// Returns the encoded message and the image pages that follow it.
    pub(super) fn into_parts(self) -> Result<(KVVec<u8>, Held)> {
        Ok((self.payload, self.pages.into_full()?))
    }
}

/// The frame that answers a request whose [reply](RequestMessage::Reply) is `R`.
pub(crate) struct ReplyFrame<R>(Frame, PhantomData<R>);

impl<R: Message<'static>> ReplyFrame<R> {
    /// Marks `frame` as the answer to such a request.
    pub(crate) fn new(frame: Frame) -> Self {
        Self(frame, PhantomData)
    }

    /// Returns the kind of the message, which need not be that of `R`.
    pub(crate) fn kind(&self) -> Kind {
        self.0.kind()
    }

    /// Decodes the reply. Fails with `EPROTO` if the peer has sent another message.
    pub(crate) fn read(&self) -> Result<R::Borrowed<'_>> {
        self.0.read()
    }

    /// Decodes the message `M`, if the peer has sent it in place of the reply.
    pub(crate) fn alternative<'a, M: Message<'a>>(&'a self) -> Result<Option<M>> {
        (self.kind() == M::KIND).then(|| self.0.read()).transpose()
    }

    /// Returns the frame, to keep or to forward it.
    pub(crate) fn into_frame(self) -> Frame {
        self.0
    }
}

/// The receiver of an image: another node, or a checkpoint tool.
pub(crate) trait ImageSink {
    /// Sends a message.
    fn send_part<'a, M: Message<'a>>(&self, message: &M) -> Result;

    /// Sends image pages without copying them. They must not change until the receiver has them.
    fn send_pages(&self, addr: u64, pages: Held) -> Result;
}

impl ImageSink for Stream {
    fn send_part<'a, M: Message<'a>>(&self, message: &M) -> Result {
        self.send(0, message)
    }

    fn send_pages(&self, addr: u64, pages: Held) -> Result {
        self.reply_pages(0, addr, pages)
    }
}

/// A connection that is bound to the epoch of one migration.
#[derive(Clone)]
pub(crate) struct Stream {
    connection: Arc<Connection>,
    epoch: u32,
}

impl Stream {
    /// Creates the stream of migration `epoch` on `connection`.
    pub(crate) fn new(connection: Arc<Connection>, epoch: u32) -> Self {
        Self { connection, epoch }
    }

    /// Accepts a stream that a peer has opened. Its first frame determines the epoch.
    pub(crate) fn accept(connection: Arc<Connection>, deadline: Deadline) -> Result<(Self, Frame)> {
        let mut payload = KVVec::new();
        let header = connection.recv(Wait::Killable, deadline, &mut payload)?;
        let epoch = header.epoch;
        let first = Frame::new(header, payload, NewPages::none());
        Ok((Self { connection, epoch }, first))
    }

    /// Returns the sequence number of the migration.
    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the underlying connection.
    pub(crate) fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    /// Sends a message.
    pub(crate) fn send<'a, M: Message<'a>>(&self, seq: u64, message: &M) -> Result {
        self.send_with(seq, message, &[])
    }

    /// Sends a message with `more` appended to its last field, without copying `more`.
    pub(crate) fn send_with<'a, M: Message<'a>>(
        &self,
        seq: u64,
        message: &M,
        more: &[u8],
    ) -> Result {
        self.connection.send_message(self.epoch, seq, message, more)
    }

    /// Sends a message that is encoded in several parts.
    pub(crate) fn send_parts(&self, kind: Kind, seq: u64, parts: &[&[u8]]) -> Result {
        self.connection.send(kind, self.epoch, seq, parts)
    }

    /// Sends pages without copying them. A later change to a page may reach the peer.
    pub(crate) fn reply_pages(&self, seq: u64, addr: u64, pages: Held) -> Result {
        let head = Pages::head(addr, u32::try_from(pages.count())?);
        let deadline = Deadline::ms(limits::PEER_TIMEOUT_MS);
        self.connection
            .send_with(deadline, Kind::Pages, self.epoch, seq, &[&head], pages)
    }

    /// Forwards a part of an image from another stream. That stream is not read meanwhile, so the
    /// timeout is shorter than its sender's.
    pub(crate) fn forward(&self, frame: Frame) -> Result {
        let deadline = Deadline::ms(limits::RELAY_MS);
        let (kind, seq) = (frame.kind(), frame.seq());
        let (payload, pages) = frame.into_parts()?;
        self.connection
            .send_with(deadline, kind, self.epoch, seq, &[&payload], pages)
    }

    /// Waits for the next frame.
    pub(crate) fn recv(&self, wait: Wait, deadline: Deadline) -> Result<Frame> {
        self.recv_by(deadline, |payload| {
            let header = self.connection.recv(wait, deadline, payload)?;
            Ok((header, NewPages::none()))
        })
    }

    /// Waits for the next part of an image. Page data is received into pages that can be mapped.
    pub(crate) fn recv_part(&self, deadline: Deadline) -> Result<Frame> {
        self.recv_by(deadline, |payload| {
            self.connection
                .recv_apart(Wait::Killable, deadline, payload)
        })
    }

    /// Receives frames until one has this stream's epoch.
    fn recv_by(
        &self,
        deadline: Deadline,
        mut recv: impl FnMut(&mut KVVec<u8>) -> Result<(Header, NewPages)>,
    ) -> Result<Frame> {
        let mut payload = KVVec::new();
        loop {
            let (header, pages) = recv(&mut payload)?;
            if header.epoch == self.epoch {
                return Ok(Frame::new(header, payload, pages));
            }
            if deadline.is_over() {
                return Err(ETIMEDOUT);
            }
        }
    }

    /// Sends a request, and waits at most `timeout_ms` for the next frame, which must answer it.
    pub(crate) fn request<'a, M: RequestMessage<'a>>(
        &self,
        seq: u64,
        request: &M,
        timeout_ms: u32,
    ) -> Result<ReplyFrame<M::Reply>> {
        self.send(seq, request)?;
        let frame = self.recv(Wait::Killable, Deadline::ms(timeout_ms))?;
        Ok(ReplyFrame::new(frame))
    }

    /// Waits for one frame, which must carry `M`, and passes the message to `then`.
    pub(crate) fn recv_message<M, T>(
        &self,
        deadline: Deadline,
        then: impl FnOnce(M) -> Result<T>,
    ) -> Result<T>
    where
        M: for<'a> Message<'a>,
    {
        let frame = self.recv(Wait::Killable, deadline)?;
        then(frame.read::<M>()?)
    }

    /// Shuts the stream down, which wakes the waiters on both nodes.
    pub(crate) fn close(&self) {
        self.connection.shutdown();
    }
}
