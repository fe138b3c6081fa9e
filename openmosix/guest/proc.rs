// SPDX-License-Identifier: GPL-2.0-only

//! `/proc/hpc/remote/PID`: the guests of this node.

use super::Guest;
use crate::sys::{
    machine,
    mm::PAGE,
    proc::{
        Dir,
        Files,
        ProcFile,
        Show, //
    },
    task, //
};
use kernel::{
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    sync::{
        Arc,
        SetOnce, //
    }, //
};

/// Nanoseconds per `USER_HZ` tick.
const TICK_NS: u64 = 10_000_000;

const FILES: &[ProcFile<Arc<Guest>>] = &[
    // The home node.
    ProcFile::new(
        c"from",
        Show::Number(|guest| Ok(guest.origin().node.get().into())),
    ),
    // The reason for which the guest has to leave, and whether its home has found a node.
    ProcFile::new(c"eviction", Show::Text(show_eviction)),
    ProcFile::new(
        c"fits_home",
        Show::Number(|guest| Ok(guest.fits_home().into())),
    ),
    // Pid and name at home.
    ProcFile::new(c"identity", Show::Text(show_identity)),
    // The memory in pages, as `/proc/PID/statm` of Linux has it.
    ProcFile::new(c"statm", Show::Text(show_statm)),
    ProcFile::new(c"stats", Show::Text(show_stats)),
];

/// The directory of all guests.
static GUESTS: SetOnce<Dir> = SetOnce::new();

/// Sets the directory in which guests are listed.
pub(crate) fn start(dir: Dir) {
    GUESTS.populate(dir);
}

/// Creates the files of a guest. Dropping the result removes them.
pub(super) fn show(guest: Arc<Guest>) -> Result<Files<Arc<Guest>>> {
    let pid = u32::try_from(guest.task().pid()).map_err(|_| EINVAL)?;
    let dir = Dir::numbered(pid, GUESTS.as_ref().ok_or(ENODEV)?)?;
    Files::new(dir, &[FILES], guest)
}

fn show_eviction(guest: &Arc<Guest>, to: &SeqFile) -> Result {
    match guest.eviction() {
        Some(push) if push.is_refused(machine::now_ms()) => {
            seq_print!(to, "{} nowhere\n", push.why.name())
        }
        Some(push) => seq_print!(to, "{} pending\n", push.why.name()),
        None => seq_print!(to, "none\n"),
    }
    Ok(())
}

fn show_identity(guest: &Arc<Guest>, to: &SeqFile) -> Result {
    let origin = guest.origin();
    // The name comes from a peer: restrict it to printable ASCII.
    let mut name = origin.comm;
    let len = name
        .iter()
        .position(|byte| *byte == 0)
        .unwrap_or(name.len());
    let name = name.get_mut(..len).ok_or(EINVAL)?;
    for byte in name.iter_mut().filter(|byte| !byte.is_ascii_graphic()) {
        *byte = b'?';
    }
    let name = core::str::from_utf8(name).map_err(|_| EINVAL)?;
    seq_print!(to, "{} {}\n", origin.pid, name);
    Ok(())
}

fn show_statm(guest: &Arc<Guest>, to: &SeqFile) -> Result {
    let statm = guest.statm();
    let (size, resident, shared) = (statm.size, statm.resident, statm.shared);
    // Linux no longer counts library and dirty pages.
    seq_print!(
        to,
        "{size} {resident} {shared} {} 0 {} 0\n",
        statm.text,
        statm.data
    );
    Ok(())
}

/// Shows the guest's state and resource usage in the units of `/proc/PID/stat`, and the
/// milliseconds since its arrival.
///
/// The format is that of the original openMosix. The fields for children, which are accounted at
/// home, and for swapping, which Linux does not count, are 0.
fn show_stats(guest: &Arc<Guest>, to: &SeqFile) -> Result {
    let utime = task::cpu_time(guest.task()) / TICK_NS;
    let (nice, state) = (task::nice(guest.task()), task::state(guest.task()));
    let age = machine::now_ms().saturating_sub(guest.since_ms());
    let statm = guest.statm();
    let (vsize, rss) = (statm.size * PAGE, statm.resident);
    seq_print!(
        to,
        "utime={utime} cutime=0 nice={nice} state={state} vsize={vsize} rss={rss} \
         nswap=0 cnswap=0 age={age}\n"
    );
    Ok(())
}
