// SPDX-License-Identifier: GPL-2.0-only
//! The descriptors of a job, and the open file descriptions that they share.

use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};

use super::files::{Files, OpenFile};
use super::tree::Job;
use super::{Attempt, inotify, pipes, sockets, terminals};
use crate::error::{Context, Result, refuse};
use crate::image::{Arg, Image, call};
use crate::manifest::{
    Countdown, Descriptor, Lock, LockKind, Open, OpenKind, Parent, Pipe, Process, Watch,
};
use crate::proc::{self, Fields, FileId};
use crate::signals::exit_event;
use crate::store::Writer;

const KCMP_FILE: i32 = 0;
const KCMP_EPOLL_TFD: i32 = 7;
/// The lowest descriptor in which shells keep a standard stream during a redirection.
const FIRST_SHELL_COPY: u32 = 10;
const SHELLS: [&str; 6] = ["bash", "busybox", "dash", "ksh93", "mksh", "zsh"];
const PIDFD_AUTOKILL: u32 = libc::O_TRUNC as u32;
const MQUEUE_MAGIC: i64 = 0x1980_0202;
const SECRETMEM_MAGIC: i64 = 0x5345_434d;
/// The file systems whose files the kernel generates.
const GENERATED: [i64; 6] = [
    libc::PROC_SUPER_MAGIC,
    libc::SYSFS_MAGIC,
    libc::CGROUP_SUPER_MAGIC,
    libc::CGROUP2_SUPER_MAGIC,
    libc::DEBUGFS_MAGIC,
    libc::TRACEFS_MAGIC,
];

/// A description, as far as it can be understood without looking at the others.
#[allow(clippy::large_enum_variant, reason = "each value becomes the large variant in the end")]
pub(super) enum State {
    Known(OpenKind),
    Pipe,
    Socket,
    Inotify,
    /// The master of the pseudoterminal with this number.
    TerminalMaster(u32),
    /// A terminal, or a pipe or a socket whose other end is outside the job.
    Outside {
        is_terminal: bool,
    },
}

/// An open file description, and the first descriptor that refers to it.
pub(super) struct Found {
    pub(super) member: usize,
    pub(super) number: u32,
    pub(super) flags: u32,
    pub(super) id: FileId,
    pub(super) state: State,
    /// The registrations of an epoll instance that no process can restore so far.
    unassigned: Vec<Watch>,
}

impl Found {
    /// Returns "process PID (NAME): descriptor N".
    pub(super) fn name(&self, job: &Job) -> String {
        format!("{}: descriptor {}", job.members[self.member].name, self.number)
    }

    /// Returns whether a shell keeps a standard stream here during a redirection.
    fn is_shell_copy(&self, job: &Job, processes: &[Process]) -> bool {
        let mut descriptors = processes[self.member].descriptors.iter();
        self.number >= FIRST_SHELL_COPY
            && descriptors.any(|it| it.number == self.number && it.close_on_exec)
            && proc::program(job.members[self.member].image.pid)
                .is_some_and(|it| SHELLS.contains(&&*it))
    }

    /// Returns a descriptor of this program for the same description.
    pub(super) fn borrow(&self, job: &Job) -> Result<OwnedFd> {
        let process = exit_event(job.members[self.member].image.pid)?;
        Ok(pidfd_getfd(process, self.number as i32, PidfdGetfdFlags::empty())?)
    }

    /// Returns the current events of `poll()`.
    pub(super) fn poll(&self, job: &Job, events: PollFlags) -> Result<PollFlags> {
        let own = self.borrow(job)?;
        let mut state = [PollFd::new(&own, events)];
        rustix::event::poll(&mut state, Some(&Timespec::default()))?;
        Ok(state[0].revents())
    }

    pub(super) fn access(&self) -> i32 {
        self.flags as i32 & libc::O_ACCMODE
    }
}

/// See the module documentation.
#[derive(Default)]
pub(super) struct Opens {
    found: Vec<Found>,
    /// The descriptions of each inode, in the order of `kcmp()`.
    by_inode: HashMap<FileId, Vec<usize>>,
}

impl Opens {
    /// Returns the descriptors of the member with this index.
    pub(super) fn add_descriptors(
        &mut self,
        job: &Job,
        member: usize,
        files: &mut Files,
    ) -> Result<Vec<Descriptor>> {
        let numbers = proc::numbered(proc::path(job.members[member].image.pid, "fd"))?;
        let add = |number| {
            self.add(job, member, number, files).about(format_args!("descriptor {number}"))
        };
        numbers.into_iter().map(add).collect()
    }

