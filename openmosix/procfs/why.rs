// SPDX-License-Identifier: GPL-2.0-only

//! `/proc/PID/why`: why a process is where it is, and what was decided lately.

use crate::{
    balance::{
        cost::Cost,
        decision::Why, //
    },
    cluster::{
        self,
        settings::BalancePolicy, //
    },
    process::{
        policy::placing::Account,
        stay::Stay,
        Process, //
    },
    sys::{
        machine::now_ms,
        process_scan, //
    },
};
use kernel::{
    fmt,
    seq_file::SeqFile,
    seq_print,
    task::Task, //
};

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        core::fmt::Display::fmt(self, f)
    }
}

/// Why it is there, in one word.
fn reason(task: &Task, account: Option<&Account>) -> &'static str {
    if account.is_some_and(|account| account.locked) {
        return Why::Locked.name();
    }
    if account.is_some_and(|account| account.ordered) {
        return Why::Ordered.name();
    }
    if Stay::of(task, None).is_any() {
        return Why::Cannot.name();
    }
    if cluster::id_self().is_none() || cluster::settings().policy == BalancePolicy::Off {
        return "off";
    }
    let seen = process_scan::sample(task);
    if !cluster::settings().root && seen.privileged {
        return "privileged";
    }
    if seen.bound {
        return "bound";
    }
    match account.map_or(Why::Unseen, |account| account.history.last.why) {
        // It was so when it was looked at last.
        Why::Locked | Why::Ordered | Why::Cannot => Why::Unseen.name(),
        why => why.name(),
    }
}

/// Shows it.
pub(super) fn show(task: &Task, process: Option<&Process>, to: &SeqFile) {
    let account = process.map(Process::account);
    let account = account.as_ref();
    let home = cluster::id_self().map_or(0, |id| id.get());
    let at = account.and_then(|account| account.node);
    let now_ms = now_ms();
    let since_ms = match account.and_then(|account| account.since_ms) {
        Some(since_ms) => now_ms.saturating_sub(since_ms),
        None => process_scan::sample(task).age_ns / 1_000_000,
    };
    seq_print!(to, "node: {}\n", at.map_or(home, |node| node.get()));
    seq_print!(to, "since_ms: {}\n", since_ms);
    seq_print!(to, "why: {}\n", reason(task, account));
    let Some(account) = account else {
        return;
    };
    if let Some(bytes) = process.and_then(Process::too_large_for_home) {
        seq_print!(to, "too_large_for_home: {}\n", bytes);
    }
    if process.is_some_and(Process::exceeds_group) {
        seq_print!(to, "exceeds_cgroup: 1\n");
    }
    if let Some(bytes) = process.and_then(Process::awaited_memory) {
        seq_print!(to, "waits_for_memory: {}\n", bytes);
    }
    let (refused, awaited) = process.map(Process::unmet_needs).unwrap_or_default();
    for (key, need) in [("refused_away", refused), ("waits_for_home", awaited)] {
        if let Some(need) = need {
            seq_print!(to, "{}: {}\n", key, need);
        }
    }
    if let Some(share) = process.and_then(Process::share) {
        seq_print!(to, "wants: {}.{:02}\n", share / 100, share % 100);
    }
    if let Some(start) = cluster::with(|balancer| balancer.start) {
        seq_print!(to, "worth_us: {}\n", start.worth_us());
    }
    let calls = process.map(|process| process.calls().read());
    if let Some(calls) = calls.filter(|calls| calls.local > 0 || calls.forwarded > 0) {
        seq_print!(to, "calls_local: {}\n", calls.local);
        seq_print!(to, "calls_forwarded: {}\n", calls.forwarded);
        seq_print!(to, "calls_overhead_us: {}\n", calls.overhead_us);
    }
    if let Some(count @ 1..) = process.map(|process| process.calls().accesses()) {
        seq_print!(to, "accesses_at_home: {}\n", count);
    }
    if let Some(name) = process.and_then(|process| process.calls().obstacle().name()) {
        seq_print!(to, "cache_off: {}\n", name);
    }
    let last = &account.history.last;
    if let Some(cost) = last.here {
        seq_print!(to, "cost: {}\n", cost);
    }
    if let Some((node, cost)) = last.best {
        seq_print!(to, "best: {}\n", node);
        seq_print!(to, "best_cost: {}\n", cost);
    }
    for past in account.history.iter() {
        let ago_ms = now_ms.saturating_sub(past.at_ms);
        seq_print!(to, "decided: {} {} ", ago_ms, past.from);
        match past.to {
            Some(node) => seq_print!(to, "{}", node),
            None => seq_print!(to, "-"),
        }
        seq_print!(to, " {} {}\n", past.why.name(), past.outcome);
    }
}
