// SPDX-License-Identifier: GPL-2.0-only
//! Creates the open file descriptions of a job in its parent, and arranges them in each process.

use std::collections::HashSet;
use std::os::fd::RawFd;

use libc::{AT_FDCWD, O_ACCMODE, O_NOCTTY, O_NONBLOCK, O_PATH};
use rustix::process::{PTracer, Pid, set_ptracer};

use super::files::Provided;
use super::ipc;
use super::objects::Created;
use super::plan::{Plan, Step};
use super::sandbox::Builders;
use super::sockets::{self, Builder};
use crate::error::{Context, Error, Result, refuse};
use crate::image::{Arg, Image, c_string, call, setting, words};
use crate::manifest::{
    Countdown, Descriptor, FileWatch, Lock, LockKind, Manifest, Name, Open, OpenKind, Process,
    Terminal,
};
use crate::save::sockets::Remote;
use crate::store::Checkpoint;

/// The flags that only act on the lookup or create the file.
const LOOKUP_FLAGS: i32 =
    libc::O_CREAT | libc::O_EXCL | libc::O_TRUNC | libc::O_NOFOLLOW | libc::O_TMPFILE;
const TFD_IOC_SET_TICKS: u32 = 0x4008_5400;
const INOTIFY_IOC_SETNEXTWD: u32 = 0x4004_4900;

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

/// Has a process close a descriptor of any file. `close()` would report the file's failed writes.
pub(super) fn close(image: &Image, number: u32) -> Result<()> {
    call!(image, SYS_close_range, number, number, 0).map(drop)
}

/// Gives the parent a copy of a descriptor of this process. Unlike one that is opened for writing,
/// the original description of a memfd does not keep the file from being executed.
fn take_from_init(parent: &Image, number: RawFd) -> Result<u32> {
    let init = call!(parent, SYS_pidfd_open, std::process::id(), 0)?.value;
    // Yama requires this permission. The calls fail on a kernel without it.
    let _ = set_ptracer(Pid::from_raw(parent.pid as i32).map_or(PTracer::None, PTracer::ProcessID));
    let copy = call!(parent, SYS_pidfd_getfd, init, number, 0);
    let _ = set_ptracer(PTracer::None);
    call!(parent, SYS_close, init)?;
    Ok(copy?.value as u32)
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
    created: Created,
}

/// The objects that the parent holds while the job is loaded.
pub(super) struct Descriptions {
    /// The number of each description in the parent. No process of the job uses these numbers.
    pub(super) numbers: Vec<u32>,
    /// The addresses of the System V segments in the parent.
    attached: Vec<u64>,
    created: Created,
}

/// Creates the descriptions and the System V objects of a job, before any of its processes.
pub(super) fn create(
    parent: &Image,
    checkpoint: &Checkpoint,
    plan: &Plan,
    provided: &Provided,
    builders: &mut Builders<'_>,
) -> Result<Descriptions> {
    let manifest = &checkpoint.manifest;
    let taken = descriptors(manifest).map(|it| it.number).collect();
    let (numbers, created) = (vec![None; manifest.opens.len()], Created::default());
    let mut creator =
        Creator { parent, checkpoint, plan, provided, taken, next: 3, numbers, created };
    let mut opens: Vec<_> = manifest.opens.iter().enumerate().collect();
    // Connections and unlinked sockets borrow the addresses of the sockets that follow them, and a
    // slave needs its master.
    opens.sort_by_key(|(_, open)| match &open.kind {
        OpenKind::Socket(socket) if socket.binding.is_unlinked() => 1,
        OpenKind::Socket(_) | OpenKind::TerminalSlave(_) => 2,
        _ => 0,
    });
    for (index, open) in &opens {
        let added = builders.confine_files(*index).and_then(|()| creator.add(*index, open));
        added.map_err(|error| about_descriptor(manifest, *index, error))?;
    }
    let numbers: Vec<_> = creator.numbers.into_iter().flatten().collect();
    for (index, open) in opens {
        sockets::complete(Remote(parent, numbers[index]), &open.kind)
            .map_err(|error| about_descriptor(manifest, index, error))?;
    }
    Ok(Descriptions {
        numbers,
        attached: ipc::create(parent, checkpoint)?,
        created: creator.created,
    })
}

fn descriptors(manifest: &Manifest) -> impl Iterator<Item = &Descriptor> {
    manifest.processes.iter().flat_map(|process| &process.descriptors)
}

/// Adds the first descriptor of the description with this index to an error.
fn about_descriptor(manifest: &Manifest, index: usize, error: Error) -> Error {
    let number = descriptors(manifest).find(|it| it.open == index).map_or(0, |it| it.number);
    Error::new(format_args!("descriptor {number}: {error}"))
}

impl Descriptions {
    /// Completes the objects, and has the parent let go of them. The job's files must have been
    /// rolled back, since its inotify watches must not report that.
    pub(super) fn finish(self, parent: &Image, manifest: &Manifest) -> Result<()> {
        for (open, number) in manifest.opens.iter().zip(&self.numbers) {
            if let OpenKind::Inotify(watches) = &open.kind {
                watches.iter().try_for_each(|it| add_watch(parent, *number, it).about(&it.path))?;
            }
        }
        ipc::finish(parent, manifest, &self.attached)?;
        call!(parent, SYS_close_range, 3, u32::MAX, 0)?;
        self.created.keep();
        Ok(())
    }
}

