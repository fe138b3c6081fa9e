// SPDX-License-Identifier: GPL-2.0-only
//! From a configuration to the kernel: who this node is, whom it knows, its settings.

use std::fs;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use crate::conf::Conf;
use crate::discovery;
use crate::error::{Error, Result};
use crate::interface;
use crate::key::{self, Key};
use crate::map::Map;
use crate::resolver::Lookups;
use crate::setting::{self, Setting};
use crate::sharing;
use crate::system::{System, replace};
use crate::table::Table;

/// The settings that configuration files have set since the boot. Each line has the name of a
/// setting and the path of the file that set it last.
const APPLIED: &str = "run/openmosix/applied";

/// The address by which others best know this machine: IPv4 if it has one.
pub fn own_address() -> Result<IpAddr> {
    let found = own_addresses()?.into_iter().find(|it| it.is_ipv4() || interface::is_host(it));
    found.ok_or_else(|| {
        Error::Me("this machine has no IP address that other nodes can reach".into())
    })
}

/// The number of the machine with this address, as in openMosix.
pub fn id_by_address(address: IpAddr) -> Result<u16> {
    let id = discovery::id_of(address);
    id.ok_or_else(|| {
        Error::Me(format!(
            "cannot derive a node number from {address}; set one with -p, or with id in \
             openmosix.conf"
        ))
    })
}

/// The number of this machine: the given one, or by its addresses in a map that came from `path`.
pub fn id_in_map(path: &Path, map: &Map, given: Option<u16>) -> Result<u16> {
    match given {
        Some(id) if map.contains(id) => Ok(id),
        Some(id) => Err(Error::format(path, format!("node {id} is not in the map"))),
        None => map.find_me(&own_addresses()?).map_err(|what| Error::format(path, what)),
    }
}

/// All addresses of this machine.
pub fn own_addresses() -> Result<Vec<IpAddr>> {
    interface::addresses()
        .map_err(|error| Error::io("cannot list the addresses of this machine", error))
}

impl System {
    /// Returns the map file that a configuration uses, if it uses one.
    pub(crate) fn map_path(&self, conf: &Conf) -> Result<Option<PathBuf>> {
        Ok(match &conf.map {
            Some(path) => Some(self.named_file(path)),
            None if conf.join.is_empty() && !conf.discover => Some(self.map_file()?),
            None => None,
        })
    }

    /// Returns the table that a configuration asks for, and the host names that it involves.
    pub fn table_of(&self, conf: &Conf) -> Result<(Table, Lookups)> {
        let mut lookups = Lookups::default();
        let (me, map) = match self.map_path(conf)? {
            Some(path) => {
                let old = self.table().map(|table| table.map).unwrap_or_default();
                let (map, _) = lookups.map(&path, &old)?;
                (id_in_map(&path, &map, conf.id)?, map)
            }
            None => {
                let by_address = || own_address().and_then(id_by_address);
                (conf.id.map_or_else(by_address, Ok)?, Map::default())
            }
        };
        let join = lookups.join(&conf.join)?;
        Ok((Table { me, map, join, closed: conf.closed }, lookups))
    }

    /// The key that a configuration names, and the one before it.
    pub fn key_of(&self, conf: &Conf) -> Result<Key> {
        let named = conf.key.as_ref().map(|path| self.named_file(path));
        self.with_old_key(Key::read(&named.unwrap_or_else(|| self.key_file()))?, conf)
    }

    /// This key for a node that also talks to those with the old one, if a configuration names one.
    pub(crate) fn with_old_key(&self, key: Key, conf: &Conf) -> Result<Key> {
        match &conf.old_key {
            Some(path) => Ok(key.after(Key::read(&self.named_file(path))?)),
            None => Ok(key),
        }
    }

    /// Where the key is, unless somebody says otherwise.
    pub fn key_file(&self) -> PathBuf {
        self.path(key::PATH)
    }

