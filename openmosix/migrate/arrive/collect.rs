// SPDX-License-Identifier: GPL-2.0-only

//! Gets the pages of an arriving process on [lanes](crate::wire::bypass), and reports to home.

use crate::{
    image::lanes::Lanes,
    link::{
        stream::{
            Frame,
            Stream, //
        },
        Deadline, //
    },
    wire::bypass::{
        Collect,
        CollectState,
        Collected, //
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
    let Ok(mut lanes) = Lanes::open(home, collect) else {
        return report(0, CollectState::Unreachable);
    };
    let (mut pages, mut report_due) = (0, Deadline::ms(REPORT_MS));
    while let Some(frame) = lanes.next()? {
        pages += install(frame)?;
        if report_due.is_over() {
            report(pages, CollectState::Running)?;
            report_due = Deadline::ms(REPORT_MS);
        }
    }
    report(pages, CollectState::Complete)
}
