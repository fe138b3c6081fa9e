// SPDX-License-Identifier: GPL-2.0-only
//! Tests of the choice of nodes.

use std::fs;

use super::*;
use crate::manifest::{Content, Declaration, File, Identity, Inheritance, Mapping, Role, Thread};

const MIB: u64 = 1 << 20;
const FOUR_CPUS: Resources = Resources { cpus: 4, memory: 0 };

fn process(id: u32, node: u16, mib: u64) -> Process {
    let mut process = Process {
        identity: Identity { id, ..Identity::default() },
        threads: vec![Thread { id, name: b"job".to_vec().into(), ..Thread::default() }],
        memory: Content { length: mib * MIB, ..Content::default() },
        ..Process::default()
    };
    process.placement.node = node;
    process
}

fn heir(id: u32, source: u32, mib: u64) -> Process {
    let inherited = Some(Inheritance { source, ranges: vec![[MIB, MIB + mib * MIB]] });
    Process { inherited, ..process(id, 0, 1) }
}

fn reserving(mib: u64) -> Manifest {
    let resources = Some(Declaration { cpus: 4, memory: 0, is_reserved: true });
    job([Process { resources, ..process(7, 2, mib) }])
}

fn job<const N: usize>(processes: [Process; N]) -> Manifest {
    Manifest { processes: processes.into(), ..Manifest::default() }
}

/// Returns these MiB at home, which is node 1, and on the nodes from 2 on.
fn capacity(home: u64, nodes: &[u64]) -> Capacity {
    Capacity {
        home: home * MIB,
        swap: 0,
        nodes: (2..).zip(nodes.iter().map(|it| it * MIB)).collect(),
    }
}

fn remote(manifest: &Manifest, home: u64, nodes: &[u64]) -> Vec<(u32, u16)> {
    assign(manifest, &capacity(home, nodes), None).unwrap().into_iter().collect()
}

fn shortage(manifest: &Manifest, home: u64, nodes: &[u64]) -> String {
    assign(manifest, &capacity(home, nodes), None).unwrap_err()
}

/// Returns a search from a home with one processor, among nodes with four.
fn search<'a>(manifest: &'a Manifest, free: &[u64], total: &[u64]) -> Search<'a> {
    let (free, total) = (capacity(400, free), capacity(512, total));
    let cpus = total.nodes.keys().map(|id| (*id, 4)).chain([(1, 1)]).collect();
    let survey = Survey { me: Some(1), free, total, cpus, is_incomplete: false };
    Search { manifest, survey, inherited: Default::default(), is_patient: false }
}

fn no_reservation(_: Resources, _: BTreeSet<u16>) -> Result<Outcome> {
    panic!("nothing is to be reserved")
}

fn ready(verdict: Result<Verdict>) -> (Placement, Option<String>) {
    match verdict.unwrap() {
        Verdict::Ready(placement, loss) => (placement, loss),
        busy => panic!("{busy:?}"),
    }
}

fn busy(verdict: Result<Verdict>) -> String {
    match verdict.unwrap() {
        Verdict::Busy(wanted) => wanted,
        ready => panic!("{ready:?}"),
    }
}

#[test]
fn a_job_that_fits_at_home_has_no_remote_process() {
    assert_eq!(remote(&job([process(7, 2, 100), process(8, 0, 200)]), 400, &[4096]), []);
    assert_eq!(remote(&job([process(7, 0, 300), heir(8, 7, 300)]), 400, &[4096]), []);
}

#[test]
fn a_large_process_prefers_its_node_and_then_the_roomiest() {
    let manifest = job([process(6, 0, 2), process(7, 2, 2048)]);
    assert_eq!(remote(&manifest, 400, &[3000, 9000]), [(7, 2)]);
    assert_eq!(remote(&manifest, 400, &[2000, 3000, 9000]), [(7, 4)]);
    assert_eq!(assign(&manifest, &capacity(400, &[3000, 3000]), Some(3)).unwrap()[&7], 3);
}

#[test]
fn a_remote_fork_needs_its_own_copy_of_the_inherited_pages() {
    let manifest = job([process(7, 0, 2048), heir(8, 7, 2000)]);
    assert_eq!(remote(&manifest, 400, &[4000, 3000]), [(7, 2), (8, 3)]);
    assert_eq!(
        shortage(&manifest, 400, &[4000]),
        "process 8 (job) needs 2.0 GiB of memory besides that of the job's other processes, \
         but can get 380.0 MiB at home, and at most 1.9 GiB elsewhere (node 2)"
    );
}

#[test]
fn only_processes_at_home_are_forks() {
    let manifest = job([process(7, 0, 2048), heir(8, 7, 300), heir(9, 8, 300)]);
    let remote = assign(&manifest, &capacity(400, &[4000]), None).unwrap();
    assert_eq!(remote, [(7, 2)].into());
    let placement = Placement { remote, ..Placement::default() };
    let forks: Vec<_> = manifest.processes.iter().map(|it| placement.is_fork(it)).collect();
    assert_eq!(forks, [false, false, true]);
}

#[test]
fn swap_is_the_last_resort() {
    let manifest = job([process(7, 0, 2048)]);
    let with_swap =
        |nodes| assign(&manifest, &Capacity { swap: 4096 * MIB, ..capacity(400, nodes) }, None);
    assert_eq!(with_swap(&[4000]), Ok([(7, 2)].into()));
    assert_eq!(with_swap(&[1000]), Ok([].into()));
}

