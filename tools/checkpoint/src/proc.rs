// SPDX-License-Identifier: GPL-2.0-only
//! The files in `/proc/PID` that describe a process. Names in them need not be valid UTF-8.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::error::{Context, Error, Result};
use crate::manifest::Mapping;

/// The device and the inode number of a file.
pub(crate) type FileId = (u64, u64);

pub(crate) fn path(pid: u32, file: impl std::fmt::Display) -> PathBuf {
    format!("/proc/{pid}/{file}").into()
}

pub(crate) fn read(pid: u32, file: impl std::fmt::Display) -> Result<Vec<u8>> {
    let path = path(pid, file);
    fs::read(&path).about(path.display())
}

pub(crate) fn text(pid: u32, file: impl std::fmt::Display) -> Result<String> {
    Ok(String::from_utf8_lossy(&read(pid, file)?).trim_end().to_string())
}

pub(crate) fn link(pid: u32, file: impl std::fmt::Display) -> Result<PathBuf> {
    let path = path(pid, file);
    fs::read_link(&path).about(path.display())
}

/// Returns the file name of the program that a process runs.
pub(crate) fn program(pid: u32) -> Option<String> {
    let name = link(pid, "exe").ok()?.file_name()?.to_string_lossy().into_owned();
    Some(name.trim_end_matches(" (deleted)").into())
}

/// Returns whether a security label denies anything. In complain mode, AppArmor only logs.
fn is_confining(label: &str) -> bool {
    label != "unconfined" && !label.ends_with(" (unconfined)") && !label.ends_with(" (complain)")
}

/// Returns the labels under which a security module confines the threads of a process.
pub(crate) fn security_labels(pid: u32) -> Result<BTreeSet<String>> {
    let mut labels = BTreeSet::new();
    for thread in numbered(path(pid, "task"))? {
        let path = path(pid, format_args!("task/{thread}/attr/current"));
        let bytes = match fs::read(&path) {
            // The kernel has no security module with labels.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOENT)) => {
                continue;
            }
            result => result.about(path.display())?,
        };
        let text = String::from_utf8_lossy(&bytes);
        let label = text.trim_end_matches(['\n', '\0']);
        if is_confining(label) {
            labels.insert(label.to_string());
        }
    }
    Ok(labels)
}

/// Returns the entries of a directory whose names are numbers, in ascending order.
pub(crate) fn numbered(directory: impl Into<PathBuf>) -> Result<Vec<u32>> {
    let directory = directory.into();
    let entries = fs::read_dir(&directory).about(directory.display())?.flatten();
    let mut numbers: Vec<u32> =
        entries.flat_map(|it| it.file_name().to_string_lossy().parse()).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Returns the children of all threads of a process. The list is exact if the process is frozen.
pub(crate) fn children(pid: u32) -> Vec<u32> {
    let threads = numbered(path(pid, "task")).unwrap_or_default().into_iter();
    let lists = threads.flat_map(|thread| text(pid, format_args!("task/{thread}/children")));
    lists.flat_map(|list| list.split(' ').flat_map(str::parse).collect::<Vec<u32>>()).collect()
}

fn malformed(what: &str) -> Error {
    Error::new(format_args!("/proc has an unexpected value for \"{what}\""))
}

pub(crate) fn number<T: FromStr>(word: Option<&str>, what: &str) -> Result<T> {
    word.and_then(|word| word.parse().ok()).ok_or_else(|| malformed(what))
}

pub(crate) fn radix(word: Option<&str>, radix: u32, what: &str) -> Result<u64> {
    word.and_then(|word| u64::from_str_radix(word, radix).ok()).ok_or_else(|| malformed(what))
}

/// A file with lines of the form `key: value`, such as `status`.
pub(crate) struct Fields(pub(crate) String);

impl Fields {
    pub(crate) fn read(pid: u32, file: impl std::fmt::Display) -> Result<Self> {
        text(pid, file).map(Self)
    }

    /// Returns the value of each line with this key.
    pub(crate) fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0
            .lines()
            .filter_map(move |line| Some(line.strip_prefix(key)?.strip_prefix(':')?.trim()))
    }

    pub(crate) fn get<'a>(&'a self, key: &'a str) -> Option<&'a str> {
        self.all(key).next()
    }

    /// Returns the last word of a value as a number: for `NSpid`, the id that the process sees.
    pub(crate) fn last<T: FromStr>(&self, key: &str) -> Result<T> {
        number(self.get(key).and_then(|value| value.split_whitespace().last()), key)
    }

    /// Returns the first word of a value as a number.
    pub(crate) fn first<T: FromStr>(&self, key: &str) -> Result<T> {
        number(self.get(key).and_then(|value| value.split_whitespace().next()), key)
    }

    pub(crate) fn radix(&self, key: &str, base: u32) -> Result<u64> {
        radix(self.get(key), base, key)
    }
}

