// SPDX-License-Identifier: GPL-2.0-only

//! Files that the process maps, and that change.
//!
//! The guest's node has pages of them in memory. Home [watches](FileWatch) the files from before the process leaves
//! until it is back, whoever changes them and however. Pages that were read before are stale then, and the guest hears
//! of it where it stands still: before it is answered, and before it goes on after a pause. So it never sees an old
//! page after it has heard of what came later, and no news are on their way when it leaves its node.
//!
//! Stores through a mapping make no news. A process comes home from a file to which somebody may store: to one that
//! it maps shared when that is opened for writing, to one that it maps privately when somebody maps it writable.

use super::Deputy;
use crate::{
    link::{
        stream::Frame,
        Deadline,
        Wait, //
    },
    process::Process,
    sys::{
        fsnotify::{
            Area,
            FileWatch, //
        },
        machine::now_ms, //
    },
    wire::life::Stale, //
};
use kernel::sync::atomic::{
    Relaxed, //
};
use kernel::{
    prelude::*,
    sync::Arc, //
};

/// Milliseconds that a guest that computes has between news. It may use the pages that it reads meanwhile: were a file
/// changed all the time, it would not get on otherwise.
const PACE_MS: u64 = 50;

/// Milliseconds after which a process is called home again that could not come.
const AGAIN_MS: u64 = 500;

impl Deputy {
    /// The files that the process maps.
    pub(crate) fn files(&self) -> &Arc<FileWatch> {
        &self.files
    }

    /// Is it time to interrupt a guest that computes, because of a file?
    pub(super) fn has_due_news(&self) -> bool {
        if self.borrows() {
            return false;
        }
        let passed = now_ms().saturating_sub(self.told_ms.load(Relaxed));
        (self.files.has_events() && passed >= PACE_MS)
            || (self.is_called_by_file() && passed >= AGAIN_MS)
    }

    /// Waits for the next frame, or for news that are due; a signal and a kick end that, too.
    pub(super) fn hear_or_news(&self, patience_ms: u32) -> Result<Option<Frame>> {
        // Those that are here are not due yet.
        let early = self.files.has_events();
        let shorter = early && PACE_MS < u64::from(patience_ms);
        let deadline = Deadline::ms(if shorter { PACE_MS as u32 } else { patience_ms });
        let news = || !early && self.files.has_events();
        let woken = self.files.during(|| {
            let connection = self.stream.connection();
            connection.wait(Wait::Interruptible, deadline, news)
        });
        match woken {
            Ok(()) if news() => Ok(None),
            Ok(()) => self.stream.recv(Wait::Interruptible, deadline).map(Some),
            Err(error) if error == ETIMEDOUT && shorter => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Tells a guest that stands still what of its memory is stale, and looks whether the process has to come home
    /// because of a file.
    #[inline(never)]
    pub(super) fn tell_news(&self, process: &Process) -> Result {
        // Those of borrowed memory are for whom it belongs to.
        if process.threads().count() > 1 || self.borrows() || !self.files.take() {
            return Ok(());
        }
        let mut calls_home = false;
        self.each_area(|area| {
            calls_home |= area.stay != 0;
            if !area.changed {
                return Ok(());
            }
            self.stream.send(
                0,
                &Stale {
                    start: area.start as u64,
                    len: (area.end - area.start) as u64,
                    kept: area.kept as u64,
                },
            )
        })?;
        self.told_ms.store(now_ms(), Relaxed);
        self.file_calls.store(calls_home, Relaxed);
        Ok(())
    }

    /// Looks whether the process has to come home because of a file that is open for writing: nobody tells when
    /// that is mapped.
    pub(super) fn look_at_files(&self) -> Result {
        if !self.files.is_open() {
            return Ok(());
        }
        self.each_area(|area| {
            if area.stay != 0 {
                self.file_calls.store(true, Relaxed);
            }
            Ok(())
        })
    }

    /// Cuts off at home what the guest had of files that became shorter, and did not hear of: it has come home.
    #[inline(never)]
    pub(super) fn heed_news(&self) -> Result {
        if !self.files.take() {
            return Ok(());
        }
        self.each_area(|area| {
            let (kept, len) = (area.kept, area.end - area.start);
            if area.changed && kept < len {
                self.mm()
                    .cut((area.start + kept) as u64, (len - kept) as u64);
            }
            Ok(())
        })
    }

    /// Has the process to come home because of a file, as it was when last looked at?
    pub(super) fn is_called_by_file(&self) -> bool {
        self.file_calls.load(Relaxed)
    }

    /// Goes through the mappings to whose files something had happened by the last [`FileWatch::take`], or to which
    /// somebody may store.
    fn each_area(&self, mut heed: impl FnMut(&Area) -> Result) -> Result {
        let mut from = 0;
        while let Some(area) = self.files.next(self.mm(), from) {
            heed(&area)?;
            from = area.end as u64;
        }
        Ok(())
    }
}
