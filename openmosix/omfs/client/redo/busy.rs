// SPDX-License-Identifier: GPL-2.0-only

//! The files of the log that the server already executes, and that therefore cannot be written.

use super::{
    unless_refused,
    Redo,
    KEEP_SIZE, //
};
use crate::{
    omfs::client::{
        blocked,
        changes::{
            Change,
            Effect, //
        },
        handles::HandleRef, //
    },
    wire::{
        file_ops::OpCode,
        files::object_key,
        Flags, //
    }, //
};
use kernel::{
    fs::file::flags::{
        O_RDONLY,
        O_RDWR,
        O_WRONLY, //
    },
    prelude::*, //
};

impl Redo {
    /// Opens the target of `change` for writing. If it is being executed, returns `None` if it has
    /// the right content, and otherwise waits for the end of the program.
    #[inline(never)]
    pub(super) fn open_unless_executed(&mut self, change: &Change) -> Result<Option<HandleRef>> {
        let (requester, at) = (self.requester(change), &change.request.at);
        let (mut flags, mut is_compared) = (O_RDWR, false);
        loop {
            match requester.open(at, flags, change.place.as_ref()) {
                Err(error) if error == EACCES && flags == O_RDWR => flags = O_WRONLY,
                Err(error) if error == ETXTBSY && !is_compared => {
                    if unless_refused(self.has_content(change))? == Some(true) {
                        self.survey.file(at)?.is_intact = true;
                        return Ok(None);
                    }
                    is_compared = true;
                }
                Err(error) if error == ETXTBSY && self.server.may_block_recovery() => {
                    pr_warn_ratelimited!(
                        "hard mounts of node {} wait for the end of its program {:?}, \
                         whose last changes its crash has undone\n",
                        self.server.node,
                        change.name()
                    );
                    blocked::pause(self.server, self.generation)?;
                }
                file => return file.map(Some),
            }
        }
    }

    /// Returns whether the target of `change` has its last size, and all that the log has written
    /// since it was empty. Data that was written twice counts as different.
    #[inline(never)]
    fn has_content(&mut self, change: &Change) -> Result<bool> {
        let (requester, at) = (self.requester(change), &change.request.at);
        let file = *self.survey.file(at)?;
        let handle = requester.open(at, O_RDONLY, None);
        let (mut is_equal, mut size) = (true, None);
        for entry in self.server.log.entries().filter(|it| !file.is_synced(it)) {
            let (request, Some(outcome)) = (&entry.change.request, entry.outcome) else {
                continue;
            };
            if entry.change.effect != Effect::Content || object_key(&request.at) != object_key(at) {
                continue;
            }
            // Writes that were in flight together may have been executed in any order.
            size = Some(outcome.size).max(size.filter(|_| !request.is(OpCode::Truncate)));
            is_equal = match OpCode::from_number(request.code) {
                Some(OpCode::Truncate) => is_equal || request.len == 0,
                Some(OpCode::Write) if is_equal => {
                    let via = handle.as_ref().map_err(|error| *error)?;
                    let found = requester.read(via, outcome.pos, outcome.len, Flags::none())?;
                    entry
                        .change
                        .with_data(|data| Ok(data.starts_with(&found)))?
                }
                _ => is_equal && request.flags & !KEEP_SIZE == 0,
            };
        }
        let found = requester.attributes(at)?.map(|attr| attr.size);
        Ok(is_equal && size.is_none_or(|size| found == Some(size)))
    }
}
