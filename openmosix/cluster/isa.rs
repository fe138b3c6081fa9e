// SPDX-License-Identifier: GPL-2.0-only

//! The instruction set of this node, as the processor and `openmosix.cpu=` determine it.

use crate::{
    balance::isa::{
        features::FeatureSet,
        level::IsaLevel,
        Isa, //
    },
    sys::{
        cpu,
        machine, //
    },
    syscall::nr, //
};
use kernel::{
    prelude::*,
    sync::SetOnce, //
};

static OWN: SetOnce<Isa> = SetOnce::new();

/// Returns the bits of XCR0 that `openmosix.cpu=` turns off. Runs early during boot.
pub(crate) fn disabled_xcr0() -> u64 {
    let level = IsaLevel::parse(machine::cpu_parameter(), |_| ());
    level.removed.disabled_xcr0()
}

/// Detects the instruction set, and begins to hide features if `openmosix.cpu=` requests that.
pub(crate) fn start() {
    let level = IsaLevel::parse(machine::cpu_parameter(), |word| {
        pr_err!("openmosix.cpu: ignoring '{word}'; expected v2, v3, v4 or -FEATURE\n");
    });
    let detected = Isa::detect(machine::cpuid, cpu::xfeatures());
    let mut own = Isa {
        hidden: level.apply(&detected).hidden,
        filters: level.filters,
        ..detected
    };
    let is_simulated = level.is_simulated && cfg!(CONFIG_OPENMOSIX_FAULT_INJECTION);
    if own.filters && !is_simulated && !machine::can_trap_cpuid() {
        pr_err!("openmosix.cpu: cannot hide features from guests without CPUID faulting\n");
        own.filters = false;
    }
    if !own.hidden.is_empty() && !is_simulated {
        if let Err(error) = machine::trap_cpuid() {
            pr_err!("openmosix.cpu: cannot hide features without CPUID faulting: {error:?}\n");
            own = detected;
        }
    }
    OWN.populate(own);
}

/// Returns the instruction set of this node.
pub(crate) fn own() -> &'static Isa {
    OWN.as_ref().unwrap_or(&Isa::NONE)
}

/// Returns the features that this node reports to its own programs, but not to guests of `home`.
pub(crate) fn filtered_for(home: &Isa) -> FeatureSet {
    own().shows().without(own().shows_to(home))
}

/// Makes `CPUID` fault for the current task, a new guest, and for the tasks that it creates.
pub(crate) fn trap_guest() -> Result {
    /// The operation of `arch_prctl()`.
    const ARCH_SET_CPUID: u64 = 0x1012;

    // Otherwise the filter is simulated.
    if machine::can_trap_cpuid() && cpu::call(nr!(arch_prctl), &[ARCH_SET_CPUID, 0, 0, 0, 0, 0]) < 0
    {
        return Err(ENODEV);
    }
    Ok(())
}
