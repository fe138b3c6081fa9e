// SPDX-License-Identifier: GPL-2.0-only
//! The settings of this node: files of `/proc/hpc/admin` that hold one value each.
//!
//! `mosctl` and `/etc/openmosix/openmosix.conf` use the same names. The values that
//! `openmosix maintain` acts on are stored in `/run/openmosix`.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use crate::error::{Error, Result};
use crate::export;
use crate::nodes::Nodes;
use crate::period;
use crate::power::BATTERY;
use crate::system::{System, replace};

/// One setting.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its name: of the kernel's file, and in the configuration.
    pub name: &'static str,
    /// The value after a boot.
    pub default: &'static str,
    /// What it means, for people.
    pub meaning: &'static str,
    kind: Kind,
}

/// What values a setting can have.
#[derive(Debug, PartialEq, Eq)]
enum Kind {
    /// Yes or no; the kernel's 1 or 0.
    Switch,
    /// A number: the least and the greatest one.
    Number(u64, u64),
    /// Words for people, and what the kernel calls them.
    Words(&'static [(&'static str, &'static str)]),
    /// A policy over files: [`export::parse`].
    Export,
    /// `all`, `none`, or a list of nodes.
    Nodes,
    /// A time limit; the kernel's seconds, or 0 for none.
    Period,
}

/// Whose load a limit is about.
const WHOSE: Kind = Kind::Words(&[("total", "0"), ("local", "1"), ("guests", "2")]);

/// When the node accepts guests. The kernel has no such file.
pub(crate) const GUESTS: Setting = Setting::new(
    "guests",
    "always",
    "when to accept guests: always, or idle (only while unused and on mains power)",
    Kind::Words(&[("always", "always"), ("idle", "idle")]),
);

/// When jobs prefer other nodes. The kernel's file is only a switch.
pub(crate) const OFFLOAD: Setting = Setting::new(
    "offload",
    BATTERY,
    "count all CPUs as slow, so that jobs prefer idle nodes: battery (while on it), yes or no",
    Kind::Words(&[(BATTERY, BATTERY), ("yes", "1"), ("no", "0")]),
);

/// All settings, in the order in which they are shown and applied.
pub const ALL: &[Setting] = &[
    Setting::new(
        "stay",
        "0",
        "no process migrates away from this node automatically",
        Kind::Switch,
    ),
    Setting::new("lstay", "0", "local processes do not migrate away automatically", Kind::Switch),
    Setting::new("block", "0", "refuse new guests", Kind::Switch),
    GUESTS,
    Setting::new(
        "quiet",
        "0",
        "stop querying nodes; balancers send no processes here",
        Kind::Switch,
    ),
    Setting::new(
        "plain",
        "0",
        "disable encryption between nodes that both set this (trusted networks)",
        Kind::Switch,
    ),
    Setting::new(
        "cache",
        "on",
        "cache lookups and files for guests: on, writethrough, off, or verify (test kernels)",
        Kind::Words(&[
            ("on", "on"),
            ("writethrough", "writethrough"),
            ("off", "off"),
            ("defer", "defer"),
            ("verify", "verify"),
        ]),
    ),
    Setting::new("nomfs", "0", "do not export files to other nodes (requires oMFS)", Kind::Switch),
    Setting::new(
        "export",
        "rw,root_squash",
        "access of other nodes to local files, such as ro,root_squash,1,3-5,/srv",
        Kind::Export,
    ),
    Setting::new(
        "trustuids",
        "all",
        "nodes that share files with this one even if user names differ: all, none, or a list",
        Kind::Nodes,
    ),
    Setting::new(
        "balance",
        "on",
        "load balancing: off, on, or exec (place every program at exec)",
        Kind::Words(&[("off", "off"), ("on", "on"), ("exec", "exec")]),
    ),
    Setting::new(
        "root",
        "0",
        "also balance privileged processes; their hosts gain these privileges here",
        Kind::Switch,
    ),
    Setting::new(
        "speed",
        "0",
        "CPU speed; 10000 is the standard CPU, 0 measures it",
        Kind::Number(0, u32::MAX as u64),
    ),
    OFFLOAD,
    Setting::new(
        "exemptremote",
        "0",
        "MemoryMax= and CPUQuota= on this node ignore what its processes use on other nodes",
        Kind::Switch,
    ),
    Setting::new(
        "maxguests",
        "0",
        "maximum number of guests; 0 is the kernel default",
        Kind::Number(0, 65_535),
    ),
    Setting::new(
        "maxsleep",
        "0",
        "time that guests wait for a sleeping home node, such as 30m, 8h or unlimited",
        Kind::Period,
    ),
    Setting::new(
        "loadlimit",
        "0",
        "maximum load, where 100 is one process; 0 is unlimited",
        Kind::Number(0, 1 << 30),
    ),
    Setting::new("llimitmode", "0", "load that loadlimit counts: total, local or guests", WHOSE),
    Setting::new(
        "cpulimit",
        "0",
        "maximum CPU usage in percent; 0 is unlimited",
        Kind::Number(0, 1 << 20),
    ),
    Setting::new("climitmode", "0", "usage that cpulimit counts: total, local or guests", WHOSE),
    Setting::new(
        "decay-interval",
        "1",
        "decay interval of usage statistics, in seconds",
        Kind::Number(1, 3600),
    ),
    Setting::new(
        "slow-decay",
        "975",
        "per mille retained per interval by slow decay",
        Kind::Number(0, 1000),
    ),
    Setting::new(
        "fast-decay",
        "926",
        "per mille retained per interval by fast decay",
        Kind::Number(0, 1000),
    ),
];

/// The setting of that name.
pub fn find(name: &str) -> Option<&'static Setting> {
    ALL.iter().find(|setting| setting.name.eq_ignore_ascii_case(name))
}

