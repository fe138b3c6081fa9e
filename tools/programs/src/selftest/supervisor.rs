// SPDX-License-Identifier: GPL-2.0-only
//! Runs a probe with a time limit, and collects its messages.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::probe::{Message, Stop};
use super::report::{Check, Outcome, Peer};
use super::{clocks, refusal};

/// The most bytes that are read from a probe. The replies to that many bytes fit into a pipe, so a
/// probe that misbehaves cannot block the tool.
const MAX_OUTPUT: u64 = 10 << 10;
/// The time that a killed probe gets to exit. It can be stuck in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs `command` as the probe for at most `timeout`, and records its findings in `peer`.
pub fn supervise(command: Command, timeout: Duration, peer: &mut Peer) {
    let mut progress = Progress { stage: "starting".into(), end: None, complaint: None };
    let result = progress.follow(command, timeout, peer);
    if result.is_err() {
        // A check has passed only if it has passed after every migration.
        peer.checks.retain(|check| !check.passed);
    }
    match result {
        Ok(()) => peer.result = Outcome::Passed,
        Err(Stop::Refused(reason)) => peer.obstacles.push(refusal::explain(&reason)),
        Err(Stop::Failed(what)) => {
            let complaint = progress.complaint.map(|it| format!("; it printed: {it}"));
            let text = format!("while {}: {what}{}", progress.stage, complaint.unwrap_or_default());
            peer.record(Check::new("probe", Err(text)));
        }
    }
    if peer.checks.iter().any(|check| !check.passed) {
        peer.result = Outcome::Failed;
    }
}

struct Progress {
    stage: String,
    /// The result that the probe has reported.
    end: Option<Result<(), Stop>>,
    /// The first line of output that is no message, such as that of a panic.
    complaint: Option<String>,
}

impl Progress {
    fn follow(&mut self, command: Command, timeout: Duration, peer: &mut Peer) -> Result<(), Stop> {
        let deadline = Instant::now() + timeout;
        let (mut child, lines) = start(command)?;
        while let Ok(line) = lines.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            match serde_json::from_str(&line) {
                Ok(message) => self.handle(message, &mut child, peer),
                Err(_) if line.is_empty() => (),
                Err(_) => _ = self.complaint.get_or_insert(line),
            }
        }
        let Some(status) = wait_until(&mut child, deadline) else {
            let is_gone = child.kill().is_ok()
                && wait_until(&mut child, Instant::now() + KILL_TIMEOUT).is_some();
            let fate = match is_gone {
                true => "killed with SIGKILL".into(),
                false => format!("process {} survives SIGKILL", child.id()),
            };
            return Err(Stop::Failed(format!("no result in {} s; {fate}", timeout.as_secs_f64())));
        };
        match self.end.take() {
            Some(end) if status.success() => end,
            _ => Err(Stop::Failed(describe(status))),
        }
    }

    fn handle(&mut self, message: Message, child: &mut Child, peer: &mut Peer) {
        match message {
            Message::Stage(stage) => self.stage = stage,
            Message::ReadClocks => {
                // Closing the pipe makes the probe fail, unless it is dead already.
                if reply_with_clocks(child).is_err() {
                    child.stdin = None;
                }
            }
            Message::Model(model) => peer.machine.processor.model = Some(model),
            Message::RoundTrip(times) => peer.round_trip = Some(times),
            Message::Outbound(transfer) => peer.outbound = Some(transfer),
            Message::Inbound(transfer) => peer.inbound = Some(transfer),
            Message::Check(check) => peer.record(check),
            Message::End(result) => self.end = Some(result),
        }
    }
}

/// Starts the probe, and a thread that passes on the lines of its output and its error output.
fn start(mut command: Command) -> io::Result<(Child, Receiver<String>)> {
    let (reader, writer) = io::pipe()?;
    let (sender, receiver) = mpsc::channel();
    thread::Builder::new().spawn(move || {
        let mut lines = BufReader::new(reader.take(MAX_OUTPUT)).split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
    })?;
    command.stdin(Stdio::piped()).stdout(writer.try_clone()?).stderr(writer);
    Ok((command.spawn()?, receiver))
}

fn reply_with_clocks(child: &mut Child) -> io::Result<()> {
    let line = serde_json::to_string(&clocks::read()?)? + "\n";
    child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?.write_all(line.as_bytes())
}

fn wait_until(child: &mut Child, deadline: Instant) -> Option<ExitStatus> {
    loop {
        match child.try_wait() {
            Ok(None) if Instant::now() < deadline => thread::sleep(POLL_INTERVAL),
            result => return result.ok().flatten(),
        }
    }
}

fn describe(status: ExitStatus) -> String {
    match status.signal().map(Signal::try_from) {
        Some(Ok(signal)) => format!("killed by {signal}"),
        _ => format!("ended early ({status})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selftest::report::Machine;

    const PASS: &str = r#"echo '{"Check":{"name":"stack","passed":true,"detail":""}}'"#;
    const FAIL: &str = r#"echo '{"Check":{"name":"stack","passed":false,"detail":"bad"}}'"#;
    const END: &str = r#"echo '{"End":{"Ok":null}}'"#;

    /// Supervises a shell script, and returns the outcome and the checks.
    fn run(script: &[&str], timeout: Duration) -> (Outcome, Vec<String>) {
        let mut command = Command::new("sh");
        command.args(["-c", &script.join("\n")]);
        let mut peer = Peer::new(Machine::default());
        supervise(command, timeout, &mut peer);
        (peer.result, peer.checks.iter().map(|it| format!("{}: {}", it.name, it.detail)).collect())
    }

    fn fails(script: &[&str], check: &str) {
        assert_eq!(run(script, Duration::from_secs(60)), (Outcome::Failed, vec![check.into()]));
    }

    #[test]
    fn a_failure_in_either_direction_counts() {
        assert_eq!(run(&[PASS, PASS, END], Duration::from_secs(60)).0, Outcome::Passed);
        fails(&[PASS, FAIL, END], "stack: bad");
        fails(&[FAIL, PASS, END], "stack: bad");
    }

    #[test]
    fn a_probe_that_dies_fails() {
        let stage = r#"echo '{"Stage":"migrating"}'"#;
        fails(&[PASS, stage, "kill -USR1 $$"], "probe: while migrating: killed by SIGUSR1");
        fails(&[END, "kill -KILL $$"], "probe: while starting: killed by SIGKILL");
        fails(
            &[PASS, "echo oops >&2"],
            "probe: while starting: ended early (exit status: 0); it printed: oops",
        );
    }

    #[test]
    fn a_probe_that_hangs_is_killed() {
        let check = "probe: while starting: no result in 0.1 s; killed with SIGKILL";
        let flood = r#"trap '' PIPE; exec 2>&-; while :; do echo '"ReadClocks"'; done"#;
        for script in ["exec sleep 600", "exec sleep 600 >&- 2>&-", flood] {
            let (outcome, checks) = run(&[script], Duration::from_millis(100));
            assert!(outcome == Outcome::Failed && checks[0].starts_with(check), "{checks:?}");
        }
    }
}
