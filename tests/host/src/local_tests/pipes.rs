// SPDX-License-Identifier: GPL-2.0-only

//! The content of a local pipe, and its loan.

use crate::{
    balance::random::Random,
    local::{
        pipes::{LoanEnd, PipeLoan, PipeRing},
        reach::CallReach,
    },
    wire::id::NodeId,
};
use libc::{SYS_close, SYS_dup, SYS_epoll_wait, SYS_fstat, SYS_poll, SYS_select, SYS_wait4};
use std::collections::VecDeque;

const CAPACITY: usize = 8_192;

fn end(node: u16) -> LoanEnd<()> {
    LoanEnd {
        node: NodeId::new(node).unwrap(),
        is_busy: false,
        holder: (),
    }
}

fn offered() -> PipeLoan<()> {
    let mut loan = PipeLoan::new(1, 4_096);
    assert!(loan.join(false, end(2)) && !loan.is_listed() && !loan.lend());
    assert!(loan.join(true, end(2)) && loan.is_listed());
    loan
}

#[test]
fn the_ring_returns_the_bytes_in_their_order() {
    let mut ring = PipeRing::new(vec![0; CAPACITY], b"first").unwrap();
    let (mut model, mut random) = (VecDeque::from(*b"first"), Random::new(1));
    for _ in 0..2_000 {
        let total = random.next() as usize % (2 * CAPACITY) + 1;
        let data: Vec<u8> = (0..ring.writable(total, total))
            .map(|_| random.next() as u8)
            .collect();
        ring.push(&data);
        model.extend(data);
        assert!(ring.readable() == model.len() && model.len() <= CAPACITY);
        let mut read = vec![0; model.len().min(random.next() as usize % CAPACITY)];
        ring.peek(&mut read);
        ring.consume(read.len());
        assert!(model.drain(..read.len()).eq(read));
    }
}

#[test]
fn a_write_of_up_to_one_page_is_not_divided() {
    let with_room = |room| PipeRing::new(vec![0; CAPACITY], &vec![0; CAPACITY - room]).unwrap();
    assert_eq!(with_room(4_095).writable(4_096, 4_096), 0);
    assert_eq!(with_room(4_096).writable(4_096, 4_096), 4_096);
    assert_eq!(with_room(5_000).writable(9_000, 9_000), 5_000);
    assert_eq!(with_room(10).writable(10, 9_000), 10);
}

#[test]
fn a_capacity_below_the_content_or_one_page_is_refused() {
    assert!(PipeRing::new(vec![0; 4_096], &[0; 4_097]).is_none());
    assert!(PipeRing::new(vec![], &[]).is_none());
}

#[test]
fn a_pipe_is_lent_only_to_one_node_and_while_no_deputy_uses_it() {
    let mut apart = PipeLoan::new(1, 4_096);
    assert!(apart.join(false, end(2)) && apart.join(true, end(3)) && !apart.lend());
    let mut loan = offered();
    assert!(!loan.join(true, end(2)));
    loan.end(false).unwrap().is_busy = true;
    assert!(!loan.lend() && !loan.is_away());
    loan.end(false).unwrap().is_busy = false;
    assert!(loan.lend() && loan.is_away());
}

#[test]
fn a_loan_outlasts_one_end_until_the_other_returns_it() {
    assert!(offered().leave(true));
    let mut loan = offered();
    assert!(loan.lend() && !loan.leave(true));
    assert!(loan.is_away() && !loan.is_listed() && !loan.lend() && !loan.join(true, end(2)));
    assert!(loan.leave(false));
}

#[test]
fn calls_that_wait_for_descriptors_need_the_content() {
    let reach = |nr: i64| CallReach::of_pipes(nr as u32, &[3, 0, 0, 0, 0, 0]);
    assert_eq!(
        [SYS_poll, SYS_select, SYS_epoll_wait, SYS_dup].map(reach),
        [CallReach::All; 4]
    );
    assert_eq!([SYS_fstat, SYS_wait4].map(reach), [CallReach::Nothing; 2]);
    assert_eq!(reach(SYS_close), CallReach::One(3));
}
