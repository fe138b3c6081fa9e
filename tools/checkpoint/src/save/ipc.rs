// SPDX-License-Identifier: GPL-2.0-only
//! The System V objects of a job.
//!
//! A process holds no handle for such an object, so the save judges by the traces that the kernel
//! keeps: attachments, the last users, calls in progress, and the effects of `SEM_UNDO`. An object
//! without a live user counts as the job's if its owner has created it since the job began. The job
//! makes all queries itself, with its own rights and in its own namespace.

mod segments;
mod semaphores;

use std::collections::{HashMap, HashSet};
use std::mem::offset_of;

use libc::{ipc_perm, msqid_ds, semid_ds, shmid_ds};
use rustix::time::{ClockId, clock_gettime};

use super::Attempt;
use super::sockets::int_at;
use super::tree::Job;
use crate::error::{Context, Result, refuse};
use crate::holders::describe;
use crate::image::{Arg, Image, Reply, call, with_idle_child, word_at};
use crate::manifest::{Adjustment, Content, File, IpcKind, IpcObject, Process, Thread};
use crate::proc::{self, Stat};
use crate::store::Writer;
use segments::Attached;

pub(super) use segments::segment_id;
pub(crate) use semaphores::Semaphore;

/// The size of the largest structure that describes an object.
pub(crate) const STATUS_SIZE: usize = size_of::<msqid_ds>();
const SHM_DEST: u32 = 0o1000;
const SHM_LOCKED: u32 = 0o2000;
/// The limits of a new namespace, which an ordinary user cannot raise: the bytes in a message and
/// in a queue.
const MSGMAX: usize = 8192;
const MSGMNB: u64 = 16384;
/// The index in [`Thread::registers`] of a system call's first argument.
const RDI: usize = 14;
/// The unit of times in `/proc/PID/stat`.
const TICKS_PER_SECOND: i64 = 100;

/// A kind of object.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Class {
    Segment,
    Semaphores,
    Queue,
}

impl Class {
    pub(crate) fn of(object: &IpcObject) -> Self {
        match object.kind {
            IpcKind::Segment { .. } => Self::Segment,
            IpcKind::Semaphores { .. } => Self::Semaphores,
            IpcKind::Queue { .. } => Self::Queue,
        }
    }

    /// Returns the name of the object with this id.
    pub(crate) fn name(self, id: u32) -> String {
        match self {
            Self::Segment => format!("System V shared memory {id}"),
            Self::Semaphores => format!("System V semaphore set {id}"),
            Self::Queue => format!("System V message queue {id}"),
        }
    }

    /// Has a process call `shmctl()`, `semctl()` or `msgctl()`.
    pub(crate) fn control(
        self,
        image: &Image,
        id: u32,
        command: i32,
        buffer: Arg<'_>,
    ) -> Result<Reply> {
        match self {
            Self::Segment => call!(image, SYS_shmctl, id, command, buffer),
            Self::Semaphores => call!(image, SYS_semctl, id, 0, command, buffer),
            Self::Queue => call!(image, SYS_msgctl, id, command, buffer),
        }
    }

    /// Returns all objects of this kind that a process can see.
    fn list(self, image: &Image) -> Result<Vec<Status>> {
        let stat_any = match self {
            Self::Segment => 15,
            Self::Semaphores => libc::SEM_STAT_ANY,
            Self::Queue => 13,
        };
        let query = |index, command| self.control(image, index, command, Arg::Room(STATUS_SIZE));
        let highest = match query(0, libc::IPC_INFO) {
            Err(error) if error.is(libc::ENOSYS) => return Ok(Vec::new()),
            reply => reply?.value as u32,
        };
        let status = |index| match query(index, stat_any) {
            Err(error) if is_hidden(&error) => None,
            reply => Some(reply.map(|it| Status {
                class: self,
                id: it.value as u32,
                bytes: it.buffers.concat(),
            })),
        };
        (0..=highest).filter_map(status).collect()
    }
}

