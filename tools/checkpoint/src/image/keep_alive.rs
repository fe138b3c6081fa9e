// SPDX-License-Identifier: GPL-2.0-only
//! Keeps processes frozen while the tool is busy with another one, or waits for the disk.

use std::fs::File;
use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use super::Image;
use crate::error::Result;
use crate::wire::{Header, Kind};

const INTERVAL: Duration = Duration::from_secs(1);

/// A thread that pings images until this value is dropped. It stops and dies with the tool.
pub(crate) struct KeepAlive(Sender<Weak<File>>);

impl KeepAlive {
    pub(crate) fn start() -> Result<Self> {
        let (sender, receiver) = mpsc::channel::<Weak<File>>();
        thread::Builder::new().spawn(move || {
            let ping = Header { kind: Kind::Ping, len: 0, epoch: 0, received: 0, seq: 0 }.encode();
            let (mut files, mut due) = (Vec::new(), Instant::now() + INTERVAL);
            loop {
                match receiver.recv_timeout(due.saturating_duration_since(Instant::now())) {
                    Ok(file) => files.push(file),
                    Err(RecvTimeoutError::Disconnected) => return,
                    Err(RecvTimeoutError::Timeout) => {
                        files.retain(|it| {
                            it.upgrade().is_some_and(|it| (&*it).write(&ping).is_ok())
                        });
                        due = Instant::now() + INTERVAL;
                    }
                }
            }
        })?;
        Ok(Self(sender))
    }

    pub(crate) fn add(&self, image: &Image) {
        // Without the thread the process continues after a while, and the save fails.
        let _ = self.0.send(Arc::downgrade(&image.file));
    }
}
