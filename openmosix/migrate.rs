// SPDX-License-Identifier: GPL-2.0-only

//! The transaction that moves a process.
//!
//! ```text
//!   home                                       target
//! 1 ClockAsked       ───────────────────▶      a few times; the process does not notice yet
//!                    ◀───────────────────      Clock
//!   Prepare          ───────────────────▶      checks; nothing has been changed yet
//!                    ◀───────────────────      Ready, or Refused with a reason
//! 2 the image        ───────────────────▶      makes the guest; nothing of it runs
//!                    ◀───────────────────      Installed, or Abort with a reason
//! 3 Join (page stream) ───────────────────▶
//!                    ◀───────────────────      Done
//! 4 Commit           ───────────────────▶
//!                    ◀───────────────────      Committed
//!   becomes the deputy, frees the memory
//! 5 Resume           ───────────────────▶      the guest runs
//! ```
//!
//! The process is home's until home has read `Committed`: any failure before leaves it running there,
//! and the guest ends without ever having run. From then on it is the target's. The guest does not run
//! before it is told so in step 5, so at no instant do both. The way back is in [`crate::deputy::receive`], the
//! way from node to node in [`relay`].

pub(crate) mod arrive;
pub(crate) mod depart;
pub(crate) mod follow;
pub(crate) mod follower;
pub(crate) mod gather;
pub(crate) mod newborn;
pub(crate) mod order;
pub(crate) mod relay;
pub(crate) mod task_state;

use crate::{
    cluster,
    deputy::{
        self,
        receive::Arrived,
        serve::{
            self,
            Left, //
        },
        Deputy, //
    },
    guest,
    link::{
        Connection,
        Purpose, //
    },
    process::{
        log::Name,
        Destination,
        Process, //
    },
    sys::{
        self,
        cpu::Regs,
        mm::AddressSpace,
        signal,
        workqueue, //
    },
    wire::id::NodeId, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};
use task_state::{
    Role,
    TaskState, //
};

/// A peer has opened a connection for a process. Called in a worker, may sleep for some time.
pub(crate) fn incoming(connection: Arc<Connection>, purpose: Purpose, from: NodeId) {
    let note = move |result: Result| {
        if let Err(error) = result {
            pr_debug!("a connection from node {from} ended: {error:?}\n");
        }
    };
    note(match purpose {
        Purpose::Process => arrive::incoming(connection, from),
        Purpose::Pages => workqueue::spawn_stream(move || note(guest::pages::accept(connection))),
        _ => Err(EPROTO),
    });
}

/// The next step of the current task on its way to user mode.
pub(crate) enum NextStep {
    /// It goes there.
    UserMode,
    /// It has become a deputy: [`live`].
    Live(Arc<Deputy>),
}

/// Carries out what a process was told, when it is about to enter user mode.
#[inline(never)]
pub(crate) fn before_user_mode(state: &TaskState, regs: &mut Regs<'_>) -> NextStep {
    match state.role() {
        Role::Guest(guest) => {
            guest.attend(regs);
            NextStep::UserMode
        }
        Role::NewGuest(parent) => {
            match newborn::meet_deputy(state, &parent) {
                Ok(thread) => thread.attend(regs),
                // Home is lost, and with it the process.
                Err(_) => signal::kill_self(),
            }
            NextStep::UserMode
        }
        Role::NewDeputy(deputy) => {
            drop(state.set_role(Role::Deputy(deputy.clone())));
            NextStep::Live(deputy)
        }
        // A deputy passes here after each call; an arriving task has not arrived.
        Role::Deputy(_) | Role::Arriving => NextStep::UserMode,
        Role::Local => {
            let (process, thread) = (state.process(), state.thread());
            if !process.was_kicked() {
                return NextStep::UserMode;
            }
            // The program must not see that an order came, whichever it was.
            if let Some(slept) = sys::task::take_kick() {
                let early = match regs.ended_call() {
                    Some((nr, args, result)) => thread.ended_early(nr, &args, result, slept),
                    None => regs.is_interrupted() && !signal::pending(),
                };
                if early {
                    regs.repeat_call();
                } else if regs.is_rewound() {
                    regs.repeat_futex_call();
                    let (nr, args) = regs.call();
                    thread.restarts(nr, &args, slept);
                }
            }
            if is_called(state) && regs.in_vdso() {
                let _ = sys::task::kick_later(1);
                return NextStep::UserMode;
            }
            // An interrupted call has been rewound by now: any other number is a result.
            regs.keep_result();
            at_home(state, regs)
        }
    }
}

