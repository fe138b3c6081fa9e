// SPDX-License-Identifier: GPL-2.0-only

//! The admission of a process, and the first thread of its guest.

use super::{
    thread::Follower,
    COMMIT_MS, //
};
use crate::{
    balance::{
        admission::{
            NoRoom,
            Offer, //
        },
        load::metric::PROCESS, //
    },
    cluster,
    fault_inject::{
        self,
        Point, //
    },
    guest::{
        ids::IdHolder,
        rpc::{
            HomeLines,
            HomeRpc, //
        },
        shmem::FamilyMember,
        table,
        thread::GuestThread,
        Guest,
        Origin, //
    },
    image::{
        self,
        cpu::Registers,
        task::TaskImage, //
    },
    limits,
    link::{
        stream::{
            Frame,
            Stream, //
        },
        Connection,
        Deadline,
        Wait, //
    },
    migrate::task_state::{Role, TaskState},
    process::{
        clock,
        group::{
            barrier::{Barrier, RoundKind},
            rendezvous::Rendezvous,
        },
        target::Token,
    },
    sys::{
        self,
        cpu,
        machine,
        mm::AddressSpace,
        task::PriorityBoost,
        trace, //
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
    },
};
use kernel::{
    bindings, new_mutex,
    prelude::*,
    sync::{
        atomic::{
            Atomic,
            Relaxed, //
        },
        Arc,
        Mutex,
        SetOnce, //
    },
};

const FAMILY: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY;
const FAMILY_PART: u32 = bindings::openmosix_vma_kind_OPENMOSIX_VMA_FAMILY_PART;

/// Milliseconds that a source may take to begin.
const PREPARE_MS: u32 = 10_000;

/// Milliseconds that home may take to let its own memory go before the process runs here: it runs nowhere else by then.
const RESUME_MS: u32 = 600_000;

/// The things that a new guest task starts with.
pub(crate) struct Arrival {
    stream: Stream,
    origin: Origin,
    token: Token,
    nice: i32,
    welcome: Welcome,
    arriving: Arriving,
    /// The id that it has among those of its home.
    pub(crate) id: u32,
    pub(crate) holder: Arc<IdHolder>,
}

/// The place of a guest that was let in. It is free again when dropped, unless the guest has arrived.
struct Welcome {
    offer: Offer,
    arrived: Atomic<bool>,
    coming: table::ExpectedGuest,
}

impl Welcome {
    fn new(
        prepare: &prepare::Prepare,
        home: NodeId,
        token: Token,
    ) -> Result<Self, prepare::Reason> {
        let offer = Offer {
            believed: prepare.believed,
            share: prepare.share.min(PROCESS * THREADS as u32),
            resident: prepare.resident,
            ordered: prepare.flags & prepare::Prepare::ORDERED != 0,
        };
        let coming = table::ExpectedGuest::new(home, token).map_err(|_| prepare::Reason::Memory)?;
        let memory = cluster::memory();
        let accepted = cluster::with(|balancer| {
            balancer.own.see_memory(memory);
            balancer.accept(&offer)
        });
        match accepted.unwrap_or(Err(NoRoom::Blocked)) {
            Ok(()) => Ok(Self {
                offer,
                arrived: Atomic::new(false),
                coming,
            }),
            Err(NoRoom::Blocked) => Err(prepare::Reason::Blocked),
            Err(NoRoom::Memory) => Err(prepare::Reason::Memory),
            Err(NoRoom::Limit) => Err(prepare::Reason::Limit),
            Err(NoRoom::Busy) => Err(prepare::Reason::Busy),
            Err(NoRoom::Crowded) => Err(prepare::Reason::Crowded),
        }
    }

    fn arrived(&self, guest: &Guest) {
        self.arrived.store(true, Relaxed);
        guest.settled(self.offer.share);
        cluster::with(|balancer| balancer.arrived(&self.offer));
    }
}

impl Drop for Welcome {
    fn drop(&mut self) {
        if !self.arrived.load(Relaxed) {
            cluster::with(|balancer| balancer.failed(&self.offer));
        }
    }
}

/// Makes the task of a guest, which calls [`become_guest`] first.
pub(crate) type Starter = fn(Arrival) -> Result;

static STARTER: SetOnce<Starter> = SetOnce::new();

/// Makes ready.
pub(crate) fn start(starter: Starter) -> Result {
    let arrivals = new_mutex!(KVec::new(), "migrate::ARRIVALS");
    ARRIVALS.populate(KBox::pin_init(arrivals, GFP_KERNEL)?);
    STARTER.populate(starter);
    Ok(())
}

/// The call streams of processes that have yet to arrive. The lock is a leaf, under which sockets are shut down.
static ARRIVALS: SetOnce<Pin<KBox<Mutex<KVec<ArrivalPlace>>>>> = SetOnce::new();

struct ArrivalPlace {
    holder: Arc<IdHolder>,
    id: u32,
    stream: Stream,
}

/// A process has a place among them until it has arrived, or this is dropped.
struct Arriving(Arc<IdHolder>);

