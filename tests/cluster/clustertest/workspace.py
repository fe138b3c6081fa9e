# SPDX-License-Identifier: GPL-2.0-only
"""A directory in which an ordinary user runs, saves and restarts jobs."""

import contextlib
import json
import re
import shlex
import tempfile

from . import patience
from .failed import Failed, expect

# Not below /tmp, whose files a restart treats as volatile.
DIRECTORY = "/home/user/work"
AS_USER = ["setpriv", "--reuid", "user", "--regid", "user", "--init-groups", "env", "HOME=/home/user"]
# A job cannot be saved with the runner's pipes for probes.
CLOSE_PROBE_PIPES = 'eval "exec $PROBE_ASK<&- $PROBE_ANSWER>&-"\n'
# Shell code that waits until the test has created the file `go`.
GATE = "until [ -e go ]; do sleep 0.2; done"
REFUSED = 125  # the exit status of a refused restart
LIVE_STATES = "D,I,R,S,T,t"  # a process that is frozen for a save is in state I


class Workspace:
    """The directory on one node."""

    def __init__(self, node):
        self.node = node

    def run(self, script, status=0, seconds=180):
        """Run a script that must exit with STATUS, and return {status, out, err}."""
        done = self.node.run([*AS_USER, "bash", "-ec", script], seconds, cwd=DIRECTORY)
        expect(f"exit status; stderr: {done['err']}", status, done["status"], self.node.number, script)
        return done

    def output(self, script, seconds=180):
        """Return the output of a script that must succeed."""
        return self.run(script, seconds=seconds)["out"]

    def refuses(self, script, status, pattern):
        """Run a script that must fail with a message that matches PATTERN."""
        message = self.run(script, status)["err"]
        if not re.search(pattern, message):
            raise Failed(f"{message!r} does not match {pattern!r}", self.node.number, script)

    def start(self, script, keep_probe_pipes=False, **options):
        """Start a script."""
        script = script if keep_probe_pipes else CLOSE_PROBE_PIPES + script
        environment = {"HOME": "/home/user", "TMPDIR": DIRECTORY}
        return self.node.start(["bash", "-c", script], cwd=DIRECTORY, user="user", env=environment, **options)

    def write(self, name, text):
        """Create a file."""
        self.run(f"printf %s {shlex.quote(text)} >{shlex.quote(name)}")

    def until(self, name, pattern=".", seconds=180):
        """Wait until the text of a file matches, and return it."""
        return self.node.until(f"{DIRECTORY}/{name}", pattern, seconds)

    def save(self, pid, word="chkexit", file="job.ckpt"):
        """Save a job, and return the tool's report."""
        return json.loads(self.output(f"migrate {pid} {word} -C {file} --json"))["checkpoint"]

    def describe(self, file="job.ckpt"):
        """Return the description of a checkpoint, whether or not it can be restarted now."""
        return json.loads(self.output(f"mosrestore -I --json {file} || true"))["checkpoint"]

    def find(self, name):
        """Wait for the user's oldest process with this name, and return its id."""
        def look():
            return self.node.run(["pgrep", "-o", "-u", "user", "-r", LIVE_STATES, "-x", name])["out"]
        return int(patience.until(lambda: f"there is no process {name}", look))

    @contextlib.contextmanager
    def backup(self):
        """Copy the directory to the host, and yield a function that unpacks it on a node."""
        cluster, there = self.node.cluster, "/tmp/workspace.tar"
        self.node.must(["tar", "-C", "/", "--format=posix", "-cf", there, DIRECTORY[1:]], 180)
        with tempfile.TemporaryDirectory() as directory:
            cluster.omlab("pull", self.node.number, there, directory + "/tar")

            def unpack(node):
                cluster.omlab("push", node.number, directory + "/tar", there)
                node.shell(f"tar -C / -xf {there}; rm {there}", 180)
            yield unpack


@contextlib.contextmanager
def workspace(node):
    """Create an empty directory. Afterwards remove it, and kill the user's processes."""
    node.shell(f"rm -rf {DIRECTORY}; install -d -o user -g user {DIRECTORY}")
    try:
        yield Workspace(node)
    finally:
        node.run(["sh", "-c", f"pkill -KILL -u user; rm -rf {DIRECTORY}"])


def succeeds(process, seconds=300):
    """Wait for a process that must exit with status 0, and return its output."""
    done = process.finish(seconds)
    errors = (done["err"] or done["out"])["text"]
    expect(f"exit status; stderr: {errors}", 0, done["status"], process.node.number, process.command)
    return done["out"]["text"]
