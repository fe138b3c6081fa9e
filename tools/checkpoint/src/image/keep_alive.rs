// SPDX-License-Identifier: GPL-2.0-only
//! Keeps processes frozen while the tool is busy with another one, or waits for the disk.

use std::fs::File;
use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::Image;
use crate::error::Result;
use pure::wire::{Header, Kind};

const INTERVAL: Duration = Duration::from_secs(1);

/// A thread that pings images until this value is dropped. It stops and dies with the tool.
pub(crate) struct KeepAlive {
    sender: Sender<Weak<File>>,
    thread: Option<JoinHandle<()>>,
}

impl KeepAlive {
    pub(crate) fn start() -> Result<Self> {
        let (sender, receiver) = mpsc::channel::<Weak<File>>();
        let thread = thread::Builder::new().spawn(move || {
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
        Ok(Self { sender, thread: Some(thread) })
    }

    pub(crate) fn add(&self, image: &Image) {
        // Without the thread the process continues after a while, and the save fails.
        let _ = self.sender.send(Arc::downgrade(&image.file));
    }
}

impl Drop for KeepAlive {
    /// Waits for the thread, which owns a descriptor during a ping. The caller may close all next.
    fn drop(&mut self) {
        self.sender = mpsc::channel().0;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_file_is_in_use_after_the_drop() {
        let file = Arc::new(File::open("/dev/null").unwrap());
        for _ in 0..100 {
            let keep_alive = KeepAlive::start().unwrap();
            keep_alive.sender.send(Arc::downgrade(&file)).unwrap();
            drop(keep_alive);
            assert_eq!((Arc::strong_count(&file), Arc::weak_count(&file)), (1, 0));
        }
    }
}
