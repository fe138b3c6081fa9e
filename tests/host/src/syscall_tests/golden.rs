// SPDX-License-Identifier: GPL-2.0-only

//! A dump of what home and guest must agree on for each system call, recorded in `golden.txt`.

use super::{
    forward::{BASE, request, window},
    space::Space,
};
use crate::{
    golden::{check, checksum, format_version},
    syscall::{Args, CallOp, Entry, Request, describe, is_forwarded, route, table::TABLE},
};

/// Returns arguments in which one register holds a command, an ioctl type or a flag.
fn sample_args() -> Vec<Args> {
    let commands = 0..2048;
    let ioctls = (0..256).flat_map(|kind| [kind << 8, 0xc008_0000 | kind << 8]);
    let flags = (0..64).flat_map(|bit| [1 << bit, u64::MAX >> bit]);
    let mut samples = Vec::new();
    for value in commands.chain(ioctls).chain(flags) {
        for register in 0..6 {
            let mut args = [0; 6];
            args[register] = value;
            samples.push(args);
        }
    }
    samples
}

/// Lists the routes of a call and, if there are several, a checksum of which sample takes which.
fn routes(nr: u64, samples: &[Args]) -> String {
    let mut seen = Vec::new();
    let mut taken = Vec::new();
    for args in samples {
        let described = describe(nr, args).is_some();
        let outcome = (route(nr, args), is_forwarded(nr, args), described);
        let index = seen.iter().position(|known| *known == outcome);
        taken.push(u8::try_from(index.unwrap_or(seen.len())).unwrap());
        if index.is_none() {
            seen.push(outcome);
        }
    }
    let mut words = Vec::new();
    for (route, forwarded, described) in seen {
        let forwarded = if forwarded { "+forwarded" } else { "" };
        let described = if described { "+described" } else { "" };
        words.push(format!("{route:?}{forwarded}{described}"));
    }
    if words.len() > 1 {
        words.push(format!("{:016x}", checksum(&taken)));
    }
    words.join(" ")
}

/// Returns the checksums of a request and its reply, if the call carries its arguments.
fn exchange(nr: u64) -> Option<String> {
    // Every argument and every word in memory is valid as a pointer, a length and a count.
    let args = [8, 16, 24, 32, 40, 48];
    let mut memory: Vec<u8> = (1..=256u64).flat_map(|n| (8 * n).to_le_bytes()).collect();
    memory.resize(1 << 16, 0);
    let sent = request(nr, &args, &Space::default().map(0, &memory)).ok()?;

    let mut home = window();
    let parsed = Request::parse(nr, &args, &sent).unwrap();
    let placed = parsed.place(BASE, &mut home).unwrap();
    let mut reply = vec![0; placed.reply_len(2, &home).unwrap()];
    placed.reply(2, &home, &mut reply).unwrap();
    let (sent, reply) = (checksum(&sent), checksum(&reply));
    Some(format!("{sent:016x} {reply:016x}"))
}

#[test]
fn golden_calls() {
    let samples = sample_args();
    let mut lines = Vec::new();
    for entry in TABLE.iter().filter(|entry| !entry.name.is_empty()) {
        let nr = u64::from(entry.nr);
        let routes = routes(nr, &samples);
        let bytes = exchange(nr).unwrap_or_else(|| "-".into());
        let text = format!("{nr} {}: {routes}; {bytes}; {:?}", entry.name, entry.shape);
        // A line for each command keeps the diff readable.
        let text = text.replace(" Command {", "\n\tCommand {");
        lines.extend(text.lines().map(String::from));
    }
    let versions = [("format", format_version())];
    check("syscall_tests/golden.txt", &versions, &lines);
}

/// Records the columns that local calls, restarts and seccomp depend on, in `columns.txt`.
#[test]
fn golden_columns() {
    let describe = |entry: &Entry| {
        let mut words = vec![];
        if entry.operation != CallOp::Other {
            words.push(format!("{:?}", entry.operation));
        }
        for (name, set) in [("blocks on", entry.blocks_on), ("accesses", entry.accesses)] {
            let args: Vec<u64> = set.values(&[0, 1, 2, 3, 4, 5]).collect();
            words.extend((!args.is_empty()).then(|| format!("{name} {args:?}")));
        }
        words.extend(entry.sets.map(|it| format!("sets {it:?}")));
        words.extend(entry.follows.map(|it| format!("follows {:#b}", it.0)));
        words.extend(entry.is_queued.then(|| "queued".into()));
        words.extend(entry.replayed_for.map(|it| format!("replayed for {it:?}")));
        (!words.is_empty()).then(|| format!("{} {}: {}", entry.nr, entry.name, words.join("; ")))
    };
    let lines: Vec<String> = TABLE.iter().filter_map(describe).collect();
    check(
        "syscall_tests/columns.txt",
        &[("format", format_version())],
        &lines,
    );
}
