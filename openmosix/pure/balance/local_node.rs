// SPDX-License-Identifier: GPL-2.0-only

//! This node itself.

use super::load::{
    memory::Trend,
    metric::PROCESS,
    Average,
    NodeMemory,
    Processors, //
};
use super::{
    allocation::Resources,
    cost::NodeLoad,
    fair::HeavyHomes,
    quota::GuestQuota,
    rules::{
        LoadLimits,
        Running,
        Scope, //
    },
    vector::{
        Edition,
        NodeAddress,
        NodeContact,
        Platform,
        Status,
        Vector, //
    },
};
use crate::wire::id::NodeId;

/// The number of samples in a period.
const LATEST: usize = 4;

/// Short programs run in bursts of this multiple of their average load.
const BURST: u32 = 3;

/// The state of this node, as the kernel finds it. Taken some times a second.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// Processes that run or wait for a processor now, whose home is here.
    pub local: u32,
    /// Guests that do.
    pub guests: u32,
    /// Guests that have arrived: those that were let in and are not here yet count already.
    pub present: u16,
    /// Memory.
    pub memory: NodeMemory,
}

/// This node, with all that it tells others.
#[derive(Clone, Copy, Debug)]
pub struct LocalNode {
    /// Its id.
    pub node: NodeId,
    /// Its address.
    pub address: NodeAddress,
    /// The number of its latest vector.
    pub edition: Edition,
    /// Its processors (`setspeed` changes them).
    pub processors: Processors,
    /// The administrator's switches.
    pub status: Status,
    /// All guests have to leave.
    pub expel: bool,
    /// All processes of this node have to come home.
    pub bring: bool,
    /// The limits that its administrator has set.
    pub limits: LoadLimits,
    /// The share of the guests, as it was last seen.
    pub quota: GuestQuota,
    /// Processes wait for memory, or the OOM killer is about to act.
    pub is_starved: bool,
    /// The sum of the [allocations](super::allocation).
    pub(super) allocated: Resources,
    /// With whom it can exchange processes.
    pub platform: Platform,
    /// The home nodes that use it most.
    pub(super) homes: HeavyHomes,
    /// The means to reach it on another network.
    pub contact: NodeContact,
    /// The programs that have a [slot](super::at_exec) here.
    pub(super) slots: u16,
    local: Average,
    /// The latest samples of `local`, newest first.
    latest: [u32; LATEST],
    /// The part of `local` that is not [steady](Self::steady): shells and other short programs.
    bursts: Average,
    begun: Begun,
    guests: Average,
    present: u16,
    memory: Trend,
    coming: Expected,
    /// Bytes of own processes on their way out.
    leaving: u64,
    /// Bytes of guests that were asked to leave.
    pub(super) evicted: u64,
}

/// Own processes here, in hundredths, which the average does not tell of yet.
#[derive(Clone, Copy, Debug, Default)]
struct Begun {
    /// The processes that ran in the last sample.
    seen: u32,
    /// The processors that the observed processes want, by all that is known of them.
    known: u32,
}

impl Begun {
    /// A process that began a moment ago runs, and has always wanted to. Others may run by chance, or have wanted to
    /// until lately.
    fn running(&self) -> u32 {
        self.seen.min(self.known)
    }

    fn raise(&mut self, by: u32) {
        self.seen = self.seen.saturating_add(by);
        self.known = self.known.saturating_add(by);
    }

    fn lower(&mut self, by: u32) {
        self.seen = self.seen.saturating_sub(by);
        self.known = self.known.saturating_sub(by);
    }
}

/// The way of a process that moves to or from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MoveKind {
    /// A guest comes.
    In,
    /// A process of this node comes home.
    Back,
    /// A process of this node leaves.
    Out,
}

/// A move to or from this node that has begun and is not over.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    pub(super) way: MoveKind,
    /// Hundredths of a process that it counts as.
    pub(super) share: u32,
    /// Bytes of memory.
    pub(super) resident: u64,
}

