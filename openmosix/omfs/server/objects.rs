// SPDX-License-Identifier: GPL-2.0-only

//! The operations on files that a request names by their objects.

use super::{
    execute::Execution,
    failed_disks,
    orphans,
    unlogged, //
};
use crate::{
    files::folders::Exposure,
    sys::mfs::{
        vfs::{
            self,
            VfsPath, //
        },
        OPEN_EXEC, //
    },
    wire::{
        file_ops::ObjectOp,
        files::FileOption, //
    }, //
};
use kernel::{
    bindings::MAY_READ,
    fs::file::flags::{
        O_ACCMODE,
        O_RDWR,
        O_WRONLY, //
    },
    prelude::*, //
};

impl Execution<'_> {
    /// A file may have lost its permissions while it was open. Its owner could restore them anyway.
    fn may_reopen(&self, path: &VfsPath, flags: u32) -> bool {
        self.request.wants(FileOption::Reopen) && flags & OPEN_EXEC == 0 && vfs::is_owner(path)
    }

    pub(super) fn on_object(&mut self, path: &VfsPath, op: ObjectOp<'_>) -> Result<i64> {
        self.note_mtime(path)?;
        match op {
            ObjectOp::Getattr { accessed } => {
                if accessed {
                    vfs::touch_atime(path);
                }
                Ok(0)
            }
            ObjectOp::Open { mut flags } => {
                let wanted = self.wants(FileOption::LeaseTarget);
                // Cached writes have to read partial pages.
                if wanted
                    && flags & O_ACCMODE == O_WRONLY
                    && vfs::access(path, MAY_READ, false).is_ok()
                {
                    flags = flags & !O_ACCMODE | O_RDWR;
                }
                let (file, _) = match vfs::open(path, flags) {
                    Err(error) if error == EACCES && self.may_reopen(path, flags) => {
                        vfs::reopen(path, flags & O_ACCMODE != 0, true)?
                    }
                    opened => opened?,
                };
                self.target.open(self.session, file, flags, wanted)?;
                Ok(0)
            }
            ObjectOp::Tmpfile { flags, mode } => {
                let created = vfs::tmpfile(path, flags, mode, self.request.umask)?;
                orphans::keep(self.session, created.0.path());
                self.created(created, flags)
            }
            ObjectOp::Locate => self.response.fill(|buffer| vfs::mount_name(path, buffer)),
            ObjectOp::Parent => self.find(&vfs::parent(path)?),
            ObjectOp::Access { mask } => {
                let is_ancestor = self.folders.locate(path.clone())?.0 != Exposure::Inside;
                vfs::access(path, mask, self.is_read_only() || is_ancestor)
            }
            ObjectOp::Readlink => self.response.fill(|buffer| vfs::readlink(path, buffer)),
            ObjectOp::Statfs => self.response.fill(|buffer| vfs::statfs(path, buffer)),
            ObjectOp::Syncfs => {
                let result = unlogged::follow_syncfs(&self.request.at, || vfs::syncfs(path))?;
                self.response.reply.pos = failed_disks::check(&self.request.at, false)?;
                Ok(result)
            }
            ObjectOp::Chmod { mode } => vfs::chmod(path, mode),
            ObjectOp::Chown { uid, gid } => vfs::chown(path, uid, gid),
            ObjectOp::Utimes(times) => vfs::utimes(path, times),
            ObjectOp::Truncate { size } => vfs::truncate(path, size),
            ObjectOp::Getxattr(name) => self
                .response
                .fill(|buffer| vfs::getxattr(path, name, buffer)),
            ObjectOp::Setxattr { name, value, flags } => vfs::setxattr(path, name, value, flags),
            ObjectOp::Removexattr(name) => vfs::removexattr(path, name),
            ObjectOp::Listxattr => self.response.fill(|buffer| vfs::listxattr(path, buffer)),
            ObjectOp::Getflags => self.response.fill(|buffer| vfs::getflags(path, buffer)),
            ObjectOp::Setflags(flags) => {
                vfs::recall(path.inode(), false)?;
                vfs::setflags(path, flags)
            }
        }
    }
}
