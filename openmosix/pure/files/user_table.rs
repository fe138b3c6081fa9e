// SPDX-License-Identifier: GPL-2.0-only

//! Tables of user names, and their comparison. Pure.
//!
//! A table has one line `UID NAME` for each user, in ascending order of UIDs. A name consists of
//! printable ASCII characters. Empty lines are ignored.

use core::cmp::Ordering;

/// The maximum size of a table in bytes.
pub const MAX_USER_TABLE: usize = 64 << 10;

/// A validated table.
#[derive(Clone, Copy, Debug)]
pub struct UserTable<'a>(&'a str);

/// A UID that has different names in two tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserConflict<'a> {
    pub uid: u32,
    pub own: &'a str,
    pub other: &'a str,
}

fn parse_line(line: &str) -> Option<(u32, &str)> {
    let (uid, name) = line.split_once(' ')?;
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
    Some((uid.parse().ok()?, is_name.then_some(name)?))
}

impl<'a> UserTable<'a> {
    /// Validates a table.
    pub fn new(text: &'a [u8]) -> Option<Self> {
        if text.len() > MAX_USER_TABLE {
            return None;
        }
        let table = Self(core::str::from_utf8(text).ok()?);
        let mut previous = None;
        for line in table.lines() {
            let uid = Some(parse_line(line)?.0);
            if uid <= previous {
                return None;
            }
            previous = uid;
        }
        Some(table)
    }

    /// Returns the text of the table.
    pub fn text(self) -> &'a str {
        self.0
    }

    fn lines(self) -> impl Iterator<Item = &'a str> {
        self.0.split('\n').filter(|line| !line.is_empty())
    }

    /// Returns the lowest UID that has another name in `other`.
    pub fn conflict(self, other: Self) -> Option<UserConflict<'a>> {
        let [mut ours, mut theirs] = [self, other].map(|it| it.lines().filter_map(parse_line));
        let (mut own, mut other) = (ours.next()?, theirs.next()?);
        loop {
            match own.0.cmp(&other.0) {
                Ordering::Equal if own.1 != other.1 => {
                    return Some(UserConflict {
                        uid: own.0,
                        own: own.1,
                        other: other.1,
                    })
                }
                Ordering::Greater => other = theirs.next()?,
                _ => own = ours.next()?,
            }
        }
    }
}
