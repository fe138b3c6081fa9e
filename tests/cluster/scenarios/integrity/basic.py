# SPDX-License-Identifier: GPL-2.0-only
"""Migration never loses data or changes a result.

Most scenarios run one case of tests/probes/integrity_*.c. The case migrates itself, and asserts
both its results and the node on which it runs.
"""

import contextlib
import difflib
import errno
import hashlib
import re
import signal
from functools import partial

from clustertest.failed import Failed, expect
from clustertest.kit import THERE
from clustertest.scenario import add, scenario
from fixtures import balance
from fixtures.integrity import AWAY, HOME, TIMEOUT, Case, finish, name_of, output_of, run_case, start


def combine(kinds, *endings):
    return tuple(f"{kind} {ending}" for kind in kinds for ending in endings)


FILES = ("disk", "tmpfs")
OBJECTS = (*FILES, "sysv")
UNMAPPINGS = ("exit", "threads", "kill", "exec", "munmap", "mmap")

CASES = (
    Case("files own_request", "One write to its own goto migrates a user of shared memory",
         ("tmpfs", "sysv")),
    Case("files read_only", "A reader without write permission changes neither content nor mtime",
         ("tmpfs threads", "tmpfs home", "sysv threads"), ("tmpfs kill", "huge exit")),
    Case("files unchanged", "A writable mapping without stores changes neither content nor mtime",
         combine(FILES, "exit", "home")),
    Case("files holes", "A store to one page of a sparse file allocates only that page",
         combine(FILES, "exit"), combine(FILES, "home")),
    Case("files stores", "A guest's stores outlive its mapping, and give a file a new mtime",
         (*combine(["disk"], *UNMAPPINGS), "tmpfs exit", "sysv exit"),
         (*combine(OBJECTS, "mremap", "madvise", "mprotect", "home"), "huge exit"),
         slow=combine(["tmpfs", "sysv"], *UNMAPPINGS[1:])),
    Case("files founder_leaves", "A family's object stays coherent after its first process leaves",
         ("tmpfs exit", "tmpfs exec"), ("tmpfs kill", "sysv exit", "sysv exec")),
    Case("files dead_owner", "A robust mutex reports an owner that ended on another node",
         combine(FILES, "kill"), ("sysv kill", *combine(FILES, "threads", "exec"))),
    Case("files member_dies", "wait() returns only after the killed child's guest has ended", ("4",),
         slow=("30",)),
    Case("files open_nonblock", "open(O_NONBLOCK) of a guest's mapped file is coherent", FILES),
    Case("files getfd", "pidfd_getfd() of a guest's mapped file is coherent", ("tmpfs",)),
    Case("files truncated", "truncate() by another process takes effect in a guest", FILES),
    Case("files spawn_opens", "posix_spawn() opens a file that the parent has stored to", FILES),
    Case("files stale_cache", "A new guest reads what was stored since the last one ran", FILES),
    Case("futex signalled", "A futex wait restarts, fails and times out as at home",
         ("wait", "lock_pi", "requeue_pi", "futex_waitv"),
         ("lock_pi2_realtime", "requeue_pi_realtime", "futex_wait"), slow=("bitset", "bitset_realtime", "lock_pi2")),
    Case("futex requeued", "A signal ends a wait that was requeued to a PI futex with EAGAIN",
         ("requeue_pi",)),
    Case("futex nonblocking", "Signals never interrupt a futex operation that does not sleep"),
    Case("futex home_resident", "A wait on a private futex in home-resident memory survives"),
    Case("futex shown_asleep", "/proc shows a futex waiter as sleeping, and then as running"),
    Case("threads argument", "A blocked call overwrites only what Linux writes of its arguments",
         ("poll", "ppoll", "recvmsg", "read", "epoll_wait", "waitid", "nanosleep")),
    Case("threads closed_fd", "A blocked read() keeps its file when the descriptor is reused"),
    Case("threads same_fd", "A blocked read() survives dup2() of the same file and a return"),
    Case("threads fast_timers", "A program continues under two timers faster than a round trip"),
    Case("threads own_memory", "A thread reads /proc/self/mem while other threads make calls"),
    Case("threads map_fixed", "mmap(MAP_FIXED) is atomic for a thread that reads the range"),
    Case("threads unknown_call", "Unknown system call numbers fail with ENOSYS"),
    Case("threads many_threads", "A process with 1,000 threads migrates and returns", (), ("",)),
    Case("threads loaded_home", "One request migrates threads from an overloaded node", (), ("",)),
    Case("limits stack", "A guest raises and lowers its stack limit without a migration",
         ("setrlimit", "thread"), ("prlimit",)),
    Case("limits space", "A guest raises and lowers its address space limit without a migration",
         ("prlimit",), ("setrlimit", "thread")),
    Case("limits no_recall", "Home does not recall a guest for limits that the guest has set",
         ("prlimit",), ("thread",)),
    Case("vfork rlimit", "A vfork() child sets a resource limit before execve()"),
    Case("vfork traced", "A traced vfork() child exits after a failed execve()"),
    Case("vfork killed", "The parent of a killed vfork() child survives"),
    Case("vfork actions", "A vfork() child changes the actions of blocked signals"),
)

# The scenarios that run on the debug kernel.
DEBUG = ("read-only-tmpfs-threads", "stores-disk-exec", "member-dies-4", "truncated-disk",
         "signalled-lock-pi", "closed-fd", "map-fixed", "vfork/rlimit", "vfork/killed",
         "vfork/actions", "limits/stack-thread")

for case in CASES:
    for variant in case.quick + case.slow + case.long:
        command = f"{case.command} {variant}"
        add(name_of(command), case.about, partial(run_case, command), cpus=2,
            slow=variant in case.slow, long=variant in case.long, debug=name_of(command).endswith(DEBUG))


