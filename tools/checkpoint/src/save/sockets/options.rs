// SPDX-License-Identifier: GPL-2.0-only
//! The socket options that a checkpoint stores. A restart sets them in this order.

use libc::*;

use super::Seen;
use crate::error::{Result, refuse};
use crate::manifest::{Bytes, SocketOption};
use crate::store::is_zero;
use pure::wire::checkpoint::HiddenState;

const SO_RCVMARK: i32 = 75;
const SO_PASSPIDFD: i32 = 76;
const SO_RCVPRIORITY: i32 = 82;
const SO_PASSRIGHTS: i32 = 83;
const SO_INQ: i32 = 84;
const SO_RIGHTS_NOTRUNC: i32 = 85;
const IP_RECVERR_RFC4884: i32 = 26;
const IP_LOCAL_PORT_RANGE: i32 = 51;
const IPV6_RECVERR_RFC4884: i32 = 31;
const TCP_TX_DELAY: i32 = 37;
const TCP_RTO_MAX_MS: i32 = 44;
const TCP_RTO_MIN_US: i32 = 45;
const TCP_DELACK_MAX_US: i32 = 46;

const COMMON: &[i32] = &[
    SO_KEEPALIVE,
    SO_LINGER,
    SO_OOBINLINE,
    SO_PEEK_OFF,
    SO_PRIORITY,
    SO_RCVBUF,
    SO_SNDBUF,
    // Setting a size locks it.
    SO_BUF_LOCK,
    SO_RCVLOWAT,
    SO_RCVTIMEO,
    SO_SNDTIMEO,
    SO_REUSEADDR,
    SO_TIMESTAMP,
    SO_TIMESTAMPNS,
    SO_TIMESTAMP_NEW,
    SO_TIMESTAMPNS_NEW,
    SO_TIMESTAMPING,
    SO_TIMESTAMPING_NEW,
    SO_LOCK_FILTER,
];
const UNIX: &[i32] = &[SO_PASSCRED, SO_PASSPIDFD, SO_PASSRIGHTS, SO_PASSSEC];
const INTERNET: &[i32] = &[
    SO_BINDTODEVICE,
    SO_BROADCAST,
    SO_BUSY_POLL,
    SO_DEBUG,
    SO_DONTROUTE,
    SO_MARK,
    SO_MAX_PACING_RATE,
    SO_NO_CHECK,
    SO_RCVMARK,
    SO_RCVPRIORITY,
    SO_REUSEPORT,
    SO_RXQ_OVFL,
    SO_SELECT_ERR_QUEUE,
    SO_TXTIME,
    SO_ZEROCOPY,
];
const IP: &[i32] = &[
    IP_BIND_ADDRESS_NO_PORT,
    IP_FREEBIND,
    IP_LOCAL_PORT_RANGE,
    IP_MINTTL,
    IP_MTU_DISCOVER,
    IP_OPTIONS,
    IP_PKTINFO,
    IP_RECVERR,
    IP_RECVERR_RFC4884,
    IP_RECVOPTS,
    IP_RECVTOS,
    IP_RECVTTL,
    IP_RETOPTS,
    IP_TOS,
    IP_TRANSPARENT,
    IP_TTL,
];
const IP_DATAGRAM: &[i32] = &[
    IP_CHECKSUM,
    IP_MULTICAST_ALL,
    IP_MULTICAST_IF,
    IP_MULTICAST_LOOP,
    IP_MULTICAST_TTL,
    IP_PASSSEC,
    IP_RECVFRAGSIZE,
    IP_RECVORIGDSTADDR,
    IP_UNICAST_IF,
];
const IPV6: &[i32] = &[
    IPV6_2292DSTOPTS,
    IPV6_2292HOPLIMIT,
    IPV6_2292HOPOPTS,
    IPV6_2292PKTINFO,
    IPV6_2292RTHDR,
    IPV6_ADDR_PREFERENCES,
    IPV6_AUTOFLOWLABEL,
    IPV6_DONTFRAG,
    IPV6_FLOWINFO,
    IPV6_FLOWINFO_SEND,
    IPV6_MINHOPCOUNT,
    IPV6_MTU_DISCOVER,
    IPV6_RECVDSTOPTS,
    IPV6_RECVERR,
    IPV6_RECVERR_RFC4884,
    IPV6_RECVHOPLIMIT,
    IPV6_RECVHOPOPTS,
    IPV6_RECVPATHMTU,
    IPV6_RECVPKTINFO,
    IPV6_RECVRTHDR,
    IPV6_RECVTCLASS,
    IPV6_TCLASS,
    IPV6_UNICAST_HOPS,
];
const IPV6_DATAGRAM: &[i32] = &[
    IPV6_MULTICAST_ALL,
    IPV6_MULTICAST_HOPS,
    IPV6_MULTICAST_IF,
    IPV6_MULTICAST_LOOP,
    IPV6_RECVFRAGSIZE,
    IPV6_RECVORIGDSTADDR,
    IPV6_UNICAST_IF,
];
const TCP: &[i32] = &[
    TCP_CONGESTION,
    TCP_CORK,
    TCP_DELACK_MAX_US,
    TCP_INQ,
    TCP_KEEPCNT,
    TCP_KEEPIDLE,
    TCP_KEEPINTVL,
    TCP_LINGER2,
    TCP_NODELAY,
    TCP_NOTSENT_LOWAT,
    TCP_RTO_MAX_MS,
    TCP_RTO_MIN_US,
    TCP_THIN_LINEAR_TIMEOUTS,
    TCP_TX_DELAY,
    TCP_USER_TIMEOUT,
];
/// A connection no longer uses these, or reports its current state in their place.
const TCP_UNCONNECTED: &[i32] = &[
    TCP_DEFER_ACCEPT,
    TCP_FASTOPEN,
    TCP_FASTOPEN_CONNECT,
    TCP_FASTOPEN_NO_COOKIE,
    TCP_MAXSEG,
    TCP_SAVE_SYN,
    TCP_SYNCNT,
    TCP_WINDOW_CLAMP,
];
const UDP: &[i32] = &[UDP_CORK, UDP_GRO, UDP_NO_CHECK6_RX, UDP_NO_CHECK6_TX, UDP_SEGMENT];

