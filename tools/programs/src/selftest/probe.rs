// SPDX-License-Identifier: GPL-2.0-only
//! The process that migrates. Its main thread requests the migrations, because only that thread
//! waits for them.

use std::fs;
use std::io;
use std::time::Instant;

use mosix::migration::Move;
use mosix::system::write_once;
use mosix::{Error, Place, System};
use registers::Vectors;
use serde::{Deserialize, Serialize};

use super::clocks::{self, Comparison, Readings};
use super::memory::{self, Memory, STACK_BYTES};
use super::processor::{self, Model};
use super::report::{Check, RoundTrip, Transfer};
use super::spinner::Spinner;
use super::{Verdict, refusal};
use crate::output::print;

/// The number of forwarded calls that are timed.
const ROUND_TRIPS: usize = 31;
/// The number of comparisons with home's clocks after each migration.
const COMPARISONS: usize = 5;

/// A line from the probe to the tool.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// The probe begins this activity.
    Stage(String),
    /// The tool is to reply with a reading of its clocks.
    ReadClocks,
    Model(Model),
    RoundTrip(RoundTrip),
    Outbound(Transfer),
    Inbound(Transfer),
    Check(Check),
    /// The last message.
    End(Result<(), Stop>),
}

/// The reason for which the probe ends early.
#[derive(Debug, Serialize, Deserialize)]
pub enum Stop {
    /// The probe cannot run on the node, for this reason in the kernel's words.
    Refused(String),
    Failed(String),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Runs all checks between home and `node`.
pub fn run(system: &System, node: u16) -> mosix::Result<()> {
    let mut probe = Probe { system, node, seed: 0, round_trip_ns: 0 };
    let result = probe.check_state().and_then(|()| probe.check_registers());
    send(&Message::End(result))
}

fn send(message: &Message) -> mosix::Result<()> {
    let line = serde_json::to_string(message).map_err(|it| Error::io("message", it.into()))?;
    print(&format!("{line}\n"))
}

fn begin(stage: &str) -> mosix::Result<()> {
    send(&Message::Stage(stage.into()))
}

/// Sends the verdicts on a migration to `place`.
fn send_verdicts(place: Place, verdicts: Vec<(&str, Verdict)>) -> mosix::Result<()> {
    let prefix = if place == Place::Home { "back at home" } else { "on the node" };
    verdicts.into_iter().try_for_each(|(name, verdict)| {
        let verdict = verdict.map_err(|what| format!("{prefix}: {what}"));
        send(&Message::Check(Check::new(name, verdict)))
    })
}

fn compare_clocks() -> io::Result<Comparison> {
    let mut line = String::new();
    let before = clocks::read()?;
    send(&Message::ReadClocks).map_err(io::Error::other)?;
    io::stdin().read_line(&mut line)?;
    let after = clocks::read()?;
    Ok(Comparison { before, home: serde_json::from_str(&line)?, after })
}

struct Probe<'a> {
    system: &'a System,
    node: u16,
    /// The seed of the patterns, which changes with each migration.
    seed: u64,
    /// The slowest forwarded call, in nanoseconds.
    round_trip_ns: i64,
}

