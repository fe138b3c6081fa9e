# SPDX-License-Identifier: GPL-2.0-only
"""Confined processes: seccomp filters and CPU limits hold on other nodes. See also calls/seccomp/*."""

from clustertest.failed import Failed, expect
from clustertest.kit import probe, program_text
from clustertest.scenario import scenario
from fixtures.calls import run
from fixtures.integrity import finish
from fixtures.members import TRACING
from fixtures.workspace import AS_USER

GROUP = "/sys/fs/cgroup/quota"
QUOTA_US = 20000  # of each period of 100 ms

OPENS_RING = program_text("confined/opens_ring.py")
COMPUTES = program_text("confined/computes.pl")


@scenario("confined/no-io-uring", slow=True)
def no_io_uring(cluster):
    """mosctl why names the option with which a user of io_uring migrates."""
    home = cluster[1]
    with home.user.start(["python3", "-c", OPENS_RING], tty=True) as process:
        process.expect(r"^ring\r\n")
        why = home.user.must(["mosctl", "why", str(process.pid)])
        if "mosrun --no-io-uring" not in why:
            raise Failed("it said %r" % why, 1, "mosctl why")
    with home.user.start(["mosrun", "--no-io-uring", "python3", "-c", OPENS_RING], tty=True) as process:
        process.expect(r"^ENOSYS\r\n")
        process.move(2)
        process.type("\x04")
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("confined/traced", slow=True)
def traced(cluster):
    """A filter does not see the restart of a sleep, even while system calls are traced."""
    home, switch = cluster[1], TRACING + "events/raw_syscalls/sys_enter/enable"
    reference = run(home, "seccomp", "here", "0", "allow_list")
    home.shell(f"mountpoint -q {TRACING} || mount -t tracefs tracefs {TRACING}")
    home.write(switch, "1")
    try:
        expect("output", reference, run(home, "seccomp", "about", "2", "allow_list"), 1, probe("calls_seccomp"))
    finally:
        home.write(switch, "0")


@scenario("confined/cpu-max", slow=True, debug=True)
def cpu_max(cluster):
    """Two guests together use no more CPU time than the periods of their group have granted."""
    home = cluster[1]
    home.shell(f"echo +cpu > /sys/fs/cgroup/cgroup.subtree_control; mkdir {GROUP} {GROUP}/job; "
               f"echo {QUOTA_US} 100000 > {GROUP}/cpu.max")
    try:
        guest = f'{" ".join(AS_USER)} mosrun -2 perl -e "$0"'
        script = f"echo $$ > {GROUP}/job/cgroup.procs; for _ in 1 2; do {guest} & done; wait"
        expect("where they ran", ["2", "2"], home.must(["sh", "-c", script, COMPUTES], 240).split(), 1, script)
        stat = {name: int(value) for name, value in map(str.split, home.read(GROUP + "/cpu.stat").splitlines())}
        # The scheduler forgives the overrun of a local task that exits. Without the limit, the ratio is near 5.
        if not 1_000_000 <= stat["usage_usec"] <= 1.5 * QUOTA_US * stat["nr_periods"]:
            raise Failed("cpu.stat: %s" % stat, 1, script)
    finally:
        home.shell(f"rmdir {GROUP}/job {GROUP}; echo -cpu > /sys/fs/cgroup/cgroup.subtree_control")


@scenario("confined/throttled", slow=True)
def throttled(cluster):
    """A throttled guest migrates, takes signals, and ends."""
    home = cluster[1]
    home.shell(f"echo +cpu > /sys/fs/cgroup/cgroup.subtree_control; mkdir {GROUP}")
    try:
        with home.start([probe("compute")]) as process:
            process.ready()
            home.shell(f"echo {QUOTA_US} 100000 > {GROUP}/cpu.max; echo {process.pid} > {GROUP}/cgroup.procs")
            for place in (2, "home", 2):
                process.move(place)
                process.alive()
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        home.shell(f"rmdir {GROUP}; echo -cpu > /sys/fs/cgroup/cgroup.subtree_control")


def compute(cluster, quota_us, cpu_ms):
    """Let a guest compute for CPU_MS under a quota. Return the numbers of its pauses and of the periods."""
    home = cluster[1]
    home.shell(f"echo +cpu > /sys/fs/cgroup/cgroup.subtree_control; mkdir {GROUP}")
    try:
        with home.start([probe("quota"), str(cpu_ms)]) as process:
            process.ready()
            process.move(2)
            process.alive()
            home.shell(f"echo {quota_us} 100000 > {GROUP}/cpu.max; echo {process.pid} > {GROUP}/cgroup.procs")
            result = process.finish(120)
            expect("exit status", 0, result["status"], 1, process.command)
        stat = dict(map(str.split, home.read(GROUP + "/cpu.stat").splitlines()))
        return int(result["out"]["text"]), int(stat["nr_periods"])
    finally:
        home.shell(f"rmdir {GROUP}; echo -cpu > /sys/fs/cgroup/cgroup.subtree_control")


@scenario("confined/busy-stream", slow=True)
def busy_stream(cluster):
    """A guest that keeps sending frames is charged after each slice, and builds up no large debt."""
    # A guest that is charged only once a second is paused about twice in that time.
    pauses, _ = compute(cluster, QUOTA_US, 2000)
    print(f"# confined/busy-stream: {pauses} pauses", flush=True)
    expect(f"{pauses} pauses are at least 5", True, pauses >= 5, 1)


@scenario("confined/small-quota", slow=True)
def small_quota(cluster):
    """A guest makes progress under the smallest quota, which the wakeups of its deputy must not use up."""
    _, periods = compute(cluster, 1000, 30)
    expect(f"{periods} periods are at least 10", True, periods >= 10, 1)


@scenario("confined/signal-order", slow=True)
def signal_order(cluster):
    """A real-time signal does not overtake one that a guest has deferred in the vDSO."""
    with cluster[1].start([probe("sigorder")]) as process:
        process.ready()
        process.move(2)
        for _ in range(2):
            process.alive()
        expect("node and migrations", ("2", "1"), (process.where(), process.proc("nmigs")), 1, process.command)
        finish(process)
