// SPDX-License-Identifier: GPL-2.0-only
//! `/v1/events`: server-sent events from this node and, for the administrator, from its peers.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::{StreamExt, iter, poll_fn};
use mosix::document::Document;
use mosix::event::Event;
use mosix::{System, stay};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use crate::api::Parameters;
use crate::caller::Caller;
use crate::events::{Cursor, Start, now_ms};
use crate::failure::{Failure, Result};
use crate::guard::{Channel, SignedIn, bearer};
use crate::peer::Subscription;
use crate::scan;
use crate::state::{Daemon, lock};

/// The interval of the comments that keep an idle stream open.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The interval at which a stream connects to new peers, and to peers that it has lost.
const RECONNECT: Duration = Duration::from_secs(3);
/// The number of events that are buffered for a client. Beyond it, they wait in the logs.
const BUFFER: usize = 64;

/// The time before a disconnect from which a resumed stream repeats the events of other nodes. They
/// may have been on their way.
const OVERLAP: Duration = Duration::from_secs(30);

/// Carries events to the response: each with its source, and whether that is this node.
type Sender = mpsc::Sender<(u16, Event, bool)>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventQuery {
    /// The number of past events of each node that the stream starts with.
    #[serde(default)]
    backlog: usize,
}

#[derive(Serialize)]
struct Report<'a> {
    /// The node that has logged the event. For a migration, this is the home node.
    source: u16,
    #[serde(flatten)]
    event: &'a Event,
    /// The reason as a sentence, if it is a stay reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    stay: Option<String>,
}

fn to_sse(source: u16, event: &Event) -> sse::Event {
    let reason = if let Event::Migration(it) = event { it.reason.as_deref() } else { None };
    let stay = reason.filter(|it| stay::meaning(it).is_some()).map(|it| stay::sentence([it]));
    let document = json!(Document { name: "event", value: &Report { source, event, stay } });
    sse::Event::default().data(document.to_string())
}

/// Parses an event id: the position in this node's log, and the time at which the event was sent.
fn parse_id(id: &str) -> Option<(Cursor, Duration)> {
    let [boot, seq, time_ms] = id.split('/').collect::<Vec<_>>()[..] else { return None };
    let age = Duration::from_millis(now_ms().saturating_sub(time_ms.parse().ok()?));
    Some((Cursor { boot: boot.into(), seq: seq.parse().ok()? }, age))
}

pub async fn events(
    State(daemon): State<Arc<Daemon>>,
    SignedIn(caller): SignedIn,
    Parameters(query): Parameters<EventQuery>,
    Extension(channel): Extension<Channel>,
    headers: HeaderMap,
) -> Result<Response> {
    let permit = daemon.streams.acquire(caller.uid).ok_or_else(|| {
        Failure::new(StatusCode::TOO_MANY_REQUESTS, "too many event streams are open; close one")
    })?;
    let resumed = headers.get("last-event-id").and_then(|id| parse_id(id.to_str().ok()?));
    let (start, backlog, ago) = match resumed {
        Some((cursor, age)) => (Start::After(cursor), 0, age + OVERLAP),
        None => (
            Start::Backlog { count: query.backlog, ago: Duration::ZERO },
            query.backlog,
            Duration::ZERO,
        ),
    };
    let mut sent = daemon.events.cursor(&start);

    let (sender, mut receiver) = mpsc::channel(BUFFER);
    let mut tasks = JoinSet::new();
    if caller.is_admin() {
        let start = Start::Backlog { count: backlog, ago };
        tasks.spawn(follow_peers(Arc::clone(&daemon), start, Instant::now(), sender.clone()));
    }
    tasks.spawn(follow_local(Arc::clone(&daemon), caller, sent.clone(), sender));

    let secret = bearer(&headers).filter(|_| matches!(channel, Channel::Web(_))).map(String::from);
    // The keep-alive timer polls an idle stream, too.
    let stream = poll_fn(move |context| {
        // The response owns both, so a disconnect ends the tasks and frees the permit.
        let _owned = (&tasks, &permit);
        if secret
            .as_ref()
            .is_some_and(|it| lock(&daemon.sessions).owner(it, Instant::now()).is_none())
        {
            return Poll::Ready(None);
        }
        let Some((source, event, is_local)) = ready!(receiver.poll_recv(context)) else {
            return Poll::Ready(None);
        };
        if let Some((seq, _)) = event.stamp().filter(|_| is_local) {
            sent.seq = seq;
        }
        Poll::Ready(Some(to_sse(source, &event).id(format!(
            "{}/{}/{}",
            sent.boot,
            sent.seq,
            now_ms()
        ))))
    });
    // The first comment flushes the headers.
    let stream = iter([sse::Event::default().comment("connected")]).chain(stream);
    let stream = Sse::new(stream.map(Ok::<_, Infallible>));
    Ok(stream.keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response())
}

async fn sees_others(daemon: &Daemon, caller: &Caller) -> bool {
    let system = daemon.system.clone();
    let check = move || Ok(scan::sees_other_users(&system));
    caller.is_admin() || caller.impersonate(check).await.unwrap_or(false)
}

async fn follow_local(daemon: Arc<Daemon>, caller: Arc<Caller>, mut cursor: Cursor, to: Sender) {
    loop {
        let batch = daemon.events.next(&mut cursor).await;
        let (me, sees_others) = (daemon.me(), sees_others(&daemon, &caller).await);
        for event in batch {
            if !sees_others && event.process().is_some_and(|it| it.uid != caller.uid) {
                continue;
            }
            if to.send((me, event, true)).await.is_err() {
                return;
            }
        }
    }
}

/// Keeps a subscription to every peer that is up, from `start`, which is relative to `opened`.
async fn follow_peers(daemon: Arc<Daemon>, start: Start, opened: Instant, to: Sender) {
    let cursors = Arc::new(std::sync::Mutex::new(HashMap::<u16, Cursor>::new()));
    let (mut tasks, mut running) = (JoinSet::new(), HashMap::<u16, AbortHandle>::new());
    loop {
        while tasks.try_join_next().is_some() {}
        running.retain(|_, task| !task.is_finished());
        let me = daemon.me();
        for node in daemon.read(System::nodes_up).await.unwrap_or_default() {
            if node == me || running.contains_key(&node) {
                continue;
            }
            let resumed = lock(&cursors).get(&node).cloned().map(Start::After);
            let start = resumed.unwrap_or_else(|| start.clone());
            let (daemon, cursors, to) = (Arc::clone(&daemon), Arc::clone(&cursors), to.clone());
            let follow = async move {
                let mut subscription =
                    Subscription::open(&daemon, node, &start, opened).await.ok()?;
                while let Ok((batch, cursor)) = subscription.next().await {
                    // This node reports membership changes itself.
                    for event in batch.into_iter().filter(|event| !matches!(event, Event::Node(_)))
                    {
                        to.send((node, event, false)).await.ok()?;
                    }
                    lock(&cursors).insert(node, cursor);
                }
                Some(())
            };
            running.insert(node, tasks.spawn(follow));
        }
        tokio::time::sleep(RECONNECT).await;
    }
}
