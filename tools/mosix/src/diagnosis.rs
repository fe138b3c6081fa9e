// SPDX-License-Identifier: GPL-2.0-only
//! Problems with membership and settings, for `openmosix status`.

use std::fs;

use crate::error::{Error, Result};
use crate::overview::Warning;
use crate::system::System;

fn warning(what: impl Into<String>, cure: &str) -> Warning {
    Warning { what: what.into(), cure: cure.into() }
}

impl System {
    /// Lists the settings that keep processes at home.
    pub(crate) fn placement_notes(&self, is_drained: bool) -> Vec<Warning> {
        let is = |name: &str, value: &str| {
            self.read_hpc(format!("admin/{name}")).is_ok_and(|it| it == value)
        };
        let note = if is("balance", "off") {
            warning("load balancing is off on this node", "sudo mosctl set balance on")
        } else if is("stay", "1") {
            warning("no process leaves this node automatically (stay)", "sudo mosctl nostay")
        } else if is("lstay", "1") && !is_drained {
            warning("local processes stay at home (lstay)", "sudo mosctl nolstay")
        } else if is("root", "0") {
            warning(
                "privileged processes, such as root's jobs, stay at home",
                "run jobs as an ordinary user, or give the other nodes root's rights here with \
                 'sudo mosctl set root yes'",
            )
        } else {
            return vec![];
        };
        vec![note]
    }

    /// Reports configured names that do not resolve, join addresses without a link, and obstacles
    /// to file sharing. Unlike [`System::overview`], this waits for the network.
    pub fn network_warnings(&self) -> Result<Vec<Warning>> {
        if self.me()?.is_none() {
            return Ok(vec![]);
        }
        let mut warnings = vec![];
        // The caller may be unable to read the configuration.
        if let Ok((_, lookups)) = self.conf(None).and_then(|conf| self.table_of(&conf)) {
            warnings.extend(lookups.failed().map(|name| {
                warning(
                    format!("the host name '{name}' does not resolve and is skipped"),
                    "correct the name in openmosix.conf or the map; openmosix-maintain.service \
                     keeps trying it",
                )
            }));
        }
        let nodes = self.nodes()?;
        for link in self.links()? {
            let is_reported = nodes.iter().any(|node| node.address == link.address);
            if let Some(cause) = link.problem().filter(|_| !is_reported) {
                warnings.push(warning(
                    format!("the join address {} {cause}", link.address),
                    "check that machine; if its address has changed, correct 'join' in \
                     openmosix.conf, preferably to a host name, and run 'sudo mosctl apply'",
                ));
            }
        }
        warnings.extend(self.user_conflicts()?);
        warnings.extend(self.folder_warnings());
        Ok(warnings)
    }

    /// Adds the remedy to [`Error::NoKernel`].
    pub fn explain_kernel(&self, error: Error) -> Error {
        if !matches!(error, Error::NoKernel) {
            return error;
        }
        let files = fs::read_dir(self.path("boot")).into_iter().flatten().flatten();
        let mut installed: Vec<String> = files
            .filter_map(|file| Some(file.file_name().to_str()?.strip_prefix("vmlinuz-")?.into()))
            .filter(|release: &String| release.contains("openmosix"))
            .collect();
        installed.sort();
        Error::Me(match installed.is_empty() {
            true => format!("{error}; install the openmosix package and reboot"),
            false => format!(
                "{error}, but {} is installed; reboot, and if another kernel starts again, select \
                 this one under 'Advanced options' in the boot menu (with Secure Boot, its signing \
                 key must be enrolled)",
                installed.join(" and ")
            ),
        })
    }
}
