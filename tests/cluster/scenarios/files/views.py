# SPDX-License-Identifier: GPL-2.0-only
"""What programs see through /mfs: devices, mount namespaces, rights, sizes and cached metadata."""

import itertools
import os
from fcntl import F_RDLCK, F_SETLEASE, F_UNLCK
from termios import FIONREAD

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import until
from clustertest.scenario import scenario
from fixtures.fileops import DISK, MIB, actors, first_access, mount_area, seen_from
from fixtures.files import DATA, mounted

AS_1000 = "setpriv --reuid=1000 --regid=1000 --clear-groups"

SEGMENTS = program_text("files/views/segments.py")


@scenario("files/views/devices", cpus=2, slow=True, debug=True)
def devices(cluster):
    """Tools tell the server's file systems apart from the first stat(), as they do on the server"""
    with mount_area(cluster):
        cluster[1].shell(f"""
            cd {DISK}; mkdir inner tree tree/disk alias; touch a b
            for at in inner tree/disk; do mount -t tmpfs none $at; head -c 1M /dev/zero >$at/f; done
            mount --bind inner/f a; mount --bind tree/disk/f b; mount --bind inner alias""")
        for script in ("find . -name f | sort", "find . -xdev | sort", "du -sm", "du -smx", "grep -rc x . | sort",
                       "test a -ef b", "test inner/f -ef alias/f", "cp inner/f alias/f",
                       "test $(stat -c %d:%i inner) = $(stat -c %d:%i inner/.)",
                       "rm -rf --one-file-system tree; ls tree/disk"):
            expect(script, first_access(cluster, script, 1), first_access(cluster, script, 2), 2)
        for number in (1, 2):
            cluster[number].shell("umount -R /mfs; mount -t mfs mfs /mfs")
            found = cluster[number].shell("stat -c %d /mfs /mfs/1 /mfs/1/. /mfs/1/etc").split()
            expect(f"the devices of /mfs and of node 1's root: {found}", (2, 1),
                   (len(set(found)), len(set(found[1:]))), number)


@scenario("files/views/sandbox", cpus=2, slow=True, debug=True)
def sandbox(cluster):
    """/mfs shows a service neither what its namespace hides nor lets it write what that protects"""
    confined = f"""unshare --mount --propagation slave sh -c '
        cd {DATA}; mount -t tmpfs -o ro none one; mount --bind -o ro two two
        for top in /mfs/here /mfs/home /mfs/1; do
            cat $top{DATA}/one/secret; touch $top{DATA}/two/file && echo written; cat $top{DATA}/public
        done; ! grep " /mfs/1" /proc/self/mounts' 2>/dev/null"""
    for options in ("defaults", "nodev", "nolocal"):
        with mounted(cluster, 1, options=options):
            node = cluster[1]
            node.shell(f"cd {DATA}; echo secret >one/secret; echo public >public")
            # The second round follows an access from outside, which mounts the node's files.
            for _ in range(2):
                expect("a service with " + options, "public\n" * 3, node.shell(confined), 1)
                expect("another program", "secret\n", node.must(["cat", f"/mfs/1{DATA}/one/secret"]), 1)
            moved = node.shell(f"cd /mfs/here{DATA}; unshare --mount sh -ec 'mount --no-canonicalize -t tmpfs none one; ls one; /bin/pwd'")
            expect("a working directory that enters a namespace", True, moved in (f"/mfs/1{DATA}\n", f"{DATA}\n"), 1)
            jail = "import os, sys; os.chroot(sys.argv[1]); print(sorted(os.listdir('/mfs/here/')))"
            listed = node.shell(f"""
                cd {DATA}/two; mkdir mfs; mount --bind /mfs mfs; trap 'umount -l {DATA}/two/mfs' EXIT
                python3 -c "{jail}" .""")
            expect("after chroot()", "['mfs']\n", listed, 1)


