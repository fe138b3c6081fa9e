// SPDX-License-Identifier: GPL-2.0-only

//! Transfers signal actions, and signals on their way to a handler. Pending signals stay at home.

use crate::{
    error::Growing,
    link::stream::{
        Frame,
        ImageSink,
        Stream, //
    },
    retry,
    sys::signal,
    wire::{
        codec::Field,
        image::{
            ActionRecord,
            Signals,
            SIGNALS, //
        },
        life::Signal,
        Table, //
    },
};
use kernel::{
    alloc::KVVec,
    prelude::*, //
};

impl From<signal::Action> for ActionRecord {
    fn from(action: signal::Action) -> Self {
        Self {
            handler: action.handler,
            flags: action.flags,
            restorer: action.restorer,
            mask: action.mask,
        }
    }
}

impl From<ActionRecord> for signal::Action {
    fn from(action: ActionRecord) -> Self {
        Self {
            handler: action.handler,
            flags: action.flags,
            restorer: action.restorer,
            mask: action.mask,
        }
    }
}

/// Queues a signal for native delivery to the current task. Allocation failures are retried,
/// because the sender has already dequeued the signal.
pub(crate) fn deliver(delivery: &signal::Delivery) -> Result {
    retry::during_shortage(|| signal::deliver(delivery))
}

/// Sends a signal that is to be delivered to its handler.
pub(crate) fn send(stream: &Stream, delivery: &signal::Delivery) -> Result {
    stream.send(
        0,
        &Signal {
            info: delivery.info,
            action: ActionRecord::from(delivery.action),
            blocked: delivery.blocked,
            saved: delivery.saved.unwrap_or(0),
            has_saved: u64::from(delivery.saved.is_some()),
        },
    )
}

/// Decodes a signal that a peer has sent.
pub(crate) fn read(frame: &Frame) -> Result<signal::Delivery> {
    let signal: Signal = frame.read()?;
    let delivery = signal::Delivery {
        info: signal.info,
        action: signal.action.into(),
        blocked: signal.blocked,
        saved: (signal.has_saved != 0).then_some(signal.saved),
    };
    delivery.has_handler().then_some(delivery).ok_or(EPROTO)
}

/// Sends the signal actions of the current process, with the mask of its first thread.
pub(crate) fn capture(sink: &impl ImageSink, blocked: u64) -> Result {
    let mut bytes = KVVec::new();
    for number in 1..=SIGNALS {
        let action = ActionRecord::from(signal::action(number));
        action.put(&mut Growing(&mut bytes)).map_err(|_| ENOMEM)?;
    }
    sink.send_part(&Signals {
        blocked,
        actions: Table::new(&bytes).map_err(|_| EINVAL)?,
    })
}

/// Installs the signal actions and the mask in the current guest.
pub(crate) fn install(frame: &Frame) -> Result {
    let signals: Signals<'_> = frame.read()?;
    for (number, action) in (1..).zip(signals.actions.iter()) {
        signal::set_action(number, action.map_err(|_| EPROTO)?.into());
    }
    signal::set_blocked(signals.blocked);
    Ok(())
}
