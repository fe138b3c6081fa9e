// SPDX-License-Identifier: GPL-2.0-only

//! The balancer's latest decisions for a process, as shown in `/proc/PID/why`.

use crate::{
    balance::decision::{
        Decision,
        Why, //
    },
    process::error::MigrationError,
    wire::id::NodeId, //
};

/// The number of decisions kept.
pub(crate) const KEPT: usize = 8;

/// The outcome of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveOutcome {
    /// The process was to stay.
    Stays,
    /// The migration is in progress.
    Moving,
    /// The migration has succeeded.
    Moved,
    /// The migration has failed.
    Failed(MigrationError),
}

impl kernel::fmt::Display for MoveOutcome {
    fn fmt(&self, f: &mut kernel::fmt::Formatter<'_>) -> kernel::fmt::Result {
        f.write_str(match self {
            Self::Stays => "stays",
            Self::Moving => "moving",
            Self::Moved => "moved",
            Self::Failed(error) => error.as_str(),
        })
    }
}

/// A recorded decision.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HistoryEntry {
    /// The time of the decision.
    pub(crate) at_ms: u64,
    /// The node on which the process ran.
    pub(crate) from: NodeId,
    /// The destination, if any.
    pub(crate) to: Option<NodeId>,
    /// The reason.
    pub(crate) why: Why,
    /// The outcome.
    pub(crate) outcome: MoveOutcome,
}

/// The latest decisions.
#[derive(Clone, Copy)]
pub(crate) struct History {
    /// The last decision, with its costs.
    pub(crate) last: Decision,
    /// The decisions that started a migration or had a new reason, newest first.
    past: [Option<HistoryEntry>; KEPT],
}

/// Returns whether `why` is one of the common, transient reasons to stay.
fn is_routine(why: Why) -> bool {
    matches!(
        why,
        Why::Unseen
            | Why::Young
            | Why::Settling
            | Why::Sharing
            | Why::Best
            | Why::Little
            | Why::Later
            | Why::Balance
    )
}

impl Default for History {
    fn default() -> Self {
        Self::new()
    }
}

impl History {
    /// Creates an empty history.
    pub(crate) const fn new() -> Self {
        Self {
            last: Decision::stay(Why::Unseen),
            past: [None; KEPT],
        }
    }

    /// Records a decision. Returns whether it was significant enough for a new entry.
    pub(crate) fn note(&mut self, now_ms: u64, from: NodeId, decision: &Decision) -> bool {
        let same =
            decision.why == self.last.why || is_routine(decision.why) && is_routine(self.last.why);
        let is_new = decision.to.is_some() || !same;
        self.last = *decision;
        if !is_new {
            return false;
        }
        let mut moved = Some(HistoryEntry {
            at_ms: now_ms,
            from,
            to: decision.to,
            why: decision.why,
            outcome: match decision.to {
                Some(_) => MoveOutcome::Moving,
                None => MoveOutcome::Stays,
            },
        });
        // Shift the older entries back by one.
        for place in &mut self.past {
            core::mem::swap(place, &mut moved);
        }
        true
    }

    /// Records the outcome of the latest migration in progress.
    pub(crate) fn end(&mut self, outcome: MoveOutcome) {
        let mut past = self.past.iter_mut().flatten();
        if let Some(past) = past.find(|past| past.outcome == MoveOutcome::Moving) {
            past.outcome = outcome;
        }
    }

    /// Returns the time of the decision whose migration is still in progress.
    pub(crate) fn moving_since_ms(&self) -> Option<u64> {
        let mut past = self.iter();
        let moving = past.find(|past| past.outcome == MoveOutcome::Moving)?;
        Some(moving.at_ms)
    }

    /// Discards the costs after a migration, because they refer to the previous node.
    pub(crate) fn moved(&mut self) {
        (self.last.here, self.last.best) = (None, None);
    }

    /// Returns the decisions, newest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &HistoryEntry> {
        self.past.iter().flatten()
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kernel::macros::kunit_tests(openmosix_history)]
mod tests {
    use super::*;
    use kernel::prelude::*;

    fn id(node: u16) -> Result<NodeId> {
        NodeId::new(node).ok_or(EINVAL)
    }

    #[test]
    fn only_changes_are_kept() -> Result {
        let mut history = History::new();
        for at_ms in 0..20 {
            history.note(at_ms, id(1)?, &Decision::stay(Why::Best));
            history.note(at_ms, id(1)?, &Decision::stay(Why::Little));
        }
        assert_eq!(history.iter().count(), 0);
        for at_ms in 0..20 {
            history.note(at_ms, id(1)?, &Decision::stay(Why::Locked));
        }
        assert_eq!(history.iter().count(), 1);
        for at_ms in 20..40 {
            let to = Some(id(2)?);
            let why = Why::Balance;
            history.note(
                at_ms,
                id(1)?,
                &Decision {
                    to,
                    ..Decision::stay(why)
                },
            );
        }
        assert_eq!(history.iter().count(), KEPT);
        let first = history.iter().next().ok_or(EINVAL)?;
        assert_eq!(first.at_ms, 39);
        Ok(())
    }

    #[test]
    fn a_move_ends_once() -> Result {
        let mut history = History::new();
        let to = Some(id(2)?);
        history.note(
            1,
            id(1)?,
            &Decision {
                to,
                ..Decision::stay(Why::Balance)
            },
        );
        assert_eq!(history.moving_since_ms(), Some(1));
        history.end(MoveOutcome::Failed(MigrationError::LinkLost));
        history.end(MoveOutcome::Moved);
        assert_eq!(history.moving_since_ms(), None);
        let past = history.iter().next().ok_or(EINVAL)?;
        assert_eq!(past.outcome, MoveOutcome::Failed(MigrationError::LinkLost));
        Ok(())
    }
}
