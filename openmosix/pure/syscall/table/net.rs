// SPDX-License-Identifier: GPL-2.0-only

//! Sockets.

use super::*;
use crate::syscall::{
    command::sockopt::GETSOCKOPT,
    param::*, //
};

/// A `socklen_t` that the caller sets and the call updates.
const SOCKLEN: Param = update(size(4));

pub(super) const CALLS: &[Entry] = &[
    home(41, "socket", &[]),
    home(42, "connect", &[V, get(int(2)), V]).does(Connect),
    home(43, "accept", &[V, address(2), SOCKLEN]).does(Accept),
    call(
        44,
        "sendto",
        depends(Choice::Send(3)),
        &[V, get(long(2)), V, V, get(int(5)), V],
    )
    .does(CallOp::Send(SocketData::Buffer)),
    home(
        45,
        "recvfrom",
        &[V, returned(long(2)), V, V, address(5), SOCKLEN],
    )
    .does(Receive(SocketData::Buffer)),
    call(
        46,
        "sendmsg",
        depends(Choice::Send(2)),
        &[V, Param::Msg { dir: Direction::In }, V],
    )
    .does(CallOp::Send(SocketData::Message)),
    home(
        47,
        "recvmsg",
        &[
            V,
            Param::Msg {
                dir: Direction::Out,
            },
            V,
        ],
    )
    .does(Receive(SocketData::Message))
    .sets(1, OutputFields::MessageStatus),
    home(48, "shutdown", &[]),
    home(49, "bind", &[V, get(int(2)), V]),
    home(50, "listen", &[]),
    home(51, "getsockname", &[V, address(2), SOCKLEN]),
    home(52, "getpeername", &[V, address(2), SOCKLEN]),
    // The numbers are written before the sockets are made, which may fail.
    home(53, "socketpair", &[V, V, V, update(size(8))]),
    call(
        54,
        "setsockopt",
        depends(Choice::SocketOption),
        &[V, V, V, get(int(4)), V],
    ),
    command(55, "getsockopt", HOME, &GETSOCKOPT),
    home(288, "accept4", &[V, address(2), SOCKLEN, V]).does(Accept),
    opaque(299, "recvmmsg").does(Receive(SocketData::Messages)),
    call(
        307,
        "sendmmsg",
        depends(Choice::Send(3)),
        &[V, Param::Messages { count: 2 }, V, V],
    )
    .does(CallOp::Send(SocketData::Messages)),
];
