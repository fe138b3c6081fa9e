// SPDX-License-Identifier: GPL-2.0-only

//! Retries of operations that fail for a while.
//!
//! Any operation may fail because memory is short. Once a process is split between two nodes, a
//! frame that cannot be received or a page that cannot be stored would kill it, so such operations
//! are retried.

use crate::{
    fault_inject::{
        self,
        Point, //
    },
    sys::wait::{
        poll,
        Deadline, //
    },
};
use kernel::prelude::*;

/// Milliseconds between two attempts while memory is short.
const AGAIN_MS: u32 = 10;

/// Milliseconds after which [`during_brief_shortage`] gives up.
const BRIEF_MS: u32 = 20_000;

/// Repeats `attempt` every `period_ms` while it fails with an error that `is_transient`. Returns
/// its last result after the deadline, and `EINTR` if the task is killed between two attempts.
pub(crate) fn on_error<T>(
    deadline: Deadline,
    period_ms: u32,
    is_transient: impl Fn(Error) -> bool,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    poll(Deadline::NEVER, period_ms, |_| match attempt() {
        Err(error) if is_transient(error) && !deadline.is_over() => Ok(None),
        result => result.map(Some),
    })
}

/// Like [`on_enomem`] without a deadline, for an operation that no peer times out.
pub(crate) fn during_shortage<T>(attempt: impl FnMut() -> Result<T>) -> Result<T> {
    on_enomem(Deadline::NEVER, attempt)
}

/// Like [`during_shortage`], for an operation whose `ENOMEM` may be permanent.
pub(crate) fn during_brief_shortage<T>(attempt: impl FnMut() -> Result<T>) -> Result<T> {
    on_enomem(Deadline::ms(BRIEF_MS), attempt)
}

/// Tries until it is not memory that lacks. A failed try must have changed nothing that the next one would miss.
///
/// # Errors
///
/// `ENOMEM` when memory is still short at the deadline, `EINTR` when the task is killed meanwhile, and whatever else
/// `attempt` fails with.
pub(crate) fn on_enomem<T>(
    deadline: Deadline,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let is_transient = |error| error == ENOMEM;
    on_error(deadline, AGAIN_MS, is_transient, || {
        fault_inject::hit(Point::Memory).map_err(|_| ENOMEM)?;
        attempt()
    })
}

#[cfg(CONFIG_OPENMOSIX_KUNIT_TEST)]
#[kunit_tests(openmosix_shortage)]
mod tests {
    use super::*;

    /// Lacks memory so many times.
    fn short(mut times: u32) -> impl FnMut() -> Result<u32> {
        move || match times.checked_sub(1) {
            None => Ok(7),
            Some(left) => {
                times = left;
                Err(ENOMEM)
            }
        }
    }

    #[test]
    fn a_shortage_is_outlasted() {
        assert_eq!(on_enomem(Deadline::ms(60_000), short(0)), Ok(7));
        assert_eq!(on_enomem(Deadline::ms(60_000), short(3)), Ok(7));
    }

    #[test]
    fn there_is_one_try_at_least() {
        assert_eq!(on_enomem(Deadline::ms(0), short(0)), Ok(7));
        assert_eq!(on_enomem(Deadline::ms(0), short(1)), Err(ENOMEM));
    }

    #[test]
    fn a_shortage_that_lasts_is_told() {
        assert_eq!(on_enomem(Deadline::ms(30), short(u32::MAX)), Err(ENOMEM));
    }

    #[test]
    fn other_errors_are_told_at_once() {
        let mut tries = 0;
        let result: Result = on_enomem(Deadline::NEVER, || {
            tries += 1;
            Err(EIO)
        });
        assert_eq!(result, Err(EIO));
        assert_eq!(tries, 1);
    }
}

/// Runs `wait` with `deadline`, and after a timeout again for as long as `is_patient` holds.
pub(crate) fn extended<T>(
    mut deadline: Deadline,
    is_patient: impl Fn() -> bool,
    mut wait: impl FnMut(Deadline) -> Result<T>,
) -> Result<T> {
    /// Milliseconds of each further wait.
    const STEP_MS: u32 = 10_000;

    loop {
        match wait(deadline) {
            Err(_) if deadline.is_over() && is_patient() => deadline = Deadline::ms(STEP_MS),
            result => return result,
        }
    }
}
