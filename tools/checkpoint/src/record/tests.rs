// SPDX-License-Identifier: GPL-2.0-only
//! Records real changes of a directory, with a model of the kernel's requests, and undoes them.

mod interrupted;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use rustix::fs::{CWD, OFlags, RenameFlags};

use super::files::{Node, modified};
use super::kernel::Watches;
use super::log::Log;
use super::replay::Replay;
use super::tracker::Tracker;
use super::{Conflict, RecordDirectory, Review};
use crate::error::Result;
use crate::manifest::{Manifest, Name, RecordName, Relocations};
use pure::wire::Flags;
use pure::wire::recorder::{APPEND, WatchFlag};

const ID: &str = "1234abcd";

/// The object, the flags and the limit of each watched inode, and whether all files are locked.
#[derive(Default)]
struct Table(RefCell<HashMap<u64, WatchTerms>>, Cell<bool>);

/// The arguments with which a file is watched.
type WatchTerms = (u32, Flags<WatchFlag>, u64);

impl Watches for Table {
    fn watch(&self, file: &File, object: u32, flags: Flags<WatchFlag>, limit: u64) -> Result<()> {
        let (mut table, inode) = (self.0.borrow_mut(), file.metadata()?.ino());
        if object == 0 {
            table.remove(&inode);
        } else {
            table.insert(inode, (object, flags, limit));
        }
        Ok(())
    }

    fn is_mapped(&self, _: &File) -> bool {
        false
    }

    fn has_writer(&self, _: &File) -> bool {
        false
    }

    fn has_space(&self, _: &File, _: u64) -> bool {
        true
    }

    fn is_locked(&self, _: &File) -> bool {
        self.1.get()
    }

    fn offer_space(&self) {}

    fn is_in_call(&self, _: &File) -> bool {
        false
    }

    fn is_leased(&self, _: &File) -> bool {
        false
    }
}

fn seal(tracker: &mut Tracker<'_>) {
    let state = tracker.final_state().unwrap();
    tracker.seal(state).unwrap();
}

#[derive(Clone, Debug)]
enum Change {
    Create(String),
    Directory(String),
    Symlink(String, String),
    Link(String, String),
    Remove(String),
    Rename(String, String),
    Exchange(String, String),
    Append(String, String),
    Write(String, u64, String),
    Truncate(String, u64),
    Chmod(String, u32),
}

/// A directory with the subdirectory `job`, and the record of a checkpoint beside it.
struct Place {
    _top: tempfile::TempDir,
    job: PathBuf,
    checkpoint: PathBuf,
    directory: RecordDirectory,
    manifest: Manifest,
    table: Table,
}

type Tree = BTreeMap<PathBuf, (u32, Vec<u8>, Option<i64>)>;

fn snapshot(directory: &Path, tree: &mut Tree) {
    for path in fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()) {
        let metadata = path.symlink_metadata().unwrap();
        let contents = match fs::read_link(&path) {
            Ok(target) => Name::from(target).bytes().into(),
            Err(_) => fs::read(&path).unwrap_or_default(),
        };
        if metadata.is_dir() {
            snapshot(&path, tree);
        }
        tree.insert(
            path,
            (metadata.mode(), contents, (!metadata.is_dir()).then(|| modified(&metadata))),
        );
    }
}

impl Place {
    fn new() -> Self {
        let top = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = top.path().canonicalize().unwrap();
        let (job, checkpoint) = (path.join("job"), path.join("job.ckpt"));
        fs::create_dir(&job).unwrap();
        let name = RecordName {
            id: ID.into(),
            checkpoint: checkpoint.clone().into(),
            directory_inode: 0,
            has_ended: false,
        };
        let manifest = Manifest { record: Some(name), ..Manifest::default() };
        let directory = RecordDirectory::beside(&checkpoint).unwrap();
        Self { _top: top, job, checkpoint, directory, manifest, table: Table::default() }
    }

    fn with(files: &[(&str, &str)]) -> Self {
        let place = Self::new();
        files.iter().for_each(|(name, text)| fs::write(place.job.join(name), text).unwrap());
        place
    }

