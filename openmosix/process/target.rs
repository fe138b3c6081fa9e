// SPDX-License-Identifier: GPL-2.0-only

//! Home's side of the conversation with the target of a migration.
//!
//! [`crate::migrate`] describes the steps.

use super::{
    clock::{
        self,
        ClockOffsets, //
    },
    error::MigrationError,
    group::threads::{
        CallStreams,
        ThreadPart, //
    },
    record::Timer,
    Process, //
};
use crate::{
    balance::{
        isa::Isa,
        load::metric::PROCESS, //
    },
    cluster,
    fault_inject::{
        self,
        Point, //
    },
    limits,
    link::{
        stream::Stream,
        Connection,
        Deadline,
        Purpose,
        Wait, //
    },
    sys::{
        self,
        machine, //
    },
    wire::{
        id::NodeId,
        image::{
            Installed,
            THREADS, //
        },
        life::Resume,
        prepare,
        Kind, //
    }, //
};
use kernel::{
    prelude::*,
    sync::Arc,
    time::{
        Instant,
        Monotonic, //
    }, //
};

/// The secret by which a node finds a guest, or a family's objects.
pub(crate) type Token = [u8; 16];

/// A node that has agreed to take a process.
pub(crate) struct Target {
    /// The node.
    pub(crate) node: NodeId,
    /// The instruction set of the node.
    pub(crate) isa: Isa,
    /// The stream that carries the image, and then becomes the call stream of thread `leader`.
    pub(crate) stream: Stream,
    /// The id of the thread that becomes the first task of the guest.
    pub(crate) leader: u32,
    /// How far home's clocks are ahead of the target's.
    pub(crate) ahead: ClockOffsets,
    /// [`sys::task::realtime_offset_ns`] when the clocks were compared.
    pub(crate) realtime_offset_ns: i64,
    /// The secret by which the target finds the guest.
    pub(crate) token: Token,
    /// The connection for the page stream, and when it was opened. Like the call streams of the
    /// other threads, it is opened before the process stops.
    pages: (Arc<Connection>, Instant<Monotonic>),
    threads: CallStreams,
}

impl Target {
    /// Step 1: asks `to` to take a process with `resident` bytes of memory.
    pub(crate) fn reserve(
        process: &Process,
        resident: u64,
        to: NodeId,
        timer: &Timer,
    ) -> Result<Self, MigrationError> {
        if !cluster::is_up(to) {
            return Err(MigrationError::NodeDown);
        }
        if process.needs().bars(to.get()) {
            return Err(MigrationError::InvalidOpcode);
        }
        fault_inject::hit(Point::DepartPrepare)?;
        let connection = cluster::dial(to, Purpose::Process, limits::DIAL_MS)?;
        let stream = Stream::new(connection, timer.record().epoch);
        let clocks = clock::of(&stream)?;
        let (prepare::Ready { token, isa }, leader) = prepare(process, &stream, resident)?;
        let threads = join_threads(process, &stream, token, leader)?;
        Ok(Self {
            node: to,
            isa: isa.into(),
            stream,
            leader,
            ahead: clocks.ahead,
            realtime_offset_ns: clocks.realtime_offset_ns,
            token,
            pages: (dial(to)?, Instant::now()),
            threads,
        })
    }

    /// Returns a call stream for each of the stopped threads, and opens those that are missing.
    pub(crate) fn call_streams(
        &mut self,
        parts: &[ThreadPart],
    ) -> Result<CallStreams, MigrationError> {
        if parts.len() > THREADS + 1 {
            return Err(MigrationError::TooManyThreads);
        }
        let mut streams = core::mem::take(&mut self.threads);
        streams.retain(|(id, stream)| {
            stream.connection().is_open() && parts.iter().any(|part| part.id == *id)
        });
        streams.push((self.leader, self.stream.clone()), GFP_KERNEL)?;
        for part in parts {
            if !streams.iter().any(|(id, _)| *id == part.id) {
                streams.push((part.id, self.join(dial(self.node)?, part.id)?), GFP_KERNEL)?;
            }
        }
        Ok(streams)
    }

    /// Ends step 2: waits until the target has installed the image.
    pub(crate) fn await_installed(&self) -> Result<(), MigrationError> {
        let frame = self
            .stream
            .recv(Wait::Killable, Deadline::ms(limits::IMAGE_PART_MS))?;
        match frame.kind() {
            Kind::Installed => Ok(frame.read::<Installed>().map(drop)?),
            _ => Err(MigrationError::from_peer(
                frame.read::<prepare::Abort<'_>>()?.reason,
            )),
        }
    }

    /// Step 3: opens the page stream.
    pub(crate) fn page_stream(&self) -> Result<Stream> {
        let (opened, since) = &self.pages;
        let is_fresh = since.elapsed().as_millis() < i64::from(limits::JOIN_MS / 2);
        match is_fresh && opened.is_open() {
            true => self.join(opened.clone(), 0),
            false => self.join(dial(self.node)?, 0),
        }
    }