/// Returns whether a call has failed because the object is gone, or is closed to the job.
fn is_hidden(error: &crate::Error) -> bool {
    [libc::EINVAL, libc::EIDRM, libc::EACCES].into_iter().any(|errno| error.is(errno))
}

/// The result of `IPC_STAT`.
struct Status {
    class: Class,
    id: u32,
    bytes: Vec<u8>,
}

impl Status {
    fn int(&self, offset: usize) -> u32 {
        int_at(&self.bytes, offset)
    }

    fn long(&self, offset: usize) -> u64 {
        word_at(&self.bytes, offset / 8)
    }

    fn mode(&self) -> u32 {
        self.int(offset_of!(ipc_perm, mode))
    }
}

/// The evidence of the processes that use an object.
#[derive(Default)]
struct Traces {
    /// The ids of its creator and its last users, or 0 for one that the job cannot see.
    users: Vec<u32>,
    /// Whether the job, and whether another process, is attached to it or waits for it.
    is_held_inside: bool,
    is_held_outside: bool,
    /// The time of its creation, or of a later change of its settings, in seconds.
    changed: u64,
    adjustments: Vec<Adjustment>,
}

struct Survey<'a> {
    job: &'a Job,
    /// The process that makes the queries.
    image: &'a Image,
    ids: HashSet<u32>,
    /// The time at which the job began, rounded down to seconds.
    begin: u64,
    attached: HashMap<u32, Attached>,
    /// The objects on which a thread of the job is making a call.
    awaited: HashSet<(Class, u32)>,
}

fn awaited(thread: &Thread) -> Option<(Class, u32)> {
    let current = (thread.registers[Thread::ORIG_RAX], thread.registers[RDI]);
    let (nr, id) = thread.progress.as_ref().map_or(current, |it| (it.call.into(), it.arguments[0]));
    match nr as i64 {
        libc::SYS_semop | libc::SYS_semtimedop => Some((Class::Semaphores, id as u32)),
        libc::SYS_msgrcv | libc::SYS_msgsnd => Some((Class::Queue, id as u32)),
        _ => None,
    }
}