@scenario("files/views/remounted", cpus=2, slow=True, debug=True)
def remounted(cluster):
    """A node's own files below /mfs follow a remount, also for a program that is already there"""
    node, own = cluster[1], f"/mfs/1{DATA}/one"

    def is_writable(name):
        status = node.run(["touch", f"{own}/{name}"])["status"]
        worker("put", name, "text", gives="EROFS" if status else 0)
        return not status

    with mounted(cluster, 1):
        node.shell(f"cd {DATA}; mount -t tmpfs none one; mkdir one/inner; mount -t tmpfs none one/inner")
        try:
            with actors(cluster, 1, path=DATA) as (worker,):
                worker("chdir", own)
                for command, writable in (("true", [True, True]),
                                          ("LIBMOUNT_FORCE_MOUNT2=always mount -o remount,bind,ro one", [False, True]),
                                          ("mount -o remount,bind,rw one", [True, True]),
                                          ("mount -o remount,bind,ro one", [False, True]),
                                          ("LIBMOUNT_FORCE_MOUNT2=always mount -o remount,rw one", [True, True]),
                                          (f"mount -c -o remount,bind,ro {own}; mount -o remount,bind,noatime one", [False, True]),
                                          ("mount -o remount,bind,ro=recursive one", [False, False])):
                    node.shell(f"cd {DATA}; {command}")
                    expect("after " + command, writable, [is_writable(name) for name in ("file", "inner/file")], 1)
        finally:
            node.must(["umount", "--lazy", DATA + "/one"])


@scenario("files/views/rights", cpus=2, long=True)
def rights(cluster):
    """A lease gives no rights that the server denies: to capabilities, or on a read-only export"""
    reader = ("setpriv --reuid=2000 --regid=2000 --clear-groups --inh-caps=+dac_read_search "
              "--ambient-caps=+dac_read_search")
    with mounted(cluster, 1, 2):
        server, client, place = cluster[1], cluster[2], seen_from(2, DATA)
        server.shell(f"cd {DATA}; echo data | tee private >group; chown 1000 private; chmod 600 private; chmod 640 group")
        server.must(["setfacl", "-m", "u:1000:r", DATA + "/group"])
        server.write("/proc/hpc/admin/export", "root_squash")
        client.shell(f"""cd {place}; {AS_1000} cat private group; {AS_1000} test -w private
            ! {reader} cat private && ! setpriv --reuid=2000 --regid=0 --clear-groups cat group""")
        server.must(["setfacl", "-x", "u:1000", DATA + "/group"])
        server.write("/proc/hpc/admin/export", "ro")
        client.shell(f"cd {place}; {AS_1000} cat private; ! {AS_1000} test -w private && ! {AS_1000} cat group")


@scenario("files/views/sizes", cpus=2, long=True)
def sizes(cluster):
    """FIONREAD, copy_file_range() and F_SETLEASE take the writers of other nodes into account"""
    script = program_text("files/views/sizes.py")
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        fd = server.open("grows")
        argv = ["python3", "-c", script, seen_from(2, DATA + "/grows"), str(FIONREAD)]
        with cluster[2].start(argv, tty=True) as reader:
            reader.expect("^open")
            for result in ("size 4", "copied 8"):
                server("write", fd, "data")
                reader.type("\n")
                expect("result", result, reader.expect(r"^(size|copied) \d+"), 2)
        leased = client.open("grows", os.O_RDONLY)
        client("fcntl", leased, F_SETLEASE, F_RDLCK, gives="EAGAIN")
        server("close", fd)
        client("fcntl", leased, F_SETLEASE, F_RDLCK)
        client("fcntl", leased, F_SETLEASE, F_UNLCK)


