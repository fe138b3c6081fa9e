// SPDX-License-Identifier: GPL-2.0-only
//! The power source of this machine, and the setting `offload`, which follows it.

use std::fs;
use std::path::Path;

use crate::error::Result;
use crate::setting::OFFLOAD;
use crate::system::System;

/// The kernel's switch.
const SWITCH: &str = "admin/offload";

/// The value of `offload` that follows the power source.
pub(crate) const BATTERY: &str = "battery";

impl System {
    /// Returns whether a battery of the machine is discharging while no mains adapter is online.
    pub fn is_on_battery(&self) -> bool {
        let is = |supply: &Path, name: &str, value: &str| {
            fs::read_to_string(supply.join(name)).is_ok_and(|text| text.trim() == value)
        };
        let entries = fs::read_dir(self.path("sys/class/power_supply")).into_iter().flatten();
        let supplies: Vec<_> = entries
            .filter_map(|entry| Some(entry.ok()?.path()))
            .filter(|supply| !is(supply, "scope", "Device"))
            .collect();
        // USB ports do not count: one that powers another device can be online too.
        !supplies.iter().any(|it| is(it, "type", "Mains") && is(it, "online", "1"))
            && supplies.iter().any(|it| is(it, "status", "Discharging") && !is(it, "present", "0"))
    }

    /// Returns the kernel's value for a value of `offload`.
    pub(crate) fn offload_switch<'a>(&self, mode: &'a str) -> &'a str {
        match mode {
            BATTERY if self.is_on_battery() => "1",
            BATTERY => "0",
            fixed => fixed,
        }
    }

    /// Sets the kernel's switch to the value that `offload` asks for, if the kernel has it.
    pub fn follow_power(&self) -> Result<()> {
        if !self.hpc(SWITCH).exists() {
            return Ok(());
        }
        let mode = self.stored(&OFFLOAD)?;
        let value = self.offload_switch(&mode);
        if self.read_hpc(SWITCH)? != value {
            self.write_hpc(SWITCH, &format!("{value}\n"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use fake::Tree;

    use super::*;

    #[test]
    fn only_a_discharging_battery_of_the_machine_counts() {
        let tree = Tree::new();
        let system = System::at(tree.root());
        assert!(!system.is_on_battery());
        tree.power_supply("mouse", "type=Battery scope=Device status=Discharging");
        tree.power_supply("BAT1", "type=Battery present=0 status=Discharging");
        tree.power_supply("AC", "type=Mains online=0");
        tree.power_supply("BAT0", "type=Battery present=1 status=Charging");
        assert!(!system.is_on_battery());
        tree.power_supply("BAT0", "status=Discharging");
        tree.power_supply("ucsi", "type=USB online=1");
        assert!(system.is_on_battery());
        tree.power_supply("AC", "online=1");
        assert!(!system.is_on_battery());
    }

    #[test]
    fn offload_follows_the_battery_unless_it_is_fixed() {
        let tree = Tree::cluster();
        let system = System::at(tree.root());
        let switch_when = |status: &str| {
            tree.power_supply("BAT0", &format!("type=Battery status={status}"));
            system.follow_power().unwrap();
            system.read_hpc(SWITCH).unwrap_or_default()
        };
        for (mode, expected) in [(BATTERY, "10"), ("0", "00"), ("1", "11"), (BATTERY, "10")] {
            system.set(&OFFLOAD, mode).unwrap();
            assert_eq!(["Discharging", "Full"].map(switch_when).concat(), expected, "{mode}");
            assert_eq!(system.setting(&OFFLOAD).unwrap(), mode);
        }
        tree.remove("proc/hpc/admin/offload");
        assert_eq!(switch_when("Discharging"), "");
    }
}
