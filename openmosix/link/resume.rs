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
    sync::{
        atomic::{
            Acquire,
            Full, //
        },
        Arc, //
    },
};

/// Milliseconds for one attempt, and between two.
const ATTEMPT_MS: u32 = 5_000;
const AGAIN_MS: u32 = 250;

/// Has a worker call the other side, and if the connection has broken, until that answers or it is too late.
///
/// A carrier has one worker at most. With two, each side could keep another of their sockets.
pub(super) fn spawn(carrier: Arc<Carrier>) -> Result {
    if carrier.resume_requests.fetch_add(1, Full) > 0 {
        return Ok(());
    }
    let for_worker = carrier.clone();
    workqueue::spawn(move || serve_requests(&for_worker)).inspect_err(|_| {
        if carrier.resume_requests.xchg(0, Full) > 1 {
            // Another task relies on the worker.
            carrier.cut();
        }
    })
}

fn serve_requests(carrier: &Arc<Carrier>) {
    let requests = &carrier.resume_requests;
    let mut seen = requests.load(Acquire);
    call_until_answered(carrier);
    while let Err(now) = requests.cmpxchg(seen, 0, Full) {
        seen = now;
        // The new socket has served a request for new keys, but may have broken since.
        if carrier.awaits_socket() {
            call_until_answered(carrier);
        }
    }
}

fn call_until_answered(carrier: &Arc<Carrier>) {
    let is_final = |error| error == ENOENT || error == ENODATA || error == EPROTO;
    // Thousands of parked connections must not occupy the workers that find the peer.
    let is_transient = |error| !is_final(error) && carrier.awaits_socket() && !carrier.is_parked();
    let called = retry::on_error(Deadline::NEVER, AGAIN_MS, is_transient, || call(carrier));
    if called.is_err_and(is_final) {
        carrier.cut();
    }
}

/// One attempt. `ENOENT`: there is no such connection any more.
fn call(carrier: &Arc<Carrier>) -> Result {
    let token = *carrier.token().ok_or(ENOENT)?;
    if carrier.is_parked() {
        return Err(EHOSTUNREACH);
    }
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
