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

# Reads COUNT names as links after each line of input, and prints those that are links or missing.
RESOLVE = f"""import errno, os
def kind(path):
    try:
        return "link" if os.readlink(path) else ""
    except OSError as error:
        return "" if error.errno == errno.EINVAL else errno.errorcode[error.errno]
while prefix := input("ready\\n"):
    print("found", *[f"{{n}}:{{it}}" for n in range({COUNT}) if (it := kind(f"{{prefix}}/{{n}}"))], "end")
"""
# Mounts the symbolic link argv[1] on the regular file argv[2], with open_tree() and move_mount().
MOUNT_LINK = """import ctypes, sys
call, (link, file) = ctypes.CDLL(None).syscall, (name.encode() for name in sys.argv[1:])
sys.exit(call(429, call(428, -100, link, 0x101), b"", -100, file, 4))
"""
UNMOUNT_LINK = "import ctypes, sys; sys.exit(ctypes.CDLL(None).umount2(sys.argv[1].encode(), 8))"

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


def siblings(file_system, mode, cluster):
    home = cluster[HOME]
    with (cache_modes(cluster, mode, mode), directory(cluster, file_system) as path,
          home.start(["python3", "-SIc", RESOLVE], cwd=path, tty=True) as process):
        def resolve():
            process.expect("^ready")
            process.type("small\n")
            return process.expect("^found.*end").split()[1:-1]

        home.shell(f"mkdir small; cd small; touch $(seq 0 {COUNT - 1}); rm 40 50; ln -s 1 50", cwd=path)
        process.move(AWAY)
        before = uses(cluster)
        expect("names that are no files", ["40:ENOENT", "50:link"], resolve(), HOME)
        at_least("first lookups that the node has answered", COUNT // 4, uses(cluster) - before, AWAY)
        home.shell("cd small; rm 60; ln -sf 1 70; touch 40", cwd=path)
        expect("these names after a change", ["50:link", "60:ENOENT", "70:link"], resolve(), HOME)
        home.must(["python3", "-SIc", MOUNT_LINK, "small/50", "small/80"], cwd=path)
        try:
            expect("these names after a mount", ["50:link", "60:ENOENT", "70:link", "80:link"], resolve(), HOME)
        finally:
            home.must(["python3", "-SIc", UNMOUNT_LINK, "small/80"], cwd=path)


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
        add(f"names/siblings/{file_system}/{mode}", "A node knows which names of a small directory are no links",
            partial(siblings, file_system, mode), slow=not is_quick, debug=is_quick)
        add(f"names/content/{file_system}/{mode}", "The reply to an open brings the content of a small file",
            partial(content, file_system, mode), slow=not is_quick)
