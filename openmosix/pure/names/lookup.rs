// SPDX-License-Identifier: GPL-2.0-only

//! The system calls whose answers may be cached: those that look at a path and change nothing.

use super::walk::WalkEnd;
use crate::{
    syscall::{
        self,
        request::{
            COUNT_LEN,
            LEN_LEN, //
        },
        CallOp,
        PathCall,
        PathQuery,
        Request, //
    },
    wire::call::LookupScope, //
};

const AT_FDCWD: u32 = -100_i32 as u32;
const AT_SYMLINK_NOFOLLOW: u32 = 0x100;
const O_CREAT: u32 = 0o100;
const O_NOFOLLOW: u32 = 0o400_000;
const O_TMPFILE: u32 = 0o20_000_000;
const W_OK: u32 = 2;

/// The flags that a cached `open()` may have: `O_NOCTTY`, `O_NONBLOCK`, `O_LARGEFILE`,
/// `O_DIRECTORY`, `O_NOFOLLOW` and `O_CLOEXEC`.
pub const READ_FLAGS: u32 = 0o400 | 0o4000 | 0o100_000 | 0o200_000 | O_NOFOLLOW | 0o2_000_000;

pub(super) const ENOENT: i64 = -2;
const EACCES: i64 = -13;
const ENOTDIR: i64 = -20;
pub(super) const EINVAL: i64 = -22;

/// The size of the longest reply data that is cached: that of `statx()`.
pub const MAX_ANSWER: usize = COUNT_LEN + LEN_LEN + 256;

/// The question that a call asks about the file at the end of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupKind {
    /// The attributes, of which the count of blocks is at the given offset.
    Attributes(usize),
    /// Whether the caller may read or execute the file.
    Access,
    /// The target of a symbolic link.
    Target,
    /// An `open()` for reading, whose answer is a [cached descriptor](crate::local::cached).
    OpenRead,
    /// Any other `open()`, which is cached only if the file does not exist.
    Open,
    /// The path of the working directory.
    WorkingDirectory,
}

impl LookupKind {
    /// The attributes as a `struct stat`.
    pub const STAT: Self = Self::Attributes(64);

    /// Returns whether the answer depends on more of the file than its type and link target.
    pub fn reads_inode(self) -> bool {
        matches!(self, Self::Attributes(_) | Self::Access | Self::OpenRead)
    }

    /// Returns whether the call needs a free descriptor.
    pub fn opens(self) -> bool {
        matches!(self, Self::OpenRead | Self::Open)
    }

    /// Returns whether a walk that ended in `end` explains the native `result`. Any other result
    /// has a cause that no lease covers, such as a lack of memory.
    pub fn is_explained(self, end: WalkEnd, result: i64) -> bool {
        match (end, self) {
            (WalkEnd::Missing, _) => result == ENOENT,
            (WalkEnd::NotDirectory, _) => result == ENOTDIR,
            (_, Self::Attributes(_)) => result == 0,
            (_, Self::Access) => result == 0 || result == EACCES,
            (WalkEnd::Link, Self::Target) => result > 0,
            (WalkEnd::File, Self::Target) => result == EINVAL,
            (WalkEnd::File, Self::OpenRead | Self::WorkingDirectory) => result >= 0,
            (_, Self::OpenRead | Self::WorkingDirectory | Self::Open) => false,
        }
    }

    /// Compares the reply data of two calls. The counts of blocks may differ, because a file system
    /// changes them on its own during writeback.
    pub fn is_same_data(self, one: &[u8], other: &[u8]) -> bool {
        let (head, other_head) = (
            one.get(..COUNT_LEN + LEN_LEN),
            other.get(..COUNT_LEN + LEN_LEN),
        );
        let skipped = head.map_or(0, <[u8]>::len);
        let rest = one.get(skipped..).zip(other.get(skipped..));
        head == other_head && rest.is_some_and(|(one, other)| self.is_same_output(one, other))
    }

