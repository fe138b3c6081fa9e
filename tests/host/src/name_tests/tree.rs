// SPDX-License-Identifier: GPL-2.0-only

//! A small VFS. Its path resolution follows `fs/namei.c` and shares no code with the walk.

use crate::names::walk::FileType;

/// The names that a directory can contain.
pub(super) const NAMES: &[u8; 3] = b"abc";

pub(super) const ENOENT: i64 = -2;
const EACCES: i64 = -13;
const ENOTDIR: i64 = -20;
pub(super) const EINVAL: i64 = -22;
const ELOOP: i64 = -40;
const MAXSYMLINKS: u32 = 40;

/// The size of [`Tree::attributes`].
pub(super) const ATTRIBUTES_LEN: usize = 12;

/// The result of a call and its reply data.
pub(super) type Answer = (i64, Vec<u8>);

/// A file. Its index in the tree is never reused.
#[derive(Clone, Copy)]
pub(super) struct File {
    pub(super) kind: FileType,
    /// The users with search or read permission, one bit each.
    pub(super) users: u8,
    pub(super) ctime: u32,
    pub(super) entries: [Option<usize>; NAMES.len()],
    /// The parent of a directory. The root of a file system is its own parent.
    pub(super) parent: usize,
    pub(super) target: &'static str,
    pub(super) is_removed: bool,
}

impl File {
    pub(super) fn new(kind: FileType, parent: usize, target: &'static str) -> Self {
        Self {
            kind,
            users: 3,
            ctime: 0,
            entries: [None; NAMES.len()],
            parent,
            target,
            is_removed: false,
        }
    }

    pub(super) fn is_dir(&self) -> bool {
        self.kind == FileType::Directory
    }

    pub(super) fn allows(&self, user: u8) -> bool {
        self.users >> user & 1 != 0
    }

    pub(super) fn entry(&self, name: &[u8]) -> Option<usize> {
        self.entries[NAMES.iter().position(|known| name == [*known])?]
    }
}

/// A `struct path`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) mount: usize,
    pub(super) file: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Mount {
    pub(super) root: usize,
    /// The mount point; `None` for the first mount and after an unmount.
    pub(super) at: Option<Place>,
}

/// The state of a task on which its lookups depend.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Caller {
    pub(super) user: u8,
    pub(super) root: Place,
    pub(super) cwd: Place,
}

/// The system calls that the simulation makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Question {
    Open = 2,
    Stat = 4,
    Lstat = 6,
    Access = 21,
    Getcwd = 79,
    Readlink = 89,
}

#[derive(Clone)]
pub(super) struct Tree {
    pub(super) files: Vec<File>,
    pub(super) mounts: Vec<Mount>,
}

impl Tree {
    /// Returns whether `file` is `top` or lies below it.
    pub(super) fn is_below(&self, file: usize, top: usize) -> bool {
        let parent = self.files[file].parent;
        file == top || parent != file && self.is_below(parent, top)
    }

    /// Returns the root of the topmost mount on `place`.
    pub(super) fn topmost(&self, place: Place) -> Place {
        match self.mounts.iter().position(|it| it.at == Some(place)) {
            Some(mount) => self.topmost(Place {
                mount,
                file: self.mounts[mount].root,
            }),
            None => place,
        }
    }

    /// Implements `follow_dotdot()` and `choose_mountpoint()`.
    fn dotdot(&self, from: Place, root: Place) -> Result<Place, i64> {
        let mut place = from;
        while place != root && place.file == self.mounts[place.mount].root {
            match self.mounts[place.mount].at {
                Some(below) => place = below,
                None => return Ok(from),
            }
        }
        if place == root {
            return Ok(from);
        }
        place.file = self.files[place.file].parent;
        let is_connected = self.is_below(place.file, self.mounts[place.mount].root);
        is_connected.then_some(place).ok_or(ENOENT)
    }

    fn resolve(
        &self,
        caller: &Caller,
        from: Place,
        path: &str,
        follows: bool,
        links: &mut u32,
    ) -> Result<Place, i64> {
        let mut here = if path.starts_with('/') {
            caller.root
        } else {
            from
        };
        let mut names = path.split('/').filter(|name| !name.is_empty()).peekable();
        while let Some(name) = names.next() {
            let dir = &self.files[here.file];
            if !dir.allows(caller.user) {
                return Err(EACCES);
            }
            let mut next = match name {
                "." => here,
                ".." => self.topmost(self.dotdot(here, caller.root)?),
                _ => self.topmost(Place {
                    file: dir.entry(name.as_bytes()).ok_or(ENOENT)?,
                    ..here
                }),
            };
            let needs_dir = names.peek().is_some() || path.ends_with('/');
            let file = &self.files[next.file];
            if file.kind == FileType::Link && (needs_dir || follows) {
                *links += 1;
                if *links > MAXSYMLINKS {
                    return Err(ELOOP);
                }
                next = self.resolve(caller, here, file.target, true, links)?;
            }
            if needs_dir && !self.files[next.file].is_dir() {
                return Err(ENOTDIR);
            }
            here = next;
        }
        Ok(here)
    }

    pub(super) fn find(&self, caller: &Caller, path: &str, follows: bool) -> Result<Place, i64> {
        self.resolve(caller, caller.cwd, path, follows, &mut 0)
    }

    /// Implements `getcwd()` and `prepend_path()`.
    fn working_directory(&self, caller: &Caller) -> Answer {
        if self.files[caller.cwd.file].is_removed {
            return (ENOENT, vec![]);
        }
        let (mut place, mut path) = (caller.cwd, vec![]);
        while place != caller.root {
            let (mount, parent) = (self.mounts[place.mount], self.files[place.file].parent);
            match mount.at {
                Some(at) if place.file == mount.root => place = at,
                _ if place.file == mount.root || place.file == parent => {
                    path.splice(..0, *b"(unreachable)");
                    break;
                }
                _ => {
                    let mut entries = self.files[parent].entries.iter();
                    let name = entries.position(|it| *it == Some(place.file));
                    path.splice(..0, [b'/', name.map_or(b'?', |name| NAMES[name])]);
                    place.file = parent;
                }
            }
        }
        (path.len() as i64 + 1, path)
    }

    /// Returns the part of a `struct stat` that the simulation has.
    pub(super) fn attributes(&self, place: Place) -> Vec<u8> {
        let ctime = self.files[place.file].ctime;
        let words = [place.mount as u32, place.file as u32, ctime];
        words.map(u32::to_le_bytes).concat()
    }

    /// Makes the native call. The data of a successful `open()` is that of a following `fstat()`.
    pub(super) fn answer(&self, caller: &Caller, question: Question, path: &str) -> Answer {
        if question == Question::Getcwd {
            return self.working_directory(caller);
        }
        let follows = !matches!(question, Question::Lstat | Question::Readlink);
        let place = match self.find(caller, path, follows) {
            Ok(place) => place,
            Err(error) => return (error, vec![]),
        };
        let file = &self.files[place.file];
        match question {
            Question::Stat | Question::Lstat => (0, self.attributes(place)),
            Question::Readlink if file.kind == FileType::Link => {
                (file.target.len() as i64, file.target.into())
            }
            Question::Readlink => (EINVAL, vec![]),
            _ if !file.allows(caller.user) => (EACCES, vec![]),
            Question::Open => (3, self.attributes(place)),
            _ => (0, vec![]),
        }
    }
}