    fn add(
        &mut self,
        job: &Job,
        member: usize,
        number: u32,
        files: &mut Files,
    ) -> Result<Descriptor> {
        let (image, own_id) = (&job.members[member].image, job.members[member].identity.id);
        let info = Fields::read(image.pid, format_args!("fdinfo/{number}"))?;
        let metadata = fs::metadata(proc::path(image.pid, format_args!("fd/{number}")))?;
        let (flags, id) = (info.radix("flags", 8)? as u32, (metadata.dev(), metadata.ino()));
        let (same_inode, mut failed) = (self.by_inode.entry(id).or_default(), Ok(()));
        let place = same_inode.binary_search_by(|other| {
            let other = &self.found[*other];
            let other_id = job.members[other.member].identity.id;
            match call!(image, SYS_kcmp, other_id, own_id, KCMP_FILE, other.number, number) {
                Ok(reply) if reply.value == 1 => std::cmp::Ordering::Less,
                Ok(reply) if reply.value == 2 => std::cmp::Ordering::Greater,
                reply => {
                    failed = reply.map(drop);
                    std::cmp::Ordering::Equal
                }
            }
        });
        failed?;
        let open = match place {
            Ok(at) => same_inode[at],
            Err(at) => {
                let flags = flags & !(libc::O_CLOEXEC as u32);
                let state = describe(job, image, number, flags, (&info, &metadata), files)?;
                same_inode.insert(at, self.found.len());
                self.found.push(Found {
                    member,
                    number,
                    flags,
                    id,
                    state,
                    unassigned: watches(&info)?,
                });
                self.found.len() - 1
            }
        };
        let is_restorable = |watch: &Watch| {
            let slot = [number, watch.number, 0].map(u32::to_le_bytes);
            let slot = Arg::Data(slot.as_flattened());
            call!(image, SYS_kcmp, own_id, own_id, KCMP_EPOLL_TFD, watch.number, slot)
                .is_ok_and(|it| it.value == 0)
        };
        let unassigned = &mut self.found[open].unassigned;
        let watches;
        (watches, *unassigned) = std::mem::take(unassigned).into_iter().partition(is_restorable);
        let locks = info.all("lock").map(lock).collect::<Result<_>>()?;
        Ok(Descriptor {
            number,
            open,
            close_on_exec: flags & libc::O_CLOEXEC as u32 != 0,
            locks,
            watches,
        })
    }

    /// Completes the descriptions that depend on others, and copies the buffered data.
    pub(super) fn finish(
        mut self,
        attempt: &Attempt<'_>,
        processes: &mut [Process],
        writer: &mut Writer,
    ) -> Result<(Vec<Open>, Vec<Pipe>)> {
        let job = attempt.job;
        if let Some(found) = self.found.iter().find(|found| !found.unassigned.is_empty()) {
            refuse!(
                "{}: the epoll instance watches a descriptor that has been closed",
                found.name(job)
            );
        }
        let pipes = pipes::resolve(attempt, &mut self.found, writer)?;
        sockets::resolve(attempt, &mut self.found, writer)?;
        inotify::resolve(attempt, &mut self.found)?;
        terminals::resolve(attempt, &mut self.found, processes)?;
        let streams = self.standard_streams(job, processes)?;
        let mut opens = Vec::new();
        for (index, found) in self.found.into_iter().enumerate() {
            let kind = match found.state {
                State::Known(kind) => kind,
                state => {
                    let is_terminal = matches!(state, State::Outside { is_terminal: true });
                    let numbers = &streams[&index];
                    let number = numbers.iter().find(|number| **number > 0).unwrap_or(&numbers[0]);
                    OpenKind::Inherited { number: *number, is_terminal }
                }
            };
            opens.push(Open { flags: found.flags, kind });
        }
        // One terminal often serves all three streams, which the caller of a restart may separate.
        let mut separate = HashMap::new();
        for it in processes.iter_mut().flat_map(|process| &mut process.descriptors) {
            let (flags, own) = (opens[it.open].flags, it.number);
            if let OpenKind::Inherited { number, is_terminal } = opens[it.open].kind
                && number != own
                && streams[&it.open].contains(&own)
            {
                it.open = *separate.entry((it.open, own)).or_insert_with(|| {
                    opens.push(Open {
                        flags,
                        kind: OpenKind::Inherited { number: own, is_terminal },
                    });
                    opens.len() - 1
                });
            }
        }
        Ok((opens, pipes))
    }

