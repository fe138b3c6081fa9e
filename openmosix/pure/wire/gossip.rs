// SPDX-License-Identifier: GPL-2.0-only

//! The knowledge of nodes about nodes.

use super::codec::{
    message,
    record,
    Records, //
};

/// The most nodes that one message tells of.
pub const VECTORS: usize = 16;

record! {
    /// The instruction set of a node: see `balance/isa.rs`.
    pub struct IsaRecord {
        /// The features that programs can execute, one bit each.
        has: [u8; 12],
        /// The features that `CPUID` does not report to programs.
        hidden: [u8; 12],
        /// The offset of the AVX-512 state in the XSAVE area, or 0.
        avx512_offset: u16,
        /// The offset of the protection key register, or 0.
        pkru_offset: u16,
    }
}

record! {
    /// A node, as somebody knows it.
    pub struct VectorRecord {
        /// Its id.
        node: u16,
        /// Bits of its `status`, as in `/proc/hpc/nodes/N/status`.
        status: u16,
        /// How it stands with it: one of `Vector::…`.
        standing: u16,
        /// How many processors it has.
        cpus: u16,
        /// Its address: IPv6, or IPv4 mapped into IPv6.
        address: [u8; 16],
        /// Which of its lives this is; a later one has a greater number.
        life: u32,
        /// Counts what it says about itself in this life.
        version: u32,
        /// Milliseconds since it said this.
        age: u32,
        /// Hundredths of processes that run or wait for a processor, averaged.
        running: u32,
        /// The speed of one processor; 10000 is the standard.
        speed: u32,
        /// Guests there.
        guests: u16,
        /// Per mille of time that somebody there waits for memory.
        pressure: u16,
        /// Bytes of memory that programs could still get.
        free: u64,
        /// Bytes of memory.
        total: u64,
        /// The greatest load that it may have; 0 is no limit.
        load_limit: u32,
        /// The most hundredths of processes on each processor; 0 is no limit.
        cpu_limit: u32,
        /// The processes that count for the first of these, as in `/proc/hpc/admin/llimitmode`.
        load_mode: u8,
        /// The processes that count for the second one.
        cpu_mode: u8,
        /// The most guests; 0 leaves it to the kernel.
        most_guests: u16,
        /// Hundredths of guests that run or wait for a processor: a part of `running`.
        running_guests: u32,
        /// Nodes exchange processes if this is the same: a hash of what their kernels have to share.
        kernel: u32,
        /// The instruction set of its processors.
        isa: IsaRecord,
    }
}

impl VectorRecord {
    /// Its bytes.
    pub const SIZE: usize = 112;

    /// It lives.
    pub const ALIVE: u16 = 0;
    /// It did not answer somebody.
    pub const SUSPECT: u16 = 1;
    /// It crashed, or cannot be reached.
    pub const GONE: u16 = 2;
    /// It left in order.
    pub const LEFT: u16 = 3;
}

message! {
    /// Vectors of nodes: first myself, then what is news, then what is freshest.
    pub struct Gossip<'a> {
        /// A set of `Gossip::…` bits.
        flags: u32,
        /// Zero.
        zero: u32,
        /// At most [`VECTORS`] of them.
        vectors: Records<'a, VectorRecord>,
    }
}

impl Gossip<'_> {
    /// Answer with what you know.
    pub const ASK: u32 = 1;
}

const _: () = assert!(<VectorRecord as super::codec::Field<'static>>::MIN == VectorRecord::SIZE);
