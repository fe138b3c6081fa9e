// SPDX-License-Identifier: GPL-2.0-only

//! Random histories of changes, lookups and delayed messages, checked against native answers.

use super::{
    home::{Entry, Home},
    node::{Asked, HOME, Node},
    tree::{ATTRIBUTES_LEN, NAMES, Place, Question, Tree},
};
use crate::{
    lease_tests::map::FAIL_AFTER,
    names::{
        cache::{CacheTicket, FRESH_MS, NameTables, ThreadView},
        walk::FileType,
    },
    wire::{
        Message,
        call::{Handover, MAX_NOTICES, Reply},
    },
};
use std::collections::BTreeMap;

const HISTORIES: u64 = 400;
const EVENTS: usize = 3000;
const THREADS: usize = 4;
const TARGETS: [&str; 9] = ["a", "b", "..", "../c", "/", "/a/b", "c/", ".", "/b/../a"];

/// SplitMix64.
pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % bound
    }

    pub(crate) fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    fn path(&mut self) -> String {
        let names = ["a", "a", "b", "b", "c", "..", "..", "."];
        let names: Vec<_> = (0..=self.below(3)).map(|_| self.pick(&names)).collect();
        let (start, end) = (self.pick(&["", "", "/"]), self.pick(&["", "", "", "", "/"]));
        [start, &names.join(self.pick(&["/", "/", "//"])), end].concat()
    }

    fn entry(&mut self, tree: &Tree) -> Entry {
        loop {
            let file = self.below(tree.files.len());
            if tree.files[file].is_dir() && !tree.files[file].is_removed {
                return (file, self.below(NAMES.len()));
            }
        }
    }

    /// Returns a directory that `thread` can reach.
    fn place(&mut self, home: &Home, thread: usize) -> Option<Place> {
        let place = home
            .tree
            .find(&home.callers[thread], &self.path(), true)
            .ok()?;
        home.tree.files[place.file].is_dir().then_some(place)
    }

    fn create(&mut self, home: &mut Home) {
        use FileType::{Directory, Link, Regular, Special};
        let kind = self.pick(&[
            Directory, Directory, Directory, Directory, Link, Link, Regular, Special,
        ]);
        home.create(self.entry(&home.tree), kind, self.pick(&TARGETS));
    }
}

/// The other tasks at home.
struct Changer {
    dice: Dice,
    /// The kinds of changes in this history. A small set lets rare sequences occur.
    kinds: Vec<usize>,
    /// Every state of the tree, and the time at which it began.
    states: Vec<(Tree, u64)>,
}

impl Changer {
    const KINDS: usize = 12;

    fn change(&mut self, home: &mut Home, now_ms: u64) {
        let dice = &mut self.dice;
        let (from, to) = (dice.entry(&home.tree), dice.entry(&home.tree));
        let file = dice.below(home.tree.files.len());
        match dice.pick(&self.kinds) {
            0 | 1 => dice.create(home),
            2 => _ = home.remove(from),
            3 | 4 => _ = home.rename(from, to),
            5 => _ = home.link(from, to),
            6 => home.chmod(file, dice.pick(&[3, 3, 3, 3, 1, 2])),
            7 => home.evict(file),
            8 | 9 => (0..home.tree.files.len()).for_each(|file| home.evict(file)),
            10 => match dice.below(8) {
                0 => home.unmount(dice.below(home.tree.mounts.len())),
                1 => dice
                    .place(home, 0)
                    .into_iter()
                    .for_each(|at| home.mount(from.0, at)),
                _ => {}
            },
            _ => match dice.below(32) {
                // Overflow the log with the notices for an inode outside the tree.
                0 => (0..MAX_NOTICES - dice.below(3)).for_each(|_| {
                    _ = home.leases.grant(u64::MAX, 0);
                    home.leases.break_lease(u64::MAX);
                }),
                1..4 => FAIL_AFTER.set(Some(0)),
                _ => home.touch(file),
            },
        }
        self.states.push((home.tree.clone(), now_ms));
    }
}

