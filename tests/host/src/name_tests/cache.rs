// SPDX-License-Identifier: GPL-2.0-only

//! Single properties of the cache.

use super::{
    home::Home,
    node::{Asked, HOME, Node, Outgoing},
    tree::{EINVAL, ENOENT, Place, Question},
};
use crate::{
    names::{
        cache::{FRESH_MS, MAX_AGE_MS, MAX_NAME_AGE_MS, ThreadView},
        filter::{MAX_NAMES, NameFilter},
        lookup::{MAX_ANSWER, PathLookup},
        walk::FileType::{Directory, Link, Regular},
    },
    wire::{
        call::{LookupScope, ReplyFlag},
        id::NodeId,
    },
};

const OTHER_HOME: NodeId = NodeId::new(2).unwrap();

/// The directories `/a`, `/a/a` and `/b`, and the file `/a/b`.
const A: usize = 2;
const A_A: usize = 3;
const B: usize = 4;
const A_B: usize = 5;

/// Two processes whose calls are answered at once.
struct Pair {
    home: Home,
    node: Node,
    views: [Option<ThreadView>; 2],
}

impl Pair {
    fn new() -> Self {
        let mut home = Home::new(2);
        for (entry, kind) in [
            ((0, 0), Directory),
            ((A, 0), Directory),
            ((0, 1), Directory),
            ((A, 1), Regular),
        ] {
            home.create(entry, kind, "").unwrap();
        }
        let mut pair = Self {
            home,
            node: Node::new(1 << 20),
            views: [None; 2],
        };
        // The first reply only tells the node where home's log is.
        pair.stat(0, "/");
        pair
    }

    fn stat(&mut self, thread: usize, path: &str) {
        self.ask(thread, Question::Stat, path);
    }

    fn ask(&mut self, thread: usize, question: Question, path: &str) {
        let asked = Asked::new(question, path);
        let ticket = self.node.cache.ticket(HOME, self.node.now_ms);
        let reply = self
            .home
            .serve(thread, Some(&asked), ticket.notices_seen(), &mut |_| {});
        self.views[thread] = self.node.receive(&ticket, &reply, Some(asked.lookup()));
    }

    fn cached(&mut self, thread: usize, path: &str) -> Option<i64> {
        self.answer(thread, Question::Stat, path)
    }

    fn answer(&mut self, thread: usize, question: Question, path: &str) -> Option<i64> {
        let asked = Asked::new(question, path);
        Some(self.node.find(HOME, self.views[thread], &asked.lookup())?.0)
    }
}

#[test]
fn one_walk_revives_the_answers_behind_a_changed_directory() {
    let mut pair = Pair::new();
    pair.stat(0, "/a/b");
    pair.stat(0, "/a/c");
    pair.home.create((0, 2), Regular, "").unwrap();
    pair.home.touch(A_B);
    pair.stat(0, "/b");
    assert_eq!(pair.cached(0, "/a/c"), None);
    pair.stat(0, "/a/a");
    assert_eq!(pair.cached(0, "/a/c"), Some(ENOENT));
    pair.stat(0, "/a/./b");
    assert_eq!(pair.cached(0, "/a/b"), None);
}

#[test]
fn answers_behind_dotdot_are_revived_after_a_change_of_the_working_directory_s_entries() {
    let mut pair = Pair::new();
    pair.home.callers[0].cwd.file = A_A;
    pair.stat(0, "../b");
    pair.home.create((A_A, 0), Regular, "").unwrap();
    pair.stat(0, "../c");
    assert_eq!(pair.cached(0, "../b"), Some(0));
}

#[test]
fn a_directory_at_a_reused_address_does_not_inherit_a_parent() {
    let mut pair = Pair::new();
    pair.home.callers[0].cwd.file = A_A;
    pair.stat(0, "../b");
    assert_eq!(pair.cached(0, "../b"), Some(0));
    let address = pair.home.address(A_A);
    let other = pair.home.create((B, 0), Directory, "").unwrap();
    pair.home.callers[0].cwd.file = other;
    pair.home.evict(A_A);
    assert_eq!(pair.home.address(other), address);
    pair.stat(0, "../c");
    assert_eq!(pair.cached(0, "../b"), Some(ENOENT));
}

#[test]
fn a_link_at_a_reused_address_does_not_inherit_a_target() {
    let mut pair = Pair::new();
    let old = pair.home.create((0, 2), Link, "a/a").unwrap();
    pair.stat(0, "/c");
    let address = pair.home.address(old);
    pair.home.remove((0, 2)).unwrap();
    let new = pair.home.create((0, 2), Link, "a/c").unwrap();
    assert_eq!(pair.home.address(new), address);
    pair.stat(0, "/c/");
    assert_eq!(pair.cached(0, "/c"), None);
}

