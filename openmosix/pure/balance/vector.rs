// SPDX-License-Identifier: GPL-2.0-only

//! The knowledge that one node has of another: who it is, how it stands with it, and what it said about itself.

use super::fair::HeavyHomes;
use super::isa::{
    features::FeatureSet,
    Isa,
    IsaConflict, //
};
use super::load::{
    NodeMemory,
    Processors, //
};
use super::quota::GuestQuota;
use super::rules::{
    LoadLimits,
    Scope, //
};
use crate::wire::{
    gossip,
    id::NodeId,
    prepare::Reason,
    Malformed, //
};

pub use crate::wire::gossip::Standing;

/// Bits of a node's status, up to 64 with openMosix's numbers. 64, `nomfs`, is kept for nodes whose files are not for
/// others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status(u16);

impl Status {
    /// In the map.
    pub const CONF: Self = Self(1);
    /// It is there.
    pub const UP: Self = Self(2);
    /// No process leaves by itself.
    pub const STAY: Self = Self(4);
    /// No process of its own leaves by itself; guests may.
    pub const LSTAY: Self = Self(8);
    /// It takes no guests.
    pub const BLOCK: Self = Self(16);
    /// It asks nobody, and nobody sends it processes; it answers, so that it does not count as lost.
    pub const QUIET: Self = Self(32);
    /// Its guests have to leave.
    pub const EXPEL: Self = Self(128);

    /// The bits as a number.
    pub const fn bits(self) -> u16 {
        self.0
    }

    /// The status that is this number.
    pub const fn from_bits(bits: u16) -> Self {
        Self(bits)
    }

    /// Whether all of `other` is set.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// This with `other` set or not.
    pub const fn with(self, other: Self, set: bool) -> Self {
        if set {
            Self(self.0 | other.0)
        } else {
            Self(self.0 & !other.0)
        }
    }
}

impl Standing {
    /// Whether it is no longer there.
    pub fn is_down(self) -> bool {
        self >= Self::Gone
    }
}

/// An address: IPv6, or IPv4 mapped into IPv6.
pub type NodeAddress = [u8; 16];

/// When a node said something: in which life, and how much it had said before.
///
/// Both numbers go on with 0 behind the greatest one, as sequence numbers do. So there is no last edition: whatever is
/// told of a node, it can say something later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edition {
    /// Which life: the second in which the node was switched on, or a later number.
    pub life: u32,
    /// Counts up in a life.
    pub version: u32,
}

impl Edition {
    /// That of a node which has said nothing yet.
    pub const NONE: Self = Self {
        life: 0,
        version: 0,
    };

    /// Whether this was said later than `other`.
    pub const fn is_later_than(self, other: Self) -> bool {
        const fn is_later(one: u32, other: u32) -> bool {
            one.wrapping_sub(other) as i32 > 0
        }
        if self.is_none() || other.is_none() {
            !self.is_none()
        } else if self.life == other.life {
            is_later(self.version, other.version)
        } else {
            is_later(self.life, other.life)
        }
    }

    const fn is_none(self) -> bool {
        self.life == 0 && self.version == 0
    }

    /// Returns the edition that follows on this one.
    pub const fn next(self) -> Self {
        Self {
            life: self.life,
            version: self.version.wrapping_add(1),
        }
    }
}

impl From<Isa> for gossip::IsaRecord {
    fn from(isa: Isa) -> Self {
        Self {
            has: isa.has.0,
            hidden: isa.hidden.0,
            avx512_offset: isa.avx512_offset,
            pkru_offset: isa.pkru_offset,
            filters: isa.filters.into(),
        }
    }
}

impl From<gossip::IsaRecord> for Isa {
    fn from(record: gossip::IsaRecord) -> Self {
        Self {
            has: FeatureSet(record.has),
            hidden: FeatureSet(record.hidden),
            avx512_offset: record.avx512_offset,
            pkru_offset: record.pkru_offset,
            filters: record.filters != 0,
        }
    }
}

impl From<IsaConflict> for Reason {
    fn from(conflict: IsaConflict) -> Self {
        match conflict {
            IsaConflict::TargetLacks(_) => Self::Processor,
            IsaConflict::HomeLacks(_) => Self::HomeProcessor,
            IsaConflict::Layout => Self::Layout,
        }
    }
}

/// The properties of a node that decide with which nodes it can exchange processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Platform {
    /// A hash of the kernel: the format of images and calls, and the vDSO.
    pub kernel: u32,
    /// The instructions and registers of the processor.
    pub isa: Isa,
}

/// Whether the processes of one node can run on another, or what prevents that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// They can.
    Yes,
    /// Their kernels.
    Kernel,
    /// Their processors.
    Processor,
}

impl Platform {
    /// Returns whether a program that has just started on this platform can run on `other`.
    pub fn fit(self, other: Self) -> Fit {
        if self.kernel != other.kernel {
            Fit::Kernel
        } else if self.isa.check_new(&other.isa).is_err() {
            Fit::Processor
        } else {
            Fit::Yes
        }
    }
}