@contextlib.contextmanager
def losing(cluster, kinds):
    """Start a guest with stores for each kind of object. The body destroys the guests."""
    with contextlib.ExitStack() as stack:
        processes = [stack.enter_context(start(cluster, "files node_lost " + kind))
                     for kind in kinds]
        for process in processes:
            process.expect("^stored$", TIMEOUT)
        expect("number of guests", len(kinds), len(cluster[AWAY].guests()), AWAY)
        yield
        for process in processes:
            finish(process)


def guest_killed(kind, cluster):
    with losing(cluster, [kind]):
        cluster[AWAY].must(["kill", "-KILL", *cluster[AWAY].guests()])


for kind in OBJECTS:
    add("integrity/files/guest-killed-" + kind,
        "A guest that is killed on its node loses at most its stores since msync()",
        partial(guest_killed, kind), cpus=2, debug=kind == "disk")


def sweep(filler, batch, cluster):
    command = f"vfork sweep {filler} {batch}"
    home = run_case(command, cluster, HOME)
    expect("calls made at home", [str(number) for number in range(512)],
           [line.partition(":")[0] for line in home], 1, command)
    expect("stat(), rt_sigreturn() and pause() at home",
           [f"4: returns {-errno.EFAULT}", f"15: wait status {signal.SIGSEGV:#x}",
            f"34: returns {-errno.EINTR}"], [home[4], home[15], home[34]], 1, command)
    # The child of a parent that died may print after the verdict, so do not rely on its position.
    with start(cluster, command) as process:
        away = [line for line in output_of(process).splitlines() if not line.endswith(": right")]
    if away != home:
        raise Failed("\n".join(difflib.unified_diff(home, away, "home", "away", n=0, lineterm="")),
                     1, command)


for name, filler, batch in (("invalid", -1, 64), ("zeros", 0, 1)):
    add("integrity/vfork/sweep-" + name,
        f"Every system call with all arguments {filler} gives a vfork() child home's result",
        partial(sweep, filler, batch), cpus=2, slow=True, long=batch == 1)


@scenario("integrity/futex/timed-waits", cpus=2)
def timed_waits(cluster):
    """Timed futex waits leave memory intact that another thread maps meanwhile."""
    # Without randomisation both nodes choose the same free addresses.
    setting = "/proc/sys/kernel/randomize_va_space"
    with contextlib.ExitStack() as stack:
        for node in (cluster[1], cluster[AWAY]):
            stack.callback(node.write, setting, node.read(setting))
            node.write(setting, "0")
        run_case("futex timed_waits", cluster)


def power_cycle(cluster, *options):
    cluster.kill(AWAY)
    cluster.start(AWAY, *options)
    cluster.whole()


@scenario("integrity/files/power-off", cpus=2, long=True)
def power_off(cluster):
    """A node that loses power costs at most its guests' stores since msync()."""
    with losing(cluster, OBJECTS):
        power_cycle(cluster)


def affinity(node, pid):
    """Return the mask of the processors on which any thread of a process may run."""
    mask = 0
    for text in node.shell(f"sed -n s/^Cpus_allowed://p /proc/{pid}/task/*/status").split():
        mask |= int(text.replace(",", ""), 16)
    return mask


@scenario("integrity/threads/larger-node", long=True)
def larger_node(cluster):
    """Two threaded guests get different processors on a node that has twice as many as home."""
    cpus = int(cluster[1].must(["nproc"]))
    with contextlib.ExitStack() as stack:
        stack.callback(power_cycle, cluster, "--cpus", cpus)
        power_cycle(cluster, "--cpus", 2 * cpus)
        processes = []
        for _ in range(2):
            processes.append(stack.enter_context(start(cluster, "threads resident")))
            processes[-1].ready()
        masks = [affinity(cluster[AWAY], pid) for pid in cluster[AWAY].guests()]
        expect("processors of each guest", [cpus, cpus], [mask.bit_count() for mask in masks], AWAY)
        expect("mask of the processors that both use", 0, masks[0] & masks[1], AWAY)
        for process in processes:
            finish(process)


@scenario("integrity/spread", cpus=2, alone=True, slow=True)
def spread(cluster):
    """The balancer spreads threaded jobs of a shell, and their results are those of home."""
    home, names, iterations = cluster[1], ("one", "two", "three"), 50000
    directory = home.must(["mktemp", "-d", "-p", "/var/tmp"]).strip()
    job = f"python3 {THERE}/threaded_job.py {directory} $name {iterations}"
    script = f'for name; do {job} || echo "$name: status $?" >&2 & done; wait'
    try:
        with balance.balanced(cluster), home.start(["sh", "-c", script, "sh", *names]) as shell:
            shell.expect("ran away from home$", TIMEOUT)
            home.must(["touch", directory + "/stop"])
            rounds = dict(re.findall(r"(?m)^(\w+) rounds (\d+)$", output_of(shell)))
        for name in names:
            keys = sorted(hashlib.pbkdf2_hmac("sha256", name.encode(), salt, iterations).hex()
                          for salt in (b"a", b"b"))
            expect("output file", f"{name} {rounds.get(name)} {' '.join(keys)}\n",
                   home.read(f"{directory}/{name}").rstrip("\0"), 1, script)
    finally:
        home.must(["rm", "-r", directory])


@scenario("integrity/unmigrated", cpus=2, long=True)
def unmigrated(cluster):
    """The results that the cases expect are those of a process that stays at home."""
    commands = [f"{case.command} {variant}" for case in CASES for variant in case.quick + case.slow + case.long]
    for command in (*commands, "futex timed_waits", *combine(["files node_lost"], *OBJECTS)):
        run_case(command, cluster, HOME)