    /// Gives the kernel all settings of a configuration. Those that have been removed from its file
    /// since that was last applied get their defaults, and are returned.
    pub fn apply_settings(&self, conf: &Conf) -> Result<Vec<&'static Setting>> {
        let removed = match &conf.source {
            Some(source) => self.reset_removed(conf, &source.to_string_lossy())?,
            None => vec![],
        };
        conf.settings.iter().try_for_each(|(setting, value)| self.apply_setting(setting, value))?;
        Ok(removed)
    }

    /// Resets and returns the settings that the file `source` has set but no longer has, and
    /// records those that it has now.
    fn reset_removed(&self, conf: &Conf, source: &str) -> Result<Vec<&'static Setting>> {
        let path = self.path(APPLIED);
        let before = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            text => text.map_err(|error| Error::io(&path, error))?,
        };
        let (mut removed, mut after) = (vec![], String::new());
        for (name, file) in before.lines().filter_map(|line| line.split_once(' ')) {
            match setting::find(name) {
                Some(setting) if conf.settings.iter().any(|(given, _)| *given == setting) => (),
                Some(setting) if file == source => match self.set(setting, setting.default) {
                    // The record precedes the change, which this kernel may have rejected.
                    Err(Error::Missing(_)) => (),
                    result => removed.push(result.map(|()| setting)?),
                },
                _ => after.push_str(&format!("{name} {file}\n")),
            }
        }
        for (setting, _) in &conf.settings {
            after.push_str(&format!("{} {source}\n", setting.name));
        }
        if after != before {
            replace(&path, after.as_bytes(), 0o644)?;
        }
        Ok(removed)
    }

    fn apply_setting(&self, setting: &Setting, value: &str) -> Result<()> {
        match self.set(setting, value) {
            // A kernel without the cache forwards every lookup, which is safe for every value.
            Err(Error::Missing(_)) if setting.name == "cache" => Ok(()),
            // On an older kernel, guests never wait longer than the lowest limit.
            Err(Error::Missing(_)) if setting.name == "maxsleep" => Ok(()),
            // An older kernel only balances less well, and applies stricter limits.
            Err(Error::Missing(_)) if matches!(setting.name, "offload" | "exemptremote") => Ok(()),
            // A kernel without oMFS shares no files.
            Err(Error::Missing(_)) if setting.name == sharing::TRUST && !self.has_omfs() => Ok(()),
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake::Tree;

    fn table_of(tree: &Tree, conf: &str) -> Result<Table> {
        System::at(tree.root()).table_of(&Conf::parse(conf).unwrap()).map(|(table, _)| table)
    }

    #[test]
    fn map_or_join() {
        let tree = Tree::cluster();
        assert!(matches!(table_of(&tree, "id = 2"), Err(Error::NoMap(_))));
        let table = table_of(&tree, "id = 9\njoin = 10.0.0.1\nclosed = yes").unwrap();
        assert_eq!((table.me, table.map.is_empty(), table.closed), (9, true, true));
        tree.write("etc/openmosix.map", "1 10.0.0.1 3\n");
        assert_eq!(table_of(&tree, "id = 2").unwrap().map.len(), 3);
        assert!(
            table_of(&tree, "id = 9").unwrap_err().to_string().ends_with("9 is not in the map")
        );
        tree.write("etc/other.map", "9 10.0.0.9 1\n");
        let table = table_of(&tree, "id = 9\nmap = /etc/other.map\njoin = 10.0.0.1").unwrap();
        assert_eq!((table.map.len(), table.join.len()), (1, 1));
        assert!(table_of(&tree, "id = 9\njoin = 10.0.1").is_err());
        let table = table_of(&tree, "id = 9\njoin = 127.0.0.1, 10.0.0.1").unwrap();
        assert_eq!(table.join, [IpAddr::from([10, 0, 0, 1])], "not this machine");
    }

    #[test]
    fn numbers_by_address() {
        assert_eq!(id_by_address([10, 0, 1, 2].into()).unwrap(), 258);
        assert!(id_by_address([10, 0, 0, 0].into()).is_err());
        assert_eq!(id_by_address("fd00::1:102".parse().unwrap()).unwrap(), 258);
    }

    #[test]
    fn only_the_file_that_has_set_a_setting_resets_it() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        let apply = |file: &str, text: &str| {
            tree.write(file, text);
            let conf = system.conf(Some(&tree.root().join(file))).unwrap();
            let removed = system.apply_settings(&conf).unwrap();
            removed.iter().map(|setting| setting.name).collect::<Vec<_>>()
        };
        let value = |name: &str| tree.read(&format!("proc/hpc/admin/{name}"));
        tree.write("proc/hpc/admin/stay", "1\n");
        assert!(apply("main", "block = yes\nmaxguests = 3\nloadlimit = 200").is_empty());
        assert!(apply("other", "loadlimit = 300").is_empty());
        assert_eq!(apply("main", "maxguests = 4"), ["block"]);
        let values = ["block", "maxguests", "loadlimit", "stay"].map(value);
        assert_eq!(values, ["0\n", "4\n", "300\n", "1\n"]);

        tree.write("proc/hpc/admin/block", "1\n");
        assert_eq!(apply("main", ""), ["maxguests"]);
        assert_eq!(value("block"), "1\n", "a setting is reset only once");
    }

    #[test]
    fn maxsleep_is_applied_if_the_kernel_has_it() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        let conf = Conf::parse("maxsleep = 8 hours").unwrap();
        system.apply_settings(&conf).unwrap();
        assert_eq!(tree.read("proc/hpc/admin/maxsleep"), "28800\n");
        tree.remove("proc/hpc/admin/maxsleep");
        system.apply_settings(&conf).unwrap();
        system.apply_settings(&Conf::default()).unwrap();
    }

    #[test]
    fn settings_and_key() {
        let tree = Tree::cluster();
        tree.write_mode("root/key", "abc", 0o600);
        let conf = Conf::parse("block = yes\nmaxguests = 3\nkey = /root/key").unwrap();
        let system = System::at(tree.root());
        system.apply_settings(&conf).unwrap();
        assert_eq!(tree.read("proc/hpc/admin/block"), "1\n");
        assert_eq!(tree.read("proc/hpc/admin/maxguests"), "3\n");
        assert!(system.key_of(&conf).is_ok());
        assert!(system.key_of(&Conf::default()).is_err());
    }
}
