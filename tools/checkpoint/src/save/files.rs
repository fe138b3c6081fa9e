// SPDX-License-Identifier: GPL-2.0-only
//! The files that a job has open or mapped: their roles, and their copies.
//!
//! A mapped file is read through a process that maps it. It may have no name, and opening it could
//! recall a frozen process to which it is delegated.

use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, Mode, OFlags, SeekFrom};

use super::Attempt;
use super::tree::Job;
use crate::PAGE;
use crate::error::{Context, Error, Result, refuse};
use crate::holders::describe;
use crate::image::Image;
use crate::manifest::{Content, File, Name, Role};
use crate::proc::{self, FileId, MapsEntry};
use crate::record::{is_silly_renamed, read_up_to, writeback};
use crate::store::{ContentWriter, Writer};
use pure::wire::checkpoint::{BackingData, BackingRequest};
use pure::wire::pages::FetchShared;
use pure::wire::{BULK, Kind};

/// The size up to which an input or output file is copied, so that a restart can compare all of it,
/// and can create it again.
const SMALL_FILE: u64 = 16 << 20;
/// The size up to which a mapped file without code counts as a library, in these directories.
const SMALL_LIBRARY: u64 = 64 << 20;
const PACKAGED: [&str; 5] = ["/usr", "/lib", "/etc", "/opt", "/var/cache"];
/// The directories that a reboot may clear, in addition to those on tmpfs.
const VOLATILE: [&str; 4] = ["/tmp", "/var/tmp", "/run", "/dev/shm"];
const DELETED: &[u8] = b" (deleted)";
const TRUNCATED: &str = "another program has truncated the file";

/// The files that the job writes, with their paths.
pub(super) type Outputs = Vec<(Name, fs::File)>;

/// The part of a file that one process maps.
#[derive(Clone)]
struct Window {
    member: usize,
    addr: u64,
    range: Range<u64>,
}

/// A file, with the job's uses of it.
#[derive(Default)]
struct Used {
    file: File,
    id: FileId,
    links: u64,
    is_unlinked: bool,
    is_kernels: bool,
    is_open: bool,
    is_executed: bool,
    /// Through a descriptor or a mapping.
    is_read: bool,
    is_written: bool,
    /// The job's owner cannot open it for reading.
    is_secret: bool,
    /// A link in `/proc` that opens the file.
    link: Option<PathBuf>,
    mapping: Option<Window>,
    /// The mappings whose current contents are on another node.
    away: Vec<Window>,
}

/// See the module documentation.
#[derive(Default)]
pub(super) struct Files {
    used: Vec<Used>,
    index: HashMap<FileId, usize>,
}