/// The state of a node, as it has told it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vector {
    /// Its id.
    pub node: NodeId,
    /// Its address.
    pub address: NodeAddress,
    /// When it said this.
    pub edition: Edition,
    /// The administrator's switches there.
    pub status: Status,
    /// Its processors.
    pub processors: Processors,
    /// Hundredths of processes that run or wait for a processor.
    pub running: u32,
    /// Those of them that are guests.
    pub running_guests: u32,
    /// Guests there.
    pub guests: u16,
    /// Its memory.
    pub memory: NodeMemory,
    /// The limits that its administrator has set.
    pub limits: LoadLimits,
    /// The share of its guests.
    pub quota: GuestQuota,
    /// With whom it can exchange processes.
    pub platform: Platform,
    /// The home nodes that use it most.
    pub homes: HeavyHomes,
    /// The means to reach it on another network.
    pub contact: NodeContact,
}

/// The means by which a node with several networks is found and recognized on any of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeContact {
    /// The random number that identifies the node in its handshakes.
    pub identity: u32,
    /// One of its addresses. Each vector has another one.
    pub address: NodeAddress,
}

impl NodeContact {
    /// The node has not told any.
    pub const NONE: Self = Self {
        identity: 0,
        address: [0; 16],
    };
}

/// The vector of a node, as a peer has told it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Told {
    /// The vector.
    pub vector: Vector,
    /// How it stands with it.
    pub standing: Standing,
    /// How many milliseconds ago it said that.
    pub age_ms: u64,
}

impl From<GuestQuota> for gossip::QuotaRecord {
    fn from(quota: GuestQuota) -> Self {
        let mib = |bytes: u64| u32::try_from(bytes >> 20).unwrap_or(u32::MAX);
        Self {
            cpus: quota.cpus.unwrap_or(0),
            limit: quota.memory.map_or(0, |it| mib(it.total).max(1)),
            free: quota.memory.map_or(0, |it| mib(it.free)),
        }
    }
}

impl From<gossip::QuotaRecord> for GuestQuota {
    fn from(record: gossip::QuotaRecord) -> Self {
        Self {
            cpus: (record.cpus != 0).then_some(record.cpus),
            memory: (record.limit != 0).then_some(NodeMemory {
                free: u64::from(record.free) << 20,
                total: u64::from(record.limit) << 20,
                pressure: 0,
            }),
        }
    }
}

/// Milliseconds that count as for ever.
const AGES: u64 = u32::MAX as u64;

impl Vector {
    /// This vector as a message tells it: how it stands with the node, and how many milliseconds ago it said this.
    pub fn tell(&self, standing: Standing, age_ms: u64) -> gossip::VectorRecord {
        let [first_home, second_home, third_home] = self.homes.0;
        gossip::VectorRecord {
            node: self.node.get(),
            status: self.status.bits(),
            standing: standing.into(),
            cpus: self.processors.count(),
            address: self.address,
            life: self.edition.life,
            version: self.edition.version,
            age: age_ms.min(AGES) as u32,
            running: self.running,
            speed: self.processors.speed(),
            guests: self.guests,
            pressure: self.memory.pressure,
            free: self.memory.free,
            total: self.memory.total,
            load_limit: self.limits.load,
            cpu_limit: self.limits.cpu,
            load_mode: self.limits.load_scope.number(),
            cpu_mode: self.limits.cpu_scope.number(),
            most_guests: self.limits.guests,
            running_guests: self.running_guests,
            kernel: self.platform.kernel,
            isa: self.platform.isa.into(),
            quota: self.quota.into(),
            first_home,
            second_home,
            third_home,
            slow_cpus: self.processors.slow().into(),
            identity: self.contact.identity,
            other_address: self.contact.address,
        }
    }
}

impl Told {
    /// Reads a vector that a peer has told, if that makes sense.
    pub fn read(wire: &gossip::VectorRecord) -> Result<Self, Malformed> {
        let node = NodeId::new(wire.node).ok_or(Malformed)?;
        let standing = wire.standing.variant().ok_or(Malformed)?;
        if wire.cpus == 0
            || wire.speed == 0
            || wire.slow_cpus > wire.cpus.into()
            || wire.free > wire.total
            || wire.quota.free > wire.quota.limit
            || wire.pressure > 1_000
            || wire.running_guests > wire.running
        {
            return Err(Malformed);
        }
        let scope = |mode: u8| Scope::from_number(mode.into()).ok_or(Malformed);
        let vector = Vector {
            node,
            address: wire.address,
            edition: Edition {
                life: wire.life,
                version: wire.version,
            },
            status: Status::from_bits(wire.status),
            processors: Processors::new(wire.cpus, wire.speed).with_slow(wire.slow_cpus as u16),
            running: wire.running,
            running_guests: wire.running_guests,
            guests: wire.guests,
            memory: NodeMemory {
                free: wire.free,
                total: wire.total,
                pressure: wire.pressure,
            },
            limits: LoadLimits {
                load: wire.load_limit,
                load_scope: scope(wire.load_mode)?,
                cpu: wire.cpu_limit,
                cpu_scope: scope(wire.cpu_mode)?,
                guests: wire.most_guests,
            },
            quota: wire.quota.into(),
            platform: Platform {
                kernel: wire.kernel,
                isa: wire.isa.into(),
            },
            homes: HeavyHomes([wire.first_home, wire.second_home, wire.third_home]),
            contact: NodeContact {
                identity: wire.identity,
                address: wire.other_address,
            },
        };
        Ok(Self {
            vector,
            standing,
            age_ms: wire.age.into(),
        })
    }
}
