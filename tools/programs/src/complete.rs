// SPDX-License-Identifier: GPL-2.0-only
//! Completions beyond options: nodes by their names, and processes.

use clap_complete::engine::CompletionCandidate;
use mosix::process::Snapshot;
use mosix::{System, user};

/// All nodes but those that are down.
pub fn nodes() -> Vec<CompletionCandidate> {
    let nodes = System::from_env().nodes().unwrap_or_default();
    let up = nodes.into_iter().filter(|node| node.up);
    up.map(|node| {
        let number = node.id.to_string();
        let help = format!("node {number}, {}", node.address);
        CompletionCandidate::new(node.name.unwrap_or(number)).help(Some(help.into()))
    })
    .collect()
}

/// Where a process can be sent.
pub fn places() -> Vec<CompletionCandidate> {
    let words = [("home", "the home node"), ("balance", "let the load balancer choose")];
    let words = words.map(|(word, help)| CompletionCandidate::new(word).help(Some(help.into())));
    words.into_iter().chain(nodes()).collect()
}

/// The targets of `migrate`: places, and the words that save a job.
pub fn targets() -> Vec<CompletionCandidate> {
    let words = crate::migrate::SAVES.iter();
    let words = words.map(|(word, _, help)| CompletionCandidate::new(word).help(Some(help.into())));
    places().into_iter().chain(words).collect()
}

/// The processes that the caller may move: all for root.
pub fn processes() -> Vec<CompletionCandidate> {
    let me = user::myself();
    let processes = System::from_env().processes_without_args().unwrap_or_default();
    let is_kernel_thread = |it: &Snapshot| it.cantmove.iter().any(|reason| reason == "system");
    let mine =
        processes.into_iter().filter(|it| (me == 0 || it.uid == me) && !is_kernel_thread(it));
    mine.map(|it| CompletionCandidate::new(it.pid.to_string()).help(Some(it.comm.into()))).collect()
}
