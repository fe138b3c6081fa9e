// SPDX-License-Identifier: GPL-2.0-only
//! Short-lived processes that act in place of those that created an orphan or a socket.

use super::tree::set_next_id;
use crate::error::Result;
use crate::image::{Image, call};
use pure::wire::checkpoint::ForkRequest;

/// Calls `work` with a frozen child of `parent`, which has the first free id from `id` on. That id
/// is free again afterwards.
pub(super) fn with_proxy<T>(
    parent: &Image,
    id: u32,
    work: impl FnOnce(&Image) -> Result<T>,
) -> Result<T> {
    set_next_id(id)?;
    let id = parent.fork(&ForkRequest { exit_signal: 0, is_sibling: 0, status: -1 })? as u32;
    let proxy = Image::open(id)?;
    proxy.freeze(|| Ok(()))?;
    let result = work(&proxy);
    proxy.kill();
    call!(parent, SYS_waitid, libc::P_PID, id, 0, libc::WEXITED | libc::__WALL)?;
    result
}