/// Processes on their way here.
#[derive(Clone, Copy, Debug, Default)]
struct Expected {
    /// The processes that will run in addition.
    running: Running,
    /// Bytes of memory.
    bytes: u64,
    /// How many of them are guests.
    guests: u16,
}

impl LocalNode {
    /// A node that nothing runs on, in a life that began in this second.
    pub fn new(node: NodeId, address: NodeAddress, life: u32, processors: Processors) -> Self {
        Self {
            node,
            address,
            edition: Edition { life, version: 0 },
            processors,
            status: Status::CONF.with(Status::UP, true),
            expel: false,
            bring: false,
            limits: LoadLimits::NONE,
            quota: GuestQuota::NONE,
            is_starved: false,
            allocated: Resources::default(),
            platform: Platform::default(),
            homes: HeavyHomes::NONE,
            contact: NodeContact::NONE,
            slots: 0,
            local: Average::LOAD,
            latest: [0; LATEST],
            bursts: Average::LOAD,
            begun: Begun::default(),
            guests: Average::LOAD,
            present: 0,
            memory: Trend::new(),
            coming: Expected::default(),
            leaving: 0,
            evicted: 0,
        }
    }

    /// Takes a sample.
    pub fn sample(&mut self, now_ms: u64, sample: &Sample) {
        let hundredths = |processes: u32| processes.saturating_mul(PROCESS);
        self.local.add(now_ms, hundredths(sample.local));
        self.begun.seen = hundredths(sample.local);
        // Processes that have ended would otherwise drive their successors off an idle node.
        let [a, b, c, _] = self.latest;
        self.latest = [self.begun.seen, a, b, c];
        let most = self.latest.into_iter().max().unwrap_or(0);
        self.local.lower(self.local.get().saturating_sub(most));
        let bursts = self.begun.seen.saturating_sub(self.steady());
        self.bursts.add(now_ms, bursts);
        self.guests.add(now_ms, hundredths(sample.guests));
        self.present = sample.present;
        self.memory.add(now_ms, sample.memory);
        // A process that has arrived has the memory that it uses.
        self.memory.foresee_at_most(self.coming.bytes);
    }

    /// Takes what own processes here are known to want, in hundredths of a process.
    pub(super) fn know(&mut self, wanted: u32) {
        self.begun.known = wanted;
    }

    /// Looks at the memory again, between two samples.
    pub fn see_memory(&mut self, memory: NodeMemory) {
        self.memory.raise(memory);
    }

    /// A move to or from this node begins: it counts from now on, not only when it is seen.
    pub(super) fn begin(&mut self, moving: &Move) {
        let Move {
            way,
            share,
            resident,
        } = *moving;
        match way {
            MoveKind::Out => {
                self.local.lower(share);
                self.begun.lower(share);
                self.leaving = self.leaving.saturating_add(resident);
            }
            MoveKind::Back | MoveKind::In => {
                let guest = way == MoveKind::In;
                let running = self.coming.running.part(guest);
                *running = running.saturating_add(share);
                self.coming.bytes = self.coming.bytes.saturating_add(resident);
                self.coming.guests = self.coming.guests.saturating_add(guest.into());
                self.memory.foresee(resident);
            }
        }
    }

    /// A move that has begun is done. A process that has arrived counts at once, although the average takes its time.
    pub(super) fn finish(&mut self, moving: &Move) {
        self.forget(moving);
        match moving.way {
            MoveKind::Out => {}
            MoveKind::Back => self.local.raise(moving.share),
            MoveKind::In => {
                self.guests.raise(moving.share);
                self.present = self.present.saturating_add(1);
            }
        }
    }

    /// A move that has begun does not take place.
    pub(super) fn cancel(&mut self, moving: &Move) {
        self.forget(moving);
        match moving.way {
            MoveKind::Out => {
                self.local.raise(moving.share);
                self.begun.raise(moving.share);
            }
            MoveKind::Back | MoveKind::In => self.memory.unforesee(moving.resident),
        }
    }

