// SPDX-License-Identifier: GPL-2.0-only

//! A process migrates from one node to another, and home forwards its memory without storing it.
//!
//! ```text
//! source                        home                         target
//!   all threads have stopped
//!                                 head of the image ───────▶
//!                        ◀─────── MemoryRequest
//!   Pages…, ImageEnd     ───────▶ Pages…            ───────▶
//!                        ◀─────── FetchShared…, for the objects of a family
//!   Pages…               ───────▶ Pages…, ImageEnd  ───────▶
//!                                 steps 3 to 5      ◀──────▶
//!   exits                ◀─────── Commit
//! ```
//!
//! The target gets the pages of a large process [directly](crate::wire::bypass) instead, if it can.
//! A failure before the commit leaves the process on the source node.

use super::Transfer;
use crate::{
    deputy::Deputy,
    image::lanes,
    link::stream::Stream,
    process::{
        error::MigrationError,
        group::MigrationGroup,
        record::{
            Stage,
            Timer, //
        },
        stay::Stay,
        target::Target,
        Destination, //
    },
    task_state::TaskState,
    wire::{
        id::NodeId,
        image::ImageEnd,
        Kind, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// The size from which a further connection costs less than home's forwarding.
const BYPASS_BYTES: u64 = 4 << 20;

/// Migrates the quiesced process of `source` to `to`, and returns the current thread's new deputy.
#[inline(never)]
pub(in crate::migrate) fn relay(
    state: &TaskState,
    source: &Deputy,
    mut group: MigrationGroup<'_>,
    to: NodeId,
) -> Result<Arc<Deputy>, MigrationError> {
    let (process, threads) = (state.process(), state.process().threads());
    // An exiting leader hands over its role before it releases the address space.
    threads.await_exits(&process.leader(), || threads.count())?;
    process.await_reservation()?;
    // Members of a family migrate without a request of their own.
    let request = process.begin_request(|its| its == Destination::Node(to));
    let (mut timer, target) = super::begin(process, to, request.and_then(|(_, it)| it));
    match attempt(state, source, &mut group, (to, target), &mut timer) {
        Ok((transfer, deputy)) => {
            transfer.target.resume();
            process.migrated(timer.done());
            group.resume(transfer.streams);
            Ok(deputy)
        }
        Err(error) => {
            process.failed(timer, error);
            group.abort(error);
            Err(error)
        }
    }
}

fn attempt(
    state: &TaskState,
    source: &Deputy,
    group: &mut MigrationGroup<'_>,
    (to, target): (NodeId, Option<Target>),
    timer: &mut Timer,
) -> Result<(Transfer, Arc<Deputy>), MigrationError> {
    let (process, mm) = (state.process(), source.mm());
    // Shared memory is no obstacle: it belongs to the family, or has stayed at home.
    Stay::of(&process.leader(), Some(mm))
        .without_sharing()
        .check()?;
    let resident = source.resident(process)?;
    let target = match target {
        Some(target) => target,
        None => Target::reserve(process, resident, to, timer)?,
    };
    timer.enter(Stage::Copy);
    process.show_progress(timer);
    source.pages().close_left();

    let together = target.stream.connection().together();
    let mut transfer = Transfer::send_head(group, target, source.claim())?;
    drop(together);
    let stream = &transfer.target.stream;
    let direct = (resident >= BYPASS_BYTES).then(|| bypass(source, &transfer.target, resident));
    let mut pages = match direct.transpose()?.flatten() {
        Some(pages) => pages,
        None => forward(source, stream)?,
    };
    // A guest sends its memory only after its exiting threads have released their robust futexes.
    group.prepare()?;
    if let Some(family) = group.family() {
        pages += source.forward_objects(family, stream)?;
    }
    stream.send(0, &ImageEnd { pages })?;
    timer.add_pages(pages);

    let memory = (source.claim().clone(), source.files().clone());
    let deputy = transfer.commit(state, group, memory, timer)?;
    Ok((transfer, deputy))
}

/// Has the target get the pages from the source. Returns their number, or `None` if home has to
/// forward them.
fn bypass(source: &Deputy, target: &Target, bytes: u64) -> Result<Option<u64>, MigrationError> {
    let (lend, collect) = lanes::plan(bytes, source.node(), target.node);
    source.lend_memory(&lend)?;
    target.collect(&collect)
}

/// Forwards the pages from the source to the target. Returns their number.
fn forward(source: &Deputy, target: &Stream) -> Result<u64, MigrationError> {
    source.recv_memory(|frame| {
        let count = match frame.kind() {
            Kind::Pages => frame.place()?.1,
            _ => 0,
        };
        target.forward(frame)?;
        Ok(count as u64)
    })
}
