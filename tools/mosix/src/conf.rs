// SPDX-License-Identifier: GPL-2.0-only
//! `/etc/openmosix/openmosix.conf`: how this node takes part, and its settings.
//!
//! Lines are `name = value`; `#` starts a comment. Settings are named as the kernel's files.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use crate::error::{Error, LineError, Result};
use crate::setting::{self, Setting};
use crate::system::System;
use crate::text;

/// The file, below the root directory.
pub const PATH: &str = "etc/openmosix/openmosix.conf";

/// The word that selects the mount option of `/mfs`.
pub const MOUNT: &str = "mfsmount";

/// What else than settings can be said, each with its meaning.
pub const WORDS: &[(&str, &str)] = &[
    ("id", "node number of this node, 1 to 65535"),
    ("key", "path of the cluster key file"),
    ("oldkey", "path of the previous cluster key, accepted during a rolling key change"),
    ("map", "path of the map file, which must be identical on all nodes"),
    ("join", "host names or addresses of existing nodes through which this node joins the cluster"),
    ("closed", "admit only the nodes listed in the map (yes or no)"),
    ("discover", "let omdiscd discover other nodes by multicast (yes or no)"),
    ("interface", "network interfaces that omdiscd uses"),
    (
        MOUNT,
        "whether programs wait for an unreachable node under /mfs: hard, or soft (two minutes)",
    ),
];

/// A configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conf {
    /// The absolute path of the file, if the configuration was read from one.
    pub source: Option<PathBuf>,
    /// The number of this node.
    pub id: Option<u16>,
    /// The file with the cluster key.
    pub key: Option<PathBuf>,
    /// The file with the key that other nodes may still have.
    pub old_key: Option<PathBuf>,
    /// The map file.
    pub map: Option<PathBuf>,
    /// Addresses or host names of nodes to join by.
    pub join: Vec<String>,
    /// Whether only nodes of the map are let in.
    pub closed: bool,
    /// Whether neighbours are looked for by multicast.
    pub discover: bool,
    /// Whether `/mfs` is mounted with the option `hard`.
    pub hard_mount: bool,
    /// The names that the file sets.
    pub given: Vec<String>,
    /// The interfaces to look on; none means all.
    pub interfaces: Vec<String>,
    /// Settings, each with the kernel's value.
    pub settings: Vec<(&'static Setting, String)>,
}

impl Conf {
    /// Read a configuration.
    pub fn parse(text: &str) -> std::result::Result<Self, LineError> {
        let mut conf = Self::default();
        let mut seen: Vec<(String, usize)> = vec![];
        for (index, line) in text.lines().enumerate() {
            let (line, has_comment) = line.split_once('#').map_or((line, false), |it| (it.0, true));
            let ends_in_word = has_comment && !line.ends_with(char::is_whitespace);
            let line = line.trim();
            let number = index + 1;
            let wrong = |what: String| LineError { line: Some(number), what };
            if line.is_empty() {
                continue;
            }
            let Some((name, value)) = line.split_once('=') else {
                return Err(wrong(format!("expected 'name = value', found '{line}'")));
            };
            let name = name.trim().to_ascii_lowercase();
            let (name, value) = (name.as_str(), value.trim());
            if let Some((_, first)) = seen.iter().find(|(it, _)| it == name && name != "join") {
                return Err(wrong(format!("{name} is already set on line {first}")));
            }
            seen.push((name.to_string(), number));
            if value.is_empty() {
                return Err(wrong(format!("{name} has no value")));
            }
            // The part of a path before the # would export more than the whole path.
            if name == "export" && ends_in_word && value.contains('/') {
                return Err(wrong(
                    r"export: write # in a folder as \043, or put a space before a comment".into(),
                ));
            }
            conf.take(name, value).map_err(wrong)?;
        }
        conf.given = seen.into_iter().map(|(name, _)| name).collect();
        Ok(conf)
    }

    /// Returns whether only `omdiscd` switches the node on, once it has found another node. With a
    /// number and a join list, the node needs no multicast.
    pub fn waits_for_discovery(&self) -> bool {
        self.discover && (self.id.is_none() || self.join.is_empty())
    }

    fn take(&mut self, name: &str, value: &str) -> std::result::Result<(), String> {
        match name {
            "id" => match value.parse() {
                Ok(0) | Err(_) => {
                    return Err(format!("id must be a number from 1 to 65535, not '{value}'"));
                }
                Ok(id) => self.id = Some(id),
            },
            "key" => self.key = Some(value.into()),
            "oldkey" => self.old_key = Some(value.into()),
            "map" => self.map = Some(value.into()),
            "join" => self.join.extend(words(value)),
            "closed" => self.closed = truth(name, value)?,
            "discover" => self.discover = truth(name, value)?,
            "interface" => self.interfaces = words(value).collect(),
            MOUNT => match value.to_ascii_lowercase().as_str() {
                mode @ ("hard" | "soft") => self.hard_mount = mode == "hard",
                _ => return Err(format!("{MOUNT} must be hard or soft, not '{value}'")),
            },
            _ => {
                let Some(setting) = setting::find(name) else {
                    return Err(format!("unknown setting '{name}'; see openmosix.conf(5)"));
                };
                self.settings.push((setting, setting.parse(value)?));
            }
        }
        Ok(())
    }
}

/// Words with blanks or commas between them.
fn words(text: &str) -> impl Iterator<Item = String> {
    text.split([' ', '\t', ',']).filter(|word| !word.is_empty()).map(str::to_string)
}

