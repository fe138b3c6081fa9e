// SPDX-License-Identifier: GPL-2.0-only

//! Finds out whether a change has taken effect whose session has ended before its reply.
//!
//! The server's record of the request is gone, so the client examines the file system. Most changes
//! can simply be repeated. A change whose outcome stays unknown fails with `EIO`.

use super::{
    changes::{
        shifts, //
    },
    lanes::RequestId,
    redo::TICK_NS,
    requests::Requester,
    session::FileServer, //
};
use crate::{
    sys::mfs::{
        call::FileCall,
        inode::MfsInode, //
    },
    wire::{
        file_ops::OpCode,
        files::{
            object_key,
            FileReply,
            ObjectName, //
        },
        Flags,
        BULK, //
    }, //
};
use kernel::{
    bindings::{
        O_EXCL,
        S_IFDIR,
        S_IFMT,
        S_IFREG, //
    },
    fs::file::flags::O_RDONLY,
    prelude::*, //
};

/// For this long after a request, a lease that was usable then cannot have been revoked.
const LEASED_NS: i128 = 2_000_000_000;

/// The number of bytes by which appended data is recognised.
const SAMPLE: usize = 64;

/// A change in doubt.
#[derive(Clone, Copy)]
pub(super) struct Doubt {
    /// The server's time at its first transmission.
    sent_at: i128,
}

impl Doubt {
    pub(super) fn new(identity: &RequestId) -> Self {
        Self {
            sent_at: identity.sent_at().into(),
        }
    }

    /// Returns true, with a reply in `call`, if the change has taken effect, and false if it has to
    /// be repeated.
    #[inline(never)]
    pub(super) fn resolve(
        self,
        server: &'static FileServer,
        call: &mut FileCall<'_>,
    ) -> Result<bool> {
        if !server.is_hard() {
            return Err(EIO);
        }
        let cred = call.cred();
        let requester = Requester::new(server, &cred);
        let is_done = loop {
            match self.examine(server, requester, call) {
                Err(error) if error == ECONNRESET => {}
                result => break result,
            }
        };
        if is_done == Err(EIO) {
            pr_warn_ratelimited!(
                "process {}: node {} has restarted during a change, whose outcome is unknown\n",
                current!().pid(),
                server.node
            );
        }
        *call.reply_mut() = FileReply::default();
        call.set_covering_lease(0);
        if call.request().appends() {
            call.reply_mut().result = call.size() as i64;
            call.reply_mut().pos = call.request().pos + call.size() as u64;
        }
        is_done
    }

    fn examine(
        self,
        server: &FileServer,
        requester: Requester<'_>,
        call: &FileCall<'_>,
    ) -> Result<bool> {
        let (request, [target, second, source, victim]) = (call.request(), call.inodes());
        let [name, name2] = call.names();
        let names = |dir: &ObjectName, name: Option<&CStr>, file: Option<&MfsInode>| {
            let found = requester.lookup(dir, name.ok_or(EINVAL)?)?;
            Ok::<_, Error>(
                found.map(|it| object_key(&it)) == file.map(|it| object_key(&it.object())),
            )
        };
        match OpCode::from_number(request.code).ok_or(EINVAL)? {
            OpCode::Unlink | OpCode::Rmdir => Ok(!names(&request.at, name, victim)?),
            OpCode::Link => names(&request.at, name, second),
            OpCode::Rename => {
                Ok(!names(&request.at, name, source)? && names(&request.to, name2, source)?)
            }
            OpCode::Create | OpCode::Mkdir | OpCode::Mknod | OpCode::Symlink => {
                self.undo_creation(server, requester, call).and(Ok(false))
            }
            _ if request.appends() => {
                has_appended(requester, target.ok_or(EINVAL)?, call, self.sent_at)
            }
            _ if shifts(request) => Err(EIO),
            _ => Ok(false),
        }
    }

    /// Removes the entry that `call` has created, if there is one. Its repetition then gets a proper
    /// reply, and a place in the log.
    fn undo_creation(
        self,
        server: &FileServer,
        requester: Requester<'_>,
        call: &FileCall<'_>,
    ) -> Result {
        let (request, [name, _]) = (call.request(), call.names());
        let Some((_, attr)) = requester.find(&request.at, name.ok_or(EINVAL)?)? else {
            return Ok(());
        };
        let (ctime, crash) = (attr.times.ctime.to_ns(), server.doubt_time());
        let kind = attr.mode & S_IFMT;
        let is_other = ctime < self.sent_at - TICK_NS
            || (ctime >= crash && server.boot_time() > self.sent_at)
            || (kind == S_IFREG && attr.size > 0)
            || call.with_user(|user| user.uid != 0 && user.uid != attr.uid);
        // The lease on the directory has kept all other programs out.
        let is_own = !is_other && request.exempt[0] != 0 && ctime <= self.sent_at + LEASED_NS;
        if !is_own {
            let is_exclusive = !request.is(OpCode::Create) || request.flags & O_EXCL != 0;
            return (is_other || !is_exclusive).then_some(()).ok_or(EIO);
        }
        let code = if kind == S_IFDIR {
            OpCode::Rmdir
        } else {
            OpCode::Unlink
        };
        let mut removal = FileCall::new(code, 0);
        removal.set_names([name, None]);
        requester.send(&request.at, &mut removal).map(drop)
    }
}

/// Looks for the data of an append behind the size that the file had before, `call.request().pos`.
#[inline(never)]
fn has_appended(
    requester: Requester<'_>,
    inode: &MfsInode,
    call: &FileCall<'_>,
    sent_at: i128,
) -> Result<bool> {
    let (object, start) = (inode.object(), call.request().pos);
    let attr = requester.attributes(&object)?;
    let Some(attr) = attr.filter(|attr| attr.times.ctime.to_ns() >= sent_at - TICK_NS) else {
        return Ok(false);
    };
    // Another program has truncated the file, before or after the append.
    let added = attr.size.checked_sub(start).ok_or(EIO)? as usize;
    if added == 0 {
        return Ok(false);
    }
    let handle = requester.open(&object, O_RDONLY, inode.place().as_ref())?;
    let read = |pos, len| match requester.read(&handle, pos, len, Flags::none()) {
        Err(error) if error == EBADF => Err(ECONNRESET),
        result => result,
    };
    let tail = read(start, added.min(BULK))?;
    let data = call.data().next().unwrap_or_default();
    if added == data.len() && tail.as_slice() == data {
        // If records repeat, this one may be another writer's.
        let len = start.min(BULK as u64);
        let is_ambiguous =
            inode.state().has_other_writers() && contains(&read(start - len, len as usize)?, data);
        return (!is_ambiguous).then_some(true).ok_or(EIO);
    }
    let sample = data.get(..SAMPLE).unwrap_or(data);
    let is_absent = added <= BULK && !data.starts_with(&tail) && !contains(&tail, sample);
    is_absent.then_some(false).ok_or(EIO)
}

/// Compares at most [`SAMPLE`] bytes at each end of `record`, which bounds the cost.
fn contains(text: &[u8], record: &[u8]) -> bool {
    let has_ends = |it: &[u8]| {
        let mut pairs = it.iter().zip(record);
        pairs.clone().take(SAMPLE).all(|(a, b)| a == b)
            && pairs.by_ref().rev().take(SAMPLE).all(|(a, b)| a == b)
    };
    text.windows(record.len().max(1)).any(has_ends)
}
