// SPDX-License-Identifier: GPL-2.0-only
//! The two helpers within the job's namespaces.

use std::collections::HashSet;
use std::fs;
use std::io::{self, BufRead};
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sched::CloneFlags;
use nix::sys::signal::{SIGBUS, SIGSEGV, SigSet};
use rustix::mount::{MountFlags, MountPropagationFlags};
use rustix::process::{Signal, WaitOptions};
use rustix::thread::CapabilitySet;

use super::files::{self, Provided};
use super::placement::Placement;
use super::plan::Plan;
use super::process::{Loader, release_placement};
use super::sandbox::Builders;
use super::{HELPER, INIT_NAME, PARENT_NAME, Report, namespaces, opens, tree, vdso};
use crate::error::{Context, Result, refuse};
use crate::image::{Arg, Image, KeepAlive, call};
use crate::manifest::{Action, Manifest};
use crate::proc;
use crate::store::Checkpoint;

/// The time between reports of progress.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// Reaps children until there are none, and passes each one's id and wait status to `changed`.
fn reap(options: WaitOptions, mut changed: impl FnMut(u32, i32)) {
    loop {
        // A child need not exit with `SIGCHLD`.
        match rustix::process::wait(options | WaitOptions::from_bits_retain(libc::__WALL as u32)) {
            Ok(Some((pid, status))) => changed(pid.as_raw_pid() as u32, status.as_raw()),
            Err(rustix::io::Errno::INTR) | Ok(None) => {}
            Err(_) => return,
        }
    }
}

/// Runs the job's parent. Init creates its children while it waits for the end of its input.
pub(super) fn run_parent(main: u32) -> Result<()> {
    SigSet::all().thread_block()?;
    proc::set_name(PARENT_NAME)?;
    // Init waits for the end of this stream.
    nix::unistd::close(libc::STDERR_FILENO)?;
    io::copy(&mut io::stdin(), &mut io::sink())?;
    reap(WaitOptions::UNTRACED, |pid, status| {
        if pid == main {
            Report::Changed(status).send();
        }
    });
    Ok(())
}

/// Runs init, whose input is the checkpoint, and whose output is a socket to `mosrestore`.
pub(super) fn run() -> Result<()> {
    if std::process::id() != 1 {
        refuse!("{HELPER} is set, but this is not a helper of a restart");
    }
    // Rust handles these two. The kernel does not log a fault whose handler is blocked.
    let mut blocked = SigSet::all();
    [SIGSEGV, SIGBUS].into_iter().for_each(|signal| blocked.remove(signal));
    blocked.thread_set_mask()?;
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    let socket = fs::File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let mut lines = io::BufReader::new(socket).lines();
    let mut next_line = || lines.next().unwrap_or(Err(io::ErrorKind::UnexpectedEof.into()));
    let plan: Plan = serde_json::from_str(&next_line()?).map_err(io::Error::from)?;
    let mut checkpoint = Checkpoint::read(io::stdin().as_fd().try_clone_to_owned()?.into())?;
    if plan.files.len() != checkpoint.manifest.files.len() {
        refuse!("the checkpoint has changed during the restart");
    }
    match mount_proc().about("mounting /proc for the job") {
        Err(error) if error.is(libc::EPERM) => {
            refuse!(
                "{error}; if mosrestore runs in a sandbox, run it outside: the job keeps its own"
            )
        }
        mounted => mounted?,
    }
    super::ipc::enter_namespace(&checkpoint.manifest)?;
    adapt(&mut checkpoint.manifest, &plan)?;
    load(&checkpoint, &plan, || {
        Report::Loaded.send();
        Ok(next_line().map(drop)?)
    })?;
    drop(lines);
    let caller = checkpoint.manifest.caller;
    drop(checkpoint);
    // An open file would keep a pipe from ending, or a replaced checkpoint on the disk.
    for number in proc::numbered("/proc/self/fd")?.into_iter().filter(|it| !matches!(it, 1 | 2)) {
        let _ = nix::unistd::close(number as i32);
    }
    std::env::set_current_dir("/")?;
    reap(WaitOptions::empty(), |pid, _| {
        if pid == caller {
            // The kernel would kill the job's background processes together with init.
            let _ = rustix::process::set_parent_process_death_signal(None);
            Report::Ended.send();
        }
    });
    Ok(())
}