/// A call in flight.
struct Flight {
    ticket: CacheTicket,
    /// The index of the lookup, or `None` for a call that may change the thread's scope.
    asked: Option<usize>,
    /// The reply, and the state of the tree when home sent it.
    reply: Option<(Vec<u8>, usize)>,
}

struct History {
    seed: u64,
    dice: Dice,
    home: Home,
    changer: Changer,
    node: Node,
    pool: Vec<Asked>,
    views: [Option<ThreadView>; THREADS],
    flights: [Option<Flight>; THREADS],
    /// The latest file that home has handed over to each thread.
    files: [Option<(Handover, ThreadView)>; THREADS],
    /// The latest state of which a message has told the node.
    known: usize,
    lookups: u64,
    hits: u64,
    /// The number of hits that were not errors. `None` stands for `fstat()`.
    successes: BTreeMap<Option<Question>, u64>,
}

impl History {
    fn new(seed: u64) -> Self {
        use Question::{Access, Getcwd, Lstat, Open, Readlink, Stat};
        let (mut dice, mut home) = (Dice(seed), Home::new(THREADS));
        FAIL_AFTER.set(None);
        (0..30).for_each(|_| dice.create(&mut home));
        for _ in 0..dice.below(4) {
            let subtree = dice.entry(&home.tree).0;
            if let Some(at) = dice.place(&home, 0) {
                home.mount(dice.pick(&[1, subtree, subtree]), at);
            }
        }
        let questions = [Stat, Stat, Lstat, Access, Readlink, Open, Open, Getcwd];
        let pool = (0..8)
            .map(|_| Asked::new(dice.pick(&questions), &dice.path()))
            .collect();
        let changer = Changer {
            dice: Dice(!seed),
            kinds: (0..2 + dice.below(8))
                .map(|_| dice.below(Changer::KINDS))
                .collect(),
            states: vec![(home.tree.clone(), 0)],
        };
        let node = Node::new(dice.pick(&[0, 8 << 10, 64 << 10, 64 << 10]));
        Self {
            seed,
            dice,
            home,
            changer,
            node,
            pool,
            views: Default::default(),
            flights: Default::default(),
            files: Default::default(),
            known: 0,
            lookups: 0,
            hits: 0,
            successes: BTreeMap::new(),
        }
    }

    /// Returns whether `holds` is true of a state that the guests may still see.
    fn was_recently(&self, holds: impl Fn(&Tree) -> bool) -> bool {
        for (tree, since_ms) in self.changer.states[self.known..].iter().rev() {
            if holds(tree) {
                return true;
            }
            if since_ms + FRESH_MS <= self.node.now_ms {
                break;
            }
        }
        false
    }

    /// Returns whether the cache has an answer, and checks that answer.
    fn is_hit(&mut self, thread: usize, asked: usize) -> bool {
        let (asked, caller) = (&self.pool[asked], &self.home.callers[thread]);
        self.lookups += 1;
        let Some(cached) = self.node.find(HOME, self.views[thread], &asked.lookup()) else {
            return false;
        };
        self.hits += 1;
        *self.successes.entry(Some(asked.question)).or_default() += u64::from(cached.0 >= 0);
        assert!(
            self.was_recently(|tree| tree.answer(caller, asked.question, &asked.path) == cached),
            "seed {}: {:?} of {} by {caller:?} gave {cached:?}",
            self.seed,
            asked.question,
            asked.path
        );
        true
    }

    /// Checks the attributes of a thread's local descriptor, if the thread may use them.
    fn check_descriptor(&mut self, thread: usize) {
        let (Some((file, view)), Some(now)) = (self.files[thread], self.views[thread]) else {
            return;
        };
        let cache = &mut self.node.cache;
        if view.continues(&now)
            && cache.is_fresh(HOME, &view, self.node.now_ms)
            && cache.has_leases(&view, &file)
        {
            let place = Place {
                mount: file.stat[0].into(),
                file: file.file as usize,
            };
            assert!(
                self.was_recently(|tree| tree.attributes(place) == file.stat[..ATTRIBUTES_LEN]),
                "seed {}: the attributes of {place:?} are out of date",
                self.seed
            );
            *self.successes.entry(None).or_default() += 1;
        }
    }