#[test]
fn dotdot_depends_on_every_ancestor_in_a_mounted_subtree() {
    let mut pair = Pair::new();
    let parent = pair.home.create((A_A, 0), Directory, "").unwrap();
    let file = pair.home.create((parent, 0), Directory, "").unwrap();
    pair.home.mount(A, Place { mount: 0, file: B });
    pair.home.callers[0].cwd = Place { mount: 1, file };
    pair.stat(0, "/");
    pair.stat(0, "../a");
    assert_eq!(pair.cached(0, "../a"), Some(0));
    pair.home.rename((A, 0), (0, 2)).unwrap();
    pair.stat(0, "/");
    assert_eq!(pair.cached(0, "../a"), None);
}

#[test]
fn only_equal_views_share_answers() {
    let mut pair = Pair::new();
    pair.stat(0, "/a/b");
    pair.stat(0, "a/b");
    let mut shared = |user, root, cwd| {
        let caller = &mut pair.home.callers[1];
        (caller.user, caller.root.file, caller.cwd.file) = (user, root, cwd);
        pair.stat(1, "/");
        ["/a/b", "a/b"].map(|path| pair.cached(1, path).is_some())
    };
    assert_eq!(shared(0, 0, 0), [true, true]);
    assert_eq!(shared(0, 0, A), [true, false]);
    assert_eq!(shared(0, A, 0), [false, false]);
    assert_eq!(shared(1, 0, 0), [false, false]);
}

#[test]
fn answers_need_a_recent_reply_and_expire() {
    let mut pair = Pair::new();
    pair.stat(0, "/a/b");
    pair.node.now_ms = FRESH_MS - 1;
    assert_eq!(pair.cached(0, "/a/b"), Some(0));
    pair.node.now_ms = FRESH_MS;
    assert_eq!(pair.cached(0, "/a/b"), None);
    pair.node.now_ms = MAX_AGE_MS - 1;
    pair.stat(0, "/b");
    assert_eq!(pair.cached(0, "/a/b"), Some(0));
    pair.node.now_ms = MAX_AGE_MS;
    assert_eq!(pair.cached(0, "/a/b"), None);
}

#[test]
fn a_missing_name_outlasts_attributes() {
    let mut pair = Pair::new();
    pair.stat(0, "/b/a");
    for (now_ms, answer) in [(MAX_NAME_AGE_MS - 1, Some(ENOENT)), (MAX_NAME_AGE_MS, None)] {
        pair.node.now_ms = now_ms;
        pair.stat(0, "/a");
        assert_eq!(pair.cached(0, "/b/a"), answer);
    }
}

#[test]
fn a_filter_answers_for_the_other_missing_names_of_its_directory() {
    let mut pair = Pair::new();
    pair.stat(0, "/a/x");
    for path in ["/a/y", "/a/y/", "/a/y/b"] {
        assert_eq!(pair.cached(0, path), Some(ENOENT), "{path}");
    }
    let overlong = format!("/a/{}", "y".repeat(256));
    for path in [
        "/a/a", "/a/b", "/a/", "/a/.", "/a/..", "/a/a/y", "/b/y", "/y", &overlong,
    ] {
        assert_eq!(pair.cached(0, path), None, "{path}");
    }
}

#[test]
fn a_filter_is_not_revived_with_its_missing_name() {
    let mut pair = Pair::new();
    pair.stat(0, "/b/x");
    assert_eq!(pair.cached(0, "/b/a"), Some(ENOENT));
    pair.home.create((B, 0), Regular, "").unwrap();
    // This walk revives the steps, but its filter has another key.
    pair.stat(0, "/b//x");
    assert_eq!(pair.cached(0, "/b/x"), Some(ENOENT));
    assert_eq!(pair.cached(0, "/b/a"), None);
}

#[test]
fn one_regular_file_that_is_no_link_answers_for_its_siblings_until_the_directory_changes() {
    let mut pair = Pair::new();
    let link = |pair: &mut Pair, path| pair.answer(0, Question::Readlink, path);
    for (name, kind) in [Regular, Regular, Link].into_iter().enumerate() {
        pair.home.create((B, name), kind, "a").unwrap();
    }
    pair.ask(0, Question::Readlink, "/b/a");
    assert_eq!(link(&mut pair, "/b/b"), Some(EINVAL));
    for path in ["/b/c", "/b/x", "/b/b/", "/b/", "/a/b", "b"] {
        assert_eq!(link(&mut pair, path), None, "{path}");
    }
    assert_eq!(pair.cached(0, "/b/b"), None);
    pair.home.remove((B, 1)).unwrap();
    pair.ask(0, Question::Readlink, "/b/a");
    assert_eq!(link(&mut pair, "/b/a"), Some(EINVAL));
    assert_eq!(link(&mut pair, "/b/b"), None);
}

#[test]
fn a_full_filter_has_all_its_names_and_excludes_most_others() {
    let names = |kind: &str| -> Vec<_> { (0..MAX_NAMES).map(|n| format!("{kind}{n}.h")).collect() };
    let (present, absent) = (names("present"), names("absent"));
    let filter = NameFilter::of(present.iter().map(String::as_bytes));
    let excluded = |names: &[String]| {
        names
            .iter()
            .filter(|it| filter.excludes(it.as_bytes()))
            .count()
    };
    assert_eq!(excluded(&present), 0);
    assert!(excluded(&absent) > MAX_NAMES * 4 / 5);
}

