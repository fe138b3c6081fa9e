# SPDX-License-Identifier: GPL-2.0-only
"""Nodes get another kernel one by one, while the cluster works."""

import os
import subprocess

from clustertest.failed import Failed, expect
from clustertest.kit import THERE
from clustertest.place import TOP
from clustertest.scenario import scenario
from fixtures.balance import balanced
from fixtures.jobs import jobs, right
from fixtures.members import ADMIN, SOON, about
from fixtures.workspace import GATE, workspace


@scenario("upgrade/kept-programs", slow=True)
def kept_programs(cluster):
    """Between an upgrade and the reboot, the checkpoint programs execute those that the package has kept."""
    home, older = cluster[1], f"python3 {THERE}/older_kernel.py"
    state = "/var/lib/openmosix-tools"
    kept = f"{state}/{home.read('/proc/sys/kernel/random/boot_id').strip()}/bin"
    with workspace(home) as work, work.start(f"exec >out; echo one; {GATE}; echo two") as job:
        work.until("out", "one")
        save = f"migrate {job.pid} chkexit -C job.ckpt"
        work.refuses(f"{older} {save}", 1, "kernel is older than this program; install the tools of its release")
        try:
            # The kept programs of a kernel that is not older are not executed.
            home.shell(f"mkdir -p {kept}; cp /bin/false {kept}/mosrun")
            work.run("mosrun -A 10 -C true.ckpt true")
            home.shell(f"for name in chpoxctl migrate mosrestore mosrun; do cp $(command -v $name) {kept}; done")
            # A kept program that is too new itself does not execute itself again.
            work.refuses(f"{older} {kept}/{save}", 1, "kernel is older")
            for command, output in ((f"chpoxctl add {job.pid} USR2 9 run.dump", "chpoxctl\n"),
                                    (save, "migrate\njob.ckpt\n"),
                                    ("cpujob -A 10 -C true.ckpt true; touch go", "mosrun\n"),
                                    ("ld-chpox job.ckpt", "mosrestore\n")):
                expect("output", f"{kept}/{output}", work.output(f"{older} {command}"), 1, command)
        finally:
            home.must(["rm", "-r", state])
        expect("output", "one\ntwo\n", work.output("cat out"))


def reboot(cluster, number, *options):
    """A node sends its guests away, and comes back with these options."""
    cluster[number].must(["mosctl", "expel"], 180)
    cluster.kill(number)
    cluster.start(number, *options)
    cluster.whole()
    for node in cluster.nodes.values():
        node.until(about(number, "fits"), "^yes$", SOON)


@scenario("upgrade/reboot", nodes=3, long=True, debug=True)
def rebooted(cluster):
    """A node is drained and rebooted: its guest survives, and can migrate there again."""
    with jobs(cluster[1], [1]) as (job,):
        job.move(2)
        reboot(cluster, 2)
        job.move(2)
        right(job)


def next_release():
    """The kernel of the next stable release."""
    done = subprocess.run([os.path.join(TOP, "scripts", "kernel"), "next"], stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, check=False)
    if done.returncode:
        raise Failed(done.stderr, command="scripts/kernel next")
    return os.path.join(done.stdout.strip(), "bzImage")


def release(node):
    """Version, patch level and sublevel of a node's kernel."""
    return [int(number) for number in node.must(["uname", "-r"]).split("-")[0].split(".")]


@scenario("upgrade/rolling", nodes=3, alone=True, long=True)
def rolling(cluster):
    """Nodes go to the next stable release one by one, under load: older and newer ones exchange processes, and none is lost."""
    old, new = release(cluster[1]), next_release()
    kernel = "--kernel", new
    try:
        with balanced(cluster), jobs(cluster[1], range(6)) as running:
            for number in (2, 3):
                reboot(cluster, number, *kernel)
                expect("the release", [*old[:2], old[2] + 1], release(cluster[number]), number, "uname -r")
                cluster[number].until("/proc/hpc/remote", r"\d", SOON)
            for job in running:
                right(job)
        # Those who are newer send theirs to the one that is still older, and get them back when it is the last one to change.
        with jobs(cluster[2], range(4)) as running:
            for job, node in zip(running, (1, 1, 3, 3), strict=True):
                job.move(node)
            cluster[2].write(ADMIN + "balance", "on")
            reboot(cluster, 1, *kernel)
            for job in running:
                right(job)
    finally:
        for number in cluster.nodes:
            if cluster.state(number) != "off":
                cluster.kill(number)
            cluster.start(number)
        cluster.whole()
