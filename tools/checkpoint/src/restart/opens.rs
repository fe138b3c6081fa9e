// SPDX-License-Identifier: GPL-2.0-only
//! Creates the open file descriptions of a job in its parent, and arranges them in each process.

use std::collections::HashSet;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use libc::{AT_FDCWD, O_ACCMODE, O_NOCTTY, O_NONBLOCK, O_PATH, SOL_SOCKET};

use super::files::Provided;
use super::plan::{Plan, Step};
use crate::error::{Context, Result, refuse};
use crate::image::{Arg, Image, c_string, call, setting, word_at, words};
use crate::manifest::{
    Countdown, Descriptor, Lock, LockKind, Name, Open, OpenKind, PairEnd, Socket, SocketOption,
};
use crate::save::sockets::Remote;
use crate::store::Checkpoint;

/// The flags that only act on the lookup or create the file.
const LOOKUP_FLAGS: i32 =
    libc::O_CREAT | libc::O_EXCL | libc::O_TRUNC | libc::O_NOFOLLOW | libc::O_TMPFILE;
const TFD_IOC_SET_TICKS: u32 = 0x4008_5400;

/// Has a process open a file.
pub(super) fn open(image: &Image, path: &Name, flags: i32) -> Result<u32> {
    let opened = call!(
        image,
        SYS_openat,
        AT_FDCWD,
        Arg::Data(&c_string(path.bytes())),
        flags | O_NOCTTY,
        0o666
    );
    Ok(opened?.value as u32)
}

struct Creator<'a> {
    parent: &'a Image,
    checkpoint: &'a Checkpoint,
    plan: &'a Plan,
    provided: &'a Provided,
    /// The descriptor numbers that some process of the job uses.
    taken: HashSet<u32>,
    /// The lowest number that may still be free for a description.
    next: u32,
    /// The number of each description in the parent.
    numbers: Vec<Option<u32>>,
}

/// Returns the number of each description in `parent`. No process of the job uses these numbers.
pub(super) fn create(
    parent: &Image,
    checkpoint: &Checkpoint,
    plan: &Plan,
    provided: &Provided,
) -> Result<Vec<u32>> {
    let manifest = &checkpoint.manifest;
    let descriptors = || manifest.processes.iter().flat_map(|process| &process.descriptors);
    let (taken, numbers) =
        (descriptors().map(|it| it.number).collect(), vec![None; manifest.opens.len()]);
    let mut creator = Creator { parent, checkpoint, plan, provided, taken, next: 3, numbers };
    // A Unix socket may be bound to a relative path.
    call!(parent, SYS_chdir, Arg::Data(&c_string(manifest.processes[0].directory.bytes())))?;
    for (index, open) in manifest.opens.iter().enumerate() {
        if let Err(error) = creator.add(index, open) {
            let number = descriptors().find(|it| it.open == index).map_or(0, |it| it.number);
            return Err(error).about(format_args!("descriptor {number}"));
        }
    }
    Ok(creator.numbers.into_iter().flatten().collect())
}

