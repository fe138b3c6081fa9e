// SPDX-License-Identifier: GPL-2.0-only

//! Where the processes of this node run.
//!
//! While openMosix is on, a [loop](run) tells the cluster how loaded this node is. It looks at the processes whose home is
//! here, wherever they are, and [decides](decide) which of them should move. These move by themselves ([`crate::migrate`]).
//! Guests that cannot stay here are [sent away](evict).

mod decide;
pub(crate) mod evict;
pub(crate) mod programs;
mod run;
mod sample;

use crate::cluster;
use kernel::{
    prelude::*,
    sync::{
        Arc,
        SetOnce, //
    },
};
use run::Loop;

pub(crate) use decide::{
    at_exec,
    decide_now,
    follow, //
};

static LOOP: SetOnce<Arc<Loop>> = SetOnce::new();

/// Makes ready; nothing runs before the first configuration.
pub(crate) fn start() -> Result {
    programs::start()?;
    LOOP.populate(Loop::new()?);
    Ok(())
}

/// Follows the configuration. Callers take turns.
pub(crate) fn refresh() -> Result {
    cluster::refresh(sample::take)?;
    Loop::run(LOOP.as_ref().ok_or(ENODEV)?.clone());
    Ok(())
}
