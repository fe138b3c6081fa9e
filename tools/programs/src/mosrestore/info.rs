// SPDX-License-Identifier: GPL-2.0-only
//! `mosrestore -I`: the contents of a checkpoint, and what prevents a restart.

use checkpoint::manifest::{self, Role};
use checkpoint::restart::{Obstacle, Restart};
use mosix::{Error, Result};
use serde::Serialize;

use crate::output::{Json, Table, bytes, printable};

/// The document of `--json`, which does not change with the stored format.
#[derive(Serialize)]
struct Info<'a> {
    /// Seconds since 1970.
    saved_at: i64,
    host: &'a str,
    kernel: &'a str,
    bytes: u64,
    processes: Vec<Process<'a>>,
    files: Vec<File>,
    obstacles: Vec<Obstacle>,
}

#[derive(Serialize)]
struct Process<'a> {
    pid: u32,
    /// 0 is the home node.
    node: u16,
    threads: usize,
    bytes: u64,
    command: &'a str,
}

#[derive(Serialize)]
struct File {
    path: String,
    role: &'static str,
    bytes: u64,
}

fn describe_process(process: &manifest::Process) -> Process<'_> {
    Process {
        pid: process.identity.id,
        node: process.placement.node,
        threads: process.threads.len(),
        bytes: process.memory.length,
        command: &process.command,
    }
}

fn describe_file(file: &manifest::File) -> File {
    let role = match file.role {
        Role::Program => "program",
        Role::Input => "input",
        Role::Output => "output",
        Role::Mutable => "read-write",
        Role::Deleted => "deleted",
        Role::Memory => "memory",
        Role::Other => "other",
    };
    File { path: file.path.to_string(), role, bytes: file.size }
}

/// Prints the description. Fails afterwards if the job cannot be restarted.
pub(super) fn show(restart: &Restart, json: &Json) -> Result<()> {
    let (checkpoint, manifest) = (&restart.checkpoint, &restart.checkpoint.manifest);
    let info = Info {
        saved_at: manifest.clocks.realtime / 1_000_000_000,
        host: &manifest.host,
        kernel: &manifest.kernel,
        bytes: checkpoint.size,
        processes: manifest.processes.iter().map(describe_process).collect(),
        files: manifest.files.iter().map(describe_file).collect(),
        obstacles: restart.obstacles()?,
    };
    json.print("checkpoint", &info, || info.render())?;
    if info.obstacles.is_empty() {
        return Ok(());
    }
    Err(Error::Checkpoint { text: "the job cannot be restarted here".into(), is_denied: false })
}

impl Info<'_> {
    fn render(&self) -> String {
        let mut processes = Table::new(&[">PID", ">NODE", ">THREADS", ">MEMORY", "COMMAND"]);
        for it in &self.processes {
            let node = if it.node == 0 { "home".into() } else { it.node.to_string() };
            let threads = it.threads.to_string();
            processes.row([it.pid.to_string(), node, threads, bytes(it.bytes), it.command.into()]);
        }
        let mut files = Table::new(&["USE", ">SIZE", "FILE"]);
        for it in &self.files {
            files.row([it.role.into(), bytes(it.bytes), it.path.clone()]);
        }
        let line = |it: &Obstacle| {
            let remedy = it.option.map(|option| format!(" ({option} or -f overrides)"));
            format!("Obstacle: {}{}\n", it.text, remedy.unwrap_or_default())
        };
        let mut verdict: String = self.obstacles.iter().map(line).collect();
        if verdict.is_empty() {
            verdict = "The job can be restarted here.\n".into();
        }
        let time = jiff::Timestamp::from_second(self.saved_at).unwrap_or_default();
        format!(
            "Saved {} UTC on {} (Linux {}), {}\n\n{}\n{}\n{verdict}",
            time.strftime("%F %T"),
            printable(self.host),
            printable(self.kernel),
            bytes(self.bytes),
            processes.render(true),
            files.render(true),
        )
    }
}
