// SPDX-License-Identifier: GPL-2.0-only

//! Gets the pages of an arriving process [directly](crate::wire::bypass) from its previous node.

use crate::{
    cluster,
    fault_inject::{
        self,
        Point, //
    },
    limits,
    link::{
        stream::{
            Frame,
            Stream, //
        },
        Deadline,
        Purpose, //
    },
    wire::{
        bypass::{
            Collect,
            CollectState,
            Collected,
            Redeem, //
        },
        hello::LinkFeature,
        id::NodeId,
        Kind, //
    },
};
use kernel::prelude::*;

/// Milliseconds between reports to home. A report also notices that home has given up.
const REPORT_MS: u32 = 1_000;

/// Passes each frame with pages to `install`, which returns its number of nonzero pages. `home` is
/// the stream of the image.
pub(super) fn run(
    home: &Stream,
    collect: Collect,
    mut install: impl FnMut(Frame) -> Result<u64>,
) -> Result {
    let report = |pages, state: CollectState| {
        let state = state.into();
        home.send(0, &Collected { pages, state })
    };
    let Ok(source) = connect(home, collect) else {
        return report(0, CollectState::Unreachable);
    };
    let (mut pages, mut report_due) = (0, Deadline::ms(REPORT_MS));
    loop {
        let frame = source.recv_part(Deadline::ms(limits::AGREED_MS))?;
        match frame.kind() {
            Kind::Pages | Kind::Zeros => pages += install(frame)?,
            Kind::ImageEnd => return report(pages, CollectState::Complete),
            Kind::Abort => return Err(EIO),
            _ => return Err(EPROTO),
        }
        if report_due.is_over() {
            report(pages, CollectState::Running)?;
            report_due = Deadline::ms(REPORT_MS);
        }
    }
}

fn connect(home: &Stream, Collect { ticket, source }: Collect) -> Result<Stream> {
    fault_inject::hit(Point::ArriveCollect)?;
    let node = NodeId::new(source).filter(|it| cluster::is_up(*it));
    let connection = cluster::dial(node.ok_or(EHOSTUNREACH)?, Purpose::Pages, limits::DIAL_MS)?;
    // The administrator of the home node decides whether its processes travel unencrypted.
    if connection.can(LinkFeature::Plain) && !home.connection().can(LinkFeature::Plain) {
        return Err(EACCES);
    }
    let stream = Stream::new(connection, home.epoch());
    let reply = stream.request(1, &Redeem { ticket }, limits::ANSWER_MS)?;
    reply.read().map(|_| stream)
}