@scenario("files/views/cached", cpus=2, slow=True, debug=True)
def cached(cluster):
    """Symbolic links, ACLs, extended attributes and idle logs are cached, and their changes are seen"""
    calls = ("os.stat('link/file')", "os.stat('acl/file')", "os.listxattr('one/file')",
             "os.getxattr('one/file', 'user.a')", "os.read(log, 4096)", "os.pread(fixed, 1, 0)")
    with mount_area(cluster), actors(cluster, 1) as (server,):
        cluster[1].shell(f"""cd {DISK}; mkdir one acl ro; touch one/file acl/file; echo data >ro/file
            ln -s one link; setfacl -m u:daemon:rx acl; setfattr -n user.a -v old one/file
            head -c 1M /dev/zero >log; mount --bind -o ro ro ro""")
        log, place = server.open("log"), seen_from(2)

        def uncached():
            counts = cluster[2].must(["python3", "-c", SEGMENTS, place, *calls]).split()
            return [call for call, count in zip(calls, counts, strict=True) if int(count) >= 200]
        # The writer of the log counts as idle only after a while.
        until(uncached, lambda: not uncached())
        server("write", log, "new")
        show = f"cd {place}; head -c 3 log; getfattr --only-values -n user.a one/file; getfattr one/file | wc -l"
        cluster[1].shell(f"cd {DISK}; setfattr -n user.a -v far one/file; setfattr -n user.b one/file")
        expect("after changes on the server", "newfar4\n", cluster[2].shell(show), 2)
        cluster[2].shell(f"cd {place}; setfattr -n user.a -v near one/file; setfattr -x user.b one/file")
        expect("after changes on the client", "newnear3\n", cluster[2].shell(show), 2)
        cluster[1].shell(f"cd {DISK}; setfacl -m u:1000:- acl; ln -sfn acl link")
        cluster[2].shell(f"cd {place}; ! {AS_1000} stat acl/file && test $(readlink link) = acl")


@scenario("files/views/sockets", cpus=2, long=True)
def sockets(cluster):
    """A socket in an exported folder accepts connections after the server has evicted its name"""
    script = program_text("files/views/sockets.py")
    with mounted(cluster, 1, 2):
        cluster[1].write("/proc/hpc/admin/export", "no_root_squash " + DATA)
        with cluster[2].start(["python3", "-c", script, seen_from(2, DATA + "/socket")], tty=True) as program:
            for _ in range(3):
                program.expect("^connected")
                cluster[1].shell("sync; echo 2 >/proc/sys/vm/drop_caches")
                program.type("\n")


@scenario("files/views/retained", nodes=3, cpus=2, long=True, debug=True)
def retained(cluster):
    """A large open file keeps its cache across a reader on another node, but across no writer"""
    def sent_segments():
        return int(cluster[2].shell("awk '/^Tcp: [0-9]/ { print $12 }' /proc/net/snmp"))

    def await_lease(fd, text):
        def is_leased():
            before = sent_segments()
            client("repeat", 200, "pread", fd, 0, 3)
            client("pread", fd, 0, 3, gives=text)
            return sent_segments() - before < 200
        until(lambda: "each read is a request", is_leased)

    with mounted(cluster, 1, 2, 3), actors(cluster, 1, 2, 3, path=DATA) as (server, client, other):
        for writer, call in itertools.product((server, other), ("pwrite", "store")):
            name = f"{call}{writer.node.number}"
            fd = client.open(name)
            client("fill", fd, 4 * MIB)
            client("pwrite", fd, 0, "one")
            server("size", name, gives=4 * MIB)
            await_lease(fd, "one")
            client("pwrite", fd, 0, "two")
            other("size", name, gives=4 * MIB)
            client("cached", fd, 4 * MIB, gives=4 * MIB)
            mapped = writer.map(name)
            writer(call, mapped, 0, "new")
            writer("munmap", mapped)
            writer("close", mapped)
            await_lease(fd, "new")
            client("close", fd)


@scenario("files/views/moved", nodes=3, cpus=2, long=True, debug=True)
def moved(cluster):
    """Relative paths follow a working directory, or its parent, that another node has moved"""
    with mounted(cluster, 1, 2), actors(cluster, 2, path=DATA) as (client,):
        def cwd():
            return cluster[2].must(["readlink", f"/proc/{client.process.pid}/cwd"]).strip()

        cluster[1].shell(f"cd {DATA}; mkdir -p one/work/sub; for name in one two; do printf $name >$name/name; done")
        client("chdir", "one/work")
        cluster[1].shell(f"cd {DATA}; mv one/work two/")
        client("cat", "../name", gives="two")
        client("chdir", "sub")
        cluster[1].shell(f"cd {DATA}; mv two/work one/renamed; rm -r two")
        client("cat", "../../name", gives="one")
        expect("the working directory", seen_from(2, DATA + "/one/renamed/sub"), cwd(), 2)
