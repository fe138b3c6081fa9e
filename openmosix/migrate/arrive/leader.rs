// SPDX-License-Identifier: GPL-2.0-only

//! The admission of a process, and the first thread of its guest.

use super::{
    collect,
    thread::Follower,
    COMMIT_MS, //
};
use crate::{
    balance::{
        admission::{
            NoRoom,
            Offer, //
        },
        isa::{
            features::FeatureSet,
            Isa, //
        },
        load::metric::PROCESS, //
    },
    barrier::{
        Barrier,
        Round,
        RoundKind, //
    },
    cluster,
    fault_inject::{
        self,
        Point, //
    },
    guest::{
        ids::IdHolder,
        rpc::{
            HomeRpc,
            RpcChannels, //
        },
        shares,
        shmem::FamilyMember,
        table,
        thread::GuestThread,
        Guest,
        HomeTraits,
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
    process::{
        clock,
        group::rendezvous::Rendezvous,
        job,
        target::Token,
        Process, //
    },
    room,
    sys::{
        self,
        boost::PriorityBoost,
        guest::FirstStep,
        machine,
        mm::AddressSpace,
        trace, //
    },
    task_state::{
        join,
        Role,
        TaskState, //
    },
    wire::{
        id::NodeId,
        image::{
            Installed,
            Mm,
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

/// Milliseconds that the source may take to send `Prepare`.
const PREPARE_MS: u32 = 10_000;

/// Milliseconds that home may take to free its copy of the memory and send `Resume`. The timeout is
/// long because the process no longer exists anywhere else.
const RESUME_MS: u32 = 600_000;

/// The arguments of the first task of a new guest.
struct Arrival {
    stream: Stream,
    origin: Origin,
    token: Token,
    nice: i32,
    filtered: FeatureSet,
    reservation: ReservedSlot,
    arriving: Arriving,
    /// The task's id in its pid namespace at home.
    id: u32,
    holder: Arc<IdHolder>,
    /// The reply that a start sends after its image.
    start: Option<prepare::Ready>,
}

/// The capacity reserved for an admitted guest. Released on drop, unless the guest has arrived.
struct ReservedSlot {
    offer: Offer,
    arrived: Atomic<bool>,
    expected: table::ExpectedGuest,
}

impl ReservedSlot {
    fn new(prepare: &prepare::Prepare, home: NodeId) -> Result<Self, prepare::Reason> {
        let offer = Offer {
            believed: prepare.believed,
            share: prepare.share.min(PROCESS * THREADS as u32),
            resident: prepare.resident,
            ordered: prepare.flags.contains(prepare::PrepareFlag::Ordered),
        };
        let expected =
            table::ExpectedGuest::new(home, prepare.token).map_err(|_| prepare::Reason::Memory)?;
        let (memory, limited) = (cluster::memory(), room::guest_memory());
        let accepted = cluster::with(|balancer| {
            balancer.own.quota.memory = limited;
            balancer.own.see_memory(memory);
            balancer.accept(&offer)
        });
        match accepted.unwrap_or(Err(NoRoom::Blocked)) {
            Ok(()) => Ok(Self {
                offer,
                arrived: Atomic::new(false),
                expected,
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
        guest.set_arrived(self.offer.share);
        cluster::with(|balancer| balancer.arrived(&self.offer));
    }
}

impl Drop for ReservedSlot {
    fn drop(&mut self) {
        if !self.arrived.load(Relaxed) {
            cluster::with(|balancer| balancer.failed(&self.offer));
        }
    }
}

impl FirstStep for Arrival {
    fn take(&self) -> Result {
        let task = sys::task::current();
        let process = Process::new(task.clone())?;
        let state = join(&task, &process, Role::Arriving)?;
        become_guest(&state, self)
    }
}

/// Initializes this module.
pub(crate) fn start() -> Result {
    let arrivals = new_mutex!(KVec::new(), "migrate::ARRIVALS");
    ARRIVALS.populate(KBox::pin_init(arrivals, GFP_KERNEL)?);
    Ok(())
}

/// The call streams of arriving processes. The lock is a leaf; its holder may shut down sockets.
static ARRIVALS: SetOnce<Pin<KBox<Mutex<KVec<ArrivalEntry>>>>> = SetOnce::new();

struct ArrivalEntry {
    holder: Arc<IdHolder>,
    id: u32,
    stream: Stream,
}

/// An entry in [`ARRIVALS`], removed on commit or on drop.
struct Arriving(Arc<IdHolder>);

impl Arriving {
    /// Adds an entry. A second request for the same id means that home has abandoned the first,
    /// possibly unnoticed by this node. The first is aborted, so that it releases the id.
    fn begin(holder: &Arc<IdHolder>, id: u32, stream: &Stream) -> Result<Self> {
        let mut list = ARRIVALS.as_ref().ok_or(ENODEV)?.lock();
        for before in list.iter() {
            if id != 0 && before.id == id && before.holder.has_same_ids(holder) {
                before.stream.close();
            }
        }
        let entry = ArrivalEntry {
            holder: holder.clone(),
            id,
            stream: stream.clone(),
        };
        list.push(entry, GFP_KERNEL)?;
        Ok(Self(holder.clone()))
    }

    /// Removes the entry. From now on this node may hold the only copy of the process.
    fn end(&self) {
        let gone = ARRIVALS.as_ref().and_then(|arrivals| {
            let mut list = arrivals.lock();
            let at = list
                .iter()
                .position(|entry| Arc::ptr_eq(&entry.holder, &self.0))?;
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

/// Handles a peer's request to migrate a process to this node.
pub(in crate::migrate) fn incoming(connection: Arc<Connection>, from: NodeId) -> Result {
    let (stream, mut first) = Stream::accept(connection, Deadline::ms(PREPARE_MS))?;
    if first.kind() == Kind::Allocate {
        return job::serve_allocation(&stream, &first);
    }
    for _ in 0..clock::MAX_SAMPLES {
        if first.kind() != Kind::ClockRequest {
            break;
        }
        clock::answer(&stream, &first)?;
        first = stream.recv(Wait::Killable, Deadline::ms(PREPARE_MS))?;
    }
    let prepare: prepare::Prepare = first.read()?;
    let is_start = prepare.flags.contains(prepare::PrepareFlag::Start);
    let admitted = check(&prepare, from).and_then(|()| ReservedSlot::new(&prepare, from));
    let reservation = match admitted {
        Ok(reservation) => reservation,
        Err(reason) => {
            let event = trace::GuestEvent::Refused;
            trace::guest(from.get(), prepare.pid, event, reason.words());
            let (reason, text) = (reason.into(), &[][..]);
            stream.send(first.seq(), &prepare::Refused { reason, text })?;
            if is_start {
                discard_image(&stream);
            }
            return Ok(());
        }
    };
    let why = if prepare.flags.contains(prepare::PrepareFlag::Ordered) {
        "ordered"
    } else {
        "balance"
    };
    trace::guest(from.get(), prepare.pid, trace::GuestEvent::Accepted, why);
    let holder = Arc::new(IdHolder::new(from, prepare.namespace)?, GFP_KERNEL)?;
    let arriving = Arriving::begin(&holder, prepare.id, &stream)?;
    let ready = prepare::Ready {
        token: prepare.token,
        isa: (*cluster::isa::own()).into(),
        clock: clock::now(),
        delay_ns: 0,
        commit_limit: sys::room::commit_limit(),
    };
    if !is_start {
        stream.send(first.seq(), &ready)?;
    }
    let arrival = Arrival {
        stream: stream.clone(),
        origin: Origin {
            node: from,
            pid: prepare.pid,
            comm: prepare.comm,
        },
        token: prepare.token,
        nice: shares::nice(from, prepare.nice),
        filtered: cluster::isa::filtered_for(&prepare.isa.into()),
        reservation,
        arriving,
        id: prepare.id,
        holder: holder.clone(),
        start: is_start.then_some(ready),
    };
    let started = holder.ids().start_guest(prepare.id, arrival);
    started.map(drop).inspect_err(|error| {
        abort(&stream, *error);
        discard_image(&stream);
    })
}

/// Tells the source that the arrival has failed with `error`.
fn abort(stream: &Stream, error: Error) {
    let reason = match error {
        error if error == ENOMEM => prepare::Reason::Memory,
        error if error == EPROTO => prepare::Reason::Protocol,
        // The cgroup of the guests has reached `pids.max`.
        error if error == EAGAIN => prepare::Reason::Limit,
        _ => prepare::Reason::Image,
    };
    let (reason, text) = (reason.into(), &[][..]);
    // The source may be gone already.
    let _ = stream.send(0, &prepare::Abort { reason, text });
}

fn check(prepare: &prepare::Prepare, from: NodeId) -> Result<(), prepare::Reason> {
    fault_inject::hit(Point::ArrivePrepare).map_err(|_| prepare::Reason::Failed)?;
    if prepare.home != from.get() || !prepare.flags.are_known() {
        return Err(prepare::Reason::Protocol);
    }
    if prepare.kernel != machine::kind() {
        return Err(prepare::Reason::Kernel);
    }
    let required = FeatureSet(prepare.required);
    Ok(Isa::from(prepare.isa).check(required, cluster::isa::own())?)
}

/// Turns the current task, which is new, into a guest. On success it enters user mode next.
fn become_guest(state: &TaskState, arrival: &Arrival) -> Result {
    let result = receive_image(state, arrival);
    if let Err(error) = result {
        if error == ECANCELED {
            pr_debug!(
                "migration of process {} from node {} was cancelled\n",
                arrival.origin.pid,
                arrival.origin.node
            );
            return result;
        }
        abort(&arrival.stream, error);
        pr_info!(
            "failed to receive process {} from node {}: {:?}\n",
            arrival.origin.pid,
            arrival.origin.node,
            error
        );
    }
    result
}

fn receive_image(state: &TaskState, arrival: &Arrival) -> Result {
    sys::task::set_guest_nice(&sys::task::current(), arrival.nice);
    let _boost = PriorityBoost::begin();
    let stream = &arrival.stream;
    let rpc = HomeRpc::new(stream.clone())?;
    let parts = ArrivedParts::receive(stream)?;
    // The creation of the address space would undo this, and the other threads inherit it.
    if !arrival.filtered.is_empty() {
        cluster::isa::trap_guest()?;
    }
    fault_inject::hit(Point::ArriveInstall)?;
    if arrival.start.is_some() && (parts.family.is_some() || !parts.threads.is_empty()) {
        return Err(EPROTO);
    }
    let task = parts.task.ok_or(EPROTO)?;
    sys::huge::allow(parts.huge);
    let cpu = parts.cpu.ok_or(EPROTO)?;
    let traits = HomeTraits {
        cpus: task.cpus(),
        has_seccomp: task.has_seccomp(),
        extra_pages: task.install_space()?,
        filtered: arrival.filtered,
    };
    task.continue_wait(state.thread(), &cpu);
    if cpu.await_futex_next() {
        state.process().threads().begin_requeue(state.thread());
    }
    let guest = Guest::new(
        arrival.origin,
        arrival.token,
        arrival.holder.clone(),
        arrival.reservation.expected.threads().clone(),
        RpcChannels::new(rpc.clone())?,
        traits,
    )?;
    let (process, thread) = (state.process(), state.thread().clone());
    let thread = GuestThread::new(
        guest.clone(),
        process.clone(),
        thread,
        rpc,
        Some(cpu),
        false,
    )?;
    thread.set_ids(arrival.id, 0);
    if task.is_signalled() {
        thread.request_pause();
    }
    table::add(guest.clone())?;
    guest.stop_clocks_if_asleep();
    drop(state.set_role(Role::Guest(thread.clone())));
    let (start, round) = start_threads(&guest, process, parts.threads)?;
    match &arrival.start {
        Some(ready) => {
            arrival.arriving.end();
            let delay_ns = machine::now_ns() - ready.clock.monotonic;
            stream.send(0, &prepare::Ready { delay_ns, ..*ready })?;
        }
        None => await_commit(arrival, parts.pages)?,
    }
    arrival.reservation.arrived(&guest);
    start.update(|barrier| barrier.decide(round, true));

    sys::huge::collapse(&AddressSpace::current()?);
    sys::task::intercept();
    thread.watch();
    sys::task::raise_resume();
    Ok(())
}

/// Creates the other threads from their frames. They wait until the returned round passes.
fn start_threads(
    guest: &Arc<Guest>,
    process: &Arc<Process>,
    threads: KVec<Frame>,
) -> Result<(Arc<Rendezvous>, Round)> {
    let start = Arc::pin_init(Rendezvous::new(), GFP_KERNEL)?;
    let open = |barrier: &mut Barrier| {
        threads.iter().for_each(|_| barrier.join());
        barrier.open(RoundKind::Quiesce)
    };
    let round = start.update(open).ok_or(EBUSY)?;
    if threads.is_empty() {
        return Ok((start, round));
    }
    for part in threads {
        let id = image::thread::id(&part)?;
        guest.threads().announce(id)?;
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
    Ok((start, round))
}

/// Reports that an image of so many `pages` is installed, and waits until the guest may run.
fn await_commit(arrival: &Arrival, pages: u64) -> Result {
    let stream = &arrival.stream;
    stream.send(0, &Installed { pages })?;
    fault_inject::hit(Point::ArriveCommit)?;
    stream.recv_message(Deadline::ms(COMMIT_MS), |_: prepare::Commit| Ok(()))?;
    arrival.arriving.end();
    stream.send(0, &prepare::Committed {})?;
    fault_inject::hit(Point::ArriveCommitted)?;
    stream.recv_message(Deadline::ms(RESUME_MS), |_: Resume| Ok(()))
}

/// Waits for the first frame with content. Returns `ECANCELED` if none arrives, because the process
/// has exited or is not migrating after all.
fn first(stream: &Stream) -> Result<Frame> {
    let limit = Deadline::ms(limits::THREADS_JOIN_MS + limits::AGREED_MS);
    while !limit.is_over() {
        match next(stream) {
            // Home repeats this frame while it connects the threads.
            Ok(frame) if frame.kind() == Kind::ImageStart => {}
            Err(error) if error == ECONNRESET || error == ETIMEDOUT => return Err(ECANCELED),
            received => return received,
        }
    }
    Err(ECANCELED)
}

fn next(stream: &Stream) -> Result<Frame> {
    stream.recv_part(Deadline::ms(limits::AGREED_MS))
}

/// Discards the rest of an image. The source reads `Abort` only after it has sent the whole image,
/// and would take an earlier end of the connection for a lost link.
fn discard_image(stream: &Stream) {
    let is_last = |frame: &Frame| matches!(frame.kind(), Kind::ImageEnd | Kind::Collect);
    while next(stream).is_ok_and(|frame| !is_last(&frame)) {}
}

/// The parts of an image that cannot be installed immediately.
#[derive(Default)]
struct ArrivedParts {
    task: Option<TaskImage>,
    cpu: Option<Registers>,
    /// The `Thread` frames of the other threads.
    threads: KVec<Frame>,
    /// Held until the process has arrived, because other members may still look up its objects.
    family: Option<FamilyMember>,
    pages: u64,
    /// Where the process may use huge pages.
    huge: u32,
}

impl ArrivedParts {
    /// Receives a whole image.
    fn receive(stream: &Stream) -> Result<Self> {
        let (mut parts, mut frame) = (Self::default(), first(stream)?);
        loop {
            // Home sends nothing more until it has the answer to this frame.
            let is_awaited = frame.kind() == Kind::Collect;
            match parts.take(stream, frame) {
                Ok(true) => frame = next(stream)?,
                Ok(false) => return Ok(parts),
                // A guest that already holds pages must free them at once instead.
                Err(error) if error == ENOMEM && parts.pages == 0 && !is_awaited => {
                    discard_image(stream);
                    return Err(error);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Processes the next frame. Returns `false` after the last one.
    fn take(&mut self, stream: &Stream, frame: Frame) -> Result<bool> {
        let home = stream.connection().peer();
        match frame.kind() {
            Kind::Task => {
                let task = TaskImage::read(&frame)?;
                task.install_clocks()?;
                sys::guest::sandbox()?;
                sys::guest::become_guest()?;
                task.install_name();
                self.task = Some(task);
            }
            // All other frames need the address space that `Task` creates.
            _ if self.task.is_none() => return Err(EPROTO),
            Kind::Mm => {
                let Mm { family, huge, .. } = image::vmas::install_numbers(&frame)?;
                self.huge = huge;
                let has_family = family != Token::default();
                self.family = has_family
                    .then(|| FamilyMember::new(home, family))
                    .transpose()?;
            }
            Kind::Vmas => image::vmas::install_mappings(&frame, |vma| match vma.kind {
                FAMILY | FAMILY_PART => self.family.as_ref().ok_or(EPROTO)?.map(vma),
                _ => sys::guest::map(home, vma, false),
            })?,
            Kind::Guards => image::guards::install(&frame)?,
            Kind::Pages | Kind::Zeros => drop(self.install_pages(frame)?),
            Kind::Collect => collect::run(stream, frame.read()?, |it| self.install_pages(it))?,
            Kind::Cpu => self.cpu = Some(Registers::read(&frame)?),
            Kind::Signals => image::signals::install(&frame)?,
            Kind::Thread if self.threads.len() < THREADS => self.threads.push(frame, GFP_KERNEL)?,
            Kind::ImageEnd => return Ok(false),
            _ => return Err(EPROTO),
        }
        Ok(true)
    }

    /// Installs a frame with pages. Returns the number of nonzero ones.
    fn install_pages(&mut self, frame: Frame) -> Result<u64> {
        fault_inject::hit(Point::ArriveCopy)?;
        // Other programs may have taken the room since the admission.
        if room::for_guest() == 0 {
            return Err(ENOMEM);
        }
        let pages = image::memory::install(frame, &AddressSpace::current()?)?;
        self.pages += pages;
        Ok(pages)
    }
}
