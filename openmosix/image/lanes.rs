// SPDX-License-Identifier: GPL-2.0-only

//! The receiving end of [lanes](crate::wire::bypass).
//!
//! A worker for each lane receives and decrypts, which is most of the work. The task that owns the
//! address space installs the pages, so no worker can touch that memory after a failure.
//!
//! Locks: the monitor of a [`Lanes`] is a leaf spinlock.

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
        Purpose,
        Wait, //
    },
    sys::{
        crypto,
        monitor::Monitor,
        workqueue, //
    },
    wire::{
        bypass::{
            Collect,
            LaneEnd,
            Lend,
            Redeem,
            MAX_LANES, //
        },
        hello::LinkFeature,
        id::NodeId,
        Kind, //
    },
};
use kernel::{
    new_spinlock,
    prelude::*,
    sync::Arc, //
};

/// The bytes of memory for which one more lane pays for its handshake.
const LANE_BYTES: u64 = 32 << 20;

/// The frames on their way from the workers to the installing task.
#[derive(Default)]
struct Inbox {
    /// The workers wait while this is full.
    frames: [Option<Frame>; MAX_LANES as usize],
    /// The number of workers that have not finished.
    running: u16,
    /// The number of frames that the sender has announced.
    total: Option<u64>,
    /// The first failure of a lane, or `ECANCELED` once the frames are no longer wanted.
    error: Option<Error>,
}

/// The open lanes of a transfer. Dropping this closes them.
pub(crate) struct Lanes {
    inbox: Arc<Monitor<Inbox>>,
    streams: KVec<Stream>,
    taken: u64,
}

/// Returns the messages for the source and for the target of `bytes` of memory.
pub(crate) fn plan(bytes: u64, source: NodeId, target: NodeId) -> (Lend, Collect) {
    let ticket = crypto::random();
    let lend = Lend {
        ticket,
        target: target.get(),
    };
    let collect = Collect {
        ticket,
        source: source.get(),
        lanes: count(bytes, [source, target]),
    };
    (lend, collect)
}

/// Returns the number of lanes for `bytes` of memory between two nodes. Each needs a processor on
/// both.
fn count(bytes: u64, nodes: [NodeId; 2]) -> u16 {
    let cpus = |node| {
        cluster::with(|balancer| match balancer.view.get(node) {
            Some(member) => member.vector.processors.count(),
            None => balancer.own.processors.count(),
        })
    };
    let worthwhile = u16::try_from(bytes / LANE_BYTES).unwrap_or(MAX_LANES);
    if worthwhile <= 1 {
        return 1;
    }
    let possible = nodes.into_iter().filter_map(cpus);
    possible.fold(worthwhile, u16::min).clamp(1, MAX_LANES)
}

impl Lanes {
    /// Opens the lanes of the process that `stream` belongs to. After an error the memory can still
    /// be sent on that stream.
    pub(crate) fn open(stream: &Stream, collect: Collect) -> Result<Self> {
        fault_inject::hit(Point::OpenLanes)?;
        let inbox = Monitor::new(new_spinlock!(Inbox::default(), "Lanes::inbox"));
        let mut lanes = Self {
            inbox: Arc::pin_init(inbox, GFP_KERNEL)?,
            streams: KVec::new(),
            taken: 0,
        };
        for _ in 0..collect.lanes.clamp(1, MAX_LANES) {
            let lane = connect(stream, collect)?;
            lanes.streams.push(lane.clone(), GFP_KERNEL)?;
            lanes.inbox.lock().running += 1;
            let inbox = lanes.inbox.clone();
            workqueue::spawn_stream(move || {
                let total = receive(&lane, &inbox);
                inbox.update(|inbox| inbox.finish(total));
            })?;
        }
        Ok(lanes)
    }

    /// Returns the next frame with memory, or `None` after the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Frame>> {
        let taken = self.taken;
        let take = |inbox: &mut Inbox| match inbox.error {
            Some(error) => Some(Err(error)),
            None => match inbox.frames.iter_mut().find_map(Option::take) {
                Some(frame) => Some(Ok(Some(frame))),
                None if inbox.running > 0 => None,
                None => Some((inbox.total == Some(taken)).then_some(None).ok_or(EPROTO)),
            },
        };
        // The lanes time out by themselves.
        let frame = self.inbox.wait_for(Wait::Killable, Deadline::NEVER, take)?;
        self.taken += 1;
        frame
    }
}

impl Drop for Lanes {
    fn drop(&mut self) {
        self.inbox.update(|inbox| inbox.error = Some(ECANCELED));
        self.streams.iter().for_each(Stream::close);
    }
}

impl Inbox {
    /// Records the end of a lane.
    fn finish(&mut self, total: Result<u64>) {
        self.running -= 1;
        match total {
            Ok(total) => self.total = Some(total),
            Err(error) => self.error = self.error.or(Some(error)),
        }
    }
}

fn connect(stream: &Stream, Collect { ticket, source, .. }: Collect) -> Result<Stream> {
    let node = NodeId::new(source).filter(|it| cluster::is_up(*it));
    let connection = cluster::dial(node.ok_or(EHOSTUNREACH)?, Purpose::Pages, limits::DIAL_MS)?;
    // The administrator of the home node decides whether its processes travel unencrypted.
    if connection.can(LinkFeature::Plain) && !stream.connection().can(LinkFeature::Plain) {
        return Err(EACCES);
    }
    let lane = Stream::new(connection, stream.epoch());
    let reply = lane.request(1, &Redeem { ticket }, limits::ANSWER_MS)?;
    reply.read().map(|_| lane)
}

/// Passes the frames of one lane to `inbox`. Returns the number of frames on all lanes.
fn receive(lane: &Stream, inbox: &Monitor<Inbox>) -> Result<u64> {
    loop {
        let frame = lane.recv_part(Deadline::ms(limits::IMAGE_STALLS_MS))?;
        if !matches!(frame.kind(), Kind::Pages | Kind::Zeros) {
            return Ok(frame.read::<LaneEnd>()?.frames);
        }
        fault_inject::hit(Point::Lane)?;
        let mut frame = Some(frame);
        let put = |inbox: &mut Inbox| match inbox.error {
            Some(error) => Some(Err(error)),
            None => {
                let free = inbox.frames.iter_mut().find(|it| it.is_none())?;
                *free = frame.take();
                Some(Ok(()))
            }
        };
        inbox.wait_for(Wait::Killable, Deadline::NEVER, put)??;
    }
}
