// SPDX-License-Identifier: GPL-2.0-only

//! Kicks a task when a frame arrives for it, except while it receives anyway.

use super::Connection;
use crate::sys::{
    task,
    watcher::{
        Watcher,
        WatchingWork, //
    },
};
use kernel::{
    prelude::*,
    sync::{
        aref::ARef,
        atomic::{
            Atomic,
            Full,
            Relaxed, //
        },
        Arc, //
    },
    task::Task, //
};

/// A watcher that is switched on and off with each call, which replacing it would make slow.
pub(crate) struct KickSwitch {
    task: ARef<Task>,
    is_on: Atomic<u32>,
}

impl KickSwitch {
    /// Creates a switch for the current task, in the off position.
    pub(crate) fn new() -> Result<Arc<Self>> {
        let (task, is_on) = (task::current(), Atomic::new(0));
        Ok(Arc::new(Self { task, is_on }, GFP_KERNEL)?)
    }

    /// Makes the switch the watcher of `connection`.
    pub(crate) fn watch(self: &Arc<Self>, connection: &Connection) {
        connection.notify(Some(Watcher::Work(self.clone())));
    }

    /// Kicks the task for all that arrives from now on. The caller then checks for earlier frames.
    pub(crate) fn turn_on(&self) {
        self.is_on.xchg(1, Full);
    }

    /// Stops the kicks.
    pub(crate) fn turn_off(&self) {
        self.is_on.store(0, Relaxed);
    }
}

impl WatchingWork for KickSwitch {
    fn wake(self: Arc<Self>) {
        // Fully ordered, so either this sees `turn_on()`, or its caller sees the frame.
        if self.is_on.fetch_add(0, Full) != 0 {
            task::kick(&self.task);
        }
    }
}