    /// Like [`Self::is_same_data`], for the content of the output buffer.
    pub fn is_same_output(self, one: &[u8], other: &[u8]) -> bool {
        let blocks = match self {
            Self::Attributes(at) => at..at + 8,
            _ => 0..0,
        };
        let mut pairs = one.iter().zip(other).enumerate();
        one.len() == other.len() && pairs.all(|(at, (a, b))| a == b || blocks.contains(&at))
    }
}

/// A call whose answer may be cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathLookup<'a> {
    /// Not empty, and without a NUL. Absolute, or relative to the working directory.
    pub path: &'a [u8],
    pub kind: LookupKind,
    /// A symbolic link at the end of the path is followed.
    pub follows: bool,
    /// The number of the call, and the other arguments that affect its answer.
    pub variant: [u32; 3],
}

impl<'a> PathLookup<'a> {
    /// Recognises a lookup.
    pub fn parse(request: &Request<'a>) -> Option<Self> {
        let nr = u32::try_from(request.nr()).ok()?;
        let [first, second, third, fourth, fifth, _] = *request.args();
        let CallOp::Lookup(PathCall { has_dir, query }) = syscall::operation(nr) else {
            return None;
        };
        if query == PathQuery::WorkingDirectory {
            let size = u32::try_from(second).ok().filter(|_| first != 0)?;
            return Some(Self {
                path: b".",
                kind: LookupKind::WorkingDirectory,
                follows: true,
                variant: [nr, 0, size],
            });
        }
        // The arguments after the path. All that are not pointers have 32 bits.
        let (dir, path_arg, rest) = match has_dir {
            true => (first as u32, 1, [third, fourth, fifth]),
            false => (AT_FDCWD, 0, [second, third, 0]),
        };
        let [a, b, _] = rest.map(|arg| arg as u32);
        let (kind, output, flags, extra) = match query {
            PathQuery::Open if a & !READ_FLAGS == 0 => (LookupKind::OpenRead, None, a, 0),
            PathQuery::Open if a & (O_CREAT | O_TMPFILE) == 0 => (LookupKind::Open, None, a, 0),
            PathQuery::Stat => (LookupKind::STAT, rest.first(), 0, 0),
            PathQuery::StatLink => (LookupKind::STAT, rest.first(), AT_SYMLINK_NOFOLLOW, 0),
            PathQuery::StatWithFlags => (LookupKind::STAT, rest.first(), b, 0),
            PathQuery::Statx => (LookupKind::Attributes(48), rest.last(), a, b),
            // Write access also depends on whether the file system has become read-only.
            PathQuery::Access if a & W_OK == 0 => (LookupKind::Access, None, 0, a),
            PathQuery::AccessWithFlags if a & W_OK == 0 => (LookupKind::Access, None, b, a),
            PathQuery::Target if b as i32 > 0 => {
                (LookupKind::Target, rest.first(), AT_SYMLINK_NOFOLLOW, b)
            }
            _ => return None,
        };
        let no_follow = if kind.opens() {
            O_NOFOLLOW
        } else {
            AT_SYMLINK_NOFOLLOW
        };
        let path = request.string(path_arg)?;
        let has_known_start = *path.first()? == b'/' || dir == AT_FDCWD;
        // A null pointer has no segment in the request, so its reply has another layout.
        (has_known_start && output != Some(&0)).then_some(Self {
            path,
            kind,
            follows: flags & no_follow == 0,
            variant: [nr, flags, extra],
        })
    }

    /// Returns whether the path starts at the root.
    pub fn is_absolute(&self) -> bool {
        self.path.starts_with(b"/")
    }

    /// Returns the number that stands for the caller's view and the first directory of the path.
    pub fn start(&self, scope: &LookupScope) -> u64 {
        if self.is_absolute() {
            scope.view
        } else {
            scope.cwd
        }
    }
}
