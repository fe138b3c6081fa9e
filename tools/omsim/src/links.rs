// SPDX-License-Identifier: GPL-2.0-only
//! The cost of the links between nodes: gossip as it travels, and all that they carry beside it.
//!
//! A node has a link to every other one. On an idle link there are pings, and probes of TCP. Counted is what a node sends;
//! it receives as much.

use std::ops::{Add, AddAssign, Mul};

use serde::Serialize;

use pure::limits::{BEAT_MS, PING_BEATS};
use pure::node_map::MAX_NODES;
use pure::wire::Header;

/// Headers of a packet: Ethernet, IPv4, TCP with its time stamps.
const HEADERS: usize = 14 + 20 + 32;

/// Bytes of a stream that a packet has room for.
const ROOM: usize = 1500 + 14 - HEADERS;

/// Bytes that a record of TLS 1.3 adds to a message: its header, the type of its content, the tag of AES-GCM.
const RECORD: usize = 5 + 1 + 16;

/// Packets, and their bytes with all headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Flow {
    /// Packets.
    pub packets: f64,
    /// Bytes.
    pub bytes: f64,
}

impl Flow {
    /// A packet without data.
    const EMPTY: Self = Self { packets: 1.0, bytes: HEADERS as f64 };

    /// A frame with a payload of so many bytes.
    pub(crate) fn message(payload: usize) -> Self {
        let stream = Header::SIZE + payload + RECORD;
        let packets = stream.div_ceil(ROOM);
        Self { packets: packets as f64, bytes: (stream + packets * HEADERS) as f64 }
    }
}

impl Add for Flow {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { packets: self.packets + other.packets, bytes: self.bytes + other.bytes }
    }
}

impl AddAssign for Flow {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Mul<f64> for Flow {
    type Output = Self;

    fn mul(self, times: f64) -> Self {
        Self { packets: self.packets * times, bytes: self.bytes * times }
    }
}

/// The traffic that a node sends on its links in a second, on average.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Links {
    /// How many links it has.
    pub count: f64,
    /// All that follows.
    pub sent: Flow,
    /// Gossip.
    pub gossip: Flow,
    /// Pings, and answers to pings.
    pub pings: Flow,
    /// Acknowledgements, one for each message.
    pub acks: Flow,
    /// Probes of idle links, and the answers to such probes.
    pub probes: Flow,
    /// Bytes of all this that are headers of Ethernet, IP and TCP.
    pub headers: f64,
    /// Bytes of all this that encryption adds.
    pub encryption: f64,
    /// Timers that fire for it.
    pub timers: f64,
}

impl Links {
    /// So many messages of gossip were sent, in such packets, by nodes that took part for `spans` seconds all together, in
    /// a simulation of `seconds`.
    pub(crate) fn new(messages: u64, gossip: Flow, spans: f64, seconds: f64) -> Self {
        if messages == 0 {
            return Self::default();
        }
        let others = (spans / seconds - 1.0).min(MAX_NODES as f64);
        let gossips = messages as f64 / spans;
        let gossip = gossip * (1.0 / spans);
        // A question and its answer come together, and so do the pings of both ends.
        let probes = others * probes(gossips / others);
        let said = 2.0 * others / PING;
        let pings = Flow::message(0) * said;
        let acks = Flow::EMPTY * (gossips + said);
        let probed = Flow::EMPTY * (2.0 * probes);
        let sent = gossip + pings + acks + probed;
        Self {
            count: others,
            sent,
            gossip,
            pings,
            acks,
            probes: probed,
            headers: sent.packets * HEADERS as f64,
            encryption: (gossips + said) * RECORD as f64,
            // The look at each link; TCP's look at how long it has been silent, one more after each probe; and the one that
            // would send a message again, which is not stopped when it has arrived.
            timers: others * (1.0 / BEAT + 1.0 / PROBE) + probes + gossips + said,
        }
    }
}

/// Seconds between two looks at a link, between two pings on it, and until it is probed.
const BEAT: f64 = BEAT_MS as f64 / 1e3;
const PING: f64 = BEAT * PING_BEATS as f64;
const PROBE: f64 = pure::limits::SOCKET_IDLE_MS as f64 / 1e3;

/// Probes that one end of a link sends in a second: one whenever silence has lasted for `PROBE` seconds more.
///
/// Pings are regular, and nodes gossip on the link at any moment, `gossips` times a second on average.
fn probes(gossips: f64) -> f64 {
    let silences = (1..).map(|n| f64::from(n) * PROBE).take_while(|silence| *silence < PING);
    // How often silence gets that long: the density of its age.
    let often =
        |silence: f64| (-gossips * silence).exp() * (gossips * (1.0 - silence / PING) + 1.0 / PING);
    silences.map(often).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_is_too_long_for_a_packet_takes_two() {
        let most = ROOM - RECORD - Header::SIZE;
        assert_eq!(Flow::message(most), Flow { packets: 1.0, bytes: 1514.0 });
        assert_eq!(Flow::message(most + 1), Flow { packets: 2.0, bytes: 1515.0 + HEADERS as f64 });
    }

    #[test]
    fn only_silent_links_are_probed() {
        let idle = (PING / PROBE).ceil() - 1.0;
        assert!((probes(0.0) * PING - idle).abs() < 1e-9);
        assert!(probes(0.1) < probes(0.0));
        assert!(probes(10.0) < 1e-6);
    }

    #[test]
    fn the_sum_is_that_of_its_parts() {
        let links = Links::new(4_000, Flow::message(1_000) * 4_000.0, 1_000.0, 10.0);
        assert!((links.count - 99.0).abs() < 1e-9, "{links:?}");
        let content = 4.0 * (1_000 + Header::SIZE) as f64;
        let pings = 99.0 / PING * (2 * Header::SIZE) as f64;
        let sum = links.headers + links.encryption + content + pings;
        assert!((links.sent.bytes - sum).abs() < 1e-6, "{links:?}");
        assert_eq!(Links::new(0, Flow::default(), 1_000.0, 10.0), Links::default());
    }
}