impl Creator<'_> {
    /// Records a copy of `number` as the description with this index.
    fn keep(&mut self, index: usize, number: u32) -> Result<()> {
        loop {
            self.next = (self.next..).find(|it| !self.taken.contains(it)).unwrap_or(u32::MAX);
            let copy =
                call!(self.parent, SYS_fcntl, number, libc::F_DUPFD, self.next)?.value as u32;
            self.next = copy + 1;
            if !self.taken.contains(&copy) {
                self.numbers[index] = Some(copy);
                return Ok(());
            }
            call!(self.parent, SYS_close, copy)?;
        }
    }

    /// Like [`Self::keep`] for a new description, which gets its flags.
    fn keep_new(&mut self, index: usize, number: u32) -> Result<()> {
        let flags = self.checkpoint.manifest.opens[index].flags;
        if flags as i32 & O_PATH == 0 {
            call!(self.parent, SYS_fcntl, number, libc::F_SETFL, flags)?;
        }
        self.keep(index, number)?;
        call!(self.parent, SYS_close, number).map(drop)
    }

    fn add(&mut self, index: usize, Open { flags, kind }: &Open) -> Result<()> {
        let (parent, flags) = (self.parent, *flags as i32);
        let stream =
            |number: u32| self.plan.inherited.get(number as usize).map_or(number, |it| *it as u32);
        let number = match kind {
            OpenKind::File { file, position } => {
                let (name, step) = &self.plan.files[*file];
                let inherited = self.plan.streams.get(&index).map(|number| stream(*number));
                let path = &self.provided.files[*file];
                let number = inherited
                    .map_or_else(|| open(parent, path, flags & !LOOKUP_FLAGS), Ok)
                    .about(name)?;
                // A new descriptor needs no seek to 0, which a stream in /proc would refuse.
                let needs_seek = *position != 0 || inherited.is_some();
                if flags & O_PATH == 0 && *step != Step::Share && needs_seek {
                    call!(parent, SYS_lseek, number, *position, libc::SEEK_SET).about(name)?;
                }
                if flags & O_PATH == 0 && *step == Step::Share && inherited.is_none() {
                    let is_input = flags & O_ACCMODE != libc::O_WRONLY;
                    let (offset, whence) = if is_input { (*position, libc::SEEK_SET) } else { (0, libc::SEEK_END) };
                    call!(parent, SYS_lseek, number, offset, whence).about(name)?;
                }
                if inherited.is_some() {
                    return self.keep(index, number);
                }
                number
            }
            OpenKind::Inherited { number, .. } => {
                let Some(path) = self.plan.redirected.get(&index) else {
                    return self.keep(index, stream(*number));
                };
                let access = if *number == 0 {
                    libc::O_RDONLY
                } else {
                    libc::O_WRONLY | libc::O_CREAT | libc::O_APPEND
                };
                let number = open(parent, path, access).about(path)?;
                self.keep(index, number)?;
                return call!(parent, SYS_close, number).map(drop);
            }
            OpenKind::Pipe(pipe) => {
                open(parent, &self.provided.pipes[*pipe], flags & O_ACCMODE | O_NONBLOCK)?
            }
            OpenKind::Socket(socket) => create_socket(parent, socket)?,
            OpenKind::SocketPair(_) if self.numbers[index].is_some() => return Ok(()),
            OpenKind::SocketPair(end) => return self.add_pair(index, end),
            OpenKind::Event { count, is_semaphore } => {
                let number =
                    call!(parent, SYS_eventfd2, 0, i32::from(*is_semaphore) * libc::EFD_SEMAPHORE)?
                        .value;
                call!(parent, SYS_write, number, Arg::Data(&words(&[*count])), 8)?;
                number as u32
            }
            OpenKind::Timer { clock, flags, ticks, countdown } => {
                self.create_timer(*clock, *flags, *ticks, *countdown)?
            }
            OpenKind::Signals(mask) => {
                call!(parent, SYS_signalfd4, -1, Arg::Data(&words(&[*mask])), 8, 0)?.value as u32
            }
            OpenKind::Epoll => call!(parent, SYS_epoll_create1, 0)?.value as u32,
        };
        self.keep_new(index, number)
    }

    fn create_timer(
        &self,
        clock: u32,
        mut flags: u32,
        ticks: u64,
        mut countdown: Countdown,
    ) -> Result<u32> {
        let number = call!(self.parent, SYS_timerfd_create, clock, 0)?.value as u32;
        // A deadline in the time of day does not wait for the job.
        if clock as i32 == libc::CLOCK_REALTIME
            && flags & libc::TFD_TIMER_ABSTIME as u32 != 0
            && countdown.left != 0
        {
            countdown.left =
                countdown.left.saturating_add_signed(self.checkpoint.manifest.clocks.realtime);
        } else {
            flags = 0;
        }
        call!(
            self.parent,
            SYS_timerfd_settime,
            number,
            flags,
            Arg::Data(&setting(countdown, 1, ticks != 0)),
            0
        )?;
        if ticks != 0 {
            call!(self.parent, SYS_ioctl, number, TFD_IOC_SET_TICKS, Arg::Data(&words(&[ticks])))?;
        }
        Ok(number)
    }

    fn add_pair(&mut self, index: usize, first: &PairEnd) -> Result<()> {
        let parent = self.parent;
        let pair = word_at(
            &call!(parent, SYS_socketpair, libc::AF_UNIX, first.socket_type, 0, Arg::Room(8))?
                .buffers[0],
            0,
        );
        let (own, other) = (pair as u32, (pair >> 32) as u32);
        let second = first.peer.and_then(|peer| match &self.checkpoint.manifest.opens[peer].kind {
            OpenKind::SocketPair(end) => Some((peer, end, other, own)),
            _ => None,
        });
        let ends: Vec<_> = [(index, first, own, other)].into_iter().chain(second).collect();
        for (_, end, number, _) in &ends {
            set_options(&Remote(parent, *number), &end.options)?;
        }
        for (_, end, _, sender) in &ends {
            for message in &end.messages {
                let message = self.checkpoint.bytes(message)?;
                let sent = call!(
                    parent,
                    SYS_sendto,
                    *sender,
                    Arg::Data(&message),
                    message.len(),
                    libc::MSG_DONTWAIT
                );
                if sent.about("refilling the socket")?.value != message.len() as u64 {
                    refuse!("the socket has no room for its unread data");
                }
            }
        }
        for (_, end, number, _) in &ends {
            for (how, _) in
                [libc::SHUT_RD, libc::SHUT_WR].into_iter().zip(end.is_shut_down).filter(|it| it.1)
            {
                call!(parent, SYS_shutdown, *number, how)?;
            }
        }
        if second.is_none() {
            call!(parent, SYS_close, other)?;
        }
        ends.into_iter().try_for_each(|(index, _, number, _)| self.keep_new(index, number))
    }
}

