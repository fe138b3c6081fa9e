// SPDX-License-Identifier: GPL-2.0-only
//! The table of nodes that `mosctl` and `mosmon --once` print.

use mosix::node::Node;
use mosix::yard::Yard;

use crate::output::{Table, bytes, or_dash};

/// The columns that there always are.
const LEGEND: [&str; 12] = [
    ">ID", "ADDRESS", "STATUS", ">CPUS", ">SPEED", ">LOAD", ">UTIL", ">GUESTS", ">FREE", ">MEMORY",
    ">AGE", "FITS",
];

/// The state of a node in words, and whether its link is not encrypted.
fn status(node: &Node) -> String {
    let plain = node.plain.then_some("plain");
    let asleep = node.asleep.then_some("asleep");
    node.status.names().into_iter().chain(plain).chain(asleep).collect::<Vec<_>>().join(",")
}

/// A row for each node; loads by the yardstick. Names come last, if the kernel tells any.
pub fn table(nodes: &[Node], yard: Yard) -> Table {
    let names = nodes.iter().any(|node| node.name.is_some());
    let mut table = Table::new(&[&LEGEND[..], if names { &["NAME"] } else { &[] }].concat());
    for node in nodes {
        let facts = [
            node.id.to_string(),
            node.address.to_string(),
            status(node),
            or_dash(node.cpus),
            or_dash(node.speed),
            or_dash(node.load.map(|load| yard.load(load))),
            or_dash(node.util.map(|util| format!("{util}%"))),
            or_dash(node.guests),
            or_dash(node.mem.map(bytes)),
            or_dash(node.tmem.map(bytes)),
            or_dash(node.age.map(|ms| format!("{:.1}s", ms as f64 / 1e3))),
            or_dash(node.fits.as_ref()),
        ];
        table.row(facts.into_iter().chain(names.then(|| or_dash(node.name.as_ref()))));
    }
    table
}
