// SPDX-License-Identifier: GPL-2.0-only

//! Threads that come home together: all that can happen to three of them in two returns, one step after the other.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

use crate::process::halt::{Halt, Homecoming};
use crate::search::search;

const THREADS: usize = 3;
const RETURNS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Thread {
    /// Runs the program on another node.
    Away,
    /// Has come, and waits for the others.
    Comes {
        with: u64,
        whole: bool,
    },
    /// Sees to the memory.
    Settles {
        all: bool,
    },
    Home,
    Ended,
}

/// Mistakes in the code around the return, each of which has to be noticed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// A thread that ends is still waited for.
    Uncounted,
    /// A thread that cannot stay says that it can.
    Hidden,
    /// A thread that is killed still counts as one that has come.
    Stays,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct State {
    halt: Halt,
    threads: [Thread; THREADS],
    begun: u32,
}

impl State {
    fn first() -> Self {
        let mut halt = Halt::default();
        for _ in 0..THREADS {
            halt.thread_begins();
        }
        Self {
            halt,
            threads: [Thread::Away; THREADS],
            begun: 0,
        }
    }

    fn any(&self, what: impl Fn(&Thread) -> bool) -> bool {
        self.threads.iter().any(what)
    }

    /// Do threads that have come hear of it when there is something for them?
    fn wakes_those_of(&self, before: &Self) -> bool {
        let has = |mut halt: Halt, with| halt.homecoming(with).is_some();
        let released = |thread: &Thread| match thread {
            Thread::Comes { with, .. } => has(self.halt, *with) && !has(before.halt, *with),
            _ => false,
        };
        self.halt.lets_go() || !before.any(released)
    }

    /// Some of the process runs here, or what is here cannot, while some runs there.
    fn is_torn(&self) -> bool {
        let home = self.any(|thread| *thread == Thread::Home);
        let cannot = |thread: &Thread| matches!(thread, Thread::Comes { whole: false, .. });
        home && (self.any(|thread| *thread == Thread::Away) || self.any(cannot))
    }

    /// All that can happen next.
    fn next(self, fault: Fault) -> Vec<State> {
        let mut all = Vec::new();
        let mut then = |change: &dyn Fn(&mut State)| {
            let mut state = self;
            change(&mut state);
            assert!(state.wakes_those_of(&self), "{state:?}");
            all.push(state);
        };
        for (at, thread) in self.threads.into_iter().enumerate() {
            match thread {
                Thread::Away => {
                    if !self.halt.is_returning() && self.begun < RETURNS {
                        then(&|state| {
                            assert!(state.halt.begin_return());
                            state.begun += 1;
                        });
                    }
                    if self.halt.is_returning() {
                        for whole in [true, false] {
                            then(&|state| {
                                let with = state.halt.comes(whole || fault == Fault::Hidden);
                                assert_eq!(state.halt.arrived(), self.halt.arrived() + 1);
                                state.threads[at] = Thread::Comes { with, whole };
                            });
                        }
                    }
                    then(&|state| {
                        if fault != Fault::Uncounted {
                            state.halt.thread_ends();
                        }
                        state.threads[at] = Thread::Ended;
                    });
                }
                Thread::Comes { with, .. } => {
                    then(&|state| match state.halt.homecoming(with) {
                        None => {}
                        Some(Homecoming::Settles(all)) => {
                            state.threads[at] = Thread::Settles { all };
                        }
                        Some(Homecoming::Settled(true)) => state.threads[at] = Thread::Home,
                        Some(Homecoming::Settled(false)) => state.threads[at] = Thread::Away,
                    });
                    // It is killed.
                    then(&|state| {
                        if fault != Fault::Stays && !state.halt.withdraws(with) {
                            return;
                        }
                        let settles = |it: &Thread| matches!(it, Thread::Settles { .. });
                        assert!(
                            fault != Fault::None || !state.any(settles),
                            "an exit during the transfer: {state:?}"
                        );
                        state.halt.thread_ends();
                        state.threads[at] = Thread::Ended;
                    });
                }
                // There may be no room for the memory.
                Thread::Settles { all } => {
                    // It is killed, and another one takes over.
                    then(&|state| {
                        state.halt.resigns();
                        state.halt.thread_ends();
                        state.threads[at] = Thread::Ended;
                    });
                    for home in [all, false] {
                        then(&|state| {
                            state.halt.settle(home);
                            state.threads[at] = if home { Thread::Home } else { Thread::Away };
                        });
                    }
                }
                Thread::Home | Thread::Ended => {}
            }
        }
        all
    }
}

/// Searches all states; returns how many there are, or the first that is wrong.
fn search_all(fault: Fault) -> Result<usize, State> {
    let is_wrong = |state: &State| {
        let waits = |thread: &Thread| matches!(thread, Thread::Comes { .. });
        let goes_on = |thread: &Thread| match thread {
            Thread::Away | Thread::Settles { .. } => true,
            Thread::Comes { with, .. } => {
                let mut halt = state.halt;
                halt.homecoming(*with).is_some()
            }
            Thread::Home | Thread::Ended => false,
        };
        (state.any(waits) && !state.any(goes_on)) || state.is_torn()
    };
    search(State::first(), is_wrong, |state| state.next(fault))
}

#[test]
fn all_are_home_or_none() {
    let states = search_all(Fault::None).unwrap();
    assert!(states > 500, "{states} states are not all");
}

#[test]
fn each_mistake_is_noticed() {
    for fault in [Fault::Uncounted, Fault::Hidden, Fault::Stays] {
        assert!(search_all(fault).is_err());
    }
}

#[test]
fn threads_that_stand_for_something_else_come_later() {
    let mut halt = Halt::default();
    halt.thread_begins();
    let first = halt.begin().unwrap();
    assert!(!halt.begin_return() && !halt.is_returning());
    halt.end(first);
    assert!(halt.begin_return() && halt.is_returning() && !halt.is_due());
    assert_eq!(halt.begin(), None);
}
