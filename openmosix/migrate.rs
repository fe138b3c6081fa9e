// SPDX-License-Identifier: GPL-2.0-only

//! The transaction that migrates a process.
//!
//! ```text
//!   home                                     target
//! 1 ClockRequest        ───────────────▶     a few times, while the process still runs
//!                       ◀───────────────     Clock
//!   Prepare             ───────────────▶     checks; nothing has changed yet
//!                       ◀───────────────     Ready, or Refused with a reason
//! 2 the image           ───────────────▶     creates the guest, which does not run
//!                       ◀───────────────     Installed, or Abort with a reason
//! 3 Join (page stream)  ───────────────▶
//!                       ◀───────────────     Done
//! 4 Commit              ───────────────▶
//!                       ◀───────────────     Committed
//! 5 Resume              ───────────────▶     the guest runs
//! ```
//!
//! The process stays where it was until home has received `Committed` for every member of its
//! [group](crate::process::group). The guest runs only after `Resume`, so two copies never run at
//! once. [`recall`] describes how a guest leaves its node.
//!
//! A process with one thread and next to no memory, such as a new program, *starts* on the target:
//!
//! ```text
//!   EarlyJoin, Prepare, the image  ─────▶     checks, and creates the guest, which runs
//!                                  ◀─────     Ready and Done; or Refused or Abort
//! ```
//!
//! Such a guest has no effect except through its deputy, which exists only after both replies. After
//! a failure the process continues at home, and what the guest has computed is discarded.

pub(crate) mod arrive;
pub(crate) mod clone;
pub(crate) mod depart;
pub(crate) mod recall;
pub(crate) mod request;

use crate::task_state::{
    Role,
    TaskState, //
};
use crate::{
    checkpoint,
    cluster,
    deputy::{
        self,
        receive::ReturnedThread,
        serve::{
            self,
            ServeEnd, //
        },
        Deputy, //
    },
    guest,
    link::{
        fatal_signal_pending,
        Connection,
        Deadline,
        Purpose, //
    },
    process::{
        log,
        Destination,
        Process, //
    },
    sys::{
        self,
        cpu::{
            self,
            Regs, //
        },
        mm::AddressSpace,
        signal,
        workqueue, //
    },
    syscall,
    wire::{
        id::NodeId,
        life::Kill, //
    }, //
};
use kernel::{
    prelude::*,
    sync::Arc,
    time::Delta, //
};

/// Milliseconds after which a thread at home checks again whether it has left the vDSO.
const VDSO_MS: i64 = 4;

/// Handles a connection that a peer has opened for a process. Does not wait for the peer.
pub(crate) fn incoming(connection: Arc<Connection>, purpose: Purpose, from: NodeId) {
    let note = move |result: Result| {
        if let Err(error) = result {
            pr_debug!("connection from node {from} ended: {error:?}\n");
        }
    };
    note(match purpose {
        Purpose::Process => {
            workqueue::spawn(move || note(arrive::leader::incoming(connection, from)))
        }
        Purpose::Pages => workqueue::spawn_stream(move || note(guest::pages::accept(connection))),
        _ => Err(EPROTO),
    });
}

/// The next step of the current task on its way to user mode.
pub(crate) enum NextStep {
    /// The task enters user mode.
    UserMode,
    /// The task has become a deputy, and calls [`run_deputy`].
    Serve(Arc<Deputy>),
}

/// Does the pending work of the current task's role before the task enters user mode.
#[inline(never)]
pub(crate) fn before_user_mode(state: &TaskState, regs: &mut Regs<'_>) -> NextStep {
    match state.role() {
        Role::Guest(guest) => {
            guest.resume(regs);
            NextStep::UserMode
        }
        Role::NewGuest(parent) => {
            match clone::connect_to_deputy(state, &parent) {
                Ok(thread) => thread.resume(regs),
                // The process cannot survive the loss of its home node.
                Err(_) => signal::kill_self(),
            }
            NextStep::UserMode
        }
        Role::NewDeputy(deputy) => {
            drop(state.set_role(Role::Deputy(deputy.clone())));
            NextStep::Serve(deputy)
        }
        // A deputy passes here after each call, and an arriving task is not a guest yet.
        Role::Deputy(_) | Role::Arriving => NextStep::UserMode,
        Role::Local => {
            let (process, thread) = (state.process(), state.thread());
            let was_stopped = sys::checkpoint::end_unstop();
            if !process.was_kicked() {
                return NextStep::UserMode;
            }
            if process.is_held() {
                return at_home(state, regs);
            }
            // Hide the kick from the program, whichever request caused it.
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
            } else if was_stopped && regs.is_rewound() && regs.repeat_futex_call() {
                let (nr, args) = regs.call();
                thread.restarts(nr, &args, Delta::ZERO);
            }
            // A stopped thread cannot leave the vDSO.
            if is_wanted(state.process()) && regs.in_vdso() && !was_stopped {
                let _ = sys::task::kick_later(Delta::from_millis(VDSO_MS));
                return NextStep::UserMode;
            }
            // An interrupted call has been rewound by now: any other number is a result.
            regs.keep_result();
            at_home(state, regs)
        }
    }
}

