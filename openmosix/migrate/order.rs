// SPDX-License-Identifier: GPL-2.0-only

//! A process is told where to go.
//!
//! Its target is asked first, by a worker: a process whose target refuses, or cannot be reached, never notices. An order
//! that comes meanwhile waits for the answer, so that a process moves however often it is told to.

use super::{
    gather,
    task_state::{
        Role,
        TaskState, //
    }, //
};
use crate::{
    deputy::onward,
    process::{
        record::Timer,
        stay::Stay,
        target::{
            words,
            Failure,
            Reservation,
            Target, //
        },
        Destination,
        Order, //
    },
    sys::{
        self,
        mm::AddressSpace,
        workqueue, //
    },
    wire::id::NodeId, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Gives a process an order. May sleep, but not for the target.
pub(crate) fn give(state: &Arc<TaskState>, order: Order) {
    let process = state.process();
    let tells_itself = sys::task::is_current(&process.task());
    if tells_itself {
        // A task that tells itself to go expects to be there next.
        process.rests_no_more();
        if order.to != Destination::Home && !order.at_exec && matches!(state.role(), Role::Local) {
            process.prepare_own_request();
        }
    }
    match order.to {
        // There is little to move after an exec, and nothing that could be kept from running.
        Destination::Node(to) if !order.at_exec && !tells_itself => {
            if process.reserve_target(order) {
                begin(state, to);
            }
        }
        _ => process.set_order(order),
    }
}

/// Has the target of an order asked, after [`reserve_target`](crate::process::Process::reserve_target).
pub(crate) fn begin(state: &Arc<TaskState>, to: NodeId) {
    let asker = state.clone();
    let work = move || ask(&asker, to);
    if workqueue::spawn(work).is_err() {
        // It asks by itself.
        state.process().target_accepted(None);
    }
}

/// Asks the target of an order.
fn ask(state: &TaskState, to: NodeId) {
    let process = state.process();
    if process.is_moving() {
        // The target may be the same, which would take the move for given up. The process asks after that.
        return process.target_accepted(None);
    }
    let timer = Timer::start(process.next_epoch(), process.node(), to.get());
    let agreed = match resident(state, to) {
        // It is there, or has a stay reason, which it may have lost by the time it gets to it.
        Ok(None) => return process.target_accepted(None),
        Ok(Some(resident)) => {
            process.moves_on(timer.record());
            Target::ask(process, resident, to, &timer)
                .and_then(|target| Reservation::new(target, timer.clone()).map_err(words))
                .and_then(|agreed| call_others(state, to).map(|()| agreed))
        }
        Err(failure) => Err(failure),
    };
    match agreed {
        Ok(agreed) => process.target_accepted(Some(agreed)),
        Err(failure) => process.target_refused(timer.failed(failure)),
    }
}

/// Calls those along without whom a process cannot leave home.
fn call_others(state: &TaskState, to: NodeId) -> Result<(), Failure> {
    let process = state.process();
    if !matches!(state.role(), Role::Local) || !process.uses_familys() {
        return Ok(());
    }
    let mm = AddressSpace::of(&process.task()).ok_or("the process has ended")?;
    gather::call_others(process, &mm, to).map(drop)
}

/// Bytes of memory that go with a process; none if it has to look by itself whether it may go.
fn resident(state: &TaskState, to: NodeId) -> Result<Option<u64>, Failure> {
    let task = &state.process().task();
    match state.role() {
        Role::Local => {
            state.process().await_shared_use();
            let mm = AddressSpace::of(task).ok_or("the process has ended")?;
            let stay = state.process().stay(&mm);
            match stay.lasting() {
                // A call that it sleeps in is not to be interrupted for that.
                Some(reason) => Err(reason),
                None => Ok((!stay.is_any()).then(|| mm.needed())),
            }
        }
        Role::Deputy(deputy) => {
            let stay = Stay::of(task, Some(deputy.mm())).without_sharing();
            if let Some(reason) = stay.lasting() {
                return Err(reason);
            }
            if stay.is_any() || deputy.node() == to {
                return Ok(None);
            }
            match onward::resident(&deputy, state.process()) {
                // Another program has just begun, at home.
                Err(_) if deputy.pages().is_over() => Ok(None),
                resident => resident.map(Some),
            }
        }
        Role::NewDeputy(_) | Role::Guest(_) | Role::NewGuest(_) | Role::Arriving => Ok(None),
    }
}
