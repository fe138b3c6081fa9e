# SPDX-License-Identifier: GPL-2.0-only
"""What a node learns ahead of its guests' calls: the names in a directory, and the content of small files."""

from functools import partial

from clustertest.failed import expect
from clustertest.scenario import add
from fixtures.names import AWAY, FILE_SYSTEMS, HOME, at_least, cache_modes, directory, uses

COUNT = 100

# Looks for COUNT headers after each line of input, and prints those that it finds.
SEARCH = f"""import os, sys
while prefix := input("ready\\n"):
    print("found", *[n for n in range({COUNT}) if os.access(f"{{prefix}}/{{n}}.h", os.R_OK)], "end")
"""

# Reads COUNT files, each with one call, and prints how many have the expected content.
READ = f"""import os
input("ready\\n")
good = 0
for n in range({COUNT}):
    fd = os.open(str(n), os.O_RDONLY)
    good += os.read(fd, 1 << 20) == b"%d\\n" % n * (n * 47)
    os.close(fd)
print("good", good)
"""
WRITE = f"""import os
for n in range({COUNT}):
    with open(str(n), "wb") as file:
        file.write(b"%d\\n" % n * (n * 47))
    # A read that updates the access time is not cached.
    os.utime(str(n), (4e9, 1e9))
"""


def filtered(file_system, mode, cluster):
    home = cluster[HOME]
    with (cache_modes(cluster, mode, mode), directory(cluster, file_system) as path,
          home.start(["python3", "-SIc", SEARCH], cwd=path, tty=True) as process):
        def search(prefix):
            process.expect("^ready")
            process.type(prefix + "\n")
            return process.expect("^found.*end").split()[1:-1]

        home.shell("mkdir small large; touch small/7.h large/8.h; cd large; touch $(seq 600)", cwd=path)
        process.move(AWAY)
        before = uses(cluster)
        expect("headers", ["7"], search("small"), HOME)
        at_least("first lookups that the node has answered", COUNT // 4, uses(cluster) - before, AWAY)
        home.shell("touch small/50.h; mkdir absent; touch absent/9.h; mv absent small/new", cwd=path)
        expect("headers after a change", ["7", "50"], search("small"), HOME)
        expect("headers in a new subdirectory", ["9"], search("small/new"), HOME)
        expect("headers in a directory that has no filter", ["8"], search("large"), HOME)


def content(file_system, mode, cluster):
    home = cluster[HOME]
    with cache_modes(cluster, mode, mode), directory(cluster, file_system) as path:
        home.must(["python3", "-SIc", WRITE], cwd=path)
        with home.start(["python3", "-SIc", READ], cwd=path, tty=True) as process:
            process.expect("^ready")
            process.move(AWAY)
            before = uses(cluster)
            process.type("\n")
            expect("files with the right content", f"good {COUNT}", process.expect(r"^good \d+").strip(), HOME)
        at_least("first reads that the node has answered", COUNT // 4, uses(cluster) - before, AWAY)


for file_system in FILE_SYSTEMS:
    for mode in "on", "verify":
        is_quick = (file_system, mode) == ("ext4", "on")
        add(f"names/filter/{file_system}/{mode}", "A node answers lookups of names that a small directory lacks",
            partial(filtered, file_system, mode), slow=not is_quick, debug=is_quick)
        add(f"names/content/{file_system}/{mode}", "The reply to an open brings the content of a small file",
            partial(content, file_system, mode), slow=not is_quick)