/// Applies the circumstances of the restart to the job and to this process.
fn adapt(manifest: &mut Manifest, plan: &Plan) -> Result<()> {
    manifest.relocate(&plan.relocations);
    if plan.has_lent_capabilities {
        namespaces::restrict(!CapabilitySet::SYS_ADMIN)?;
    }
    if plan.ignores_hangup {
        // At a logout the shell signals the caller's whole group, which would run the job's handlers.
        rustix::process::setpgid(None, None)?;
        let ignore =
            || Action { signal: libc::SIGHUP as u32, sigaction: [libc::SIG_IGN as u64, 0, 0, 0] };
        for actions in manifest.processes.iter_mut().map(|process| &mut process.actions) {
            actions.retain(|it| {
                it.signal != ignore().signal || it.sigaction[0] != libc::SIG_DFL as u64
            });
            actions.extend(actions.iter().all(|it| it.signal != ignore().signal).then(ignore));
        }
    }
    Ok(())
}

fn mount_proc() -> Result<()> {
    nix::sched::unshare(CloneFlags::CLONE_NEWNS)?;
    rustix::mount::mount_change(
        "/",
        MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC,
    )?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    Ok(rustix::mount::mount("proc", "/proc", "proc", flags, None)?)
}

/// Waits until the job fits. The processes that `parent` creates afterwards share its reservation.
fn place(manifest: &Manifest, plan: &Plan, parent: &Image) -> Result<Placement> {
    let note = |text| Report::Note(text).send();
    let (placement, loss) = Placement::find(manifest, parent.pid, plan.is_supervised, note)?;
    if let Some(cause) = loss {
        note(format!("the job continues without its reservation: {cause}"));
    }
    Ok(placement)
}

/// Creates the job, and lets it run once `ready` has returned. After a failure its processes die
/// without having run.
fn load(checkpoint: &Checkpoint, plan: &Plan, ready: impl FnOnce() -> Result<()>) -> Result<()> {
    let manifest = &checkpoint.manifest;
    let ids = manifest.processes.iter().flat_map(|it| &it.threads).map(|thread| thread.id);
    let ids = ids.chain(manifest.zombies.iter().map(|zombie| zombie.identity.id));
    let highest = ids.chain(manifest.peer_ids()).chain([manifest.caller]).max().unwrap_or(1);
    // The thread that keeps the parent frozen takes an id too.
    tree::set_next_id(highest + 1)?;
    let keep_alive = KeepAlive::start()?;

    tree::set_next_id(manifest.caller)?;
    let mut command = Command::new("/proc/self/exe");
    command.env(HELPER, manifest.main.to_string()).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut helper = command.spawn().about("starting the parent of the job")?;
    helper.stderr.take().map(|mut it| io::copy(&mut it, &mut io::sink())).transpose()?;
    let parent = Image::open(helper.id())?;
    parent.freeze(|| Ok(())).about("a restart is impossible from this process")?;
    keep_alive.add(&parent);

    let placement = place(manifest, plan, &parent)?;
    let mut builders = Builders::new(manifest, &parent, highest + 1)?;
    let provided = Provided::new(checkpoint, plan)?;
    let descriptions = opens::create(&parent, checkpoint, plan, &provided, &mut builders)?;
    let total = manifest.processes.iter().map(|process| process.memory.length).sum();
    let (mut done, mut reported) = (0, Instant::now());
    let mut loader = Loader {
        checkpoint,
        paths: &provided.files,
        descriptions: &descriptions.numbers,
        extended_size: super::thread::extended_size(&parent)?,
        vdso: vdso::Replacement::new(checkpoint)?,
        builders,
        placement,
        spare_id: highest + 1,
        filled: HashSet::new(),
        advance: &mut |bytes| {
            done += bytes as u64;
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                Report::Progress { done, total }.send();
            }
        },
    };
    let images = tree::create(&parent, &mut loader)?;
    loader.placement.exclude(parent.pid)?;
    for (image, process) in images.iter().zip(&manifest.processes) {
        loader.load(image, process).about(process)?;
    }
    let Loader { builders, placement, .. } = loader;
    builders.finish()?;
    call!(parent, SYS_chdir, Arg::Data(b"/\0"))?;
    tree::scatter_next_id()?;
    files::roll_back(checkpoint, plan)?;
    provided.finish()?;
    descriptions.finish(&parent, manifest)?;
    ready()?;

    let is_job_stopped = manifest.roots().any(|root| root.is_stopped);
    for (image, process) in images.iter().zip(&manifest.processes) {
        image.check_frozen().about(process)?;
        // A job that was saved while stopped continues, but a stop within it lasts.
        if process.is_stopped && !is_job_stopped {
            crate::signals::send(image.pid as i32, nix::sys::signal::Signal::SIGSTOP);
        }
    }
    for image in images.into_iter().rev() {
        // A process that is already running may have killed this one.
        let _ = image.resume();
    }
    proc::set_name(INIT_NAME)?;
    Report::Running.send();
    // The parent has continued already if this process was frozen for too long during the rollback.
    let _ = parent.resume();
    manifest.processes.iter().for_each(|it| release_placement(&placement, it));
    Ok(())
}
