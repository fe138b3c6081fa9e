// SPDX-License-Identifier: GPL-2.0-only
//! Names of nodes. Each node tells the others the name of its host; wherever people give the number
//! of a node they may give its name instead, short or full, in any case.

use std::collections::BTreeSet;

use crate::error::{Error, Result};
use crate::nodes::Nodes;
use crate::place::Place;
use crate::system::System;

/// The names of all nodes that have told one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names(Vec<(u16, String)>);

impl Names {
    /// The node of that name, or `None`. Two nodes of the same name are an error that has both
    /// numbers.
    pub fn find(&self, word: &str) -> Result<Option<u16>> {
        let word = word.strip_suffix('.').unwrap_or(word);
        let with = |same: fn(&str, &str) -> bool| -> Vec<u16> {
            self.0.iter().filter(|(_, name)| same(name, word)).map(|(id, _)| *id).collect()
        };
        let mut found = with(str::eq_ignore_ascii_case);
        if found.is_empty() {
            found = with(is_short_for);
        }
        match found[..] {
            [] => Ok(None),
            [id] => Ok(Some(id)),
            _ => Err(Error::Usage(format!(
                "{} share the name '{word}'; use the node number, or rename one with hostnamectl",
                list(&found)
            ))),
        }
    }

    /// The name of a node.
    pub fn of(&self, id: u16) -> Option<&str> {
        self.0.iter().find(|(it, _)| *it == id).map(|(_, name)| name.as_str())
    }

    /// A node as people read it: `node 2 (beta)`, or `node 2` if it has told no name.
    pub fn node(&self, id: u16) -> String {
        self.of(id).map_or_else(|| format!("node {id}"), |name| format!("node {id} ({name})"))
    }

    /// Names that several nodes have, each with their numbers.
    pub fn shared(&self) -> Vec<(&str, Vec<u16>)> {
        let mut shared = vec![];
        for (index, (_, name)) in self.0.iter().enumerate() {
            let same = |(_, other): &&(u16, String)| other.eq_ignore_ascii_case(name);
            if !self.0[..index].iter().any(|it| same(&it)) {
                let ids: Vec<u16> = self.0.iter().filter(same).map(|(id, _)| *id).collect();
                shared.push((name.as_str(), ids));
            }
        }
        shared.retain(|(_, ids)| ids.len() > 1);
        shared
    }
}

/// Whether one of two names is the first part of the other one.
fn is_short_for(name: &str, word: &str) -> bool {
    let ((short, domain), (other, other_domain)) = (parts(name), parts(word));
    short.eq_ignore_ascii_case(other) && (domain.is_none() || other_domain.is_none())
}

fn parts(name: &str) -> (&str, Option<&str>) {
    name.split_once('.').map_or((name, None), |(short, domain)| (short, Some(domain)))
}

/// Nodes in a sentence: `nodes 1, 2 and 3`.
pub fn list(ids: &[u16]) -> String {
    let words: Vec<String> = ids.iter().map(u16::to_string).collect();
    match &words[..] {
        [] => "no nodes".into(),
        [id] => format!("node {id}"),
        [first @ .., last] => format!("nodes {} and {last}", first.join(", ")),
    }
}

impl System {
    /// The name that a node has told.
    pub fn name(&self, id: u16) -> Option<String> {
        // An older kernel has no such file.
        self.read_hpc(format!("nodes/{id}/name")).ok().filter(|name| !name.is_empty())
    }

    /// The names of all nodes; none while openMosix is off.
    pub fn names(&self) -> Names {
        let ids: Vec<u16> = self.numbered("proc/hpc/nodes").unwrap_or_default();
        Names(ids.into_iter().filter_map(|id| Some((id, self.name(id)?))).collect())
    }

    /// The number of the node that a word on a command line means: a number, a name or an address.
    /// A number is not looked up.
    pub fn node_id(&self, word: &str) -> Result<u16> {
        let word = word.trim();
        match word.parse() {
            Ok(0) => Err(unknown(word, "")),
            Ok(id) => Ok(id),
            Err(_) => self.named(word, ""),
        }
    }

