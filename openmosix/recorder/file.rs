// SPDX-License-Identifier: GPL-2.0-only

//! An open `/proc/PID/changes`.

use super::{
    enrol,
    index,
    space,
    ChangeRequest,
    Recorder,
    RecorderState,
    RequestStage,
    WatchedFile,
    MAX_NOTICES,
    RECORDERS, //
};
use crate::{
    sys::{
        self,
        recorder::{
            self as raw,
            DiskSpace,
            InodeKey, //
        },
        wait::{
            Deadline,
            Wait,
            WaitQueue, //
        }, //
    },
    wire::{
        codec::{
            Field,
            Reader, //
        },
        recorder::{
            CommandKind,
            RecorderCommand,
            RecorderEvent,
            WatchFlag,
            MAX_DATA,
            NO_DESCRIPTOR, //
        }, //
    }, //
};
use kernel::{
    alloc::KVVec,
    bindings::uid_t,
    iov::{
        IovIterDest,
        IovIterSource, //
    },
    prelude::*,
    rbtree::RBTreeNodeReservation,
    sync::Arc,
    task::Task, //
};

/// Milliseconds after which a read returns the notices that are not urgent, or fails with `EAGAIN`.
const READ_MS: u32 = 1_000;
/// The maximum number of files that one recorder watches.
const MAX_WATCHES: usize = 1 << 20;

const _: () = assert!(MAX_NOTICES * RecorderEvent::SIZE <= MAX_DATA);

/// See the module documentation.
pub(crate) struct RecorderFile(Arc<Recorder>);

impl RecorderState {
    fn has_job_ended(&self) -> bool {
        self.owner.is_some() && self.enrolments == 0
    }

    fn has_event(&self) -> bool {
        let has_request = matches!(self.stage, RequestStage::Sent(_));
        has_request || self.is_urgent || self.end.is_some()
    }

    fn is_readable(&self) -> bool {
        self.has_event() || self.has_job_ended()
    }
}

fn put_event(event: &RecorderEvent, to: &mut IovIterDest<'_>) -> Result<usize> {
    let mut bytes = [0; RecorderEvent::SIZE];
    let mut room = &mut bytes[..];
    event.put(&mut room).map_err(|_| EINVAL)?;
    put_bytes(&bytes, to)
}

fn put_bytes(bytes: &[u8], to: &mut IovIterDest<'_>) -> Result<usize> {
    let is_complete = to.copy_to_iter(bytes) == bytes.len();
    is_complete.then_some(bytes.len()).ok_or(EFAULT)
}

fn put_request(request: &ChangeRequest, to: &mut IovIterDest<'_>) -> Result<usize> {
    let open = |at: usize| {
        let path = request.paths[at].as_ref();
        path.map_or(Ok(NO_DESCRIPTOR), raw::to_descriptor)
    };
    let event = RecorderEvent {
        descriptor: open(0)?,
        other_descriptor: open(1)?,
        ..request.event
    };
    Ok(put_event(&event, to)? + put_bytes(&request.data, to)?)
}

/// Fails with `EBUSY` if `test` holds for a file that the caller may watch.
fn check_not(test: impl Fn(u32) -> bool, fd: u32) -> Result {
    InodeKey::of_descriptor(fd)?;
    (!test(fd)).then_some(()).ok_or(EBUSY)
}

impl RecorderFile {
    /// Creates a recorder for which the process of `stand_in` is not a foreign writer.
    pub(crate) fn open(stand_in: &Task) -> Result<Self> {
        sys::activate();
        Recorder::new(stand_in).map(Self)
    }

    /// Copies the queued notices, or else the request. Returns 0 if there is neither.
    fn take(&self, to: &mut IovIterDest<'_>) -> Result<usize> {
        let mut state = self.0.state.lock();
        if state.notices.is_empty() {
            let RequestStage::Sent(request) = &state.stage else {
                return Ok(0);
            };
            let request = request.clone();
            state.stage = RequestStage::Read(current!().pid());
            drop(state);
            return put_request(&request, to);
        }
        drop(state);
        let empty = KVVec::with_capacity(MAX_NOTICES, GFP_KERNEL_ACCOUNT)?;
        let mut state = self.0.state.lock();
        let notices = core::mem::replace(&mut state.notices, empty);
        state.is_urgent = false;
        drop(state);
        self.0.tasks.wake_all();
        notices.iter().map(|event| put_event(event, to)).sum()
    }

    fn watch(&self, command: &RecorderCommand) -> Result {
        let key = InodeKey::of_descriptor(command.value)?;
        let may_be_new = !command.flags.contains(WatchFlag::Old);
        let name = may_be_new.then(|| InodeKey::of_name(command.value));
        let node = RBTreeNodeReservation::new(GFP_KERNEL_ACCOUNT)?;
        let index_node = RBTreeNodeReservation::new(GFP_KERNEL_ACCOUNT)?;
        let mut state = self.0.state.lock();
        let old = state.watches.get(&key).copied();
        if old.is_none() && state.watch_count >= MAX_WATCHES {
            return Err(ENOSPC);
        }
        let is_new = command.object != 0 && state.end.is_none();
        if is_new {
            let has = |it| state.reads.may_contain(it);
            let was_read = || has(key) || name.is_some_and(has);
            let watch = WatchedFile {
                object: command.object,
                flags: command.flags,
                limit: command.limit,
                is_foreign: old.is_some_and(|it| it.is_foreign && it.object == command.object),
                is_read: old.map_or_else(was_read, |it| it.is_read),
                is_looked_up: old.is_some_and(|it| it.is_looked_up && it.object == command.object),
            };
            state.announce_read(old, watch);
            state.watches.insert(node.into_node(key, watch));
            state.watch_count += 1;
            index::add(key, index_node);
        } else {
            state.watches.remove(&key);
        }
        if old.is_some() {
            state.watch_count -= 1;
            index::remove(key);
        }
        Ok(())
    }