impl Probe<'_> {
    /// Migrates to the node and back, and checks the state of the process on both arrivals.
    fn check_state(&mut self) -> Result<(), Stop> {
        let mut stack = [0; STACK_BYTES];
        let mut file = memory::file_pages();
        let mut memory = Memory::new(&mut stack, &mut file);
        for place in [Place::Node(self.node), Place::Home] {
            self.seed += 1;
            memory.fill(self.seed);
            if place == Place::Home {
                // All that was measured since the arrival must have been measured there.
                self.require_at(Place::Node(self.node))?;
            }
            let departure = clocks::read()?;
            self.migrate(place)?;
            let arrival = clocks::read()?;
            self.measure(place)?;
            begin(&format!("checking the clocks at {place}"))?;
            let comparisons = (0..COMPARISONS).map(|_| compare_clocks());
            let comparisons = comparisons.collect::<io::Result<_>>()?;
            let readings = Readings { departure, arrival, comparisons };
            send_verdicts(place, readings.verify(self.round_trip_ns))?;
            begin(&format!("checking memory at {place}"))?;
            send_verdicts(place, memory.verify(self.seed))?;
        }
        Ok(())
    }

    /// Makes a second trip with a busy thread, which would distort the measurements of the first.
    fn check_registers(&self) -> Result<(), Stop> {
        begin("starting the register check")?;
        // An instruction that the node lacks would return the probe home.
        let level = processor::level(&processor::features(self.system, self.node));
        let spinner = Spinner::start(Vectors::widest(level.unwrap_or(usize::MAX)))?;
        let places = [Place::Node(self.node), Place::Home];
        for (index, place) in places.into_iter().enumerate() {
            spinner.during(index, || self.migrate(place))?;
            begin(&format!("checking the registers at {place}"))?;
            // The loop must have continued there.
            self.require_at(place)?;
        }
        for (place, verdicts) in places.into_iter().zip(spinner.finish()) {
            send_verdicts(place, verdicts.into())?;
        }
        Ok(())
    }

    /// Migrates inside the `write()` to `goto`.
    fn migrate(&self, place: Place) -> Result<(), Stop> {
        begin(&format!("migrating to {place}"))?;
        let (path, request) = (self.system.path("proc/self/goto"), format!("{}\n", place.number()));
        write_once(&path, &request).map_err(|error| Error::io(path, error))?;
        self.require_at(place)
    }

    /// Sends the figures of the migration that has just ended at `place`, and those of the node.
    fn measure(&mut self, place: Place) -> Result<(), Stop> {
        begin(&format!("measuring at {place}"))?;
        let transfer = self.last_migration()?.as_ref().map(Transfer::from);
        let transfer = transfer.ok_or(Stop::Failed("the kernel recorded no migration".into()))?;
        if place == Place::Home {
            return Ok(send(&Message::Inbound(transfer))?);
        }
        send(&Message::Outbound(transfer))?;
        send(&Message::Model(Model::current()))?;
        let mut times = [(); ROUND_TRIPS].map(|()| {
            let start = Instant::now();
            // Home answers getppid(), and does next to no work for it.
            std::hint::black_box(std::os::unix::process::parent_id());
            start.elapsed()
        });
        times.sort_unstable();
        self.round_trip_ns = times[ROUND_TRIPS - 1].as_nanos() as i64;
        let [min_us, median_us, max_us] =
            [0, ROUND_TRIPS / 2, ROUND_TRIPS - 1].map(|index| times[index].as_micros() as u64);
        Ok(send(&Message::RoundTrip(RoundTrip { min_us, median_us, max_us }))?)
    }

    /// Fails with the kernel's reason unless the probe runs at `place`.
    fn require_at(&self, place: Place) -> Result<(), Stop> {
        if self.read("where")?.trim().parse() == Ok(place) {
            return Ok(());
        }
        let last = self.last_migration()?;
        let Some(last) = last.filter(|last| last.outcome().is_some()) else {
            return Err(Stop::Failed("the request returned before the migration ended".into()));
        };
        let reason = last.reason.clone().unwrap_or_default();
        Err(match last.outcome() {
            Some(false) if place != Place::Home && refusal::is_refusal(&reason) => {
                Stop::Refused(reason)
            }
            Some(false) => Stop::Failed(format!("{reason} (stage: {})", last.stage)),
            _ => Stop::Failed(format!("the probe is at {} instead of {place}", last.to)),
        })
    }

    fn last_migration(&self) -> mosix::Result<Option<Move>> {
        let invalid = |what| Error::format(self.system.path("proc/self/migration"), what);
        Move::parse(&self.read("migration")?).map_err(invalid)
    }

    fn read(&self, file: &str) -> mosix::Result<String> {
        let path = self.system.path("proc/self").join(file);
        fs::read_to_string(&path).map_err(|error| Error::io(path, error))
    }
}