    fn tree(&self) -> Tree {
        let mut tree = Tree::new();
        snapshot(&self.job, &mut tree);
        tree
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.job.join(name)).unwrap()
    }

    fn tracker(&self) -> Tracker<'_> {
        let directory = RecordDirectory::beside(&self.checkpoint).unwrap();
        Tracker::new(Log::create(directory, ID, 0).unwrap(), &self.table)
    }

    fn review(&self) -> Review<'_> {
        let saved = (&self.manifest, self.checkpoint.as_path());
        Review::new(&self.directory, saved, |it| it.path().into(), |_| None).unwrap()
    }

    /// Returns a path as the kernel would report it, unless its directory is missing.
    fn entry(&self, name: &str) -> Option<PathBuf> {
        let path = self.job.join(name);
        let parent = path.parent()?.canonicalize().ok().filter(|it| it.is_dir())?;
        Some(parent.join(path.file_name()?))
    }

    /// Makes a change, which may fail. A `tracker` gets the requests first.
    fn make(&self, change: &Change, mut tracker: Option<&mut Tracker<'_>>) -> Option<()> {
        let mut request = |handle: &dyn Fn(&mut Tracker<'_>) -> Result<()>| {
            if let Some(tracker) = tracker.as_mut() {
                tracker.settle(Some(1)).and_then(|()| handle(tracker)).unwrap();
            }
        };
        let existing = |name: &str| Node::behind(&self.job.join(name)).ok();
        let regular = |name: &str| existing(name).filter(|it| it.metadata.is_file());
        let watch = |node: &Node| self.table.0.borrow().get(&node.metadata.ino()).copied();
        match change {
            Change::Create(name) | Change::Directory(name) | Change::Symlink(name, _) => {
                let path = self.entry(name)?;
                request(&|it| it.create(&path, OFlags::EXCL, false));
                match change {
                    Change::Create(_) => File::create_new(path).map(drop).ok(),
                    Change::Symlink(_, target) => std::os::unix::fs::symlink(target, path).ok(),
                    _ => fs::create_dir(path).ok(),
                }
            }
            Change::Link(from, to) => {
                let (node, to) = (regular(from)?, self.entry(to)?);
                request(&|it| it.set_attributes(&node));
                request(&|it| it.create(&to, OFlags::EXCL, false));
                fs::hard_link(node.path()?, to).ok()
            }
            Change::Remove(name) => {
                let path = self.entry(name)?;
                request(&|it| it.remove(&path));
                fs::remove_file(&path).or_else(|_| fs::remove_dir(&path)).ok()
            }
            Change::Rename(from, to) | Change::Exchange(from, to) => {
                let (from, to) = (self.entry(from)?, self.entry(to)?);
                let is_exchange = matches!(change, Change::Exchange(..));
                let flags = if is_exchange { RenameFlags::EXCHANGE } else { RenameFlags::empty() };
                request(&|it| it.rename(&from, &to, flags));
                rustix::fs::renameat_with(CWD, from, CWD, to, flags).ok()
            }
            Change::Append(name, text) | Change::Write(name, _, text) => {
                let (node, length) = (regular(name)?, text.len() as u64);
                let start = if let Change::Write(_, start, _) = change { *start } else { APPEND };
                if watch(&node).is_none_or(|it| start < it.2) {
                    request(&|it| it.write(&node, [start, start + length], false));
                }
                let start = if start == APPEND { node.metadata.len() } else { start };
                File::options()
                    .write(true)
                    .open(node.link())
                    .ok()?
                    .write_all_at(text.as_bytes(), start)
                    .ok()?;
                let (object, ..) = watch(&node).filter(|it| it.1.contains(WatchFlag::Track))?;
                tracker?.wrote(object, [start, start + length]).ok()
            }
            Change::Truncate(name, size) => {
                let node = regular(name)?;
                request(&|it| it.write(&node, [*size, u64::MAX], true));
                File::options().write(true).open(node.link()).ok()?.set_len(*size).ok()
            }
            Change::Chmod(name, mode) => {
                let node = existing(name)?;
                request(&|it| it.set_attributes(&node));
                fs::set_permissions(node.link(), fs::Permissions::from_mode(0o700 | mode)).ok()
            }
        }
    }

    /// Runs a job to its end.
    fn record(&self, changes: &[Change]) {
        let mut tracker = self.tracker();
        for change in changes {
            self.make(change, Some(&mut tracker));
        }
        seal(&mut tracker);
    }

    fn undo(&self) {
        let review = self.review();
        assert!(review.conflicts.is_empty(), "{:?}", review.conflicts);
        review.undo().unwrap();
        let again = self.review();
        assert!(again.conflicts.is_empty() && !again.has_work(), "{:?}", again.actions);
    }

    fn conflict(&self) -> String {
        match &self.review().conflicts[..] {
            [Conflict::Changed(text)] => text.clone(),
            others => panic!("{others:?}"),
        }
    }
}

