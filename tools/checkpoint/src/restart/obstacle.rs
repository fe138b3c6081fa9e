// SPDX-License-Identifier: GPL-2.0-only
//! The things that prevent a restart, and the options that override them.

use std::fmt::Display;

use serde::Serialize;

/// A kind of obstacle that the user may accept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Override {
    /// An input has changed or is missing.
    ChangedInputs,
    /// The job would find other inode numbers, device numbers or positions in a directory.
    OtherInodes,
    /// A rollback could remove the work of another program.
    DiscardChanges,
    /// An output cannot be rolled back.
    KeepOutput,
    /// A running process uses a file of the job.
    BusyFiles,
    /// The lines of the abandoned run in a shared log may have misled the job.
    SharedLogs,
    /// The job would lose a sandbox or a security label.
    Unconfined,
    /// A thread was stopped within a vDSO that differs from this kernel's.
    OtherVdso,
}

impl Override {
    /// Returns the option of `mosrestore`.
    pub fn option(self) -> &'static str {
        match self {
            Self::ChangedInputs => "--changed-inputs",
            Self::OtherInodes => "--other-inodes",
            Self::DiscardChanges => "--discard-changes",
            Self::KeepOutput => "--keep-output",
            Self::BusyFiles => "--busy-files",
            Self::SharedLogs => "--shared-logs",
            Self::Unconfined => "--unconfined",
            Self::OtherVdso => "--other-vdso",
        }
    }
}

/// Something that prevents a restart.
#[derive(Serialize, Debug)]
pub struct Obstacle {
    /// The cause and the remedy.
    pub text: String,
    /// Whether an option overrides it.
    pub can_force: bool,
    /// That option.
    pub option: Option<&'static str>,
}

impl Obstacle {
    pub(super) fn new(text: impl Display, kind: Option<Override>) -> Self {
        let (text, option) = (crate::Error::new(text).to_string(), kind.map(Override::option));
        Self { text, can_force: option.is_some(), option }
    }

    /// Returns the text of a refusal.
    pub(super) fn refusal(&self) -> String {
        match self.option {
            Some(option) => format!("{} ({option} or -f restarts the job anyway)", self.text),
            None => self.text.clone(),
        }
    }
}
