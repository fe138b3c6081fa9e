// SPDX-License-Identifier: GPL-2.0-only

//! The handles that a client has shared with the node of one of its migrated processes.
//!
//! That node reads and writes with the credentials and the export rights of the sharing client. A
//! share ends with its handle, or when the client revokes it.

use super::{
    confine::Confinement,
    execute::Response,
    session::FileSession, //
};
use crate::{
    omfs::export::ServedRights,
    sys::{
        mfs::{
            task,
            vfs::{
                self,
                VfsFile, //
            },
        },
        monitor::Monitor, //
    },
    wire::{
        file_ops::{
            HandleOp,
            ShareTerms, //
        },
        files::FileRequest,
        id::NodeId, //
    },
};
use kernel::{
    cred::Credential,
    new_spinlock,
    prelude::*,
    sync::{
        aref::ARef,
        Arc, //
    },
};

#[derive(Default)]
struct ShareUsers {
    running: u32,
    is_revoked: bool,
}

/// See the module documentation.
#[pin_data]
pub(super) struct ServedShare {
    pub(super) terms: ShareTerms,
    /// The client's rights, from which `cred` was derived.
    rights: ServedRights,
    cred: ARef<Credential>,
    #[pin]
    users: Monitor<ShareUsers>,
}

/// Shares a handle, for the user whom the current task serves.
pub(super) fn grant(
    session: &FileSession,
    handle: u64,
    terms: ShareTerms,
    rights: Option<&ServedRights>,
) -> Result<i64> {
    let rights = rights.ok_or(EACCES)?.clone();
    let share = pin_init!(ServedShare {
        terms,
        rights,
        cred: task::current_cred(),
        users <- Monitor::new(new_spinlock!(ShareUsers::default(), "ServedShare::users")),
    });
    let share = Arc::pin_init(share, GFP_KERNEL)?;
    session.handles.add_share(handle, share).and(Ok(0))
}

/// Ends a share, and waits for its running accesses. A repeated request waits too.
pub(super) fn revoke(session: &FileSession, handle: u64, id: u64) -> Result<i64> {
    if let Some((_, share)) = session.handles.shared(handle, id) {
        share.users.lock().is_revoked = true;
        share.users.wait(|users| users.running == 0)?;
        session.handles.remove_share(handle, id);
    }
    Ok(0)
}

/// Executes a read or a write of `user` through a share of `owner`.
pub(super) fn serve(
    owner: NodeId,
    user: NodeId,
    request: &FileRequest,
    op: HandleOp<'_>,
    response: &mut Response,
) -> Result<i64> {
    let io = |file: &VfsFile| match op {
        HandleOp::Read { pos } => response.fill(|buffer| vfs::read(file, pos, buffer)),
        HandleOp::Write {
            mut pos,
            data,
            flags,
        } => vfs::write(file, &mut pos, data, flags).inspect(|_| response.reply.pos = pos as u64),
        _ => Err(EINVAL),
    };
    let share = (request.handle, request.handle2);
    with_shared((owner, user), share, request.modifies(), io).unwrap_or(Err(EBADF))
}

/// Runs `io` on the file that `owner` has shared with `user`. Returns `None` if there is no such
/// share, or if it does not permit the access.
pub(crate) fn with_shared<R>(
    (owner, user): (NodeId, NodeId),
    (handle, id): (u64, u64),
    write: bool,
    io: impl FnOnce(&VfsFile) -> R,
) -> Option<R> {
    // This reference keeps the owner's locks in place until the access is over.
    let session = FileSession::of(owner)?;
    let (file, share) = session.handles.shared(handle, id)?;
    let is_permitted = share.terms.node == user
        && share.terms.permits(write)
        && session.rights().is_some_and(|now| {
            let folders = Confinement(now.folders());
            (now.read_only, now.squash) == (share.rights.read_only, share.rights.squash)
                && folders.admit_file(&file, write).is_ok()
        });
    let mut users = share.users.lock();
    if !is_permitted || users.is_revoked {
        return None;
    }
    users.running += 1;
    drop(users);
    let result = task::serve_as(&share.cred, || io(&file));
    share.users.update(|users| users.running -= 1);
    Some(result)
}
