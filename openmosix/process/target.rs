// SPDX-License-Identifier: GPL-2.0-only

//! The node that a process moves to, as the source of the move talks to it.
//!
//! The steps are those of [`crate::migrate`].

use super::{
    clock::{
        self,
        Ahead, //
    },
    party::Party,
    record::Timer,
    Process, //
};
use crate::{
    balance::load::metric::PROCESS,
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
        cpu,
        machine, //
    },
    wire::{
        id::NodeId,
        image::{
            Installed,
            THREADS, //
        },
        life::Resume,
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

/// The secret with which a peer opens the page stream of a guest.
pub(crate) type Token = [u8; 16];

/// Why a move failed, in words for `/proc/PID/migration`.
pub(crate) type Failure = &'static str;

/// The other end of a move.
pub(crate) struct Target {
    /// The node.
    pub(crate) node: NodeId,
    /// The call stream to be.
    pub(crate) stream: Stream,
    /// The number of the move.
    epoch: u32,
    /// How far the clocks of this node are ahead of its clocks.
    pub(crate) ahead: Ahead,
    /// [`sys::task::realtime_offset_ns`] when its clocks were asked.
    pub(crate) realtime_offset_ns: i64,
    /// The secret by which the guest is found there.
    pub(crate) token: Token,
    /// A connection for the page stream, and when it was opened: while the process stands still, that would take time.
    pages: (Arc<Connection>, Instant<Monotonic>),
    /// The call streams of the other threads by their ids, for the same reason.
    threads: KVec<(u32, Stream)>,
}

impl Target {
    /// Step 1: asks `to` for leave to send a process with `resident` bytes of memory.
    pub(crate) fn ask(
        process: &Process,
        resident: u64,
        to: NodeId,
        timer: &Timer,
    ) -> Result<Self, Failure> {
        if !cluster::is_up(to) {
            return Err("node is not up");
        }
        fault_inject::hit(Point::DepartPrepare).map_err(words)?;
        let epoch = timer.record().epoch;
        let connection = Connection::dial(to, Purpose::Process, limits::DIAL_MS).map_err(words)?;
        let stream = Stream::new(connection, epoch);
        let clock::Compared {
            ahead,
            realtime_offset_ns,
            ..
        } = clock::of(&stream).map_err(words)?;
        let token = prepare(process, &stream, resident, epoch)?;
        let threads = join_threads(process, to, epoch, token)?;
        let pages = (dial_pages(to)?, Instant::now());
        Ok(Self {
            node: to,
            stream,
            epoch,
            ahead,
            realtime_offset_ns,
            token,
            pages,
            threads,
        })
    }

    /// Tells the other threads of the process, of which there are so many, where they go.
    pub(crate) fn party(&self, others: u32) -> Result<Arc<Party>, Failure> {
        if others > THREADS as u32 {
            return Err("too many threads");
        }
        let mut streams = KVec::new();
        for (id, stream) in &self.threads {
            let pushed = streams.push((*id, stream.clone()), GFP_KERNEL);
            pushed.map_err(|error| words(error.into()))?;
        }
        Party::new(self.node, self.token, self.epoch, others, streams).map_err(words)
    }

    /// Step 3: joins the guest and its page stream.
    pub(crate) fn join(&self) -> Result<Stream, Failure> {
        let (opened, since) = &self.pages;
        let waits = since.elapsed().as_millis() < i64::from(limits::JOIN_MS / 2);
        let connection = if waits && opened.is_open() {
            opened.clone()
        } else {
            dial_pages(self.node)?
        };
        let pages = Stream::new(connection, self.epoch);
        let token = self.token;
        pages
            .say(0, &prepare::Join { token, id: 0 })
            .map_err(words)?;
        pages
            .hear_message(Deadline::ms(limits::ANSWER_MS), |_: Done| Ok(()))
            .map_err(words)?;
        Ok(pages)
    }

    /// Step 4: gives the process away.
    pub(crate) fn commit(&self) -> Result<(), Failure> {
        fault_inject::hit(Point::DepartCommit).map_err(words)?;
        self.stream.say(0, &prepare::Commit {}).map_err(words)?;
        fault_inject::hit(Point::DepartCommitted).map_err(words)?;
        self.stream
            .hear_message(
                Deadline::ms(limits::PATIENCE_MS),
                |_: prepare::Committed| Ok(()),
            )
            .map_err(words)
    }

    /// Step 5: lets the process run there.
    pub(crate) fn resume(&self) {
        // If this does not arrive, the deputy notices at once that its guest is lost.
        let _ = self.stream.say(0, &Resume {});
    }
}

/// The end of step 2: waits until an image is in place there.
pub(crate) fn await_installed(stream: &Stream) -> Result<(), Failure> {
    let frame = stream
        .hear(Wait::Killable, Deadline::ms(limits::IMAGE_PART_MS))
        .map_err(words)?;
    match frame.kind() {
        Kind::Installed => frame.read::<Installed>().map(|_| ()).map_err(words),
        _ => Err(reason(
            frame.read::<prepare::Abort<'_>>().map_err(words)?.reason,
        )),
    }
}

/// Opens the call streams of the threads beside the first one, one at a time, while the process
/// still runs.
fn join_threads(
    process: &Process,
    to: NodeId,
    epoch: u32,
    token: Token,
) -> Result<KVec<(u32, Stream)>, Failure> {
    let mut joined = KVec::new();
    if process.threads() < 2 {
        return Ok(joined);
    }
    let room = process.threads().min(THREADS as u32);
    let ids = sys::task::other_threads(&process.task(), room).map_err(words)?;
    // The target does not wait for ever. The remaining threads connect by themselves.
    let deadline = Deadline::ms(limits::AGREED_MS / 4 * 3);
    for id in ids.into_iter().take_while(|_| !deadline.is_over()) {
        let stream = Stream::new(dial_pages(to)?, epoch);
        stream.say(0, &prepare::Join { token, id }).map_err(words)?;
        let pushed = joined.push((id, stream), GFP_KERNEL);
        pushed.map_err(|error| words(error.into()))?;
    }
    Ok(joined)
}

fn dial_pages(to: NodeId) -> Result<Arc<Connection>, Failure> {
    Connection::dial(to, Purpose::Pages, limits::DIAL_MS).map_err(words)
}

fn prepare(
    process: &Process,
    stream: &Stream,
    resident: u64,
    epoch: u32,
) -> Result<Token, Failure> {
    let offer = process.offer();
    // One of a family that the balancer sends is counted with the first.
    let counted = process.family().and_then(|family| family.offer());
    let share = match counted {
        Some(_) => 0,
        None => process.share().unwrap_or(PROCESS),
    };
    let (namespace, id) = sys::task::id(&process.task());
    let message = prepare::Prepare {
        kernel: machine::kind(),
        cpu: cpu::features(),
        xfeatures: cpu::xfeatures(),
        xstate: u32::try_from(cpu::xstate_size()).map_err(|_| "processor state too large")?,
        home: cluster::id_self().ok_or("openMosix is off")?.get(),
        flags: offer.map_or(prepare::Prepare::ORDERED, |_| 0),
        pid: u32::try_from(process.task().pid()).map_err(|_| "no pid")?,
        epoch,
        resident,
        believed: offer.map_or(0, |offer| offer.believed),
        share: offer.map_or(share, |offer| offer.share),
        nice: sys::task::nice_away(&process.task()),
        comm: sys::task::comm(&process.task()),
        namespace,
        id,
    };
    stream.say(0, &message).map_err(words)?;
    let frame = stream
        .hear(Wait::Killable, Deadline::ms(limits::ANSWER_MS))
        .map_err(words)?;
    match frame.kind() {
        Kind::Ready => Ok(frame.read::<prepare::Ready>().map_err(words)?.token),
        _ => Err(reason(
            frame.read::<prepare::Refused<'_>>().map_err(words)?.reason,
        )),
    }
}

/// Returns the words for the number of a reason that a peer has sent.
pub(crate) fn reason(number: u16) -> Failure {
    prepare::Reason::from_number(number).map_or("refused", prepare::Reason::words)
}

/// Returns the words for an error.
pub(crate) fn words(error: Error) -> Failure {
    match error {
        error if error == ENOMEM => "not enough memory",
        error if error == ETIMEDOUT => "no answer in time",
        error if error == EPROTO => "protocol error",
        error if error == EINTR => "killed",
        error if error == EIO => "injected fault",
        error if error == EFAULT || error == EHWPOISON => "memory cannot be read",
        error if error == EBUSY => "pinned",
        error if error == EHOSTUNREACH => "node cannot be reached",
        _ => "link lost",
    }
}

/// A target that has agreed to take a process, and waits for it.
pub(crate) struct Reservation {
    /// The target.
    pub(crate) target: Target,
    /// Times the move since the target was asked.
    pub(crate) timer: Timer,
    since: Instant<Monotonic>,
}

impl Reservation {
    /// Returns the reservation at a target that has agreed just now.
    pub(crate) fn new(target: Target, timer: Timer) -> Result<KBox<Self>> {
        let reservation = Self {
            target,
            timer,
            since: Instant::now(),
        };
        Ok(KBox::new(reservation, GFP_KERNEL)?)
    }

    /// Whether the target still waits for the process, as far as is known. May sleep.
    pub(crate) fn holds(&self) -> bool {
        self.is_recent() && self.target.stream.connection().is_open()
    }

    /// Returns whether the reservation has not timed out. Does not sleep.
    pub(super) fn is_recent(&self) -> bool {
        self.since.elapsed().as_millis() < i64::from(limits::RESERVED_MS)
    }
}