    /// Makes `connection` the call stream of thread `id`, or the page stream if `id` is 0.
    fn join(&self, connection: Arc<Connection>, id: u32) -> Result<Stream> {
        let stream = Stream::new(connection, self.stream.epoch());
        let token = self.token;
        stream
            .request(1, &prepare::Join { token, id }, limits::ANSWER_MS)?
            .read()?;
        Ok(stream)
    }

    /// Step 4: hands the process over, and waits for the acknowledgement.
    pub(crate) fn commit(&self) -> Result {
        fault_inject::hit(Point::DepartCommit)?;
        self.stream.send(0, &prepare::Commit {})?;
        fault_inject::hit(Point::DepartCommitted)?;
        let deadline = Deadline::ms(limits::PEER_TIMEOUT_MS);
        self.stream
            .recv_message(deadline, |_: prepare::Committed| Ok(()))
    }

    /// Step 5: lets the guest run.
    pub(crate) fn resume(&self) {
        // If this fails, the deputy finds the stream closed and its guest lost.
        let _ = self.stream.send(0, &Resume {});
    }
}

/// Opens the call streams of all threads but `leader`, while the process still runs.
fn join_threads(
    process: &Process,
    first: &Stream,
    token: Token,
    leader: u32,
) -> Result<CallStreams> {
    let mut streams = KVec::new();
    let count = process.threads().count().min(THREADS as u32);
    if count < 2 {
        return Ok(streams);
    }
    let ids = sys::task::other_threads(&process.leader(), count)?;
    // The target does not wait for ever. The remaining streams are opened later.
    let deadline = Deadline::ms(limits::AGREED_MS / 4 * 3);
    for id in ids
        .into_iter()
        .filter(|id| *id != leader)
        .take_while(|_| !deadline.is_over())
    {
        let stream = Stream::new(dial(first.connection().peer())?, first.epoch());
        // Sequence number 0 asks for no answer.
        stream.send(0, &prepare::Join { token, id })?;
        streams.push((id, stream), GFP_KERNEL)?;
    }
    Ok(streams)
}

fn dial(to: NodeId) -> Result<Arc<Connection>> {
    cluster::dial(to, Purpose::Pages, limits::DIAL_MS)
}

/// Sends `Prepare`. Returns the target's reply, and the id of the thread that it expects first.
fn prepare(
    process: &Process,
    stream: &Stream,
    resident: u64,
) -> Result<(prepare::Ready, u32), MigrationError> {
    let (leader, offer) = (process.leader(), process.offer());
    // The balancer's offer for one member covers the whole family.
    let family = process.family();
    let is_covered = family.is_some_and(|it| it.members().any(|it| it.offer().is_some()));
    let share = if is_covered {
        0
    } else {
        process.share().unwrap_or(PROCESS)
    };
    let (namespace, id) = sys::task::id(&leader);
    let message = prepare::Prepare {
        kernel: machine::kind(),
        isa: (*cluster::isa::own()).into(),
        required: process.needs().required(cluster::isa::own()).0,
        home: cluster::id_self().ok_or(MigrationError::Disabled)?.get(),
        flags: prepare::PrepareFlag::Ordered.only_if(offer.is_none()),
        pid: u32::try_from(leader.tgid()).unwrap_or(0),
        epoch: stream.epoch(),
        resident,
        believed: offer.map_or(0, |offer| offer.believed),
        share: offer.map_or(share, |offer| offer.share),
        nice: sys::task::nice_away(&leader),
        comm: sys::task::comm(&leader),
        namespace,
        id,
    };
    stream.send(0, &message)?;
    let frame = stream.recv(Wait::Killable, Deadline::ms(limits::ANSWER_MS))?;
    match frame.kind() {
        Kind::Ready => Ok((frame.read()?, id)),
        _ => Err(MigrationError::from_peer(
            frame.read::<prepare::Refused<'_>>()?.reason,
        )),
    }
}

/// A target that waits for a process. Dropping this closes the connection, which tells the target.
pub(crate) struct Reservation {
    /// The target.
    pub(crate) target: Target,
    /// Times the migration from the first contact with the target.
    pub(crate) timer: Timer,
    since: Instant<Monotonic>,
}

impl Reservation {
    /// Reserves room for a process on `to`; see [`Target::reserve`].
    pub(crate) fn new(
        process: &Process,
        resident: u64,
        to: NodeId,
        timer: Timer,
    ) -> Result<KBox<Self>, MigrationError> {
        let target = Target::reserve(process, resident, to, &timer)?;
        Ok(KBox::new(
            Self {
                target,
                timer,
                since: Instant::now(),
            },
            GFP_KERNEL,
        )?)
    }

    /// Returns whether the target still waits, and for the present leader. May sleep.
    pub(crate) fn is_valid_for(&self, process: &Process) -> bool {
        self.is_recent()
            && self.target.leader == sys::task::id(&process.leader()).1
            && self.target.stream.connection().is_open()
    }

    /// Returns whether the reservation has not timed out. Does not sleep.
    pub(super) fn is_recent(&self) -> bool {
        self.since.elapsed().as_millis() < i64::from(limits::RESERVED_MS)
    }
}