impl Survey<'_> {
    fn traces(&self, status: &Status) -> Result<Traces> {
        let is_held_inside = self.awaited.contains(&(status.class, status.id));
        let mut traces = Traces { is_held_inside, ..Traces::default() };
        let last = |time, user| (status.long(time) != 0).then(|| status.int(user));
        match status.class {
            Class::Segment => {
                let count = self.attached.get(&status.id).map_or(0, |it| it.count);
                traces.is_held_inside = count != 0;
                traces.is_held_outside = status.long(offset_of!(shmid_ds, shm_nattch)) > count;
                traces.changed = status.long(offset_of!(shmid_ds, shm_ctime));
                // The last user of a restarted job's segment may have been an earlier save.
                let user = Some(status.int(offset_of!(shmid_ds, shm_lpid))).filter(|it| *it != 0);
                traces
                    .users
                    .extend(user.into_iter().chain([status.int(offset_of!(shmid_ds, shm_cpid))]));
            }
            Class::Queue => {
                traces.changed = status.long(offset_of!(msqid_ds, msg_ctime));
                traces
                    .users
                    .extend(last(offset_of!(msqid_ds, msg_stime), offset_of!(msqid_ds, msg_lspid)));
                traces
                    .users
                    .extend(last(offset_of!(msqid_ds, msg_rtime), offset_of!(msqid_ds, msg_lrpid)));
            }
            Class::Semaphores => {
                traces.changed = status.long(offset_of!(semid_ds, sem_ctime));
                match self.trace_semaphores(status, &mut traces) {
                    Err(error) if is_hidden(&error) => {}
                    result => result?,
                }
            }
        }
        Ok(traces)
    }

    fn trace_semaphores(&self, status: &Status, traces: &mut Traces) -> Result<()> {
        let indices = 0..status.long(offset_of!(semid_ds, sem_nsems)) as u16;
        let has_operated = status.long(offset_of!(semid_ds, sem_otime)) != 0;
        let mut changed = Vec::new();
        for index in indices {
            let semaphore = Semaphore { image: self.image, set: status.id, index };
            let user = semaphore.get(libc::GETPID)?;
            traces.users.extend((user != 0).then_some(user));
            changed.extend((has_operated && (user != 0 || self.job.is_restarted)).then_some(index));
            // A frozen thread has left its call.
            traces.is_held_outside |=
                semaphore.get(libc::GETNCNT)? + semaphore.get(libc::GETZCNT)? != 0;
        }
        if has_operated && traces.users.is_empty() {
            traces.users.push(0);
        }
        for member in &self.job.members {
            for &index in &changed {
                let amount =
                    Semaphore { image: &member.image, set: status.id, index }.adjustment()?;
                if amount != 0 {
                    traces.is_held_inside = true;
                    traces.adjustments.push(Adjustment {
                        process: member.identity.id,
                        index,
                        amount,
                    });
                }
            }
        }
        Ok(())
    }

    /// Returns whether the job is known to use the object, or `None` if it is not the job's.
    fn judge(&self, status: &Status, traces: &Traces) -> Result<Option<bool>> {
        let job = self.job;
        if job.has_ipc_namespace {
            return Ok(Some(true));
        }
        // A restarted job sees the ids of its own processes only.
        let is_inside = |id: &u32| self.ids.contains(id) || (job.is_restarted && *id != 0);
        // Kernel threads and zombies have no arguments.
        let is_alive =
            |id: &u32| *id == 0 || proc::read(*id, "cmdline").is_ok_and(|it| !it.is_empty());
        let outsider = traces.users.iter().find(|id| !is_inside(id) && is_alive(id));
        // No further process can find a segment that has been removed.
        let is_public = status.mode() & SHM_DEST == 0;
        let owners =
            [offset_of!(ipc_perm, uid), offset_of!(ipc_perm, cuid)].map(|it| status.int(it));
        let reason = match outsider.filter(|_| is_public) {
            Some(id @ 1..) => {
                format!("the job shares it with {}, which is not part of it", describe(*id))
            }
            other if other.is_some() || traces.is_held_outside => {
                "the job shares it with a process that is not part of it".into()
            }
            _ if owners != [job.owner.0; 2] => "it belongs to another user".into(),
            _ if is_public && traces.changed < self.begin => "it is older than the job".into(),
            _ => return Ok(Some(traces.is_held_inside || traces.users.iter().any(is_inside))),
        };
        if traces.is_held_inside || traces.users.iter().any(is_inside) {
            refuse!("{reason}");
        }
        Ok(None)
    }

    /// Describes an object. [`copy_segments`] adds the contents of shared memory.
    fn state(&self, status: &Status, traces: Traces, writer: &mut Writer) -> Result<IpcKind> {
        let (image, id) = (self.image, status.id);
        // This fails unless the job may read the object.
        status.class.control(image, id, libc::IPC_STAT, Arg::Room(STATUS_SIZE))?;
        Ok(match status.class {
            Class::Segment => {
                let (size, attached) =
                    (status.long(offset_of!(shmid_ds, shm_segsz)), self.attached.get(&id));
                attached.map(|it| it.check(size)).transpose()?;
                if status.mode() & SHM_LOCKED != 0 {
                    refuse!("it is locked in memory");
                }
                let (is_removed, file) =
                    (status.mode() & SHM_DEST != 0, attached.and_then(|it| it.file));
                IpcKind::Segment { size, is_removed, file, content: Content::default() }
            }
            Class::Semaphores => {
                let room = Arg::Room(2 * status.long(offset_of!(semid_ds, sem_nsems)) as usize);
                let bytes = status.class.control(image, id, libc::GETALL, room)?.buffers.concat();
                IpcKind::Semaphores {
                    values: bytes.chunks(2).map(|it| word_at(it, 0) as u16).collect(),
                    has_operated: status.long(offset_of!(semid_ds, sem_otime)) != 0,
                    adjustments: traces.adjustments,
                }
            }
            Class::Queue => {
                let capacity = status.long(offset_of!(msqid_ds, msg_qbytes));
                if capacity > MSGMNB {
                    refuse!("its capacity exceeds {MSGMNB} bytes");
                }
                let copy = |index| {
                    let flags = libc::MSG_COPY | libc::IPC_NOWAIT;
                    let reply =
                        call!(image, SYS_msgrcv, id, Arg::Room(8 + MSGMAX), MSGMAX, index, flags)
                            .about("copying a message")?;
                    writer.bytes(&reply.buffers[0][..8 + reply.value as usize])
                };
                let indices = 0..status.long(offset_of!(msqid_ds, msg_qnum));
                IpcKind::Queue { capacity, messages: indices.map(copy).collect::<Result<_>>()? }
            }
        })
    }

    fn describe(&self, status: &Status, writer: &mut Writer) -> Result<Option<IpcObject>> {
        let traces = self.traces(status)?;
        let Some(is_used) = self.judge(status, &traces)? else { return Ok(None) };
        let (id, key, mode) =
            (status.id, status.int(offset_of!(ipc_perm, __key)), status.mode() & 0o777);
        match self.state(status, traces, writer) {
            // An object that may belong to another program must not prevent every save.
            Err(_) if !is_used => Ok(None),
            kind => Ok(Some(IpcObject { id, key, mode, is_used, kind: kind? })),
        }
    }
}

