// SPDX-License-Identifier: GPL-2.0-only

//! A home node: changes of the tree with the leases that they break, and the service of calls.

use super::{
    node::{Asked, Outgoing},
    tree::{ATTRIBUTES_LEN, Caller, File, Mount, NAMES, Place, Question, Tree},
};
use crate::{
    lease::{LeaseId, nonblocking::NonBlockingLeases},
    lease_tests::map::BTrees,
    names::{
        KeyedHash,
        filter::NameFilter,
        walk::{FileIdentity, FileType, Namespace, PathWalk, WalkEnd},
    },
    wire::{
        call::{DirectoryFilter, Handover, HandoverFlag, LookupScope, ReplyFlag, STAT_LEN},
        codec::Field,
    },
    wire_tests::every::Grow,
};
use std::cell::RefCell;

const HASH: KeyedHash = KeyedHash(1, 2);

/// A directory, and the index of a name.
pub(super) type Entry = (usize, usize);

pub(super) struct Home {
    pub(super) tree: Tree,
    /// One single-threaded process each.
    pub(super) callers: Vec<Caller>,
    pub(super) leases: NonBlockingLeases<BTrees>,
    last_lease: LeaseId,
    /// The file whose inode is at each address. A new inode takes the lowest free address.
    inodes: Vec<Option<usize>>,
    /// The files to which the current walk may have a reference.
    held: Vec<usize>,
}

impl Home {
    /// Creates two empty file systems, with the roots 0 and 1, and mounts the first.
    pub(super) fn new(callers: usize) -> Self {
        let files = [0, 1]
            .map(|root| File::new(FileType::Directory, root, ""))
            .into();
        let mut home = Self {
            tree: Tree {
                files,
                mounts: vec![Mount { root: 0, at: None }],
            },
            callers: vec![Caller::default(); callers],
            leases: NonBlockingLeases::default(),
            last_lease: 0,
            inodes: vec![],
            held: vec![],
        };
        home.boot(1 << 40);
        home
    }

    /// Forgets all leases and inodes.
    pub(super) fn boot(&mut self, origin: u64) {
        self.leases = NonBlockingLeases::default();
        self.leases.start_at(origin);
        self.last_lease = origin;
        self.inodes.clear();
    }

    fn loaded(&self, file: usize) -> Option<usize> {
        self.inodes.iter().position(|it| *it == Some(file))
    }

    /// Returns the address of a file's inode, which it loads if necessary.
    pub(super) fn address(&mut self, file: usize) -> u64 {
        let at = self.loaded(file).unwrap_or_else(|| {
            let at = self.inodes.iter().take_while(|it| it.is_some()).count();
            self.inodes.resize(self.inodes.len().max(at + 1), None);
            self.inodes[at] = Some(file);
            at
        });
        at as u64 + 1
    }

    fn break_lease(&mut self, file: usize) {
        if let Some(at) = self.loaded(file) {
            self.leases.break_lease(at as u64 + 1);
        }
    }

    /// Destroys a file's inode, unless a reference to the file or to a descendant exists.
    pub(super) fn evict(&mut self, file: usize) {
        let Some(at) = self.loaded(file) else {
            return;
        };
        let tasks = self
            .callers
            .iter()
            .flat_map(|it| [it.root.file, it.cwd.file]);
        let mounts = self
            .tree
            .mounts
            .iter()
            .filter_map(|it| Some([it.root, it.at?.file]));
        let mut used = tasks
            .chain(mounts.flatten())
            .chain(self.held.iter().copied());
        if !used.any(|it| self.tree.is_below(it, file)) {
            self.break_lease(file);
            self.inodes[at] = None;
        }
    }

    /// Changes a file's inode.
    pub(super) fn touch(&mut self, file: usize) {
        self.break_lease(file);
        self.tree.files[file].ctime += 1;
    }

    pub(super) fn chmod(&mut self, file: usize, users: u8) {
        self.touch(file);
        self.tree.files[file].users = users;
    }

    fn get(&self, (dir, name): Entry) -> Option<usize> {
        self.tree.files[dir].entries[name]
    }

    fn set(&mut self, (dir, name): Entry, file: Option<usize>) {
        self.touch(dir);
        self.tree.files[dir].entries[name] = file;
    }

    fn is_free(&self, entry: Entry) -> bool {
        self.get(entry).is_none() && !self.tree.files[entry.0].is_removed
    }

    fn is_mount_point(&self, file: usize) -> bool {
        self.tree
            .mounts
            .iter()
            .any(|it| it.at.is_some_and(|at| at.file == file))
    }

    fn is_same_fs(&self, one: usize, other: usize) -> bool {
        self.tree.is_below(one, 0) == self.tree.is_below(other, 0)
    }

    pub(super) fn create(
        &mut self,
        entry: Entry,
        kind: FileType,
        target: &'static str,
    ) -> Option<usize> {
        let file = self.is_free(entry).then_some(self.tree.files.len())?;
        self.tree.files.push(File::new(kind, entry.0, target));
        self.set(entry, Some(file));
        Some(file)
    }

