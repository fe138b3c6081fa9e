// SPDX-License-Identifier: GPL-2.0-only

//! Requests that name their files by objects, and bypass the caches of inodes.

use super::{
    abandon,
    adopt,
    adopt_found,
    changes::Change,
    handles::HandleRef,
    lanes::RequestId,
    session::FileServer,
    MAX_REFUSALS,
    RETRY_MS, //
};
use crate::{
    sys::{
        mfs::{
            call::FileCall,
            checked,
            inode::FilePlace, //
        },
        wait::{
            poll,
            Deadline, //
        }, //
    },
    wire::{
        file_ops::{
            flag,
            OpCode, //
        },
        files::{
            FileAttributes,
            FileOption,
            FileRequest,
            FileTimes,
            HandleRelease,
            ObjectName, //
        },
        Flags, //
    }, //
};
use kernel::{
    cred::Credential,
    prelude::*, //
};

/// Sends requests on behalf of one user.
#[derive(Clone, Copy)]
pub(super) struct Requester<'a> {
    pub(super) server: &'static FileServer,
    cred: &'a Credential,
    /// The session that the requests restore. They fail with `ECONNRESET` once it has ended.
    recovery: Option<u32>,
}

/// A write lease that no inode uses for its cache.
pub(super) struct BareLease {
    pub(super) handle: HandleRef,
    /// The reply that has granted it.
    pub(super) ticket: u64,
    pub(super) attr: FileAttributes,
}

impl<'a> Requester<'a> {
    pub(super) fn new(server: &'static FileServer, cred: &'a Credential) -> Self {
        Self {
            server,
            cred,
            recovery: None,
        }
    }

    /// Like [`Self::new`], for the recovery of session `generation`, which all others wait for.
    pub(super) fn recovering(
        server: &'static FileServer,
        cred: &'a Credential,
        generation: u32,
    ) -> Self {
        Self {
            recovery: Some(generation),
            ..Self::new(server, cred)
        }
    }