/// `/proc/PID/stat`.
pub(crate) struct Stat(Vec<String>);

impl Stat {
    pub(crate) fn read(pid: u32) -> Result<Self> {
        let text = text(pid, "stat")?;
        let (_, rest) = text.rsplit_once(") ").ok_or_else(|| malformed("stat"))?;
        Ok(Self(rest.split(' ').map(String::from).collect()))
    }

    /// Returns a field by its number in proc_pid_stat(5), from 3 on.
    pub(crate) fn field<T: FromStr>(&self, index: usize) -> Result<T> {
        number(self.0.get(index - 3).map(String::as_str), "stat")
    }

    /// Returns whether all threads have exited.
    pub(crate) fn is_zombie(&self) -> bool {
        self.0.first().is_some_and(|state| state == "Z")
            && self.field(20).is_ok_and(|n: u32| n == 1)
    }
}

/// Returns whether a thread runs, or waits uninterruptibly.
pub(crate) fn is_busy(thread: u32) -> bool {
    Stat::read(thread).and_then(|it| it.field(3)).is_ok_and(|state| matches!(state, 'R' | 'D'))
}

/// An entry of `maps` or `smaps`.
pub(crate) struct MapsEntry {
    /// The mapping, without its file. Only `smaps` has the flags.
    pub(crate) mapping: Mapping,
    pub(crate) is_shared: bool,
    /// The mapped file. Some file systems show another device here than in `stat()`.
    pub(crate) file: FileId,
    /// The path, in which a line feed is escaped, or a description in brackets.
    pub(crate) name: String,
}

/// The codes of `VmFlags` that a checkpoint stores.
const SAVED_FLAGS: [&str; 17] = [
    "rd", "wr", "ex", "sh", "ms", "gd", "nr", "dp", "dc", "wf", "dd", "hg", "nh", "sr", "rr", "mg",
    "ac",
];

fn parse_mapping(line: &str) -> Option<MapsEntry> {
    let mut words = line.splitn(6, ' ');
    let hex = |word| u64::from_str_radix(word, 16).ok();
    let (start, end) = words.next()?.split_once('-')?;
    let (start, end, is_shared) = (hex(start)?, hex(end)?, words.next()?.ends_with('s'));
    let (offset, (major, minor)) = (hex(words.next()?)?, words.next()?.split_once(':')?);
    let device = rustix::fs::makedev(hex(major)? as u32, hex(minor)? as u32);
    Some(MapsEntry {
        mapping: Mapping { start, end, offset, ..Mapping::default() },
        is_shared,
        file: (device, words.next()?.parse().ok()?),
        name: words.next().unwrap_or_default().trim_start().into(),
    })
}

/// Reads `maps` or `smaps`.
pub(crate) fn mappings(pid: u32, file: &str) -> Result<Vec<MapsEntry>> {
    let path = path(pid, file);
    let mut entries: Vec<MapsEntry> = Vec::new();
    for line in BufReader::new(fs::File::open(&path).about(path.display())?).split(b'\n') {
        let line = line.about(path.display())?;
        if let (Some(flags), Some(entry)) = (line.strip_prefix(b"VmFlags:"), entries.last_mut()) {
            let flags = String::from_utf8_lossy(flags);
            let saved: Vec<_> = flags.split(' ').filter(|it| SAVED_FLAGS.contains(it)).collect();
            entry.mapping.flags = saved.join(" ");
        } else if !line.first().is_some_and(u8::is_ascii_uppercase) {
            entries.extend(parse_mapping(&String::from_utf8_lossy(&line)));
        }
    }
    Ok(entries)
}

/// Closes all descriptors but the standard streams, which a new helper does first. An inherited one
/// could keep a pipe from ending, or a file locked.
pub(crate) fn close_inherited() {
    for number in numbered("/proc/self/fd").unwrap_or_default().into_iter().filter(|it| *it > 2) {
        let _ = nix::unistd::close(number as i32);
    }
}

/// Sets the `comm` of the current thread.
pub(crate) fn set_name(name: &str) -> Result<()> {
    Ok(rustix::thread::set_name(&std::ffi::CString::new(name).map_err(std::io::Error::from)?)?)
}