fn change() -> impl Strategy<Value = Change> {
    let (name, text) = ("[abc](/[ab]){0,2}", "[x-z]{1,6}");
    prop_oneof![
        3 => name.prop_map(Change::Create),
        3 => name.prop_map(Change::Directory),
        1 => (name, "[abc]").prop_map(|(name, target)| Change::Symlink(name, target)),
        1 => (name, name).prop_map(|(from, to)| Change::Link(from, to)),
        2 => name.prop_map(Change::Remove),
        3 => (name, name).prop_map(|(from, to)| Change::Rename(from, to)),
        1 => (name, name).prop_map(|(from, to)| Change::Exchange(from, to)),
        3 => (name, text).prop_map(|(name, text)| Change::Append(name, text)),
        2 => (name, 0..8_u64, text).prop_map(|(name, start, text)| Change::Write(name, start, text)),
        1 => (name, 0..8_u64).prop_map(|(name, size)| Change::Truncate(name, size)),
        1 => (name, 0..0o100_u32).prop_map(|(name, mode)| Change::Chmod(name, mode)),
    ]
}

proptest! {
    #[test]
    fn any_changes_are_undone(
        before in prop::collection::vec(change(), 0..60),
        after in prop::collection::vec(change(), 0..60),
    ) {
        let place = Place::new();
        for change in &before {
            place.make(change, None);
        }
        let saved = place.tree();
        place.record(&after);
        place.undo();
        prop_assert_eq!(place.tree(), saved);
    }
}

fn append(name: &str, text: &str) -> Change {
    Change::Append(name.into(), text.into())
}

#[test]
fn large_files_are_preserved_in_part_or_linked() {
    let place = Place::new();
    for name in ["changed", "removed"] {
        let file = File::create(place.job.join(name)).unwrap();
        (0..20).for_each(|index| file.write_all_at(name.as_bytes(), index << 20).unwrap());
    }
    let saved = place.tree();
    place.record(&[
        Change::Write("changed".into(), 5 << 20, "new".into()),
        Change::Remove("removed".into()),
    ]);
    assert_eq!(place.directory.file(ID, "data").metadata().unwrap().len(), 1 << 20);
    place.undo();
    assert!(place.tree() == saved);
    assert_eq!(place.job.join("removed").metadata().unwrap().nlink(), 1);
}

#[test]
fn the_work_of_others_is_a_conflict() {
    let job = [
        Change::Truncate("old".into(), 1),
        Change::Create("new".into()),
        Change::Write("new".into(), 0, "x".into()),
    ];
    for name in ["old", "new"] {
        let place = Place::with(&[("old", "saved")]);
        place.record(&job);
        fs::write(place.job.join(name), "other").unwrap();
        assert!(place.conflict().ends_with(&format!("/job/{name}")));
    }
}

#[test]
fn a_file_that_another_program_has_put_in_place_is_a_conflict() {
    let place = Place::with(&[("other", "other")]);
    let mut tracker = place.tracker();
    place.make(&Change::Create("result".into()), Some(&mut tracker));
    place.make(&Change::Rename("other".into(), "result".into()), None);
    seal(&mut tracker);
    drop(tracker);
    assert!(place.conflict().ends_with("/job/result"));
}

#[test]
fn a_directory_with_a_file_of_another_program_is_a_conflict_and_stays() {
    let place = Place::new();
    place.record(&[Change::Directory("results".into()), Change::Create("results/own".into())]);
    fs::write(place.job.join("results/other"), "other").unwrap();
    assert!(place.conflict().ends_with("/job/results/other"));
    place.review().undo().unwrap();
    let left: Vec<_> = place.tree().into_keys().collect();
    assert_eq!(left, ["results", "results/other"].map(|it| place.job.join(it)));
}

#[test]
fn a_lock_that_another_program_has_taken_after_the_job_stays() {
    for is_after_seal in [false, true] {
        let (place, lock) = (Place::new(), Change::Directory("lock".into()));
        let mut tracker = place.tracker();
        place.make(&lock, Some(&mut tracker));
        place.make(&Change::Remove("lock".into()), Some(&mut tracker));
        if !is_after_seal {
            place.make(&lock, None);
        }
        seal(&mut tracker);
        drop(tracker);
        place.make(&lock, None);
        place.undo();
        assert!(place.job.join("lock").is_dir());
    }
}

#[test]
fn the_work_of_others_that_the_job_has_replaced_is_a_conflict() {
    let place = Place::with(&[("head", "saved"), ("other", "other")]);
    let replace = [
        Change::Create("new".into()),
        Change::Write("new".into(), 0, "job".into()),
        Change::Rename("new".into(), "head".into()),
    ];
    let mut tracker = place.tracker();
    for (change, is_job) in (replace.iter().map(|it| (it, true)))
        .chain([(&Change::Rename("other".into(), "head".into()), false)])
        .chain(replace.iter().map(|it| (it, true)))
    {
        place.make(change, is_job.then_some(&mut tracker));
    }
    seal(&mut tracker);
    drop(tracker);
    assert!(place.conflict().ends_with("/job/head"));
}

