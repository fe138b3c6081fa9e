// SPDX-License-Identifier: GPL-2.0-only

//! The entry points for `arch/x86/kernel/openmosix_isa.c`.

use crate::cluster::isa;
use kernel::prelude::*;

/// C: `openmosix_disabled_xcr0()`. While the early parameters are parsed; must not allocate.
#[export]
pub(crate) extern "C" fn openmosix_disabled_xcr0() -> u64 {
    isa::disabled_xcr0()
}

/// C: `openmosix_hidden_bits()`. Returns the bits to clear in one register of the result of
/// `CPUID`; any context.
#[export]
pub(crate) extern "C" fn openmosix_hidden_bits(leaf: u32, subleaf: u32, index: u32) -> u32 {
    isa::own().hidden.cpuid_bits(leaf, subleaf, index as usize)
}
