// SPDX-License-Identifier: GPL-2.0-only

//! The threads of a process that departs, but for the one that sends its image. Each runs this itself, and stands
//! otherwise.
//!
//! ```text
//! thread at home                              the target
//!   Join (its call stream)    ───────────▶    keeps that for the thread
//!   gives its part of the image to the first
//!   becomes a deputy when the process has left
//! ```
//!
//! Mostly the streams have been joined before the process stood still.

use super::task_state::{
    Role,
    TaskState, //
};
use crate::{
    deputy::{
        self,
        Deputy, //
    },
    image, limits,
    link::{
        stream::Stream,
        Connection,
        Deadline,
        Purpose, //
    },
    process::{
        party::Party,
        target::{
            words,
            Token, //
        }, //
    },
    retry,
    sys::{
        self,
        cpu::Regs,
        mm::AddressSpace,
        signal,
        task::Hurry, //
    },
    wire::{
        pages::Done,
        prepare::Join, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds for which memory for a deputy may be short: the process has left.
const SHORT_MS: u32 = 60_000;

/// Takes the current thread along. `None` if the process has not left: the thread goes on here.
pub(super) fn follow(state: &TaskState, party: &Party, regs: &mut Regs<'_>) -> Option<Arc<Deputy>> {
    let _hurry = Hurry::begin();
    // It takes a look at the program, which will be away.
    let calls_home = regs.calls_home_next(false);
    sys::task::set_asleep(regs.awaits_futex_next());
    let stream = match join(party) {
        Ok(stream) => {
            party.ready(image::thread::capture(state.thread()).map_err(words));
            stream
        }
        Err(error) => {
            party.ready(Err(words(error)));
            return None;
        }
    };
    if !party.has_left() {
        stream.close();
        return None;
    }
    let deputy = retry::on_enomem(Deadline::ms(SHORT_MS), || {
        first_deputy()?.beside(state.thread().clone(), stream.clone(), false)
    });
    let Ok(deputy) = deputy else {
        // Its other half is lost without it, and with that the process.
        stream.close();
        signal::kill_self();
        return None;
    };
    if calls_home {
        deputy.hold();
    }
    state.process().rejoined(state.thread());
    drop(state.set_role(Role::Deputy(deputy.clone())));
    sys::task::clear_registrations();
    Some(deputy)
}

fn first_deputy() -> Result<Arc<Deputy>> {
    deputy::table::first_deputy(&AddressSpace::current()?).ok_or(ESRCH)
}

/// The call stream of the current thread.
fn join(party: &Party) -> Result<Stream> {
    let (_, id) = sys::task::id(&sys::task::current());
    if let Some(stream) = party.stream(id) {
        return Ok(stream);
    }
    let connection = Connection::dial(party.to, Purpose::Pages, limits::DIAL_MS)?;
    let stream = Stream::new(connection, party.epoch);
    let token = party.token;
    stream.say(1, &Join { token, id })?;
    stream.hear_message(Deadline::ms(limits::ANSWER_MS), |_: Done| Ok(()))?;
    Ok(stream)
}

/// Makes a stream the call stream of the current thread.
pub(super) fn call(stream: &Stream, token: Token) -> Result {
    let (_, id) = sys::task::id(&sys::task::current());
    stream.say(0, &Join { token, id })
}
