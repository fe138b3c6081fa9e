// SPDX-License-Identifier: GPL-2.0-only
//! `/metrics`. It needs no session, so it holds only totals and what `/proc/hpc` shows to all users.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use mosix::System;
use mosix::event::Event;
use mosix::node::Node;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::failure::{Failure, Result};
use crate::state::Daemon;

type Labeled<Metric> = Family<Vec<(&'static str, String)>, Metric>;
type Level = Gauge<u64, AtomicU64>;
type Fact = fn(&Node) -> Option<u64>;

/// The gauges that exist for every node of the cluster: name, help and value.
const NODE_GAUGES: [(&str, &str, Fact); 7] = [
    ("node_up", "Whether the node is reachable", |node| Some(node.up.into())),
    ("node_cpus", "Number of processors", |node| node.cpus.map(u64::from)),
    ("node_speed", "Speed of one processor; 10000 is the standard", |node| node.speed),
    ("node_load", "Load; 100 is one process per standard processor", |node| node.load),
    ("node_memory_size_bytes", "Total memory", |node| node.tmem),
    ("node_memory_free_bytes", "Memory available to processes", |node| node.mem),
    ("node_guests", "Number of guests", |node| node.guests),
];

/// The metrics that are computed from the kernel's events.
#[derive(Clone)]
pub struct Counters {
    migrations: Labeled<Counter>,
    bytes: Counter,
    freeze: Histogram,
    missed: Counter,
}

impl Default for Counters {
    fn default() -> Self {
        let migrations = Labeled::<Counter>::default();
        // A rate needs the series before its first increase.
        for result in ["ok", "failed"] {
            drop(migrations.get_or_create(&vec![("result", result.into())]));
        }
        Self {
            migrations,
            bytes: Counter::default(),
            freeze: Histogram::new(exponential_buckets(0.001, 4.0, 9)),
            missed: Counter::default(),
        }
    }
}

impl Counters {
    pub fn count(&self, event: &Event) {
        match event {
            Event::Migration(it) => {
                self.migrations.get_or_create(&vec![("result", it.result.clone())]).inc();
                self.bytes.inc_by(it.bytes);
                if it.reason.is_none() {
                    self.freeze.observe(it.freeze_us as f64 / 1e6);
                }
            }
            Event::Missed { count } => drop(self.missed.inc_by(*count)),
            Event::Exec(_) | Event::Node(_) => (),
        }
    }

    fn register(self, registry: &mut Registry) {
        registry.register("migrations", "Migrations of this node's processes", self.migrations);
        registry.register("migrated_bytes", "Memory sent by these migrations", self.bytes);
        registry.register("migration_freeze_seconds", "Freeze time of migrations", self.freeze);
        registry.register("events_missed", "Kernel events that omd has missed", self.missed);
    }
}

fn collect(system: &System, counters: Counters) -> mosix::Result<Registry> {
    let mut registry = Registry::with_prefix("openmosix");
    let nodes = system.nodes()?;
    for (name, help, fact) in NODE_GAUGES {
        let family = Labeled::<Level>::default();
        for (node, value) in nodes.iter().filter_map(|node| Some((node, fact(node)?))) {
            let name = node.name.clone().unwrap_or_default();
            family.get_or_create(&vec![("node", node.id.to_string()), ("name", name)]).set(value);
        }
        registry.register(name, help, family);
    }

    let guests = Labeled::<Level>::default();
    for guest in system.guests()? {
        guests
            .get_or_create(&vec![("home", guest.home.to_string()), ("command", guest.comm)])
            .inc();
    }
    registry.register("guests", "Guests on this node, by home node and program", guests);

    let away = Level::default();
    away.set(system.left()?.away);
    registry.register("processes_away", "Processes of this node that run elsewhere", away);

    let refused = Labeled::<Counter>::default();
    for (reason, count) in system.refused()? {
        refused.get_or_create(&vec![("reason", reason)]).inc_by(count);
    }
    registry.register("refused_connections", "Connections that the kernel has refused", refused);

    counters.register(&mut registry);
    Ok(registry)
}

pub async fn scrape(State(daemon): State<Arc<Daemon>>) -> Result<Response> {
    let counters = daemon.counters.clone();
    let registry = daemon.read(move |system| collect(system, counters)).await?;
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry).map_err(Failure::internal)?;
    Ok(([(header::CONTENT_TYPE, prometheus_text::CONTENT_TYPE)], text).into_response())
}
