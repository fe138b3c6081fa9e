// SPDX-License-Identifier: GPL-2.0-only

//! Three threads at home, which a fixed coordinator stops twice.

use super::*;
use crate::search::search;

const THREADS: usize = 3;
const ROUNDS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Thread {
    Unborn,
    Running,
    Stopped(Round),
    FutexWait,
    Exited,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    None,
    /// A new thread does not join.
    Uncounted,
    /// A killed thread continues without withdrawing.
    KilledContinues,
    /// A thread that is woken from a futex wait does not stop.
    WokenRuns,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct State {
    barrier: Barrier,
    threads: [Thread; THREADS],
    /// The coordinator's round, and whether it has found the round complete.
    round: Option<(Round, bool)>,
    opened: u32,
}

impl State {
    fn count(&self, thread: Thread) -> u32 {
        self.threads.iter().filter(|it| **it == thread).count() as u32
    }

    fn stop(&mut self, at: usize, round: Round) {
        assert!(self.barrier.arrive(round, Vote::Anywhere));
        self.threads[at] = Thread::Stopped(round);
    }

    fn next(self, mistake: Mistake) -> Vec<State> {
        let mut all = Vec::new();
        let mut then = |change: &dyn Fn(&mut State)| {
            let mut state = self;
            change(&mut state);
            for thread in self.threads {
                if let Thread::Stopped(round) = thread {
                    assert_woken(self.barrier, state.barrier, round);
                }
            }
            all.push(state);
        };
        match self.round {
            None if self.opened < ROUNDS => then(&|state| {
                state.round = Some((state.barrier.open(RoundKind::Quiesce).unwrap(), false));
                state.opened += 1;
            }),
            Some((round, _)) => {
                // The coordinator has finished, or has timed out.
                then(&|state| {
                    state.barrier.decide(round, false);
                    state.round = None;
                });
                if self.barrier.is_complete(self.count(Thread::FutexWait)) {
                    then(&|state| {
                        state.barrier.close(round);
                        state.round = Some((round, true));
                    });
                }
            }
            None => {}
        }
        let current = self.barrier.current(RoundKind::Quiesce);
        let current = current.filter(|round| self.barrier.is_gathering(*round));
        for (at, thread) in self.threads.into_iter().enumerate() {
            match thread {
                Thread::Running => {
                    if let Some(round) = current {
                        then(&|state| state.stop(at, round));
                    }
                    then(&|state| state.threads[at] = Thread::FutexWait);
                    then(&|state| {
                        state.barrier.leave();
                        state.threads[at] = Thread::Exited;
                    });
                    if let Some(child) = self.threads.iter().position(|it| *it == Thread::Unborn) {
                        then(&|state| {
                            if mistake != Mistake::Uncounted {
                                state.barrier.join();
                            }
                            state.threads[child] = Thread::Running;
                        });
                    }
                }
                Thread::Stopped(round) => then(&|state| {
                    // The round has ended, or the thread is killed.
                    let continues = mistake == Mistake::KilledContinues;
                    if !continues && state.barrier.withdraw(round) {
                        state.barrier.abort(round);
                    }
                    if continues || state.barrier.outcome(round).is_some() {
                        state.threads[at] = Thread::Running;
                    }
                }),
                Thread::FutexWait => match current.filter(|_| mistake != Mistake::WokenRuns) {
                    Some(round) => then(&|state| state.stop(at, round)),
                    None => then(&|state| state.threads[at] = Thread::Running),
                },
                Thread::Unborn | Thread::Exited => {}
            }
        }
        all
    }
}

fn search_all(mistake: Mistake) -> Result<usize, State> {
    let first = State {
        barrier: barrier(1),
        threads: [Thread::Running, Thread::Unborn, Thread::Unborn],
        round: None,
        opened: 0,
    };
    let is_wrong = |state: &State| {
        let acts = |(round, complete)| complete && state.barrier.outcome(round).is_none();
        state.round.is_some_and(acts) && state.count(Thread::Running) > 0
    };
    search(first, is_wrong, |state| state.next(mistake))
}

#[test]
fn no_thread_runs_while_the_coordinator_acts() {
    let states = search_all(Mistake::None).unwrap();
    assert!(states > 500, "{states} states are too few");
}

#[test]
fn each_mistake_is_found() {
    for mistake in [
        Mistake::Uncounted,
        Mistake::KilledContinues,
        Mistake::WokenRuns,
    ] {
        assert!(search_all(mistake).is_err());
    }
}
