// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix level`: sets a processor level that all nodes have in common.

use std::io::{self, IsTerminal};

use mosix::level::{GRUB_FILE, Level, Reboot};
use mosix::{Error, Result, System, name};
use serde::Serialize;

use crate::output::{Json, print, say};

/// The options of `openmosix level`.
#[derive(clap::Args, Debug)]
pub struct LevelOptions {
    /// Nodes to consider besides this one, such as 2,4-6,beta [default: all]
    nodes: Option<String>,
    /// Show the level without setting it
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Also hide the features that cannot be turned off, from guests only where that suffices;
    /// needs CPUID faulting, and is untested on hardware
    #[arg(long)]
    hide: bool,
    /// Remove the level from this node's boot configuration
    #[arg(long, conflicts_with_all = ["nodes", "dry_run", "hide"])]
    undo: bool,
    #[command(flatten)]
    json: Json,
}

#[derive(Serialize)]
struct Outcome {
    #[serde(flatten)]
    level: Option<Level>,
    /// Whether this node's boot configuration has changed.
    changed: bool,
}

impl LevelOptions {
    /// Runs the command.
    pub fn run(self, system: &System) -> Result<()> {
        if self.undo {
            let changed = system.unset_level()?;
            return self.json.print("level", &Outcome { level: None, changed }, || match changed {
                true => {
                    format!("removed /{GRUB_FILE}; reboot this node to get all features back\n")
                }
                false => "no level is set on this node\n".into(),
            });
        }
        let only = self.nodes.as_deref().map(|list| system.node_set(list)).transpose()?;
        let level = system.level(only.as_ref(), self.hide)?;
        let changed = !self.dry_run && system.set_level(&level)?;
        let mut lines = effects(system, &level);
        if !level.conflicts.is_empty() && !level.hides {
            lines.push("    --hide also hides these features, but is untested on hardware".into());
        }
        lines.extend(omissions(&level));
        lines.extend(next_steps(&level, system.me()?, self.nodes.as_deref(), changed));
        let text = lines.join("\n") + "\n";
        self.json.print("level", &Outcome { level: Some(level), changed }, || text)
    }
}

/// Describes the level, its effect on each node, and the conflicts that remain.
fn effects(system: &System, level: &Level) -> Vec<String> {
    let names = system.names();
    let mut lines = vec![match &level.parameter {
        Some(own) if level.reboot.iter().all(|it| it.parameter == *own) => {
            format!("common level: {own}")
        }
        Some(own) => format!("level of this node: {own}"),
        None if level.conflicts.is_empty() => "no level is needed: all nodes fit".into(),
        None if level.hides => {
            "no level is set: hiding features would allow no further migration".into()
        }
        None => "no level is set: turning off registers would allow no further migration".into(),
    }];
    let reboots = level.reboot.iter();
    lines.extend(reboots.map(|it| format!("{} must reboot{}", names.node(it.id), losses(it))));
    lines.extend(level.conflicts.iter().map(|conflict| format!("warning: {conflict}")));
    if !level.cannot_hide.is_empty() {
        let nodes = name::list(&level.cannot_hide);
        lines.push(format!("    {nodes} cannot hide features without CPUID faulting"));
    }
    lines
}

fn losses(node: &Reboot) -> String {
    let losses = [("loses", &node.disabled), ("hides", &node.hidden)];
    let losses = losses.iter().filter(|(_, features)| !features.is_empty());
    let losses = losses.map(|(verb, features)| format!("; it {verb} {}", features.join(", ")));
    let guests = node.guests.then(|| "; it shows guests only their home's features".into());
    losses.chain(guests).collect()
}

fn omissions(level: &Level) -> Option<String> {
    let skipped = Some(&level.skipped).filter(|it| !it.is_empty())?;
    Some(format!("warning: left out {}: down or silent", name::list(skipped)))
}

/// Says whether this node, `me`, has `changed`, and which nodes have yet to set the level. `nodes`
/// is the list that the user gave.
fn next_steps(level: &Level, me: Option<u16>, nodes: Option<&str>, changed: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if changed {
        lines.push(format!("wrote /{GRUB_FILE}; 'sudo openmosix level --undo' removes it"));
    }
    let ids = level.reboot.iter().map(|node| node.id);
    let pending: Vec<u16> = ids.filter(|id| !changed || Some(*id) != me).collect();
    if !pending.is_empty() {
        // Each node adds itself to a list, so the others must be told of this one.
        let list = nodes.zip(me).map(|(list, me)| format!(" {me},{list}"));
        let hide = if level.hides { " --hide" } else { "" };
        lines.push(format!(
            "before the reboot, run on {}: sudo openmosix level{hide}{}",
            name::list(&pending),
            list.unwrap_or_default()
        ));
    }
    lines
}

/// Shows the level that would allow further migrations, if there is one. On a terminal, offers to
/// set it on this node.
pub fn offer(system: &System) -> Result<()> {
    let level = match system.best_level() {
        Ok(level) if level.parameter.is_some() => level,
        Ok(_) | Err(Error::Missing(_)) => return Ok(()),
        Err(error) => return Err(error),
    };
    let mut lines = vec!["\nA processor level allows more migrations after one reboot:".into()];
    lines.extend(effects(system, &level));
    lines.extend(omissions(&level));
    lines.extend(untested(&level).map(|what| format!("untested on hardware: {what}")));
    print(&(lines.join("\n") + "\n"))?;
    let me = system.me()?;
    let affects_me = level.reboot.iter().any(|node| Some(node.id) == me);
    let changed = affects_me
        && confirm("Add the level to this node's boot configuration? Nothing reboots now.")?
        && system.set_level(&level).inspect_err(|error| say("openmosix", error)).unwrap_or(false);
    let mut lines = next_steps(&level, me, None, changed);
    let ids: Vec<u16> = level.reboot.iter().map(|node| node.id).collect();
    lines.push(format!("then reboot {}, in any order", name::list(&ids)));
    print(&(lines.join("\n") + "\n"))
}

/// Names the parts of a level that no test has run on a real or an emulated processor.
fn untested(level: &Level) -> Option<String> {
    let nodes = || level.reboot.iter();
    let hides = nodes().any(|node| node.guests || !node.hidden.is_empty());
    let registers = ["amx_tile", "apx_f", "avx512f", "mpx"].into_iter();
    let registers = registers.filter(|name| nodes().any(|node| node.disabled.contains(name)));
    let hiding = hides.then(|| "hiding features by CPUID faulting".into());
    let parts: Vec<_> = registers.map(|name| format!("turning off {name}")).chain(hiding).collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Asks a question whose default answer is no. Without a terminal that is the answer.
fn confirm(question: &str) -> Result<bool> {
    if !io::stdin().is_terminal() || !io::stdout().is_terminal() {
        return Ok(false);
    }
    print(&format!("{question} [y/N] "))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| Error::io("standard input", error))?;
    Ok(["y", "yes"].iter().any(|word| answer.trim().eq_ignore_ascii_case(word)))
}
