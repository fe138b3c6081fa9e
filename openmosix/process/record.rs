// SPDX-License-Identifier: GPL-2.0-only

//! The record of a process's last migration, as shown in `/proc/PID/migration`.

use super::error::MigrationError;
use crate::sys::mm::PAGE;
use core::fmt;
use kernel::time::{
    Instant,
    Monotonic, //
};

/// The stages of a migration, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// No migration has been attempted.
    #[default]
    None,
    /// The source negotiates with the target.
    Prepare,
    /// The source sends the image.
    Copy,
    /// The source transfers ownership.
    Commit,
    /// The migration has succeeded.
    Done,
}

impl Stage {
    fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Prepare => "prepare",
            Self::Copy => "copy",
            Self::Commit => "commit",
            Self::Done => "done",
        }
    }
}

/// The progress and outcome of a migration.
#[derive(Clone, Copy, Default)]
pub(crate) struct Record {
    /// The sequence number of the migration.
    pub(crate) epoch: u32,
    /// The source node, or 0 for home.
    pub(crate) from: u16,
    /// The destination node, or 0 for home.
    pub(crate) to: u16,
    /// The last stage reached.
    pub(crate) stage: Stage,
    /// The cause of a failure.
    pub(crate) reason: Option<MigrationError>,
    /// The number of pages sent.
    pub(crate) pages: u64,
    /// The duration of each stage in microseconds.
    prepare_us: i64,
    copy_us: i64,
    commit_us: i64,
}

impl Record {
    /// Returns the number of bytes sent.
    pub(super) fn bytes(&self) -> u64 {
        self.pages.saturating_mul(PAGE as u64)
    }

    /// Returns the number of bytes sent, and the microseconds that the copy took.
    pub(crate) fn copied(&self) -> (u64, u64) {
        (self.bytes(), u64::try_from(self.copy_us).unwrap_or(0))
    }

    /// Returns the freeze time in microseconds. The process still runs in the prepare stage.
    pub(super) fn freeze_us(&self) -> i64 {
        self.copy_us + self.commit_us
    }

    /// Returns the total duration in microseconds.
    pub(super) fn total_us(&self) -> i64 {
        self.prepare_us + self.freeze_us()
    }

    /// Returns the total duration in milliseconds.
    pub(crate) fn total_ms(&self) -> u64 {
        u64::try_from(self.total_us() / 1_000).unwrap_or(0)
    }
}

impl kernel::fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = match (self.stage, self.reason) {
            (Stage::None, _) => "none",
            (Stage::Done, _) => "ok",
            (_, Some(_)) => "failed",
            _ => "running",
        };
        writeln!(f, "epoch: {}", self.epoch)?;
        writeln!(f, "from: {}", self.from)?;
        writeln!(f, "to: {}", self.to)?;
        writeln!(f, "stage: {}", self.stage.name())?;
        writeln!(f, "result: {result}")?;
        writeln!(
            f,
            "reason: {}",
            self.reason.map_or("", MigrationError::as_str)
        )?;
        writeln!(f, "pages: {}", self.pages)?;
        writeln!(f, "bytes: {}", self.bytes())?;
        writeln!(f, "prepare_us: {}", self.prepare_us)?;
        writeln!(f, "copy_us: {}", self.copy_us)?;
        writeln!(f, "commit_us: {}", self.commit_us)?;
        writeln!(f, "freeze_us: {}", self.freeze_us())?;
        writeln!(f, "total_us: {}", self.total_us())
    }
}

/// Measures the stages of a migration.
#[derive(Clone)]
pub(crate) struct Timer {
    record: Record,
    since: Instant<Monotonic>,
}

impl Timer {
    /// Starts the prepare stage.
    pub(crate) fn start(epoch: u32, from: u16, to: u16) -> Self {
        Self {
            record: Record {
                epoch,
                from,
                to,
                stage: Stage::Prepare,
                ..Record::default()
            },
            since: Instant::now(),
        }
    }

    /// Changes the source node, for a process that has migrated meanwhile.
    pub(crate) fn from(mut self, node: u16) -> Self {
        self.record.from = node;
        self
    }

    /// Dates the start of the current stage back to `since`.
    pub(crate) fn backdate(&mut self, since: Instant<Monotonic>) {
        self.since = since;
    }

    /// Ends the current stage and starts `stage`.
    pub(crate) fn enter(&mut self, stage: Stage) {
        let us = self.since.elapsed().as_micros_ceil();
        match self.record.stage {
            Stage::Prepare => self.record.prepare_us = us,
            Stage::Copy => self.record.copy_us = us,
            Stage::Commit => self.record.commit_us = us,
            Stage::None | Stage::Done => {}
        }
        self.record.stage = stage;
        self.since = Instant::now();
    }

    /// Adds to the number of pages sent.
    pub(crate) fn add_pages(&mut self, pages: u64) {
        self.record.pages += pages;
    }

    /// Returns the record so far.
    pub(crate) fn record(&self) -> Record {
        self.record
    }

    /// Returns the record of a successful migration.
    pub(crate) fn done(mut self) -> Record {
        self.enter(Stage::Done);
        self.record
    }

    /// Returns the record of a migration that has failed in the current stage.
    pub(crate) fn failed(mut self, reason: MigrationError) -> Record {
        let stage = self.record.stage;
        self.enter(stage);
        self.record.reason = Some(reason);
        self.record
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kernel::macros::kunit_tests(openmosix_record)]
mod tests {
    use super::*;
    use kernel::{
        prelude::*,
        str::CString, //
    };

    fn has(record: Record, line: &str) -> Result<bool> {
        let text = CString::try_from_fmt(fmt!("{record}"))?;
        Ok(text.to_str()?.lines().any(|l| l == line))
    }

    #[test]
    fn a_move_that_goes_well() -> Result {
        let mut timer = Timer::start(7, 1, 2);
        assert!(has(timer.record(), "result: running")?);
        timer.enter(Stage::Copy);
        timer.add_pages(3);
        timer.add_pages(4);
        assert!(has(timer.record(), "stage: copy")?);
        timer.enter(Stage::Commit);
        assert!(has(timer.record(), "result: running")?);
        let record = timer.done();
        for line in [
            "epoch: 7",
            "from: 1",
            "to: 2",
            "result: ok",
            "reason: ",
            "pages: 7",
            "bytes: 28672",
        ] {
            assert!(has(record, line)?);
        }
        Ok(())
    }

    #[test]
    fn a_move_that_fails() -> Result {
        let mut timer = Timer::start(8, 1, 2);
        timer.enter(Stage::Copy);
        let record = timer.failed(MigrationError::NoMemory);
        assert!(has(record, "stage: copy")?);
        assert!(has(record, "result: failed")?);
        assert!(has(record, "reason: not enough memory")?);
        assert!(has(Record::default(), "result: none")?);
        Ok(())
    }
}