/// Whether the current task, which is at home, has something to do before it goes to user mode: to stand still, or to
/// carry out an order for its process.
fn is_called(state: &TaskState) -> bool {
    let process = state.process();
    let goes = || process.has_order() && process.rest_ms() == 0;
    let has_to_go = || process.is_called_along() || goes();
    process.is_halting() || (sys::task::is_current(&process.task()) && has_to_go())
}

/// The current task is about to enter a virtual machine, and its registers are not at hand. If there is an order it
/// comes out of the call that it is in, as if it had slept there.
pub(crate) fn before_machine(state: &TaskState) {
    if matches!(state.role(), Role::Local) && is_called(state) {
        sys::task::leave_call();
    }
}

/// Has a thread at home stand still with the others, and one of them carry out the orders of the process.
fn at_home(state: &TaskState, regs: &mut Regs<'_>) -> NextStep {
    let (process, thread) = (state.process(), state.thread());
    loop {
        if process.threads() > 1 && regs.awaits_futex_next() {
            process.rejoins(thread);
        }
        if let Some(deputy) = process.stand(|party| follow::follow(state, party, regs)) {
            return NextStep::Live(deputy);
        }
        let stands_for_all = sys::task::is_current(&process.task());
        let family = stands_for_all.then(|| process.follow_family());
        if let Some((family, agreed)) = family.flatten() {
            if let Some(deputy) = depart::depart(state, family.to, agreed, regs) {
                return NextStep::Live(deputy);
            }
        }
        let goes = stands_for_all && process.rest_ms() == 0;
        if goes {
            gather::await_others(process);
        } else if stands_for_all && process.has_order() {
            process.kick_after(process.rest_ms());
        }
        let order = goes.then(|| process.take_order()).flatten();
        let had_order = order.is_some();
        match order {
            Some((Destination::Node(to), agreed)) if Some(to) != cluster::id_self() => {
                if let Some(deputy) = depart::depart(state, to, agreed, regs) {
                    return NextStep::Live(deputy);
                }
            }
            Some(_) => process.stays(),
            None => {}
        }
        if had_order && process.has_order() {
            // No further kick comes for an order that was queued behind that one.
            continue;
        }
        process.await_rejoined(thread, || process.is_halting());
        if process.is_halting() {
            continue;
        }
        let restarted = restart(state, regs);
        process.rejoined(thread);
        if restarted {
            return NextStep::UserMode;
        }
    }
}

/// Makes a call that was ended by nothing but a kick once more, here and now: on the way through user mode a
/// signal would come before the call, and not end it. False if it was kicked again before it was done.
fn restart(state: &TaskState, regs: &mut Regs<'_>) -> bool {
    let thread = state.thread();
    if !regs.is_rewound() {
        // If there is an unfinished one, a handler has ended it.
        let _ = thread.end_unfinished();
        return true;
    }
    if !thread.has_unfinished() {
        regs.make_rewound_call();
        return true;
    }
    let (nr, args) = regs.call();
    signal::forget_kick();
    if is_called(state) {
        return false;
    }
    let result = thread.run_call(nr, &args, &args);
    if thread.has_unfinished() {
        signal::end_call_mask();
        return false;
    }
    regs.end_rewound_call(result);
    true
}

/// How the life of a deputy ended.
pub(crate) enum DeputyEnd {
    /// Its guest came home.
    Whole(KBox<Arrived>),
    /// Its guest is on another node, and has another deputy.
    Onward(Arc<Deputy>),
    /// Its program has given way to another one, which is whole.
    Replaced,
    /// Its guest is lost.
    Lost,
}

