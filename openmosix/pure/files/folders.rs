// SPDX-License-Identifier: GPL-2.0-only

//! The folders to which an export is limited, and the filtering of directory listings. Pure.
//!
//! A folder is an absolute path without `.` and `..`. As in fstab(5), a backslash and three octal
//! digits stand for one byte.

/// The position of a path relative to the exported folders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exposure {
    /// The path neither is in a folder nor leads to one.
    Outside,
    /// The path is an ancestor of a folder.
    Ancestor,
    /// The path is a folder, or is in one.
    Inside,
}

/// The size of `struct mfs_entry`, and the offsets of its fields `pos` and `len`.
const ENTRY: usize = 24;
const ENTRY_POS: usize = 8;
const ENTRY_LEN: usize = 20;

fn components(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/')
        .filter(|part| !part.is_empty())
}

/// Decodes a component of a folder. An invalid escape yields `None`.
fn unescape(mut text: &[u8]) -> impl Iterator<Item = Option<u8>> + use<'_> {
    core::iter::from_fn(move || {
        let (byte, rest) = match *text {
            [] => return None,
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ref rest @ ..] => {
                (Some(((a & 7) << 6) | ((b & 7) << 3) | (c & 7)), rest)
            }
            [byte, ref rest @ ..] => ((byte != b'\\').then_some(byte), rest),
        };
        text = rest;
        Some(byte)
    })
}

fn is_named(component: &[u8], name: &[u8]) -> bool {
    unescape(component).eq(name.iter().copied().map(Some))
}

/// Returns whether `folder` is a valid folder.
pub fn is_folder(folder: &[u8]) -> bool {
    let is_valid = |part: &[u8]| {
        !is_named(part, b".")
            && !is_named(part, b"..")
            && unescape(part).all(|byte| !matches!(byte, None | Some(0 | b'/')))
    };
    folder.starts_with(b"/") && components(folder).all(is_valid)
}

/// Locates the absolute `path`, or its entry `name`. Commas separate the `folders`.
pub fn exposure(folders: &[u8], path: &[u8], name: Option<&[u8]>) -> Exposure {
    let locate = |folder| {
        let mut names = components(path).chain(name);
        for component in components(folder) {
            match names.next() {
                None => return Exposure::Ancestor,
                Some(name) if is_named(component, name) => {}
                Some(_) => return Exposure::Outside,
            }
        }
        Exposure::Inside
    };
    let folders = folders.split(|byte| *byte == b',');
    let found = folders.filter(|folder| !folder.is_empty()).map(locate);
    found.max().unwrap_or(Exposure::Outside)
}

/// One record of a directory listing.
pub struct ListedEntry<'a> {
    /// The position of the entry in its directory.
    pub pos: i64,
    pub name: &'a [u8],
    /// The whole record, with its padding.
    pub record: &'a [u8],
}

/// Iterates over the records of `listing`.
pub fn entries(mut listing: &[u8]) -> impl Iterator<Item = ListedEntry<'_>> {
    core::iter::from_fn(move || {
        let pos = i64::from_ne_bytes(*listing.get(ENTRY_POS..)?.first_chunk()?);
        let len = u32::from_ne_bytes(*listing.get(ENTRY_LEN..)?.first_chunk()?) as usize;
        let (record, rest) = listing.split_at_checked(ENTRY + len.next_multiple_of(8))?;
        listing = rest;
        let name = record.get(ENTRY..ENTRY + len)?;
        Some(ListedEntry { pos, name, record })
    })
}

/// Returns the records of `listing` that lead to a folder from the directory `path`.
pub fn visible_entries<'a>(
    folders: &'a [u8],
    path: &'a [u8],
    listing: &'a [u8],
) -> impl Iterator<Item = ListedEntry<'a>> {
    entries(listing).filter(move |entry| {
        matches!(entry.name, b"." | b"..")
            || exposure(folders, path, Some(entry.name)) != Exposure::Outside
    })
}
