# SPDX-License-Identifier: GPL-2.0-only
"""omd and its page on the host, in a simulated cluster.

Every node is a real, optimized omd on a loopback address of its own, with a directory of files in
place of /proc.
"""

import contextlib
import os
import random
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clustertest import patience
from clustertest.place import CACHE, TOP
from fixtures.browser import chromium, server

SIZES = (100, 1000)
FIGURES = tuple(f"omd_{what}_{nodes}" for nodes in SIZES for what in ("page", "idle_cpu", "idle_memory"))
PROCESSES_PER_NODE = 50
AWAY_PER_NODE = 5
EVENTS = 8192  # as many as the daemon keeps
SAMPLES = 5
IDLE_SECONDS = 20
INROOT = os.path.join(TOP, "scripts", "inroot")
BINARIES = os.path.join(CACHE, "bench", "tools", "bin")

# Starts a daemon for each directory, whose name is its address. Ends them when it is killed as a group.
START = """
for root in "$1"/127.*; do
    OPENMOSIX_ROOT=$root "$0/omd" --listen "${root##*/}:24680" --cluster "${root##*/}:24661" 2>/dev/null &
    echo $! >"$root/pid"
done
echo started
wait
"""
# Records the time of the first frame in which every card has its processes. A card can show guests
# before its own list has arrived, but then it also shows a note.
WATCH = """
new MutationObserver((_, observer) => {
    const cards = [...document.querySelectorAll(".node")];
    const isComplete = (card) => card.querySelector(".chip") && card.querySelector("p.muted").hidden;
    if (cards.length < NODES || !cards.every(isComplete)) return;
    observer.disconnect();
    requestAnimationFrame(() => setTimeout(() => { window.drawnAt = performance.now(); }));
}).observe(document, {childList: true, subtree: true});
"""


def address(node: int) -> str:
    """Return the loopback address of a node."""
    return f"127.77.{node // 250}.{node % 250 + 1}"


def write(directory: Path, files: dict[str, object]) -> None:
    """Create files of one line each."""
    directory.mkdir(parents=True, exist_ok=True)
    for name, value in files.items():
        (directory / name).write_text(f"{value}\n")


def write_process(directory: Path, pid: int, where: int) -> None:
    """Create /proc/PID of a user's job."""
    name = ("blastp", "ffmpeg", "python3", "cc1plus", "povray")[pid % 5]
    write(directory / str(pid), {
        "stat": f"{pid} ({name}) R 1 {pid} {pid} 0 0 0 0 0 0 0 {pid * 7} 50 0 0 20 0 1 0 100 8388608 256",
        "status": f"Name:\t{name}\nUid:\t1000\t1000\t1000\t1000",
        "cmdline": f"/usr/bin/{name}\0--input\0/home/user/data/{pid}.in\0--output\0/home/user/data/{pid}.out",
        "where": where, "nmigs": int(where != 0), "lock": 0, "cantmove": "", "why": f"node: {where}\nwhy: best"})


def write_node(root: Path, node: int, known: range, nodes: int) -> None:
    """Create the files of one node, without its processes at home."""
    chance = random.Random(node)
    hpc = root / "proc/hpc"
    write(root / "proc", {"uptime": "600.00 0"})
    write(hpc / "admin", {"mospe": node, "config": f"me {node}", "expel": 0, "bring": AWAY_PER_NODE})
    write(root / "etc/openmosix", {"key": "the key of the simulated cluster"})
    (root / "etc/openmosix/key").chmod(0o600)
    for other in known:
        write(hpc / f"nodes/{other}", {
            "status": 3, "address": address(other), "name": f"pc{other}", "CPUs": 8, "speed": 10000, "fits": "yes",
            "load": chance.randrange(130), "mem": chance.randrange(16 << 30), "tmem": 16 << 30, "rmem": 1 << 30,
            "util": 100, "guests": AWAY_PER_NODE, "maxguests": 0, "loadlimit": 0, "llimitmode": 0, "cpulimit": 0,
            "climitmode": 0, "age": 500, "plain": 0})
    for pid in range(2000, 2000 + AWAY_PER_NODE):
        write_process(root / "proc", pid, (node + chance.randrange(nodes - 1)) % nodes + 1)


