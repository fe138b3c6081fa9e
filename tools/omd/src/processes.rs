// SPDX-License-Identifier: GPL-2.0-only
//! The process list of the cluster, merged from this node and its peers.
//!
//! Lists are fetched only on demand, with at most one fetch per source at a time. A request waits
//! for a source only briefly, and then uses its previous list or reports it as missing.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use mosix::process::Snapshot;
use mosix::{System, document, stay};
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::caller::Caller;
use crate::failure::{Failure, Result};
use crate::peer;
use crate::scan::Scanner;
use crate::state::{Daemon, lock};

/// The age at which the result of a fetch is discarded.
const MAX_AGE: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Source {
    /// This node, as a user sees it.
    Local(u32),
    Peer(u16),
}

#[derive(Default)]
struct Slot {
    /// The end time and the result of the last fetch: entries in JSON, separated by commas.
    last: Option<(Instant, Result<Arc<str>>)>,
    /// The start time of the running fetch, and a channel that closes when it ends.
    running: Option<(Instant, watch::Receiver<()>)>,
}

#[derive(Default)]
pub struct Sources {
    slots: Mutex<HashMap<Source, Slot>>,
    scanners: Mutex<HashMap<u32, Scanner>>,
}

impl Sources {
    /// Frees the lists that are too old to be used.
    pub fn expire(&self) {
        lock(&self.slots).retain(|_, slot| {
            slot.last.take_if(|(time, _)| time.elapsed() > MAX_AGE);
            slot.last.is_some() || slot.running.is_some()
        });
    }
}

/// An entry of `mps --json`, with the fields that a list of several nodes needs.
#[derive(Serialize)]
struct Entry<'a> {
    home: u16,
    #[serde(flatten)]
    process: &'a Snapshot,
    /// The stay reasons as a sentence.
    #[serde(skip_serializing_if = "Option::is_none")]
    stay: Option<String>,
}

/// A node whose processes are not in the list.
#[derive(Serialize)]
struct Missing {
    node: u16,
    /// The cause of the failure, or `None` while the answer is outstanding.
    reason: Option<String>,
}

fn to_entries(home: u16, processes: &[Snapshot]) -> Result<Arc<str>> {
    let entries: Vec<Entry<'_>> = processes
        .iter()
        .map(|process| {
            let reasons = process.cantmove.iter().map(String::as_str);
            let stay = (!process.cantmove.is_empty()).then(|| stay::sentence(reasons));
            Entry { home, process, stay }
        })
        .collect();
    let array = serde_json::to_string(&entries).map_err(Failure::internal)?;
    Ok(array[1..array.len() - 1].into())
}

/// Returns the processes of this node that `/proc` shows to `caller`.
pub async fn scan(daemon: &Daemon, caller: &Caller) -> Result<Vec<Snapshot>> {
    let scanner = lock(&daemon.sources.scanners).entry(caller.uid).or_default().clone();
    let system = daemon.system.clone();
    caller.impersonate(move || Ok(scanner.scan(&system)?)).await
}

/// Starts a fetch unless one is running or the last result is younger than `max_age`. Returns the
/// fetch if it is worth waiting for.
fn refresh(
    daemon: &Arc<Daemon>,
    caller: &Arc<Caller>,
    source: Source,
    node: u16,
    max_age: Duration,
) -> Option<(Instant, watch::Receiver<()>)> {
    let mut slots = lock(&daemon.sources.slots);
    let slot = slots.entry(source).or_default();
    if slot.last.as_ref().is_some_and(|(time, _)| time.elapsed() < max_age) {
        return None;
    }
    let running = slot.running.get_or_insert_with(|| {
        let (daemon, caller, (ended, end)) = (daemon.clone(), caller.clone(), watch::channel(()));
        tokio::spawn(async move {
            let processes = match source {
                Source::Local(_) => scan(&daemon, &caller).await,
                Source::Peer(node) => peer::processes(&daemon, node).await,
            };
            let last = Some((Instant::now(), processes.and_then(|list| to_entries(node, &list))));
            lock(&daemon.sources.slots).insert(source, Slot { last, running: None });
            drop(ended);
        });
        (Instant::now(), end)
    });
    let is_silent =
        matches!(&slot.last, Some((_, Err(it))) if it.status == StatusCode::GATEWAY_TIMEOUT);
    (!is_silent).then(|| running.clone())
}

/// Returns the document of `/v1/processes`. Only the administrator sees other nodes' processes,
/// because `/proc` shows them to no local user.
pub async fn document(
    daemon: &Arc<Daemon>,
    caller: &Arc<Caller>,
    wait: Duration,
    max_age: Duration,
) -> Result<String> {
    let me = daemon.me();
    let mut sources = vec![(Source::Local(caller.uid), me)];
    if caller.is_admin() {
        let peers = daemon.read(System::nodes_up).await?.into_iter().filter(|node| *node != me);
        sources.extend(peers.map(|node| (Source::Peer(node), node)));
    }
    daemon.sources.expire();
    let fetches: Vec<_> = sources
        .iter()
        .filter_map(|&(source, node)| refresh(daemon, caller, source, node, max_age))
        .collect();
    for (start, mut end) in fetches {
        // Counting from the start of the fetch delays only the first request for a silent node.
        let _ = timeout_at(start + wait, end.changed()).await;
    }

    let slots = lock(&daemon.sources.slots);
    let (mut lists, mut missing) = (Vec::new(), Vec::new());
    for (source, node) in sources {
        match slots.get(&source).and_then(|slot| slot.last.as_ref()) {
            Some((_, Ok(entries))) => lists.extend((!entries.is_empty()).then_some(&**entries)),
            Some((_, Err(it))) => missing.push(Missing { node, reason: Some(it.message.clone()) }),
            None => missing.push(Missing { node, reason: None }),
        }
    }
    Ok(format!(
        r#"{{"version":{},"processes":[{}],"missing":{}}}"#,
        document::VERSION,
        lists.join(","),
        serde_json::to_string(&missing).map_err(Failure::internal)?
    ))
}
