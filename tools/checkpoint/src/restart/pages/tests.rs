// SPDX-License-Identifier: GPL-2.0-only
//! Tests of the division into early and deferred pages, and of inherited pages.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::*;
use crate::manifest::{File, Identity, Inheritance, Parent, Role};
use crate::store::Writer;

const MIB: u64 = 1 << 20;
/// The number of pages in the mapping of [`family`], which take several segments.
const COUNT: u64 = 3000;

fn mapping(start: u64, end: u64, file: Option<usize>) -> Mapping {
    Mapping { start, end, flags: "rd wr ac".into(), file, offset: 0 }
}

fn process(id: u32, mappings: Vec<Mapping>) -> Process {
    Process {
        identity: Identity { id, ..Identity::default() },
        threads: vec![Thread { id, ..Thread::default() }],
        mappings,
        ..Process::default()
    }
}

#[test]
fn the_pages_that_the_kernel_knows_are_early() {
    let (data, array, heap, stack) = (MIB, 100 * MIB, 200 * MIB, 900 * MIB);
    let mut process = process(
        7,
        vec![
            mapping(data, data + 2 * PAGE, Some(0)),
            mapping(array, heap, Some(0)),
            mapping(heap, 800 * MIB, None),
            mapping(stack - MIB, stack, None),
        ],
    );
    process.memory.length = 600 * MIB;
    process.layout.bounds[6..].copy_from_slice(&[5000, 900, 800, 800, 8].map(|it| stack - it));
    let thread = &mut process.threads[0];
    (thread.rseq, thread.rseq_fields[0]) = (heap + 32, 32);
    (thread.robust_list, thread.clear_tid) = (heap + 4 * PAGE - 8, heap + 64);
    thread.registers[Thread::RSP] = stack - 9 * PAGE;
    // This argument is not an address.
    thread.registers[Thread::RDI] = u64::MAX;
    let expected = [
        [data, data + 2 * PAGE],
        [heap, heap + PAGE],
        [heap + 3 * PAGE, heap + 5 * PAGE],
        [stack - 9 * PAGE, stack - 8 * PAGE],
        [stack - 2 * PAGE, stack],
    ];
    assert_eq!(early(&process), expected);
    assert_eq!(early_size(&process), 8 * PAGE);
    let mut all = [early(&process), deferred(&process)].concat();
    all.sort_unstable();
    assert!(all.is_sorted_by(|a, b| a[1] == b[0]));
    assert_eq!([all[0][0], all[all.len() - 1][1]], EVERYTHING);
}

#[test]
fn moved_arguments_do_not_make_the_heap_early() {
    let mut process = process(7, vec![mapping(MIB, 900 * MIB, None)]);
    process.layout.bounds[7..9].copy_from_slice(&[MIB, 900 * MIB]);
    assert_eq!(early(&process), [[MIB, MIB + MAX_ARGUMENTS]]);
}

/// Writes a checkpoint with processes 7, 8 and 9, each a fork of the previous one. Every page is
/// filled with the id of the process that stores it.
fn family(path: &Path) -> Checkpoint {
    let mut writer = Writer::create(path).unwrap();
    let file = File { path: b"/program".to_vec().into(), role: Role::Other, ..File::default() };
    let mut manifest = Manifest { caller: 2, main: 7, files: vec![file], ..Manifest::default() };
    manifest.vdso.code = writer.bytes(b"code").unwrap();
    let shapes = [
        (7, [0, COUNT], &[][..]),
        (8, [10, 20], &[[0, 10], [30, COUNT]]),
        (9, [0, 5], &[[5, 15], [COUNT - 2, COUNT]]),
    ];
    for (id, [start, end], inherited) in shapes {
        let mut process = process(id, vec![mapping(MIB, MIB + COUNT * PAGE, None)]);
        let data = vec![id as u8; ((end - start) * PAGE) as usize];
        process.memory = writer.content(|to| to.append_sparse(MIB + start * PAGE, &data)).unwrap();
        if !inherited.is_empty() {
            let ranges = inherited.iter().map(|it| it.map(|page| MIB + page * PAGE)).collect();
            process.inherited = Some(Inheritance { source: id - 1, ranges });
            process.identity.parent = Parent::Process(id - 1);
        }
        manifest.processes.push(process);
    }
    writer.commit(&manifest, || Ok(())).unwrap();
    Checkpoint::open(path).unwrap()
}

/// Returns the filling of each page of a process within `wanted`, by the page's number.
fn fillings(checkpoint: &Checkpoint, index: usize, wanted: [u64; 2]) -> Result<Vec<(u64, u8)>> {
    let (process, mut found) = (&checkpoint.manifest.processes[index], BTreeMap::new());
    let mut take = |addr: u64, data: &[u8]| {
        for (page, number) in data.chunks(PAGE as usize).zip((addr - MIB) / PAGE..) {
            assert_eq!(found.insert(number, page[0]), None, "page {number} is loaded twice");
        }
        Ok(())
    };
    let wanted = [wanted.map(|page| MIB + page * PAGE)];
    read_inherited(checkpoint, process, &wanted, &mut take)?;
    read_within(checkpoint, &process.memory, &wanted, &mut take)?;
    Ok(found.into_iter().collect())
}

#[test]
fn inherited_pages_come_from_the_process_that_stores_them() {
    let directory = tempfile::tempdir().unwrap();
    let checkpoint = family(&directory.path().join("job"));
    let expected = |runs: &[(u64, u64, u8)]| -> Vec<_> {
        runs.iter().flat_map(|&(start, end, id)| (start..end).map(move |it| (it, id))).collect()
    };
    let found = |index, wanted| fillings(&checkpoint, index, wanted).unwrap();
    assert_eq!(found(1, [0, COUNT]), expected(&[(0, 10, 7), (10, 20, 8), (30, COUNT, 7)]));
    let last = [(0, 5, 9), (5, 10, 7), (10, 15, 8), (COUNT - 2, COUNT, 7)];
    assert_eq!(found(2, [0, COUNT]), expected(&last));
    assert_eq!(found(2, [9, 11]), [(9, 7), (10, 8)]);
    assert_eq!(found(2, [15, 100]), []);
    assert_eq!(checkpoint.manifest.processes[2].private_size(), (1 + 5 + 12) * PAGE);
}

#[test]
fn only_the_wanted_segments_are_read_and_verified() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("job");
    let checkpoint = family(&path);
    let Content { offset, length, .. } = checkpoint.manifest.processes[0].memory;
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(b"damage", offset + length - PAGE).unwrap();
    assert_eq!(fillings(&checkpoint, 0, [0, 1]).unwrap(), [(0, 7)]);
    let error = fillings(&checkpoint, 2, [0, COUNT]).unwrap_err().to_string();
    assert!(error.contains("is altered"), "{error}");
    // The index of a skipped segment is part of the hash of the content.
    file.write_all_at(b"damage", offset).unwrap();
    assert!(fillings(&checkpoint, 0, [COUNT / 2, COUNT / 2 + 1]).is_err());
}