/// Converts a value of [`Kind::Nodes`] to the kernel's form.
fn parse_nodes(text: &str) -> Option<String> {
    match text.trim().to_lowercase().as_str() {
        "all" | "yes" => Some("all".into()),
        "none" | "no" => Some("none".into()),
        list => {
            let parts = list.split([',', ' ', '\t']).filter(|part| !part.is_empty());
            Some(parts.collect::<Vec<_>>().join(",").parse::<Nodes>().ok()?.to_string())
        }
    }
}

impl Setting {
    const fn new(
        name: &'static str,
        default: &'static str,
        meaning: &'static str,
        kind: Kind,
    ) -> Self {
        Self { name, default, meaning, kind }
    }

    /// What the kernel calls a value that a person wrote; the error continues a sentence.
    pub fn parse(&self, text: &str) -> std::result::Result<String, String> {
        let (name, lower) = (self.name, text.trim().to_ascii_lowercase());
        match self.kind {
            Kind::Switch => match lower.as_str() {
                "1" | "yes" | "on" | "true" => Ok("1".into()),
                "0" | "no" | "off" | "false" => Ok("0".into()),
                _ => Err(format!("{name} must be yes or no, not '{text}'")),
            },
            Kind::Number(least, most) => match text.parse::<u64>() {
                Ok(number) if (least..=most).contains(&number) => Ok(number.to_string()),
                _ => Err(format!("{name} must be a number from {least} to {most}, not '{text}'")),
            },
            Kind::Words(words) => {
                let known = words.iter().find(|(word, kernel)| lower == *word || lower == *kernel);
                known.map(|(_, kernel)| kernel.to_string()).ok_or_else(|| {
                    let all: Vec<_> = words.iter().map(|(word, _)| *word).collect();
                    format!("{name} must be one of {}, not '{text}'", all.join(", "))
                })
            }
            Kind::Export => export::parse(text),
            Kind::Period => period::parse(text).map(|it| it.to_string()).ok_or_else(|| {
                format!(
                    "{name} must be unlimited or a time such as 90s, 30m, 8h or 2d, not '{text}'"
                )
            }),
            Kind::Nodes => parse_nodes(text).ok_or_else(|| {
                format!("{name} must be all, none or node numbers such as 1,3-5, not '{text}'")
            }),
        }
    }

    /// A value of the kernel's as people write it.
    pub fn show(&self, kernel: &str) -> String {
        match (&self.kind, kernel) {
            (Kind::Switch, "1") => "yes".into(),
            (Kind::Switch, "0") => "no".into(),
            (Kind::Words(words), _) => words
                .iter()
                .find(|(_, it)| *it == kernel)
                .map_or(kernel.into(), |(word, _)| word.to_string()),
            (Kind::Period, _) => kernel.parse().map_or_else(|_| kernel.into(), period::format),
            _ => kernel.into(),
        }
    }

    fn file(&self) -> String {
        format!("admin/{}", self.name)
    }
}

impl System {
    /// The value of a setting, as the kernel writes it.
    pub fn setting(&self, setting: &Setting) -> Result<String> {
        if *setting == GUESTS {
            return self.require_openmosix().and_then(|()| self.stored(setting));
        }
        let value = self.read_hpc(setting.file()).map_err(|error| missing(setting, error))?;
        let follows_power = *setting == OFFLOAD
            && self.stored(setting)? == BATTERY
            && self.offload_switch(BATTERY) == value;
        Ok(if follows_power { BATTERY.into() } else { value })
    }

