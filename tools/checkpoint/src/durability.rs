// SPDX-License-Identifier: GPL-2.0-only
//! Writes whole file systems to their disks.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::error::{Context, Result};

/// The file systems on local disks whose source is not a device.
const LAYERED: [&[u8]; 2] = [b"overlay", b"zfs"];

/// Reverses the octal escapes of a path in `mountinfo`.
fn unescape(mut escaped: &[u8]) -> PathBuf {
    let mut path = Vec::new();
    while let [first, rest @ ..] = escaped {
        let code = rest.get(..3).filter(|_| *first == b'\\');
        let byte = code.and_then(|it| u8::from_str_radix(std::str::from_utf8(it).ok()?, 8).ok());
        path.push(byte.unwrap_or(*first));
        escaped = &rest[if byte.is_some() { 3 } else { 0 }..];
    }
    OsString::from_vec(path).into()
}

/// Returns the mount point in a line of `mountinfo`, if it is writable and on a local disk.
fn local_mount(line: &[u8]) -> Option<PathBuf> {
    let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [kind, source, options] = *words.last_chunk()?;
    let is_local = source.starts_with(b"/dev/") || LAYERED.contains(&kind);
    words.get(4).filter(|_| is_local && options.starts_with(b"rw")).map(|it| unescape(it))
}

/// Writes the file systems of `directories`, and if `with_local` is true all those on local disks.
///
/// A job may have closed a file anywhere. The network file systems in which it has nothing open are
/// left out, because their servers may be away.
pub(crate) fn sync_file_systems<'a>(
    directories: impl Iterator<Item = &'a Path>,
    with_local: bool,
) -> Result<()> {
    let table = if with_local { fs::read("/proc/self/mountinfo")? } else { Vec::new() };
    let local = table.split(|byte| *byte == b'\n').filter_map(local_mount);
    let mut done = HashSet::new();
    for path in directories.map(PathBuf::from).collect::<HashSet<_>>().into_iter().chain(local) {
        let Some(metadata) = fs::metadata(&path).ok().filter(|it| it.is_dir()) else { continue };
        if let Some(directory) = (!done.contains(&metadata.dev())).then(|| File::open(&path).ok()).flatten() {
            done.insert(metadata.dev());
            rustix::fs::syncfs(directory).about(format_args!("writing {} to the disk", path.display()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writable_local_mounts_count() {
        let mount = |rest: &str| local_mount(format!(r"36 35 8:1 / /my\040disk rw shared:1 - {rest}").as_bytes());
        assert_eq!(mount("ext4 /dev/sda1 rw,errors=continue"), Some("/my disk".into()));
        assert_eq!(mount("zfs tank/home rw"), Some("/my disk".into()));
        assert_eq!(mount("squashfs /dev/loop0 ro"), None);
        assert_eq!(mount("nfs4 server:/home rw"), None);
    }
}
