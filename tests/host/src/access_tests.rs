// SPDX-License-Identifier: GPL-2.0-only

//! The instructions whose operand is at home. `access/instructions` runs many more on a cluster,
//! whose emulator lacks AVX-512.

#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

use crate::{
    access::{
        UserFault, UserRegisters,
        instruction::Instruction,
        piece_len,
        plan::{AccessPlan, Operand, OperandUse, Source, plan},
        rate::{AccessFrequency, AccessRate, BURST, GapWatch},
        register::{AX, CX, DI, SI},
        stub::{Stub, stored_runs},
        update::is_atomic,
    },
    syscall::{pointers::local_pointers, table::number},
    wire::access::{Update, UpdateOp},
};

const BASE: u64 = 0x7000_0800;
const IP: u64 = 0x40_0000;

/// Parses the hexadecimal parts of an instruction, which are separated by `|`.
fn instruction(text: &str) -> Instruction {
    let (mut result, mut len) = (Instruction::default(), 0);
    let mut parts = text.split('|');
    for end in &mut result.ends {
        for pair in parts.next().unwrap_or("").as_bytes().chunks(2) {
            result.code[len] = u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
            len += 1;
        }
        *end = len as u8;
    }
    result
}

/// RAX, RDI, R8 and R13 are `BASE`, and the others hold their own number.
fn registers() -> UserRegisters {
    let general = std::array::from_fn(|number| match number {
        0 | 7 | 8 | 13 => BASE,
        _ => number as u64,
    });
    UserRegisters {
        general,
        ip: IP,
        flags: 0,
    }
}

fn plan_with(text: &str, regs: &UserRegisters, addr: u64, is_first: bool) -> Option<AccessPlan> {
    let (ip, is_write) = (IP, false);
    let fault = UserFault { ip, addr, is_write };
    plan(&instruction(text), regs, &fault, is_first)
}

/// Returns the distance from `BASE` of the operand of a load that has faulted at `offset`.
fn operand_at(text: &str, offset: i64, is_first: bool) -> Option<i64> {
    match plan_with(
        text,
        &registers(),
        BASE.wrapping_add_signed(offset),
        is_first,
    )? {
        AccessPlan::Run(operand) => Some(operand.addr.wrapping_sub(BASE) as i64),
        AccessPlan::Move(_) => panic!("{text} is no string instruction"),
    }
}

#[test]
fn evex_displacements_are_scaled_by_the_size_of_the_operand() {
    for (text, offset, len) in [
        ("||62e1fe48|6f|47||01", 64, 64),  // vmovdqu64 0x40(%rdi), %zmm16
        ("||62c1fe28|6f|45||fe", -64, 32), // vmovdqu64 -0x40(%r13), %ymm16
        ("||62e17f29|7f|40||01", 32, 32),  // vmovdqu8 %ymm16, 0x20(%rax){%k1}
        ("||62e17f29|7f|00", 0, 32),       // vmovdqu8 %ymm16, (%rax){%k1}
        ("||62f1f558|58|50||02", 16, 8),   // vaddpd 0x10(%rax){1to8}, %zmm1, %zmm2
    ] {
        // A mask, or the end of a page, moves the fault into the operand.
        for inside in 0..len {
            assert_eq!(
                operand_at(text, offset + inside, false),
                Some(offset),
                "{text}"
            );
        }
    }
}

#[test]
fn an_operand_that_ends_at_the_base_is_found_or_refused() {
    // vmovdqu64 -0x20(%rdi, %r9, 2), %ymm16
    let whole = "||62a1fe28|6f|44|4f|ff";
    assert_eq!(operand_at(whole, -14, false), Some(-14));
    assert_eq!(operand_at(whole, 2, false), None);
    // vmovq -8(%rax), %xmm16
    assert_eq!(operand_at("||62e1fd08|6e|40||ff", -8, true), Some(-8));
    assert_eq!(operand_at("||62e1fd08|6e|40||ff", -8, false), None);
    // vmovss -4(%rax), %xmm16{%k1}
    assert_eq!(operand_at("||62e17e09|10|40||ff", -4, true), None);
}

#[test]
fn vex_extends_the_base_and_the_index() {
    // vmovdqu (%r8, %r12), %ymm0
    assert_eq!(operand_at("||c4817e|6f|04|20", 12, true), Some(12));
}

#[test]
fn some_instructions_work_only_at_home() {
    for text in [
        "||62f27d49|90|04|20", // vpgatherdd
        "|||ff|10",            // call *(%rax)
        "64|||8b|00",          // mov %fs:(%rax), %eax
        "|||0fae|20",          // xsave (%rax)
        "|d510||8b|00",        // mov (%r16), %eax
        "f0|||8b|00",          // an unknown locked instruction
    ] {
        assert_eq!(operand_at(text, 0, true), None, "{text}");
    }
    // The stack has faulted instead of the operand.
    assert_eq!(operand_at("|||ff|30", 4096, true), None);
    // lock add %eax, 62(%rax) crosses a cache line.
    assert_eq!(operand_at("f0|||01|40||3e", 62, true), None);
    assert_eq!(operand_at("|||01|40||3e", 62, true), Some(62));
}

