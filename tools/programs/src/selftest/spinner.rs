// SPDX-License-Identifier: GPL-2.0-only
//! A thread that runs the register loop while the main thread migrates the process. It makes no
//! system call meanwhile, so a migration interrupts it at an arbitrary instruction of the loop.

use std::io;
use std::panic;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use registers::{Control, State, Vectors};

use super::{Verdict, pattern};

/// The number of loops: one for the way out, and one with other values for the way back.
const LOOPS: usize = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The named verdicts on the general and the vector registers.
type Verdicts = [(&'static str, Verdict); 2];

/// The thread, which runs the loops one after the other.
pub struct Spinner {
    controls: Controls,
    starts: [State; LOOPS],
    thread: JoinHandle<[State; LOOPS]>,
}

/// Stops all loops when it is dropped.
struct Controls(Arc<[Control; LOOPS]>);

impl Drop for Controls {
    fn drop(&mut self) {
        self.0.iter().for_each(Control::stop);
    }
}

impl Spinner {
    /// Starts the first loop.
    pub fn start(vectors: Vectors) -> io::Result<Self> {
        let starts = [1, 2].map(|seed| State::new(vectors, &|index| pattern(seed, index)));
        let controls = Controls(Arc::default());
        let (mut states, shared) = (starts.clone(), Arc::clone(&controls.0));
        let thread = thread::Builder::new().spawn(move || {
            states.iter_mut().zip(shared.iter()).for_each(|(state, control)| state.run(control));
            states
        })?;
        Ok(Self { controls, starts, thread })
    }

    /// Calls `migrate` while loop `index` runs, and ends the loop once it has also run afterwards.
    pub fn during<E>(
        &self,
        index: usize,
        migrate: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let control = &self.controls.0[index];
        self.await_round(control);
        migrate()?;
        self.await_round(control);
        control.stop();
        Ok(())
    }

    fn await_round(&self, control: &Control) {
        let rounds = control.rounds();
        while control.rounds() == rounds && !self.thread.is_finished() {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Ends the thread, and returns the verdicts on each loop.
    pub fn finish(self) -> [Verdicts; LOOPS] {
        drop(self.controls);
        let ends = self.thread.join().unwrap_or_else(|it| panic::resume_unwind(it));
        std::array::from_fn(|index| ends[index].verify(&self.starts[index]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(spinner: Spinner) -> [[bool; 2]; LOOPS] {
        spinner.finish().map(|verdicts| verdicts.map(|(_, it)| it.is_ok()))
    }

    #[test]
    fn each_loop_runs_before_and_after_its_migration() {
        for level in [1, 3, 4] {
            let spinner = Spinner::start(Vectors::widest(level)).unwrap();
            for (index, control) in spinner.controls.0.iter().enumerate() {
                let mut rounds = 0;
                let migrate = || {
                    rounds = control.rounds();
                    Ok::<_, ()>(())
                };
                spinner.during(index, migrate).unwrap();
                assert!(0 < rounds && rounds < control.rounds());
            }
            assert_eq!(passed(spinner), [[true; 2]; LOOPS]);
        }
    }

    #[test]
    fn a_mismatch_fails_its_loop_and_its_check_only() {
        let mut spinner = Spinner::start(Vectors::widest(4)).unwrap();
        spinner.starts[0].general[0] ^= 1;
        spinner.starts[1].lanes[0] ^= 1;
        assert_eq!(passed(spinner), [[false, true], [true, false]]);
    }

    #[test]
    fn the_thread_ends_after_a_failed_migration() {
        let spinner = Spinner::start(Vectors::widest(4)).unwrap();
        assert_eq!(spinner.during(0, || Err("refused")), Err("refused"));
        assert_eq!(passed(spinner), [[true; 2]; LOOPS]);
    }
}
