# SPDX-License-Identifier: GPL-2.0-only
"""A cluster of virtual machines.

The commands of lab/omlab change it. Its status and consoles, which the runner reads after every
scenario, come from the lab's library, since each command starts a Python interpreter.
"""

import signal
import subprocess
import sys
import threading

from .failed import Failed
from .node import Node
from .place import LAB, OMLAB

sys.path.append(LAB)

from lab.cluster import Cluster as LabCluster  # noqa: E402
from lab.place import Failure as LabFailure  # noqa: E402

BALANCE = "/proc/hpc/admin/balance"
CACHE_MODE = "/proc/hpc/admin/cache"


class Cluster:
    """One cluster by name. Nodes are numbered from 1."""

    def __init__(self, name, nodes, *, mem=None, debug=False, cpus=1, page_levels=4, cache="on",
                 options=()):
        self.name, self.size, self.page_levels = name, nodes, page_levels
        self.debug = debug
        self.disk = "ext4"  # the kind of disk that file servers export
        self.cache = cache  # the mode of the name cache on every node between scenarios
        self.abandoned = False  # the run was interrupted: the cluster must not boot again
        self.wish = ["--nodes", str(nodes)] + (["--mem", str(mem)] if mem else []) + \
            ["--cpus", str(cpus), "--page-levels", str(page_levels)] + \
            (["--debug"] if debug else []) + list(options)
        self.nodes = {}
        self.starter = None  # the omlab that brings it up
        self.seen_reports = set()
        self.read_lines = {}  # lines of each console that were shown already
        self.unmoved = {}  # results of programs that were not moved, by command

    def command(self, verb, *args):
        """The command line of an omlab command for this cluster."""
        return [OMLAB, verb, "--name", self.name] + [str(arg) for arg in args]

    def omlab(self, verb, *args, seconds=120, talk=False):
        """Run an omlab command; its stdout."""
        try:
            done = subprocess.run(self.command(verb, *args), stdin=subprocess.DEVNULL,
                                  stdout=subprocess.PIPE, stderr=None if talk else subprocess.PIPE,
                                  timeout=seconds, check=False)
        except subprocess.TimeoutExpired:
            raise Failed("no end in %g s" % seconds, command="omlab %s" % verb) from None
        if done.returncode:
            raise Failed("status %d: %s" % (done.returncode, (done.stderr or b"").decode("utf-8", "replace")),
                         command="omlab %s %s" % (verb, " ".join(map(str, args))))
        return done.stdout.decode("utf-8", "replace")

    def up(self, talk=True):
        """Build what is missing, and boot; returns when every node sees every other. Omlab has limits for booting."""
        if self.abandoned:
            raise Failed("interrupted", command="omlab up")
        self.starter = subprocess.Popen(self.command("up", *self.wish), stdin=subprocess.DEVNULL,
                                        stdout=subprocess.DEVNULL, stderr=None if talk else subprocess.PIPE)
        _, errors = self.starter.communicate()
        if self.starter.returncode:
            raise Failed("status %d: %s" % (self.starter.returncode, (errors or b"see above").decode("utf-8", "replace")),
                         command="omlab up")
        self.nodes = {number: Node(self, number) for number in range(1, self.size + 1)}
        for number in self.nodes:
            self.apply_settings(number)
        self.read_lines = {number: len(self.log(number).splitlines()) for number in self.nodes}

    def down(self):
        """End it, whatever state it is in, if it was we who brought it up."""
        for node in self.nodes.values():
            node.hang_up()
        self.nodes = {}
        if self.starter is None:
            return
        if self.starter.poll() is None:
            self.starter.send_signal(signal.SIGINT)
        if self.starter.wait():
            return  # it ended the cluster itself
        try:
            self.omlab("down")
        except Failed as error:
            print("# omlab down: %s" % error, file=sys.stderr)

    def __getitem__(self, number):
        return self.nodes[number]

    def each(self, work):
        """WORK(node) on all nodes at once; its values by number. The first failure is raised."""
        values, failures = {}, []

        def one(number, node):
            try:
                values[number] = work(node)
            except Failed as error:
                failures.append(error)
        threads = [threading.Thread(target=one, args=item) for item in self.nodes.items()]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        if failures:
            raise failures[0]
        return values

    # Accidents.

    def cut(self, number):
        """The network of that node goes off."""
        self.omlab("cut", number)

    def heal(self, number):
        """The network of that node comes back."""
        self.omlab("heal", number)

    def kill(self, number):
        """Power off."""
        self.omlab("kill", number)
        self.nodes[number].hang_up()

    def start(self, number, *options):
        """Power on, with these options of omlab; returns when the node answers."""
        self.omlab("start", number, *options, seconds=600)
        self.nodes[number].hang_up()
        self.apply_settings(number)

    def quota(self, number, percent):
        """That node gets only so much of the time; 100 is all of it."""
        self.omlab("quota", number, percent)

    def apply_settings(self, number):
        """Configure a node that has booted, skipping the settings that its kernel lacks.

        Balancing is off, because scenarios place their processes themselves.
        """
        settings = {BALANCE: "off"}
        if self.cache != "on":  # Otherwise the health check tests the kernel's default.
            settings[CACHE_MODE] = self.cache
        script = "".join(f"[ ! -e {path} ] || echo {value} > {path}\n" for path, value in settings.items())
        self.omlab("exec", number, "--", "sh", "-ec", script)

    def whole(self, seconds=90):
        """Wait until every node sees every other."""
        for node in self.nodes.values():
            for other in self.nodes:
                if other != node.number:
                    node.until("/proc/hpc/nodes/%d/status" % other, r"^\s*3\s*$", seconds)

    # Health.

    def status(self):
        """Return what `omlab status --json` prints."""
        try:
            return LabCluster(self.name).status()
        except LabFailure as error:
            raise Failed(str(error), command="omlab status") from None

    def state(self, number):
        """Whether a node is "up", "off" or between."""
        return next(node["state"] for node in self.status()["nodes"] if node["node"] == number)

    def reports(self, status=None):
        """Crash reports that were not there when last asked: a list of (node, fingerprint, text)."""
        fresh = []
        for node in (status or self.status())["nodes"]:
            for report in node["reports"]:
                key = (node["node"], report["text"])
                if key not in self.seen_reports:
                    self.seen_reports.add(key)
                    fresh.append((node["node"], report["fingerprint"], report["text"]))
        return fresh

    def log(self, number):
        """The node's console log."""
        try:
            return LabCluster(self.name).console(number)
        except LabFailure as error:
            return "no log: %s\n" % error

    def news(self, number, text, most):
        """The last lines of a console's TEXT, without those of an earlier call."""
        lines, old = text.splitlines(), self.read_lines.get(number, 0)
        self.read_lines[number] = len(lines)
        return lines[old:][-most:]