    pub(super) fn link(&mut self, from: Entry, to: Entry) -> Option<()> {
        let file = self.get(from).filter(|it| !self.tree.files[*it].is_dir())?;
        (self.is_free(to) && self.is_same_fs(from.0, to.0)).then(|| {
            self.touch(file);
            self.set(to, Some(file));
        })
    }

    /// Implements `unlink()` and `rmdir()`.
    pub(super) fn remove(&mut self, entry: Entry) -> Option<()> {
        let file = self.get(entry).filter(|it| !self.is_mount_point(*it))?;
        let victim = self.tree.files[file];
        victim.entries.iter().all(Option::is_none).then(|| {
            self.touch(file);
            self.tree.files[file].is_removed = victim.is_dir();
            self.set(entry, None);
            self.evict(file);
        })
    }

    pub(super) fn rename(&mut self, from: Entry, to: Entry) -> Option<()> {
        let file = self.get(from).filter(|it| !self.is_mount_point(*it))?;
        let is_dir = self.tree.files[file].is_dir();
        if !self.is_same_fs(from.0, to.0) || self.tree.is_below(to.0, file) {
            return None;
        }
        match self.get(to) {
            Some(old) if old != file && self.tree.files[old].is_dir() == is_dir => {
                self.remove(to)?
            }
            _ => self.is_free(to).then_some(())?,
        }
        // `vfs_rename()` breaks no lease on a directory that it moves.
        if !is_dir {
            self.break_lease(file);
        }
        self.tree.files[file].ctime += 1;
        self.tree.files[file].parent = to.0;
        self.set(from, None);
        self.set(to, Some(file));
        Some(())
    }

    pub(super) fn mount(&mut self, root: usize, at: Place) {
        let at = Some(self.tree.topmost(at));
        self.tree.mounts.push(Mount { root, at });
        self.leases.invalidate_all();
    }

    /// Detaches a mount, unless it is busy.
    pub(super) fn unmount(&mut self, mount: usize) {
        let tasks = self.callers.iter().flat_map(|it| [it.root, it.cwd]);
        let mut used = tasks.chain(self.tree.mounts.iter().filter_map(|it| it.at));
        if !used.any(|it| it.mount == mount) {
            self.tree.mounts[mount].at = None;
            self.leases.invalidate_all();
        }
    }

    /// Implements `openmosix_get_scope()`.
    fn scope(&mut self, caller: &Caller) -> LookupScope {
        let mut hash = |seed, place: Place| {
            HASH.of(&[seed, place.mount as u64, self.address(place.file)], &[])
        };
        let view = hash(caller.user.into(), caller.root);
        LookupScope {
            view,
            cwd: hash(view, caller.cwd),
            fs_version: 0,
        }
    }

    fn grant(&mut self, file: usize) -> Option<LeaseId> {
        let key = self.address(file);
        self.leases.find(key).or_else(|| {
            self.last_lease += 1;
            self.leases.grant(key, self.last_lease).ok()?;
            Some(self.last_lease)
        })
    }

    /// Serves a lookup or, without `asked`, another call, and returns the encoded reply.
    /// `meanwhile` runs wherever another task could run.
    pub(super) fn serve(
        &mut self,
        thread: usize,
        asked: Option<&Asked>,
        notices_seen: u64,
        meanwhile: &mut dyn FnMut(&mut Home),
    ) -> Vec<u8> {
        let caller = self.callers[thread];
        let mut reply = Outgoing::new(self.scope(&caller));
        if let Some(asked) = asked {
            let (lookup, mut steps) = (asked.lookup(), Grow(vec![]));
            let walker = Walker {
                caller,
                shared: RefCell::new((&mut *self, &mut *meanwhile)),
            };
            let lease = |place: &Place| walker.with(|home| home.grant(place.file));
            let mut walk = PathWalk::new(
                &walker,
                &lease,
                HASH,
                lookup.start(&reply.scope),
                &mut steps,
            );
            let end = walk.run(&lookup, &mut [0; 128]);
            let (filter, siblings) = match walk.last_dir.take() {
                Some(last) if end == Some(WalkEnd::Missing) => {
                    let (prefix_len, bits) = (last.prefix_len as u16, walker.filter(last.dir).0);
                    (Some(DirectoryFilter { prefix_len, bits }), vec![])
                }
                last => (None, last.map_or(vec![], |it| walker.regular_files(it.dir))),
            };
            self.held.clear();
            meanwhile(self);
            reply.answer = self.tree.answer(&caller, asked.question, &asked.path);
            if end.is_some_and(|end| lookup.kind.is_explained(end, reply.answer.0)) {
                (reply.steps, reply.siblings) = (steps.0, siblings);
                if let Some(filter) = filter {
                    filter.put(&mut reply.filter).unwrap();
                }
            }
            if asked.question == Question::Open && reply.answer.0 >= 0 {
                let place = self.tree.find(&caller, &asked.path, true).unwrap();
                self.held.push(place.file);
                let walker = Walker {
                    caller,
                    shared: RefCell::new((&mut *self, &mut *meanwhile)),
                };
                reply.answer.1.clear();
                reply.file = walker.hand_over(place, !reply.steps.is_empty());
                self.held.clear();
            }
        }
        meanwhile(self);
        reply.latest_notice = self.leases.latest();
        match self.leases.notices_after(notices_seen) {
            Some(ids) => reply.notices = ids.flat_map(u64::to_le_bytes).collect(),
            None => reply.flags |= ReplyFlag::NoticesLost,
        }
        reply.encode()
    }
}

