// SPDX-License-Identifier: GPL-2.0-only

//! The reads and writes of a guest on a file that its home node has shared with this node.
//!
//! Nothing is cached here, so the server has the data of each write that has returned.

use super::{
    abandon,
    lanes::RequestId,
    session::FileServer, //
};
use crate::{
    cluster,
    local::direct::DataCall,
    omfs::server::shares::with_shared,
    sys::mfs::{
        call::FileCall,
        checked,
        direct::UserBuffers, //
    },
    wire::{
        direct::{
            DirectFile,
            Transferred, //
        },
        file_ops::OpCode,
        files::FileOption,
        id::NodeId,
        BULK, //
    }, //
};
use kernel::{
    new_mutex,
    prelude::*,
    sync::Mutex, //
};

/// Keeps the session with a server open, as a mount does.
struct ServerUse(&'static FileServer);

impl Drop for ServerUse {
    fn drop(&mut self) {
        self.0.leave();
    }
}

/// The servers that one thread of a guest has used.
#[pin_data]
pub(crate) struct DirectClient {
    #[pin]
    servers: Mutex<KVec<ServerUse>>,
}

impl DirectClient {
    /// Creates a client that has no sessions.
    pub(crate) fn new() -> impl PinInit<Self> {
        pin_init!(Self { servers <- new_mutex!(KVec::new(), "DirectClient::servers") })
    }

    /// Returns the number of bytes that `call` asks for, unless its arguments are invalid.
    pub(crate) fn measure(&self, call: &DataCall) -> Option<u64> {
        UserBuffers::new(call).map(|buffers| buffers.size() as u64)
    }

    fn server(&self, node: NodeId) -> Result<&'static FileServer> {
        let mut servers = self.servers.lock();
        if let Some(known) = servers.iter().find(|it| it.0.node == node) {
            return Ok(known.0);
        }
        let server = FileServer::mount(node, false, false)?;
        servers.push(ServerUse(server), GFP_KERNEL)?;
        Ok(server)
    }

    /// Executes `call` of a guest of `home`, for at most `limit` bytes.
    #[inline(never)]
    pub(crate) fn transfer(
        &self,
        home: NodeId,
        file: &DirectFile,
        call: &DataCall,
        limit: u64,
    ) -> Transferred {
        let Some(buffers) = UserBuffers::new(call).filter(UserBuffers::is_accessible) else {
            return Transferred::failed(Transferred::BAD_BUFFER);
        };
        let len = buffers.size();
        let transfer = PendingTransfer {
            home,
            file,
            buffers,
            is_write: call.is_write,
            len: len.min(limit as usize),
        };
        let done = NodeId::new(file.server).and_then(|node| match cluster::id_self() {
            Some(own) if own == node => transfer.run_locally(own),
            _ => transfer.run_remotely(self.server(node).ok()?),
        });
        done.unwrap_or(Transferred::failed(Transferred::UNAVAILABLE))
    }
}

struct PendingTransfer<'a> {
    home: NodeId,
    file: &'a DirectFile,
    buffers: UserBuffers,
    is_write: bool,
    len: usize,
}

impl PendingTransfer<'_> {
    fn run_locally(&self, own: NodeId) -> Option<Transferred> {
        let (file, mut position) = (self.file, self.file.position as i64);
        let result = with_shared(
            (self.home, own),
            (file.handle, file.share),
            self.is_write,
            |served| {
                self.buffers
                    .transfer(served, &mut position, self.len, file.write_flags)
            },
        )?;
        Some(Transferred {
            // Only a fatal signal interrupts a guest.
            result: if result <= ERESTARTSYS.to_errno().into() {
                EINTR.to_errno().into()
            } else {
                result
            },
            position: position as u64,
        })
    }

    /// Returns `None` if home can repeat the whole call.
    fn run_remotely(&self, server: &'static FileServer) -> Option<Transferred> {
        if self.is_write && self.file.appends() && self.len > BULK {
            // Only home can keep its other processes from appending between the chunks.
            return Some(Transferred::failed(Transferred::BAD_BUFFER));
        }
        let mut chunk = KVVec::zeroed(self.len.min(BULK), GFP_KERNEL).ok()?;
        let (mut done, mut position) = (0, self.file.position);
        while done < self.len {
            let chunk = chunk.get_mut(..(self.len - done).min(BULK))?;
            let len = match self.exchange(server, done, chunk, &mut position)? {
                Ok(len) => len,
                Err(result) if done > 0 && result != Transferred::IN_DOUBT => break,
                Err(result) => return Some(Transferred::failed(result)),
            };
            done += len;
            if len < chunk.len() {
                break;
            }
        }
        Some(Transferred {
            result: done as i64,
            position,
        })
    }

    /// Transfers the bytes from offset `skip` on through `chunk`, and advances `position`. Returns
    /// `None` if home can repeat the operation. An error is a [`Transferred::result`].
    fn exchange(
        &self,
        server: &'static FileServer,
        skip: usize,
        chunk: &mut [u8],
        position: &mut u64,
    ) -> Option<Result<usize, i64>> {
        let mut call;
        if self.is_write {
            let len = self.buffers.copy(skip, chunk);
            call = FileCall::new(OpCode::Write, self.file.write_flags);
            call.set_data(chunk.get(..len).filter(|it| !it.is_empty())?);
        } else {
            call = FileCall::new(OpCode::Read, 0);
            call.set_buffer(chunk);
        }
        let request = call.request_mut();
        request.options = FileOption::Shared.into();
        (request.handle, request.handle2) = (self.file.handle, self.file.share);
        (request.pos, request.pos2) = (*position, self.home.get().into());
        let _change = server.try_begin_change(call.request()).ok()?;
        let mut identity = RequestId::new(server, call.request()).ok()?.impatient();
        if server.transmit(&mut call, &mut identity).is_err() {
            let may_have_written = self.is_write && identity.was_sent();
            if identity.is_in_doubt() {
                abandon(server, &call, identity);
            }
            return may_have_written.then_some(Err(Transferred::IN_DOUBT));
        }
        let (result, end) = (checked(call.reply().result), call.reply().pos);
        let len = match result {
            Err(error) if error == EBADF => return None,
            Err(error) => return Some(Err(error.to_errno().into())),
            Ok(len) => len as usize,
        };
        if self.is_write {
            *position = end;
            return Some(Ok(len));
        }
        let copied = self.buffers.copy(skip, chunk.get_mut(..len)?);
        *position += copied as u64;
        (copied > 0 || len == 0).then_some(Ok(copied))
    }
}