#[test]
fn a_store_runs_on_two_copies() {
    // movw $0x1234, 0x100(%rax, %rcx, 8)
    let store = instruction("66|||c7|84|c8|00010000|3412");
    let operand = Operand {
        addr: BASE + 0x108,
        skipped: 0,
        usage: OperandUse::Store,
    };
    let stub = Stub::new(&store, &operand, 64).unwrap();
    assert_eq!(stub.copies, [0x1408, 0x1808]);
    let expected: [&[u8]; 5] = [
        b"\x66\xc7\x05\xff\x13\x00\x00\x34\x12",
        b"\x66\xc7\x05\xf6\x17\x00\x00\x34\x12",
        b"\x48\x89\x0d\xe7\x0f\x00\x00",
        b"\x4c\x89\x1d\xe8\x0f\x00\x00",
        b"\x0f\x05",
    ];
    assert_eq!(stub.code(), expected.concat());

    let (mut zeros, mut ones) = ([0; 64], [0xff; 64]);
    for (at, byte) in [(0, 0), (1, 0xff), (5, 7), (63, 0)] {
        (zeros[at], ones[at]) = (byte, byte);
    }
    assert!(stored_runs(&zeros, &ones).eq([0..2, 5..6, 63..64]));
}

#[test]
fn a_string_step_ends_with_a_page_or_an_overlap() {
    let step = |text, from, count| {
        let mut regs = registers();
        regs.set(SI, from);
        regs.set(CX, count);
        let Some(AccessPlan::Move(step)) = plan_with(text, &regs, BASE, true) else {
            panic!("{text}");
        };
        assert_eq!(step.after.get(DI), BASE + step.len as u64);
        (step.source, step.len, step.after.get(CX), step.after.ip)
    };
    let pattern = Source::Pattern {
        value: registers().get(AX),
        len: 8,
    };
    assert_eq!(step("f3|48||ab", 0, 1000), (pattern, 2048, 744, IP));
    assert_eq!(step("f3|||a4", 16, 5), (Source::Memory(16), 5, 0, IP + 2));
    assert_eq!(step("f3|||a4", 4090, 9).1, 6);
    assert_eq!(step("f3|||a4", BASE - 3, 9).1, 3);
}

#[test]
fn no_piece_splits_a_value_or_crosses_a_cache_line() {
    for addr in 0..128 {
        for len in 1..=64 {
            let piece = piece_len(addr, len);
            assert!(piece <= len && is_atomic(addr, piece), "{len} at {addr}");
            assert!(!is_atomic(addr, len) || piece == len, "{len} at {addr}");
        }
    }
}

#[test]
fn updates_stay_within_their_size() {
    assert_eq!(
        Update::new(UpdateOp::Add, u64::MAX.into()).apply(0, 2),
        0xffff
    );
    assert_eq!(Update::new(UpdateOp::Negate, 0).apply(1, 16), u128::MAX);
    assert_eq!(Update::compare_swap(0x1ff, 0x207).apply(0xff, 1), 7);
    assert_eq!(Update::compare_swap(1, 2).apply(3, 8), 3);
}

#[test]
fn leftovers_in_registers_are_not_pointers() {
    let pointers = |name, second| local_pointers(number(name), &[9, second, 9, 9, 9, 9]).0;
    assert_eq!(pointers("sched_yield", 0), 0);
    assert_eq!(pointers("munmap", 0), 0);
    assert_eq!(pointers("rt_sigprocmask", 0), 0b110);
    // FUTEX_WAKE_PRIVATE, FUTEX_WAIT and FUTEX_WAKE_OP.
    assert_eq!(pointers("futex", 129), 0b1);
    assert_eq!(pointers("futex", 0), 0b1001);
    assert_eq!(pointers("futex", 5), 0b1_0001);
}

/// Returns the verdict on tasks of `task_us`, each of which ends with an access, at a round trip of 200 µs.
fn frequency(task_us: u64) -> AccessFrequency {
    let mut watch = GapWatch::new(200);
    let step_us = watch.interval_us();
    let has_accessed = |step: u64| step * step_us / task_us != (step + 1) * step_us / task_us;
    (0..100)
        .find_map(|step| watch.add(step_us, has_accessed(step)))
        .unwrap()
}

#[test]
fn only_gaps_of_many_round_trips_count_as_rare() {
    for task_us in [1, 1_000, 9_000] {
        assert_eq!(frequency(task_us), AccessFrequency::Frequent, "{task_us}");
    }
    for task_us in [15_000, 20_000, 10_000_000] {
        assert_eq!(frequency(task_us), AccessFrequency::Rare, "{task_us}");
    }
}

/// Returns how often the rate is high in 1,000 bursts of accesses of 100 ns, which are 10 ns apart.
fn high_rates(burst: u32, gap_ns: u64) -> usize {
    let (mut rate, mut now_ns) = (AccessRate::default(), 0);
    let access = |index: &u32| {
        now_ns += if index.is_multiple_of(burst) {
            gap_ns
        } else {
            10
        };
        let is_high = rate.begin(now_ns);
        now_ns += 100;
        rate.end(now_ns);
        is_high
    };
    (0..1_000 * burst).filter(access).count()
}

#[test]
fn a_rate_is_high_if_accesses_outlast_their_gaps_for_long() {
    assert_eq!(high_rates(1, 10), 1_000 / BURST as usize);
    assert_eq!(high_rates(1, 100), 0);
    assert_eq!(high_rates(10, 1_000), 0);
    assert!(high_rates(10, 800) > 30);
    assert_eq!(high_rates(BURST, 1_000_000), 0);
    assert_eq!(high_rates(BURST + 1, 1_000_000), 1_000);
}
