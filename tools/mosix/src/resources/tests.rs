// SPDX-License-Identifier: GPL-2.0-only

use fake::Tree;

use super::*;

const ANY: Candidates = Candidates::Allowed(Mask::Any);
const SMALL: Resources = Resources { cpus: 2, memory: 1 << 30 };

/// Returns a cluster in which the nodes 1 to 3 are up and idle, with 4 processors and 2 GiB each.
fn idle_cluster() -> Tree {
    let tree = Tree::cluster();
    for id in 1..=3 {
        set(&tree, id, "status", 3);
        set(&tree, id, "load", 0);
    }
    tree
}

fn set(tree: &Tree, id: u16, file: &str, value: u64) {
    tree.write(&format!("proc/hpc/nodes/{id}/{file}"), &format!("{value}\n"));
}

/// Returns the nodes in the order in which they are tried.
fn order(tree: &Tree, candidates: &Candidates) -> Vec<u16> {
    let mut tried = Vec::new();
    let attempt = |id| {
        tried.push(id);
        Ok(Some(Refusal::Full))
    };
    Search::new(SMALL, candidates).round(&System::at(tree.root()), attempt).unwrap();
    tried
}

/// Returns the outcome if the nodes 1 to 3 give these answers.
fn outcome(tree: &Tree, resources: Resources, answers: [Refusal; 3]) -> Outcome {
    let attempt = |id: u16| Ok(Some(answers[usize::from(id) - 1]));
    Search::new(resources, &ANY).round(&System::at(tree.root()), attempt).unwrap()
}

#[test]
fn the_file_is_read_and_written() {
    let tree = idle_cluster();
    tree.process(42, 0, "xz");
    let system = System::at(tree.root());
    let job = system.process(42).unwrap().job();
    assert_eq!(job.read().unwrap(), (Resources::default(), None));
    job.declare(SMALL).unwrap();
    assert_eq!(tree.read("proc/42/resources"), "2 1073741824\n");
    assert_eq!(job.try_reserve(SMALL, &ANY).unwrap(), Outcome::Reserved(1));
    assert_eq!(job.read().unwrap(), (SMALL, Some(1)));
    tree.write("proc/42/resources", "2 many 0\n");
    assert!(matches!(job.read(), Err(Error::Format { .. })));
}

#[test]
fn an_older_kernel_has_no_jobs() {
    let tree = idle_cluster();
    tree.myself();
    tree.remove("proc/self/resources");
    let system = System::at(tree.root());
    assert_eq!(system.own_job().read().unwrap(), (Resources::default(), None));
    assert!(matches!(system.own_job().try_reserve(SMALL, &ANY), Err(Error::Missing(_))));
}

#[test]
fn the_errors_of_the_kernel_are_understood() {
    let refusal = |errno: Errno| Refusal::from_error(&errno.into());
    assert_eq!(refusal(Errno::ENOSPC), Some(Refusal::TooSmall));
    assert_eq!(refusal(Errno::EAGAIN), Some(Refusal::Full));
    assert_eq!(refusal(Errno::EACCES), Some(Refusal::Closed));
    assert_eq!(refusal(Errno::ENOEXEC), Some(Refusal::Incompatible));
    assert_eq!(refusal(Errno::EHOSTUNREACH), Some(Refusal::Unreachable));
    assert_eq!(refusal(Errno::EINVAL), None);
    let tree = idle_cluster();
    assert!(matches!(System::at(tree.root()).own_job().explain(Errno::ENODEV.into()), Error::Off));
}

