// SPDX-License-Identifier: GPL-2.0-only
//! A cluster in one process: many nodes, their jobs and their network, as discrete events.
//!
//! Each node has a `Balancer`, which is the very code that the kernel is built from. Time, the
//! network, processors and memory are simulated. A run depends on nothing but its [`Setup`]: the
//! same seed gives the same result.

mod bound;
mod curve;
mod job;
mod links;
mod machine;
mod network;
mod replay;
mod report;
mod setup;
mod svg;
mod trace;
mod turnover;
mod world;

pub use curve::draw_curves;
pub use links::{Flow, Links};
pub use replay::{Hardware, ReplayReport, ReplaySetup, replay};
pub use report::{Ages, Report};
pub use setup::{Churn, Setup, Strategy, Workload};
pub use svg::draw;
pub use trace::{Trace, TraceError};
pub use turnover::{Times, Turnover};

/// Simulate one cluster.
pub fn run(setup: &Setup) -> Report {
    world::World::new(setup.clone()).run()
}
