// SPDX-License-Identifier: GPL-2.0-only

//! Going on with a connection whose socket has broken; [`crate::wire::resume`] says what is exchanged.

use super::{
    carrier::Carrier,
    connection,
    handshake::Proved,
    registry, //
};
use crate::{
    retry,
    sys::{
        socket::Socket,
        wait::{
            Deadline,
            Wait, //
        },
        workqueue, //
    },
    wire::{
        resume::{
            ResumeAnswer,
            ResumeQuestion, //
        },
        Purpose, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds for one attempt, and between two.
const ATTEMPT_MS: u32 = 5_000;
const AGAIN_MS: u32 = 250;

/// Has a worker call the other side, and if the connection has broken, until that answers or it is too late.
pub(super) fn spawn(carrier: Arc<Carrier>) -> Result {
    workqueue::spawn(move || {
        let is_final = |error| error == ENOENT || error == ENODATA || error == EPROTO;
        let is_transient = |error| !is_final(error) && carrier.awaits_socket();
        let called = retry::on_error(Deadline::NEVER, AGAIN_MS, is_transient, || call(&carrier));
        if called.is_err_and(is_final) {
            carrier.cut();
        }
    })
}

/// One attempt. `ENOENT`: there is no such connection any more.
fn call(carrier: &Arc<Carrier>) -> Result {
    let token = *carrier.token().ok_or(ENOENT)?;
    let deadline = Deadline::ms(ATTEMPT_MS);
    // A failed handshake says nothing about the peer, whose address another machine may have now.
    let (socket, proved) =
        connection::call(carrier.directory, carrier.peer(), Purpose::Resume, deadline)
            .map_err(|_| EHOSTUNREACH)?;
    if proved.life != carrier.life() {
        return Err(ENOENT);
    }
    let (turn, received) = carrier.interrupt().ok_or(ENOENT)?;
    let answer = ask(&socket, ResumeQuestion { token, received }, deadline);
    let answer = answer.inspect_err(|_| {
        // The other side may go on with it, and must not take its end for that of the connection.
        socket.abort();
    })?;
    match ResumeAnswer::decode(answer).map_err(|_| EPROTO)? {
        ResumeAnswer::Gone => Err(ENOENT),
        ResumeAnswer::GoesOn(received) => carrier.go_on(socket, turn, received),
    }
}

fn ask(
    socket: &Socket,
    question: ResumeQuestion,
    deadline: Deadline,
) -> Result<[u8; ResumeAnswer::SIZE]> {
    socket.send(&[&question.encode()], Wait::Killable, deadline)?;
    let mut answer = [0; ResumeAnswer::SIZE];
    socket.recv_exact(&mut answer, Wait::Killable, deadline)?;
    Ok(answer)
}

/// The other side has called again.
pub(super) fn answer(socket: Socket, proved: &Proved) -> Result {
    let deadline = Deadline::ms(ATTEMPT_MS);
    let mut question = [0; ResumeQuestion::SIZE];
    socket.recv_exact(&mut question, Wait::Killable, deadline)?;
    let question = ResumeQuestion::decode(&question).map_err(|_| EPROTO)?;
    let carrier = registry::find(proved.node, proved.life, &question.token);
    let found = carrier.and_then(|carrier| Some((carrier.interrupt()?, carrier)));
    let answer = match &found {
        Some(((_, received), _)) => ResumeAnswer::GoesOn(*received),
        None => ResumeAnswer::Gone,
    };
    socket.send(&[&answer.encode()], Wait::Killable, deadline)?;
    let Some(((turn, _), carrier)) = found else {
        return Ok(());
    };
    let gone_on = carrier.go_on(socket, turn, question.received);
    if gone_on.is_err_and(|error| error != ESTALE) {
        carrier.cut();
    }
    Ok(())
}
