# SPDX-License-Identifier: GPL-2.0-only
"""What the tests need inside the nodes: the runner's hand and the probes, in one archive."""

import glob
import os
import re
import shlex
import subprocess
import tarfile
import threading

from .failed import Failed
from .place import CACHE, GUEST, PROBES, PROGRAMS, TOP

THERE = "/tmp/clustertest"
BUILT = os.path.join(CACHE, "probes")
ARCHIVE = os.path.join(BUILT, "kit.tar")
BYTECODE = os.path.join(BUILT, "bytecode")
made = threading.Lock()


def in_build_root(*argv):
    """Run a command in the build root."""
    done = subprocess.run([os.path.join(TOP, "scripts", "inroot"), *argv],
                          cwd=TOP, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        raise Failed((done.stdout + done.stderr).decode("utf-8", "replace"), command=shlex.join(argv))


def make():
    """Compile the probes and the Python modules with the build root's tools, and pack the archive."""
    os.makedirs(BUILT, exist_ok=True)
    in_build_root("make", "-s", "-C", PROBES, "OUT=" + BUILT)
    in_build_root("python3", "-X", "pycache_prefix=" + BYTECODE, "-m", "compileall", "-q",
                  "--invalidation-mode", "checked-hash", GUEST)
    partial = f"{ARCHIVE}.{os.getpid()}"  # several runners may start at once
    with tarfile.open(partial, "w") as archive:
        for path in sorted(glob.glob(os.path.join(GUEST, "*.py"))):
            archive.add(path, os.path.basename(path))
        for path in sorted(glob.glob(os.path.join(BYTECODE + GUEST, "*.pyc"))):
            archive.add(path, "__pycache__/" + os.path.basename(path))
        for path in sorted(glob.glob(os.path.join(PROBES, "*.c"))):
            name = "probe-" + os.path.basename(path)[:-2]
            archive.add(os.path.join(BUILT, name), name)
    os.rename(partial, ARCHIVE)


def install(cluster, number):
    """Bring the archive into a node."""
    with made:
        if not os.path.exists(ARCHIVE):
            make()
    cluster.omlab("push", number, ARCHIVE, "/tmp/clustertest.tar")
    cluster.omlab("exec", number, "--", "sh", "-ec",
                  "mkdir -p %s; tar -C %s -xf /tmp/clustertest.tar" % (THERE, THERE))


def probe(name):
    """A probe's path inside a node."""
    return "%s/probe-%s" % (THERE, name)


def program_text(name):
    """Return the source of a file in programs/, for an interpreter's -c option or a file on a node.

    A line break replaces the leading comments, so that reports stay short and two texts can be joined.
    """
    with open(os.path.join(PROGRAMS, name), encoding="utf-8") as file:
        return re.sub(r"\A(#!.*\n)?(?:(?:#|//|--) .*\n|\n)*", lambda head: head[1] or "\n", file.read())


def python_command(name, *arguments):
    """Return a shell command that runs a Python file of programs/ with ARGUMENTS."""
    return shlex.join(["python3", "-c", program_text(name), *map(str, arguments)])


def with_arguments(script, *arguments):
    """Return a shell script that runs SCRIPT with ARGUMENTS as its positional parameters."""
    return "set -- %s\n%s" % (shlex.join(map(str, arguments)), script)
