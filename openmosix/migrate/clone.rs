// SPDX-License-Identifier: GPL-2.0-only

//! A thread or a child is born while its process is away: its two halves meet before either does anything.
//!
//! ```text
//! half at home                               half where its parent runs
//!   Join (its call stream)  ───────────▶
//!   Forked, if it is a child  ───────────▶
//!                           ◀───────────    Installed; Ready if it has memory of its own
//!   Join (its page stream)  ───────────▶    runs
//!                           ◀───────────    Done
//! ```

use super::{
    arrive::COMMIT_MS,
    task_state::{
        Role,
        TaskState, //
    }, //
};
use crate::{
    balance::{
        admission::Offer,
        load::metric::PROCESS, //
    },
    cluster,
    deputy::{
        self,
        memory::PageStream, //
    },
    guest::{
        rpc::HomeRpc,
        table,
        thread::GuestThread, //
    },
    limits,
    link::{
        stream::Stream,
        Connection,
        Deadline,
        Purpose,
        Wait, //
    },
    process::target::Token,
    sys::{
        self,
        fsnotify::FileWatch,
        mm::AddressSpace,
        wait::sleep_ms, //
    },
    wire::{
        image::Installed,
        life::Forked,
        pages::Done,
        prepare::{
            Join,
            Ready, //
        },
        Kind, //
    },
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds until a node is called again that could not be reached.
const AGAIN_MS: u32 = 20;

/// The current task is the half at home: meets the other one. `files` are watched for a child with memory of its own.
///
/// # Errors
///
/// `ECANCELED` if there will be no other half.
pub(crate) fn meet_guest(state: &TaskState, files: Option<Arc<FileWatch>>) -> Result {
    let mm = AddressSpace::current()?;
    let parent = deputy::table::first_deputy(&mm).ok_or(ESRCH)?;
    let patience = Deadline::ms(limits::PEER_TIMEOUT_MS);
    let dial = || loop {
        // The other half waits. If that node is lost, so is the parent.
        match Connection::dial(parent.node(), Purpose::Pages, limits::DIAL_MS) {
            Err(error) if error != EINTR && !patience.is_over() => sleep_ms(AGAIN_MS)?,
            dialled => return dialled,
        }
    };
    let epoch = parent.stream().epoch();
    let pages = files.as_ref().map(|_| dial()).transpose()?;
    let stream = Stream::new(dial()?, epoch);
    let together = stream.connection().together();
    let me = sys::task::current();
    let (token, id) = (parent.pages().token(), sys::task::id(&me).1);
    stream.send(0, &Join { token, id })?;
    let is_child = sys::task::is_process(&me);
    if is_child {
        let pid = u32::try_from(me.pid())?;
        stream.send(0, &Forked { pid })?;
    }
    drop(together);
    let token = hear_other(&stream)?;
    let thread = state.thread().clone();
    let deputy = match (files, pages, token) {
        (Some(files), Some(connection), Some(token)) => {
            let pages = Stream::new(connection, epoch);
            pages.send(0, &Join { token, id: 0 })?;
            pages.recv_message(Deadline::ms(limits::ANSWER_MS), |_: Done| Ok(()))?;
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

/// The answer of the half that will run; with a secret if it has memory of its own.
fn hear_other(stream: &Stream) -> Result<Option<Token>> {
    let frame = stream.recv(Wait::Killable, Deadline::ms(limits::IMAGE_PART_MS))?;
    match frame.kind() {
        Kind::Installed => frame.read::<Installed>().map(|_| None),
        Kind::Ready => Ok(Some(frame.read::<Ready>()?.token)),
        Kind::Refused => Err(ECANCELED),
        _ => Err(EPROTO),
    }
}

/// The current task was made by `parent`, and is on its way to user mode: meets the half at home.
pub(super) fn meet_deputy(state: &TaskState, parent: &GuestThread) -> Result<Arc<GuestThread>> {
    sys::guest::sandbox()?;
    let guest = parent.guest();
    sys::task::set_cpus(guest.cpus());
    let me = sys::task::current();
    let is_child = sys::task::is_process(&me);
    let (_, id) = sys::task::id(&me);
    let stream = guest.threads().answer(id, Deadline::ms(COMMIT_MS))?;
    let line = HomeRpc::new(stream.clone())?;
    let pid = is_child
        .then(|| stream.recv_message(Deadline::ms(COMMIT_MS), |born: Forked| Ok(born.pid)))
        .transpose()?;
    let (process, thread) = (state.process().clone(), state.thread().clone());
    let thread = match pid.filter(|_| !guest.lends_memory()) {
        Some(pid) => {
            let child = guest.part(pid, line.clone())?;
            let thread = GuestThread::new(child.clone(), process, thread, line, None, false)?;
            thread.goes_on_from(parent);
            table::add(child.clone())?;
            drop(state.set_role(Role::Guest(thread.clone())));
            count(&child);
            let token = child.token();
            guest.threads().ended();
            guest.release(true);
            stream.send(0, &Ready { token })?;
            thread
        }
        None => {
            if !is_child {
                guest.confine();
            }
            guest.lines().add(line.clone())?;
            let thread = GuestThread::new(guest.clone(), process, thread, line, None, is_child)?;
            drop(state.set_role(Role::Guest(thread.clone())));
            stream.send(0, &Installed { pages: 0 })?;
            thread
        }
    };
    thread.has_ids(id, if is_child { id } else { 0 });
    sys::task::intercept();
    stream
        .connection()
        .notify(Some(sys::task::current().into()));
    Ok(thread)
}

/// This node has one more guest, for which it was not asked.
fn count(guest: &crate::guest::Guest) {
    let offer = Offer {
        believed: 0,
        share: PROCESS,
        resident: guest.resident(),
        ordered: true,
    };
    guest.settled(offer.share);
    cluster::with(|balancer| balancer.born(&offer));
}
