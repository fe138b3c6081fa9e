// SPDX-License-Identifier: GPL-2.0-only
//! Answers the requests of other nodes' daemons.

use std::io;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use mosix::{Error, System};
use serde::Serialize;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::channel::Channel;
use super::{CONNECT_TIMEOUT, HEARTBEAT, Reply, Request};
use crate::action::{self, Action};
use crate::caller::Caller;
use crate::failure::{Failure, Result};
use crate::processes;
use crate::state::Daemon;

const MAX_REQUEST: usize = 1024;

/// Serves one connection. A peer without the key gets no answer and causes no log message.
pub async fn serve(daemon: &Arc<Daemon>, stream: TcpStream, from: IpAddr) {
    let accepted = Instant::now();
    let Ok(Some((mut channel, request))) =
        timeout(CONNECT_TIMEOUT, accept(daemon, stream, from)).await
    else {
        return;
    };
    // The peer notices a failure to send by itself.
    let _ = match request {
        Request::Processes => {
            let list =
                async { processes::scan(daemon, &daemon.read(|_| Ok(admin())).await?).await };
            reply(&mut channel, list).await
        }
        Request::Act(action) => reply(&mut channel, act(daemon, from, action)).await,
        Request::Events(start) => {
            let mut cursor = daemon.events.cursor(&start.aged(accepted));
            let mut sent = reply(&mut channel, async { Ok(([(); 0], &cursor)) }).await;
            while sent.is_ok() {
                let batch = async { Ok((daemon.events.next(&mut cursor).await, cursor.clone())) };
                sent = reply(&mut channel, batch).await;
            }
            sent
        }
    };
}

async fn accept(
    daemon: &Daemon,
    stream: TcpStream,
    from: IpAddr,
) -> Option<(Channel<TcpStream>, Request)> {
    // An idle connection costs no file access.
    stream.readable().await.ok()?;
    // Like the kernel, a closed cluster admits only the addresses in its map.
    let table = daemon.read(System::table).await.ok();
    let me = table.filter(|table| !table.closed || table.map.owner(from).is_some())?.me;
    let keys = daemon.keyring.current(daemon).await.ok()?;
    let mut channel = Channel::respond(stream, &keys, me).await.ok()?;
    let request = channel.receive(MAX_REQUEST).await.ok()?;
    Some((channel, request))
}

/// Sends signs of life until `answer` is ready, and then the answer.
async fn reply<T: Serialize + Sync>(
    channel: &mut Channel<TcpStream>,
    answer: impl Future<Output = Result<T>>,
) -> io::Result<()> {
    let mut answer = pin!(answer);
    loop {
        let message: Reply<T> = tokio::select! {
            biased;
            answer = &mut answer => Some(answer),
            () = sleep(HEARTBEAT) => None,
            () = channel.closed() => return Err(io::ErrorKind::BrokenPipe.into()),
        };
        channel.send(&message).await?;
        if message.is_some() {
            return Ok(());
        }
    }
}

fn admin() -> Caller {
    Caller::look_up(mosix::user::myself(), nix::unistd::getegid().as_raw())
}

/// Returns the user as whom another node's administrator acts.
///
/// The node on which a process runs can make system calls in its name. Controlling a process of
/// root would therefore give that administrator root here, which only the `root` setting grants.
fn actor(system: &System, action: Action) -> mosix::Result<Result<Caller>> {
    let Action::Process(pid, _) = action else { return Ok(Ok(admin())) };
    // The kernel lets the owner of this file control the process.
    let owner = system.process(pid)?.path("goto").metadata().map_err(|_| Error::NoProcess(pid))?;
    let trusts_peers = system.number_hpc::<u8>("admin/root").is_ok_and(|root| root != 0);
    if owner.uid() == 0 && !trusts_peers && !action.is_query() {
        return Ok(Err(Failure::forbidden(format!(
            "process {pid} is privileged; control it on its home node, or run 'sudo mosctl set \
             root yes' there"
        ))));
    }
    Ok(Ok(Caller::look_up(owner.uid(), owner.gid())))
}

async fn act(daemon: &Arc<Daemon>, from: IpAddr, action: Action) -> Result<Value> {
    let caller = daemon.read(move |system| actor(system, action)).await??;
    if !action.is_query() {
        daemon.log(&format!("the administrator of {from} requests an action"));
    }
    action::run(daemon, &caller, action).await
}
