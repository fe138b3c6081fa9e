// SPDX-License-Identifier: GPL-2.0-only

//! Three members that are recalled twice, in rounds that the last arrival coordinates.

use super::*;
use crate::search::search;

const MEMBERS: usize = 3;
const ROUNDS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Member {
    Away,
    Arrived(Round, Vote),
    Coordinator(Round, Vote),
    Home,
    Exited,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    None,
    /// An exiting member does not leave the barrier.
    Uncounted,
    /// A member that cannot migrate does not vote so.
    WrongVote,
    /// A killed member exits without withdrawing.
    KilledCounts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct State {
    barrier: Barrier,
    members: [Member; MEMBERS],
    opened: u32,
}

impl State {
    fn any(&self, test: impl Fn(&Member) -> bool) -> bool {
        self.members.iter().any(test)
    }

    /// Returns whether a member is home while another one is not, or cannot be.
    fn is_split(&self) -> bool {
        self.any(|it| *it == Member::Home)
            && self.any(|it| matches!(it, Member::Away | Member::Arrived(_, Vote::Stay)))
    }

    fn is_deadlocked(&self) -> bool {
        let progresses = |member: &Member| match member {
            Member::Away | Member::Coordinator(..) => true,
            Member::Arrived(round, _) => can_continue(self.barrier, *round),
            Member::Home | Member::Exited => false,
        };
        self.any(|it| matches!(it, Member::Arrived(..))) && !self.any(progresses)
    }

    fn exit(&mut self, at: usize) {
        self.barrier.leave();
        self.members[at] = Member::Exited;
    }

    fn next(self, mistake: Mistake) -> Vec<State> {
        let mut all = Vec::new();
        let mut then = |change: &dyn Fn(&mut State)| {
            let mut state = self;
            change(&mut state);
            for member in self.members {
                if let Member::Arrived(round, _) = member {
                    assert_woken(self.barrier, state.barrier, round);
                }
            }
            all.push(state);
        };
        for (at, member) in self.members.into_iter().enumerate() {
            match member {
                Member::Away => {
                    match self.barrier.current(RoundKind::Recall) {
                        Some(round) => {
                            for vote in [Vote::Home, Vote::Stay] {
                                let cast = if mistake == Mistake::WrongVote {
                                    Vote::Home
                                } else {
                                    vote
                                };
                                then(&|state| {
                                    state.barrier.arrive(round, cast);
                                    state.members[at] = Member::Arrived(round, vote);
                                });
                            }
                        }
                        None if self.opened < ROUNDS => then(&|state| {
                            state.barrier.open(RoundKind::Recall).unwrap();
                            state.opened += 1;
                        }),
                        None => {}
                    }
                    then(&|state| match mistake {
                        Mistake::Uncounted => state.members[at] = Member::Exited,
                        _ => state.exit(at),
                    });
                }
                Member::Arrived(round, _) => {
                    then(&|state| {
                        state.members[at] =
                            match (state.barrier.close(round), state.barrier.outcome(round)) {
                                (Some(vote), _) => Member::Coordinator(round, vote),
                                (None, Some(true)) => Member::Home,
                                (None, Some(false)) => Member::Away,
                                (None, None) => member,
                            }
                    });
                    // The member is killed.
                    then(&|state| {
                        if mistake == Mistake::KilledCounts {
                            state.exit(at);
                        } else if state.barrier.withdraw(round) {
                            let transfers = state.any(|it| matches!(it, Member::Coordinator(..)));
                            assert!(!transfers, "an exit during the transfer: {state:?}");
                            state.exit(at);
                        }
                    });
                }
                Member::Coordinator(round, vote) => {
                    // The coordinator is killed, and another member takes over.
                    then(&|state| {
                        state.barrier.resign(round);
                        state.exit(at);
                    });
                    // Home may have no room for the memory.
                    for passes in [vote == Vote::Home, false] {
                        then(&|state| {
                            state.barrier.decide(round, passes);
                            state.members[at] = if passes { Member::Home } else { Member::Away };
                        });
                    }
                }
                Member::Home | Member::Exited => {}
            }
        }
        all
    }
}

fn search_all(mistake: Mistake) -> Result<usize, State> {
    let first = State {
        barrier: barrier(MEMBERS),
        members: [Member::Away; MEMBERS],
        opened: 0,
    };
    let is_wrong = |state: &State| state.is_deadlocked() || state.is_split();
    search(first, is_wrong, |state| state.next(mistake))
}

#[test]
fn all_return_or_none() {
    let states = search_all(Mistake::None).unwrap();
    assert!(states > 500, "{states} states are too few");
}

#[test]
fn each_mistake_is_found() {
    for mistake in [
        Mistake::Uncounted,
        Mistake::WrongVote,
        Mistake::KilledCounts,
    ] {
        assert!(search_all(mistake).is_err());
    }
}
