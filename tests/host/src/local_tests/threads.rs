// SPDX-License-Identifier: GPL-2.0-only

//! Home's record of the cached descriptors of threads.

use super::{cached::file, renew, view_of};
use crate::{
    local::{
        cached::{CachedDescriptor, DescriptorCall},
        reach::CallReach::{All, Nothing, One},
        table::{DescriptorTable, HandedOver},
        threads::{DescriptorSet, RunningCalls},
    },
    wire::call::HandoverFlag,
};

#[test]
fn a_set_is_exact() {
    let mut set = DescriptorSet::default();
    assert!(!set.meets(All) && set.insert(3) && set.insert(67) && !set.insert(1_024));
    set.remove(One(3));
    let reaches = [One(3), One(67), One(u32::MAX), Nothing, All];
    assert_eq!(
        reaches.map(|it| set.meets(it)),
        [false, true, false, false, true]
    );
}

#[test]
fn a_descriptor_is_affected_until_the_last_such_call_has_ended() {
    let mut running = RunningCalls::default();
    [One(3), One(3), All, Nothing]
        .into_iter()
        .for_each(|it| running.begin(it));
    assert!(running.may_affect(4));
    [All, One(3)].into_iter().for_each(|it| running.end(it));
    assert!(running.may_affect(3) && !running.may_affect(4));
    running.end(One(3));
    assert!(!running.may_affect(3));
}

#[test]
fn without_the_position_only_reads_at_an_offset_are_answered() {
    let mut shared = file(9, 0);
    shared.flags |= HandoverFlag::Threaded | HandoverFlag::NoPosition;
    let descriptor = CachedDescriptor::new(shared, view_of(1, 1), 0);
    let read = |offset| DescriptorCall::Read {
        buffer: 0,
        count: 1,
        offset,
    };
    let seek = DescriptorCall::Seek {
        offset: 0,
        whence: 1,
    };
    let served = [read(Some(0)), read(None), seek, DescriptorCall::Close];
    assert_eq!(
        served.map(|it| descriptor.serves(it)),
        [true, false, false, false]
    );
}

#[test]
fn a_reply_can_take_all_descriptors_back() {
    let (mut table, view) = (DescriptorTable::default(), view_of(1, 1));
    for (fd, replaces_cached) in [(3, false), (4, true)] {
        let cached = Some((fd, file(9, 0)));
        renew(
            &mut table,
            view,
            HandedOver {
                cached,
                replaces_cached,
                ..HandedOver::default()
            },
        );
    }
    assert_eq!(
        [3, 4].map(|fd| table.cached(fd, &view).is_some()),
        [false, true]
    );
}