#[test]
fn what_must_be_loaded_at_home_is_named() {
    let mut manifest = job([process(7, 2, 2048)]);
    let shared = Mapping { end: MIB, flags: "rd wr sh ms".into(), ..Mapping::default() };
    manifest.processes[0].mappings.push(shared);
    assert_eq!(
        shortage(&manifest, 400, &[9000]),
        "the job needs 2.0 GiB of memory on its home node, because process 7 (job) has a writable \
         shared mapping, and can get 400.0 MiB there"
    );
    let mut manifest = job([process(7, 0, 2048)]);
    manifest.processes[0].placement.rules[0] = "1".into();
    assert!(shortage(&manifest, 400, &[9000]).contains("process 7 (job) is locked at home"));
    let mut manifest = job([process(7, 2, 1)]);
    let content = Some(Content { length: 1024 * MIB, ..Content::default() });
    manifest.files.push(File { role: Role::Memory, content, ..File::default() });
    assert!(shortage(&manifest, 400, &[9000]).contains("it has 1.0 GiB of shared memory"));
}

#[test]
fn the_mask_of_a_process_counts() {
    let mut manifest = job([process(7, 0, 2048)]);
    manifest.processes[0].placement.rules = ["0", "2", "1", "1"].map(String::from);
    assert_eq!(remote(&manifest, 400, &[3000, 9000]), [(7, 2)]);
    manifest.processes[0].placement.rules[2] = "0".into();
    assert_eq!(remote(&manifest, 400, &[9000, 3000]), [(7, 3)]);
    assert!(shortage(&manifest, 400, &[9000]).ends_with("and has no other node"));
}

#[test]
fn a_job_waits_only_for_memory_that_may_become_free() {
    let manifest = job([process(7, 2, 2048)]);
    let wanted = busy(search(&manifest, &[1000], &[4096]).run(no_reservation));
    assert!(wanted.starts_with("free memory: process 7 (job) needs 2.0 GiB"), "{wanted}");
    let incomplete = |is_patient| {
        let mut search = Search { is_patient, ..search(&manifest, &[1000], &[1024]) };
        search.survey.is_incomplete = true;
        search.run(no_reservation)
    };
    assert!(incomplete(false).unwrap_err().to_string().ends_with("add one to the cluster"));
    assert!(busy(incomplete(true)).starts_with("a node that is down: process 7"));
}

#[test]
fn a_reservation_is_renewed_where_the_pages_fit() {
    let manifest = reserving(2048);
    let (placement, loss) =
        ready(search(&manifest, &[1000, 3000], &[4096; 2]).run(|wanted, nodes| {
            assert_eq!((wanted, nodes), (FOUR_CPUS, [3].into()));
            Ok(Outcome::Reserved(3))
        }));
    assert_eq!((placement.reserved_node(&manifest.processes[0]), loss), (Some(3), None));
    assert_eq!(placement.reserved_node(&process(8, 0, 1)), None);
    assert_eq!(placement.remote, [(7, 3)].into());
    assert_eq!(
        busy(search(&manifest, &[1000], &[4096]).run(no_reservation)),
        "4 processors on a node with room for process 7 (job)"
    );
}

#[test]
fn a_small_job_restarts_without_a_reservation_that_no_node_can_hold() {
    let manifest = reserving(10);
    let (placement, loss) = ready(search(&manifest, &[], &[]).run(no_reservation));
    assert_eq!(loss.as_deref(), Some("no node can provide 4 processors"));
    assert_eq!(placement.declaration(&manifest.processes[0]), FOUR_CPUS);
}

#[test]
fn the_reservation_of_the_supervisor_serves_the_job_while_its_node_is_up() {
    let manifest = reserving(2048);
    let inheriting =
        |node| Search { inherited: (FOUR_CPUS, Some(node)), ..search(&manifest, &[3000], &[4096]) };
    let (placement, _) = ready(inheriting(2).run(no_reservation));
    assert_eq!((placement.reserved, placement.is_own), (Some((FOUR_CPUS, 2)), false));
    let (placement, _) = ready(inheriting(3).run(|_, _| Ok(Outcome::Reserved(2))));
    assert_eq!((placement.reserved, placement.is_own), (Some((FOUR_CPUS, 2)), true));
}

#[test]
fn control_groups_limit_the_home_node() {
    let root = tempfile::tempdir().unwrap();
    let files = [
        ("proc/meminfo", "MemTotal: 8 kB\nMemAvailable: 6 kB\nSwapTotal: 4 kB\nSwapFree: 2 kB\n"),
        ("proc/self/cgroup", "0::/user/job\n"),
        ("sys/fs/cgroup/user/memory.max", "5000\n"),
        ("sys/fs/cgroup/user/memory.current", "3000\n"),
        ("sys/fs/cgroup/user/memory.stat", "anon 2000\nactive_file 300\ninactive_file 700\n"),
        ("sys/fs/cgroup/user/job/memory.max", "max\n"),
        ("sys/fs/cgroup/user/job/memory.swap.max", "0\n"),
    ];
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let system = System::at(root.path());
    let sizes = |it: &Survey| [it.total.home, it.free.home, it.total.swap, it.free.swap];
    let survey = Survey::take(&system).unwrap();
    assert_eq!(sizes(&survey), [8192, 6144, 4096, 2048]);
    assert_eq!(sizes(&survey.within_own_groups(&system)), [5000, 3000, 0, 0]);
}
