// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix maintain`: keeps the kernel's users and addresses current and the node running, and
//! applies the settings `guests` and `offload`.

use std::thread;
use std::time::Duration;

use mosix::inhibitor::Inhibitor;
use mosix::leave::Left;
use mosix::owner::Doorkeeper;
use mosix::resolver::Lookups;
use mosix::{Result, System};

use crate::output::say;

/// The interval at which users, migrated processes and `offload` are checked.
const TICK: Duration = Duration::from_secs(2);

/// The interval at which `guests = idle` is checked. Guests must yield within a second.
const WATCH: Duration = Duration::from_millis(500);

/// The interval at which host names are looked up.
const LOOKUP: Duration = Duration::from_secs(15);

/// Runs until the process is terminated.
pub fn run(system: &System) -> Result<()> {
    system.require_root()?;
    // This fails only while openMosix is off, when nothing migrates.
    let _ = system.lock_myself_at_home();
    // Separate threads keep a slow name server or logind from delaying the other tasks.
    thread::scope(|scope| {
        scope.spawn(|| repeat(TICK, || system.publish_users()));
        scope.spawn(|| {
            let mut last = Lookups::default();
            repeat(LOOKUP, || system.refresh_names(&last).map(|new| last = new));
        });
        scope.spawn(|| {
            let mut doorkeeper = Doorkeeper::default();
            repeat(WATCH, || doorkeeper.check(system));
        });
        scope.spawn(|| repeat(TICK, || system.follow_power()));
        let mut sleep =
            Inhibitor::new("sleep", "Processes have migrated; run 'openmosix drain' first");
        let mut shutdown = Inhibitor::new(
            "shutdown",
            "Guests cannot return home and may be killed; run 'openmosix drain' first",
        );
        repeat(TICK, || {
            // Processes that are away survive a sleep, but stall at their next forwarded call.
            sleep.set(system, system.left()? != Left::default())?;
            shutdown.set(system, system.guest_mobility()?.is_at_risk)
        })
    })
}

/// Calls `task` at an interval, and logs each error that differs from the previous one.
fn repeat(interval: Duration, mut task: impl FnMut() -> Result<()>) -> ! {
    let mut last = None;
    loop {
        let error = task().err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|_| error != last) {
            say("openmosix", error);
        }
        last = error;
        thread::sleep(interval);
    }
}