    /// Change a setting; `value` comes from [`Setting::parse`].
    pub fn set(&self, setting: &Setting, value: &str) -> Result<()> {
        let write = |value: &str| self.write_hpc(setting.file(), &format!("{value}\n"));
        let store = || replace(&self.store(setting), format!("{value}\n").as_bytes(), 0o644);
        let done = match setting.name {
            "block" => self.set_block(value == "1"),
            "guests" => self.require_root().and_then(|()| store()),
            "offload" => write(self.offload_switch(value)).and_then(|()| store()),
            _ => write(value),
        };
        done.map_err(|error| missing(setting, error))
    }

    /// Returns the value of a setting that `openmosix maintain` acts on.
    pub(crate) fn stored(&self, setting: &Setting) -> Result<String> {
        let path = self.store(setting);
        match fs::read_to_string(&path) {
            Ok(text) => Ok(text.trim().into()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(setting.default.into()),
            Err(error) => Err(Error::io(path, error)),
        }
    }

    fn store(&self, setting: &Setting) -> PathBuf {
        self.path("run/openmosix").join(setting.name)
    }

    /// The settings that this kernel has, each with its value.
    pub fn settings(&self) -> Result<Vec<(&'static Setting, String)>> {
        self.require_openmosix()?;
        let there = ALL.iter().filter(|it| **it == GUESTS || self.hpc(it.file()).exists());
        there.map(|setting| Ok((setting, self.setting(setting)?))).collect()
    }

    /// Those settings of node `id` that it tells others, each with its value.
    pub fn settings_of(&self, id: u16) -> Result<Vec<(&'static Setting, String)>> {
        self.require_up(id)?;
        let file = |setting: &Setting| format!("nodes/{id}/{}", setting.name);
        // A node's file `guests` is the number of its guests.
        let told = ALL.iter().filter(|it| **it != GUESTS && self.hpc(file(it)).exists());
        told.map(|setting| Ok((setting, self.read_hpc(file(setting))?))).collect()
    }
}

/// A file that is not there is a setting that this kernel does not have.
fn missing(setting: &Setting, error: Error) -> Error {
    match error {
        Error::Io { source, .. } if source.kind() == ErrorKind::NotFound => {
            Error::Missing(setting.name.into())
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake::Tree;

    fn parse(name: &str, text: &str) -> std::result::Result<String, String> {
        find(name).unwrap().parse(text)
    }

    #[test]
    fn values() {
        assert_eq!(parse("stay", "yes").as_deref(), Ok("1"));
        assert_eq!(parse("stay", "0").as_deref(), Ok("0"));
        assert_eq!(parse("llimitmode", "guests").as_deref(), Ok("2"));
        assert_eq!(parse("llimitmode", "2").as_deref(), Ok("2"));
        assert_eq!(parse("slow-decay", "0975").as_deref(), Ok("975"));
        assert_eq!(parse("export", "RO, 2").as_deref(), Ok("ro,root_squash,2"));
        assert_eq!(parse("trustuids", "None").as_deref(), Ok("none"));
        assert_eq!(parse("trustuids", "4 2, 3").as_deref(), Ok("2-4"));
        let wrong = |name, text| parse(name, text).unwrap_err();
        assert!(wrong("trustuids", "beta").starts_with("trustuids must be all, none or node"));
        assert_eq!(wrong("stay", "maybe"), "stay must be yes or no, not 'maybe'");
        assert_eq!(wrong("balance", "2"), "balance must be one of off, on, exec, not '2'");
        assert_eq!(
            wrong("slow-decay", "1001"),
            "slow-decay must be a number from 0 to 1000, not '1001'"
        );
        assert_eq!(
            wrong("decay-interval", "0"),
            "decay-interval must be a number from 1 to 3600, not '0'"
        );
        assert_eq!(
            wrong("maxguests", "65536"),
            "maxguests must be a number from 0 to 65535, not '65536'"
        );
    }

    #[test]
    fn what_is_shown_can_be_written() {
        for (setting, kernel) in System::at(Tree::cluster().root()).settings().unwrap() {
            let shown = setting.show(&kernel);
            assert_eq!(setting.parse(&shown).as_ref(), Ok(&kernel), "{}", setting.name);
        }
    }

    #[test]
    fn the_kernel_is_told() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        let block = find("block").unwrap();
        assert_eq!(system.setting(block).unwrap(), "0");
        system.set(block, "1").unwrap();
        assert_eq!(tree.read("proc/hpc/admin/block"), "1\n");
        let names: Vec<_> = system.settings().unwrap().iter().map(|(it, _)| it.name).collect();
        assert!(names.contains(&"fast-decay") && !names.contains(&"nomfs"), "{names:?}");
        let error = system.set(find("nomfs").unwrap(), "1").unwrap_err();
        assert_eq!(error.to_string(), "the running kernel does not support nomfs");
    }
}