/// Returns a reply whose steps have these identifiers, and leases with the same numbers.
fn forged(steps: &[u64]) -> Outgoing {
    let mut reply = Outgoing::new(LookupScope {
        view: 1,
        cwd: 2,
        fs_version: 0,
    });
    reply.steps = steps
        .iter()
        .flat_map(|id| [id.to_le_bytes(); 2])
        .flatten()
        .collect();
    reply
}

fn deliver(
    node: &mut Node,
    home: NodeId,
    reply: &Outgoing,
    lookup: PathLookup<'_>,
) -> Option<ThreadView> {
    let ticket = node.cache.ticket(home, node.now_ms);
    node.receive(&ticket, &reply.encode(), Some(lookup))
}

#[test]
fn a_home_node_cannot_affect_the_answers_of_another() {
    let (mut node, asked) = (Node::new(1 << 20), Asked::new(Question::Stat, "/a"));
    let (lookup, mut reply) = (asked.lookup(), forged(&[7]));
    let view = deliver(&mut node, HOME, &reply, lookup);
    reply.answer.0 = ENOENT;
    let other = deliver(&mut node, OTHER_HOME, &reply, lookup);
    assert_eq!(
        node.find(OTHER_HOME, other, &lookup),
        Some((ENOENT, vec![]))
    );
    assert_eq!(node.find(OTHER_HOME, view, &lookup), None);
    reply.notices = 7_u64.to_le_bytes().into();
    deliver(&mut node, OTHER_HOME, &reply, lookup);
    assert_eq!(node.find(OTHER_HOME, other, &lookup), None);
    reply.flags |= ReplyFlag::NoticesLost;
    deliver(&mut node, OTHER_HOME, &reply, lookup);
    node.cache.suspend(OTHER_HOME);
    assert_eq!(node.find(HOME, view, &lookup), Some((0, vec![])));
}

#[test]
fn an_answer_whose_lease_broke_during_the_call_is_not_revived() {
    let mut node = Node::new(1 << 20);
    let [first, second] = ["/a", "/a/"].map(|path| Asked::new(Question::Stat, path));
    let mut reply = forged(&[1]);
    reply.notices = 1_u64.to_le_bytes().into();
    deliver(&mut node, HOME, &reply, first.lookup());
    let view = deliver(&mut node, HOME, &forged(&[1]), second.lookup());
    assert!(node.find(HOME, view, &second.lookup()).is_some());
    assert_eq!(node.find(HOME, view, &first.lookup()), None);
}

#[test]
fn a_cycle_of_steps_is_a_miss() {
    let (mut node, asked) = (Node::new(1 << 20), Asked::new(Question::Stat, "/a"));
    for (steps, is_hit) in [(&[1, 2][..], true), (&[1, 2, 1], false), (&[3, 3], false)] {
        let view = deliver(&mut node, HOME, &forged(steps), asked.lookup());
        assert_eq!(node.find(HOME, view, &asked.lookup()).is_some(), is_hit);
    }
}

#[test]
fn an_overlong_answer_is_not_stored() {
    let (mut node, asked) = (Node::new(1 << 20), Asked::new(Question::Stat, "/a"));
    for (len, is_hit) in [
        (MAX_ANSWER + 1, false),
        (1 << 16, false),
        (MAX_ANSWER, true),
    ] {
        let mut reply = forged(&[1]);
        reply.answer.1 = vec![1; len];
        let view = deliver(&mut node, HOME, &reply, asked.lookup());
        assert_eq!(node.find(HOME, view, &asked.lookup()).is_some(), is_hit);
    }
}

#[test]
fn a_million_names_fit_in_fixed_tables() {
    const BYTES: usize = 1 << 20;
    const COUNT: u64 = 1_000_000;
    let (mut node, asked) = (Node::new(BYTES), Asked::new(Question::Stat, "/a"));
    let (template, mut view) = (asked.lookup(), None);
    let mut reply = forged(&[0]);
    for number in 0..COUNT {
        let path = &number.to_le_bytes();
        reply.steps[..8].copy_from_slice(path);
        reply.answer.0 = number as i64;
        view = deliver(&mut node, HOME, &reply, PathLookup { path, ..template });
    }
    assert!(node.cache.tables.as_ref().unwrap().bytes() <= BYTES);
    let mut is_kept = |number: &u64| {
        let path = &number.to_le_bytes();
        let answer = node.find(HOME, view, &PathLookup { path, ..template });
        answer
            .inspect(|answer| assert_eq!(answer.0, *number as i64))
            .is_some()
    };
    assert_eq!((0..1000).filter(&mut is_kept).count(), 0);
    assert!((COUNT - 1000..COUNT).filter(&mut is_kept).count() > 900);
}