    /// Takes a move out of the sums of those in flight.
    fn forget(&mut self, moving: &Move) {
        let Move {
            way,
            share,
            resident,
        } = *moving;
        if way == MoveKind::Out {
            self.leaving = self.leaving.saturating_sub(resident);
            return;
        }
        let guest = way == MoveKind::In;
        let running = self.coming.running.part(guest);
        *running = running.saturating_sub(share);
        self.coming.bytes = self.coming.bytes.saturating_sub(resident);
        self.coming.guests = self.coming.guests.saturating_sub(guest.into());
    }

    /// A guest of `share` hundredths of a process has left.
    pub(super) fn guest_left(&mut self, share: u32) {
        self.guests.lower(share);
        self.present = self.present.saturating_sub(1);
    }

    /// Guests that are here or on their way.
    pub fn present(&self) -> u16 {
        self.present.saturating_add(self.coming.guests)
    }

    /// Returns whether this node's own processes have recently used most of its processors.
    pub(super) fn has_been_busy(&self) -> bool {
        self.local.get() >= u32::from(self.processors.count()) * PROCESS * 3 / 4
    }

    /// Returns whether a process has to wait for a processor at least half of the time.
    pub(super) fn is_crowded(&self) -> bool {
        !self.place().has_idle(0)
    }

    /// Returns the load of the processes that have a slot, or that the periodic scan has observed.
    fn steady(&self) -> u32 {
        self.begun.running().max(u32::from(self.slots) * PROCESS)
    }

    /// Returns whether the steady load leaves too few processors for the bursts of short programs.
    pub(super) fn lacks_headroom(&self) -> bool {
        let bursts = self.bursts.get().saturating_mul(BURST);
        let running = bursts.saturating_add(self.steady());
        !NodeLoad {
            running,
            ..self.place()
        }
        .has_idle(0)
    }

    /// Returns the processes that run.
    pub fn running(&self) -> Running {
        Running {
            local: self.local.get().max(self.steady()),
            guests: self.guests.get(),
        }
    }

    /// Returns the processes that will run when those on their way here have arrived.
    pub(super) fn expected(&self) -> Running {
        let (now, coming) = (self.running(), self.coming.running);
        Running {
            local: now.local.saturating_add(coming.local),
            guests: now.guests.saturating_add(coming.guests),
        }
    }

    /// Memory, as it was last seen, without what those on their way here will need.
    pub fn memory(&self) -> NodeMemory {
        let memory = self.memory.memory();
        NodeMemory {
            free: memory.free.saturating_sub(self.coming.bytes),
            ..memory
        }
    }

    /// Returns the quota without what the processes on their way here will need.
    pub(super) fn quota(&self) -> GuestQuota {
        let memory = self.quota.memory.map(|it| NodeMemory {
            free: it.free.saturating_sub(self.coming.bytes),
            ..it
        });
        GuestQuota {
            memory,
            ..self.quota
        }
    }

    /// Returns the bytes of guests that have to leave, beside those that do already.
    pub(super) fn guest_shortage(&self) -> u64 {
        let of_quota = self.quota.shortage().saturating_sub(self.evicted);
        self.shortage().max(of_quota)
    }

    /// Bytes of own processes that have to leave, beside those that do already.
    pub fn shortage(&self) -> u64 {
        let leaving = self.leaving.saturating_add(self.evicted);
        self.memory.shortage().saturating_sub(leaving)
    }

    /// This node, as a place to run.
    pub fn place(&self) -> NodeLoad {
        NodeLoad {
            processors: self.processors,
            running: self.expected().of(Scope::All),
            memory: self.memory(),
        }
    }

    /// Returns the vector that this node tells of itself.
    pub fn vector(&self) -> Vector {
        Vector {
            node: self.node,
            address: self.address,
            edition: self.edition,
            status: self.status.with(Status::EXPEL, self.expel),
            processors: self.processors,
            running: self.place().running,
            running_guests: self.expected().guests,
            guests: self.present(),
            memory: self.memory(),
            limits: self.limits,
            quota: self.quota(),
            platform: self.platform,
            homes: self.homes,
            contact: self.contact,
        }
    }
}
