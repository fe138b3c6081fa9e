// SPDX-License-Identifier: GPL-2.0-only
//! Host names in the configuration. A name that does not resolve is skipped and tried again later.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::path::Path;

use crate::error::{Error, Result};
use crate::map::Map;
use crate::system::System;
use crate::table::{self, Table};
use crate::{host, setup, text};

/// The outcome of looking up host names: the address of each name, if it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lookups(BTreeMap<String, Option<IpAddr>>);

impl Lookups {
    /// Returns the names that did not resolve.
    pub fn failed(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, address)| address.is_none()).map(|(name, _)| name.as_str())
    }

    fn look_up(&mut self, name: &str) -> Option<IpAddr> {
        *self.0.entry(name.into()).or_insert_with(|| table::address(name).ok())
    }

    /// Returns the addresses to join through, without those of this machine, so that all nodes can
    /// have the same list. A malformed address is an error.
    pub fn join(&mut self, words: &[String]) -> Result<Vec<IpAddr>> {
        let mine = setup::own_addresses()?;
        let mut addresses = vec![];
        for word in words {
            let address = match host::is_name(word) {
                // Debian maps the name of the machine itself to 127.0.1.1.
                true => self.look_up(word).filter(|address| !address.is_loopback()),
                false => Some(table::address(word)?),
            };
            addresses.extend(address.filter(|it| !mine.contains(it) && !addresses.contains(it)));
        }
        Ok(addresses)
    }

    /// Reads a map file, and returns it with the nodes that have host names.
    ///
    /// A node whose name does not resolve keeps its address in `old`, because the kernel ends the
    /// guests of a node that leaves the map. Without such an address it is omitted.
    pub fn map(&mut self, path: &Path, old: &Map) -> Result<(Map, Vec<u16>)> {
        let content = text::decode(&fs::read(path).map_err(|error| Error::io(path, error))?);
        let fields = |line: &str| -> Vec<String> {
            let entry = line.split('#').next().unwrap_or_default();
            entry.split_whitespace().map(str::to_string).collect()
        };
        let is_alias = |count: &str| count == "0" || count.eq_ignore_ascii_case("ALIAS");
        let is_named = |line: &[String]| matches!(line, [_, name, count] if host::is_name(name) && (count == "1" || is_alias(count)));
        let mut lines: Vec<Vec<String>> = content.lines().map(fields).collect();
        let resolved: Vec<IpAddr> =
            lines.iter().filter(|it| is_named(it)).filter_map(|it| self.look_up(&it[1])).collect();
        let (mut named, mut skipped) = (vec![], vec![]);
        for line in lines.iter_mut().filter(|it| is_named(it)) {
            let [id, name, count] = &mut line[..] else { continue };
            let number = id.parse().ok();
            named.extend(number);
            let previous = number.filter(|_| !is_alias(count)).and_then(|id| old.address(id));
            if let Some(address) =
                self.look_up(name).or(previous.filter(|it| !resolved.contains(it)))
            {
                *name = address.to_string();
            } else {
                skipped.extend((!is_alias(count)).then(|| id.clone()));
                line.clear();
            }
        }
        // Empty lines keep the line numbers of error messages right.
        let kept = lines.iter().map(|line| match &line[..] {
            [id, _, count] if is_alias(count) && skipped.contains(id) => String::new(),
            fields => fields.join(" "),
        });
        Ok((table::read_map(path, kept.collect::<Vec<_>>().join("\n").as_bytes())?, named))
    }
}

/// Returns whether two maps differ at most in the entries of the `named` nodes.
fn differ_only_in(old: &Map, new: &Map, named: &[u16]) -> bool {
    let entries = |map: &Map| -> BTreeSet<(u16, Option<IpAddr>)> {
        let ids = map.nodes.iter().flat_map(|range| range.first..=range.last());
        let aliases = map.aliases.iter().map(|alias| (alias.id, Some(alias.address)));
        ids.map(|id| (id, map.address(id)))
            .chain(aliases)
            .filter(|it| !named.contains(&it.0))
            .collect()
    };
    entries(old) == entries(new)
}

