// SPDX-License-Identifier: GPL-2.0-only
//! Describes a frozen process, except for its descriptors, its memory and its sandbox.

use std::os::unix::fs::MetadataExt;

use super::files::Files;
use super::thread;
use super::tree::{Job, Member};
use crate::error::{Result, refuse};
use crate::image::{Arg, Image, call, countdown, unexpected, word_at};
use crate::manifest::{Action, Bytes, Declaration, Layout, Placement, Process, Settings, Timer};
use crate::proc::{self, Fields, Stat};
use pure::wire::Kind;
use pure::wire::checkpoint::{HeadRequest, SharedSignals};
use pure::wire::image::{ActionRecord, Guards, Mm, Signals};

/// The mappings that each kernel provides.
const SPECIAL: [&str; 6] =
    ["[vdso]", "[vvar]", "[vvar_vclock]", "[vsyscall]", "[uprobes]", "[openmosix]"];
/// The characters of a command line that are stored for people.
const COMMAND_LENGTH: usize = 200;
/// The clock id with which a thread names its own CPU time.
const OWN_THREAD_CLOCK: i32 = -2;
const KCMP_FILES: i32 = 2;
const KCMP_FS: i32 = 3;
const MEMBARRIER_CMD_GET_REGISTRATIONS: i32 = 1 << 9;

/// Describes the member with this index.
pub(super) fn describe(job: &Job, index: usize, files: &mut Files) -> Result<Process> {
    let member = &job.members[index];
    let (image, pid) = (&member.image, member.image.pid);
    let command = proc::text(pid, "cmdline")?.replace('\0', " ");
    let pending_signals = member.status.radix("ShdPnd", 16)?;
    let mut process = Process {
        identity: member.identity,
        command: command.trim_end().chars().take(COMMAND_LENGTH).collect(),
        is_stopped: member.frozen.stopped != 0 || pending_signals >> (libc::SIGSTOP - 1) & 1 != 0,
        placement: placement(member)?,
        resources: resources(pid)?,
        directory: directory(pid)?.into(),
        settings: settings(member)?,
        ..Process::default()
    };
    // A timer that expires between the reading of the timers and that of the pending signals would
    // send its signal twice.
    read_timers(image, &mut process)?;
    loop {
        let armed = armed_timers(&process);
        read_head(image, &mut process)?;
        read_timers(image, &mut process)?;
        if armed_timers(&process) == armed {
            break;
        }
    }
    read_threads(job, index, &mut process)?;
    for entry in proc::mappings(pid, "smaps")? {
        if !SPECIAL.contains(&entry.name.as_str()) {
            let file = files.add_mapped(job, index, &entry)?;
            process.mappings.push(crate::manifest::Mapping { file, ..entry.mapping });
        }
    }
    process.program = files.add_program(pid)?;
    Ok(process)
}

fn directory(pid: u32) -> Result<std::path::PathBuf> {
    let path = proc::link(pid, "cwd")?;
    let id = |path| std::fs::metadata(path).map(|it| (it.dev(), it.ino())).ok();
    if id(path.clone()).is_none_or(|found| Some(found) != id(proc::path(pid, "cwd"))) {
        refuse!("its working directory {} is deleted or unreachable", path.display());
    }
    Ok(path)
}

fn placement(member: &Member) -> Result<Placement> {
    let pid = member.image.pid;
    let [lock, nodes, policy, filter] = Placement::RULES.map(|file| proc::text(pid, file));
    Ok(Placement {
        node: member.frozen.node as u16,
        is_ordered: Fields::read(pid, "why")?.get("why") == Some("ordered"),
        rules: [lock?, nodes?, policy?, filter?],
    })
}

fn resources(pid: u32) -> Result<Option<Declaration>> {
    let (resources, node) = mosix::System::at("/").process(pid)?.job().read()?;
    Ok(Declaration::new(resources, node))
}

