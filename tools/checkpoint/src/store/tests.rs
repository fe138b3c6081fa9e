// SPDX-License-Identifier: GPL-2.0-only
//! Tests of the container format and of the manifest's validation.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::reader::parse_manifest;
use super::*;
use crate::error::Result;
use crate::manifest::{File, Identity, Manifest, Process, Role, Thread};

/// Returns the smallest valid manifest.
fn manifest() -> Manifest {
    let process = Process {
        identity: Identity { id: 7, ..Identity::default() },
        threads: vec![Thread { id: 7, ..Thread::default() }],
        ..Process::default()
    };
    let file = File { path: b"/program".to_vec().into(), role: Role::Other, ..File::default() };
    Manifest {
        caller: 2,
        main: 7,
        processes: vec![process],
        files: vec![file],
        ..Manifest::default()
    }
}

/// Writes a checkpoint whose process has `memory`.
fn write(path: &Path, memory: &[u8]) {
    let (mut writer, mut manifest) = (Writer::create(path).unwrap(), manifest());
    manifest.vdso.code = writer.bytes(b"code").unwrap();
    manifest.processes[0].memory = writer.content(|to| to.append_sparse(0, memory)).unwrap();
    writer.commit(&manifest, || Ok(())).unwrap();
}

/// Verifies a checkpoint, and returns the extents of its memory.
fn read(path: &Path) -> Result<BTreeMap<usize, Vec<u8>>> {
    let (checkpoint, mut extents) = (Checkpoint::open(path)?, BTreeMap::new());
    checkpoint.verify(&checkpoint.manifest.vdso.code)?;
    checkpoint.extents(&checkpoint.manifest.processes[0].memory, |position, data| {
        extents.insert(position as usize, data.to_vec());
        Ok(())
    })?;
    Ok(extents)
}

fn refusal(change: impl FnOnce(&mut Value)) -> String {
    let mut value = serde_json::to_value(manifest()).unwrap();
    change(&mut value);
    parse_manifest(value.to_string().as_bytes()).unwrap_err().to_string()
}

#[test]
fn resources_are_optional() {
    let mut value = serde_json::to_value(manifest()).unwrap();
    let parse = |value: &Value| parse_manifest(value.to_string().as_bytes()).unwrap();
    assert_eq!(value["processes"][0].get("resources"), None);
    assert!(parse(&value).reservation().is_none());
    let stored = json!({"cpus": 4, "memory": 3_u64 << 30, "is_reserved": true});
    value["processes"][0]["resources"] = stored;
    let manifest = parse(&value);
    let (_, resources) = manifest.reservation().unwrap();
    assert_eq!((resources.cpus, resources.memory), (4, 3 << 30));
    assert_eq!(serde_json::to_value(manifest).unwrap(), value);
    // An older release ignores the field, as this one ignores those of a later one.
    value["processes"][0]["later"] = json!({"cpus": 4});
    parse(&value);
    let excessive = json!({"cpus": 1 << 20, "memory": 0, "is_reserved": false});
    let error = refusal(|it| it["processes"][0]["resources"] = excessive);
    assert!(error.ends_with("number of processors"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn sparse_data_is_read_back(pages in prop::collection::vec(0..3u8, 0..1500), cut in 0..PAGE) {
        let mut memory = pages.iter().map(|byte| [*byte; PAGE]).collect::<Vec<_>>().into_flattened();
        memory.truncate(memory.len().saturating_sub(cut));
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        write(&path, &memory);
        let mut found = vec![0; memory.len()];
        for (position, data) in read(&path).unwrap() {
            prop_assert!(!data.chunks(PAGE).any(is_zero));
            found[position..][..data.len()].copy_from_slice(&data);
        }
        prop_assert!(found == memory);
    }
}

#[test]
fn any_altered_or_missing_byte_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    write(&path, b"memory");
    let good = fs::read(&path).unwrap();
    // The header and the indexes begin with their fields, and the rest of them is alike.
    for at in (0..good.len()).filter(|at| at % PAGE < 160 || at % 61 == 0) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        for bytes in [&bad[..], &good[..at]] {
            fs::write(&path, bytes).unwrap();
            assert!(read(&path).is_err(), "byte {at} of {}", bytes.len());
        }
    }
}