    /// The place that a word on a command line means: `home`, or a node as for
    /// [`System::node_id`].
    pub fn place(&self, word: &str) -> Result<Place> {
        word.trim().parse().or_else(|_| self.named(word.trim(), "'home', ").map(Place::Node))
    }

    /// The nodes that a list on a command line means, such as `1,3-5,beta`.
    pub fn node_set(&self, list: &str) -> Result<Nodes> {
        let mut ids = BTreeSet::new();
        for word in list.split(',') {
            match word.trim().parse::<Nodes>() {
                Ok(nodes) => ids.extend(nodes.ids()),
                // A name may have hyphens and digits, too.
                Err(_) if word.contains(char::is_alphabetic) => {
                    ids.insert(self.named(word.trim(), "")?);
                }
                Err(what) => return Err(Error::Usage(what)),
            }
        }
        Ok(Nodes::from(ids))
    }

    fn named(&self, word: &str, or: &str) -> Result<u16> {
        self.me()?.ok_or(Error::Off)?;
        match self.whois(word) {
            Ok(node) => Ok(node.id),
            Err(Error::NotFound(_)) => Err(unknown(word, or)),
            Err(other) => Err(other),
        }
    }
}

fn unknown(word: &str, or: &str) -> Error {
    Error::Usage(format!("'{word}' is not {or}a node number from 1 to 65535 or a known node name"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake::Tree;

    /// A cluster whose nodes have these names.
    fn named(names: [&str; 3]) -> Tree {
        let tree = Tree::cluster();
        for (id, name) in (1..).zip(names) {
            tree.write(&format!("proc/hpc/nodes/{id}/name"), &format!("{name}\n"));
        }
        tree
    }

    #[test]
    fn names_stand_for_numbers() {
        let tree = named(["alpha.example.org", "Beta", "node-3"]);
        let system = System::at(tree.root());
        for (word, id) in [
            ("alpha", 1),
            ("ALPHA.example.ORG.", 1),
            ("beta", 2),
            ("beta.example.org", 2),
            (" node-3 ", 3),
            ("2", 2),
            ("10.0.0.3", 3),
            ("77", 77),
        ] {
            assert_eq!(system.node_id(word).unwrap(), id, "{word}");
        }
        for word in ["alpha.invalid", "alph", "0", "70000", "-1", ""] {
            let error = system.node_id(word).unwrap_err();
            assert!(matches!(error, Error::Usage(_)), "{word}: {error}");
        }
        assert_eq!(system.place("home").unwrap(), Place::Home);
        assert_eq!(system.place("Alpha").unwrap(), Place::Node(1));
        assert_eq!(system.node_set("node-3,1-2").unwrap().to_string(), "1-3");
        assert!(system.node_set("5-3").unwrap_err().to_string().contains("invalid range"));
        assert_eq!(system.names().node(2), "node 2 (Beta)");
        assert_eq!(system.names().node(4), "node 4");
        assert_eq!(system.node(2).unwrap().name.as_deref(), Some("Beta"));
        system.switch_off().unwrap();
        assert!(matches!(system.node_id("alpha"), Err(Error::Off)));
    }

    #[test]
    fn a_name_that_two_nodes_have_is_refused() {
        let tree = named(["alpha", "ALPHA", "alpha.example.org"]);
        let system = System::at(tree.root());
        let text = system.node_id("alpha").unwrap_err().to_string();
        assert!(
            text.starts_with("nodes 1 and 2 share the name 'alpha'; use the node number"),
            "{text}"
        );
        assert_eq!(system.node_id("alpha.example.org").unwrap(), 3);
        assert_eq!(system.names().shared(), [("alpha", vec![1, 2])]);
    }

    #[test]
    fn a_kernel_that_knows_no_names() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        assert_eq!(system.names(), Names::default());
        assert_eq!(system.names().node(2), "node 2");
    }
}
