// SPDX-License-Identifier: GPL-2.0-only

//! The placement rules that the owner of a process sets: its allowed nodes, its job and its load
//! profile. Children inherit them, unless the owner disables inheritance of the profile.

use crate::{
    balance::{
        allocation::Resources,
        isa::IsaNeeds,
        load::process::Decay,
        rules::{
            self,
            JobKind,
            Mask,
            MaskPolicy, //
        },
    },
    process::job::Job,
    wire::id::NodeId, //
};
use kernel::{
    alloc::KVVec,
    sync::Arc, //
};

/// The rate at which the statistics of a process decay (`/proc/hpc/decay`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DecayRate {
    /// The administrator's slow rate.
    #[default]
    Slow,
    /// The administrator's fast rate.
    Fast,
    /// No decay.
    Never,
    /// A rate that the owner has set.
    Own(Decay),
}

impl DecayRate {
    /// Returns the decay for this rate, given the administrator's `slow` and `fast` settings.
    pub(crate) fn decay(self, slow: Decay, fast: Decay) -> Decay {
        match self {
            Self::Slow => slow,
            Self::Fast => fast,
            Self::Never => Decay {
                keep: Decay::NONE.keep,
                ..slow
            },
            Self::Own(own) => own,
        }
    }
}

/// Whether a profile survives `execve()` (`/proc/hpc/decay/exec`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ExecPolicy {
    /// The profile survives every exec.
    #[default]
    Always,
    /// The profile survives only the next exec.
    Once,
    /// The next exec resets the profile.
    Never,
}

/// The hints by which the balancer assesses a process (`/proc/hpc/decay`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// The main activity of the process.
    pub(crate) kind: JobKind,
    /// The decay rate of its usage statistics.
    pub(crate) pace: DecayRate,
    /// Whether the profile survives `execve()`.
    pub(crate) exec: ExecPolicy,
    /// Children start with the default profile.
    pub(crate) no_inherit: bool,
}

impl Profile {
    /// Updates the profile after `execve()`.
    pub(crate) fn exec(&mut self) {
        match self.exec {
            ExecPolicy::Always => {}
            ExecPolicy::Once => self.exec = ExecPolicy::Never,
            ExecPolicy::Never => *self = Self::default(),
        }
    }

    /// Returns the profile of a child.
    fn inherited(self) -> Self {
        if self.no_inherit {
            Self::default()
        } else {
            self
        }
    }
}

/// The placement rules of a process.
#[derive(Clone)]
pub(crate) struct Rules {
    /// The process does not migrate automatically (`lock`).
    pub(crate) locked: bool,
    /// The node set is in effect (`migfilter`).
    pub(crate) filter: bool,
    /// The meaning of the set (`migpolicy`).
    pub(crate) policy: MaskPolicy,
    /// The set of nodes (`mignodes`); the lowest bit is node 1.
    pub(crate) nodes: Option<Arc<KVVec<u64>>>,
    /// The load profile.
    pub(crate) character: Profile,
    /// The job (`resources`).
    pub(crate) job: Option<Arc<Job>>,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            locked: false,
            filter: false,
            policy: MaskPolicy::Deny,
            nodes: None,
            character: Profile::default(),
            job: None,
        }
    }
}

impl Rules {
    /// Returns whether all rules have their default values.
    pub(crate) fn is_default(&self) -> bool {
        let is_set = self.locked || self.filter || self.nodes.is_some() || self.job.is_some();
        !is_set && self.policy == MaskPolicy::Deny && self.character == Profile::default()
    }

    /// Returns the rules of a child.
    pub(crate) fn inherited(self) -> Self {
        Self {
            character: self.character.inherited(),
            ..self
        }
    }

    /// Returns the node set.
    pub(crate) fn nodes(&self) -> &[u64] {
        self.nodes.as_ref().map_or(&[], |nodes| nodes)
    }

    /// Returns the resources that the job has declared.
    pub(crate) fn resources(&self) -> Resources {
        self.job.as_ref().map(|it| it.resources).unwrap_or_default()
    }

    /// Returns the node that the job has reserved.
    pub(crate) fn reserved(&self) -> Option<NodeId> {
        self.job.as_ref()?.node
    }

    /// Returns the rules as the balancer sees them.
    pub(crate) fn view(&self, ordered: bool, stays: bool, needs: IsaNeeds) -> rules::RulesView<'_> {
        rules::RulesView {
            locked: self.locked,
            ordered,
            stays,
            is_loose_family: false,
            needs,
            cpus: self.resources().cpus,
            reserved: self.reserved(),
            kind: self.character.kind,
            mask: self.filter.then(|| Mask {
                policy: self.policy,
                nodes: self.nodes(),
            }),
        }
    }
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kernel::macros::kunit_tests(openmosix_rules)]
mod tests {
    use super::*;

    const COMPUTES: Profile = Profile {
        kind: JobKind::Cpu,
        pace: DecayRate::Fast,
        exec: ExecPolicy::Always,
        no_inherit: false,
    };

    #[test]
    fn own_rate_overrides_the_node() {
        let own = Decay {
            interval_ms: 5_000,
            keep: 900,
        };
        for (pace, decay) in [
            (DecayRate::Slow, Decay::SLOW),
            (DecayRate::Fast, Decay::FAST),
            (DecayRate::Never, Decay::NONE),
            (DecayRate::Own(own), own),
        ] {
            assert_eq!(pace.decay(Decay::SLOW, Decay::FAST), decay);
        }
    }

    #[test]
    fn exec_policy() {
        let mut character = COMPUTES;
        character.exec();
        assert_eq!(character, COMPUTES);
        character.exec = ExecPolicy::Once;
        character.exec();
        assert_eq!(character.kind, JobKind::Cpu);
        assert_eq!(character.exec, ExecPolicy::Never);
        character.exec();
        assert_eq!(character, Profile::default());
    }

    #[test]
    fn children() {
        let mut rules = Rules {
            locked: true,
            character: COMPUTES,
            ..Rules::default()
        };
        assert_eq!(rules.clone().inherited().character, COMPUTES);
        rules.character.no_inherit = true;
        let child = rules.inherited();
        assert_eq!(child.character, Profile::default());
        // The placement rules are still inherited.
        assert!(child.locked && !child.is_default());
    }
}
