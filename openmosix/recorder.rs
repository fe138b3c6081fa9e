// SPDX-License-Identifier: GPL-2.0-only

//! Reports the changes that a saved job makes to files, so that a restart can undo them.
//!
//! A *recorder* is a program that has `/proc/PID/changes` open. A task of its job sends it a
//! *request* before a change, and waits for the reply. The recorder *watches* the files that it
//! knows: most writes to those need no request, and it gets a *notice* when another task writes to
//! one. The kernel stores no contents, and a hook never fails. If a request cannot be made, the
//! kernel *abandons* the recorder, whose next read fails.
//!
//! Locks: `RECORDERS`, then `Recorder::state`, then a bucket of [`index`]. All are spinlocks,
//! because any write may take them, including one that frees memory.
//!
//! See Documentation/openmosix/internals/changes.rst.

pub(crate) mod file;
mod index;
mod reads;
pub(crate) mod space;

use crate::{
    sys::{
        checkpoint::is_same_process,
        crypto,
        recorder::{
            self as raw,
            FileChange,
            InodeKey,
            TaskRecorders, //
        },
        vfs::VfsPath,
        wait::{
            Deadline,
            Wait,
            WaitQueue, //
        }, //
    },
    wire::{
        recorder::{
            RecorderEvent,
            RecorderEventKind,
            WatchFlag,
            MAX_DATA, //
        },
        Flags, //
    }, //
};
use kernel::{
    alloc::KVVec,
    bindings,
    cred::Credential,
    new_spinlock,
    prelude::*,
    rbtree::RBTree,
    static_lock_class,
    sync::{
        aref::ARef,
        Arc,
        SetOnce,
        SpinLock, //
    },
    task::{
        Pid,
        Task, //
    }, //
};

/// The maximum number of recorders on this node, which bounds the cost of a write.
const MAX_RECORDERS: usize = 4096;
/// The maximum number of recorders of one user.
const MAX_PER_USER: usize = 1024;
/// The maximum number of recorders of one task. A further one replaces the oldest.
const MAX_PER_TASK: usize = 8;
/// The capacity of the queue of notices. A task of the job waits while half of it is used.
const MAX_NOTICES: usize = 1024;
/// The number of recent notices with which that of a write may merge.
const MERGED_NOTICES: usize = 8;
/// Milliseconds for which a killed task waits for the recorder.
const KILLED_MS: u32 = 10_000;

type RecorderList = KVec<Arc<Recorder>>;

static RECORDERS: SetOnce<Pin<KBox<SpinLock<RecorderList>>>> = SetOnce::new();

/// Creates the empty list of recorders.
pub(crate) fn start() -> Result {
    index::start()?;
    let list = KVec::with_capacity(MAX_RECORDERS, GFP_KERNEL)?;
    let list = new_spinlock!(list, "recorder::RECORDERS");
    RECORDERS.populate(KBox::pin_init(list, GFP_KERNEL)?);
    Ok(())
}

/// A watched file: the fields of the last [`Watch`](crate::wire::recorder::CommandKind::Watch).
#[derive(Clone, Copy)]
struct WatchedFile {
    object: u32,
    flags: Flags<WatchFlag>,
    limit: u64,
    /// The recorder has got [`RecorderEventKind::Foreign`].
    is_foreign: bool,
    /// The job has read the file.
    is_read: bool,
    /// The recorder has got [`RecorderEventKind::Lookup`].
    is_looked_up: bool,
}

/// A request with all that the recorder's read needs.
struct ChangeRequest {
    event: RecorderEvent,
    paths: [Option<VfsPath>; 2],
    data: KVVec<u8>,
}

/// The progress of the one request that a recorder handles at a time.
enum RequestStage {
    Idle,
    Sent(Arc<ChangeRequest>),
    /// The thread with this id has read the request.
    Read(Pid),
    Answered(u64),
    /// The recorder has read a request for whose reply no task waits any longer.
    Withdrawn,
}

/// Determines how long a task waits for the recorder.
#[derive(Clone, Copy)]
enum Urgency {
    /// The record is incomplete without the event.
    Required,
    /// The task gives up at the deadline, or when it is killed.
    Optional(Deadline),
}

