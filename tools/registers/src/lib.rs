// SPDX-License-Identifier: GPL-2.0-only
//! A loop that keeps its state in registers, and the verification of that state.
//!
//! The general registers form a ring of 64-bit words, and so does each lane of the vector
//! registers. A round adds each word of a ring to the next. That needs no spare register. It can be
//! undone, so a wrong bit never disappears. It is linear, so [`State::verify`] can recompute any
//! number of rounds in logarithmic time.
//!
//! This is a crate of its own so that every profile optimizes it. After a change, confirm with
//! `objdump -d` that the loops make no call and access no memory other than their [`Control`].

use std::array;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use pulp::bytemuck::{self, Pod};
use pulp::x86::{V1, V3, V4};

/// The words in general registers. The loop needs the others for its [`Control`] and the stack.
const GENERAL: usize = 12;

/// The vector registers that the loop uses.
#[derive(Clone, Copy, Debug)]
pub enum Vectors {
    /// `xmm0` to `xmm15`.
    Sse2(V1),
    /// `ymm0` to `ymm15`.
    Avx2(V3),
    /// `zmm0` to `zmm31`.
    Avx512(V4),
}

impl Vectors {
    /// Returns the widest registers that this processor has within the x86-64 `level`, 1 to 4.
    pub fn widest(level: usize) -> Self {
        match (V4::try_new(), V3::try_new()) {
            (Some(simd), _) if level >= 4 => Self::Avx512(simd),
            (_, Some(simd)) if level >= 3 => Self::Avx2(simd),
            _ => Self::Sse2(V1::try_new().expect("x86-64 includes SSE2")),
        }
    }

    /// Returns the name of the instruction set.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sse2(_) => "sse2",
            Self::Avx2(_) => "avx2",
            Self::Avx512(_) => "avx512",
        }
    }

    /// Returns the number of registers, and of 64-bit lanes in each.
    fn shape(self) -> (usize, usize) {
        match self {
            Self::Sse2(_) => (16, 2),
            Self::Avx2(_) => (16, 4),
            Self::Avx512(_) => (32, 8),
        }
    }
}

/// The means by which another thread watches and stops the loop.
#[derive(Debug, Default)]
pub struct Control {
    rounds: AtomicU64,
    stop: AtomicBool,
}

impl Control {
    /// Returns the number of rounds so far.
    pub fn rounds(&self) -> u64 {
        self.rounds.load(Relaxed)
    }

    /// Ends the loop after its current round, or after the first if it has not begun.
    pub fn stop(&self) {
        self.stop.store(true, Relaxed);
    }
}

/// The contents of the registers.
#[derive(Clone, Debug)]
pub struct State {
    vectors: Vectors,
    /// The number of rounds since [`State::new`].
    pub rounds: u64,
    /// The general registers.
    pub general: [u64; GENERAL],
    /// The lanes of the first vector register, then those of the second, and so on.
    pub lanes: Vec<u64>,
}

/// The result of a check: what it covered, or what it found to be wrong.
pub type Verdict = Result<String, String>;

impl State {
    /// Returns a state whose words are `word(0)`, `word(1)` and so on.
    pub fn new(vectors: Vectors, word: &dyn Fn(usize) -> u64) -> Self {
        let (count, width) = vectors.shape();
        let lanes = (GENERAL..GENERAL + count * width).map(word).collect();
        Self { vectors, rounds: 0, general: array::from_fn(word), lanes }
    }

    /// Loads the state into the registers, runs rounds until `control` stops them, and stores it.
    #[inline(never)]
    pub fn run(&mut self, control: &Control) {
        // Each closure must be inlined into the function for which its instructions are enabled.
        match self.vectors {
            Vectors::Sse2(simd) => {
                self.spin::<_, 16>(control, |a, b| simd.sse2._mm_add_epi64(a, b))
            }
            Vectors::Avx2(simd) => simd.vectorize(
                #[inline(always)]
                || self.spin::<_, 16>(control, |a, b| simd.avx2._mm256_add_epi64(a, b)),
            ),
            Vectors::Avx512(simd) => simd.vectorize(
                #[inline(always)]
                || self.spin::<_, 32>(control, |a, b| simd.avx512f._mm512_add_epi64(a, b)),
            ),
        }
    }

    #[inline(always)]
    fn spin<V: Pod, const N: usize>(&mut self, control: &Control, add: impl Fn(V, V) -> V)
    where
        [V; N]: Pod,
    {
        let mut vectors: [V; N] = bytemuck::pod_read_unaligned(bytemuck::cast_slice(&self.lanes));
        let (mut general, mut rounds) = (self.general, self.rounds);
        loop {
            round(&mut vectors, &add);
            round(&mut general, u64::wrapping_add);
            rounds = rounds.wrapping_add(1);
            control.rounds.store(rounds, Relaxed);
            if control.stop.load(Relaxed) {
                break;
            }
        }
        (self.general, self.rounds) = (general, rounds);
        self.lanes.copy_from_slice(bytemuck::cast_slice(&{ vectors }));
    }

