// SPDX-License-Identifier: GPL-2.0-only

//! The entry points for `arch/x86/kernel/openmosix_isa.c`.

use crate::{
    balance::isa::features::FeatureSet,
    cluster::isa,
    sys::{
        task,
        task_slot::state_of, //
    },
    task_state::Role, //
};
use kernel::prelude::*;

/// C: `openmosix_disabled_xcr0()`. While the early parameters are parsed; must not allocate.
#[export]
pub(crate) extern "C" fn openmosix_disabled_xcr0() -> u64 {
    isa::disabled_xcr0()
}

/// Returns the features that are hidden from the current task because it is a guest.
fn filtered() -> FeatureSet {
    let state = isa::own()
        .filters
        .then(|| state_of(&task::current()))
        .flatten();
    match state.as_ref().map(|it| it.role()) {
        Some(Role::Guest(thread)) => thread.guest().filtered(),
        _ => FeatureSet::NONE,
    }
}

/// C: `openmosix_filters_cpuid()`. Returns whether the kernel has made `CPUID` fault for the current
/// task; process context.
#[export]
pub(crate) extern "C" fn openmosix_filters_cpuid() -> bool {
    !filtered().is_empty()
}

/// C: `openmosix_hidden_bits()`. Returns the bits to clear in one register of the result of
/// `CPUID` for the current task; process context.
#[export]
pub(crate) extern "C" fn openmosix_hidden_bits(leaf: u32, subleaf: u32, index: u32) -> u32 {
    let hidden = isa::own().hidden.union(filtered());
    hidden.cpuid_bits(leaf, subleaf, index as usize)
}
