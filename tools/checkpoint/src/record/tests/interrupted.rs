// SPDX-License-Identifier: GPL-2.0-only
//! Completes an undoing that has failed halfway, as `--discard-changes` does.

use std::collections::BTreeSet;

use super::super::entry::Entry;
use super::*;

/// Returns the inodes of the job and of the record.
fn inodes(place: &Place) -> BTreeSet<u64> {
    let mut tree = place.tree();
    snapshot(&place.directory.path(), &mut tree);
    tree.into_keys().map(|it| it.symlink_metadata().unwrap().ino()).collect()
}

/// Makes the numbers of the inodes that are gone those of the new ones, as on ext4.
fn reuse_inodes(place: &Place, before: &BTreeSet<u64>, rotation: usize) {
    let mut new: Vec<u64> = inodes(place).difference(before).copied().collect();
    let rotation = rotation % new.len().max(1);
    new.rotate_left(rotation);
    let (path, mut lines) = (place.directory.file(ID, "log"), String::new());
    let alive = inodes(place);
    for line in fs::read_to_string(&path).unwrap().lines() {
        let mut entry: Entry = serde_json::from_str(line).unwrap();
        match &mut entry {
            Entry::Object { inode, .. } if !alive.contains(inode) => {
                *inode = new.pop().unwrap_or(*inode)
            }
            _ => {}
        }
        lines += &(serde_json::to_string(&entry).unwrap() + "\n");
    }
    fs::write(path, lines).unwrap();
}

/// Lets the undoing fail at the first preserved piece beyond a part of the data, and repeats it.
fn undo_twice(place: &Place, percent: usize, rotation: usize) {
    let (path, review) = (place.directory.file(ID, "data"), place.review());
    let Ok(data) = fs::read(&path) else { return place.undo() };
    fs::write(&path, &data[..data.len() * percent / 100]).unwrap();
    let before = inodes(place);
    if review.undo().is_err() {
        fs::write(&path, data).unwrap();
        reuse_inodes(place, &before, rotation);
        place.review().undo().unwrap();
    }
}

proptest! {
    #[test]
    fn any_interrupted_undoing_is_completed(
        before in prop::collection::vec(change(), 0..60),
        after in prop::collection::vec(change(), 0..60),
        are_copied: bool,
        percent in 0..100_usize,
        rotation in 0..4_usize,
    ) {
        let place = Place::new();
        for change in &before {
            place.make(change, None);
        }
        let saved = place.tree();
        place.table.1.set(are_copied);
        place.record(&after);
        undo_twice(&place, percent, rotation);
        prop_assert_eq!(place.tree(), saved);
    }
}

#[test]
fn a_copy_does_not_pass_for_the_file_whose_number_it_has() {
    let place = Place::with(&[("a", "first"), ("b", "other")]);
    for name in ["a", "b"] {
        super::super::set_modified(&place.job.join(name), 0);
    }
    let saved = place.tree();
    place.table.1.set(true);
    place.record(&[Change::Remove("a".into()), Change::Remove("b".into())]);
    let (review, data) = (place.review(), place.directory.file(ID, "data"));
    fs::write(&data, "first").unwrap();
    review.undo().unwrap_err();
    fs::write(&data, "firstother").unwrap();
    let (path, copy) = (place.directory.file(ID, "log"), place.job.join("a").metadata().unwrap());
    let number = |it: u64| format!("\"inode\":{it},");
    let log = fs::read_to_string(&path).unwrap();
    fs::write(path, log.replace(&number(review.record.object(2).inode), &number(copy.ino())))
        .unwrap();
    place.review().undo().unwrap();
    assert_eq!(place.tree(), saved);
}