/// Returns whether the current task, which runs at home, must stop or migrate before user mode.
fn is_wanted(process: &Process) -> bool {
    let is_due = || process.due_request().is_some() && process.cooldown().remaining_ms() == 0;
    process.threads().quiescing().is_some()
        || (process.is_leader() && (process.is_summoned() || process.must_freeze() || is_due()))
}

/// Called before the current task enters a virtual machine, where its user registers are
/// unavailable. If the task must stop or migrate, it leaves its call as if a sleep was interrupted.
pub(crate) fn before_vm_entry(state: &TaskState) {
    if matches!(state.role(), Role::Local) && is_wanted(state.process()) {
        sys::task::leave_call();
    }
}

/// Stops a thread at home while its process quiesces, and lets the leader carry out requests.
fn at_home(state: &TaskState, regs: &mut Regs<'_>) -> NextStep {
    let (process, thread) = (state.process(), state.thread());
    let threads = process.threads();
    let is_quiescing = || threads.quiescing().is_some();
    loop {
        if process.is_held() {
            checkpoint::load::install_thread(process, thread);
            let is_next = || is_quiescing() || (process.is_leader() && process.must_freeze());
            let woken = threads.await_held(Deadline::NEVER, || is_next() || !process.is_held());
            if woken.is_err() || fatal_signal_pending() {
                return NextStep::UserMode;
            }
        }
        if threads.count() > 1 && regs.awaits_futex_next() {
            threads.begin_requeue(thread);
        }
        let lead = |regs| process.is_leader().then(|| lead(state, regs)).flatten();
        if let Some(deputy) = depart::thread::follow(state, regs).or_else(|| lead(regs)) {
            return NextStep::Serve(deputy);
        }
        if process.is_held() {
            continue;
        }
        threads.await_requeue(thread, is_quiescing);
        if is_quiescing() {
            continue;
        }
        let restarted = restart(state, regs);
        threads.end_requeue(thread);
        if restarted {
            return NextStep::UserMode;
        }
    }
}

/// Carries out the requests of the process, a freeze last. Returns the deputy if the process left.
fn lead(state: &TaskState, regs: &mut Regs<'_>) -> Option<Arc<Deputy>> {
    let process = state.process();
    if signal::stop_pending() {
        // The program would run for a moment on another node, so the requests wait for `SIGCONT`.
        sys::task::raise_resume();
    } else if let Some(deputy) = depart_on_request(state, regs) {
        return Some(deputy);
    }
    checkpoint::at_home(process, state.thread());
    None
}

/// Carries out the family's summons and the due requests. Returns the deputy if the process left.
fn depart_on_request(state: &TaskState, regs: &mut Regs<'_>) -> Option<Arc<Deputy>> {
    let process = state.process();
    let summons = process.take_summons();
    let mut deputy = summons.and_then(|(to, it)| depart::leader::depart(state, to, it, regs));
    // No further kick comes for a request that was queued behind another one.
    while deputy.is_none() && process.due_request().is_some() {
        let cooldown_ms = process.cooldown().remaining_ms();
        if cooldown_ms > 0 {
            process.kick_after(cooldown_ms);
            break;
        }
        depart::family::defer_request(process);
        match process.begin_request(|_| true)? {
            (Destination::Node(to), reservation) if Some(to) != cluster::id_self() => {
                deputy = depart::leader::depart(state, to, reservation, regs);
            }
            _ => process.already_there(),
        }
    }
    deputy
}