struct RecorderState {
    /// The credentials of the recorder, once it has started.
    owner: Option<ARef<Credential>>,
    /// The thread that has started it.
    thread: Pid,
    /// The reason for which the recorder gets no more events.
    end: Option<Error>,
    /// The number of [`Enrolment`]s.
    enrolments: usize,
    watches: RBTree<InodeKey, WatchedFile>,
    watch_count: usize,
    reads: reads::ReadFiles,
    space: space::SpaceAccounts,
    /// The recorder has sent [`OfferSpace`](crate::wire::recorder::CommandKind::OfferSpace).
    offers_space: bool,
    /// The file system of [`GuardCopies`](crate::wire::recorder::CommandKind::GuardCopies).
    guarded_device: Option<u32>,
    /// A request for space has timed out since the recorder's last read.
    is_unresponsive: bool,
    notices: KVVec<RecorderEvent>,
    /// The notices must be read without delay.
    is_urgent: bool,
    stage: RequestStage,
}

/// The kernel's side of a recorder.
#[pin_data]
struct Recorder {
    /// The process that stands in for the job. Its writes count as the job's, without requests.
    stand_in: ARef<Task>,
    /// The user who has opened the file.
    user: bindings::uid_t,
    /// Its part of [`view_salt`].
    salt: u64,
    #[pin]
    state: SpinLock<RecorderState>,
    /// The tasks that wait for the recorder.
    #[pin]
    tasks: WaitQueue,
    /// The recorder, while it waits for an event.
    #[pin]
    reader: WaitQueue,
}

impl Recorder {
    /// Creates a recorder, and adds it to the list. Fails with `ENOSPC` at a limit.
    fn new(stand_in: &Task) -> Result<Arc<Self>> {
        let state = RecorderState {
            owner: None,
            thread: 0,
            end: None,
            enrolments: 0,
            watches: RBTree::new(),
            watch_count: 0,
            reads: Default::default(),
            space: Default::default(),
            offers_space: false,
            guarded_device: None,
            is_unresponsive: false,
            notices: KVVec::with_capacity(MAX_NOTICES, GFP_KERNEL_ACCOUNT)?,
            is_urgent: false,
            stage: RequestStage::Idle,
        };
        let recorder = pin_init!(Self {
            stand_in: stand_in.into(),
            user: current!().uid().into_raw().val,
            salt: u64::from_ne_bytes(crypto::random()),
            state <- new_spinlock!(state, "Recorder::state"),
            tasks <- WaitQueue::new(c"Recorder::tasks", static_lock_class!()),
            reader <- WaitQueue::new(c"Recorder::reader", static_lock_class!()),
        });
        let recorder = Arc::pin_init(recorder, GFP_KERNEL_ACCOUNT)?;
        let mut list = RECORDERS.as_ref().ok_or(ENODEV)?.lock();
        if list.iter().filter(|it| it.user == recorder.user).count() >= MAX_PER_USER {
            return Err(ENOSPC);
        }
        list.push_within_capacity(recorder.clone())
            .map_err(|_| ENOSPC)?;
        Ok(recorder)
    }

    /// Ends all events. The job continues, and the recorder's reads fail with `reason`.
    fn abandon(&self, reason: Error) {
        let mut state = self.state.lock();
        state.end.get_or_insert(reason);
        let request = core::mem::replace(&mut state.stage, RequestStage::Idle);
        let watches = core::mem::take(&mut state.watches);
        drop(state);
        drop(request);
        watches.keys().copied().for_each(index::remove);
        self.tasks.wake_all();
        self.reader.wake_all();
    }

    /// Makes a task of the job wait until `attempt` succeeds. Returns `None` if the recorder has
    /// been abandoned.
    fn wait_until<T>(
        &self,
        urgency: Urgency,
        mut attempt: impl FnMut(&mut RecorderState) -> Option<T>,
    ) -> Result<Option<T>> {
        let mut result = None;
        let mut is_done = || {
            let mut state = self.state.lock();
            if state.end.is_none() {
                result = attempt(&mut state);
            }
            state.end.is_some() || result.is_some()
        };
        if let Urgency::Optional(deadline) = urgency {
            self.tasks
                .wait(Wait::FreezableLocked, deadline, &mut is_done)?;
            return Ok(result);
        }
        // A write may hold the lock of the file position. A killed task makes its change
        // nevertheless, so the record needs it.
        let waited = self
            .tasks
            .wait(Wait::FreezableLocked, Deadline::NEVER, &mut is_done)
            .or_else(|_| {
                let deadline = Deadline::ms(KILLED_MS);
                self.tasks
                    .wait(Wait::Uninterruptible, deadline, &mut is_done)
            });
        if let Err(error) = waited {
            self.abandon(error);
        }
        Ok(result)
    }

    /// Withdraws the request that the current task has sent.
    fn withdraw(&self) {
        let mut state = self.state.lock();
        // The task has a reference to the request, so none of its paths is dropped here.
        state.stage = match state.stage {
            RequestStage::Read(_) => RequestStage::Withdrawn,
            _ => RequestStage::Idle,
        };
    }

