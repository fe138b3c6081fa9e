// SPDX-License-Identifier: GPL-2.0-only
//! The rights of other nodes over files of this one: a policy in words, such as
//! `ro,root_squash,1,3-5`.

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
    let blanks: Vec<_> = text.split_whitespace().collect();
    let mut words = blanks.join(" ").to_lowercase();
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
    if (mode, root) == (None, None) && nodes.is_empty() {
        return Err(unknown(text));
    }
    let mut policy = format!("{},{}", mode.unwrap_or("rw"), root.unwrap_or("root_squash"));
    if !nodes.is_empty() {
        let nodes: Nodes = nodes.join(",").parse().map_err(|what| format!("export: {what}"))?;
        policy.push_str(&format!(",{nodes}"));
    }
    Ok(policy)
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
        "invalid export option '{word}': expected rw or ro, root_squash or no_root_squash, or a \
         node list such as 1,3-5"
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
