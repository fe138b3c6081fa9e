// SPDX-License-Identifier: GPL-2.0-only

//! A stream: the messages of one move of one process, on a connection of its own.
//!
//! Each migrated process has two: the call stream, on which its two tasks talk, and the page stream, on
//! which home asks for memory. A stream carries the epoch of the move; frames of another epoch are
//! dropped unread.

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
    Message, //
};
use kernel::{
    alloc::KVVec,
    prelude::*,
    sync::Arc, //
};

/// A frame that arrived.
pub(crate) struct Frame {
    header: Header,
    payload: KVVec<u8>,
    /// The content of `Pages`, if it is part of an image.
    pages: NewPages,
}

impl Frame {
    /// Returns the kind of its message.
    pub(crate) fn kind(&self) -> Kind {
        self.header.kind
    }

    /// The number that pairs a question with its answer.
    pub(crate) fn seq(&self) -> u64 {
        self.header.seq
    }

    /// The message in it.
    pub(crate) fn read<'a, M: Message<'a>>(&'a self) -> Result<M> {
        if self.header.kind != M::KIND {
            return Err(EPROTO);
        }
        M::decode(&self.payload).map_err(|_| EPROTO)
    }

    /// The encoded message.
    pub(crate) fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// Where the pages belong that it brings as part of an image, and how many they are.
    pub(crate) fn place(&self) -> Result<(u64, usize)> {
        if self.header.kind != Kind::Pages {
            return Err(EPROTO);
        }
        let count = self.pages.count();
        let addr = Pages::place(&self.payload, count).map_err(|_| EPROTO)?;
        Ok((addr, count))
    }

    /// These pages.
    pub(crate) fn into_pages(self) -> NewPages {
        self.pages
    }
}

/// See the module.
#[derive(Clone)]
pub(crate) struct Stream {
    connection: Arc<Connection>,
    epoch: u32,
}

impl Stream {
    /// The stream of move number `epoch` on `connection`.
    pub(crate) fn new(connection: Arc<Connection>, epoch: u32) -> Self {
        Self { connection, epoch }
    }

    /// The stream that a peer has opened: its first frame says of which move it is.
    pub(crate) fn accept(connection: Arc<Connection>, deadline: Deadline) -> Result<(Self, Frame)> {
        let mut payload = KVVec::new();
        let header = connection.recv(Wait::Killable, deadline, &mut payload)?;
        let epoch = header.epoch;
        let pages = NewPages::none();
        let first = Frame {
            header,
            payload,
            pages,
        };
        Ok((Self { connection, epoch }, first))
    }

    /// The number of the move.
    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// The connection it runs on.
    pub(crate) fn connection(&self) -> &Arc<Connection> {
        &self.connection
    }

    /// Sends a message.
    pub(crate) fn send<'a, M: Message<'a>>(&self, seq: u64, message: &M) -> Result {
        self.send_with(seq, message, &[])
    }

    /// Sends a message with more bytes in its last field. They may be many, and are not copied.
    pub(crate) fn send_with<'a, M: Message<'a>>(
        &self,
        seq: u64,
        message: &M,
        more: &[u8],
    ) -> Result {
        self.connection.send_message(self.epoch, seq, message, more)
    }

    /// Sends a message whose bytes are in parts.
    pub(crate) fn send_parts(&self, kind: Kind, seq: u64, parts: &[&[u8]]) -> Result {
        self.connection.send(kind, self.epoch, seq, parts)
    }

    /// Sends pages of an image, from where they lie: they must not change until the peer has them.
    pub(crate) fn send_pages(&self, addr: u64, pages: Held) -> Result {
        let head = Pages::head(addr, u32::try_from(pages.count())?);
        let deadline = Deadline::ms(limits::PEER_TIMEOUT_MS);
        self.connection
            .send_with(deadline, Kind::Pages, self.epoch, 0, &[&head], pages)
    }

    /// Sends a part of an image on that came on another stream, from which nothing is read meanwhile: its sender must not
    /// give up.
    pub(crate) fn forward(&self, frame: Frame) -> Result {
        let deadline = Deadline::ms(limits::RELAY_MS);
        let (kind, seq) = (frame.kind(), frame.seq());
        let pages = frame.pages.into_full()?;
        self.connection
            .send_with(deadline, kind, self.epoch, seq, &[&frame.payload], pages)
    }

    /// Waits for the next frame.
    pub(crate) fn recv(&self, wait: Wait, deadline: Deadline) -> Result<Frame> {
        self.recv_by(deadline, |payload| {
            let header = self.connection.recv(wait, deadline, payload)?;
            Ok((header, NewPages::none()))
        })
    }

    /// Waits for the next part of an image. Its pages come into memory that a process can take over.
    pub(crate) fn recv_part(&self, deadline: Deadline) -> Result<Frame> {
        self.recv_by(deadline, |payload| {
            self.connection
                .recv_apart(Wait::Killable, deadline, payload)
        })
    }

    /// Receives until there is a frame of this stream.
    fn recv_by(
        &self,
        deadline: Deadline,
        mut recv: impl FnMut(&mut KVVec<u8>) -> Result<(Header, NewPages)>,
    ) -> Result<Frame> {
        let mut payload = KVVec::new();
        loop {
            let (header, pages) = recv(&mut payload)?;
            if header.epoch == self.epoch {
                return Ok(Frame {
                    header,
                    payload,
                    pages,
                });
            }
            if deadline.is_over() {
                return Err(ETIMEDOUT);
            }
        }
    }

    /// Waits for one frame that must carry `M`, and hands it to `then`.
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

    /// Ends the stream: whoever waits on it, here or there, hears of it.
    pub(crate) fn close(&self) {
        self.connection.shutdown();
    }
}
