// SPDX-License-Identifier: GPL-2.0-only

//! The knowledge of nodes about nodes.

use super::{
    Code,
    Flags,
    Records,
    Wire, //
};

/// The most nodes that one message tells of.
pub const VECTORS: usize = 16;

/// The instruction set of a node: see `pure/balance/isa.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct IsaRecord {
    /// The features that programs can execute, by their index in `pure/balance/isa/features.rs`.
    pub has: [u8; 12],
    /// The features that `CPUID` does not report to programs.
    pub hidden: [u8; 12],
    /// The offset of the AVX-512 state in the XSAVE area, or 0.
    pub avx512_offset: u16,
    /// The offset of the protection key register, or 0.
    pub pkru_offset: u16,
    /// 1 if the node hides from each guest the features that its home does not report, otherwise 0.
    pub filters: u32,
}

/// The load that the guests of one home node put on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct HomeRecord {
    /// The id of the home node, or 0.
    pub node: u16,
    /// The number of its runnable threads.
    pub running: u16,
}

/// The share of a node that its guests may use together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct QuotaRecord {
    /// Hundredths of a processor; 0 is no limit.
    pub cpus: u32,
    /// The memory limit in MiB; 0 is no limit.
    pub limit: u32,
    /// The MiB below that limit that are free.
    pub free: u32,
}

/// The member state of a node. A later variant is worse, and wins if all else is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Wire)]
#[repr(u16)]
pub enum Standing {
    /// The node is running.
    Alive = 0,
    /// The node has failed to answer another node.
    Suspect = 1,
    /// The node has crashed, or cannot be reached.
    Gone = 2,
    /// The node has left the cluster in an orderly way.
    Left = 3,
}

/// The sender's information about one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct VectorRecord {
    /// The node id; not 0.
    pub node: u16,
    /// Bits of its `status`, as in `/proc/hpc/nodes/N/status`.
    pub status: u16,
    /// The member state.
    pub standing: Code<Standing>,
    /// The number of CPUs; not 0.
    pub cpus: u16,
    /// Its address: IPv6, or IPv4 mapped into IPv6.
    pub address: [u8; 16],
    /// The incarnation; a later one has a greater number.
    pub life: u32,
    /// The version of the vector within this incarnation.
    pub version: u32,
    /// The age of the vector in milliseconds.
    pub age: u32,
    /// Hundredths of processes that run or wait for a processor, averaged.
    pub running: u32,
    /// The speed of one processor; not 0. 10000 is the standard.
    pub speed: u32,
    /// The number of guests.
    pub guests: u16,
    /// The per mille of time in which tasks stall on memory.
    pub pressure: u16,
    /// Bytes of memory that programs could still get.
    pub free: u64,
    /// Bytes of memory.
    pub total: u64,
    /// `loadlimit`, the greatest load that it may have; 0 is no limit.
    pub load_limit: u32,
    /// `cpulimit`, the most hundredths of processes on each processor; 0 is no limit.
    pub cpu_limit: u32,
    /// `llimitmode`: the processes that count for `load_limit`.
    pub load_mode: u8,
    /// `climitmode`: the processes that count for `cpu_limit`.
    pub cpu_mode: u8,
    /// `maxguests`; 0 leaves it to the kernel.
    pub most_guests: u16,
    /// Hundredths of guests that run or wait for a processor: a part of `running`.
    pub running_guests: u32,
    /// A hash of the format version, the Linux version and the vDSO. Nodes exchange processes if
    /// it is the same.
    pub kernel: u32,
    /// The instruction set of its processors.
    pub isa: IsaRecord,
    /// The limits of `openmosix.slice`.
    pub quota: QuotaRecord,
    /// The home node with the most runnable guests.
    pub first_home: HomeRecord,
    /// The home node with the second most.
    pub second_home: HomeRecord,
    /// The home node with the third most.
    pub third_home: HomeRecord,
    /// The CPUs that are sibling threads or efficiency cores; at most `cpus`.
    pub slow_cpus: u32,
    /// The random number that identifies the node in its handshakes, or 0.
    pub identity: u32,
    /// One of its addresses, chosen at random for each vector, or zeros.
    pub other_address: [u8; 16],
}

impl VectorRecord {
    /// Its bytes.
    pub const SIZE: usize = 164;
}

/// Vectors of nodes: first the sender's own, then news, then the freshest ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(kind = 0x03, sender = any, max = 8 + VECTORS * VectorRecord::SIZE)]
pub struct Gossip<'a> {
    /// The properties of the message.
    pub flags: Flags<GossipFlag>,
    /// At most 16 vectors ([`VECTORS`]).
    #[wire(pad = 4)]
    pub vectors: Records<'a, VectorRecord>,
}

/// The properties of a [`Gossip`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(flags)]
#[repr(u32)]
pub enum GossipFlag {
    /// The receiver must reply.
    Ask = 1,
}

const _: () = assert!(<VectorRecord as super::codec::Field<'static>>::MIN == VectorRecord::SIZE);
