// SPDX-License-Identifier: GPL-2.0-only

//! The CPUs on which the threads of a guest run.
//!
//! A program that knows of `width` CPUs sees CPU `c` as `c % width`. It may use per-CPU data without a
//! lock, so a guest with threads gets only one CPU for each of these numbers.

use super::load::metric::PROCESS;

/// Hundredths of a process by which another CPU must be less loaded before threads move to it.
const MARGIN: u32 = PROCESS / 2;

/// The entry for a number to which no allowed CPU folds.
pub const NO_CPU: u32 = u32::MAX;

/// Updates `binding`, which has the CPU for each number, and returns whether it has changed.
///
/// `loads` has the load of each CPU, and follows the change. `own` is the guest's part of the load
/// on each of its CPUs.
pub fn rebind(binding: &mut [u32], allowed: &[u32], loads: &mut [u32], own: u32) -> bool {
    let width = binding.len();
    let mut has_changed = false;
    for (number, cpu) in binding.iter_mut().enumerate() {
        let load = |cpu: u32| loads.get(cpu as usize).copied().unwrap_or(0);
        let choices = (number..loads.len()).step_by(width).map(|cpu| cpu as u32);
        let is_allowed = |cpu: &u32| allowed.binary_search(cpu).is_ok();
        let best = choices.filter(is_allowed).min_by_key(|cpu| load(*cpu));
        let is_better = |best| load(*cpu).saturating_sub(own) >= load(best).saturating_add(MARGIN);
        if is_allowed(cpu) && !best.is_some_and(is_better) {
            continue;
        }
        let before = core::mem::replace(cpu, best.unwrap_or(NO_CPU));
        has_changed |= before != *cpu;
        if let Some(load) = loads.get_mut(before as usize) {
            *load = load.saturating_sub(own);
        }
        if let Some(load) = loads.get_mut(*cpu as usize) {
            *load = load.saturating_add(own);
        }
    }
    has_changed
}