#[test]
fn a_shared_log_stays_and_its_lines_are_owed() {
    let place = Place::with(&[("log", "old\n")]);
    let mut tracker = place.tracker();
    place.make(&append("log", "one\n"), Some(&mut tracker));
    place.make(&append("log", "other\n"), None);
    tracker.note_foreign(1).unwrap();
    place.make(&append("log", "two\n"), Some(&mut tracker));
    place.make(&Change::Create("new".into()), Some(&mut tracker));
    seal(&mut tracker);
    drop(tracker);
    place.undo();
    assert_eq!(place.text("log"), "old\none\nother\ntwo\n");
    assert_eq!(place.review().owed(&place.job.join("log")).unwrap().ranges, [[4, 8], [14, 18]]);
}

#[test]
fn a_new_log_is_shared_only_if_the_job_would_have_appended_to_an_existing_one() {
    let (appending, remove) = (OFlags::CREATE | OFlags::APPEND, Change::Remove("log".into()));
    for (flags, is_cleared, name, is_shared) in [
        (appending, false, "log", true),
        (appending, true, "log", false),
        (appending, false, "part", false),
        (appending | OFlags::EXCL, false, "log", false),
        (OFlags::CREATE | OFlags::TRUNC, false, "log", false),
    ] {
        let place = Place::new();
        let mut tracker = place.tracker();
        is_cleared.then(|| place.make(&remove, Some(&mut tracker)));
        tracker.create(&place.job.join(name), flags, false).unwrap();
        place.make(&Change::Create(name.into()), None);
        place.make(&append(name, "own\n"), Some(&mut tracker));
        (name != "log")
            .then(|| place.make(&Change::Rename(name.into(), "log".into()), Some(&mut tracker)));
        place.make(&append("log", "other\n"), None);
        tracker.note_foreign(1).unwrap();
        seal(&mut tracker);
        drop(tracker);
        let review = place.review();
        assert_eq!(
            (review.shared.len(), review.conflicts.is_empty()),
            (is_shared.into(), is_shared)
        );
    }
}

#[test]
fn a_log_or_a_link_that_another_program_has_replaced_is_a_conflict() {
    for (own, other) in [
        (append("old", "own"), Change::Link("copy".into(), "other".into())),
        (Change::Symlink("new".into(), "a".into()), Change::Symlink("other".into(), "b".into())),
    ] {
        let place = Place::with(&[("old", "saved"), ("copy", "edited")]);
        let name = if matches!(own, Change::Append(..)) { "old" } else { "new" };
        let mut tracker = place.tracker();
        place.make(&own, Some(&mut tracker));
        tracker.inspect_created();
        assert!(!tracker.is_outdated());
        place.make(&other, None);
        place.make(&Change::Rename("other".into(), name.into()), None);
        assert!(tracker.is_outdated());
        seal(&mut tracker);
        drop(tracker);
        assert!(place.conflict().ends_with(name));
    }
}

#[test]
fn a_renamed_directory_and_its_socket_keep_their_inodes() {
    let place = Place::new();
    let [directory, socket] = ["old", "old/socket"].map(|it| place.job.join(it));
    fs::create_dir(&directory).unwrap();
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let inode = directory.metadata().unwrap().ino();
    place.record(&[Change::Rename("old".into(), "new".into())]);
    place.undo();
    assert_eq!((directory.metadata().unwrap().ino(), place.tree().len()), (inode, 2));
    std::os::unix::net::UnixStream::connect(socket).unwrap();
}

#[test]
fn each_owed_line_is_skipped_once_in_any_order() {
    let mut log = tempfile::tempfile().unwrap();
    log.write_all(b"a\nb\nother\na\n").unwrap();
    let mut replay = Replay::read(&log, &[[0, 4], [10, 12]]).unwrap();
    let taken =
        ["b\n", "other\n", "a\n", "\n", "a\n"].map(|it| replay.take(it.as_bytes(), it.len()));
    assert_eq!(taken, [Some([2, 4]), None, Some([0, 2]), None, Some([10, 12])]);
    assert!(replay.is_over());
}

#[test]
fn an_unsealed_or_damaged_record_is_a_conflict() {
    let place = Place::with(&[("old", "saved")]);
    place.make(&Change::Remove("old".into()), Some(&mut place.tracker()));
    assert!(place.conflict().contains("the recorder was killed"));

    let place = Place::with(&[("old", "saved")]);
    place.record(&[Change::Truncate("old".into(), 0)]);
    fs::write(place.directory.file(ID, "data"), "SAVED").unwrap();
    assert!(place.conflict().contains("is gone"));
}