#[test]
fn the_node_with_the_most_idle_processors_is_first() {
    let tree = idle_cluster();
    tree.write("proc/hpc/admin/mospe", "2\n");
    set(&tree, 2, "load", 5);
    assert_eq!(order(&tree, &ANY), [2, 1, 3], "home wins a tie");
    set(&tree, 3, "CPUs", 16);
    set(&tree, 3, "load", 50);
    assert_eq!(order(&tree, &ANY), [3, 2, 1]);
    set(&tree, 3, "speed", 2 * STANDARD_SPEED);
    assert_eq!(order(&tree, &ANY), [2, 1, 3], "the same load means twice the processes");
    set(&tree, 1, "status", u64::from(3 | Status::QUIET));
    assert_eq!(order(&tree, &ANY), [2, 3, 1]);
}

#[test]
fn masks_and_names_restrict_the_candidates() {
    let tree = idle_cluster();
    let nodes = |list: &str| list.parse::<Nodes>().unwrap();
    assert_eq!(order(&tree, &Candidates::Allowed(Mask::Only(nodes("3")))), [1, 3]);
    assert_eq!(order(&tree, &Candidates::Allowed(Mask::Not(nodes("1,3")))), [1, 2]);
    assert_eq!(order(&tree, &Candidates::Named(nodes("3,9"))), [3]);
    let unknown = Candidates::Named(nodes("9"));
    let result = Search::new(SMALL, &unknown).round(&System::at(tree.root()), |_| Ok(None));
    assert!(matches!(result, Err(Error::NoNode(9))));
}

#[test]
fn a_job_that_never_fits_is_told_the_largest_node() {
    use Refusal::{Closed, Incompatible, TooSmall};
    let tree = idle_cluster();
    set(&tree, 2, "CPUs", 8);
    set(&tree, 3, "tmem", 4 << 30);
    let impossible = |text: &str| Outcome::Impossible(text.into());
    assert_eq!(
        outcome(&tree, Resources { cpus: 9, memory: 0 }, [TooSmall, Closed, TooSmall]),
        impossible(
            "no node can provide 9 processors: the largest, node 2, has 8 processors and 2.0 GiB \
             of memory; request less, or add a larger node"
        )
    );
    assert_eq!(
        outcome(&tree, Resources { cpus: 0, memory: 3 << 30 }, [TooSmall, Incompatible, TooSmall]),
        impossible(
            "no node can provide 1 processor and 3.0 GiB of memory: the largest, node 3, has 4 \
             processors and 4.0 GiB of memory, but it keeps a reserve, and its openmosix.slice \
             may set a limit; node 2 is incompatible; request less, or see 'openmosix status', \
             or add a larger node"
        )
    );
}

#[test]
fn temporary_obstacles_are_named() {
    let answers = [Refusal::Full, Refusal::Full, Refusal::Closed];
    let text =
        "2 processors and 1.0 GiB of memory (nodes 1-2 are full; node 3 is closed to guests)";
    assert_eq!(outcome(&idle_cluster(), SMALL, answers), Outcome::Busy(text.into()));
}

#[test]
fn a_wait_is_announced_once_and_outlasts_an_outage() {
    let tree = idle_cluster();
    let mut answers = [Some(Refusal::Full), Some(Refusal::Closed), None].into_iter();
    let attempt = |id| Ok(if id == 2 { answers.next().unwrap() } else { Some(Refusal::TooSmall) });
    let mut statuses = [1, 1, 3, 3].into_iter();
    let pause = || {
        set(&tree, 2, "status", statuses.next().unwrap());
        true
    };
    let mut message = String::new();
    let announce = |text: &str| message.push_str(text);
    let node = Search::new(SMALL, &ANY).wait(&System::at(tree.root()), attempt, announce, pause);
    assert_eq!(node.unwrap(), 2);
    assert_eq!(message, "waiting for 2 processors and 1.0 GiB of memory (node 2 is full)");
}

#[test]
fn a_wait_can_be_given_up() {
    let tree = idle_cluster();
    let attempt = |_| Ok(Some(Refusal::Full));
    let result = Search::new(SMALL, &ANY).wait(&System::at(tree.root()), attempt, |_| (), || false);
    assert!(result.unwrap_err().to_string().starts_with("stopped waiting for 2 processors"));
}
