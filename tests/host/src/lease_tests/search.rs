// SPDX-License-Identifier: GPL-2.0-only

//! Breadth-first search, which reports a shortest trace to a violation.

use super::world::{Faults, Program, SERVER, Step, World};
use std::{
    collections::{HashSet, VecDeque},
    hash::{Hash, Hasher},
};

/// States are remembered by a 64-bit hash. SipHash would dominate the run time.
struct Fingerprint(u64);

impl Hasher for Fingerprint {
    fn finish(&self) -> u64 {
        self.0
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, value: u8) {
        self.write_u64(value.into());
    }

    fn write_u16(&mut self, value: u16) {
        self.write_u64(value.into());
    }

    fn write_u32(&mut self, value: u32) {
        self.write_u64(value.into());
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }

    fn write_u64(&mut self, value: u64) {
        let product = u128::from(self.0 ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = product as u64 ^ (product >> 64) as u64;
    }
}

fn fingerprint(world: &World) -> u64 {
    let mut hasher = Fingerprint(0x243f_6a88_85a3_08d3);
    world.hash(&mut hasher);
    hasher.finish()
}

/// Returns the state after the first `setup` programs have run without faults.
fn prepare(programs: &[Program], setup: usize, faults: Faults) -> World {
    let mut world = World::new(programs, faults);
    for &(node, _) in programs.iter().filter(|(node, _)| *node != SERVER) {
        world.clients[node].is_mounted = true;
    }
    for programs in [&[], &programs[..setup]] {
        while world.steps(programs).into_iter().any(|step| {
            let before = fingerprint(&world);
            world
                .apply(step, programs)
                .and_then(|()| world.check())
                .unwrap();
            fingerprint(&world) != before
        }) {}
        assert!(world.is_finished(programs), "the setup does not finish");
    }
    world
}

/// Runs `setup`, then all interleavings of `racing` and `faults`. Panics on a violation.
///
/// Returns false if there are more than `limit` states.
pub(super) fn explore(setup: &[Program], racing: &[Program], faults: Faults, limit: usize) -> bool {
    let programs = &[setup, racing].concat();
    let first = prepare(programs, setup.len(), faults);
    let mut seen = HashSet::from([fingerprint(&first)]);
    // The predecessor of each state, and the step from there.
    let mut origins = vec![(0, Step::Idle)];
    let mut queue = VecDeque::from([(0, fingerprint(&first), first)]);
    while let Some((index, own, world)) = queue.pop_front() {
        if seen.len() > limit {
            return false;
        }
        let mut visit = |step| {
            let mut next = world.clone();
            let verdict = next.apply(step, programs);
            let hash = fingerprint(&next);
            let is_new = seen.insert(hash);
            if let Err(violation) =
                verdict.and_then(|()| if is_new { next.check() } else { Ok(()) })
            {
                let (mut trace, mut at) = (format!("{step:?}"), index);
                while at != 0 {
                    trace = format!("{:?}\n{trace}", origins[at].1);
                    at = origins[at].0;
                }
                panic!("violation: {violation}\n{programs:?}\n{trace}");
            }
            if is_new {
                queue.push_back((origins.len(), hash, next));
                origins.push((index, step));
            }
            hash != own
        };
        let mut can_move = false;
        for step in world.steps(programs) {
            can_move |= visit(step);
        }
        if !can_move && !world.is_finished(programs) {
            visit(Step::Idle);
        }
        for step in world.fault_steps() {
            visit(step);
        }
    }
    println!("{} states", seen.len());
    true
}