/// Describes the objects of a job.
pub(super) fn describe_all(
    job: &Job,
    processes: &[Process],
    writer: &mut Writer,
) -> Result<Vec<IpcObject>> {
    let image = &job.members[0].image;
    let lists = [Class::Segment, Class::Semaphores, Class::Queue].map(|class| class.list(image));
    let all: Vec<_> =
        lists.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
    if all.is_empty() {
        return Ok(Vec::new());
    }
    let starts = job.members.iter().map(|member| Stat::read(member.image.pid)?.field::<i64>(22));
    let start = starts.collect::<Result<Vec<_>>>()?.into_iter().min().unwrap_or_default();
    let boot = clock_gettime(ClockId::Realtime) - clock_gettime(ClockId::Boottime);
    let zombies = job.zombies().into_iter().map(|it| it.identity.id);
    let survey = Survey {
        job,
        image,
        ids: processes.iter().map(|it| it.identity.id).chain(zombies).collect(),
        // The time stamps of objects lag by up to a tick.
        begin: (boot.tv_sec
            + (start - 1 + boot.tv_nsec / (1_000_000_000 / TICKS_PER_SECOND)) / TICKS_PER_SECOND)
            as u64,
        attached: Attached::find(job, processes)?,
        awaited: processes.iter().flat_map(|it| &it.threads).filter_map(awaited).collect(),
    };
    let describe =
        |it: &Status| survey.describe(it, writer).about(it.class.name(it.id)).transpose();
    all.iter().filter_map(describe).collect()
}

/// Gives each segment its contents. Those of an attached one have been copied as a mapped file.
pub(super) fn copy_segments(
    attempt: &mut Attempt<'_>,
    objects: &mut [IpcObject],
    files: &mut [File],
    writer: &mut Writer,
) -> Result<()> {
    for IpcObject { id, kind, .. } in objects {
        if let IpcKind::Segment { size, file, content, .. } = kind {
            *content = match file {
                Some(file) => files[*file].content.replace(writer.bytes(&[])?).unwrap_or_default(),
                None => segments::copy_detached(attempt, *id, *size, writer)
                    .about(Class::Segment.name(*id))?,
            };
        }
    }
    Ok(())
}

/// Removes the objects without a key from a job that is about to be killed. A restart uses copies,
/// so the job would never remove these. Those in a namespace of the job end with it.
pub(super) fn release(job: &Job, objects: &[IpcObject]) {
    let unnamed: Vec<_> = objects.iter().filter(|it| it.is_used && it.key == 0).collect();
    if job.has_ipc_namespace || unnamed.is_empty() {
        return;
    }
    // A failure only leaves objects on the node.
    let _ = with_idle_child(|image| {
        image.freeze(|| Ok(()))?;
        for it in unnamed {
            let _ = Class::of(it).control(image, it.id, libc::IPC_RMID, 0.into());
        }
        Ok(())
    });
}
