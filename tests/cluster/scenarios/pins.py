# SPDX-License-Identifier: GPL-2.0-only
"""The files that home keeps for the cached opens of guests do not affect its own programs."""

import contextlib

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import until
from clustertest.scenario import scenario
from fixtures.names import AWAY, HOME, at_least, cache_modes, counters, directory, uses

RUN = f"mosrun -{AWAY}"

REMOVER = program_text("pins/remover.py")

# Reads some files twice, and then computes without a call.
READER = "for (1, 2) { for (@ARGV) { open F, $_; <F>; close F } } syswrite STDOUT, qq(read\\n); 1 while 1"


@scenario("pins/unmount", slow=True, debug=True)
def unmount(cluster):
    """The last unmount of a disk writes it, whichever way a guest has read it"""
    read = f"{RUN} cat mnt/src/file mnt/src/file"
    ways = (f"mount -o loop,noatime image mnt; echo result >mnt/result; {read}; umount --lazy mnt",
            ("mount -o loop,noatime image mnt; echo result >mnt/result; "
             f"unshare -m sh -c 'mount --bind mnt/src box; exec {RUN} cat box/file box/file'; umount mnt"),
            f"unshare -m sh -c 'mount -o loop,noatime image mnt; echo result >mnt/result; {read}'")
    home = cluster[HOME]
    with cache_modes(cluster, "on", "on"), directory(cluster, "ext4") as path:
        home.shell(f"cd {path}; mkdir -p mnt box root/src; echo input >root/src/file")
        for way in ways:
            found = home.shell(f"""cd {path}; rm -f image; mkfs.ext4 -q -O ^has_journal -d root image 2M >&2
                {{ {way}; }} >&2; cp image copy; debugfs -R 'cat result' copy""")
            expect("the image after: " + way, "result\n", found, HOME)
            until(lambda: "the loop device is in use", lambda: not home.must(["losetup", "-j", path + "/image"]))


@contextlib.contextmanager
def reader(cluster, *paths):
    """Provide a guest that has read PATHS, for which home keeps pins."""
    with cluster[HOME].start([*RUN.split(), "perl", "-e", READER, *paths]) as process:
        process.expect("^read")
        at_least("pins", len(paths), counters(cluster[HOME])["pins"], HOME)
        yield


@scenario("pins/deletion", slow=True, debug=True)
def deletion(cluster):
    """Deleting files that a running guest has read does not wait for that guest"""
    files, home = 100, cluster[HOME]
    with cache_modes(cluster, "on", "on"), directory(cluster) as path:
        home.shell(f"cd {path}; for name in $(seq {files}); do echo data >$name; done; touch -a -d tomorrow *")
        with reader(cluster, *(f"{path}/{name}" for name in range(1, files + 1))):
            sleeps = int(home.must(["python3", "-c", REMOVER, path]))
        expect(f"{sleeps} sleeps in {files} calls of unlink()", True, sleeps < files // 4, HOME)


@scenario("pins/space", slow=True, debug=True)
def space(cluster):
    """A file that a running guest has read frees its blocks with its deletion, even after another change"""
    home = cluster[HOME]
    with cache_modes(cluster, "on", "on"), directory(cluster) as path:
        home.must(["mount", "-t", "tmpfs", "-o", "noatime,size=1m", "small", path])
        try:
            for removal in ("unlink 'f'", "chmod 0600, 'f'; unlink 'f'", "rename 'f', 'g'; unlink 'g'"):
                home.must(["fallocate", "-l", "700000", path + "/f"])
                with reader(cluster, path + "/f"):
                    script = f"chdir $ARGV[0]; {removal}; open F, '>f'; print syswrite F, 1 x 700000; unlink 'f'"
                    expect("bytes written after: " + removal, "700000", home.must(["perl", "-e", script, path]), HOME)
        finally:
            home.must(["umount", path])


# Prints the content of each file after each line of input. A lookup that fails precedes each open.
REREADER = """$| = 1; print "ready\\n";
while (<STDIN>) { my $sum; for (@ARGV) { -e "$_.absent"; open F, $_; $sum += <F>; close F } print "sum $sum\\n" }"""


@scenario("pins/retired", slow=True, debug=True)
def retired(cluster):
    """Once home has retired all pins, a guest opens its files anew, and its node keeps the other answers"""
    files, home = 100, cluster[HOME]
    with cache_modes(cluster, "on", "on"), directory(cluster) as path:
        home.shell(f"cd {path}; for name in $(seq {files}); do echo 1 >$name; done; touch -a -d tomorrow *")
        names = [f"{path}/{name}" for name in range(1, files + 1)]
        with home.start([*RUN.split(), "perl", "-e", REREADER, *names], tty=True) as process:
            def read():
                process.type("\n")
                expect("the sum of the files", f"sum {files}", process.expect(r"^sum \d+").strip(), HOME)
                at_least("pins", files, counters(home)["pins"], HOME)

            def has_no_pins():
                # This runs the shrinker, which retires the pins as five idle minutes do.
                home.write("/proc/sys/vm/drop_caches", "2")
                return counters(home)["pins"] == 0

            process.expect("^ready")
            read()
            until(lambda: "home still has pins", has_no_pins)
            before = uses(cluster)
            read()
            at_least("lookups that the node has answered", files // 4, uses(cluster) - before, AWAY)