fn add_watch(parent: &Image, number: u32, watch: &FileWatch) -> Result<()> {
    let (path, mask) = (c_string(watch.path.bytes()), watch.mask | libc::IN_DONT_FOLLOW);
    call!(parent, SYS_ioctl, number, INOTIFY_IOC_SETNEXTWD, watch.id)?;
    if call!(parent, SYS_inotify_add_watch, number, Arg::Data(&path), mask)?.value
        != u64::from(watch.id)
    {
        refuse!("the job watches this file under another path too");
    }
    Ok(())
}

/// Returns the master of a new pseudoterminal, which reports a hangup until its slave is opened.
fn create_terminal(parent: &Image, terminal: &Terminal, flags: i32) -> Result<u32> {
    let path = Name::Text("/dev/ptmx".into());
    let master = open(parent, &path, flags & O_ACCMODE).about(&path)?;
    call!(parent, SYS_ioctl, master, libc::TIOCSPTLCK, Arg::Data(&[0; 4]))?;
    call!(parent, SYS_ioctl, master, libc::TCSETS2, Arg::Data(&terminal.settings.0))?;
    call!(parent, SYS_ioctl, master, libc::TIOCSWINSZ, Arg::Data(&terminal.window.0))?;
    call!(parent, SYS_close, open_slave(parent, master, flags)?)?;
    Ok(master)
}

fn open_slave(parent: &Image, master: u32, flags: i32) -> Result<u32> {
    let flags = flags & O_ACCMODE | O_NOCTTY;
    Ok(call!(parent, SYS_ioctl, master, libc::TIOCGPTPEER, flags)?.value as u32)
}

impl Creator<'_> {
    fn sockets(&mut self) -> Builder<'_> {
        Builder { parent: self.parent, checkpoint: self.checkpoint, created: &mut self.created }
    }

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
            close(self.parent, copy)?;
        }
    }

    /// Like [`Self::keep`] for a new description, which gets its flags.
    fn keep_new(&mut self, index: usize, number: u32) -> Result<()> {
        let flags = self.checkpoint.manifest.opens[index].flags;
        if flags as i32 & O_PATH == 0 {
            call!(self.parent, SYS_fcntl, number, libc::F_SETFL, flags)?;
        }
        self.keep(index, number)?;
        close(self.parent, number)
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
                let is_original = self.checkpoint.manifest.original_of(*file) == Some(index);
                let create = || match self.provided.memfds.get(file).filter(|_| is_original) {
                    Some(number) => take_from_init(parent, *number),
                    None => open(parent, path, flags & !LOOKUP_FLAGS),
                };
                let number = inherited.map_or_else(create, Ok).about(name)?;
                // A new descriptor needs no seek to 0, which a stream in /proc would refuse.
                let needs_seek = *position != 0 || inherited.is_some();
                if flags & O_PATH == 0 && *step != Step::Share && needs_seek {
                    call!(parent, SYS_lseek, number, *position, libc::SEEK_SET).about(name)?;
                }
                if flags & O_PATH == 0 && *step == Step::Share && inherited.is_none() {
                    let is_input = flags & O_ACCMODE != libc::O_WRONLY;
                    let (offset, whence) =
                        if is_input { (*position, libc::SEEK_SET) } else { (0, libc::SEEK_END) };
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
                return close(parent, number);
            }
            OpenKind::Pipe(pipe) => {
                open(parent, &self.provided.pipes[*pipe], flags & O_ACCMODE | O_NONBLOCK)?
            }
            OpenKind::Socket(socket) => self.sockets().single(socket)?,
            OpenKind::SocketPair(_) if self.numbers[index].is_some() => return Ok(()),
            OpenKind::SocketPair(end) => {
                let opens = &self.checkpoint.manifest.opens;
                let second = end.peer.and_then(|peer| match &opens[peer].kind {
                    OpenKind::SocketPair(end) => Some(end),
                    _ => None,
                });
                let numbers = self.sockets().pair(end, second)?;
                let mut ends = [index].into_iter().chain(end.peer).zip(numbers);
                return ends.try_for_each(|(index, number)| self.keep_new(index, number));
            }
            // The process does not exist yet. This only reserves a number for `arrange()`.
            OpenKind::Process(_) => return self.keep(index, 0),
            OpenKind::Inotify(watches) => {
                for watch in watches.iter().filter(|it| it.is_directory && it.is_volatile) {
                    self.created.directories(watch.path.path())?;
                }
                call!(parent, SYS_inotify_init1, 0)?.value as u32
            }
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
            OpenKind::TerminalMaster(terminal) => create_terminal(parent, terminal, flags)?,
            OpenKind::TerminalSlave(master) => {
                open_slave(parent, self.numbers[*master].unwrap_or(u32::MAX), flags)?
            }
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
}

/// Gives a process its descriptors in place of those that it has inherited from the parent, and its
/// locks and semaphores.
pub(super) fn arrange(
    image: &Image,
    manifest: &Manifest,
    Process { identity, descriptors, .. }: &Process,
    descriptions: &[u32],
) -> Result<()> {
    let name = |it: &Descriptor| format!("descriptor {}", it.number);
    ipc::adjust_semaphores(image, manifest, identity.id)?;
    for it in descriptors {
        if let Open { flags, kind: OpenKind::Process(id) } = manifest.opens[it.open] {
            let flags = flags & (libc::PIDFD_NONBLOCK | libc::PIDFD_THREAD);
            let number = call!(image, SYS_pidfd_open, id, flags).about(name(it))?.value;
            call!(image, SYS_dup3, number, descriptions[it.open], 0)?;
            call!(image, SYS_close, number)?;
        }
    }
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