fn limits(pid: u32) -> Result<Vec<[u64; 2]>> {
    /// The width of the column with the names.
    const NAMES: usize = 26;
    let parse = |line: &str| {
        let mut words = line.get(NAMES..).unwrap_or_default().split_whitespace();
        let mut next = || match words.next() {
            Some("unlimited") => Ok(u64::MAX),
            word => proc::number(word, "limits"),
        };
        Ok([next()?, next()?])
    };
    proc::text(pid, "limits")?.lines().skip(1).map(parse).collect()
}

fn settings(Member { image, status, frozen, .. }: &Member) -> Result<Settings> {
    let get = |option: i32| call!(image, SYS_prctl, option).map(|reply| reply.value);
    let subreaper = call!(image, SYS_prctl, libc::PR_GET_CHILD_SUBREAPER, Arg::Room(4))?;
    let sets = ["CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"].map(|key| status.radix(key, 16));
    let [inheritable, permitted, effective, bounding, ambient] = sets;
    let registrations = call!(image, SYS_membarrier, MEMBARRIER_CMD_GET_REGISTRATIONS);
    Ok(Settings {
        umask: status.radix("Umask", 8)? as u32,
        limits: limits(image.pid)?,
        capabilities: [inheritable?, permitted?, effective?, bounding?, ambient?],
        securebits: get(libc::PR_GET_SECUREBITS)?,
        is_dumpable: get(libc::PR_GET_DUMPABLE)? == 1,
        is_subreaper: word_at(&subreaper.buffers[0], 0) != 0,
        no_huge_pages: frozen.no_huge != 0,
        deny_write_execute: get(libc::PR_GET_MDWE)?,
        membarrier: registrations.map_or(0, |reply| reply.value),
        oom_score_adj: proc::number(
            Some(&proc::text(image.pid, "oom_score_adj")?),
            "oom_score_adj",
        )?,
        security_labels: proc::security_labels(image.pid)?,
        ..Settings::default()
    })
}