    /// Executes `call` on the object `at`, and returns the handle that it has opened on it.
    pub(super) fn send<'c>(
        &self,
        at: &ObjectName,
        call: &mut FileCall<'c>,
    ) -> Result<Option<HandleRef>>
    where
        'a: 'c,
    {
        let server = self.server;
        call.set_cred(self.cred);
        let request = call.request_mut();
        request.at = *at;
        request.options |=
            FileOption::Restore.only_if(self.recovery.is_some()) | FileOption::Reopen;
        if request.wants(FileOption::UnderLease) {
            request.exempt[0] = request.handle;
        }
        let mut identity = match self.recovery {
            Some(generation) => RequestId::recovering(server, request, generation),
            None => RequestId::new(server, request)?,
        };
        if let Err(error) = server.transmit(call, &mut identity) {
            if identity.is_in_doubt() && self.recovery.is_none() {
                abandon(server, call, identity);
            }
            // Any other cause than a kill is the loss of the server.
            return Err(self.recovery.map_or(error, |_| ECONNRESET));
        }
        adopt_found(server, None, call);
        let handle = adopt(server, None, call, &call.reply().target);
        checked(call.reply().result).and(Ok(handle))
    }

    /// Sends the request of `change` again, after `adjust`. Returns the file that it has created.
    #[inline(never)]
    pub(super) fn resend(
        &self,
        change: &Change,
        adjust: impl FnOnce(&mut FileRequest),
    ) -> Result<ObjectName> {
        change.with_data(|data| {
            let mut call = FileCall::new(OpCode::Withdraw, 0);
            *call.request_mut() = FileRequest {
                options: Flags::none(),
                exempt: [0; 4],
                release: HandleRelease::default(),
                ..change.request
            };
            adjust(call.request_mut());
            call.set_names(change.names());
            let len = match call.request() {
                request if request.is(OpCode::Write) => request.len as usize,
                _ => data.len(),
            };
            call.set_data(data.get(..len).ok_or(EIO)?);
            let at = call.request().at;
            self.send(&at, &mut call)?;
            let is_short = call.request().is(OpCode::Write) && call.reply().result != len as i64;
            (!is_short).then_some(call.reply().object).ok_or(ENOSPC)
        })
    }

    #[inline(never)]
    pub(super) fn root(&self) -> Result<ObjectName> {
        let mut call = FileCall::new(OpCode::Root, 0);
        self.send(&ObjectName::default(), &mut call)?;
        Ok(call.reply().object)
    }

    /// Returns the file that has a name, and its attributes.
    #[inline(never)]
    pub(super) fn find(
        &self,
        dir: &ObjectName,
        name: &CStr,
    ) -> Result<Option<(ObjectName, FileAttributes)>> {
        let mut call = FileCall::new(OpCode::Lookup, 0);
        call.set_names([Some(name), None]);
        match self.send(dir, &mut call) {
            Err(error) if error == ENOENT || error == ESTALE => Ok(None),
            result => result.and(Ok(Some((call.reply().object, call.reply().found.attr)))),
        }
    }

    /// Returns the file that has a name.
    #[inline(never)]
    pub(super) fn lookup(&self, dir: &ObjectName, name: &CStr) -> Result<Option<ObjectName>> {
        Ok(self.find(dir, name)?.map(|(object, _)| object))
    }

    /// Returns the attributes of a file, unless it is gone.
    pub(super) fn attributes(&self, object: &ObjectName) -> Result<Option<FileAttributes>> {
        Ok(self.inspect(object)?.0)
    }

    /// Like [`Self::attributes`]. If the recovery of another node has found the file, also returns the
    /// change time that it had before that recovery, or a future one if a program has removed it since.
    #[inline(never)]
    pub(super) fn inspect(
        &self,
        object: &ObjectName,
    ) -> Result<(Option<FileAttributes>, Option<i128>)> {
        let mut call = FileCall::new(OpCode::Getattr, 0);
        let attr = match self.send(object, &mut call) {
            Err(error) if error == ESTALE => None,
            result => result.and(Ok(Some(call.reply().target.attr)))?,
        };
        Ok((
            attr,
            Some(call.reply().before.to_ns()).filter(|it| *it != 0),
        ))
    }

    /// Opens a file again. A server that exports folders may need its name, which `place` supplies.
    pub(super) fn open(
        &self,
        object: &ObjectName,
        flags: u32,
        place: Option<&FilePlace>,
    ) -> Result<HandleRef> {
        match (self.open_once(object, flags), place) {
            (Err(error), Some(place)) if error == ESTALE => {
                self.lookup(&place.dir, &place.name)?;
                self.open_once(object, flags)
            }
            (result, _) => result,
        }
    }

    #[inline(never)]
    fn open_once(&self, object: &ObjectName, flags: u32) -> Result<HandleRef> {
        self.send(object, &mut FileCall::new(OpCode::Open, flags))?
            .ok_or(EIO)
    }

    /// Executes `call` on an open file.
    pub(super) fn send_via<'c>(
        &self,
        via: &HandleRef,
        call: &mut FileCall<'c>,
    ) -> Result<Option<HandleRef>>
    where
        'a: 'c,
    {
        call.request_mut().handle = via.id();
        self.send(&ObjectName::default(), call)
    }

    /// Reads `len` bytes of an open file. Those beyond its end are zero.
    #[inline(never)]
    pub(super) fn read(
        &self,
        via: &HandleRef,
        pos: u64,
        len: usize,
        options: Flags<FileOption>,
    ) -> Result<KVVec<u8>> {
        let mut data = KVVec::zeroed(len, GFP_KERNEL)?;
        let mut call = FileCall::new(OpCode::Read, 0);
        (call.request_mut().pos, call.request_mut().options) = (pos, options);
        call.set_buffer(&mut data);
        self.send_via(via, &mut call)?;
        Ok(data)
    }

    /// Brings an open file to the server's disk.
    #[inline(never)]
    pub(super) fn sync(&self, via: &HandleRef) -> Result {
        let mut call = FileCall::new(OpCode::Fsync, 0);
        call.request_mut().len = i64::MAX as u64;
        self.send_via(via, &mut call).map(drop)
    }

    /// Takes a file away from all its other users.
    #[inline(never)]
    pub(super) fn lease(&self, via: &HandleRef) -> Result<BareLease> {
        poll(Deadline::NEVER, RETRY_MS, |refusals| {
            if refusals == MAX_REFUSALS {
                return Err(EBUSY);
            }
            let mut call = FileCall::new(OpCode::Lease, flag::LEASE_WRITE | flag::LEASE_REQUIRED);
            match self.send_via(via, &mut call) {
                Ok(Some(handle)) => {
                    let (ticket, attr) = (call.reply().ticket, call.reply().target.attr);
                    Ok(Some(BareLease {
                        handle,
                        ticket,
                        attr,
                    }))
                }
                Err(error) if error != EAGAIN && error != EBUSY => Err(error),
                _ => Ok(None),
            }
        })
    }

    /// Releases a handle at once, and sets the `times` of its file if it has a write lease.
    #[inline(never)]
    pub(super) fn release(&self, handle: HandleRef, times: Option<FileTimes>) -> Result {
        handle.end_lease(times);
        let mut call = FileCall::new(OpCode::Release, 0);
        call.request_mut().release = handle.to_release();
        self.send(&ObjectName::default(), &mut call)?;
        handle.confirm(&call.request().release);
        Ok(())
    }
}