    /// Returns the standard streams that each outside description is: those of the first process
    /// that has it as one, or else the stream that a shell has moved aside.
    fn standard_streams(
        &self,
        job: &Job,
        processes: &[Process],
    ) -> Result<HashMap<usize, Vec<u32>>> {
        let is_outside = |open: usize| matches!(self.found[open].state, State::Outside { .. });
        let is_terminal =
            |open: usize| matches!(self.found[open].state, State::Outside { is_terminal: true });
        // Only a description that a command of the caller has can come from the caller.
        let is_callers = |open: usize| {
            let parent = processes[self.found[open].member].identity.parent;
            is_terminal(open) || !matches!(parent, Parent::Process(_))
        };
        let mut streams: HashMap<usize, Vec<u32>> = HashMap::new();
        for process in processes {
            let standard = process.descriptors.iter().take_while(|it| it.number <= 2);
            let new: Vec<_> = standard
                .filter(|it| {
                    is_outside(it.open) && is_callers(it.open) && !streams.contains_key(&it.open)
                })
                .collect();
            new.into_iter().for_each(|it| streams.entry(it.open).or_default().push(it.number));
        }
        let others: Vec<_> = (0..self.found.len())
            .filter(|it| is_outside(*it) && !streams.contains_key(it))
            .collect();
        let is_input = |open: usize| self.found[open].access() == libc::O_RDONLY;
        for &open in &others {
            let found = &self.found[open];
            let fitting: &[u32] = if is_input(open) { &[0] } else { &[1, 2] };
            let free =
                fitting.iter().find(|number| !streams.values().any(|it| it.contains(number)));
            let has_rival = others.iter().any(|it| *it != open && is_input(*it) == is_input(open));
            let is_copy = is_callers(open) && found.is_shell_copy(job, processes);
            let number = match free {
                Some(number) if is_copy && !has_rival => *number,
                // The program has opened its terminal again, for example as /dev/tty.
                _ if is_terminal(open) => fitting[fitting.len() - 1],
                _ => refuse!(
                    "{} leads to a process outside the job, or to another machine",
                    found.name(job)
                ),
            };
            streams.insert(open, vec![number]);
        }
        Ok(streams)
    }
}

/// Describes a new open file description.
fn describe(
    job: &Job,
    image: &Image,
    number: u32,
    flags: u32,
    (info, metadata): (&Fields, &Metadata),
    files: &mut Files,
) -> Result<State> {
    let link = proc::path(image.pid, format_args!("fd/{number}"));
    let (target, file_type) = (fs::read_link(&link)?, metadata.file_type());
    let (name, system) = (target.to_string_lossy(), rustix::fs::statfs(&link)?.f_type);
    let is_path_only = flags & libc::O_PATH as u32 != 0;
    if flags & libc::O_ASYNC as u32 != 0 {
        refuse!("{name} sends signals (O_ASYNC)");
    }
    match name.strip_prefix("anon_inode:").map(|kind| kind.trim_matches(['[', ']'])) {
        Some("inotify") => return Ok(State::Inotify),
        Some("pidfd") => return pidfd(job, flags, info).map(State::Known),
        Some(kind) => return anonymous(kind, info).map(State::Known),
        None => {}
    }
    let is_process_file = name
        .strip_prefix("/proc/")
        .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    let device = (rustix::fs::major(metadata.rdev()), rustix::fs::minor(metadata.rdev()));
    match device {
        _ if system == MQUEUE_MAGIC => refuse!("{name} is a message queue"),
        _ if system == libc::NSFS_MAGIC => refuse!("{name} is a namespace"),
        _ if system == SECRETMEM_MAGIC || system == libc::HUGETLBFS_MAGIC => {
            refuse!("{name} is special memory")
        }
        _ if system == libc::PROC_SUPER_MAGIC && is_process_file => {
            refuse!("{name} describes a process")
        }
        _ if is_path_only => {}
        _ if file_type.is_fifo() => return Ok(State::Pipe),
        _ if file_type.is_socket() => return Ok(State::Socket),
        _ if file_type.is_file() || file_type.is_dir() => {}
        // /dev/null, zero, full, random and urandom.
        (1, 3 | 5 | 7 | 8 | 9) if file_type.is_char_device() => {}
        (4 | 136..=143, _) | (5, 0 | 1) if file_type.is_char_device() => {
            return Ok(State::Outside { is_terminal: true });
        }
        (5, 2) if file_type.is_char_device() => {
            return info.first("tty-index").map(State::TerminalMaster);
        }
        _ => refuse!("{name} is a device"),
    }
    let seals = match name.starts_with("/memfd:") {
        true => {
            call!(image, SYS_fcntl, number, libc::F_GET_SEALS).map_or(0, |reply| reply.value as u32)
        }
        false => 0,
    };
    let file = files.add_open(
        link,
        metadata,
        &OpenFile { flags, is_kernels: GENERATED.contains(&system), seals },
    )?;
    Ok(State::Known(OpenKind::File { file, position: info.first("pos")? }))
}