/// An entry of `mountinfo`.
pub(crate) struct Mount {
    pub(crate) id: u64,
    /// The device of the file system.
    pub(crate) device: u64,
    /// The directory of the file system that is mounted, and the place where it is.
    pub(crate) root: PathBuf,
    pub(crate) point: PathBuf,
    pub(crate) is_proc: bool,
    pub(crate) is_9p: bool,
    /// Whether the file system is writable, and on a local disk.
    pub(crate) is_on_disk: bool,
}

/// Returns a path of `mountinfo`, in which a backslash precedes the three octal digits of a byte.
fn unescape(word: &[u8]) -> Option<PathBuf> {
    let mut parts = word.split(|byte| *byte == b'\\');
    let mut path = parts.next()?.to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(3)?;
        path.push(u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok()?);
        path.extend_from_slice(rest);
    }
    Some(OsString::from_vec(path).into())
}

fn parse_mount(line: &[u8]) -> Option<Mount> {
    let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let text = |index: usize| std::str::from_utf8(words.get(index)?).ok();
    let (major, minor) = text(2)?.split_once(':')?;
    let [kind, source, options] = *words.last_chunk()?;
    let is_local = source.starts_with(b"/dev/") || matches!(kind, b"overlay" | b"zfs");
    Some(Mount {
        is_on_disk: is_local && options.starts_with(b"rw"),
        id: text(0)?.parse().ok()?,
        device: rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?),
        root: unescape(words.get(3)?)?,
        point: unescape(words.get(4)?)?,
        is_proc: kind == b"proc",
        is_9p: kind == b"9p",
    })
}

/// Returns the mounts that a process sees.
pub(crate) fn mounts(pid: u32) -> Result<Vec<Mount>> {
    let text = read(pid, "mountinfo")?;
    let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| parse_mount(line).ok_or_else(|| malformed("mountinfo"))).collect()
}

/// Returns the id of this boot of the node.
pub(crate) fn boot() -> Result<String> {
    let path = "/proc/sys/kernel/random/boot_id";
    Ok(fs::read_to_string(path).about(path)?.trim_end().into())
}

/// Raises the soft limit on open files to the hard one. Each process of a job needs a descriptor.
pub(crate) fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_keeps_blanks_in_its_name() {
        let line = "7f00-7f02 rw-s 00001000 fe:01 42                   /tmp/a  b (deleted)";
        let entry = parse_mapping(line).unwrap();
        assert_eq!(
            (entry.mapping.start, entry.mapping.end, entry.mapping.offset),
            (0x7f00, 0x7f02, 4096)
        );
        assert_eq!((entry.file, entry.is_shared), ((0xfe01, 42), true));
        assert_eq!(entry.name, "/tmp/a  b (deleted)");
        assert_eq!(parse_mapping("1000-2000 rw-p 00000000 00:00 0 ").unwrap().name, "");
    }

    #[test]
    fn a_mount_has_its_paths_unescaped() {
        let line = br"36 35 0:22 /a\134b /mnt/my\040disk rw shared:1 - proc none rw";
        let Mount { id, device, root, point, is_proc, .. } = parse_mount(line).unwrap();
        assert_eq!((id, device, is_proc), (36, 22, true));
        assert_eq!((root.to_str(), point.to_str()), (Some(r"/a\b"), Some("/mnt/my disk")));
    }

    #[test]
    fn only_enforced_labels_confine() {
        for label in ["unconfined", "a (unconfined)", "snap.code.code (complain)"] {
            assert!(!is_confining(label), "{label}");
        }
        for label in ["a (enforce)", "a//&b (mixed)", "a (kill)", "user_u:user_r:user_t:s0"] {
            assert!(is_confining(label), "{label}");
        }
    }

    #[test]
    fn only_writable_local_mounts_are_on_disk() {
        let is_on_disk = |rest: &str| {
            let line = format!("36 35 8:1 / /data rw shared:1 - {rest}");
            parse_mount(line.as_bytes()).unwrap().is_on_disk
        };
        assert!(is_on_disk("ext4 /dev/sda1 rw,errors=continue") && is_on_disk("zfs tank/home rw"));
        assert!(!is_on_disk("squashfs /dev/loop0 ro") && !is_on_disk("nfs4 server:/home rw"));
    }

    #[test]
    fn fields_match_whole_keys() {
        let fields = Fields("NSpid:\t812\t7\nPid:\t812\nPidX:\t3\nUmask:\t0022".into());
        assert_eq!(fields.last::<u32>("NSpid").unwrap(), 7);
        assert_eq!(fields.all("Pid").collect::<Vec<_>>(), ["812"]);
        assert_eq!(fields.radix("Umask", 8).unwrap(), 0o22);
        assert!(fields.first::<u32>("Missing").is_err());
    }
}