fn truth(name: &str, value: &str) -> std::result::Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "yes" | "on" | "true" | "1" => Ok(true),
        "no" | "off" | "false" | "0" => Ok(false),
        _ => Err(format!("{name} must be yes or no, not '{value}'")),
    }
}

/// The text of a configuration, in which these names have these values, or none. All else stays.
pub fn changed(text: &str, values: &[(&str, Option<String>)]) -> String {
    let is_kept = |line: &&str| {
        let name = line.split('=').next().unwrap_or_default().trim();
        values.iter().all(|(changed, _)| !changed.eq_ignore_ascii_case(name))
    };
    let mut changed: String =
        text.lines().filter(is_kept).map(|line| format!("{line}\n")).collect();
    for (name, value) in values {
        if let Some(value) = value {
            changed.push_str(&format!("{name} = {value}\n"));
        }
    }
    changed
}

impl System {
    /// The configuration in `file`, or else in the usual place; there it may be missing.
    pub fn conf(&self, file: Option<&PathBuf>) -> Result<Conf> {
        let path = file.cloned().unwrap_or_else(|| self.path(PATH));
        let text = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound && file.is_none() => vec![],
            other => other.map_err(|error| Error::io(&path, error))?,
        };
        let source = Some(std::path::absolute(&path).map_err(|error| Error::io(&path, error))?);
        let conf = Conf::parse(&text::decode(&text));
        Ok(Conf { source, ..conf.map_err(|source| Error::Line { path, source })? })
    }

    /// The place of a file that a configuration names: below the root directory.
    pub fn named_file(&self, path: &std::path::Path) -> PathBuf {
        self.path(path.strip_prefix("/").unwrap_or(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        Conf::parse(text).expect_err(text).to_string()
    }

    #[test]
    fn a_comment_does_not_shorten_an_exported_folder() {
        assert!(error("export = /home/ann/#public").contains(r"\043"));
        for text in ["export = /srv # ours", "export = ro# ours", r"export = /a/\043b"] {
            assert!(Conf::parse(text).is_ok(), "{text}");
        }
    }

    #[test]
    fn everything_that_can_be_said() {
        let conf = Conf::parse(
            "# ours\nid = 7\nkey=/root/key\njoin = 10.0.0.1, alpha # two\njoin = 10.0.0.9\n\
             closed = yes\n\ndiscover = on\ninterface = eth0,eth1\nstay = yes\nllimitmode = local\n",
        )
        .unwrap();
        assert_eq!((conf.id, conf.key), (Some(7), Some("/root/key".into())));
        assert_eq!(conf.join, ["10.0.0.1", "alpha", "10.0.0.9"]);
        assert!(conf.closed && conf.discover);
        assert_eq!(conf.interfaces, ["eth0", "eth1"]);
        let values: Vec<_> =
            conf.settings.iter().map(|(it, value)| (it.name, &value[..])).collect();
        assert_eq!(values, [("stay", "1"), ("llimitmode", "1")]);
    }

    #[test]
    fn letter_case_matters_only_in_paths() {
        let conf = Conf::parse("Closed = YES\nKEY = /Key\nGuests = Idle").unwrap();
        assert_eq!(conf, Conf::parse("closed=yes\nkey=/Key\nguests=idle").unwrap());
        assert_eq!(conf.key, Some("/Key".into()));
        assert_eq!(changed("ID = 7\n", &[("id", Some("8".into()))]), "id = 8\n");
    }

    #[test]
    fn a_change_keeps_all_else() {
        let text = "# ours\nid = 7\njoin=alpha # two\nstay = yes\n#id = 9\n  join = beta\n";
        let values = [("id", Some("8".to_string())), ("join", None), ("map", None)];
        assert_eq!(changed(text, &values), "# ours\nstay = yes\n#id = 9\nid = 8\n");
        assert_eq!(changed("", &values), "id = 8\n");
    }

    #[test]
    fn errors_name_the_line() {
        assert_eq!(error("\nstay\n"), "line 2: expected 'name = value', found 'stay'");
        assert_eq!(
            error("colour = red"),
            "line 1: unknown setting 'colour'; see openmosix.conf(5)"
        );
        assert_eq!(error("id = 0"), "line 1: id must be a number from 1 to 65535, not '0'");
        assert_eq!(error("stay = 2"), "line 1: stay must be yes or no, not '2'");
        assert_eq!(error("closed = perhaps"), "line 1: closed must be yes or no, not 'perhaps'");
        assert_eq!(error("id = 1\nid = 2"), "line 2: id is already set on line 1");
        assert_eq!(error("mfsmount = yes"), "line 1: mfsmount must be hard or soft, not 'yes'");
        assert_eq!(error("map ="), "line 1: map has no value");
    }

    #[test]
    fn the_example_has_every_word_and_every_setting() {
        let example = include_str!("../../etc/openmosix.conf");
        // An example that changes nothing, as long as its lines are comments.
        assert_eq!(Conf::parse(example), Ok(Conf::default()));
        let lines: Vec<&str> = example.lines().filter_map(|it| it.strip_prefix('#')).collect();
        let says = |name: &str| {
            lines.iter().any(|line| line.split_once('=').is_some_and(|it| it.0.trim() == name))
        };
        let settings = setting::ALL.iter().map(|setting| setting.name);
        for name in WORDS.iter().map(|(word, _)| *word).chain(settings) {
            assert!(says(name), "{name}");
        }
        let uncommented: String = lines
            .iter()
            .filter(|line| !line.starts_with(' '))
            .map(|line| format!("{line}\n"))
            .collect();
        for (setting, value) in Conf::parse(&uncommented).unwrap().settings {
            assert_eq!(value, setting.default, "{}", setting.name);
        }
    }
}