type Shared<'a> = (&'a mut Home, &'a mut dyn FnMut(&mut Home));

/// Stands in for `kernel/openmosix/names.c`.
struct Walker<'a> {
    caller: Caller,
    shared: RefCell<Shared<'a>>,
}

impl Walker<'_> {
    /// Lets other tasks run, and then runs `work`.
    fn with<R>(&self, work: impl FnOnce(&mut Home) -> R) -> R {
        let (home, meanwhile) = &mut *self.shared.borrow_mut();
        meanwhile(home);
        work(home)
    }

    /// Like [`Self::with`], and takes a reference to the result.
    fn hold(&self, work: impl FnOnce(&Tree) -> Option<Place>) -> Option<Place> {
        self.with(|home| work(&home.tree).inspect(|place| home.held.push(place.file)))
    }

    fn filter(&self, dir: Place) -> NameFilter {
        let entries = self.with(|home| home.tree.files[dir.file].entries);
        let names = NAMES.chunks(1).zip(entries);
        NameFilter::of(names.filter_map(|(name, entry)| entry.and(Some(name))))
    }

    fn regular_files(&self, dir: Place) -> Vec<u8> {
        self.with(|home| {
            let is_regular = |file: usize| {
                home.tree.files[file].kind == FileType::Regular && !home.is_mount_point(file)
            };
            let entries = NAMES.iter().zip(home.tree.files[dir.file].entries);
            let regular = entries.filter(|(_, entry)| entry.is_some_and(is_regular));
            regular.flat_map(|(name, _)| [*name, 0]).collect()
        })
    }

    /// Describes an open file, as `deputy/local/cached.rs` does.
    fn hand_over(&self, place: Place, pins: bool) -> Option<Handover> {
        let file_type = self.identify(&place)?.file_type;
        if file_type == FileType::Special {
            return None;
        }
        let own = self.with(|home| home.grant(place.file))?;
        let mut leases = [own; 2];
        let is_dir = file_type == FileType::Directory;
        if let Some(parent) = is_dir.then(|| self.parent(&place)).flatten() {
            leases[1] = self.with(|home| home.grant(parent.file))?;
            (self.parent(&place)? == parent).then_some(())?;
        }
        let mut stat = [0; STAT_LEN];
        stat[..ATTRIBUTES_LEN].copy_from_slice(&self.with(|home| home.tree.attributes(place)));
        let is_leased = self.with(|home| {
            let key = home.address(place.file);
            home.leases.find(key) == Some(own)
        });
        Some(Handover {
            flags: HandoverFlag::Directory.only_if(is_dir),
            leases,
            file: place.file as u64,
            pin: (pins && is_leased).into(),
            position: 0,
            stat,
        })
    }
}

impl Namespace for Walker<'_> {
    type Path = Place;

    fn start(&self, at_root: bool) -> Place {
        if at_root {
            self.caller.root
        } else {
            self.caller.cwd
        }
    }

    fn identify(&self, place: &Place) -> Option<FileIdentity> {
        self.with(|home| {
            let (file, root) = (
                home.tree.files[place.file],
                home.tree.mounts[place.mount].root,
            );
            (!file.is_removed).then(|| FileIdentity {
                mount: place.mount as u64,
                inode: home.address(place.file),
                file_type: file.kind,
                is_mount_root: place.file == root,
                is_subtree: home.tree.files[root].parent != root,
            })
        })
    }

    fn reports_attributes(&self, _: &Place) -> bool {
        true
    }

    fn may_search(&self, dir: &Place) -> bool {
        self.with(|home| home.tree.files[dir.file].allows(self.caller.user))
    }

    fn child(&self, dir: &Place, name: &[u8]) -> Option<Option<Place>> {
        Some(self.hold(|tree| {
            tree.files[dir.file]
                .entry(name)
                .map(|file| Place { file, ..*dir })
        }))
    }

    fn parent(&self, dir: &Place) -> Option<Place> {
        self.hold(|tree| {
            let file = tree.files[dir.file].parent;
            (file != dir.file).then_some(Place { file, ..*dir })
        })
    }

    fn mount_point(&self, place: Place) -> Option<Place> {
        self.hold(|tree| tree.mounts[place.mount].at)
    }

    fn cross_mounts(&self, place: Place) -> Place {
        self.hold(|tree| Some(tree.topmost(place))).unwrap()
    }

    fn read_link(&self, _dir: &Place, link: &Place, to: &mut [u8]) -> Option<usize> {
        let target = self.with(|home| home.tree.files[link.file].target);
        to.get_mut(..target.len())?
            .copy_from_slice(target.as_bytes());
        Some(target.len())
    }
}
