// SPDX-License-Identifier: GPL-2.0-only

//! Home's side of the conversation with the target of a migration.
//!
//! [`crate::migrate`] describes the steps.

use super::{
    clock::{
        self,
        Measurement, //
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
        stream::{
            Frame,
            Stream, //
        },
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
        bypass::{
            Collect,
            CollectState,
            Collected, //
        },
        id::NodeId,
        image::{
            ImageStart,
            Installed,
            THREADS, //
        },
        life::{
            Kill,
            Resume, //
        },
        pages::Done,
        prepare,
        Kind, //
    },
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

/// How far the target of a migration has got with `Prepare`.
enum Agreement {
    /// The target has accepted the process, and has this instruction set.
    Reserved(Isa),
    /// The migration is a start, whose `Prepare` goes with the image.
    Start(prepare::Prepare),
}

/// The node to which a process migrates.
pub(crate) struct Target {
    /// The node.
    pub(crate) node: NodeId,
    agreement: Agreement,
    /// The stream that carries the image, and then becomes the call stream of thread `leader`.
    pub(crate) stream: Stream,
    /// The id of the thread that becomes the first task of the guest.
    pub(crate) leader: u32,
    /// The comparison of home's clocks with the target's.
    pub(crate) clocks: Measurement,
    /// Home's clocks before `Prepare` was sent.
    asked_at: prepare::Clock,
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
        clock::retry_if_set(|| {
            let (stream, clocks) = connect(process, to, timer)?;
            let message = describe(process, &stream, resident)?;
            let asked_at = clock::now();
            stream.send(0, &message)?;
            let ready = await_ready(&stream)?;
            clocks.check(&asked_at, &ready)?;
            process.raise_commit_limit(ready.commit_limit);
            let threads = join_threads(process, &stream, message.token, message.id)?;
            Ok(Self {
                node: to,
                agreement: Agreement::Reserved(ready.isa.into()),
                stream,
                leader: message.id,
                clocks,
                asked_at,
                token: message.token,
                pages: (dial(to)?, Instant::now()),
                threads,
            })
        })
    }

    /// Prepares a start on `to`. With pooled connections and recent clocks, this sends nothing.
    pub(crate) fn for_start(
        process: &Process,
        resident: u64,
        to: NodeId,
        timer: &Timer,
    ) -> Result<Self, MigrationError> {
        let (stream, clocks) = connect(process, to, timer)?;
        let pages = (dial(to)?, Instant::now());
        let mut message = describe(process, &stream, resident)?;
        message.flags |= prepare::PrepareFlag::Start;
        Ok(Self {
            node: to,
            agreement: Agreement::Start(message),
            stream,
            leader: message.id,
            clocks,
            asked_at: clock::now(),
            token: message.token,
            pages,
            threads: KVec::new(),
        })
    }

    /// Returns whether the guest runs as soon as it has its image.
    pub(crate) fn is_start(&self) -> bool {
        matches!(self.agreement, Agreement::Start(_))
    }

    /// Precedes the image of the quiesced `process`.
    pub(crate) fn begin_image(&self, process: &Process) -> Result<(), MigrationError> {
        match &self.agreement {
            Agreement::Reserved(isa) => process.enter_isa(self.node, isa),
            Agreement::Start(message) => {
                let token = self.token;
                self.early_page_stream()
                    .send(0, &prepare::EarlyJoin { token })?;
                Ok(self.stream.send(0, message)?)
            }
        }
    }

    fn early_page_stream(&self) -> Stream {
        Stream::new(self.pages.0.clone(), self.stream.epoch())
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

    /// Has the target get the pages from another node. Returns their number, or `None` if it cannot
    /// reach that node.
    pub(crate) fn collect(&self, collect: &Collect) -> Result<Option<u64>, MigrationError> {
        self.stream.send(0, collect)?;
        let (mut pages, mut stalls) = (0, Deadline::ms(limits::IMAGE_STALLS_MS));
        while !stalls.is_over() {
            let deadline = Deadline::ms(limits::IMAGE_PART_MS);
            let frame = self.stream.recv(Wait::Killable, deadline)?;
            if frame.kind() != Kind::Collected {
                return Err(refusal(&frame));
            }
            let collected: Collected = frame.read()?;
            match collected.state.variant().ok_or(EPROTO)? {
                CollectState::Complete => return Ok(Some(collected.pages)),
                CollectState::Unreachable => return Ok(None),
                CollectState::Running if collected.pages > pages => {
                    (pages, stalls) = (collected.pages, Deadline::ms(limits::IMAGE_STALLS_MS));
                }
                CollectState::Running => {}
            }
        }
        Err(ETIMEDOUT.into())
    }

    /// Ends step 2 and takes step 3: waits until the target has installed the image of `process`,
    /// and returns the page stream.
    pub(crate) fn await_installed(&self, process: &Process) -> Result<Stream, MigrationError> {
        if self.is_start() {
            return self.await_started(process);
        }
        let frame = self
            .stream
            .recv(Wait::Killable, Deadline::ms(limits::IMAGE_PART_MS))?;
        if frame.kind() != Kind::Installed {
            return Err(refusal(&frame));
        }
        frame.read::<Installed>()?;
        let (opened, since) = &self.pages;
        let is_fresh = since.elapsed().as_millis() < i64::from(limits::JOIN_MS / 2);
        Ok(match is_fresh && opened.is_open() {
            true => self.join(opened.clone(), 0)?,
            false => self.join(dial(self.node)?, 0)?,
        })
    }

    /// Reads the replies to a start. The guest may be running, and waiting for its first call.
    fn await_started(&self, process: &Process) -> Result<Stream, MigrationError> {
        let ready = await_ready(&self.stream)?;
        self.clocks.check(&self.asked_at, &ready)?;
        process.enter_isa(self.node, &ready.isa.into())?;
        process.raise_commit_limit(ready.commit_limit);
        let pages = self.early_page_stream();
        pages.recv_message(Deadline::ms(limits::ANSWER_MS), |_: Done| Ok(()))?;
        Ok(pages)
    }

    /// Ends the guest of a start that has failed. A guest that misses this loses its stream.
    pub(crate) fn cancel_start(&self) {
        if self.is_start() {
            let _ = self.stream.send(0, &Kill {});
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
        if self.is_start() {
            return fault_inject::hit(Point::StartCommit);
        }
        fault_inject::hit(Point::DepartCommit)?;
        self.stream.send(0, &prepare::Commit {})?;
        fault_inject::hit(Point::DepartCommitted)?;
        let deadline = Deadline::ms(limits::PEER_TIMEOUT_MS);
        self.stream
            .recv_message(deadline, |_: prepare::Committed| Ok(()))
    }

    /// Step 5: lets the guest run.
    pub(crate) fn resume(&self) {
        if !self.is_start() {
            // If this fails, the deputy finds the stream closed and its guest lost.
            let _ = self.stream.send(0, &Resume {});
        }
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
    let mut reminder = Deadline::ms(limits::RESERVED_MS);
    let limit = Deadline::ms(limits::THREADS_JOIN_MS);
    for id in ids.into_iter().filter(|id| *id != leader) {
        if limit.is_over() {
            return Err(ETIMEDOUT);
        }
        if process.is_request_withdrawn() {
            break;
        }
        // Thousands of handshakes may take longer than the target waits for a frame.
        if reminder.is_over() {
            first.send(0, &ImageStart {})?;
            reminder = Deadline::ms(limits::RESERVED_MS);
        }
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

/// Opens the first stream of a migration to `to`, and compares the clocks.
fn connect(
    process: &Process,
    to: NodeId,
    timer: &Timer,
) -> Result<(Stream, Measurement), MigrationError> {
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
    Ok((stream, clocks))
}

/// Builds the `Prepare` for a process with `resident` bytes of memory.
fn describe(
    process: &Process,
    stream: &Stream,
    resident: u64,
) -> Result<prepare::Prepare, MigrationError> {
    /// The kernel memory of a guest's thread: its stack, its task and its connection.
    const THREAD_BYTES: u64 = 48 << 10;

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
    let other_threads = u64::from(process.threads().count().saturating_sub(1));
    Ok(prepare::Prepare {
        kernel: machine::kind(),
        isa: (*cluster::isa::own()).into(),
        required: process.needs().required(cluster::isa::own()).0,
        home: cluster::id_self().ok_or(MigrationError::Disabled)?.get(),
        flags: prepare::PrepareFlag::Ordered.only_if(offer.is_none_or(|it| it.ordered)),
        pid: u32::try_from(leader.tgid()).unwrap_or(0),
        epoch: stream.epoch(),
        resident: resident.saturating_add(other_threads * THREAD_BYTES),
        believed: offer.map_or(0, |offer| offer.believed),
        share: offer.map_or(share, |offer| offer.share),
        nice: sys::task::nice_away(&leader),
        comm: sys::task::comm(&leader),
        namespace,
        id,
        token: sys::crypto::random(),
    })
}

/// Waits for the reply to `Prepare`.
fn await_ready(stream: &Stream) -> Result<prepare::Ready, MigrationError> {
    let frame = stream.recv(Wait::Killable, Deadline::ms(limits::ANSWER_MS))?;
    match frame.kind() {
        Kind::Ready => Ok(frame.read()?),
        _ => Err(refusal(&frame)),
    }
}

/// Returns the reason in a `Refused` or an `Abort`.
fn refusal(frame: &Frame) -> MigrationError {
    let reason = match frame.kind() {
        Kind::Refused => frame.read::<prepare::Refused<'_>>().map(|it| it.reason),
        _ => frame.read::<prepare::Abort<'_>>().map(|it| it.reason),
    };
    reason.map_or_else(MigrationError::from, MigrationError::from_peer)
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
        /// Milliseconds that each thread may add to the time until the process has stopped.
        const THREAD_MS: i64 = 10;

        let threads = self.target.threads.len() as i64;
        self.since.elapsed().as_millis() < i64::from(limits::RESERVED_MS) + threads * THREAD_MS
    }
}
