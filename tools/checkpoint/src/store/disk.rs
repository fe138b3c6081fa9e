// SPDX-License-Identifier: GPL-2.0-only
//! Chooses between direct I/O and the page cache for the data of a checkpoint.
//!
//! Direct I/O saves a copy of each byte. That pays only while the CPU is the bottleneck: with a slow
//! disk, the page cache ends the freeze of a save sooner, and may have the file for a restart.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::time::ClockId;
use rustix::fs::{Advice, AtFlags, OFlags, StatxFlags};

use super::PAGE;

/// The bytes of a transfer that always use the page cache. Direct I/O does not pay for so few.
const CACHED_BYTES: u64 = 8 << 20;
/// The time after which the speed of direct I/O is judged. A fast disk has short stalls too.
const SAMPLE_TIME: Duration = Duration::from_secs(2);
/// The ratio of elapsed time to CPU time above which the disk counts as the bottleneck.
const MAX_SLOWDOWN: u32 = 2;
/// The bytes after which writeback is started, so that the disk works during the save.
const WRITEBACK_BYTES: u64 = 16 << 20;

fn cpu_time() -> Duration {
    ClockId::CLOCK_PROCESS_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from)
}

/// The elapsed time and the CPU time of all direct I/O on one checkpoint.
#[derive(Clone, Default)]
pub(super) struct Trial(Arc<Mutex<(Duration, Duration)>>);

impl Trial {
    /// Adds a period. Returns whether the disk keeps up.
    fn add(&self, elapsed: Duration, cpu_time: Duration) -> bool {
        let mut sums = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *sums = (sums.0 + elapsed, sums.1 + cpu_time);
        sums.0 <= SAMPLE_TIME.max(MAX_SLOWDOWN * sums.1)
    }
}

/// A second open file description, with `O_DIRECT`, and the clocks at its last use.
struct Direct {
    file: File,
    time: Instant,
    cpu_time: Duration,
}

impl Direct {
    /// Returns `None` unless the file system has direct I/O for whole pages.
    fn open(file: &File) -> Option<Self> {
        let stat = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
        let alignments = [stat.stx_dio_mem_align, stat.stx_dio_offset_align];
        alignments.iter().all(|it| (1..=PAGE as u32).contains(it)).then_some(())?;
        let is_written = rustix::fs::fcntl_getfl(file).ok()?.contains(OFlags::WRONLY);
        let mut options = File::options();
        options.read(!is_written).write(is_written).custom_flags(libc::O_DIRECT);
        let file = options.open(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()?;
        Some(Self { file, time: Instant::now(), cpu_time: cpu_time() })
    }

    fn keeps_up(&mut self, trial: &Trial) -> bool {
        let before = (self.time, self.cpu_time);
        (self.time, self.cpu_time) = (Instant::now(), cpu_time());
        trial.add(self.time - before.0, self.cpu_time.saturating_sub(before.1))
    }
}

/// One sequential transfer, in whole pages from or to page-aligned buffers.
pub(super) struct Transfer {
    cached: File,
    direct: Option<Direct>,
    trial: Trial,
    /// The bytes so far.
    bytes: u64,
    /// The offset at which writeback was last started.
    flushed: u64,
}

impl Transfer {
    pub(super) fn new(file: &File, trial: Trial) -> io::Result<Self> {
        Ok(Self { cached: file.try_clone()?, direct: None, trial, bytes: 0, flushed: 0 })
    }

    /// Transfers `size` bytes with `io`. The page cache takes over if direct I/O is slow or fails.
    fn run(&mut self, size: usize, mut io: impl FnMut(&File) -> io::Result<()>) -> io::Result<()> {
        let before = self.bytes;
        self.bytes += size as u64;
        if (before..self.bytes).contains(&CACHED_BYTES) {
            self.direct = Direct::open(&self.cached);
        }
        self.direct.take_if(|it| !it.keeps_up(&self.trial) || io(&it.file).is_err());
        if self.direct.is_some() { Ok(()) } else { io(&self.cached) }
    }

    pub(super) fn read(&mut self, pages: &mut [u8], offset: u64) -> io::Result<()> {
        self.run(pages.len(), |file| file.read_exact_at(pages, offset))
    }

    pub(super) fn write(&mut self, pages: &[u8], offset: u64) -> io::Result<()> {
        self.run(pages.len(), |file| file.write_all_at(pages, offset))?;
        let end = offset + pages.len() as u64;
        if end - self.flushed >= WRITEBACK_BYTES {
            // The pages are still dirty, so this advice only starts their writeback.
            let length = NonZeroU64::new(end - self.flushed);
            let _ = rustix::fs::fadvise(&self.cached, self.flushed, length, Advice::DontNeed);
            self.flushed = end;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_transfers_add_up_to_one_verdict() {
        let (trial, second) = (Trial::default(), Duration::from_secs(1));
        let verdicts = [0; 3].map(|_| trial.clone().add(second, second / 10));
        assert_eq!(verdicts, [true, true, false]);
    }
}
