// SPDX-License-Identifier: GPL-2.0-only
//! `openmosix level`: sets a processor level that all nodes have in common.

use mosix::level::{GRUB_FILE, Level};
use mosix::{Result, System, name};
use serde::Serialize;

use crate::output::Json;

/// The options of `openmosix level`.
#[derive(clap::Args, Debug)]
pub struct LevelOptions {
    /// Nodes to consider besides this one, such as 2,4-6,beta [default: all]
    nodes: Option<String>,
    /// Show the level without setting it
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Also hide the features that cannot be turned off; needs CPUID faulting, and is untested on
    /// hardware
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
        let text = self.describe(system, &level, changed)?;
        self.json.print("level", &Outcome { level: Some(level), changed }, || text)
    }

    fn describe(&self, system: &System, level: &Level, changed: bool) -> Result<String> {
        let (names, me) = (system.names(), system.me()?);
        let mut lines = vec![match &level.parameter {
            Some(parameter) => format!("common level: {parameter}"),
            None if level.conflicts.is_empty() => "no level is needed: all nodes fit".into(),
            None => {
                "no level is set: turning off registers would allow no further migration".into()
            }
        }];
        for node in &level.reboot {
            let losses = [("loses", &node.disabled), ("hides", &node.hidden)];
            let losses = losses.iter().filter(|(_, features)| !features.is_empty());
            let losses =
                losses.map(|(verb, features)| format!("; it {verb} {}", features.join(", ")));
            lines.push(format!(
                "{} must reboot{}",
                names.node(node.id),
                losses.collect::<String>()
            ));
        }
        lines.extend(level.conflicts.iter().map(|conflict| format!("warning: {conflict}")));
        if !level.conflicts.is_empty() && !level.hides {
            lines.push("    --hide also hides these features, but is untested on hardware".into());
        }
        if !level.skipped.is_empty() {
            lines.push(format!("warning: left out {}: down or silent", name::list(&level.skipped)));
        }
        if changed {
            lines.push(format!("wrote /{GRUB_FILE}; 'sudo openmosix level --undo' removes it"));
        }
        let ids = level.reboot.iter().map(|node| node.id);
        let pending: Vec<u16> = ids.filter(|id| !changed || Some(*id) != me).collect();
        if !pending.is_empty() {
            // Each node adds itself to a list, so the others must be told of this one.
            let list = self.nodes.as_ref().zip(me).map(|(list, me)| format!(" {me},{list}"));
            let hide = if level.hides { " --hide" } else { "" };
            lines.push(format!(
                "before the reboot, run on {}: sudo openmosix level{hide}{}",
                name::list(&pending),
                list.unwrap_or_default()
            ));
        }
        Ok(lines.join("\n") + "\n")
    }
}