/// Reads the layout, the signal state and the threads.
fn read_head(image: &Image, process: &mut Process) -> Result<()> {
    let next = || image.recv(Kind::HomeState.max_len());
    image.send(&HeadRequest {})?;
    let Mm { brk, vdso, mmap_base, .. } = next()?.read()?;
    let stat = Stat::read(image.pid)?;
    // The fields of proc_pid_stat(5), in the order of `struct prctl_mm_map`. It lacks `brk`.
    let fields = [26, 27, 45, 46, 47, 0, 28, 48, 49, 50, 51];
    let mut bounds = [brk; 11];
    for (bound, field) in bounds.iter_mut().zip(fields).filter(|(_, field)| *field != 0) {
        *bound = stat.field(field)?;
    }
    process.layout =
        Layout { bounds, mmap_base, vdso, auxv: Bytes(proc::read(image.pid, "auxv")?) };

    let action = |(signal, ActionRecord { handler, flags, restorer, mask })| {
        Some(Action { signal, sigaction: [handler, flags, restorer, mask] })
            .filter(|it| it.sigaction != [0; 4])
    };
    process.actions = (1..)
        .zip(next()?.read::<Signals<'_>>()?.actions.iter().flatten())
        .filter_map(action)
        .collect();
    process.pending = thread::pending(next()?.read::<SharedSignals<'_>>()?.queued);
    process.threads.clear();
    process.guards.clear();
    loop {
        let frame = next()?;
        match frame.kind {
            Kind::Guards => {
                let regions = frame.read::<Guards<'_>>()?.regions;
                process.guards.extend(regions.iter().flatten().map(|it| [it.start, it.end]));
            }
            Kind::Thread => {
                process.threads.push(thread::translate(&frame.read()?, &next()?.read()?)?)
            }
            Kind::ImageEnd => return Ok(()),
            _ => return Err(unexpected()),
        }
    }
}

/// Completes the threads. Fails if they differ in what a restart gives all of them.
fn read_threads(job: &Job, index: usize, process: &mut Process) -> Result<()> {
    let (image, id) = (&job.members[index].image, process.identity.id);
    if !process.threads.iter().any(|thread| thread.id == id) {
        refuse!("its main thread has exited");
    }
    let shares =
        |other: u32, kind: i32| call!(image, SYS_kcmp, id, other, kind).map(|it| it.value == 0);
    process.threads.sort_by_key(|thread| thread.id);
    for thread in &mut process.threads {
        thread.scheduling = thread::scheduling(image, thread.id)?;
        if thread.id != id && !(shares(thread.id, KCMP_FILES)? && shares(thread.id, KCMP_FS)?) {
            refuse!("thread {} has descriptors or a working directory of its own", thread.id);
        }
    }
    if let crate::manifest::Parent::Process(parent) = process.identity.parent
        && (shares(parent, KCMP_FILES)? || shares(parent, KCMP_FS)?)
    {
        refuse!("it shares its descriptor table or its working directory with its parent");
    }
    // The kernel does not show which thread has created such a timer.
    let per_thread = process.timers.iter().find(|timer| timer.clock == OWN_THREAD_CLOCK);
    if let Some(timer) = per_thread.filter(|_| process.threads.len() > 1) {
        refuse!("it has threads, and timer {} counts the CPU time of one of them", timer.id);
    }
    Ok(())
}

/// Parses `/proc/PID/timers`, in which threads have their ids in the namespace of `/proc`.
fn parse_timers(list: &Fields) -> Result<Vec<Timer>> {
    let columns =
        list.all("ID").zip(list.all("signal")).zip(list.all("notify")).zip(list.all("ClockID"));
    let parse = |(((id, signal), notify), clock): (((&str, &str), &str), &str)| {
        let (signal, value) = signal.split_once('/').unzip();
        let (notify, thread) = match notify.split_once('.') {
            Some(("signal/tid", thread)) => {
                (libc::SIGEV_THREAD_ID, proc::number(Some(thread), "notify")?)
            }
            Some(("signal/pid", _)) => (libc::SIGEV_SIGNAL, 0),
            Some(("thread/pid", _)) => (libc::SIGEV_THREAD, 0),
            _ => (libc::SIGEV_NONE, 0),
        };
        Ok(Timer {
            id: proc::number(Some(id), "ID")?,
            clock: proc::number(Some(clock), "ClockID")?,
            notify: notify as u32,
            signal: proc::number(signal, "signal")?,
            value: proc::radix(value, 16, "signal")?,
            thread,
            ..Timer::default()
        })
    };
    columns.map(parse).collect()
}

fn read_timers(image: &Image, process: &mut Process) -> Result<()> {
    for (which, timer) in (0..).zip(&mut process.interval_timers) {
        *timer =
            countdown(&call!(image, SYS_getitimer, which as u32, Arg::Room(32))?.buffers[0], 1000);
    }
    process.timers = parse_timers(&Fields::read(image.pid, "timers")?)?;
    process.timers.sort_by_key(|timer| timer.id);
    for timer in &mut process.timers {
        timer.countdown =
            countdown(&call!(image, SYS_timer_gettime, timer.id, Arg::Room(32))?.buffers[0], 1);
        if timer.thread != 0 {
            let status = Fields::read(image.pid, format_args!("task/{}/status", timer.thread))?;
            timer.thread = status.last("NSpid")?;
        }
    }
    Ok(())
}

/// Returns the number of timers that will expire once.
fn armed_timers(process: &Process) -> usize {
    let all = process.timers.iter().map(|timer| &timer.countdown).chain(&process.interval_timers);
    all.filter(|it| it.left != 0 && it.interval == 0).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_are_parsed() {
        let text = "ID: 3\nsignal: 34/00000000000000ff\nnotify: signal/tid.812\nClockID: 1\n\
                    ID: 0\nsignal: 0/0000000000000000\nnotify: none/pid.0\nClockID: -6";
        let timers = parse_timers(&Fields(text.into())).unwrap();
        let first = Timer {
            id: 3,
            clock: 1,
            notify: 4,
            signal: 34,
            value: 255,
            thread: 812,
            ..Timer::default()
        };
        assert_eq!(timers, [first, Timer { clock: -6, notify: 1, ..Timer::default() }]);
    }
}