impl System {
    /// Looks the configured host names up again, and updates the kernel's table. `last` is the
    /// result of the previous call. No node that is up is affected, and a map file whose other
    /// entries have been edited waits for `mosctl apply`.
    pub fn refresh_names(&self, last: &Lookups) -> Result<Lookups> {
        if self.me()?.is_none() {
            return Ok(last.clone());
        }
        let conf = self.conf(None)?;
        let mut joins = Lookups::default();
        let names: Vec<String> = conf.join.iter().filter(|it| host::is_name(it)).cloned().collect();
        let wanted = joins.join(&names)?;
        let map_path = self.map_path(&conf).ok().flatten();
        let known = self.table()?.map;
        let map = map_path.map(|path| Lookups::default().map(&path, &known)).transpose()?;

        // The lookups may have taken seconds.
        let old = self.table()?;
        let mut new = old.clone();
        for (name, address) in &mut joins.0 {
            let previous = last.0.get(name).copied().flatten();
            // The last known address stays while the name service is down.
            *address = address.or(previous);
            new.join.retain(|it| Some(*it) != previous || previous == *address);
        }
        for address in wanted {
            if !new.join.contains(&address) {
                new.join.push(address);
            }
        }
        if let Some((map, named)) = map.filter(|(_, named)| !named.is_empty())
            && differ_only_in(&old.map, &map, &named)
            && self.keeps_links(&old, &map)?
        {
            new.map = map;
        }
        if new != old {
            self.reconfigure(&new)?;
        }
        Ok(joins)
    }

    /// Returns whether `map` leaves the entries of this node and of all nodes that are up as they
    /// are. The kernel ends the connections, and thus the guests, of a node whose entry changes.
    fn keeps_links(&self, table: &Table, map: &Map) -> Result<bool> {
        for id in self.nodes_up()? {
            let is_kept = match map.contains(id) {
                true => map.address(id) == Some(self.address(id)?),
                false => !table.map.contains(id) && map.owner(self.address(id)?).is_none(),
            };
            if !is_kept {
                return Ok(false);
            }
        }
        Ok(map.contains(table.me))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake::Tree;

    /// The C library refuses this name without asking a server.
    const UNKNOWN: &str = "no..name";

    #[test]
    fn an_unknown_name_is_skipped() {
        let mut lookups = Lookups::default();
        let words = [UNKNOWN, "10.0.0.1", "localhost", "10.0.0.1"].map(String::from);
        assert_eq!(lookups.join(&words).unwrap(), [IpAddr::from([10, 0, 0, 1])]);
        assert_eq!(lookups.failed().collect::<Vec<_>>(), [UNKNOWN]);
        assert!(lookups.join(&["10.0.1".into()]).is_err());
    }

    #[test]
    fn a_map_loses_the_node_and_its_aliases() {
        let tree = Tree::new();
        let path = tree.root().join("map");
        tree.write("map", &format!("2 10.9.0.2 ALIAS\n1 10.0.0.1 1\n2 {UNKNOWN} 1 # off\n"));
        let read = || Lookups::default().map(&path, &Map::default());
        assert_eq!(read().unwrap().0.to_string(), "1 10.0.0.1 1\n");
        tree.write("map", &format!("1 {UNKNOWN} 1\n2 {UNKNOWN} 2\n"));
        let error = read().unwrap_err().to_string();
        assert!(error.contains("line 2: a range requires an IP address"), "{error}");
    }

    /// Returns the kernel's map after a refresh with this map file. Node 3 is down.
    fn refreshed(file: &str) -> Vec<Option<String>> {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        tree.write("etc/openmosix.map", file);
        system.refresh_names(&Lookups::default()).unwrap();
        let map = system.table().unwrap().map;
        (2..=4).map(|id| map.address(id).map(|it| it.to_string())).collect()
    }

    #[test]
    fn a_failed_lookup_changes_no_entry() {
        let before = refreshed("1 10.0.0.1 3\n");
        assert_eq!(refreshed(&format!("1 10.0.0.1 1\n2 {UNKNOWN} 1\n3 10.0.0.3 1\n")), before);
        assert_eq!(refreshed(&format!("1 10.0.0.1 2\n3 {UNKNOWN} 1\n")), before);
    }

    #[test]
    fn only_host_names_change_the_map() {
        let map = |text| Map::parse(text, |_| Err(String::new())).unwrap();
        let (old, moved) = (map("1 10.0.0.1 3"), map("1 10.0.0.1 2\n3 10.0.0.9 1"));
        assert!(differ_only_in(&old, &moved, &[3]) && !differ_only_in(&old, &moved, &[2]));
        let edited = format!("1 10.0.0.1 2\n3 {UNKNOWN} 1\n4 10.0.0.4 1\n");
        assert_eq!(refreshed(&edited), refreshed("1 10.0.0.1 3\n"));
    }
}
