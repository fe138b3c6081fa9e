// SPDX-License-Identifier: GPL-2.0-only
//! The rights of other nodes over files of this one: a policy in words, such as
//! `ro,root_squash,1,3-5,/srv`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use crate::nodes::Nodes;

/// Other spellings of a word, and the kernel's; a later one meets what the earlier ones have made.
const SPELLINGS: [(&str, &str); 4] = [
    ("root squash", "root_squash"),
    ("root-squash", "root_squash"),
    ("no root_squash", "no_root_squash"),
    ("no-root_squash", "no_root_squash"),
];

/// The policy as the kernel shows it, from what a person wrote; the error is a whole sentence.
pub fn parse(text: &str) -> Result<String, String> {
    let (folders, options): (Vec<_>, Vec<_>) =
        split(text)?.into_iter().partition(|word| word.starts_with('/'));
    let folders: Vec<_> = folders.iter().map(|word| folder(word)).collect::<Result<_, _>>()?;
    let mut words = options.join(" ").to_lowercase();
    for (spelling, word) in SPELLINGS {
        words = words.replace(spelling, word);
    }
    let (mut mode, mut root, mut nodes) = (None, None, vec![]);
    for word in words.split([',', ' ']).filter(|word| !word.is_empty()) {
        match word {
            "rw" | "ro" => choose(&mut mode, word)?,
            "root_squash" | "no_root_squash" => choose(&mut root, word)?,
            "no" | "off" | "none" | "nomfs" => {
                return Err("export cannot disable file sharing; use nomfs instead".into());
            }
            _ if word.starts_with(|first: char| first.is_ascii_digit()) => nodes.push(word),
            _ => return Err(unknown(word)),
        }
    }
    if (mode, root) == (None, None) && nodes.is_empty() && folders.is_empty() {
        return Err(unknown(text));
    }
    let mut policy = format!("{},{}", mode.unwrap_or("rw"), root.unwrap_or("root_squash"));
    if !nodes.is_empty() {
        let nodes: Nodes = nodes.join(",").parse().map_err(|what| format!("export: {what}"))?;
        policy.push_str(&format!(",{nodes}"));
    }
    for folder in folders {
        policy.push_str(&format!(",{folder}"));
    }
    Ok(policy)
}

/// Escapes the characters of a path that would separate words, as fstab(5) does.
pub fn escape(path: &str) -> String {
    let escape = |it: char| match it.is_ascii_control() || " ,#\"'".contains(it) {
        true => format!("\\{:03o}", u32::from(it)),
        false => it.to_string(),
    };
    path.chars().map(escape).collect()
}

/// Returns the path that a folder in the kernel's form stands for.
pub(crate) fn unescape(folder: &str) -> PathBuf {
    let mut parts = folder.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (octal, rest) = part.split_at_checked(3).unwrap_or(("", part));
        bytes.extend(u8::from_str_radix(octal, 8).into_iter().chain(rest.bytes()));
    }
    OsString::from_vec(bytes).into()
}

/// Splits a policy at blanks and commas. A word that starts with a quote extends to the next one.
fn split(mut text: &str) -> Result<Vec<String>, String> {
    let is_separator = |it: char| it == ',' || it.is_whitespace();
    let mut words = vec![];
    loop {
        text = text.trim_start_matches(is_separator);
        let (word, rest) = match text.chars().next() {
            None => return Ok(words),
            Some(quote @ ('"' | '\'')) => text[1..].split_once(quote).ok_or_else(|| {
                format!("export: {text} lacks a closing quote; in a file, write # as \\043")
            })?,
            // Only ASCII characters end a path, as only those are escaped.
            Some('/') => {
                text.split_once(|it: char| it.is_ascii() && is_separator(it)).unwrap_or((text, ""))
            }
            Some(_) => text.split_once(is_separator).unwrap_or((text, "")),
        };
        if text.starts_with(['"', '\'']) && rest.starts_with(|it| !is_separator(it)) {
            return Err(format!(
                "export: {text} continues after its closing quote; quote the whole path"
            ));
        }
        words.push(word.to_string());
        text = rest;
    }
}

/// Returns a folder in the kernel's form.
fn folder(word: &str) -> Result<String, String> {
    let is_escape =
        |rest: &str| matches!(rest.as_bytes(), [b'0'..=b'3', b'0'..=b'7', b'0'..=b'7', ..]);
    if !word.split('\\').skip(1).all(is_escape) {
        return Err(format!("export: invalid backslash in '{word}'; write a space as \\040"));
    }
    let parts: Vec<_> = word.split('/').filter(|part| !["", "."].contains(part)).collect();
    if parts.contains(&"..") {
        return Err(format!("export: the folder '{word}' contains '..'; give its real path"));
    }
    Ok(escape(&format!("/{}", parts.join("/"))))
}

/// Take one of two words that exclude each other.
fn choose<'a>(chosen: &mut Option<&'a str>, word: &'a str) -> Result<(), String> {
    match chosen.replace(word) {
        Some(other) if other != word => {
            Err(format!("export options {other} and {word} are mutually exclusive; remove one"))
        }
        _ => Ok(()),
    }
}

fn unknown(word: &str) -> String {
    format!(
        "invalid export option '{word}': expected rw or ro, root_squash or no_root_squash, a node \
         list such as 1,3-5, or the absolute path of a folder"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_people_write() {
        for (text, policy) in [
            ("rw", "rw,root_squash"),
            ("RO", "ro,root_squash"),
            ("ro,root_squash,1,3-5", "ro,root_squash,1,3-5"),
            (" 3-5 , 1\t4,ro ", "ro,root_squash,1,3-5"),
            ("2", "rw,root_squash,2"),
            ("No  Root Squash", "rw,no_root_squash"),
            ("no-root-squash 2", "rw,no_root_squash,2"),
            ("root-squash,ro,ro", "ro,root_squash"),
            ("/a\u{3000}2", "rw,root_squash,/a\u{3000}2"),
            ("/Srv//./Pub/, RO 2", "ro,root_squash,2,/Srv/Pub"),
            ("'/a b,c' \"/ann's\" /größe", r"rw,root_squash,/a\040b\054c,/ann\047s,/größe"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(policy), "{text}");
            assert_eq!(parse(policy).as_deref(), Ok(policy), "what is shown can be written");
        }
    }

    #[test]
    fn what_makes_no_sense() {
        for (text, what) in [
            ("", "invalid export option ''"),
            (" , ", "invalid export option ' , '"),
            ("ro everybody", "invalid export option 'everybody'"),
            ("no", "use nomfs instead"),
            ("srv/pub", "the absolute path of a folder"),
            ("/srv/../etc", "contains '..'"),
            ("\"/srv/a", "lacks a closing quote"),
            ("'/srv/a b'/pub", "quote the whole path"),
            (r"/a\ b", "invalid backslash"),
            ("rw ro", "export options rw and ro are mutually exclusive; remove one"),
            (
                "root_squash,no_root_squash",
                "export options root_squash and no_root_squash are mutually exclusive; remove one",
            ),
            ("ro 0", "export: '0' is not a node number from 1 to 65535"),
            ("5-3", "export: invalid range '5-3': the start is greater than the end"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(what), "{text}: {error}");
        }
    }
}
