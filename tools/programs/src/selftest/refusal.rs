// SPDX-License-Identifier: GPL-2.0-only
//! Tells a refused migration from a failed one, and finds the remedy.

use mosix::node::Node;
use mosix::overview::Warning;
use mosix::{System, stay};

/// The reasons in `/proc/PID/migration` that are a malfunction, and not a decision of either node.
const MALFUNCTIONS: [&str; 9] = [
    "",
    "failed",
    "protocol error",
    "link lost",
    "no answer in time",
    "image does not fit",
    "memory cannot be read",
    "a thread does not stand still",
    "injected fault",
];

/// Returns whether a migration that failed for `reason` was refused.
pub fn is_refusal(reason: &str) -> bool {
    !MALFUNCTIONS.contains(&reason)
}

/// Returns the kernel's `reason` for a refusal in the words of `migrate`, with its remedy.
pub fn explain(reason: &str) -> Warning {
    let cure = match reason {
        "takes no guests" | "guests are expelled" => {
            "on that node, run 'sudo mosctl noblock', or 'sudo openmosix resume' if it is drained"
        }
        "not enough memory" | "a limit is reached" | "takes others at the moment" => {
            "repeat the test when the node is less busy; 'mosctl settings NODE' shows its limits"
        }
        _ => stay::remedy(reason).unwrap_or("run 'openmosix status' on both nodes"),
    };
    let reason = stay::meaning(reason).map_or_else(|| reason.into(), |_| stay::sentence([reason]));
    Warning { what: format!("the probe was refused: {reason}"), cure: cure.into() }
}

/// Returns the warnings of `openmosix status` about a node whose kernel or processor does not fit.
pub fn incompatibilities(system: &System, node: &Node) -> Vec<Warning> {
    if node.fits.as_deref() == Some("yes") {
        return Vec::new();
    }
    let name = system.names().node(node.id);
    let mut warnings = system.overview().map(|it| it.warnings).unwrap_or_default();
    warnings.retain(|it| mentions(&it.what, &name));
    warnings
}

fn mentions(text: &str, node: &str) -> bool {
    text.split(node).skip(1).any(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_not_confused_with_a_longer_number() {
        assert!(mentions("cannot migrate to node 2, which lacks avx", "node 2"));
        assert!(!mentions("cannot migrate to node 20, which lacks avx", "node 2"));
    }

    #[test]
    fn stay_reasons_are_spelled_out() {
        let Warning { what, cure } = explain("seccomp");
        assert_eq!(what, format!("the probe was refused: {}", stay::sentence(["seccomp"])));
        assert_eq!(Some(cure.as_str()), stay::remedy("seccomp"));
    }
}