@contextlib.contextmanager
def simulated_cluster(nodes: int) -> Iterator[Path]:
    """Start the daemons, and yield the directory of node 1."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:
        shared = Path(scratch, "processes")
        at_home = range(1000, 1000 + PROCESSES_PER_NODE - AWAY_PER_NODE)
        for pid in at_home:
            write_process(shared, pid, 0)
        roots = [Path(scratch, address(node)) for node in range(1, nodes + 1)]
        for node, root in enumerate(roots, 1):
            write_node(root, node, range(1, nodes + 1) if node == 1 else range(node, node + 1), nodes)
            for pid in at_home:
                (root / f"proc/{pid}").symlink_to(shared / str(pid))
        now = int(1000 * time.time())
        write(roots[0] / "proc/hpc", {"events": "\n".join(
            f"migration seq={seq} time_ms={now - EVENTS + seq} pid=2000 uid=1000 comm=blastp from=0 to=2 result=ok "
            "bytes=4096 freeze_us=1000 total_us=2000 reason=" for seq in range(1, EVENTS + 1))})
        with server([INROOT, "bash", "-c", START, BINARIES, scratch], "started"):
            patience.until(lambda: "a daemon has not started",
                           lambda: all((root / "run/openmosix/omd.sock").exists() for root in roots))
            yield roots[0]


def link(root: Path) -> str:
    """Return a new link to the page."""
    command = [INROOT, "env", f"OPENMOSIX_ROOT={root}", f"{BINARIES}/openmosix", "web"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


def first_picture(root: Path, nodes: int, samples: int) -> list[float]:
    """Return samples of the seconds from opening a link until all nodes are drawn with their processes."""
    seconds = []
    with chromium() as browser:
        browser.emulate(width=1600, height=1000)
        browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=WATCH.replace("NODES", str(nodes)))
        for _ in range(samples):
            browser.open("about:blank")
            # The daemon discards its lists after 15 seconds, so every sample has to fetch them all.
            time.sleep(16)
            browser.open(link(root))
            patience.until(lambda: "the page is incomplete", lambda: browser.script("return window.drawnAt"))
            seconds.append(float(browser.script("return window.drawnAt")) / 1000)
    return seconds


def idle(root: Path) -> tuple[float, float]:
    """Return the percentage of a processor, and then the resident MiB, of a daemon without clients."""
    stat = Path("/proc", (root / "pid").read_text().strip(), "stat")

    def fields() -> list[int]:
        return [int(word) for word in stat.read_text().split()[3:]]
    before = fields()
    time.sleep(IDLE_SECONDS)
    after = fields()
    ticks = sum(after[10:12]) - sum(before[10:12])
    return 100 * ticks / os.sysconf("SC_CLK_TCK") / IDLE_SECONDS, after[20] * os.sysconf("SC_PAGE_SIZE") / 2**20


def daemon(bench: Any) -> None:
    """Measure the figures that are wanted. The references are the targets for 100 nodes."""
    subprocess.run([INROOT, os.path.join(TOP, "tools", "install"), os.path.dirname(BINARIES)], check=True)
    for nodes in SIZES:
        if any(bench.wants(name) for name in FIGURES if name.endswith(f"_{nodes}")):
            with simulated_cluster(nodes) as root:
                bench.result(f"omd_page_{nodes}", first_picture(root, nodes, bench.samples(SAMPLES)), 1, "s")
                cpu, memory = map(list, zip(*(idle(root) for _ in range(bench.samples())), strict=True))
                bench.result(f"omd_idle_cpu_{nodes}", cpu, 1, "%")
                bench.result(f"omd_idle_memory_{nodes}", memory, 50, "MiB")
