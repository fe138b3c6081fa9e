// SPDX-License-Identifier: GPL-2.0-only

//! `/proc/PID/changes`: a recorder, whose commands may recall processes.

use crate::{
    deputy::mappers,
    recorder::file::RecorderFile,
    sys::{
        image_file::FrameIo,
        wait::{
            Wait,
            WaitQueue, //
        }, //
    }, //
};
use kernel::{
    iov::{
        IovIterDest,
        IovIterSource, //
    },
    prelude::*,
    task::Task, //
};

/// An open file.
pub(crate) struct ChangesFile(RecorderFile);

impl ChangesFile {
    /// Opens the file of `task`.
    pub(crate) fn open(task: &Task) -> Result<Self> {
        RecorderFile::open(task).map(Self)
    }
}

impl FrameIo for ChangesFile {
    fn read(&self, to: &mut IovIterDest<'_>, wait: Wait) -> Result<usize> {
        self.0.read(to, wait)
    }

    fn write(&self, from: &mut IovIterSource<'_>, _: Wait) -> Result<usize> {
        self.0.write(from, mappers::recall)
    }

    fn readers(&self) -> Option<&WaitQueue> {
        Some(self.0.readers())
    }

    fn has_input(&self) -> bool {
        self.0.has_input()
    }
}
