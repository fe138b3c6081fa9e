// SPDX-License-Identifier: GPL-2.0-only

//! The stages of a pipeline.

use super::cluster::{id, loaded, process};
use crate::balance::{
    decision::{ProcessView, Why},
    pipeline::{RelayMeter, StagePace},
    view::Path,
};

/// The pace of a process that computes for so many round trips between two calls.
fn pace(trips: u64) -> StagePace {
    StagePace {
        calls: 10,
        cpu_us: 10 * trips * Path::ASSUMED.round_trip_us,
    }
}

fn stage() -> ProcessView<'static> {
    ProcessView {
        resident: 0,
        ..process(1, 1)
    }
}

fn follows(process: &ProcessView<'_>, own: StagePace, relayed: StagePace) -> bool {
    let mut cluster = loaded(1, 3);
    let now = cluster.now;
    let decision = cluster
        .node(1)
        .choose_follower(now, (process, own), (id(2), relayed));
    decision
        .inspect(|it| assert_eq!((it.to, it.why), (Some(id(2)), Why::Pipeline)))
        .is_some()
}

#[test]
fn only_a_light_stage_follows_and_only_if_relaying_matters() {
    assert!(follows(&stage(), pace(1), pace(5)));
    assert!(!follows(&stage(), pace(50), pace(5)));
    assert!(!follows(&stage(), pace(1), pace(500)));
}

#[test]
fn a_stage_that_is_locked_large_or_has_lost_stays() {
    let mut stages = [stage(); 3];
    (stages[0].rules.locked, stages[1].resident, stages[2].loses) = (true, 200 << 20, true);
    assert_eq!(stages.map(|it| follows(&it, pace(1), pace(1))), [false; 3]);
}

#[test]
fn lines_of_a_log_are_not_bulk_data() {
    let paces = |len| {
        let mut meter = RelayMeter::default();
        (0..16)
            .filter_map(|n| meter.add(len, || n * 100))
            .collect::<Vec<_>>()
    };
    assert_eq!(paces(80), []);
    assert_eq!(
        paces(4_096),
        [StagePace {
            calls: 8,
            cpu_us: 700
        }; 2]
    );
}
