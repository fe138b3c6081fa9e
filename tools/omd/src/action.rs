// SPDX-License-Identifier: GPL-2.0-only
//! Actions: each runs one of the command-line tools as the calling user.

use std::process::Stdio;
use std::sync::Arc;

use mosix::document::Document;
use mosix::system::ROOT_VARIABLE;
use mosix::{Error, Exit, Place, why};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

use crate::caller::Caller;
use crate::failure::{Failure, Result};
use crate::state::Daemon;

/// The time for which a tool waits for a migration or a drain. The kernel continues afterwards.
const TIMEOUT: &str = "--timeout=120";
/// The maximum size of a tool's output. The user controls the tool, and could make it print forever.
const MAX_OUTPUT: u64 = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Goto(Place),
    Balance,
    Lock,
    Unlock,
    Checkpoint,
    Why,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Action {
    Process(u32, Operation),
    Drain,
    Resume,
}

impl Action {
    /// Returns the tool, and its arguments separated by spaces.
    fn command_line(self) -> (&'static str, String) {
        match self {
            Self::Process(pid, operation) => match operation {
                Operation::Goto(to) => ("migrate", format!("{pid} {} {TIMEOUT}", to.number())),
                Operation::Balance => ("migrate", format!("{pid} balance {TIMEOUT}")),
                Operation::Checkpoint => ("migrate", format!("{pid} checkpoint --json")),
                Operation::Lock => ("mosctl", format!("lock {pid}")),
                Operation::Unlock => ("mosctl", format!("unlock {pid}")),
                Operation::Why => ("mosctl", format!("why {pid} --json")),
            },
            Self::Drain => ("openmosix", format!("drain {TIMEOUT}")),
            Self::Resume => ("openmosix", "resume".into()),
        }
    }

    pub fn is_query(self) -> bool {
        matches!(self, Self::Process(_, Operation::Why))
    }
}

/// Runs an action on this node, and returns its document.
pub async fn run(daemon: &Arc<Daemon>, caller: &Caller, action: Action) -> Result<Value> {
    let quota = if action.is_query() { &daemon.queries } else { &daemon.actions };
    let permit = quota.acquire(caller.uid).ok_or_else(Failure::busy)?;
    let (tool, arguments) = action.command_line();
    if !action.is_query() {
        daemon.log(&format!("user {} runs {tool} {arguments}", caller.uid));
    }
    let mut command = caller.command(&daemon.tools.join(tool));
    command.args(arguments.split(' ')).env(ROOT_VARIABLE, daemon.system.path(""));
    // A task of its own finishes the action even if the client disconnects.
    let finished = tokio::spawn(async move {
        let _permit = permit;
        output(command).await
    });
    let (code, out, errors) = finished
        .await
        .map_err(Failure::internal)?
        .map_err(|error| Failure::internal(format!("cannot run {tool}: {error}")))?;
    match code {
        Some(0) => to_document(action, &out),
        Some(code) => Err(to_failure(action, code, tool, &errors)),
        None => Err(Failure::internal(format!("{tool} was killed by a signal"))),
    }
}

async fn read_limited(pipe: Option<impl AsyncRead + Unpin>) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(MAX_OUTPUT).read_to_end(&mut bytes).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the exit status, standard output and standard error of a command.
async fn output(mut command: Command) -> std::io::Result<(Option<i32>, String, String)> {
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (out, errors) =
        tokio::join!(read_limited(child.stdout.take()), read_limited(child.stderr.take()));
    Ok((child.wait().await?.code(), out?, errors?))
}

fn to_failure(action: Action, code: i32, tool: &str, errors: &str) -> Failure {
    // Progress reports precede the error, which can have several lines.
    let prefix = format!("\n{tool}: ");
    let errors = format!("\n{errors}");
    let message = errors.rsplit(&prefix).next().unwrap_or_default().trim();
    match action {
        Action::Process(pid, _) if message == Error::NoProcess(pid).to_string() => {
            Error::NoProcess(pid).into()
        }
        Action::Process(pid, _)
            if code == Exit::NotPermitted as i32 && message.starts_with("/proc/") =>
        {
            Failure::forbidden(format!("only its owner or root can control process {pid}"))
        }
        _ => Failure::of_exit(code, message),
    }
}

fn to_document(action: Action, out: &str) -> Result<Value> {
    if !matches!(action, Action::Process(_, Operation::Why | Operation::Checkpoint)) {
        return Ok(json!(Document { name: "result", value: &json!({ "message": out.trim() }) }));
    }
    let mut document: serde_json::Map<String, Value> =
        serde_json::from_str(out).map_err(Failure::internal)?;
    if let Some(account) = document.get("why") {
        let decisions = account["decided"].as_array().into_iter().flatten();
        let meanings = decisions
            .chain([account])
            .filter_map(|it| it["why"].as_str())
            .filter_map(|word| Some((word.to_string(), why::meaning(word)?.into())))
            .collect();
        document.insert("meanings".into(), Value::Object(meanings));
    }
    Ok(document.into())
}
