// SPDX-License-Identifier: GPL-2.0-only
//! The time for which `openmosix drain` and `openmosix sleep` wait for migrations.

use std::io;
use std::time::{Duration, Instant};

use clap::Args;
use mosix::System;
use sd_notify::NotifyState;

use crate::cli::seconds;

const GIB: f64 = (1u64 << 30) as f64;

/// The options that limit the wait.
#[derive(Args, Clone, Copy, Debug)]
pub struct MigrationTimeouts {
    /// Stop waiting after SECONDS, as Ctrl-C does; the migrations continue
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,
    /// While guests can leave, extend the timeout by SECONDS for each GiB of their memory
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "timeout")]
    per_gib: Option<Duration>,
}

impl MigrationTimeouts {
    /// Begins the wait. Returns its limit, and a test for whether the extension has become useless.
    pub fn start(self, system: &System) -> (Option<Duration>, impl Fn() -> bool) {
        let Self { timeout, per_gib } = self;
        let movable = || system.guest_mobility().map_or(0, |it| it.movable);
        let extension = per_gib.map_or(0.0, |it| it.as_secs_f64() * movable() as f64 / GIB);
        let extension = Duration::try_from_secs_f64(extension).unwrap_or(Duration::MAX);
        let limit = timeout.map(|it| it.saturating_add(extension));
        if let Some(limit) = limit.filter(|_| per_gib.is_some()) {
            // Without the notification, the unit's own timeout applies.
            let _ = extend_unit_timeout(limit);
        }
        let start = Instant::now();
        (limit, move || timeout.is_some_and(|it| start.elapsed() >= it) && movable() == 0)
    }
}

/// Asks systemd to let the current command of a unit run for somewhat longer than `time`.
fn extend_unit_timeout(time: Duration) -> io::Result<()> {
    let usec = time.saturating_add(Duration::from_secs(30)).as_micros();
    // The crate's own variant holds only 71 minutes.
    sd_notify::notify(&[NotifyState::Custom(&format!("EXTEND_TIMEOUT_USEC={usec}"))])
}
