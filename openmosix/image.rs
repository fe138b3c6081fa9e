// SPDX-License-Identifier: GPL-2.0-only

//! The image of a process: the one serializer of process state.
//!
//! An image is a sequence of the messages of [`crate::wire::image`]. Home sends a target:
//!
//! ```text
//! ImageStart  Task  Mm  Vmas…  Guards…  Cpu  Signals  Thread…  Pages…  ImageEnd
//! └───────────────────────── head ──────────────────────────┘  └─── memory ───┘
//! ```
//!
//! `Task` and `Cpu` belong to the first thread. Home always sends the head itself, because it owns
//! the layout, the signal actions and the limits. A guest sends home one `Thread` message for each
//! thread, and the memory on request.

pub(crate) mod cpu;
pub(crate) mod guards;
pub(crate) mod lanes;
pub(crate) mod loan;
pub(crate) mod memory;
pub(crate) mod signals;
pub(crate) mod task;
pub(crate) mod thread;
pub(crate) mod vmas;

use crate::{
    link::stream::ImageSink,
    process::{
        group::threads::ThreadPart,
        target::{
            Target,
            Token, //
        }, //
    },
    sys::mm::{
        AddressSpace,
        Claim,
        PageScope, //
    },
    wire::{
        image::{
            ImageEnd,
            ImageStart, //
        },
        Kind, //
    }, //
};
use kernel::prelude::*;
use thread::ThreadImage;

/// Sends the head of the image of the current process, whose threads have left `parts`. `family` is
/// all zeros for a process without a family. The program may know of `cpus`.
pub(crate) fn send_head(
    target: &Target,
    parts: &[ThreadPart],
    claim: &Claim,
    family: Token,
    cpus: u32,
) -> Result {
    let stream = &target.stream;
    let first = parts
        .iter()
        .find(|part| part.id == target.leader)
        .ok_or(ESRCH)?;
    let first = ThreadImage::decode(&first.bytes)?;
    stream.send(0, &ImageStart {})?;
    first
        .task
        .send_from_home(stream, target.clocks.ahead, cpus)?;
    vmas::capture(stream, claim, family)?;
    guards::capture(stream, claim.mm())?;
    first.cpu.send(stream)?;
    signals::capture(stream, first.blocked)?;
    for part in parts.iter().filter(|part| part.id != target.leader) {
        stream.send_parts(Kind::Thread, 0, &[&part.bytes])?;
    }
    Ok(())
}

/// Sends the pages of `mm` that are in `scope`. Returns their number.
pub(crate) fn send_memory(
    sink: &impl ImageSink,
    mm: &AddressSpace,
    scope: PageScope,
) -> Result<u64> {
    let pages = memory::capture(sink, mm, scope)?;
    sink.send_part(&ImageEnd { pages })?;
    Ok(pages)
}