    fn change_scope(&mut self, thread: usize) {
        let (place, way) = (self.dice.place(&self.home, thread), self.dice.below(16));
        let caller = &mut self.home.callers[thread];
        match way {
            0 => caller.user ^= 1,
            1 => caller.root = place.unwrap_or(caller.root),
            2..5 => caller.root = Place::default(),
            _ => caller.cwd = place.unwrap_or(caller.cwd),
        }
    }

    /// Moves a thread to the next stage of its call.
    fn advance(&mut self, thread: usize) {
        let now_ms = self.node.now_ms;
        self.flights[thread] = match self.flights[thread].take() {
            None => {
                self.check_descriptor(thread);
                let asked = (self.dice.below(24) != 0).then(|| self.dice.below(self.pool.len()));
                if asked.is_some_and(|asked| self.is_hit(thread, asked)) {
                    return;
                }
                Some(Flight {
                    ticket: self.node.cache.ticket(HOME, now_ms),
                    asked,
                    reply: None,
                })
            }
            Some(Flight {
                ticket,
                asked,
                reply: Some((reply, state)),
            }) => {
                let lookup = asked.map(|asked| self.pool[asked].lookup());
                self.views[thread] = self.node.receive(&ticket, &reply, lookup);
                let file = Reply::decode(&reply).unwrap().file;
                self.files[thread] = file.zip(self.views[thread]).or(self.files[thread]);
                self.known = self.known.max(state);
                None
            }
            Some(flight) => {
                if flight.asked.is_none() {
                    self.change_scope(thread);
                }
                let (changer, odds) = (&mut self.changer, self.dice.pick(&[8, 400, 400, 400, 400]));
                let mut meanwhile = |home: &mut Home| {
                    if changer.dice.below(odds) == 0 {
                        changer.change(home, now_ms);
                    }
                };
                let asked = flight.asked.map(|asked| &self.pool[asked]);
                let reply =
                    self.home
                        .serve(thread, asked, flight.ticket.notices_seen(), &mut meanwhile);
                Some(Flight {
                    reply: Some((reply, self.changer.states.len() - 1)),
                    ..flight
                })
            }
        };
    }

    fn event(&mut self) {
        match self.dice.below(1000) {
            0 => {
                // The guests end with their home node, but the cache keeps its entries.
                self.home.boot((self.dice.below(1 << 60) | 1) as u64);
                (self.views, self.flights, self.files) = Default::default();
            }
            1 => self.node.cache.tables = None,
            2..20 if self.node.cache.tables.is_none() => {
                self.node.cache.tables = NameTables::new(32 << 10)
            }
            20..30 => {
                self.node.cache.suspend(HOME);
                self.known = self.changer.states.len() - 1;
            }
            30..60 => self.node.now_ms += self.dice.pick(&[1, 10, 40, FRESH_MS - 1, FRESH_MS]),
            60..90 => self.changer.change(&mut self.home, self.node.now_ms),
            _ => {
                // The messages of the last threads are slow.
                let thread = self.dice.pick(&[0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 3]);
                self.advance(thread);
            }
        }
    }
}

/// Every hit equals the native answer at some time that is neither before the latest message from
/// home nor more than `FRESH_MS` ago.
#[test]
fn every_hit_is_a_recent_native_answer() {
    let (mut lookups, mut hits, mut successes) = (0, 0, BTreeMap::new());
    for seed in 0..HISTORIES {
        let mut history = History::new(seed);
        (0..EVENTS).for_each(|_| history.event());
        lookups += history.lookups;
        hits += history.hits;
        for (question, count) in history.successes {
            *successes.entry(question).or_insert(0) += count;
        }
    }
    println!("{hits} hits in {lookups} lookups, successes: {successes:?}");
    assert!(hits * 3 > lookups);
    assert!(successes.len() == 7 && successes.values().all(|count| *count > 100));
}