/// Sets the options that differ from those of a new socket.
fn set_options(socket: &Remote<'_>, options: &[SocketOption]) -> Result<()> {
    for SocketOption { level, name, value } in options {
        let (level, name) = (*level as i32, *name as i32);
        if socket.option(level, name).is_ok_and(|default| default == value.0) {
            continue;
        }
        // The kernel doubles the size of a buffer.
        let is_size = level == SOL_SOCKET && matches!(name, libc::SO_RCVBUF | libc::SO_SNDBUF);
        let half = (word_at(&value.0, 0) as u32 / 2).to_le_bytes();
        socket
            .set_option(level, name, if is_size { &half } else { &value.0 })
            .about(format_args!("socket option {level}/{name}"))?;
    }
    Ok(())
}

fn create_socket(
    parent: &Image,
    Socket { family, address, is_listening, options }: &Socket,
) -> Result<u32> {
    let new = || {
        Ok::<_, crate::Error>(
            call!(parent, SYS_socket, family[0], family[1] | libc::SOCK_NONBLOCK as u32, family[2])?
                .value as u32,
        )
    };
    let number = new()?;
    set_options(&Remote(parent, number), options)?;
    if let Some(address) = address {
        let bind = || call!(parent, SYS_bind, number, Arg::Data(&address.0), address.0.len());
        let path =
            address.0.get(2..).filter(|_| family[0] == libc::AF_UNIX as u32).unwrap_or_default();
        let path = Path::new(std::ffi::OsStr::from_bytes(
            path.split(|byte| *byte == 0).next().unwrap_or_default(),
        ));
        let path = crate::proc::path(parent.pid, "cwd").join(path);
        if path.symlink_metadata().is_ok_and(|it| it.file_type().is_socket()) {
            // The socket file is stale unless a process accepts connections on it.
            let probe = new()?;
            let answer = call!(parent, SYS_connect, probe, Arg::Data(&address.0), address.0.len());
            call!(parent, SYS_close, probe)?;
            if answer.is_err_and(|error| error.is(libc::ECONNREFUSED)) {
                std::fs::remove_file(&path)?;
            }
        }
        bind().about("binding the socket")?;
    }
    if *is_listening {
        call!(parent, SYS_listen, number, libc::SOMAXCONN)?;
    }
    Ok(number)
}

/// Gives a process its descriptors in place of those that it has inherited from the parent.
pub(super) fn arrange(
    image: &Image,
    descriptors: &[Descriptor],
    descriptions: &[u32],
) -> Result<()> {
    let name = |it: &Descriptor| format!("descriptor {}", it.number);
    for it in descriptors {
        let flags = i32::from(it.close_on_exec) * libc::O_CLOEXEC;
        call!(image, SYS_dup3, descriptions[it.open], it.number, flags).about(name(it))?;
    }
    let mut first = 0;
    for number in descriptors.iter().map(|it| it.number).chain([u32::MAX]) {
        if first < number {
            call!(image, SYS_close_range, first, number - 1, 0)?;
        }
        first = number.saturating_add(1);
    }
    // Closing any descriptor of a file would release its POSIX locks.
    for it in descriptors {
        for watch in &it.watches {
            let event = [&watch.events.to_le_bytes()[..], &watch.data.to_le_bytes()].concat();
            call!(
                image,
                SYS_epoll_ctl,
                it.number,
                libc::EPOLL_CTL_ADD,
                watch.number,
                Arg::Data(&event)
            )
            .about(name(it))?;
        }
        match it.locks.iter().try_for_each(|lock| take_lock(image, it.number, lock)) {
            Err(error) if error.is(libc::EAGAIN) => {
                refuse!("another process holds the lock on {}", name(it))
            }
            locked => locked.about(name(it))?,
        }
    }
    Ok(())
}

fn take_lock(
    image: &Image,
    number: u32,
    Lock { kind, is_exclusive, start, length }: &Lock,
) -> Result<()> {
    let command = match kind {
        LockKind::Flock => {
            let operation = if *is_exclusive { libc::LOCK_EX } else { libc::LOCK_SH };
            return call!(image, SYS_flock, number, operation | libc::LOCK_NB).map(drop);
        }
        LockKind::Posix => libc::F_SETLK,
        LockKind::Description => libc::F_OFD_SETLK,
    };
    let lock_type = if *is_exclusive { libc::F_WRLCK } else { libc::F_RDLCK };
    call!(
        image,
        SYS_fcntl,
        number,
        command,
        Arg::Data(&words(&[lock_type as u64, *start, *length, 0]))
    )
    .map(drop)
}