/// The life of a deputy.
#[inline(never)]
pub(crate) fn live(deputy: &Deputy, process: &Process) -> DeputyEnd {
    let error = loop {
        match serve::serve(deputy, process) {
            Ok(Left::Home(arrived)) => {
                deputy.dismiss();
                return DeputyEnd::Whole(arrived);
            }
            Ok(Left::Onward(mut reservation)) => {
                match relay::pass_on(&mut reservation, deputy, process) {
                    Ok(Some(next)) => return DeputyEnd::Onward(next),
                    // The process goes on where it was.
                    Ok(None) => {}
                    Err(error) => break error,
                }
            }
            Ok(Left::Replaced) => match deputy.give_up(process) {
                Ok(()) => return DeputyEnd::Replaced,
                Err(error) => break error,
            },
            Err(error) => break error,
        }
    };
    if !crate::link::fatal_signal_pending() {
        pr_warn!(
            "process {} ({}) lost its guest on node {}, which was silent for {} s: {:?}\n",
            process.task().pid(),
            Name(sys::task::comm(&process.task())),
            deputy.node(),
            deputy.stream().connection().silence_s(),
            error
        );
        signal::kill_self();
    }
    // The page stream stays open for the exit protocol, and for the parent of a `vfork()` child.
    deputy.stream().close();
    DeputyEnd::Lost
}

/// Takes the step after the life of a deputy, which may be gone after this.
#[inline(never)]
pub(crate) fn settle(state: &TaskState, end: DeputyEnd, regs: &mut Regs<'_>) -> NextStep {
    match end {
        DeputyEnd::Whole(arrived) => {
            drop(state.set_role(Role::Local));
            // Those of a deputy have ended no call of the program.
            let _ = sys::task::take_kick();
            let timer = arrived.timer.clone();
            arrived.go_on_waiting(state.thread());
            if arrived.install().is_err() {
                // Registers that no program can have: the peer is not what it seemed.
                signal::kill_self();
            }
            if let Some(timer) = timer {
                state.process().arrived(timer.done());
            }
            if let Some(child) = state.thread().vfork_child() {
                // The wait fails only if this process is killed.
                let _ = child.vfork().await_child();
            }
            if state.thread().has_unfinished() && regs.ended_call().is_some() {
                // It makes its mask anew, and saves the one that is there then.
                signal::end_call_mask();
                regs.repeat_call();
                return at_home(state, regs);
            }
            // Signals and restarts come first; then the next order, if there is one.
            sys::task::raise_resume();
            NextStep::UserMode
        }
        DeputyEnd::Onward(next) => {
            drop(state.set_role(Role::Deputy(next.clone())));
            NextStep::Live(next)
        }
        DeputyEnd::Replaced => {
            drop(state.set_role(Role::Local));
            // Those of a deputy have ended no call of the program.
            let _ = sys::task::take_kick();
            state.process().leave_family();
            if deputy::table::bring_objects().is_err() {
                // It would find nothing in them.
                signal::kill_self();
            }
            state.process().begins_anew(sys::task::is_dumpable());
            at_home(state, regs)
        }
        DeputyEnd::Lost => NextStep::UserMode,
    }
}

/// The task of a process ends.
pub(crate) fn ended(state: &TaskState) {
    let is_last = state.process().thread_ends() == 0;
    match state.role() {
        Role::Guest(guest) => guest.ended(is_last),
        Role::Deputy(deputy) | Role::NewDeputy(deputy) => {
            if sys::task::is_killed() {
                serve::last_look(&deputy);
            }
            // Its locks are its guest's, and are not looked for at home.
            sys::task::clear_robust_list();
        }
        Role::NewGuest(parent) if is_last => parent.guest().release(true),
        Role::Local | Role::Arriving | Role::NewGuest(_) => {}
    }
    if is_last {
        release_memory(state);
        state.process().leave_family();
    }
    if let Role::Deputy(deputy) | Role::NewDeputy(deputy) = state.set_role(Role::Local) {
        deputy.dismiss_thread();
    }
    if let Some(child) = state.thread().vfork_child() {
        child.vfork().orphan();
    }
    state.process().vfork().complete();
    state.process().left();
}

/// Runs the exit protocol in the last thread of a process, if the process is away.
fn release_memory(state: &TaskState) {
    let process = state.process();
    match state.role() {
        // After `execve()` the deputy's address space is no longer the current one.
        Role::Deputy(deputy) | Role::NewDeputy(deputy) => {
            if !deputy.borrows() {
                deputy.exit(process);
            }
            deputy::table::leave(deputy.mm());
        }
        // The last thread may have been killed before it became a deputy.
        Role::Local if deputy::table::count() > 0 => {
            let Ok(mm) = AddressSpace::current() else {
                return;
            };
            let own = deputy::table::first_deputy(&mm).filter(|first| first.mm().id() == mm.id());
            if let Some(first) = own.filter(|_| !process.vfork().is_child()) {
                first.exit(process);
            }
            deputy::table::leave(&mm);
        }
        _ => {}
    }
}