    /// Sends `event` as a request for `change`, and returns the reply.
    fn request(&self, change: &FileChange, event: RecorderEvent, urgency: Urgency) -> Result<u64> {
        let [name, other_name] = change.names();
        let event = RecorderEvent {
            thread: current!().pid() as u32,
            name_len: name.len() as u32,
            ..event
        };
        let mut data = KVVec::new();
        if event.kind == RecorderEventKind::Repeat {
            data.resize(MAX_DATA.min(event.length as usize), 0, GFP_KERNEL)?;
            if change.peek(&mut data).is_err() {
                // The write itself reports the fault.
                return Ok(0);
            }
        }
        data.extend_from_slice(name, GFP_KERNEL)?;
        data.extend_from_slice(other_name, GFP_KERNEL)?;
        let paths = change.paths().map(Option::<&VfsPath>::cloned);
        let request = Arc::new(ChangeRequest { event, paths, data }, GFP_KERNEL)?;

        self.wait_until(urgency, |state| {
            let is_idle = matches!(state.stage, RequestStage::Idle);
            is_idle.then(|| state.stage = RequestStage::Sent(request.clone()))
        })?;
        self.reader.wake_all();
        let reply = self.wait_until(urgency, |state| {
            let RequestStage::Answered(reply) = state.stage else {
                return None;
            };
            state.stage = RequestStage::Idle;
            Some(reply)
        });
        let reply = reply.inspect_err(|_| self.withdraw());
        self.tasks.wake_all();
        Ok(reply?.unwrap_or(0))
    }

    /// Handles a change by a task of the job. Returns the recorder's reply, or 0.
    fn report_own(&self, change: &FileChange) -> u64 {
        let state = self.state.lock();
        let Some(owner) = state.owner.as_ref().filter(|_| state.end.is_none()) else {
            return 0;
        };
        let may_report = raw::may_report_to(owner);
        let watch = state.watches.get(&change.key()).copied();
        drop(state);

        let (object, flags) = watch.map_or((0, Flags::none()), |it| (it.object, it.flags));
        let event = change.event(object);
        let needs_request = match event.kind.variant() {
            Some(RecorderEventKind::Write) => watch.is_none_or(|it| event.start < it.limit),
            Some(RecorderEventKind::Repeat) => may_report && flags.contains(WatchFlag::Replay),
            Some(RecorderEventKind::Wrote) if !flags.contains(WatchFlag::Track) => false,
            Some(RecorderEventKind::Wrote) => {
                let add = |state: &mut RecorderState| state.add_range(event, MAX_NOTICES / 2);
                // A program with further rights never waits for the recorder.
                let added = match may_report {
                    true => self.wait_until(Urgency::Required, add).unwrap_or(None),
                    false => add(&mut self.state.lock()),
                };
                self.wake_if_urgent();
                added.is_none() && !may_report
            }
            _ => true,
        };
        let reply = match (needs_request, may_report) {
            (false, _) => Ok(0),
            (true, false) => Err(EPERM),
            (true, true) => self.request(change, event, Urgency::Required),
        };
        reply.inspect_err(|error| self.abandon(*error)).unwrap_or(0)
    }

    /// Handles a change of the contents of a file by a task outside the job. Does not sleep.
    fn report_foreign(&self, change: &FileChange) {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let Some(watch) = state.watches.get_mut(&change.key()) else {
            return;
        };
        let event = change.event(watch.object);
        let is_stand_in = is_same_process(&self.stand_in, current!());
        let is_queued = match event.kind.variant() {
            Some(RecorderEventKind::Wrote)
                if is_stand_in && watch.flags.contains(WatchFlag::Track) =>
            {
                state.add_range(event, MAX_NOTICES).is_some()
            }
            // The end of a write counts too, because it may have begun before the watch.
            _ if !is_stand_in && !watch.is_foreign => {
                let notice = RecorderEvent::new(RecorderEventKind::Foreign, watch.object, 0, 0);
                (watch.is_foreign, state.is_urgent) = (true, true);
                state.notices.push_within_capacity(notice).is_ok()
            }
            _ => return,
        };
        if !is_queued {
            state.end.get_or_insert(EOVERFLOW);
        }
        drop(guard);
        self.wake_if_urgent();
    }

    fn wake_if_urgent(&self) {
        if self.state.lock().is_urgent {
            self.reader.wake_all();
        }
    }
}

