// SPDX-License-Identifier: GPL-2.0-only

//! The handshake between the two halves of a task that is cloned while its process is away. Neither
//! half runs before the handshake.
//!
//! ```text
//! half at home                               half on the parent's node
//!   Join (its call stream)  ───────────▶
//!   Forked, if it is a child  ───────────▶
//!                           ◀───────────    Installed; Ready if it has memory of its own
//!   Join (its page stream)  ───────────▶    runs
//!                           ◀───────────    Done
//! ```
//!
//! If the half at home is killed meanwhile, it sends `Kill` in place of its next message.

pub(super) mod home;

use crate::{
    balance::{
        admission::Offer,
        load::metric::PROCESS, //
    },
    cluster,
    deputy::{
        self,
        memory::PageStream,
        Deputy, //
    },
    guest::{
        rpc::HomeRpc,
        table,
        thread::GuestThread, //
    },
    limits,
    link::{
        stream::Stream,
        Deadline,
        Purpose,
        Wait, //
    },
    process::{
        clock,
        target::Token, //
    },
    retry,
    sys::{
        self,
        fsnotify::FileWatch,
        machine::now_ms,
        mm::AddressSpace,
        workqueue, //
    },
    task_state::{
        Role,
        TaskState, //
    },
    wire::{
        id::NodeId,
        image::Installed,
        life::{
            Forked,
            Kill, //
        },
        pages::Done,
        prepare::{
            Join,
            Ready, //
        },
        Kind, //
    },
};
use core::cell::Cell;
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds between attempts to connect to an unreachable node.
const REDIAL_MS: u32 = 20;

/// A connection to the guest's node that has not carried a `Join` yet.
struct Dialled {
    stream: Stream,
    since_ms: u64,
}

impl Dialled {
    /// Connects to the node of `parent`. The guest is waiting, so this retries until `deadline`. If
    /// that node is lost, the parent is lost too.
    fn new(parent: &Deputy, deadline: Deadline) -> Result<Self> {
        let (node, stream) = (parent.node(), parent.stream());
        let dial = |deadline| Self::to(node, stream.epoch(), deadline);
        retry::extended(deadline, || stream.connection().is_patient(), dial)
    }

    fn to(node: NodeId, epoch: u32, deadline: Deadline) -> Result<Self> {
        let dial = || cluster::dial(node, Purpose::Pages, limits::DIAL_MS);
        let connection = retry::on_error(deadline, REDIAL_MS, |error| error != EINTR, dial)?;
        Ok(Self {
            stream: Stream::new(connection, epoch),
            since_ms: now_ms(),
        })
    }

    /// Runs `exchange`, which begins with `Join`. The guest's node closes a connection on which an
    /// outage has delayed that message, so the exchange is then repeated on a new connection.
    fn join<T>(
        mut self,
        parent: &Deputy,
        deadline: Deadline,
        exchange: impl Fn(&Stream) -> Result<T>,
    ) -> Result<(Stream, T)> {
        loop {
            let result = exchange(&self.stream);
            let is_late = now_ms().saturating_sub(self.since_ms) >= u64::from(limits::JOIN_MS / 2);
            let is_dropped = is_late && !self.stream.connection().is_open();
            match result {
                Err(error) if error != ECANCELED && is_dropped && !deadline.is_over() => {
                    self = Self::new(parent, deadline)?;
                }
                result => return Ok((self.stream, result?)),
            }
        }
    }
}

/// Connects the current task, the new half at home, to its guest. `files` is the file watch of a
/// child with its own address space.
///
/// # Errors
///
/// `ECANCELED` if the guest could not be created.
fn connect_to_guest(state: &TaskState, files: Option<Arc<FileWatch>>) -> Result {
    let mm = AddressSpace::current()?;
    let parent = deputy::table::first_deputy(&mm).ok_or(ESRCH)?;
    let joined = Cell::new(None);
    let connected = shake_hands(state, &parent, files, &joined);
    if connected == Err(EINTR) {
        // If this fails, the guest sees the end of its stream, or times out.
        let _ = match joined.take() {
            Some(stream) => stream.send(0, &Kill {}),
            None => cancel_guest(&parent),
        };
    }
    connected
}

/// Ends the guest of the current task, which has been killed and therefore cannot connect to it.
fn cancel_guest(parent: &Deputy) -> Result {
    let (node, epoch) = (parent.node(), parent.stream().epoch());
    let (token, (_, id)) = (parent.pages().token(), sys::task::id(&sys::task::current()));
    let cancel = move || {
        let Dialled { stream, .. } = Dialled::to(node, epoch, Deadline::ms(limits::JOIN_MS))?;
        stream.send(0, &Join { token, id })?;
        stream.send(0, &Kill {})?;
        // The connection must stay open until that node has read both.
        stream.recv(Wait::Killable, Deadline::ms(limits::JOIN_MS))
    };
    workqueue::spawn(move || drop(cancel()))
}

