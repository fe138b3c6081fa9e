// SPDX-License-Identifier: GPL-2.0-only

//! How nodes are called: by a number, and by an address.

use core::{
    fmt,
    net::{
        IpAddr,
        Ipv4Addr,
        Ipv6Addr, //
    },
    num::NonZeroU16, //
};

/// The number of a node; never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeId(NonZeroU16);

impl NodeId {
    /// Returns the node with this number, unless the number is 0.
    pub const fn new(id: u16) -> Option<Self> {
        match NonZeroU16::new(id) {
            Some(id) => Some(Self(id)),
            None => None,
        }
    }

    /// Returns the number.
    pub const fn get(self) -> u16 {
        self.0.get()
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The address of a node: IPv6, or IPv4 mapped into IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ip(Ipv6Addr);

impl Ip {
    /// Stands for an address that is not known.
    pub const UNKNOWN: Self = Self::from_ipv4(0);

    /// Returns the address with these bits.
    pub const fn from_bits(bits: u128) -> Self {
        Self(Ipv6Addr::from_bits(bits))
    }

    /// Returns the IPv4 address with these bits.
    pub const fn from_ipv4(bits: u32) -> Self {
        Self(Ipv4Addr::from_bits(bits).to_ipv6_mapped())
    }

    /// Returns the address as a number.
    pub const fn to_bits(self) -> u128 {
        self.0.to_bits()
    }

    /// Returns the address as nodes tell it each other.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.octets()
    }

    /// Reads four decimal numbers with dots between them, or an IPv6 address that is good on more than one link.
    pub fn parse(word: &str) -> Option<Self> {
        match word.parse().ok()? {
            IpAddr::V4(ip) => Some(Self(ip.to_ipv6_mapped())),
            IpAddr::V6(ip) => (!ip.is_unicast_link_local()).then_some(Self(ip)),
        }
    }

    /// Returns the address that is `n` behind this one, if that is of the same kind.
    pub fn plus(self, n: u16) -> Option<Self> {
        let ip = Self::from_bits(self.to_bits().checked_add(n.into())?);
        let same = ip.0.to_ipv4_mapped().is_some() == self.0.to_ipv4_mapped().is_some();
        same.then_some(ip)
    }

    /// Whether another machine can have this address. One that is only good on a single link does not count.
    pub const fn is_host(self) -> bool {
        match self.0.to_ipv4_mapped() {
            Some(ip) => {
                !(ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.is_broadcast())
            }
            None => {
                let ip = self.0;
                !(ip.is_unspecified()
                    || ip.is_loopback()
                    || ip.is_multicast()
                    || ip.is_unicast_link_local())
            }
        }
    }
}

impl fmt::Display for Ip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.to_ipv4_mapped() {
            Some(ip) => ip.fmt(f),
            None => self.0.fmt(f),
        }
    }
}