#[test]
fn a_large_content_is_read_back_and_each_segment_is_verified() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    // This is enough for threads, and for direct I/O where the file system has it.
    let memory = (1..=22).map(|byte| vec![byte; MAX_EXTENT]).collect::<Vec<_>>().concat();
    write(&path, &memory);
    assert!(read(&path).unwrap().into_values().collect::<Vec<_>>().concat() == memory);

    let checkpoint = Checkpoint::open(&path).unwrap();
    let content = &checkpoint.manifest.processes[0].memory;
    checkpoint.verify(content).unwrap();
    let file = fs::File::options().read(true).write(true).open(&path).unwrap();
    for start in (0..content.length).step_by(MAX_SEGMENT) {
        let (at, mut good) = (content.offset + start + PAGE as u64, [0]);
        file.read_exact_at(&mut good, at).unwrap();
        file.write_all_at(&[!good[0]], at).unwrap();
        let mut passed = 0;
        let result = checkpoint.extents_ahead(content, |_, data| {
            passed += data.len();
            Ok(())
        });
        assert!(result.is_err_and(|it| it.to_string().contains("is altered")));
        assert_eq!(passed, start as usize / MAX_SEGMENT * (MAX_SEGMENT - PAGE));
        file.write_all_at(&good, at).unwrap();
    }
}

#[test]
fn an_abandoned_writer_leaves_the_previous_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    write(&path, b"previous");
    Writer::create(&path).unwrap().bytes(b"next").unwrap();
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    assert_eq!(read(&path).unwrap()[&0], b"previous");
}

#[test]
fn inconsistent_manifests_are_refused() {
    for (pointer, value, words) in [
        ("/main", json!(8), "no main process"),
        ("/caller", json!(7), "repeated id"),
        ("/processes/0/program", json!(1), "file index"),
        ("/files/0/path", json!("program"), "relative path"),
        ("/files/0/role", json!("deleted"), "a copy of a file is missing"),
        ("/vdso/code_size", json!(u64::MAX), "vDSO size"),
        ("/requires", json!(["future"]), "newer openMosix"),
    ] {
        let text = refusal(|manifest| *manifest.pointer_mut(pointer).unwrap() = value);
        assert!(text.contains(words), "{pointer}: {text}");
    }
}

#[test]
fn guard_regions_must_lie_in_anonymous_memory() {
    let mapping = |start: u64, file| json!({"start": start, "end": start + 0x2000, "flags": "rd", "file": file, "offset": 0});
    for region in [[0x2000, 0x2000], [0, 0x2000], [0x2000, 0x4000], [0x3000, 0x4000]] {
        let text = refusal(|it| {
            it["requires"] = json!(["guard_regions"]);
            it["processes"][0]["mappings"] =
                json!([mapping(0x1000, None), mapping(0x3000, Some(0))]);
            it["processes"][0]["guards"] = json!([[0x1000, 0x3000], region]);
        });
        assert!(text.contains("guard region"), "{region:x?}: {text}");
    }
}

#[test]
fn too_many_processes_are_refused() {
    let text = refusal(|it| it["processes"] = vec![it["processes"][0].clone(); 4097].into());
    assert_eq!(text, "the job has more than 4096 processes");
}

#[test]
fn other_files_are_not_replaced() {
    let file = tempfile::NamedTempFile::new().unwrap();
    assert!(Writer::create(file.path()).is_ok());
    fs::write(file.path(), "results").unwrap();
    assert!(
        Writer::create(file.path()).is_err_and(|it| it.to_string().contains("not a checkpoint"))
    );
}
