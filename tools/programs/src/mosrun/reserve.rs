// SPDX-License-Identifier: GPL-2.0-only
//! `mosrun --cpus` and `--mem`: start the job on a node that has room for it.

use std::os::unix::process::parent_id;

use checkpoint::supervisor::is_supervised;
use mosix::resources::{Candidates, MAX_CPUS, Outcome, Resources};
use mosix::{Error, Result, System, size};

use crate::output::say;

/// The options that reserve processors and memory.
#[derive(clap::Args, Debug)]
#[group(conflicts_with_all = ["fallback", "io_job"])]
pub(super) struct Reservation {
    /// Reserve N processors on one node, and show the job that many
    #[arg(long, value_name = "N", value_parser = cpus)]
    pub(super) cpus: Option<u32>,

    /// Reserve SIZE of memory on one node, such as 512M or 1.5G (powers of 1024)
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    mem: Option<u64>,
}

fn cpus(text: &str) -> std::result::Result<u32, String> {
    let count = text.trim().parse().ok().filter(|count| (1..=MAX_CPUS).contains(count));
    count.ok_or_else(|| format!("expected a whole number of processors from 1 to {MAX_CPUS}"))
}

impl Reservation {
    pub(super) fn is_wanted(&self) -> bool {
        self.resources().is_declared()
    }

    fn resources(&self) -> Resources {
        Resources { cpus: self.cpus.unwrap_or(0), memory: self.mem.unwrap_or(0) }
    }

    /// Reserves one of `candidates` for the calling process, whose next program starts there.
    pub(super) fn make(&self, system: &System, candidates: &Candidates) -> Result<()> {
        let (job, wanted) = (system.own_job(), self.resources());
        if let (held, Some(node)) = job.read()? {
            // A job that waits while it holds a reservation can deadlock with itself or another.
            return match job.try_reserve(wanted, candidates)? {
                Outcome::Reserved(_) => Ok(()),
                refusal => share(wanted, (held, node), candidates, refusal),
            };
        }
        let announce = |message: &str| say("mosrun", message);
        let was_supervised = is_supervised();
        let gives_up = || was_supervised && (!is_supervised() || is_parent_told_to_end(system));
        job.reserve(wanted, candidates, announce, gives_up).map(drop)
    }
}

/// Lets a request that no node has accepted run in the reservation of the enclosing job, if it fits.
fn share(
    wanted: Resources,
    (held, node): (Resources, u16),
    candidates: &Candidates,
    refusal: Outcome,
) -> Result<()> {
    let is_allowed = match candidates {
        Candidates::Allowed(_) => true,
        Candidates::Named(nodes) => nodes.ids().any(|id| id == node),
    };
    if is_allowed && held.covers(wanted) {
        let note = format!("sharing the enclosing job's {held} on node {node}");
        say("mosrun", format_args!("no node has room for {wanted} now; {note}"));
        return Ok(());
    }
    Err(Error::NoRoom(match refusal {
        Outcome::Impossible(cause) => cause,
        _ => format!(
            "no node has room for {wanted} now, and waiting could deadlock, because the enclosing \
             job holds {held} on node {node}; reserve enough in the outer mosrun, or start it \
             without --cpus and --mem"
        ),
    }))
}

/// Returns whether a terminating signal is pending for the parent. The supervisor of `-A` blocks
/// signals until the job has started.
fn is_parent_told_to_end(system: &System) -> bool {
    let status = system.process(parent_id()).and_then(|parent| parent.read("status"));
    status.is_ok_and(|status| has_terminating_signal(&status))
}

/// Interprets the text of `/proc/PID/status`.
fn has_terminating_signal(status: &str) -> bool {
    let signals = |key| {
        let value = status.lines().find_map(|line| line.strip_prefix(key));
        value.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0)
    };
    let pending = signals("ShdPnd:") & !signals("SigIgn:");
    let terminating = [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM];
    terminating.iter().any(|signal| pending & (1 << (signal - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use mosix::process::Mask;

    use super::*;

    #[test]
    fn a_nested_request_shares_or_fails_at_once() {
        let held = (Resources { cpus: 4, memory: 1 << 30 }, 2);
        let nested = |cpus, candidates: &Candidates| {
            share(Resources { cpus, memory: 0 }, held, candidates, Outcome::Busy(String::new()))
        };
        let any = Candidates::Allowed(Mask::Any);
        nested(4, &any).unwrap();
        let error = nested(5, &any).unwrap_err().to_string();
        assert!(
            error.contains("job holds 4 processors and 1.0 GiB of memory on node 2"),
            "{error}"
        );
        nested(1, &Candidates::Named("2-3".parse().unwrap())).unwrap();
        nested(1, &Candidates::Named("3".parse().unwrap())).unwrap_err();
    }

    #[test]
    fn only_signals_that_end_the_supervisor_end_the_wait() {
        let ends = |pending: u64, ignored: u64| {
            has_terminating_signal(&format!("ShdPnd:\t{pending:016x}\nSigIgn:\t{ignored:016x}\n"))
        };
        let (hangup, terminate, child) = (1, 1 << 14, 1 << 16);
        assert!(ends(terminate, hangup) && ends(hangup, 0));
        assert!(!ends(hangup, hangup) && !ends(child, 0));
    }
}
