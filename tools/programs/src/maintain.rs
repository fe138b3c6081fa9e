// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix maintain`: keeps the kernel's users and addresses current and the node awake, and
//! applies the settings `guests` and `offload`.

use std::thread;
use std::time::{Duration, Instant};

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

/// The minimum time between two attempts to take the sleep inhibitor.
const RETRY: Duration = Duration::from_secs(60);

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
        let (mut inhibitor, mut due) = (None, Instant::now());
        repeat(TICK, || {
            // Processes that are away survive a sleep, but stall at their next forwarded call.
            if system.left()? == Left::default() {
                (inhibitor, due) = (None, Instant::now());
            } else if !inhibitor.as_mut().is_some_and(Inhibitor::is_held) && Instant::now() >= due {
                due = Instant::now() + RETRY;
                inhibitor = Inhibitor::take(system)?;
            }
            Ok(())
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
