// SPDX-License-Identifier: GPL-2.0-only
//! Inspects and copies the files that a record refers to.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, ResolveFlags, SeekFrom, Timespec, XattrFlags};
use rustix::io::Errno;
use xxhash_rust::xxh64::Xxh64;

use super::entry::{Attributes, Stamp};
use crate::error::{Context, Result};
use crate::manifest::{Bytes, Name};
use pure::wire::BULK;

const SECOND: i64 = 1_000_000_000;
/// The maximum size of a list of extended attributes, and of a value.
const XATTR_SIZE: usize = 64 << 10;
/// The file systems that other machines may write too.
const REMOTE: [i64; 13] = [
    MFS_MAGIC,
    libc::NFS_SUPER_MAGIC,
    0xff53_4d42, // SMB 1
    0xfe53_4d42, // SMB 2
    0x6573_5546, // FUSE
    0x0102_1997, // 9P
    0x00c3_6400, // Ceph
    0x5346_414f, // OpenAFS
    0x6b41_4653, // kAFS
    0x2003_0528, // OrangeFS
    0x0bd0_0bd0, // Lustre
    0x4750_4653, // GPFS
    0x1983_0326, // BeeGFS
];
const ZFS_MAGIC: i64 = 0x2fc1_2fc1;
const OVERLAY_MAGIC: i64 = 0x794c_7630;
pub(super) const MFS_MAGIC: i64 = 0x006d_6673;

/// Returns the link in `/proc` that opens the file behind a descriptor.
pub(super) fn link_of(descriptor: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", descriptor.as_raw_fd()).into()
}

/// Returns whether a file is on a file system that other machines may write too, or on an
/// unknown one.
pub(crate) fn is_remote(path: &Path) -> bool {
    rustix::fs::statfs(path).ok().is_none_or(|it| REMOTE.contains(&it.f_type)) || is_on_9p(path)
}

/// The `statfs()` of 9P2000.L returns the type of the server's file system.
fn is_on_9p(path: &Path) -> bool {
    static DEVICES: OnceLock<Vec<u64>> = OnceLock::new();
    let devices = DEVICES.get_or_init(|| {
        let mounts = crate::proc::mounts(std::process::id()).unwrap_or_default();
        mounts.iter().filter(|it| it.is_9p).map(|it| it.device).collect()
    });
    !devices.is_empty() && fs::metadata(path).is_ok_and(|it| devices.contains(&it.dev()))
}

/// Returns whether the file system of `path` may enforce a quota that the kernel cannot read.
pub(crate) fn may_hide_quota(path: &Path) -> bool {
    rustix::fs::statfs(path)
        .is_ok_and(|it| it.f_type == ZFS_MAGIC || (it.f_type != MFS_MAGIC && is_remote(path)))
}

/// Returns whether `path` is the name that NFS or FUSE gives a deleted file until its last close.
pub(crate) fn is_silly_renamed(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_bytes();
    let has_form = |(prefix, digits): (&str, usize)| {
        let rest = name.strip_prefix(prefix.as_bytes()).unwrap_or_default();
        rest.len() == digits && rest.iter().all(u8::is_ascii_hexdigit)
    };
    [(".nfs", 24), (".fuse_hidden", 16)].into_iter().any(has_form) && is_remote(path)
}

/// Removes a file or an empty directory.
pub(crate) fn remove_any(path: &Path) -> Result<()> {
    Ok(fs::remove_file(path).or_else(|_| fs::remove_dir(path))?)
}

/// Creates a private file.
pub(crate) fn create_new(path: &Path) -> Result<File> {
    Ok(File::options().read(true).write(true).create_new(true).mode(0o600).open(path)?)
}

/// Returns the directory of this node below `/mfs`, which need not exist.
pub(crate) fn own_mfs_root() -> Option<&'static Path> {
    static ROOT: OnceLock<Option<PathBuf>> = OnceLock::new();
    let find = || Some(format!("/mfs/{}", mosix::System::at("/").me().ok()??).into());
    ROOT.get_or_init(find).as_deref()
}

/// Returns the modification time in nanoseconds.
pub(crate) fn modified(metadata: &Metadata) -> i64 {
    metadata.mtime().saturating_mul(SECOND).saturating_add(metadata.mtime_nsec())
}

/// Returns the time of the last change of the contents or the attributes, in nanoseconds.
pub(super) fn changed(metadata: &Metadata) -> i64 {
    metadata.ctime().saturating_mul(SECOND).saturating_add(metadata.ctime_nsec())
}

/// Returns the time of day in nanoseconds.
pub(super) fn now() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as i64
}

/// Sets the modification time, if the caller owns the file.
pub(crate) fn set_modified(path: &Path, time: i64) {
    let times = rustix::fs::Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: rustix::fs::UTIME_OMIT },
        last_modification: Timespec {
            tv_sec: time.div_euclid(SECOND),
            tv_nsec: time.rem_euclid(SECOND),
        },
    };
    let _ = rustix::fs::utimensat(CWD, path, &times, AtFlags::empty());
}

