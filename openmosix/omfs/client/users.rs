// SPDX-License-Identifier: GPL-2.0-only

//! The client's part in the comparison of user names: see [`crate::omfs::users`].

use super::{
    lanes::RequestId,
    session::FileServer, //
};
use crate::{
    cluster,
    files::user_table::{
        UserConflict,
        MAX_USER_TABLE, //
    },
    link::{
        fatal_signal_pending,
        Connection,
        Deadline, //
    },
    omfs::users::{
        self,
        UserClaim,
        UserVerdict, //
    },
    sys::mfs::call::FileCall,
    wire::{
        file_ops::OpCode,
        files::FileReply,
        id::NodeId, //
    },
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print, //
};

/// How long a node may take to report its users.
const QUERY_MS: u32 = 5_000;

impl FileServer {
    /// Sends this node's users, and returns their version. If the session has ended, the caller's
    /// next request finds that out too.
    #[inline(never)]
    pub(super) fn announce_users(
        &'static self,
        lane: &Connection,
        generation: u32,
        limit: Deadline,
    ) -> Result<u64> {
        let claim = users::claim(self.node)?;
        let (flags, table) = claim.encode();
        let mut call = FileCall::new(OpCode::SetUsers, flags);
        call.set_data(table);
        call.request_mut().pos = claim.version;
        let identity = RequestId::unordered(self);
        self.exchange(lane, generation, &mut call, &identity, limit)?;
        match call.reply().result {
            0 | FileReply::NO_SESSION => Ok(claim.version),
            _ => Err(EIO),
        }
    }

    /// Fetches the server's users.
    fn query_users(&'static self) -> Result<UserClaim> {
        let mut table = KVVec::zeroed(MAX_USER_TABLE, GFP_KERNEL)?;
        let (lane, limit) = (self.dial()?, Deadline::ms(QUERY_MS));
        let mut ask = || -> Result<(i64, u64)> {
            let generation = self.establish(&lane, limit, false)?;
            let mut call = FileCall::new(OpCode::GetUsers, 0);
            call.set_buffer(&mut table);
            let identity = RequestId::unordered(self);
            self.exchange(&lane, generation, &mut call, &identity, limit)?;
            Ok((call.reply().result, call.reply().pos))
        };
        let (len, flags) = match ask()? {
            // The server has restarted since the last request.
            (FileReply::NO_SESSION, _) => ask()?,
            reply => reply,
        };
        let table = usize::try_from(len).ok().and_then(|len| table.get(..len));
        UserClaim::decode(0, flags as u32, table.ok_or(EIO)?)
    }
}

fn show_node(to: &SeqFile, node: NodeId) -> Result {
    let server = FileServer::mount(node, false, false)?;
    let other = server.query_users();
    server.leave();
    let Ok(other) = other else {
        seq_print!(to, "{node} silent\n");
        return Ok(());
    };
    let claim = users::claim(node)?;
    match claim.compare(&other) {
        UserVerdict::Accepted => seq_print!(to, "{node} accepted\n"),
        UserVerdict::Unknown => seq_print!(to, "{node} unknown\n"),
        UserVerdict::Conflict(UserConflict { uid, own, other }) => {
            seq_print!(to, "{node} conflict {uid} {own} {other}\n");
        }
    }
    Ok(())
}

/// Asks each other node that is up for its users, and shows the result of the comparison.
pub(crate) fn show_comparison(to: &SeqFile) -> Result {
    cluster::each(|node, _| {
        if fatal_signal_pending() {
            return Err(EINTR);
        }
        if cluster::id_self() == Some(node) || !cluster::is_up(node) {
            return Ok(());
        }
        show_node(to, node)
    })
}
