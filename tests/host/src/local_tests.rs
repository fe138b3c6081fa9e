// SPDX-License-Identifier: GPL-2.0-only

//! Tests of `openmosix/pure/local/`.

#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod cached;
mod direct;
mod pipes;
mod private;
mod threads;

use crate::{
    local::table::{DescriptorTable, HandedOver, ReleaseScope},
    name_tests::node::{HOME, Node, Outgoing},
    names::cache::{CacheTicket, ThreadView},
    wire::{call::LookupScope, journal::Deferred},
};
use std::cell::RefCell;

thread_local! {
    static NODE: RefCell<Node> = RefCell::new(Node::new(0));
}

fn ticket(sent_ms: u64) -> CacheTicket {
    NODE.with_borrow_mut(|node| node.cache.ticket(HOME, sent_ms))
}

fn view_of(view: u64, cwd: u64) -> ThreadView {
    let mut node = Node::new(0);
    let reply = Outgoing::new(LookupScope {
        view,
        cwd,
        fs_version: 0,
    });
    let ticket = node.cache.ticket(HOME, 0);
    node.receive(&ticket, &reply.encode(), None).unwrap()
}

/// Applies a reply that hands `new` over to a thread with `view`.
fn renew(table: &mut DescriptorTable, view: ThreadView, new: HandedOver) {
    table.renew(&ticket(0), Some(view), &new);
}

/// Flushes a table, and returns its changes.
fn flush(table: &mut DescriptorTable, scope: ReleaseScope<'_>) -> Vec<Deferred> {
    let mut changes = vec![];
    table.flush(scope, |change| changes.push(change));
    changes
}
