// SPDX-License-Identifier: GPL-2.0-only

//! Events, and their lines in `/proc/hpc/events`.
//!
//! A line is a type followed by `name=value` words. A last field `reason` extends to the end of
//! the line. The format is a released interface: new fields go before `reason`.

use super::ring::Fetched;
use core::fmt::{
    self,
    Write, //
};

/// The maximum length of a line, including its newline.
const MAX_LINE: usize = 384;

/// A process whose home is this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedProcess {
    /// The process id in the initial namespace.
    pub pid: i32,
    /// The real user id in the initial namespace.
    pub uid: u32,
    /// The name of the process, padded with zeros.
    pub comm: [u8; 16],
}

impl fmt::Display for LoggedProcess {
    /// Writes the name as one word of printable ASCII. Other bytes become `\xNN`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "pid={} uid={} comm=", self.pid, self.uid)?;
        for &byte in self.comm.iter().take_while(|byte| **byte != 0) {
            if byte.is_ascii_graphic() && !matches!(byte, b'\\' | b'=') {
                f.write_char(byte.into())?;
            } else {
                write!(f, "\\x{byte:02x}")?;
            }
        }
        Ok(())
    }
}

/// The outcome of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MigrationEvent {
    pub process: LoggedProcess,
    /// The source node, or 0 for home.
    pub from: u16,
    /// The destination node, or 0 for home.
    pub to: u16,
    pub bytes: u64,
    pub freeze_us: i64,
    pub total_us: i64,
    /// The cause of a failure.
    pub failure: Option<&'static str>,
}

/// The subject of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A migration has ended.
    Migration(MigrationEvent),
    /// `execve()` has ended the guest of a process on a node, which leaves the process at home.
    Exec(LoggedProcess, u16),
    /// The membership state of a node has changed.
    Node {
        node: u16,
        state: &'static str,
        reason: &'static str,
    },
}

/// An entry of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedEvent {
    /// Milliseconds since the epoch.
    pub time_ms: i64,
    pub kind: EventKind,
}

/// The part of a line that the reader has not received yet.
pub struct EventLine {
    text: [u8; MAX_LINE],
    start: usize,
    end: usize,
}

impl EventLine {
    /// A line with nothing left to read.
    pub const EMPTY: Self = Self {
        text: [0; MAX_LINE],
        start: 0,
        end: 0,
    };

    /// Replaces the content with the line for `fetched`.
    pub fn set(&mut self, fetched: &Fetched<LoggedEvent>) {
        (self.start, self.end) = (0, 0);
        // Only an overlong reason can overflow the line, and it is truncated.
        let _ = self.format(fetched);
        if let Some(last) = self.text.get_mut(self.end) {
            *last = b'\n';
            self.end += 1;
        }
    }

    fn format(&mut self, fetched: &Fetched<LoggedEvent>) -> fmt::Result {
        let (seq, LoggedEvent { time_ms, kind }) = match fetched {
            Fetched::Missed(count) => return write!(self, "missed count={count}"),
            Fetched::Entry(seq, event) => (seq, event),
        };
        match kind {
            EventKind::Node {
                node,
                state,
                reason,
            } => write!(
                self,
                "node seq={seq} time_ms={time_ms} node={node} state={state} reason={reason}"
            ),
            EventKind::Exec(process, from) => {
                write!(
                    self,
                    "exec seq={seq} time_ms={time_ms} {process} from={from}"
                )
            }
            EventKind::Migration(it) => write!(
                self,
                "migration seq={seq} time_ms={time_ms} {} from={} to={} result={} bytes={} \
                 freeze_us={} total_us={} reason={}",
                it.process,
                it.from,
                it.to,
                it.failure.map_or("ok", |_| "failed"),
                it.bytes,
                it.freeze_us,
                it.total_us,
                it.failure.unwrap_or_default()
            ),
        }
    }

    /// Returns the bytes that are left to read.
    pub fn unread(&self) -> &[u8] {
        self.text.get(self.start..self.end).unwrap_or_default()
    }

    /// Marks `len` more bytes as read.
    pub fn consume(&mut self, len: usize) {
        self.start = self.start.saturating_add(len).min(self.end);
    }
}

impl Write for EventLine {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // The last byte is reserved for the newline.
        let room = self.text.iter_mut().take(MAX_LINE - 1).skip(self.end);
        let written = room.zip(text.bytes()).map(|(to, byte)| *to = byte).count();
        self.end += written;
        if written == text.len() {
            Ok(())
        } else {
            Err(fmt::Error)
        }
    }
}