fn id_of(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

impl Used {
    /// Creates the entry for a path as `/proc` shows it.
    fn new(shown: &Path, id: FileId, file: File, links: u64) -> Self {
        let is_named = fs::metadata(shown).is_ok_and(|it| id_of(&it) == id);
        let bytes = shown.as_os_str().as_bytes();
        let name = bytes.strip_suffix(DELETED).filter(|_| !is_named);
        let path = name.unwrap_or(bytes).to_vec().into();
        let is_renamed = is_silly_renamed(shown);
        Self {
            file: File { path, ..file },
            id,
            links: links.saturating_sub(is_renamed.into()),
            is_unlinked: name.is_some() || is_renamed,
            ..Self::default()
        }
    }

    /// Finds the current name of a file that was opened by another one, as `sem_open()` does.
    fn find_other_link(&mut self) {
        let entries = self.file.path.path().parent().and_then(|it| fs::read_dir(it).ok());
        let mut entries =
            entries.into_iter().flatten().flatten().filter(|it| !is_silly_renamed(&it.path()));
        if let Some(entry) = entries.find(|it| it.metadata().is_ok_and(|it| id_of(&it) == self.id))
        {
            (self.file.path, self.is_unlinked) = (entry.path().into(), false);
        }
    }

    /// Returns the name of shared memory that belongs to no directory.
    fn memory_name(&self) -> Option<Vec<u8>> {
        let path = self.file.path.bytes();
        match path.strip_prefix(b"/memfd:") {
            _ if self.links > 0 => None,
            Some(name) => Some(name.into()),
            None if self.id.0 == u64::MAX => Some(path[1..].into()),
            None => (path == b"/dev/zero" || path.starts_with(b"[anon_shmem"))
                .then(|| b"dev/zero".into()),
        }
    }

    /// Returns whether a mapped file belongs to a package, like the data of a locale.
    fn is_library_data(&self) -> bool {
        self.file.size <= SMALL_LIBRARY
            && PACKAGED.iter().any(|it| self.file.path.path().starts_with(it))
    }

    fn role(&self) -> Role {
        match self {
            _ if self.is_kernels || self.file.mode & libc::S_IFMT != libc::S_IFREG => Role::Other,
            _ if self.memory_name().is_some() => Role::Memory,
            Self { is_unlinked: true, .. } => Role::Deleted,
            Self { is_written: true, is_read: true, .. } => Role::Mutable,
            Self { is_written: true, .. } => Role::Output,
            // The job only has `O_PATH` descriptors of it.
            Self { is_read: false, .. } => Role::Other,
            Self { is_open: false, .. } if self.is_executed || self.is_library_data() => {
                Role::Program
            }
            _ => Role::Input,
        }
    }

    /// Returns the part of the file that the checkpoint contains.
    fn copied(&self) -> Option<Range<u64>> {
        match self.file.role {
            Role::Other => None,
            Role::Output if self.is_secret => None,
            Role::Input if self.file.size > SMALL_FILE => None,
            Role::Output if self.file.size > SMALL_FILE => {
                Some(self.file.size - PAGE..self.file.size)
            }
            _ => Some(0..self.file.size),
        }
    }
}

pub(super) fn request(image: &Image, addr: u64, range: Range<u64>) -> Result<crate::image::Frame> {
    let room =
        (range.end - range.start).min(BULK as u64) as usize + Kind::BackingData.max_len() - BULK;
    image.send(&BackingRequest { addr, offset: range.start, end: range.end })?;
    image.recv(room)
}

impl Files {
    fn entry(
        &mut self,
        id: FileId,
        new: impl FnOnce() -> Result<Used>,
    ) -> Result<(usize, &mut Used)> {
        if !self.index.contains_key(&id) {
            self.used.push(new()?);
            self.index.insert(id, self.used.len() - 1);
        }
        let index = self.index[&id];
        Ok((index, &mut self.used[index]))
    }

    /// Adds the file of a mapping. Returns its index, or `None` for private memory.
    pub(super) fn add_mapped(
        &mut self,
        job: &Job,
        member: usize,
        entry: &MapsEntry,
    ) -> Result<Option<usize>> {
        let (image, mapping) = (&job.members[member].image, &entry.mapping);
        if !entry.is_shared && (entry.file == (0, 0) || entry.name == "/dev/zero") {
            return Ok(None);
        }
        let frame = request(image, mapping.start, 0..0).about(&entry.name)?;
        let data: BackingData<'_> = frame.read()?;
        // The inode number of a System V segment is its id, which other shared memory may have too.
        let id = (super::ipc::segment_id(entry).map_or(data.device, |_| u64::MAX), data.inode);
        let (index, used) = self.entry(id, || {
            let link = format!("map_files/{:x}-{:x}", mapping.start, mapping.end);
            let file = File {
                mode: data.mode,
                size: data.size,
                modified: data.modified_ns,
                ..File::default()
            };
            Ok(Used::new(&proc::link(image.pid, link)?, id, file, data.links.into()))
        })?;
        let range = mapping.offset..mapping.offset + (mapping.end - mapping.start);
        let window = Window { member, addr: mapping.start, range };
        used.is_executed |= mapping.has("ex");
        used.is_read = true;
        used.is_written |= mapping.may_write_file();
        used.away.extend((data.is_away != 0).then(|| window.clone()));
        used.mapping.get_or_insert(window);
        Ok(Some(index))
    }

    fn add_linked(&mut self, link: PathBuf, metadata: &Metadata) -> Result<(usize, &mut Used)> {
        let (index, used) = self.entry(id_of(metadata), || {
            let modified = metadata
                .mtime()
                .saturating_mul(1_000_000_000)
                .saturating_add(metadata.mtime_nsec());
            let file =
                File { mode: metadata.mode(), size: metadata.size(), modified, ..File::default() };
            Ok(Used::new(&fs::read_link(&link)?, id_of(metadata), file, metadata.nlink()))
        })?;
        used.link.get_or_insert(link);
        Ok((index, used))
    }

    /// Adds the program of a process, and returns its index.
    pub(super) fn add_program(&mut self, pid: u32) -> Result<usize> {
        let link = proc::path(pid, "exe");
        let metadata = fs::metadata(&link).about(link.display())?;
        let (index, used) = self.add_linked(link, &metadata)?;
        (used.is_executed, used.is_read) = (true, true);
        Ok(index)
    }

    /// Adds the file behind a descriptor's `link`, and returns its index.
    pub(super) fn add_open(
        &mut self,
        link: PathBuf,
        metadata: &Metadata,
        open: &OpenFile,
    ) -> Result<usize> {
        let (index, used) = self.add_linked(link, metadata)?;
        let access = open.flags as i32 & libc::O_ACCMODE;
        let has_access = open.flags as i32 & libc::O_PATH == 0;
        used.is_open |= has_access;
        used.is_kernels |= open.is_kernels;
        used.is_read |= has_access && access != libc::O_WRONLY;
        used.is_written |= has_access && access != libc::O_RDONLY;
        used.file.seals |= open.seals;
        Ok(index)
    }

    /// Decides on the role of each file, after all uses are known.
    pub(super) fn classify(&mut self, attempt: &Attempt<'_>) -> Result<()> {
        for used in &mut self.used {
            if used.is_unlinked && used.links > 0 {
                used.find_other_link();
            }
            let (role, path) = (used.role(), used.file.path.clone());
            let current = fs::metadata(path.path()).ok().filter(|it| id_of(it) == used.id);
            match role {
                Role::Memory | Role::Deleted if used.is_written => {
                    if let Some(holder) = attempt.outsiders().of(used.id).next() {
                        refuse!(
                            "the job shares {path} with {}, which is not part of it",
                            describe(holder.pid)
                        );
                    }
                    if used.links > 0 {
                        refuse!("the job writes to {path}, which now has another name");
                    }
                }
                Role::Memory | Role::Deleted => {}
                _ if current.is_some() => {}
                // A restarted job has a /proc of its own.
                Role::Other if used.is_kernels && path.path().exists() => {}
                _ => refuse!("the job uses {path}, which is deleted or unreachable"),
            }
            if let Some(link) = used.link.as_ref().filter(|_| role != Role::Other) {
                match check_readable(attempt, link) {
                    Err(error) if error.is_denied() && role == Role::Output => {
                        used.is_secret = true
                    }
                    checked => checked.about(&path)?,
                }
            }
            used.file.role = role;
            used.file.owner = current.as_ref().map(Metadata::uid);
            used.file.inode = current.as_ref().map(Metadata::ino);
            used.file.device = current.as_ref().filter(|_| !used.is_kernels).map(Metadata::dev);
            used.file.is_volatile = is_volatile(path.path());
            if let Some(name) = used.memory_name() {
                used.file.path = name.into();
            }
        }
        writeback::check(self.used.iter().filter(|it| it.is_written).filter_map(|used| {
            let path = used.file.path.path();
            Some((used.link.as_deref().or(used.file.inode.and(Some(path)))?, path))
        }))
    }

    /// Returns the files as [`Self::copy`] will, but with empty copies.
    pub(super) fn describe(&self) -> Vec<File> {
        let describe = |used: &Used| File {
            copied_from: used.copied().map_or(0, |range| range.start),
            content: used.copied().map(|_| Content::default()),
            ..used.file.clone()
        };
        self.used.iter().map(describe).collect()
    }

    pub(super) fn bytes_to_copy(&self) -> u64 {
        self.used.iter().filter_map(Used::copied).map(|range| range.end - range.start).sum()
    }

    pub(super) fn copy(
        self,
        attempt: &mut Attempt<'_>,
        writer: &mut Writer,
    ) -> Result<(Vec<File>, Outputs)> {
        let (mut files, mut outputs) = (Vec::new(), Outputs::new());
        for mut used in self.used {
            if let Some(range) = used.copied() {
                let (path, link) = (used.file.path.clone(), used.link.clone().unwrap_or_default());
                let content = writer.content(|to| match used.mapping.clone() {
                    Some(window) => {
                        copy_mapped(attempt, &window, &mut used.away, range.clone(), to)
                    }
                    None => copy_open(attempt, &open_as_owner(attempt, &link)?, range.clone(), to),
                });
                (used.file.copied_from, used.file.content) =
                    (range.start, Some(content.about(&path)?));
                if used.file.role == Role::Output {
                    outputs.push((path.clone(), open_as_owner(attempt, &link).about(&path)?));
                }
            }
            files.push(used.file);
        }
        Ok((files, outputs))
    }
}

/// The properties of a descriptor that concern its file.
pub(super) struct OpenFile {
    pub(super) flags: u32,
    /// Whether the kernel generates the contents, as in `/proc` and `/sys`.
    pub(super) is_kernels: bool,
    pub(super) seals: u32,
}

/// Opens the file behind a link in `/proc` for reading, with the rights of the job's owner.
fn open_as_owner(attempt: &Attempt<'_>, link: &Path) -> Result<fs::File> {
    as_owner(attempt, link, |path| Ok(fs::File::open(path)?))
}

/// Fails unless [`open_as_owner`] would succeed. Opening a mapped file could recall its process.
fn check_readable(attempt: &Attempt<'_>, link: &Path) -> Result<()> {
    as_owner(attempt, link, |path| Ok(rustix::fs::access(path, Access::READ_OK)?))
}

fn as_owner<T: Send>(
    attempt: &Attempt<'_>,
    link: &Path,
    work: fn(String) -> Result<T>,
) -> Result<T> {
    let handle = rustix::fs::open(link, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    attempt.owner.run(|| work(format!("/proc/self/fd/{}", handle.as_raw_fd())))
}

pub(super) fn is_volatile(path: &Path) -> bool {
    let directory = path.parent().unwrap_or(Path::new("/"));
    VOLATILE.iter().any(|it| path.starts_with(it))
        || rustix::fs::statfs(directory).is_ok_and(|it| it.f_type == libc::TMPFS_MAGIC)
}

fn copy_open(
    attempt: &mut Attempt<'_>,
    file: &fs::File,
    range: Range<u64>,
    to: &mut ContentWriter<'_>,
) -> Result<()> {
    let (mut buffer, mut position) = (vec![0; BULK], range.start);
    while position < range.end {
        position = match rustix::fs::seek(file, SeekFrom::Data(position)) {
            Err(rustix::io::Errno::NXIO) if file.metadata()?.len() >= range.end => break,
            data => data.unwrap_or(position),
        };
        let part = &mut buffer[..range.end.saturating_sub(position).min(BULK as u64) as usize];
        if read_up_to(file, position, part)? < part.len() {
            return Err(Error::transient(TRUNCATED));
        }
        to.append_sparse(position, part)?;
        position += part.len() as u64;
        attempt.advance(part.len())?;
    }
    Ok(())
}

/// Copies the parts of a file that guests have from them, and the rest from home.
fn copy_mapped(
    attempt: &mut Attempt<'_>,
    home: &Window,
    away: &mut [Window],
    range: Range<u64>,
    to: &mut ContentWriter<'_>,
) -> Result<()> {
    away.sort_by_key(|window| window.range.start);
    let mut position = range.start;
    for window in &*away {
        let start = window.range.start.clamp(position, range.end);
        copy_from_home(attempt, home, position..start, to)?;
        position = window.range.end.clamp(start, range.end);
        copy_from_guest(attempt, window, start..position, to)?;
    }
    copy_from_home(attempt, home, position..range.end, to)?;
    // The missing end of a truncated file looks like a hole.
    let frame = request(&attempt.job.members[home.member].image, home.addr, 0..0)?;
    let BackingData { size, .. } = frame.read()?;
    if size < range.end { Err(Error::transient(TRUNCATED)) } else { Ok(()) }
}

fn copy_from_home(
    attempt: &mut Attempt<'_>,
    window: &Window,
    mut range: Range<u64>,
    to: &mut ContentWriter<'_>,
) -> Result<()> {
    while !range.is_empty() {
        let frame = request(&attempt.job.members[window.member].image, window.addr, range.clone())?;
        let BackingData { offset, data, .. } = frame.read()?;
        if data.is_empty() {
            break;
        }
        to.append_sparse(offset, data)?;
        range.start = offset + data.len() as u64;
        attempt.advance(data.len())?;
    }
    Ok(())
}

fn copy_from_guest(
    attempt: &mut Attempt<'_>,
    window: &Window,
    mut range: Range<u64>,
    to: &mut ContentWriter<'_>,
) -> Result<()> {
    let image = &attempt.job.members[window.member].image;
    let address = |offset: u64| window.addr + (offset - window.range.start);
    while !range.is_empty() {
        let (start, end) = (address(range.start), address(range.end).next_multiple_of(PAGE));
        image.send(&FetchShared { start, end, touched: 0 })?;
        let Some((addr, length)) = image.recv_pages(to.room()?)? else { break };
        let position = range.start + addr.saturating_sub(start);
        let length = range.end.saturating_sub(position).min(length as u64);
        if addr < start || length == 0 {
            return Err(crate::image::unexpected());
        }
        to.commit(position, length as usize);
        range.start = position + length;
        attempt.advance(length as usize)?;
    }
    Ok(())
}