impl Arriving {
    /// Adds one. If its home asks anew, it has given up the move before, of which this node may not have heard: that one must
    /// not keep the id.
    fn begin(holder: &Arc<IdHolder>, id: u32, stream: &Stream) -> Result<Self> {
        let mut list = ARRIVALS.as_ref().ok_or(ENODEV)?.lock();
        for before in list.iter() {
            if id != 0 && before.id == id && before.holder.has_same_ids(holder) {
                before.stream.close();
            }
        }
        let place = ArrivalPlace {
            holder: holder.clone(),
            id,
            stream: stream.clone(),
        };
        list.push(place, GFP_KERNEL)?;
        Ok(Self(holder.clone()))
    }

    /// From now on the process may be nowhere else.
    fn end(&self) {
        let gone = ARRIVALS.as_ref().and_then(|arrivals| {
            let mut list = arrivals.lock();
            let at = list
                .iter()
                .position(|place| Arc::ptr_eq(&place.holder, &self.0))?;
            list.remove(at).ok()
        });
        drop(gone);
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        self.end();
    }
}

/// A peer wants to send a process.
pub(in crate::migrate) fn incoming(connection: Arc<Connection>, from: NodeId) -> Result {
    let (stream, mut first) = Stream::accept(connection, Deadline::ms(PREPARE_MS))?;
    for _ in 0..clock::MAX_SAMPLES {
        if first.kind() != Kind::ClockRequest {
            break;
        }
        clock::answer(&stream, &first)?;
        first = stream.recv(Wait::Killable, Deadline::ms(PREPARE_MS))?;
    }
    let prepare: prepare::Prepare = first.read()?;
    let token = sys::crypto::random();
    let welcome = match check(&prepare, from).and_then(|()| Welcome::new(&prepare, from, token)) {
        Ok(welcome) => welcome,
        Err(reason) => {
            trace::guest(
                from.get(),
                prepare.pid,
                trace::GuestEvent::Refused,
                reason.words(),
            );
            return stream.send(
                first.seq(),
                &prepare::Refused {
                    reason: reason as u16,
                    text: &[],
                },
            );
        }
    };
    let why = if prepare.flags & prepare::Prepare::ORDERED != 0 {
        "ordered"
    } else {
        "balance"
    };
    trace::guest(from.get(), prepare.pid, trace::GuestEvent::Accepted, why);
    let holder = Arc::new(IdHolder::new(from, prepare.namespace)?, GFP_KERNEL)?;
    let arriving = Arriving::begin(&holder, prepare.id, &stream)?;
    stream.send(first.seq(), &prepare::Ready { token })?;
    let starter = STARTER.as_ref().ok_or(ENODEV)?;
    starter(Arrival {
        stream,
        origin: Origin {
            node: from,
            pid: prepare.pid,
            comm: prepare.comm,
        },
        token,
        nice: prepare.nice,
        welcome,
        arriving,
        id: prepare.id,
        holder,
    })
}

fn check(prepare: &prepare::Prepare, from: NodeId) -> Result<(), prepare::Reason> {
    fault_inject::hit(Point::ArrivePrepare).map_err(|_| prepare::Reason::Failed)?;
    if prepare.home != from.get() || prepare.flags & !prepare::Prepare::ORDERED != 0 {
        return Err(prepare::Reason::Protocol);
    }
    if prepare.kernel != machine::kind() {
        return Err(prepare::Reason::Kernel);
    }
    let xstate = u32::try_from(cpu::xstate_size()).unwrap_or(0);
    if prepare.cpu != cpu::features()
        || prepare.xfeatures != cpu::xfeatures()
        || prepare.xstate != xstate
    {
        return Err(prepare::Reason::Processor);
    }
    Ok(())
}

/// Becomes a guest: the first thing that the new task does. On success it enters user mode next.
pub(crate) fn become_guest(state: &TaskState, arrival: &Arrival) -> Result {
    let result = take_over(state, arrival);
    if let Err(error) = result {
        if error == ECANCELED {
            pr_debug!(
                "process {} of node {} does not come\n",
                arrival.origin.pid,
                arrival.origin.node
            );
            return result;
        }
        let reason = match error {
            error if error == ENOMEM => prepare::Reason::Memory,
            error if error == EPROTO => prepare::Reason::Protocol,
            _ => prepare::Reason::Image,
        };
        // The source may be gone already.
        let _ = arrival.stream.send(
            0,
            &prepare::Abort {
                reason: reason as u16,
                text: &[],
            },
        );
        pr_info!(
            "process {} of node {} did not arrive: {:?}\n",
            arrival.origin.pid,
            arrival.origin.node,
            error
        );
    }
    result
}