fn pidfd(job: &Job, flags: u32, info: &Fields) -> Result<OpenKind> {
    if flags & PIDFD_AUTOKILL != 0 {
        refuse!("the pidfd kills its process when it is closed");
    }
    let Ok(pid) = info.first("Pid") else {
        refuse!("the pidfd refers to a process that has been reaped");
    };
    match job.id_of(pid) {
        Some(id) => Ok(OpenKind::Process(id)),
        None => refuse!("the pidfd refers to task {pid}, which is not a process of the job"),
    }
}

/// Describes an object that has no inode of its own.
fn anonymous(kind: &str, info: &Fields) -> Result<OpenKind> {
    let time = |key| -> Result<u64> {
        let (seconds, nanoseconds) =
            info.get(key).and_then(|it| it.trim_matches(['(', ')']).split_once(", ")).unzip();
        Ok(proc::number::<u64>(seconds, key)?
            .saturating_mul(1_000_000_000)
            .saturating_add(proc::number(nanoseconds, key)?))
    };
    Ok(match kind {
        "eventfd" => OpenKind::Event {
            count: info.radix("eventfd-count", 16)?,
            is_semaphore: info.first::<u8>("eventfd-semaphore")? != 0,
        },
        "timerfd" => OpenKind::Timer {
            clock: info.first("clockid")?,
            flags: info.radix("settime flags", 8)? as u32,
            ticks: info.first("ticks")?,
            countdown: Countdown { left: time("it_value")?, interval: time("it_interval")? },
        },
        "signalfd" => OpenKind::Signals(info.radix("sigmask", 16)?),
        "eventpoll" => OpenKind::Epoll,
        _ => refuse!("{kind} cannot be saved"),
    })
}

fn watches(info: &Fields) -> Result<Vec<Watch>> {
    let parse = |line: &str| {
        let word = |index| line.split_whitespace().nth(index);
        Ok(Watch {
            number: proc::number(word(0), "tfd")?,
            events: proc::radix(word(2), 16, "events")? as u32,
            data: proc::radix(word(4), 16, "data")?,
        })
    };
    let mut watches: Vec<Watch> = info.all("tfd").map(parse).collect::<Result<_>>()?;
    watches.sort_by_key(|watch| watch.number);
    if !watches.is_sorted_by(|a, b| a.number < b.number) {
        refuse!("the epoll instance watches a descriptor that has been closed");
    }
    Ok(watches)
}

/// Parses a line like `1: POSIX ADVISORY WRITE 359 00:13:11691 0 EOF`.
fn lock(line: &str) -> Result<Lock> {
    let word = |index| line.split_whitespace().nth(index);
    let kind = match word(1) {
        Some("FLOCK") => LockKind::Flock,
        Some("POSIX") => LockKind::Posix,
        Some("OFDLCK") => LockKind::Description,
        _ => refuse!("it has a lease on the file"),
    };
    let start = proc::number(word(6), "lock")?;
    let length = match word(7) {
        Some("EOF") => 0,
        last => proc::number::<u64>(last, "lock")? - start + 1,
    };
    Ok(Lock { kind, is_exclusive: word(3) == Some("WRITE"), start, length })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_are_parsed() {
        let range = Lock { kind: LockKind::Description, is_exclusive: false, start: 10, length: 5 };
        assert_eq!(lock("1: OFDLCK ADVISORY  READ -1 00:13:116 10 14").unwrap(), range);
        let whole = Lock { kind: LockKind::Flock, is_exclusive: true, start: 0, length: 0 };
        assert_eq!(lock("2: FLOCK  ADVISORY  WRITE 359 00:13:116 0 EOF").unwrap(), whole);
        assert!(lock("3: LEASE  ACTIVE    READ 359 00:13:116 0 EOF").is_err());
    }

    #[test]
    fn a_descriptor_that_is_watched_twice_is_refused() {
        let line = "tfd:        5 events:       19 data:               2a  pos:0 ino:1 sdev:7\n";
        assert_eq!(
            watches(&Fields(line.into())).unwrap(),
            [Watch { number: 5, events: 0x19, data: 42 }]
        );
        assert!(watches(&Fields(line.repeat(2))).is_err());
    }
}
