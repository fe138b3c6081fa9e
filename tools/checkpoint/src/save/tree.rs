// SPDX-License-Identifier: GPL-2.0-only
//! Finds the processes of a job, and freezes them.
//!
//! A job consists of a process, the other commands of its pipeline, the orphans in its own groups
//! and sessions, and their descendants. Parents freeze first, so the list of their children is
//! final, and no child is within a `vfork()`.

mod orphans;

use std::collections::{HashMap, HashSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Request;
use crate::error::{Context, Error, Result, refuse};
use crate::holders::{ancestors, describe, is_helper};
use crate::image::{Image, KeepAlive};
use crate::manifest::{Identity, MAX_PROCESSES, Parent, Zombie};
use crate::proc::{self, Fields, Stat};
use crate::restart::{INIT_NAME, PARENT_NAME};
use pure::wire::checkpoint::Frozen;

/// The time that a process may take to freeze, unless it is migrating.
const FREEZE_TIME: Duration = Duration::from_secs(20);
const RETRY: Duration = Duration::from_millis(5);
/// The number of attempts after which a denied access to a process is final.
const MAX_DENIALS: u32 = 4;
/// The namespaces that a restart creates, and those that it takes from its caller.
const OWN_NAMESPACES: [&str; 6] =
    ["mnt", "pid", "pid_for_children", "time", "time_for_children", "user"];
const CALLERS_NAMESPACES: [&str; 3] = ["ipc", "net", "uts"];

/// A frozen process.
pub(super) struct Member {
    pub(super) image: Image,
    pub(super) frozen: Frozen,
    /// "process PID (NAME)".
    pub(super) name: String,
    pub(super) identity: Identity,
    pub(super) status: Fields,
    /// An estimate of its private memory in bytes.
    pub(super) memory_size: u64,
}

/// A frozen job. Dropping it lets the processes continue.
#[derive(Default)]
pub(super) struct Job {
    /// The live processes, parents first.
    pub(super) members: Vec<Member>,
    /// The zombies, each with its wait status and its id in `/proc`.
    exited: Vec<(Identity, u16, u32)>,
    pub(super) caller: u32,
    pub(super) main: u32,
    /// The user and the group.
    pub(super) owner: (u32, u32),
    /// Whether the job runs in the namespaces of a restart, and whether these include one for IPC.
    pub(super) is_restarted: bool,
    pub(super) has_ipc_namespace: bool,
}

/// The processes of a job that have no parent in it.
struct Roots {
    /// The commands that the caller has started.
    started: Vec<u32>,
    /// The process that adopts the job's orphans, and its child that is not one of them.
    reaper: Option<(u32, u32)>,
    is_restarted: bool,
}

/// Returns the anonymous pipe behind a descriptor.
fn pipe(pid: u32, number: u32) -> Option<PathBuf> {
    let target = proc::link(pid, format_args!("fd/{number}")).ok();
    target.filter(|target| target.to_string_lossy().starts_with("pipe:"))
}

fn feeds(writer: u32, reader: u32) -> bool {
    pipe(writer, 1).is_some_and(|it| Some(it) == pipe(reader, 0))
}

impl Roots {
    fn find(pid: u32) -> Result<Self> {
        let starting = || Error::transient(format_args!("{} has no running job", describe(pid)));
        let is_named = |pid: &u32, name: &str| proc::text(*pid, "comm").is_ok_and(|it| it == name);
        let child = |pid, name| proc::children(pid).into_iter().find(|it| is_named(it, name));
        let Ok(stat) = Stat::read(pid) else { refuse!("no such process: {pid}") };
        match proc::program(pid).as_deref() {
            _ if stat.is_zombie() => refuse!("process {pid} has exited"),
            Some("mosrun") => {
                let first = proc::children(pid).into_iter().find(|it| !is_helper(*it));
                let first = first.ok_or_else(starting)?;
                if proc::program(first).as_deref() == Some("mosrestore") {
                    return Self::find(first);
                }
                Ok(Self { started: vec![first], reaper: Some((pid, first)), is_restarted: false })
            }
            Some("mosrestore") => {
                let init = child(pid, INIT_NAME).ok_or_else(starting)?;
                let parent = child(init, PARENT_NAME).ok_or_else(starting)?;
                Ok(Self {
                    started: proc::children(parent),
                    reaper: Some((init, parent)),
                    is_restarted: true,
                })
            }
            _ => Ok(Self {
                started: pipeline(pid, stat.field(4)?),
                reaper: None,
                is_restarted: false,
            }),
        }
    }

    /// Returns the next orphans that join the `known` processes of the job.
    fn orphans(&self, known: &HashSet<u32>) -> Vec<u32> {
        let all = match self.reaper {
            Some((reaper, own)) => proc::children(reaper)
                .into_iter()
                .filter(|it| *it != own && !is_helper(*it))
                .collect(),
            None => orphans::in_own_groups(&self.started, known),
        };
        orphans::leaders_first(all, known)
    }

    /// Returns the command whose exit status a shell would report.
    fn last(&self) -> Option<u32> {
        let is_last = |pid: &&u32| !self.started.iter().any(|other| feeds(**pid, *other));
        self.started.iter().rfind(is_last).or(self.started.last()).copied()
    }
}

/// Returns `pid` and the other children of `parent` that pipes connect with it.
fn pipeline(pid: u32, parent: u32) -> Vec<u32> {
    let mut found = vec![pid];
    if pipe(pid, 0).or(pipe(pid, 1)).is_none() {
        return found;
    }
    let mut others = proc::children(parent);
    others.retain(|other| *other != pid && *other != std::process::id());
    let is_connected =
        |found: &[u32], other| found.iter().any(|it| feeds(*it, other) || feeds(other, *it));
    while let Some(at) = others.iter().position(|other| is_connected(&found, *other)) {
        found.push(others.remove(at));
    }
    found
}

fn identity(pid: u32, status: &Fields, parent: Parent) -> Result<Identity> {
    Ok(Identity {
        id: status.last("NSpid")?,
        parent,
        group: status.last("NSpgid")?,
        session: status.last("NSsid")?,
        exit_signal: Stat::read(pid)?.field(38)?,
    })
}

/// Freezes a process. Returns `None` if it has exited.
fn freeze(pid: u32, request: &Request<'_>) -> Result<Option<(Image, Frozen)>> {
    let mut begin = Instant::now();
    let mut check = || {
        if proc::text(pid, "migration").is_ok_and(|it| it.contains("result: running")) {
            begin = Instant::now();
        }
        if begin.elapsed() > FREEZE_TIME {
            return Err(match proc::text(pid, "where") {
                Ok(node) if node != "0" => {
                    Error::transient(format_args!("it does not respond on node {node}"))
                }
                _ => Error::transient("it is blocked in a call that cannot be interrupted"),
            });
        }
        request.check_cancelled()
    };
    let mut denials = 0;
    loop {
        let stat = match Stat::read(pid) {
            Ok(stat) if !stat.is_zombie() => stat,
            _ => return Ok(None),
        };
        let is_exiting = stat.field(9).is_ok_and(|flags: i32| flags & libc::PF_EXITING != 0);
        if proc::text(pid, "cantmove").is_ok_and(|reasons| reasons == "guest") {
            refuse!("it is a guest; save it on its home node");
        }
        let error = match Image::open(pid) {
            Ok(image) => match image.freeze(&mut check) {
                Ok(frozen) => return Ok(Some((image, frozen))),
                Err(error) => error,
            },
            Err(error) => error,
        };
        if stat.field(3).is_ok_and(|state: char| state == 'Z') && check().is_err() {
            refuse!("its main thread has exited");
        }
        // The files of a process that is exiting belong to root.
        let is_exiting = is_exiting
            || Stat::read(pid).map_or(true, |it| it.field(23).is_ok_and(|size: u64| size == 0));
        // So do those of a process within execve(), for whose end a read of `stat` waits.
        denials += u32::from(error.is(libc::EACCES) && !is_exiting);
        if !(error.is(libc::ESRCH)
            || error.is(libc::ESTALE)
            || (error.is(libc::EACCES) && denials < MAX_DENIALS))
        {
            return Err(error);
        }
        check()?;
        std::thread::sleep(RETRY);
    }
}

impl Job {
    pub(super) fn freeze(request: &Request<'_>, keep_alive: &KeepAlive) -> Result<Self> {
        let roots = Roots::find(request.pid)?;
        let own = std::process::id();
        let callers = ancestors(own);
        let mut job = Self { is_restarted: roots.is_restarted, ..Self::default() };
        let mut seen = HashSet::new();
        let mut queue: VecDeque<_> =
            roots.started.iter().map(|pid| (*pid, Parent::Caller)).collect();
        loop {
            while let Some((pid, parent)) = queue.pop_front() {
                if !seen.insert(pid) {
                    continue;
                }
                if pid == own || callers.contains(&pid) {
                    refuse!(
                        "{} includes this program; save it from outside",
                        describe(request.pid)
                    );
                }
                if job.members.len() + job.exited.len() >= MAX_PROCESSES {
                    refuse!("the job has more than {MAX_PROCESSES} processes");
                }
                let name = describe(pid);
                if let Some(member) = job.add(pid, parent, request).about(name)? {
                    keep_alive.add(&member.image);
                    queue.extend(children(member));
                }
            }
            // A process that has exited meanwhile has left its children to a subreaper.
            queue.extend(job.members.iter().flat_map(children));
            queue.retain(|(pid, _)| !seen.contains(pid));
            if queue.is_empty() {
                queue.extend(roots.orphans(&seen).into_iter().map(|pid| (pid, Parent::Init)));
            }
            if queue.is_empty() {
                break;
            }
        }
        let main = job.members.iter().find(|member| Some(member.image.pid) == roots.last());
        let main = main.ok_or_else(|| Error::transient("the job has ended"))?;
        (job.main, job.caller) = (main.identity.id, caller(main, &job));
        let ipc = |pid| proc::link(pid, "ns/ipc").ok();
        let init = roots.reaper.filter(|_| roots.is_restarted).map(|it| it.0);
        job.has_ipc_namespace = init.is_some() && ipc(main.image.pid) != ipc(own);
        job.check_credentials()?;
        job.check_groups()?;
        Ok(job)
    }

    fn add(&mut self, pid: u32, parent: Parent, request: &Request<'_>) -> Result<Option<&Member>> {
        let Some((image, frozen)) = freeze(pid, request)? else {
            // Only a parent within the job is frozen, and cannot reap the child meanwhile.
            if let (Parent::Process(_), Ok(status)) = (parent, Fields::read(pid, "status")) {
                self.exited.push((
                    identity(pid, &status, parent)?,
                    Stat::read(pid)?.field(52)?,
                    pid,
                ));
            }
            return Ok(None);
        };
        let status = Fields::read(pid, "status")?;
        let kib = |key| status.first::<u64>(key).unwrap_or(0);
        let (name, memory_size) = (describe(pid), (kib("RssAnon") + kib("VmSwap")) << 10);
        let identity = identity(pid, &status, parent)?;
        if identity.id == 1 {
            refuse!("it is the init process of a namespace");
        }
        self.members.push(Member { image, frozen, name, identity, status, memory_size });
        Ok(self.members.last())
    }

    /// Fails unless one caller could have started all processes as they are.
    fn check_credentials(&mut self) -> Result<()> {
        let first = &self.members[0];
        self.owner = (first.status.first("Uid")?, first.status.first("Gid")?);
        let namespace = |pid, name| proc::link(pid, format_args!("ns/{name}")).ok();
        for Member { image, name, status, .. } in &self.members {
            for (key, id) in [("Uid", self.owner.0), ("Gid", self.owner.1)] {
                if status.get(key).unwrap_or_default().split('\t').any(|it| it.parse() != Ok(id)) {
                    refuse!("{name} runs with the ids of another user or group than the job");
                }
            }
            let own = OWN_NAMESPACES.map(|kind| (kind, first.image.pid));
            let callers = CALLERS_NAMESPACES.map(|kind| match kind {
                "ipc" if self.has_ipc_namespace => (kind, first.image.pid),
                _ => (kind, std::process::id()),
            });
            for (kind, other) in own.into_iter().chain(callers) {
                let base = kind.trim_end_matches("_for_children");
                if namespace(image.pid, kind) != namespace(other, base) {
                    refuse!("{name} has a {base} namespace of its own");
                }
            }
            if proc::link(image.pid, "root")? != Path::new("/") {
                refuse!("{name} has changed its root directory");
            }
        }
        Ok(())
    }

    /// Replaces the group and the session of the caller with 0. Fails if a restart could not create
    /// the other ones.
    fn check_groups(&mut self) -> Result<()> {
        let live = self.members.iter_mut().map(|member| (&mut member.identity, true));
        let mut all: Vec<_> =
            live.chain(self.exited.iter_mut().map(|(it, ..)| (it, false))).collect();
        let groups: HashSet<u32> =
            all.iter().filter(|(it, _)| it.group == it.id).map(|it| it.0.id).collect();
        let ids: HashSet<u32> = all.iter().map(|(it, _)| it.id).collect();
        let (mut outer_group, mut outer_session) = (None, None);
        // The sessions of each process: its own one, and the one in which it was born.
        let mut sessions: HashMap<u32, [u32; 2]> = HashMap::new();
        for (it, is_live) in &mut all {
            if !ids.contains(&it.session) && *outer_session.get_or_insert(it.session) == it.session
            {
                it.session = 0;
            }
            let of_parent = match it.parent {
                Parent::Process(parent) => sessions[&parent],
                // A restart has the leader of the session create an orphan.
                Parent::Init
                    if sessions.get(&it.session).is_some_and(|own| own[0] == it.session) =>
                {
                    [it.session; 2]
                }
                Parent::Caller | Parent::Init => [0; 2],
            };
            let is_leader = it.session == it.id;
            if !groups.contains(&it.group) && it.session == 0 {
                let is_outer = *outer_group.get_or_insert(it.group) == it.group;
                it.group = if is_outer { 0 } else { it.group };
            }
            let has_group = it.group == 0 || groups.contains(&it.group);
            // A zombie is created in the current session of its parent.
            let has_session =
                is_leader || of_parent[..1 + usize::from(*is_live)].contains(&it.session);
            if !(has_group && has_session) {
                let text = format!(
                    "process {} is in a group or session whose leader has left the job",
                    it.id
                );
                return Err(if *is_live { Error::new(text) } else { Error::transient(text) });
            }
            sessions.insert(it.id, [it.session, if is_leader { of_parent[0] } else { it.session }]);
        }
        Ok(())
    }

    pub(super) fn pids(&self) -> HashSet<u32> {
        self.members.iter().map(|member| member.image.pid).collect()
    }

    /// Returns the id that the job has for one of its processes or zombies.
    pub(super) fn id_of(&self, pid: u32) -> Option<u32> {
        let live = self.members.iter().map(|member| (member.image.pid, member.identity.id));
        let mut all = live.chain(self.exited.iter().map(|it| (it.2, it.0.id)));
        all.find(|it| it.0 == pid).map(|it| it.1)
    }

    pub(super) fn zombies(&self) -> Vec<Zombie> {
        self.exited.iter().map(|&(identity, status, _)| Zombie { identity, status }).collect()
    }
}

fn children(member: &Member) -> impl Iterator<Item = (u32, Parent)> {
    let parent = Parent::Process(member.identity.id);
    proc::children(member.image.pid).into_iter().map(move |pid| (pid, parent))
}

/// Returns the id of the main process's parent, or an unused one if that is init or invisible.
fn caller(main: &Member, job: &Job) -> u32 {
    let depth = main.status.get("NSpid").map_or(0, |ids| ids.split('\t').count());
    let parent = main.status.first("PPid").and_then(|pid| Fields::read(pid, "status"));
    let id = parent.ok().and_then(|it| it.get("NSpid")?.split('\t').nth(depth - 1)?.parse().ok());
    id.filter(|id| *id > 1).unwrap_or_else(|| {
        let threads = job.members.iter().flat_map(|member| {
            let pid = member.image.pid;
            let threads = proc::numbered(proc::path(pid, "task")).unwrap_or_default().into_iter();
            threads.flat_map(move |it| {
                Fields::read(pid, format_args!("task/{it}/status"))?.last("NSpid")
            })
        });
        let used: HashSet<u32> = threads.chain(job.exited.iter().map(|(it, ..)| it.id)).collect();
        (2..).find(|id| !used.contains(id)).unwrap_or_default()
    })
}