    /// Compares this state with the one that follows from `start`. Returns the named verdicts on
    /// the general and the vector registers.
    ///
    /// A wrong word spreads through its ring, so the lane is known but the register is not. The
    /// wrong values are not reported, because they could derive from another process.
    pub fn verify(&self, start: &Self) -> [(&'static str, Verdict); 2] {
        let rounds = self.rounds.wrapping_sub(start.rounds);
        let general = match Matrix::of_rounds(GENERAL, rounds).apply(&start.general) == self.general
        {
            true => Ok(format!("{GENERAL} registers of 64 bits")),
            false => Err(format!("wrong values after {rounds} rounds")),
        };
        let (count, width) = self.vectors.shape();
        let matrix = Matrix::of_rounds(count, rounds);
        let ring = |state: &Self, lane: usize| -> Vec<u64> {
            state.lanes[lane..].iter().step_by(width).copied().collect()
        };
        let wrong: Vec<_> = (0..width)
            .filter(|lane| matrix.apply(&ring(start, *lane)) != ring(self, *lane))
            .map(|lane| format!("{}-{}", lane * 64, lane * 64 + 63))
            .collect();
        let vector = match wrong.is_empty() {
            true => Ok(format!("{count} registers of {} bits", width * 64)),
            false => {
                Err(format!("wrong values in bits {} after {rounds} rounds", wrong.join(", ")))
            }
        };
        [("general", general), (self.vectors.name(), vector)]
    }
}

/// Adds each word to the next. Each sum depends on the previous one, which keeps the compiler from
/// moving the general words into vector registers.
#[inline(always)]
fn round<T: Copy>(ring: &mut [T], add: impl Fn(T, T) -> T) {
    let mut previous = ring[ring.len() - 1];
    for word in ring {
        *word = add(*word, previous);
        previous = *word;
    }
}

/// A linear map of a ring, modulo 2^64. Column `i` is the image of a ring with a 1 in word `i`.
struct Matrix(Vec<Vec<u64>>);

impl Matrix {
    /// Returns the effect of `rounds` rounds on a ring of `size` words, by repeated squaring.
    fn of_rounds(size: usize, rounds: u64) -> Self {
        let unit = |one| (0..size).map(|index| u64::from(index == one)).collect();
        let mut matrix = Self((0..size).map(unit).collect());
        for bit in (0..rounds.bit_width()).rev() {
            matrix = Self(matrix.0.iter().map(|column| matrix.apply(column)).collect());
            if rounds >> bit & 1 == 1 {
                matrix.0.iter_mut().for_each(|column| round(column, u64::wrapping_add));
            }
        }
        matrix
    }

    fn apply(&self, ring: &[u64]) -> Vec<u64> {
        let mut image = vec![0u64; ring.len()];
        for (column, word) in self.0.iter().zip(ring) {
            for (sum, factor) in image.iter_mut().zip(column) {
                *sum = sum.wrapping_add(factor.wrapping_mul(*word));
            }
        }
        image
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a state for each width that this processor has.
    fn states() -> [State; 3] {
        let word = |index| (index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        [1, 3, 4].map(|level| State::new(Vectors::widest(level), &word))
    }

    fn advance(state: &mut State, rounds: u64) {
        let control = Control::default();
        control.stop();
        (0..rounds).for_each(|_| state.run(&control));
    }

    /// Returns the failures of a loop that suffers `corrupt` after 100 of 300 rounds.
    fn failures(start: &State, corrupt: impl FnOnce(&mut State)) -> Vec<String> {
        let mut state = start.clone();
        advance(&mut state, 100);
        corrupt(&mut state);
        advance(&mut state, 200);
        let verdicts = state.verify(start).into_iter();
        verdicts.filter_map(|(name, it)| Some(format!("{name}: {}", it.err()?))).collect()
    }

    #[test]
    fn the_name_is_that_of_the_widest_registers_within_the_level() {
        let avx2 = if is_x86_feature_detected!("avx2") { "avx2" } else { "sse2" };
        let avx512 = if is_x86_feature_detected!("avx512vl") { "avx512" } else { avx2 };
        let names = [1, 2, 3, 4].map(|level| Vectors::widest(level).name());
        assert_eq!(names, ["sse2", "sse2", avx2, avx512]);
    }

    #[test]
    fn an_undisturbed_loop_passes() {
        for start in states() {
            assert_eq!(failures(&start, |_| ()), [""; 0]);
        }
    }

    #[test]
    fn a_flipped_bit_in_any_word_fails_its_check_only() {
        for (start, bit) in states().iter().flat_map(|it| [(it, 1), (it, 1 << 63)]) {
            for index in 0..GENERAL {
                let found = failures(start, |it| it.general[index] ^= bit);
                assert_eq!(found, ["general: wrong values after 300 rounds"]);
            }
            for index in 0..start.lanes.len() {
                let (name, low) = (start.vectors.name(), index % start.vectors.shape().1 * 64);
                let text = format!("{name}: wrong values in bits {low}-{} after", low + 63);
                let found = failures(start, |it| it.lanes[index] ^= bit);
                assert_eq!(found, [text + " 300 rounds"]);
            }
        }
    }

    #[test]
    fn cleared_stale_and_exchanged_registers_fail() {
        for start in states() {
            let width = start.vectors.shape().1;
            assert_eq!(failures(&start, |it| it.lanes.fill(0)).len(), 1);
            assert_eq!(failures(&start, |it| it.lanes.clone_from(&start.lanes)).len(), 1);
            assert_eq!(failures(&start, |it| it.lanes.rotate_left(width)).len(), 1);
            assert_eq!(failures(&start, |it| it.lanes.swap(0, 1)).len(), 1);
            assert_eq!(failures(&start, |it| it.rounds ^= 1 << 63).len(), 2);
        }
    }
}