impl RecorderState {
    /// Queues the notice of a write, unless there are `limit` notices.
    fn add_range(&mut self, event: RecorderEvent, limit: usize) -> Option<()> {
        let precedes = |it: &&mut RecorderEvent| {
            (it.kind, it.object, it.start + it.length) == (event.kind, event.object, event.start)
        };
        let recent = self.notices.iter_mut().rev();
        if let Some(earlier) = recent.take(MERGED_NOTICES).find(precedes) {
            earlier.length += event.length;
            return Some(());
        }
        let has_room = self.notices.len() < limit;
        self.is_urgent |= self.notices.len() >= MAX_NOTICES / 4;
        has_room.then(|| self.notices.push_within_capacity(event).ok())?
    }
}

/// Keeps a recorder's job from counting as ended.
struct Enrolment(Arc<Recorder>);

/// The recorders of a task, oldest first. Its new threads and children share them.
type Enrolments = KVec<Enrolment>;

impl Enrolment {
    fn new(recorder: &Arc<Recorder>) -> Self {
        recorder.state.lock().enrolments += 1;
        Self(recorder.clone())
    }
}

impl Drop for Enrolment {
    fn drop(&mut self) {
        self.0.state.lock().enrolments -= 1;
        self.0.reader.wake_all();
    }
}

fn enrolments(recorders: &Option<Arc<TaskRecorders>>) -> &[Enrolment] {
    let list = recorders.as_ref().and_then(|it| it.value::<Enrolments>());
    list.map_or(&[], |it| it.as_slice())
}

/// Adds `task` to the job of `recorder`.
fn enrol(recorder: &Arc<Recorder>, task: &Task) -> Result {
    let old = TaskRecorders::of(task);
    let is_kept =
        |it: &&Enrolment| !Arc::ptr_eq(&it.0, recorder) && it.0.state.lock().end.is_none();
    let mut new = Enrolments::new();
    for it in enrolments(&old).iter().filter(is_kept) {
        new.push(Enrolment::new(&it.0), GFP_KERNEL_ACCOUNT)?;
    }
    if new.len() >= MAX_PER_TASK {
        new.remove(0)?.0.abandon(EMLINK);
    }
    new.push(Enrolment::new(recorder), GFP_KERNEL_ACCOUNT)?;
    TaskRecorders::set(task, Some(TaskRecorders::new(new)?));
    Ok(())
}

/// Returns a secret number that only the tasks with the same recorders share, or 0 without any.
pub(crate) fn view_salt() -> u64 {
    let own = raw::is_recorded().then(|| TaskRecorders::of(current!()));
    let own = own.flatten();
    enrolments(&own).iter().fold(0, |salt, it| salt ^ it.0.salt)
}

/// Returns whether the current task is a recorder for whose reply a task waits.
pub(crate) fn is_answering() -> bool {
    let own = current!().pid();
    let is_own =
        |it: &Arc<Recorder>| matches!(it.state.lock().stage, RequestStage::Read(pid) if pid == own);
    let list = RECORDERS.as_ref();
    list.is_some_and(|it| it.lock().iter().any(is_own))
}

/// Reports a change that the current task makes. Returns the end of the earlier write that the task
/// would repeat, or 0.
pub(crate) fn report(change: &FileChange) -> u64 {
    // The server of this node's oMFS mount is outside the job, although it runs in the job's task.
    let is_own = raw::is_recorded() && !raw::is_stacked();
    let own = is_own.then(|| TaskRecorders::of(current!())).flatten();
    let own = enrolments(&own);
    if change.event(0).kind == RecorderEventKind::Read {
        own.iter().for_each(|it| it.0.note_read(change.key()));
        return 0;
    }
    if change.event(0).kind == RecorderEventKind::Lookup {
        own.iter().for_each(|it| it.0.note_lookup(change.key()));
        return 0;
    }
    if change.event(0).kind == RecorderEventKind::Space {
        space::provide(own, change);
        return 0;
    }
    let mut repeated_end = 0;
    for Enrolment(recorder) in own {
        repeated_end = recorder.report_own(change).max(repeated_end);
    }
    space::provide(own, change);
    let is_watched =
        index::is_watched(change.key()) && change.event(0).kind != RecorderEventKind::Repeat;
    if let Some(list) = RECORDERS.as_ref().filter(|_| is_watched) {
        let is_other = |it: &&Arc<Recorder>| !own.iter().any(|own| Arc::ptr_eq(&own.0, it));
        for recorder in list.lock().iter().filter(is_other) {
            recorder.report_foreign(change);
        }
    }
    repeated_end
}
