// SPDX-License-Identifier: GPL-2.0-only

//! The settings of the administrator (`/proc/hpc/admin`). It outlives openMosix being switched off.

use super::speed;
use crate::{
    balance::{
        load::{
            process::Decay,
            Processors, //
        },
        local_node::LocalNode,
        rules::LoadLimits,
        vector::Status, //
    },
    sys::machine, //
};
use kernel::sync::atomic::{
    Atomic,
    Relaxed, //
};

/// See [`exempts_remote`]. It is read for each call, and so is not part of [`Settings`].
static EXEMPTS_REMOTE: Atomic<bool> = Atomic::new(false);

/// Returns whether the limits of control groups ignore the resources that their processes use on
/// other nodes (`exemptremote`). Does not sleep.
pub(crate) fn exempts_remote() -> bool {
    EXEMPTS_REMOTE.load(Relaxed)
}

/// Sets [`exempts_remote`].
pub(crate) fn set_exempts_remote(is_on: bool) {
    EXEMPTS_REMOTE.store(is_on, Relaxed);
}

/// Whether processes of this node are placed (`balance`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BalancePolicy {
    /// Only by hand.
    Off,
    /// By load, memory and communication; a program that has run long before also when it starts.
    On,
    /// Like `On`, but every program is expected to run long.
    Exec,
}

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// `stay`, `lstay`, `block` and `quiet`.
    pub(crate) switches: Status,
    /// All guests have to leave (`expel`).
    pub(crate) expel: bool,
    /// All processes of this node have to come home (`bring`).
    pub(crate) bring: bool,
    /// Whether processes are placed.
    pub(crate) policy: BalancePolicy,
    /// Whether those with privileges are, too (`root`): the node where one runs gets its privileges at home.
    pub(crate) root: bool,
    /// Speed of a processor; 0 is the one that was measured last.
    pub(crate) speed: u32,
    /// All processors count as slow, so that jobs prefer other nodes (`offload`).
    pub(crate) offload: bool,
    /// The limits of the node.
    pub(crate) limits: LoadLimits,
    /// Seconds for which guests wait for a sleeping home node; 0 is no limit (`maxsleep`).
    pub(crate) max_sleep_s: u32,
    /// How slow processes of this node forget.
    pub(crate) slow: Decay,
    /// How fast others do.
    pub(crate) fast: Decay,
}

impl Settings {
    /// Nothing was set.
    pub(crate) fn new() -> Self {
        Self {
            switches: Status::default(),
            expel: false,
            bring: false,
            policy: if cfg!(CONFIG_OPENMOSIX_BALANCE) {
                BalancePolicy::On
            } else {
                BalancePolicy::Off
            },
            root: false,
            speed: 0,
            offload: false,
            limits: LoadLimits::NONE,
            max_sleep_s: 0,
            slow: Decay::SLOW,
            fast: Decay::FAST,
        }
    }

    /// The speed that counts.
    pub(crate) fn speed(&self) -> u32 {
        if self.speed == 0 {
            speed::measured()
        } else {
            self.speed
        }
    }

    /// Makes a node what was set.
    pub(super) fn apply(&self, own: &mut LocalNode) {
        own.status = Status::CONF
            .with(Status::UP, true)
            .with(self.switches, true);
        own.expel = self.expel;
        own.bring = self.bring;
        let cpus = machine::cpus();
        let fast = if self.offload { 0 } else { machine::cores() };
        own.processors = Processors::new(cpus, self.speed()).with_slow(cpus.saturating_sub(fast));
        own.limits = self.limits;
    }
}