fn undo_sample(place: &Place, files: &[(&str, &str)]) {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/samples");
    fs::create_dir(place.directory.path()).unwrap();
    for (sample, suffix) in files {
        fs::copy(samples.join(sample), place.directory.file(ID, suffix)).unwrap();
    }
    let relocations = Relocations(vec![(Name::Text("/job".into()), place.job.clone().into())]);
    let saved = (&place.manifest, place.checkpoint.as_path());
    let review =
        Review::new(&place.directory, saved, |it| relocations.place(it), |_| None).unwrap();
    assert!(review.conflicts.is_empty(), "{:?}", review.conflicts);
    review.undo().unwrap();
}

#[test]
fn the_sample_of_format_1_is_undone() {
    let place = Place::with(&[("moved", "first\n"), ("new", "third\n")]);
    undo_sample(&place, &[("changes-1.log", "log"), ("changes-1.data.bin", "data")]);
    assert_eq!(place.tree().len(), 2);
    assert_eq!([place.text("kept"), place.text("removed")], ["first\n", "second\n"]);
}

#[test]
fn the_sample_with_a_fifo_is_undone() {
    let place = Place::with(&[]);
    undo_sample(&place, &[("changes-1-fifo.log", "log")]);
    let fifo = place.job.join("fifo").metadata().unwrap();
    assert_eq!((fifo.mode(), fifo.mtime()), (libc::S_IFIFO | 0o640, 7));
}

#[test]
fn attributes_that_another_program_has_set_stay() {
    let place = Place::with(&[("log", "saved")]);
    place.record(&[append("log", "more")]);
    place.make(&Change::Chmod("log".into(), 0), None);
    place.undo();
    assert_eq!(place.text("log"), "saved");
    assert_eq!(place.job.join("log").metadata().unwrap().mode() & 0o777, 0o700);
}

#[test]
fn a_write_after_the_removal_of_one_name_is_undone() {
    let place = Place::with(&[("one", "saved")]);
    place.make(&Change::Link("one".into(), "two".into()), None);
    let (saved, mut tracker) = (place.tree(), place.tracker());
    let node = Node::behind(&place.job.join("one")).unwrap();
    place.make(&Change::Remove("one".into()), Some(&mut tracker));
    tracker.write(&node, [0, u64::MAX], true).unwrap();
    fs::write(node.link(), "new").unwrap();
    seal(&mut tracker);
    drop(tracker);
    place.undo();
    assert_eq!(place.tree(), saved);
}

#[test]
fn a_foreign_write_after_a_failed_removal_is_a_conflict() {
    let place = Place::with(&[("data", "saved")]);
    let mut tracker = place.tracker();
    place.make(&Change::Truncate("data".into(), 1), Some(&mut tracker));
    tracker.remove(&place.job.join("data")).unwrap();
    place.make(&append("data", "other"), None);
    seal(&mut tracker);
    drop(tracker);
    assert!(place.conflict().ends_with("/job/data"));
}

/// Both requests precede both changes, in either order.
#[test]
fn a_change_that_another_task_makes_possible_is_undone() {
    let running = rustix::thread::gettid().as_raw_pid() as u32;
    let rename = |from: &str, to: &str| Change::Rename(from.into(), to.into());
    let lock = Change::Directory("lock".into());
    let pairs =
        [[rename("a", "b"), rename("b", "c")], [Change::Remove("lock".into()), lock.clone()]];
    for (changes, order) in pairs.iter().flat_map(|it| [(it, [0, 1]), (it, [1, 0])]) {
        let place = Place::with(&[("a", "first"), ("c", "second")]);
        let (saved, mut tracker) = (place.tree(), place.tracker());
        let path = |name: &str| place.job.join(name);
        place.make(&lock, Some(&mut tracker));
        for index in order {
            tracker.settle(Some([1, running][index])).unwrap();
            match &changes[index] {
                Change::Rename(from, to) => {
                    tracker.rename(&path(from), &path(to), RenameFlags::empty())
                }
                Change::Remove(name) => tracker.remove(&path(name)),
                _ => tracker.create(&path("lock"), OFlags::EXCL, false),
            }
            .unwrap();
        }
        changes.iter().for_each(|it| place.make(it, None).unwrap());
        seal(&mut tracker);
        drop(tracker);
        place.undo();
        assert_eq!(place.tree(), saved, "{changes:?} {order:?}");
    }
}
