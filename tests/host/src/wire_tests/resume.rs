// SPDX-License-Identifier: GPL-2.0-only

//! Connections that break and go on.

use std::collections::VecDeque;

use super::hex;
use crate::wire::Malformed;
use crate::wire::resume::{FrameCounts, ResumeAnswer, ResumeQuestion};

#[test]
fn questions_and_answers_are_these_bytes() {
    let question = ResumeQuestion {
        token: [0xee; 32],
        received: 0x0102_0304,
    };
    let golden = hex(&("ee".repeat(32) + "04030201"));
    assert_eq!(question.encode().to_vec(), golden);
    assert_eq!(ResumeQuestion::decode(&question.encode()), Ok(question));

    let goes_on = ResumeAnswer::GoesOn(0x0102_0304);
    assert_eq!(goes_on.encode().to_vec(), hex("01000000 04030201"));
    for answer in [ResumeAnswer::Gone, goes_on] {
        assert_eq!(ResumeAnswer::decode(answer.encode()), Ok(answer));
    }
    for wrong in ["00000000 01000000", "02000000 00000000"] {
        let wrong = hex(wrong).try_into().unwrap();
        assert_eq!(ResumeAnswer::decode(wrong), Err(Malformed));
    }
}

#[test]
fn nothing_is_confirmed_that_was_not_sent() {
    let mut counts = FrameCounts::default();
    assert!(!counts.confirm(1));
    counts.send();
    counts.send();
    counts.take_back();
    assert!(!counts.confirm(2));
    assert!(counts.confirm(1));
    assert!(!counts.confirm(0));
    assert_eq!(counts.unconfirmed(), 0);
}

/// One side, which keeps the numbers of its frames as the product keeps the frames.
#[derive(Default)]
struct Side {
    counts: FrameCounts,
    kept: VecDeque<u32>,
    next: u32,
    /// The frames that have come, in their order.
    got: Vec<u32>,
}

impl Side {
    fn send(&mut self, wire: &mut VecDeque<(u32, u32)>) {
        self.counts.send();
        self.kept.push_back(self.next);
        wire.push_back((self.next, self.counts.received()));
        self.next += 1;
    }

    fn prune(&mut self) {
        while self.kept.len() > self.counts.unconfirmed() as usize {
            self.kept.pop_front();
        }
    }

    fn receive(&mut self, wire: &mut VecDeque<(u32, u32)>) {
        if let Some((frame, received)) = wire.pop_front() {
            self.got.push(frame);
            self.counts.receive();
            assert!(self.counts.confirm(received));
            self.prune();
        }
    }

    fn go_on(&mut self, received: u32, wire: &mut VecDeque<(u32, u32)>) {
        assert!(self.counts.confirm(received));
        self.prune();
        wire.extend(
            self.kept
                .iter()
                .map(|&frame| (frame, self.counts.received())),
        );
    }
}

#[test]
fn each_frame_comes_once_and_in_order_whatever_breaks() {
    let mut seed = 1_u64;
    let mut random = move |below: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % below
    };
    for _ in 0..200 {
        let mut sides = [Side::default(), Side::default()];
        let mut wires = [VecDeque::new(), VecDeque::new()];
        for _ in 0..500 {
            let at = random(2) as usize;
            match random(20) {
                0 => {
                    // All that is on its way is lost.
                    wires.iter_mut().for_each(VecDeque::clear);
                    let received = sides.each_ref().map(|side| side.counts.received());
                    for (from, wire) in wires.iter_mut().enumerate() {
                        sides[from].go_on(received[1 - from], wire);
                    }
                }
                1..=10 => sides[at].send(&mut wires[at]),
                _ => sides[at].receive(&mut wires[1 - at]),
            }
        }
        for at in 0..2 {
            while !wires[1 - at].is_empty() {
                sides[at].receive(&mut wires[1 - at]);
            }
            let sent: Vec<u32> = (0..sides[1 - at].next).collect();
            assert_eq!(sides[at].got, sent);
        }
    }
}
