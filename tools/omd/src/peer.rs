// SPDX-License-Identifier: GPL-2.0-only
//! Requests between the daemons of a cluster. Each uses a connection of its own.

mod channel;
mod server;

use std::io;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use mosix::System;
use mosix::event::Event;
use mosix::process::Snapshot;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use self::channel::{Channel, Key};
pub use self::server::serve;
use crate::action::Action;
use crate::events::{Cursor, Start};
use crate::failure::{Failure, Result};
use crate::state::{Daemon, lock};

/// The time for the connection, the handshake and the request.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a daemon that has no answer yet sends a sign of life.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// The time after which a peer counts as silent.
const SILENCE: Duration = Duration::from_secs(15);
/// The time for a process list, even if the peer sends signs of life.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a process list, and of any other answer.
const MAX_LIST: usize = 32 << 20;
const MAX_ANSWER: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
enum Request {
    /// Answered with `Vec<Snapshot>`.
    Processes,
    /// Answered with the action's document.
    Act(Action),
    /// Answered repeatedly with a [`Batch`].
    Events(Start),
}

/// A message from the responder. `None` is a sign of life.
type Reply<T> = Option<Result<T>>;

/// Events, and the position after them.
type Batch = (Vec<Event>, Cursor);

/// The last valid keys for the channel, and the last error in reading them.
#[derive(Default)]
pub struct Keyring(Mutex<(Vec<Key>, Option<String>)>);

impl Keyring {
    /// Reads the keys, so that a new one applies at once. Like the kernel, the daemon keeps its keys
    /// while the configuration is invalid, and logs each new error.
    async fn current(&self, daemon: &Daemon) -> Result<Vec<Key>> {
        let read = |system: &System| Ok(system.key_of(&system.conf(None)?)?.derived("omd channel"));
        let read = daemon.read(read).await;
        let (keys, last_error) = &mut *lock(&self.0);
        match read {
            Ok(new) => (*keys, *last_error) = (new, None),
            Err(failure) => {
                if last_error.replace(failure.message.clone()).as_ref() != Some(&failure.message) {
                    daemon.log(&failure.message);
                }
                if keys.is_empty() {
                    return Err(failure);
                }
            }
        }
        Ok(keys.clone())
    }
}

/// A request that has been sent.
struct Call {
    node: u16,
    channel: Channel<TcpStream>,
}

fn unreachable(node: u16, error: &io::Error, port: u16) -> Failure {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, TimedOut, UnexpectedEof};
    let message = match error.kind() {
        ConnectionRefused => {
            format!("omd is not running on node {node}; run 'sudo systemctl start omd' there")
        }
        TimedOut => format!(
            "omd on node {node} does not answer; check that no firewall blocks TCP port {port}"
        ),
        UnexpectedEof | ConnectionReset | BrokenPipe => format!(
            "omd on node {node} refused the connection; check that both nodes have the same key, \
             and see 'journalctl -u omd' there"
        ),
        _ => format!("cannot reach omd on node {node}: {error}"),
    };
    let is_silent = error.kind() == TimedOut;
    Failure::new(
        if is_silent { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY },
        message,
    )
}

impl Call {
    /// Connects to `node`. `request` is called after the handshake.
    async fn send(
        daemon: &Daemon,
        node: u16,
        request: impl Fn() -> Request + Sync,
    ) -> Result<Self> {
        let look_up = move |system: &System| {
            system.require_up(node)?;
            system.address(node)
        };
        let address = daemon.read(look_up).await?;
        let keys = daemon.keyring.current(daemon).await?;
        let mut error = io::Error::from(io::ErrorKind::TimedOut);
        // During a key change, the peer may still have only the old key.
        for key in &keys {
            let connect = async {
                let stream = TcpStream::connect((address, daemon.peer_port)).await?;
                stream.set_nodelay(true)?;
                let mut channel = Channel::initiate(stream, key, node).await?;
                channel.send(&request()).await.map(|()| channel)
            };
            match timeout(CONNECT_TIMEOUT, connect).await {
                Ok(Ok(channel)) => return Ok(Self { node, channel }),
                Ok(Err(failed)) => error = failed,
                Err(_) => break,
            }
        }
        Err(unreachable(node, &error, daemon.peer_port))
    }

    fn broken(&self, cause: &str) -> Failure {
        let message = format!("no answer from omd on node {}: {cause}", self.node);
        Failure::new(StatusCode::BAD_GATEWAY, message)
    }

    fn silent(&self, cause: &str) -> Failure {
        Failure::new(StatusCode::GATEWAY_TIMEOUT, self.broken(cause).message)
    }

    async fn answer<T: DeserializeOwned>(&mut self, max: usize) -> Result<T> {
        loop {
            match timeout(SILENCE, self.channel.receive::<Reply<T>>(max)).await {
                Ok(Ok(None)) => (),
                Ok(Ok(Some(Ok(answer)))) => return Ok(answer),
                // A peer must not be able to report success this way, or to end the user's session.
                Ok(Ok(Some(Err(it)))) if !matches!(it.status, 400 | 402..600) => {
                    return Err(self.broken(&it.message));
                }
                Ok(Ok(Some(Err(failure)))) => return Err(failure),
                Ok(Err(error)) => return Err(self.broken(&error.to_string())),
                Err(_) => return Err(self.silent("the node is silent")),
            }
        }
    }
}

/// Returns the processes whose home is `node`.
pub async fn processes(daemon: &Daemon, node: u16) -> Result<Vec<Snapshot>> {
    let mut call = Call::send(daemon, node, || Request::Processes).await?;
    let answer = timeout(LIST_TIMEOUT, call.answer(MAX_LIST)).await;
    answer.unwrap_or_else(|_| Err(call.silent("reading /proc takes too long")))
}

/// Runs an action on `node`.
pub async fn act(daemon: &Daemon, node: u16, action: Action) -> Result<Value> {
    Call::send(daemon, node, || Request::Act(action)).await?.answer(MAX_ANSWER).await
}

/// The events of another node.
pub struct Subscription(Call);

impl Subscription {
    /// Subscribes from `start`, which is relative to the time `opened`.
    ///
    /// The nodes' clocks may differ, so the request has an age instead of a time. Both sides add
    /// the duration of the handshake: a delay can add earlier events, but cannot skip any.
    pub async fn open(daemon: &Daemon, node: u16, start: &Start, opened: Instant) -> Result<Self> {
        Call::send(daemon, node, || Request::Events(start.aged(opened))).await.map(Self)
    }

    pub async fn next(&mut self) -> Result<Batch> {
        self.0.answer(MAX_ANSWER).await
    }
}