fn take_over(state: &TaskState, arrival: &Arrival) -> Result {
    sys::guest::join_slice();
    sys::task::set_guest_nice(&sys::task::current(), arrival.nice);
    let _hurry = PriorityBoost::begin();
    let stream = &arrival.stream;
    let line = HomeRpc::new(stream.clone())?;
    let mut parts = ArrivedParts::default();
    let mut frame = first(stream)?;
    while parts.take(frame, arrival.origin.node)? {
        frame = next(stream)?;
    }
    fault_inject::hit(Point::ArriveInstall)?;
    let task = parts.task.ok_or(EPROTO)?;
    let cpu = parts.cpu.ok_or(EPROTO)?;
    task.install_space()?;
    task.continue_wait(state.thread(), &cpu);
    if cpu.await_futex_next() {
        state.process().threads().begin_requeue(state.thread());
    }
    let guest = Guest::new(
        arrival.origin,
        arrival.token,
        arrival.holder.clone(),
        arrival.welcome.coming.threads().clone(),
        HomeLines::new(line.clone())?,
        task.realtime_ahead(),
        task.cpus(),
    )?;
    let (process, thread) = (state.process(), state.thread().clone());
    let thread = GuestThread::new(
        guest.clone(),
        process.clone(),
        thread,
        line,
        Some(cpu),
        false,
    )?;
    thread.has_ids(arrival.id, 0);
    if task.is_signalled() {
        thread.pause_first();
    }
    table::add(guest.clone())?;
    drop(state.set_role(Role::Guest(thread)));
    let start = Arc::pin_init(Rendezvous::new(), GFP_KERNEL)?;
    let open = |barrier: &mut Barrier| {
        parts.threads.iter().for_each(|_| barrier.join());
        barrier.open(RoundKind::Quiesce)
    };
    let round = start.update(open).ok_or(EBUSY)?;
    if !parts.threads.is_empty() {
        for part in parts.threads {
            let id = image::thread::id(&part)?;
            guest.threads().expect(id)?;
            let follower = Follower {
                guest: guest.clone(),
                process: process.clone(),
                id,
                part,
                start: (start.clone(), round),
            };
            sys::guest::start_thread(id, follower)?;
        }
        // A thread that fails kills the process, which ends this wait.
        start.await_members(Deadline::NEVER, || 0, || false)?;
        guest.threads().complete();
        guest.confine();
    }
    stream.send(0, &Installed { pages: parts.pages })?;

    fault_inject::hit(Point::ArriveCommit)?;
    stream.recv_message(Deadline::ms(COMMIT_MS), |_: prepare::Commit| Ok(()))?;
    arrival.arriving.end();
    stream.send(0, &prepare::Committed {})?;
    fault_inject::hit(Point::ArriveCommitted)?;
    stream.recv_message(Deadline::ms(RESUME_MS), |_: Resume| Ok(()))?;
    arrival.welcome.arrived(&guest);
    start.update(|barrier| barrier.decide(round, true));

    sys::task::intercept();
    stream
        .connection()
        .notify(Some(sys::task::current().into()));
    sys::task::raise_resume();
    Ok(())
}

/// Waits for an image to begin; `ECANCELED` if it does not: the process has ended, or stays where it is.
fn first(stream: &Stream) -> Result<Frame> {
    next(stream).map_err(|error| match error {
        error if error == ECONNRESET || error == ETIMEDOUT => ECANCELED,
        error => error,
    })
}

fn next(stream: &Stream) -> Result<Frame> {
    stream.recv_part(Deadline::ms(limits::AGREED_MS))
}

/// The parts of an image that cannot be put in place at once.
#[derive(Default)]
struct ArrivedParts {
    task: Option<TaskImage>,
    cpu: Option<Registers>,
    /// Those of the other threads.
    threads: KVec<Frame>,
    /// Its family, until the process has arrived: before that it may bring an object that others look for.
    family: Option<FamilyMember>,
    pages: u64,
}

impl ArrivedParts {
    /// Takes the next part; false after the last.
    fn take(&mut self, frame: Frame, home: NodeId) -> Result<bool> {
        match frame.kind() {
            Kind::ImageStart => {}
            Kind::Task => {
                let task = TaskImage::read(&frame)?;
                task.install_clocks()?;
                sys::guest::sandbox()?;
                sys::guest::become_guest()?;
                task.install_name();
                self.task = Some(task);
            }
            // All else goes into the address space that `Task` begins.
            _ if self.task.is_none() => return Err(EPROTO),
            Kind::Mm => {
                let family = image::vmas::install_numbers(&frame)?;
                let is_one = family != Token::default();
                self.family = is_one
                    .then(|| FamilyMember::new(home, family))
                    .transpose()?;
            }
            Kind::Vmas => image::vmas::install_mappings(&frame, |vma| match vma.kind {
                FAMILY | FAMILY_PART => self.family.as_ref().ok_or(EPROTO)?.map(vma),
                _ => sys::guest::map(home, vma, false),
            })?,
            Kind::Pages | Kind::Zeros => {
                fault_inject::hit(Point::ArriveCopy)?;
                self.pages += image::memory::install(frame, &AddressSpace::current()?)?;
            }
            Kind::Cpu => self.cpu = Some(Registers::read(&frame)?),
            Kind::Signals => image::signals::install(&frame)?,
            Kind::Thread if self.threads.len() < THREADS => self.threads.push(frame, GFP_KERNEL)?,
            Kind::ImageEnd => return Ok(false),
            _ => return Err(EPROTO),
        }
        Ok(true)
    }
}
