// SPDX-License-Identifier: GPL-2.0-only

//! Two processes and a child that pass the three rounds of a migration to another node.

use super::*;
use crate::search::search;

const MEMBERS: usize = 3;
const STEPS: u32 = 3;

/// A member, with the round in which it arrives next and the number of rounds that it has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Member {
    Unborn,
    Working(Round, u32),
    Waiting(Round, u32),
    Coordinator(Round, u32),
    Migrated,
    Stayed,
    Exited,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    None,
    /// A member that fails does not abort the round.
    Silent,
    /// A killed member stays even if the round has been closed.
    KilledStays,
    /// A child does not join.
    Uncounted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct State {
    barrier: Barrier,
    members: [Member; MEMBERS],
}

fn after(round: Round, step: u32, passed: bool) -> Member {
    match step + 1 {
        _ if !passed => Member::Stayed,
        STEPS => Member::Migrated,
        step => Member::Working(round.next(), step),
    }
}

impl State {
    fn any(&self, test: impl Fn(&Member) -> bool) -> bool {
        self.members.iter().any(test)
    }

    /// Returns whether only some have migrated, or one is more than a round ahead.
    fn is_split(&self) -> bool {
        let ahead =
            |behind| self.any(|it| matches!(it, Member::Working(_, step) if *step > behind + 1));
        self.any(|it| matches!(it, Member::Working(_, step) if ahead(*step)))
            || (self.any(|it| *it == Member::Migrated) && self.any(|it| *it == Member::Stayed))
    }

    fn is_deadlocked(&self) -> bool {
        let progresses = |member: &Member| match member {
            Member::Working(..) | Member::Coordinator(..) => true,
            Member::Waiting(round, _) => can_continue(self.barrier, *round),
            _ => false,
        };
        self.any(|it| matches!(it, Member::Waiting(..))) && !self.any(progresses)
    }

    fn next(self, mistake: Mistake) -> Vec<State> {
        let mut all = Vec::new();
        let mut then = |change: &dyn Fn(&mut State)| {
            let mut state = self;
            change(&mut state);
            for member in self.members {
                if let Member::Waiting(round, _) = member {
                    assert_woken(self.barrier, state.barrier, round);
                }
            }
            all.push(state);
        };
        for (at, member) in self.members.into_iter().enumerate() {
            match member {
                Member::Working(round, step) => {
                    then(&|state| {
                        state.members[at] = match state.barrier.arrive(round, Vote::Anywhere) {
                            true => Member::Waiting(round, step),
                            false => Member::Stayed,
                        }
                    });
                    then(&|state| {
                        if mistake != Mistake::Silent {
                            state.barrier.abort(round);
                            state.barrier.leave();
                        }
                        state.members[at] = Member::Stayed;
                    });
                    if step > 0 {
                        continue;
                    }
                    // The program still runs, and may exit or fork.
                    then(&|state| {
                        state.barrier.leave();
                        state.members[at] = Member::Exited;
                    });
                    if let Some(child) = self.members.iter().position(|it| *it == Member::Unborn) {
                        then(&|state| {
                            if mistake != Mistake::Uncounted {
                                state.barrier.join();
                            }
                            state.members[child] = member;
                        });
                    }
                }
                Member::Waiting(round, step) => {
                    then(&|state| {
                        if state.barrier.close(round).is_some() {
                            state.members[at] = Member::Coordinator(round, step);
                        } else if let Some(passed) = state.barrier.outcome(round) {
                            state.members[at] = after(round, step, passed);
                        }
                    });
                    // The member is killed, or times out.
                    then(&|state| {
                        if state.barrier.withdraw(round) || mistake == Mistake::KilledStays {
                            state.barrier.abort(round);
                            state.members[at] = Member::Stayed;
                        }
                    });
                }
                Member::Coordinator(round, step) => then(&|state| {
                    match step + 1 {
                        STEPS => state.barrier.decide(round, true),
                        _ => state.barrier.advance(round),
                    }
                    state.members[at] = after(round, step, true);
                }),
                Member::Migrated | Member::Stayed | Member::Unborn | Member::Exited => {}
            }
        }
        all
    }
}

fn search_all(mistake: Mistake) -> Result<usize, State> {
    let mut barrier = barrier(2);
    let working = Member::Working(barrier.open(RoundKind::Quiesce).unwrap(), 0);
    let first = State {
        barrier,
        members: [working, working, Member::Unborn],
    };
    let is_wrong = |state: &State| state.is_deadlocked() || state.is_split();
    search(first, is_wrong, |state| state.next(mistake))
}

#[test]
fn all_migrate_or_none() {
    let states = search_all(Mistake::None).unwrap();
    assert!(states > 200, "{states} states are too few");
}

#[test]
fn each_mistake_is_found() {
    for mistake in [Mistake::Silent, Mistake::KilledStays, Mistake::Uncounted] {
        assert!(search_all(mistake).is_err());
    }
}
