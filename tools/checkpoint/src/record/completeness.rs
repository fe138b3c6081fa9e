// SPDX-License-Identifier: GPL-2.0-only
//! Decides whether a record has all changes of its job, and looks for changes where it has not.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::time::ClockId;

use super::entry::Record;
use super::files;
use super::log::{RecordDirectory, UNCHANGED, boot_id, host_name};
use super::recorder::{HEARTBEAT, IDLE_HEARTBEAT, QUERY};
use crate::error::Result;
use crate::manifest::{Manifest, Name, RecordName};
use crate::signals;

/// The time that a recorder on this node may take to answer, and one on another node to notice the
/// end of its job.
const ANSWER_TIME: Duration = Duration::from_secs(120);
const REMOTE_TIME: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);
/// The time after which the kernel writes dirty data to the disk.
const WRITEBACK: Duration = Duration::from_secs(40);

/// The extent to which the changes of a job are known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Completeness {
    /// The checkpoint was saved without a record.
    Unrecorded,
    /// The job has ended without changing a file.
    Unchanged,
    /// The job has ended, and the record has all its changes.
    Sealed,
    /// The job is running.
    Running,
    /// The record ends before the job has.
    Unsealed,
    /// The record is gone.
    Missing,
}

/// Returns whether a checkpoint has the mark of a job that has ended without a change.
fn is_marked(checkpoint: &Path, id: &str) -> bool {
    let mut value = [0; 64];
    rustix::fs::getxattr(checkpoint, UNCHANGED, &mut value[..])
        .is_ok_and(|size| value[..size] == *id.as_bytes())
}

/// Reads the record of the checkpoint at `path`.
pub(super) fn read(
    directory: &RecordDirectory,
    name: &RecordName,
    path: &Path,
    place: impl Fn(&Name) -> PathBuf,
) -> Result<(Completeness, Record)> {
    let (mut completeness, mut record) = read_log(directory, &name.id, place, || false)?;
    let has_mark = || [path, name.checkpoint.path()].iter().any(|it| is_marked(it, &name.id));
    if completeness == Completeness::Missing && (name.has_ended || has_mark()) {
        completeness = Completeness::Unchanged;
    }
    let Some(other) = directory.superseded_by(&name.id) else { return Ok((completeness, record)) };
    record.lost = Some(format!("the job has since run from {other}"));
    let is_running = completeness == Completeness::Running;
    Ok((if is_running { completeness } else { Completeness::Unsealed }, record))
}

/// Reads the log of a record. Waits for the seal if the job has just ended.
pub(super) fn read_log(
    directory: &RecordDirectory,
    id: &str,
    place: impl Fn(&Name) -> PathBuf,
    gives_up: impl Fn() -> bool,
) -> Result<(Completeness, Record)> {
    let (begin, mut asked) = (Instant::now(), None);
    loop {
        let recorder = directory.local_recorder(id);
        let is_live = recorder.is_some() || directory.is_locked(id);
        let record = match directory.read(id, &place) {
            Ok(record) if directory.has(id) => record,
            Err(error) if directory.has(id) => return Err(error),
            _ => return Ok((Completeness::Missing, Record::default())),
        };
        if !is_live {
            let is_sealed = record.seal.is_some() && record.lost.is_none();
            return Ok((
                if is_sealed { Completeness::Sealed } else { Completeness::Unsealed },
                record,
            ));
        }
        if let (Some(recorder), None) = (recorder, asked) {
            signals::send(recorder as i32, QUERY);
        }
        let is_confirmed = record.confirmations > *asked.get_or_insert(record.confirmations);
        let patience =
            if recorder.is_some() || record.has_ended { ANSWER_TIME } else { REMOTE_TIME };
        if (is_confirmed && !record.has_ended) || begin.elapsed() > patience || gives_up() {
            return Ok((Completeness::Running, record));
        }
        // A long log takes a while to read.
        std::thread::sleep(POLL.max(begin.elapsed() / 8));
    }
}

/// The times, in nanoseconds since 1970, that tell the author of a change after an unsealed record.
#[derive(Clone, Copy)]
pub(super) struct Period {
    /// The record is known to be complete up to this time.
    pub(super) recorded_until: i64,
    /// If the recorder has ended with the job, the job has made no change after this time.
    pub(super) job_until: i64,
    /// The job has made no change after this time in any case.
    pub(super) node_until: i64,
    /// Whether the home node has not failed, so that the job may have outlived its recorder.
    pub(super) is_same_boot: bool,
}

impl Period {
    pub(super) fn new(record: &Record) -> Self {
        let nanoseconds = |time: Duration| time.as_nanos() as i64;
        let is_same_boot = record.header.boot == boot_id();
        let uptime = ClockId::CLOCK_BOOTTIME.now().map_or(0, |it| nanoseconds(it.into()));
        let has_rebooted = !is_same_boot && record.header.host == host_name();
        let node_until = if has_rebooted { files::now() - uptime } else { i64::MAX };
        let job_until = node_until.min(record.alive.saturating_add(2 * nanoseconds(HEARTBEAT)));
        // A power failure ends the job together with its recorder, whose last entries it may lose.
        let slack = if is_same_boot { 0 } else { nanoseconds(IDLE_HEARTBEAT + WRITEBACK) };
        Self {
            recorded_until: record.alive.saturating_add(slack),
            job_until,
            node_until,
            is_same_boot,
        }
    }
}

/// Returns whether an entry of `directory` has been created or removed within `times`.
pub(super) fn has_changed_entries(directory: &Path, times: &std::ops::Range<i64>) -> bool {
    let own = rustix::process::geteuid().as_raw();
    fs::metadata(directory).is_ok_and(|it| it.uid() == own && times.contains(&files::modified(&it)))
}

/// Returns the caller's files in `directories` that have changed within `times`. The files that the
/// checkpoint has, and those that belong to the `checkpoints`, do not count.
pub(super) fn changed_files(
    directories: BTreeSet<&Path>,
    times: std::ops::Range<i64>,
    manifest: &Manifest,
    checkpoints: &[&Path],
) -> Vec<PathBuf> {
    let known: BTreeSet<_> = manifest.files.iter().map(|file| file.path.path()).collect();
    let is_checkpoints = |path: &Path| {
        let (bytes, mut checkpoints) = (path.as_os_str().as_bytes(), checkpoints.iter());
        checkpoints.any(|it| bytes.starts_with(it.as_os_str().as_bytes()) || it.starts_with(path))
    };
    let is_changed = |it: fs::Metadata| {
        it.uid() == rustix::process::geteuid().as_raw() && times.contains(&files::changed(&it))
    };
    let entries = directories.into_iter().flat_map(fs::read_dir).flatten().flatten();
    let paths = entries.filter(|it| it.metadata().is_ok_and(is_changed)).map(|it| it.path());
    paths.filter(|it| !known.contains(it.as_path()) && !is_checkpoints(it)).collect()
}
