// SPDX-License-Identifier: GPL-2.0-only

//! Confines a client to the exported folders.
//!
//! Each request is judged by the current path of its file, so an object name or a handle loses its
//! use when the file leaves the folders. The server never follows a symbolic link for a client.

use super::orphans;
use crate::{
    files::folders::{
        exposure,
        visible_entries,
        Exposure, //
    },
    omfs::export,
    sys::mfs::vfs::{
        self,
        VfsFile,
        VfsPath, //
    },
};
use kernel::{
    bindings::PATH_MAX,
    prelude::*, //
};

/// How many cached names of a file with hard links are searched for an exported one.
const MAX_ALIASES: u32 = 1024;

/// The size of the buffer in which a directory is read before it is filtered.
const LISTING: usize = 16 << 10;

/// The exported folders, separated by commas. Without any, the whole tree is exported.
#[derive(Clone, Copy)]
pub(super) struct Confinement<'a>(pub(super) Option<&'a [u8]>);

/// Returns the absolute name of `path`, if it has one.
fn name_of(path: &VfsPath) -> Result<Option<KVec<u8>>> {
    let mut name = KVec::zeroed(PATH_MAX as usize, GFP_KERNEL)?;
    let Ok(len) = vfs::absolute_name(path, &mut name) else {
        return Ok(None);
    };
    name.truncate(len as usize);
    Ok(Some(name))
}

impl Confinement<'_> {
    /// Locates a file by the most exposed of its names, and returns that name too.
    pub(super) fn locate(self, path: VfsPath) -> Result<(Exposure, VfsPath)> {
        let Some(folders) = self.0 else {
            return Ok((Exposure::Inside, path));
        };
        let by_name = |path: &VfsPath| -> Result<Exposure> {
            Ok(name_of(path)?.map_or(Exposure::Outside, |name| exposure(folders, &name, None)))
        };
        let found = by_name(&path)?;
        if found == Exposure::Inside || vfs::is_directory(path.inode()) {
            return Ok((found, path));
        }
        for alias in (0..MAX_ALIASES).map_while(|index| vfs::alias(&path, index).ok()) {
            if by_name(&alias)? == Exposure::Inside {
                return Ok((Exposure::Inside, alias));
            }
        }
        if orphans::is_adopted(path.inode()) {
            return Ok((Exposure::Inside, path));
        }
        Ok((Exposure::Outside, path))
    }

    /// Returns the exported name of a file. A file that is opened by that name keeps it in the cache.
    ///
    /// Fails with `hidden` for a file outside the folders, and with `EROFS` for a `write` to one of
    /// their ancestors.
    pub(super) fn admit(self, path: VfsPath, write: bool, hidden: Error) -> Result<VfsPath> {
        match self.locate(path)? {
            (Exposure::Outside, _) => {
                export::count_closed();
                Err(hidden)
            }
            (Exposure::Ancestor, _) if write => Err(EROFS),
            (_, path) => Ok(path),
        }
    }

    /// Applies [`Self::admit`] to an open file.
    pub(super) fn admit_file(self, file: &VfsFile, write: bool) -> Result {
        if self.0.is_none() {
            return Ok(());
        }
        self.admit(file.path().clone(), write, EACCES).map(drop)
    }

    /// Looks a name up. An entry that does not lead to a folder appears not to exist.
    pub(super) fn lookup(self, dir: &VfsPath, name: &CStr) -> Result<VfsPath> {
        let Some(folders) = self.0 else {
            return vfs::lookup(dir, name);
        };
        let parent = name_of(dir)?.ok_or(ESTALE)?;
        if exposure(folders, &parent, Some(name.to_bytes())) == Exposure::Outside {
            return Err(ENOENT);
        }
        self.admit(vfs::lookup(dir, name)?, false, ENOENT)
    }

    /// Reads a directory. An ancestor of the folders lists only the entries that lead to them.
    pub(super) fn readdir(self, dir: &VfsFile, pos: &mut i64, buffer: &mut [u8]) -> Result<i64> {
        let Some(folders) = self.0 else {
            return vfs::readdir(dir, pos, buffer);
        };
        let path = name_of(dir.path())?.ok_or(EACCES)?;
        if exposure(folders, &path, None) == Exposure::Inside {
            return vfs::readdir(dir, pos, buffer);
        }
        let mut listing = KVVec::zeroed(LISTING, GFP_KERNEL)?;
        let mut used = 0;
        // The client takes a reply that leaves room in its buffer for the end of the directory.
        loop {
            let len = vfs::readdir(dir, pos, &mut listing)? as usize;
            if len == 0 {
                return Ok(used as i64);
            }
            for entry in visible_entries(folders, &path, listing.get(..len).ok_or(EIO)?) {
                let Some(place) = buffer.get_mut(used..used + entry.record.len()) else {
                    *pos = entry.pos;
                    return Ok(used as i64);
                };
                place.copy_from_slice(entry.record);
                used += entry.record.len();
            }
        }
    }
}
