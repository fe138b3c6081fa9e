// SPDX-License-Identifier: GPL-2.0-only

//! Names the calls and instructions that need the home node while the process cannot return there.

use super::{
    log,
    Process, //
};
use crate::{
    sys::machine::now_ms,
    syscall,
    wire::life::HomeNeed, //
};
use kernel::{
    fmt,
    prelude::*, //
};

/// Milliseconds after its latest attempt for which a thread counts as waiting.
const WAITING_MS: u64 = 5_000;

/// A call or an instruction that works only at home.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnmetNeed {
    Call(u64),
    Instruction(u64),
}

impl fmt::Display for UnmetNeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Call(nr) => write!(f, "{}()", syscall::name(nr)),
            Self::Instruction(ip) => write!(f, "instruction at {ip:#x}"),
        }
    }
}

/// The needs that a process has reported since it has last migrated.
#[derive(Clone, Copy, Default)]
pub(super) struct UnmetNeeds {
    /// The latest call that has failed.
    refused: Option<UnmetNeed>,
    /// The latest need for which a thread has waited, and the time.
    awaited: Option<(UnmetNeed, u64)>,
    /// The number of migrations at that time.
    migrations: u64,
}

impl UnmetNeeds {
    fn awaited(&self) -> Option<UnmetNeed> {
        let (need, at_ms) = self.awaited?;
        (now_ms().saturating_sub(at_ms) < WAITING_MS).then_some(need)
    }
}

impl Process {
    /// Returns the latest call that has failed because it needs home, and what a thread waits for.
    pub(crate) fn unmet_needs(&self) -> (Option<UnmetNeed>, Option<UnmetNeed>) {
        let inner = self.inner.lock();
        match inner.unmet.migrations == inner.migrations {
            true => (inner.unmet.refused, inner.unmet.awaited()),
            false => (None, None),
        }
    }

    /// Records that a return for `need` has failed, and logs that unless it is a repetition.
    pub(crate) fn note_unmet(&self, need: HomeNeed, needed_for: u64) {
        let what = match need {
            HomeNeed::None | HomeNeed::Access => return,
            HomeNeed::RefusedCall | HomeNeed::Call => UnmetNeed::Call(needed_for),
            HomeNeed::Instruction => UnmetNeed::Instruction(needed_for),
        };
        let mut inner = self.inner.lock();
        let migrations = inner.migrations;
        let unmet = &mut inner.unmet;
        if core::mem::replace(&mut unmet.migrations, migrations) != migrations {
            (unmet.refused, unmet.awaited) = (None, None);
        }
        let news = if need == HomeNeed::RefusedCall {
            (unmet.refused.replace(what) != Some(what)).then_some("fails with ENOMEM")
        } else {
            let is_new = unmet.awaited().is_none();
            unmet.awaited = Some((what, now_ms()));
            is_new.then_some("waits")
        };
        drop(inner);
        if let Some(effect) = news {
            log::unmet_need(&self.leader(), fmt!("{what} {effect}"));
        }
    }
}
