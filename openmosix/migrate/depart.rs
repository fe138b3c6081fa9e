// SPDX-License-Identifier: GPL-2.0-only

//! The transfer of a process to another node, from home ([`leader`]) or from a guest ([`relay`]).
//!
//! The two differ only in where the memory comes from. This module has their common steps.

pub(crate) mod family;
pub(super) mod leader;
pub(super) mod relay;
pub(super) mod thread;

use super::clone::home::clone_deputy;
use crate::{
    deputy::{
        self,
        memory::PageStream,
        mirror::GuestMirror,
        Deputy,
        DeputyMemory, //
    },
    fault_inject::{
        self,
        Point, //
    },
    image,
    process::{
        error::MigrationError,
        group::{
            threads::CallStreams,
            MigrationGroup, //
        },
        record::{
            Stage,
            Timer, //
        },
        target::{
            Reservation,
            Target,
            Token, //
        },
        Destination,
        Process, //
    },
    sys::{
        self,
        fsnotify::FileWatch,
        mm::Claim, //
    },
    task_state::TaskState,
    wire::{
        call::ResourceLimits,
        id::NodeId, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Starts timing a migration to `to`. Also returns the reserved target, if it is still valid.
fn begin(
    process: &Process,
    to: NodeId,
    reservation: Option<KBox<Reservation>>,
) -> (Timer, Option<Target>) {
    let (timer, target) = match reservation.filter(|it| it.is_valid_for(process)) {
        Some(reservation) => {
            let Reservation { target, timer, .. } = KBox::into_inner(reservation);
            (timer.from(process.node()), Some(target))
        }
        None => (process.start_timer(Destination::Node(to)), None),
    };
    process.show_progress(&timer);
    (timer, target)
}

/// An image on its way to the target.
struct Transfer {
    target: Target,
    /// The call streams of all threads.
    streams: CallStreams,
    /// The limits from before the image was sent, so that the deputy notices any later change.
    limits: ResourceLimits,
}

impl Transfer {
    /// Begins step 2 for a quiesced group: sends the head of the image. The memory must follow.
    /// The caller [corks](crate::link::Connection::together) the target's stream.
    fn send_head(
        group: &MigrationGroup<'_>,
        mut target: Target,
        claim: &Claim,
    ) -> Result<Self, MigrationError> {
        fault_inject::hit(Point::DepartCopy)?;
        target.begin_image(group.process())?;
        let parts = group.take_parts()?;
        let streams = target.call_streams(&parts)?;
        let limits = sys::task::resource_limits();
        let family = group
            .family()
            .map_or(Token::default(), |family| family.token());
        image::send_head(&target, &parts, claim, family, group.process().cpus())?;
        Ok(Self {
            target,
            streams,
            limits,
        })
    }

    /// Ends step 2 and takes step 3. Returns the future deputy of the current thread.
    fn create_deputy(
        &mut self,
        state: &TaskState,
        claim: Arc<Claim>,
        files: Arc<FileWatch>,
    ) -> Result<Arc<Deputy>, MigrationError> {
        let target = &self.target;
        let pages = target.await_installed(state.process())?;
        let pages = PageStream::new(pages, target.token)?;
        let (_, id) = sys::task::id(&sys::task::current());
        let own = self.streams.iter().position(|(its, _)| *its == id);
        let (_, stream) = own
            .and_then(|at| self.streams.remove(at).ok())
            .ok_or(ESRCH)?;
        let mirror = GuestMirror::new(self.limits, target.clocks.base)?;
        let thread = state.thread().clone();
        let memory = DeputyMemory {
            pages,
            claim,
            files,
        };
        Ok(Deputy::new(
            thread,
            stream,
            memory,
            mirror,
            false,
            clone_deputy,
        )?)
    }

    /// Steps 3 and 4. On success the process belongs to the target, and the current thread must
    /// become the deputy that is returned.
    fn commit(
        &mut self,
        state: &TaskState,
        group: &mut MigrationGroup<'_>,
        (claim, files): (Arc<Claim>, Arc<FileWatch>),
        timer: &mut Timer,
    ) -> Result<Arc<Deputy>, MigrationError> {
        let deputy = self.create_deputy(state, claim, files);
        let target = &self.target;
        let deputy = deputy.inspect_err(|_| target.cancel_start())?;
        timer.enter(Stage::Commit);
        state.process().show_progress(timer);
        let committed = group
            .prepare()
            .and_then(|()| Ok(target.commit()?))
            .and_then(|()| group.commit());
        committed.inspect_err(|_| {
            target.cancel_start();
            deputy.abandon();
        })?;
        deputy::table::replace(&deputy);
        Ok(deputy)
    }
}