/// Returns whether the caller has some access to a file, or owns it and can thus get that access.
pub(super) fn may_access(path: &Path, access: rustix::fs::Access) -> bool {
    let own = rustix::process::geteuid().as_raw();
    match rustix::fs::access(path, access) {
        Err(Errno::ACCESS) => fs::metadata(path).is_ok_and(|it| it.uid() == own),
        result => result.is_ok(),
    }
}

/// Returns whether a file is immutable or append-only.
pub(super) fn is_protected(path: &Path) -> bool {
    use rustix::fs::{StatxAttributes, StatxFlags};
    let flags = StatxAttributes::IMMUTABLE | StatxAttributes::APPEND;
    let stat = rustix::fs::statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    stat.is_ok_and(|it| it.stx_attributes.intersects(flags))
}

/// An inode and its time of birth, which tells it from a later one with its number.
pub(super) type Identity = (crate::proc::FileId, Option<SystemTime>);

/// A file of any type, held by an `O_PATH` descriptor.
pub(super) struct Node {
    pub(super) handle: File,
    pub(super) metadata: Metadata,
}

impl Node {
    fn new(handle: File) -> Result<Self> {
        Ok(Self { metadata: handle.metadata()?, handle })
    }

    /// Returns the file at `path`, if there is one. No component may be a symbolic link, because a
    /// job can replace a directory with one.
    pub(super) fn at(path: &Path) -> Result<Option<Self>> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let attempt = || match rustix::fs::openat2(
            CWD,
            path,
            flags,
            Mode::empty(),
            ResolveFlags::NO_SYMLINKS,
        ) {
            Ok(_) if is_silly_renamed(path) => Ok(None),
            Ok(handle) => Self::new(handle.into()).map(Some),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            Err(errno) => Err(errno).about(path.display()),
        };
        // On NFS, a file that another task is removing has no attributes.
        let is_final = |it: &Result<_>| !it.as_ref().is_err_and(|it| it.is(libc::ESTALE));
        (0..3).map(|_| attempt()).find(is_final).unwrap_or_else(attempt)
    }

    /// Returns whether the file has lost its last name.
    pub(super) fn is_deleted(&self) -> Result<bool> {
        let is_renamed = is_silly_renamed(&fs::read_link(self.link())?);
        Ok(self.handle.metadata()?.nlink() <= u64::from(is_renamed))
    }

    /// Returns the file behind a link in `/proc`.
    pub(super) fn behind(link: &Path) -> Result<Self> {
        Self::new(rustix::fs::open(link, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?.into())
    }

    pub(super) fn link(&self) -> PathBuf {
        link_of(&self.handle)
    }

    pub(super) fn id(&self) -> crate::proc::FileId {
        (self.metadata.dev(), self.metadata.ino())
    }

    /// Returns the size and the modification time.
    pub(super) fn version(&self) -> (u64, i64) {
        (self.metadata.len(), modified(&self.metadata))
    }

    pub(super) fn identity(&self) -> Identity {
        (self.id(), self.metadata.created().ok())
    }

    /// Returns whether this inode is the one that had its number and this time of birth.
    pub(super) fn was_born(&self, birth: Option<SystemTime>) -> bool {
        birth == self.metadata.created().ok() || self.may_be_copied_up()
    }

    /// Returns the time of birth, if it identifies the inode.
    pub(super) fn lasting_birth(&self) -> Option<SystemTime> {
        self.metadata.created().ok().filter(|_| !self.may_be_copied_up())
    }

    /// The first change of a lower file of overlayfs copies it up, under the same number.
    fn may_be_copied_up(&self) -> bool {
        rustix::fs::fstatfs(&self.handle).is_ok_and(|it| it.f_type == OVERLAY_MAGIC)
    }

    /// Returns the path of the file, unless it has none that this process can follow.
    pub(super) fn path(&self) -> Option<PathBuf> {
        let attempt = |_| {
            let path = fs::read_link(self.link()).ok()?;
            (Self::at(&path).ok()??.id() == self.id()).then_some(path)
        };
        // Another process may be renaming the file or a directory above it.
        (0..3).find_map(attempt)
    }

    pub(super) fn attributes(&self) -> Attributes {
        let link = self.link();
        let read = |name: Vec<u8>| {
            let mut value = vec![0; XATTR_SIZE];
            let size =
                rustix::fs::getxattr(&link, OsStr::from_bytes(&name), &mut value[..]).ok()?;
            Some((Name::from(name), Bytes(value[..size].into())))
        };
        Attributes {
            mode: self.metadata.mode(),
            user: self.metadata.uid(),
            group: self.metadata.gid(),
            modified: modified(&self.metadata),
            extended: extended_names(&link).into_iter().filter_map(read).collect(),
        }
    }

    /// Returns whether a file that is not a regular one has these attributes. Mere use changes the
    /// time of a directory or a FIFO.
    pub(super) fn has_attributes(&self, wanted: &Attributes) -> bool {
        let own = self.attributes();
        let modified = if self.metadata.is_symlink() { own.modified } else { wanted.modified };
        Attributes { modified, ..own } == *wanted
    }

    /// Gives the file these attributes, as far as the caller's rights allow.
    pub(super) fn set_attributes(&self, wanted: &Attributes) {
        let (link, current) = (self.link(), self.attributes());
        if (current.user, current.group) != (wanted.user, wanted.group) {
            let _ = std::os::unix::fs::chown(&link, None, Some(wanted.group));
            let _ = std::os::unix::fs::chown(&link, Some(wanted.user), None);
        }
        if current.extended != wanted.extended {
            let _ = fs::set_permissions(&link, fs::Permissions::from_mode(wanted.mode | 0o200));
            for (name, _) in current.extended.iter().filter(|it| !wanted.extended.contains(it)) {
                let _ = rustix::fs::removexattr(&link, name.path());
            }
            for (name, Bytes(value)) in &wanted.extended {
                let _ = rustix::fs::setxattr(&link, name.path(), value, XattrFlags::empty());
            }
        }
        let _ = fs::set_permissions(&link, fs::Permissions::from_mode(wanted.mode));
        set_modified(&link, wanted.modified);
    }

    /// Returns the state of a regular file, with the hash of its contents if `with_hash` is true.
    pub(super) fn stamp(&self, with_hash: bool) -> Stamp {
        Stamp {
            size: self.metadata.len(),
            modified: modified(&self.metadata),
            changed: changed(&self.metadata),
            hash: with_hash.then(|| self.hash(u64::MAX).ok()).flatten(),
        }
    }

    /// Returns the hash of the first `limit` bytes.
    fn hash(&self, limit: u64) -> Result<u64> {
        use std::io::Read;
        let (mut file, mut hasher) = (File::open(self.link())?.take(limit), Xxh64::new(0));
        let mut buffer = vec![0; self.metadata.len().clamp(1, BULK as u64) as usize];
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(hasher.digest()),
                size => hasher.update(&buffer[..size]),
            }
        }
    }

    /// Returns whether a regular file has gained nothing but messages since the time of `stamp`.
    pub(super) fn has_gained_messages(&self, stamp: &Stamp) -> bool {
        super::ends_with_messages(&self.link(), stamp.size)
            && stamp.hash.is_none_or(|hash| self.hash(stamp.size).is_ok_and(|own| own == hash))
    }

    /// Returns whether a regular file has the contents that it had at the time of `stamp`.
    pub(super) fn matches(&self, stamp: &Stamp) -> bool {
        let own = self.stamp(false);
        own.size == stamp.size
            && match stamp.hash {
                _ if (own.modified, own.changed) == (stamp.modified, stamp.changed) => true,
                Some(hash) => self.hash(u64::MAX).is_ok_and(|own| own == hash),
                None => own.modified == stamp.modified,
            }
    }
}