    fn start(&self) -> Result {
        let owner = raw::own_credentials();
        let mut state = self.0.state.lock();
        if state.owner.is_some() {
            return Err(EBUSY);
        }
        state.owner = Some(owner);
        state.thread = current!().pid();
        Ok(())
    }

    fn guard_copies(&self, fd: u32, recall: impl FnOnce(uid_t, u32) -> Result) -> Result {
        let device = InodeKey::of_descriptor(fd)?.device;
        self.0.state.lock().guarded_device = Some(device);
        recall(self.0.user, device)
    }

    fn reply(&self, repeated_end: u64) -> Result {
        let mut state = self.0.state.lock();
        state.stage = match state.stage {
            RequestStage::Read(_) => RequestStage::Answered(repeated_end),
            RequestStage::Withdrawn => RequestStage::Idle,
            _ => return Err(state.end.unwrap_or(EINVAL)),
        };
        drop(state);
        self.0.tasks.wake_all();
        Ok(())
    }

    /// Returns 0 once the job has ended and all events have been read.
    pub(crate) fn read(&self, to: &mut IovIterDest<'_>, wait: Wait) -> Result<usize> {
        if to.len() < RecorderEvent::SIZE + MAX_DATA {
            return Err(EINVAL);
        }
        let Self(recorder) = self;
        let is_readable = || recorder.state.lock().is_readable();
        let waited = recorder
            .reader
            .wait(wait, Deadline::ms(READ_MS), is_readable);
        let mut state = recorder.state.lock();
        state.is_unresponsive = false;
        let (end, has_job_ended) = (state.end, state.has_job_ended());
        drop(state);
        if let Some(reason) = end {
            return Err(reason);
        }
        match self
            .take(to)
            .inspect_err(|error| recorder.abandon(*error))?
        {
            0 if has_job_ended => Ok(0),
            0 => Err(waited.err().filter(|it| *it != ETIMEDOUT).unwrap_or(EAGAIN)),
            len => Ok(len),
        }
    }

    /// Executes one command. `recall` recalls a user's processes that have left with a mapping of a
    /// device, and succeeds if none is away.
    pub(crate) fn write(
        &self,
        from: &mut IovIterSource<'_>,
        recall: impl FnOnce(uid_t, u32) -> Result,
    ) -> Result<usize> {
        let mut bytes = [0; RecorderCommand::SIZE];
        if from.len() != bytes.len() || from.copy_from_iter(&mut bytes) != bytes.len() {
            return Err(EINVAL);
        }
        let command: RecorderCommand = Reader::new(&bytes).get().map_err(|_| EINVAL)?;
        let is_full = |fd| {
            let mut free = DiskSpace::at_descriptor(fd);
            free.inodes = free.inodes.saturating_sub(command.object.into());
            !space::fits(command.limit, free)
        };
        match command.kind {
            CommandKind::Enrol => enrol(&self.0, &*raw::traceable(command.value)?),
            CommandKind::Start => self.start(),
            CommandKind::Watch => self.watch(&command),
            CommandKind::Reply => self.reply(command.limit),
            CommandKind::CheckUnmapped => check_not(raw::is_mapped, command.value),
            CommandKind::CheckUnleased => check_not(raw::is_leased, command.value),
            CommandKind::CheckClosed => check_not(raw::has_writer, command.value),
            CommandKind::CheckSpace => check_not(is_full, command.value),
            CommandKind::CheckUnlocked => check_not(raw::is_locked, command.value),
            CommandKind::CheckIdle => check_not(raw::is_in_call, command.value),
            CommandKind::CheckWriteback => raw::check_writeback(command.value),
            CommandKind::OfferSpace => {
                self.0.state.lock().offers_space = true;
                Ok(())
            }
            CommandKind::GuardCopies => self.guard_copies(command.value, recall),
        }
        .map(|()| bytes.len())
    }

    /// Returns the queue on which `poll()` waits.
    pub(crate) fn readers(&self) -> &WaitQueue {
        &self.0.reader
    }

    /// Ignores the end of the job, because a program may answer requests for space without one.
    pub(crate) fn has_input(&self) -> bool {
        self.0.state.lock().has_event()
    }
}

impl Drop for RecorderFile {
    fn drop(&mut self) {
        space::note_closed_recorder();
        if let Some(list) = RECORDERS.as_ref() {
            list.lock().retain(|it| !Arc::ptr_eq(it, &self.0));
        }
        self.0.abandon(EPIPE);
    }
}