/// Returns the options that `getsockopt()` does not report, unless they have their initial values.
fn hidden_options(state: &HiddenState) -> impl Iterator<Item = SocketOption> {
    let all: [(i32, i32, Vec<u8>); 4] = [
        (SOL_SOCKET, SO_INQ, state.reports_queue.to_le_bytes().into()),
        (SOL_SOCKET, SO_RIGHTS_NOTRUNC, state.keeps_rights.to_le_bytes().into()),
        (IPPROTO_IPV6, IPV6_MTU, state.mtu.to_le_bytes().into()),
        (IPPROTO_IPV6, IPV6_PKTINFO, state.packet_info.into()),
    ];
    all.into_iter().filter(|it| !is_zero(&it.2)).map(|(level, name, value)| SocketOption {
        level: level as u32,
        name: name as u32,
        value: Bytes(value),
    })
}

/// Returns the options that a socket has. Fails if it has a setting that cannot be read.
pub(super) fn read(seen: &Seen<'_>, is_connected: bool) -> Result<Vec<SocketOption>> {
    let Seen { socket, hidden, family: [domain, _, protocol], .. } = *seen;
    let (is_unix, is_ipv6) = (domain as i32 == AF_UNIX, domain as i32 == AF_INET6);
    let [is_tcp, is_udp] = [IPPROTO_TCP, IPPROTO_UDP].map(|it| protocol as i32 == it);
    if socket.has_filter()? {
        refuse!("the socket has a filter");
    }
    if hidden.has_selector != 0 {
        refuse!("the socket has a program that selects among the sockets of its port");
    }
    // The kernel charges these settings to the socket, but cannot list them.
    if socket.memory(SK_MEMINFO_OPTMEM)? != 0 {
        refuse!("the socket has a multicast membership, an IPv6 extension header or a key");
    }
    if is_tcp && !socket.option(IPPROTO_TCP, TCP_ULP)?.is_empty() {
        refuse!("the socket has an upper layer protocol, such as kernel TLS");
    }
    let groups = [
        (true, SOL_SOCKET, COMMON),
        (is_unix, SOL_SOCKET, UNIX),
        (!is_unix, SOL_SOCKET, INTERNET),
        (!is_unix, IPPROTO_IP, IP),
        (is_udp, IPPROTO_IP, IP_DATAGRAM),
        (is_ipv6, IPPROTO_IPV6, IPV6),
        (is_ipv6 && is_udp, IPPROTO_IPV6, IPV6_DATAGRAM),
        (is_ipv6 && !is_connected, IPPROTO_IPV6, &[IPV6_V6ONLY]),
        (is_tcp, IPPROTO_TCP, TCP),
        (is_tcp && !is_connected, IPPROTO_TCP, TCP_UNCONNECTED),
        (is_udp, IPPROTO_UDP, UDP),
    ];
    let mut options = Vec::new();
    for (_, level, names) in groups.into_iter().filter(|it| it.0) {
        for &name in names {
            match socket.option(level, name) {
                // The kernel's configuration lacks the option.
                Err(error) if error.is(ENOPROTOOPT) || error.is(EOPNOTSUPP) => {}
                value => options.push(SocketOption {
                    level: level as u32,
                    name: name as u32,
                    value: Bytes(value?),
                }),
            }
        }
    }
    options.extend(hidden_options(&hidden));
    Ok(options)
}