/// Restarts a call that only a kick has interrupted, without returning to user mode. There a signal
/// could be delivered before the call, and would fail to interrupt it.
///
/// Returns `false` if another kick has interrupted the call.
fn restart(state: &TaskState, regs: &mut Regs<'_>) -> bool {
    let thread = state.thread();
    if !regs.is_rewound() {
        // A signal handler has ended the unfinished call, if there is one.
        let _ = thread.end_unfinished();
        return true;
    }
    if signal::stop_pending() {
        // A stopped thread must not make the call. It returns here after `SIGCONT`.
        sys::task::raise_resume();
        return true;
    }
    if !thread.has_unfinished() {
        regs.make_rewound_call();
        return true;
    }
    let (nr, args) = regs.call();
    let ip = regs.place().ip.wrapping_add(cpu::SYSCALL_LEN);
    if !syscall::is_nestable(nr) {
        // Only a forged image has progress for such a call. User mode repeats it.
        let _ = thread.end_unfinished();
        return true;
    }
    if !sys::seccomp::permits(nr, &args, ip) {
        // Another thread has added a filter. The call ends with what it has transferred so far.
        if let Some(done) = thread.end_unfinished() {
            regs.end_rewound_call(done);
        }
        return true;
    }
    signal::forget_kick();
    if is_wanted(state.process()) {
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

/// The event that ends a deputy.
pub(crate) enum DeputyEnd {
    /// The thread has returned home.
    Returned(KBox<ReturnedThread>),
    /// The thread has migrated to another node, and has a new deputy.
    Relayed(Arc<Deputy>),
    /// `execve()` has replaced the program with one that runs at home.
    Replaced,
    /// The guest is lost, or the process has been killed.
    Lost,
}

/// Serves the guest until the deputy ends. The task may die in here.
#[inline(never)]
pub(crate) fn run_deputy(state: &TaskState, deputy: &Deputy) -> DeputyEnd {
    let process = state.process();
    let error = loop {
        let end = match serve::serve(deputy, process) {
            Ok(ServeEnd::Quiesced(stopped)) => recall::run(state, deputy, stopped),
            Ok(ServeEnd::Replaced) => deputy
                .end_after_exec(process)
                .map(|()| Some(DeputyEnd::Replaced)),
            // The exit needs the call stream, to fetch deferred writes and to end the guest.
            Err(error) if error == EINTR && fatal_signal_pending() => return DeputyEnd::Lost,
            Err(error) => Err(error),
        };
        match end {
            Ok(Some(end)) => return end,
            Ok(None) => {}
            Err(error) => break error,
        }
    };
    if fatal_signal_pending() {
        // Without this message the guest would report the loss of its home node.
        let _ = deputy.stream().send(0, &Kill {});
    }
    deputy.kill_after(error);
    // The page stream stays open for the exit protocol, and for the parent of a `vfork()` child.
    deputy.stream().close();
    DeputyEnd::Lost
}

/// Changes the task's role after its deputy has ended. This may free the deputy.
#[inline(never)]
pub(crate) fn finish_deputy(state: &TaskState, end: DeputyEnd, regs: &mut Regs<'_>) -> NextStep {
    match end {
        DeputyEnd::Returned(returned) => {
            drop(state.set_role(Role::Local));
            // The kicks of a deputy have interrupted no call of the program.
            let _ = sys::task::take_kick();
            if let Err(error) = returned.install(state.thread()) {
                log::kill_current(fmt!("it has returned with invalid registers: {error:?}"));
            }
            if let Some(child) = state.thread().vfork_child() {
                // The wait fails only if this process is killed.
                let _ = child.vfork().await_child();
            }
            if state.thread().has_unfinished() && regs.ended_call().is_some() {
                // The restarted call saves the current mask and installs its own again.
                signal::end_call_mask();
                regs.repeat_call();
                return at_home(state, regs);
            }
            // Signals and restarts are handled before the next migration request.
            sys::task::raise_resume();
            NextStep::UserMode
        }
        DeputyEnd::Relayed(next) => {
            drop(state.set_role(Role::Deputy(next.clone())));
            NextStep::Serve(next)
        }
        DeputyEnd::Replaced => {
            drop(state.set_role(Role::Local));
            // The kicks of a deputy have interrupted no call of the program.
            let _ = sys::task::take_kick();
            state.process().threads().cancel_recall();
            state.process().leave_family();
            if deputy::table::recall_object_users().is_err() && !fatal_signal_pending() {
                // The new program would see shared objects without their contents.
                log::kill_current(fmt!("cannot recall the shared memory that it has open"));
            }
            state.process().exec_at_home(sys::task::is_dumpable());
            at_home(state, regs)
        }
        DeputyEnd::Lost => NextStep::UserMode,
    }
}

/// Cleans up after a task that exits.
pub(crate) fn ended(state: &TaskState) {
    let is_last = state.process().threads().leave() == 0;
    match state.role() {
        Role::Guest(guest) => guest.ended(is_last),
        Role::Deputy(deputy) | Role::NewDeputy(deputy) => {
            if sys::task::is_killed() {
                deputy::usage::last_poll(&deputy, state.process());
            }
            // The robust futexes are in the guest's memory, so home must not walk the list.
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
    state.process().replace_exited_leader();
}

/// Runs the exit protocol in the last thread of a process, if the process is away.
fn release_memory(state: &TaskState) {
    let process = state.process();
    match state.role() {
        // After `execve()` the deputy's address space is no longer the current one.
        Role::Deputy(deputy) | Role::NewDeputy(deputy) => {
            if !deputy.is_vfork_child() {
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