/// Does the part of the half at home. Stores the call stream in `joined` once it has carried `Join`.
fn shake_hands(
    state: &TaskState,
    parent: &Deputy,
    files: Option<Arc<FileWatch>>,
    joined: &Cell<Option<Stream>>,
) -> Result {
    let deadline = Deadline::ms(limits::PEER_TIMEOUT_MS);
    let dial = || Dialled::new(parent, deadline);
    let pages = files.as_ref().map(|_| dial()).transpose()?;
    let me = sys::task::current();
    let (token, id) = (parent.pages().token(), sys::task::id(&me).1);
    let is_child = sys::task::is_process(&me);
    let (stream, token) = dial()?.join(parent, deadline, |stream| {
        let together = stream.connection().together();
        stream.send(0, &Join { token, id })?;
        joined.set(Some(stream.clone()));
        if is_child {
            let pid = u32::try_from(me.pid())?;
            stream.send(0, &Forked { pid })?;
        }
        drop(together);
        recv_guest_reply(stream)
    })?;
    let thread = state.thread().clone();
    let deputy = match (files, pages, token) {
        (Some(files), Some(pages), Some(token)) => {
            let deadline = Deadline::ms(limits::PEER_TIMEOUT_MS);
            let (pages, ()) = pages.join(parent, deadline, |pages| {
                pages.send(0, &Join { token, id: 0 })?;
                pages.recv_message(deadline, |_: Done| Ok(()))
            })?;
            let deputy =
                parent.new_forked(thread, stream, PageStream::new(pages, token)?, files)?;
            deputy::table::replace(&deputy);
            deputy
        }
        (None, None, None) => parent.new_sharing_mm(thread, stream, is_child)?,
        _ => return Err(EPROTO),
    };
    drop(state.set_role(Role::NewDeputy(deputy)));
    sys::task::raise_resume();
    Ok(())
}

/// Receives the new guest's reply. Returns its token if it has its own address space.
fn recv_guest_reply(stream: &Stream) -> Result<Option<Token>> {
    let frame = stream.recv(Wait::Killable, Deadline::ms(limits::IMAGE_PART_MS))?;
    match frame.kind() {
        Kind::Installed => frame.read::<Installed>().map(|_| None),
        Kind::Ready => Ok(Some(frame.read::<Ready>()?.token)),
        Kind::Refused => Err(ECANCELED),
        _ => Err(EPROTO),
    }
}

/// Connects the current task, which `parent` has just cloned, to its deputy. Called on the first
/// return to user mode.
pub(super) fn connect_to_deputy(
    state: &TaskState,
    parent: &GuestThread,
) -> Result<Arc<GuestThread>> {
    sys::guest::sandbox()?;
    let guest = parent.guest();
    sys::task::set_cpus(guest.cpus());
    let me = sys::task::current();
    let is_child = sys::task::is_process(&me);
    let (_, id) = sys::task::id(&me);
    let deadline = Deadline::ms(limits::PEER_TIMEOUT_MS);
    let await_stream = |deadline| guest.threads().await_stream(id, deadline);
    let stream = retry::extended(deadline, || parent.is_link_patient(), await_stream)?;
    let rpc = HomeRpc::new(stream.clone())?;
    let deadline = deadline.max(Deadline::ms(limits::ANSWER_MS));
    let pid = is_child
        .then(|| stream.recv_message(deadline, |forked: Forked| Ok(forked.pid)))
        .transpose()?;
    let (process, thread) = (state.process().clone(), state.thread().clone());
    let thread = match pid.filter(|_| !guest.owns_current_mm()) {
        Some(pid) => {
            let child = guest.fork(pid, rpc.clone())?;
            let thread = GuestThread::new(child.clone(), process, thread, rpc, None, false)?;
            thread.inherit_from(parent);
            table::add(child.clone())?;
            drop(state.set_role(Role::Guest(thread.clone())));
            account_fork(&child);
            let token = child.token();
            guest.threads().ended();
            guest.release(true);
            let isa = (*cluster::isa::own()).into();
            let clock = clock::now();
            stream.send(
                0,
                &Ready {
                    token,
                    isa,
                    clock,
                    delay_ns: 0,
                    commit_limit: sys::room::commit_limit(),
                },
            )?;
            thread
        }
        None => {
            if !is_child {
                guest.confine();
            }
            guest.channels().add(rpc.clone())?;
            let thread = GuestThread::new(guest.clone(), process, thread, rpc, None, is_child)?;
            drop(state.set_role(Role::Guest(thread.clone())));
            stream.send(0, &Installed { pages: 0 })?;
            thread
        }
    };
    thread.set_ids(id, if is_child { id } else { 0 });
    if is_child {
        thread.begin_quiet(parent);
    }
    sys::task::intercept();
    thread.watch();
    Ok(thread)
}

/// Accounts for a forked guest, which has bypassed admission.
fn account_fork(guest: &crate::guest::Guest) {
    let offer = Offer {
        believed: 0,
        share: PROCESS,
        resident: guest.resident(),
        ordered: true,
    };
    guest.set_arrived(offer.share);
    cluster::with(|balancer| balancer.born(&offer));
}