fn extended_names(path: &Path) -> Vec<Vec<u8>> {
    let size = rustix::fs::listxattr_query(path).unwrap_or(0);
    let mut list = vec![0; size];
    let size = if size == 0 { 0 } else { rustix::fs::listxattr(path, &mut list[..]).unwrap_or(0) };
    list[..size].split(|byte| *byte == 0).filter(|it| !it.is_empty()).map(Vec::from).collect()
}

/// Reads as much of `buffer` as the file has at `position`, and returns that size.
pub(crate) fn read_up_to(file: &File, position: u64, buffer: &mut [u8]) -> Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        match file.read_at(&mut buffer[done..], position + done as u64)? {
            0 => break,
            size => done += size,
        }
    }
    Ok(done)
}

/// Copies a file from the offset `start` on into an empty one, without its holes.
pub(crate) fn copy_sparse(from: &File, start: u64, to: &File) -> Result<()> {
    if start == 0 && rustix::fs::ioctl_ficlone(to, from).is_ok() {
        return Ok(());
    }
    let size = from.metadata()?.len();
    let (mut buffer, mut position) = (vec![0; size.min(BULK as u64) as usize], start);
    while position < size {
        position = match rustix::fs::seek(from, SeekFrom::Data(position)) {
            Err(Errno::NXIO) => break,
            data => data.unwrap_or(position),
        };
        let end = rustix::fs::seek(from, SeekFrom::Hole(position)).unwrap_or(size);
        let length = end.saturating_sub(position).min(buffer.len() as u64) as usize;
        let length = read_up_to(from, position, &mut buffer[..length])?;
        if length == 0 {
            break;
        }
        to.write_all_at(&buffer[..length], position - start)?;
        position += length as u64;
    }
    Ok(to.set_len(size.saturating_sub(start))?)
}
