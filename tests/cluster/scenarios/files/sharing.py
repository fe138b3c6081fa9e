# SPDX-License-Identifier: GPL-2.0-only
"""oMFS with several users of one file: mappings, databases, names and handles."""

import contextlib
import functools
import mmap
import os
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN

from clustertest.failed import expect
from clustertest.kit import program_text, with_arguments
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures import fileops
from fixtures.fileops import DISK, MIB, PAGE, actors, check_handles, exported, make_handles, seen_from
from fixtures.files import DATA, mounted
from fixtures.outages import LOST


def shared_counter(nodes):
    """All nodes increment one word atomically, and store to words of their own next to it."""
    rounds, increments = 20, 2000
    fds = [actor.map("counter", PAGE) for actor in nodes]
    for actor, fd in zip(nodes, fds, strict=True):
        actor.send("count", fd, actor.node.number, rounds, increments)
    for actor in nodes:
        actor.returns(len(nodes) * rounds * increments)


def descriptor_and_mapping(server, client):
    """The server uses a descriptor that it opened before the client mapped the file."""
    fd = server.dirty("mixed", "------")
    mapped = client.map("mixed", 2 * PAGE)
    client("store", mapped, 0, "a")
    server("pwrite", fd, 1, "b")
    client("store", mapped, 2, "c")
    server("pread", fd, 0, 6, gives="abc---")
    server("pwrite", fd, 3, "d")
    client("load", mapped, 0, 6, gives="abcd--")
    client("store", mapped, PAGE, "x")
    client("store", mapped, 0, "A")
    server("ftruncate", fd, 2)
    client("load", mapped, PAGE, 1, gives="SIGBUS")
    server("ftruncate", fd, 2 * PAGE)
    client("load", mapped, 0, 6, gives="Ab....")
    client("msync", mapped)
    server("pread", fd, PAGE, 1, gives=".")


def read_only_fault_first(server, client):
    """A store is written back although a read-only mapping faulted the page in."""
    fd = server.dirty("twice", "old")
    reader = client.open("twice", os.O_RDONLY)
    client("mmap", reader, mmap.PROT_READ)
    client("load", reader, 0, 3, gives="old")
    writer = client.map("twice")
    client("close", writer)
    client("store", writer, 0, "new")
    client("msync", writer)
    server("pread", fd, 0, 3, gives="new")


def store_beyond_end(server, client):
    """A store beyond the end of the file does not appear in a hole that a later write makes."""
    fd = client.map("tail", 100)
    client("store", fd, 200, "x")
    client("pwrite", fd, 3 * PAGE, "end")
    client("pread", fd, 200, 1, gives=".")
    server("pread", server.open("tail"), 200, 1, gives=".")


def mappings(tmpfs, cluster):
    """Run the mapping steps on one file system."""
    with exported(cluster, 2, 3, tmpfs=tmpfs), actors(cluster, 1, 2, 3) as nodes:
        shared_counter(nodes)
        descriptor_and_mapping(*nodes[:2])
        read_only_fault_first(*nodes[:2])
        store_beyond_end(*nodes[:2])


for name, tmpfs in (("ext4", None), ("tmpfs", "size=64M")):
    add("files/mapped/" + name, f"shared mappings of a file on {name} are coherent",
        functools.partial(mappings, tmpfs), nodes=3, cpus=2, slow=bool(tmpfs), debug=not tmpfs)

# A writer opens the database, waits for the start signal, and confirms each commit on stdout.
WRITER = program_text("files/sharing/writer.sh")
SCHEMA = """
create table entry(node, number, payload); create index by_payload on entry(payload);
create table total(n); insert into total values (0);
"""
REPORT = """
pragma integrity_check; select n from total;
select 'confirmed ' || node || ' ' || number from entry order by node, number;
"""


def database(cluster, mode, rows):
    """Three nodes commit to one database concurrently."""
    paths = {node: seen_from(node, f"{DATA}/{mode}.db") for node in (1, 2, 3)}
    created = cluster[1].must(["sqlite3", paths[1], f"pragma journal_mode={mode};" + SCHEMA])
    expect("journal mode", mode, created.strip(), 1)
    confirmed = []
    with contextlib.ExitStack() as stack:
        writers = []
        for node, path in paths.items():
            script = with_arguments(WRITER, node, path, rows)
            writers.append(stack.enter_context(cluster[node].start(["sh", "-c", script], tty=True)))
            writers[-1].expect("^ready")
        for writer in writers:
            writer.type("\n")
        for writer in writers:
            result = writer.finish(600)
            lines = result["out"]["text"].splitlines()
            expect(f"{mode}: status after {lines[-3:]}", 0, result["status"], writer.node.number)
            confirmed += [line for line in lines if line.startswith("confirmed")]
    for node, path in paths.items():
        expect(f"{mode}: integrity, total and rows", ["ok", str(3 * rows), *confirmed],
               cluster[node].must(["sqlite3", "-cmd", ".timeout 60000", path, REPORT]).splitlines(),
               node)


def sqlite(rows, cluster):
    """Run the writers in both journal modes."""
    with mounted(cluster, 1, 2, 3):
        for mode in ("delete", "wal"):
            database(cluster, mode, rows)


for name, rows in (("some", 10), ("many", 200)):
    add(f"files/{name}/sqlite", "SQLite keeps the commits of three nodes in both journal modes",
        functools.partial(sqlite, rows), nodes=3, cpus=2, slow=True, long=name == "many")


def deputy_faults(reader, fd):
    """Write a mapping that is too large to travel with the call."""
    copy = reader.open(DATA + "/copy")
    reader("write_mapped", copy, fd, 2 * MIB, gives=2 * MIB)
    reader("pread", copy, 0, 3, gives="new")


def has_loaded(reader, fd):
    """Return whether the mapping shows the store. Home invalidates a guest's pages asynchronously."""
    return reader.attempt("load", fd, 0, 3) == "new"


def migrated_mappings(cluster, cases):
    """Run CASES: the home node of the reader, and the flags of its mappings."""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        for home, all_flags in cases.items():
            writer = server if home == 2 else client
            for flags in all_flags:
                name = f"file-{home}-{flags}"
                cluster[1].shell(f"truncate -s 2M {DATA}/{name}")
                with actors(cluster, home, path=DATA) as (reader,):
                    fd = reader.open(name, os.O_RDONLY)
                    reader("mmap", fd, mmap.PROT_READ, flags)
                    reader.process.move(3)
                    reader("load", fd, 0, 3, gives="...")
                    mapped = writer.map(name)
                    writer("store", mapped, 0, "new")
                    until(lambda: "the old content", functools.partial(has_loaded, reader, fd))
                    # If home is the server, the writer's open file recalls the reader instead.
                    if home == 2:
                        expect("the reader's node", "3", reader.process.where(), home)
                    if flags == mmap.MAP_PRIVATE:
                        writer("store", mapped, MIB, "far")
                        deputy_faults(reader, fd)


about = "A migrated process sees what other nodes write to a file that it maps"
add("files/mapped/migrated", about, nodes=3, cpus=2,
    run=functools.partial(migrated_mappings, cases={2: [mmap.MAP_PRIVATE], 1: [mmap.MAP_SHARED]}))
add("files/mapped/migrated-other-flags", about, nodes=3, cpus=2, slow=True,
    run=functools.partial(migrated_mappings, cases={2: [mmap.MAP_SHARED], 1: [mmap.MAP_PRIVATE]}))


def replaced_symlink(server, client, rounds=1):
    """A symbolic link that is being replaced always resolves."""
    server("put", "target", "data")
    server("relink", "target", "link")
    server.begin("until", "done", "relink", "target", "link")
    for _ in range(rounds):
        client("repeat", 25, "cat", "link")
    client("mkdir", "done")
    server.returns(0)


def reused_inode(server, client, rounds=1):
    """A deleted file is stale at every moment, even while a new file takes its inode number."""
    client("put", "deleted", "data")
    fd = client.open("deleted", os.O_PATH)
    server("unlink", "deleted")
    server.send("repeat", 500 * rounds, "relink", "target", "link")
    for _ in range(10 * rounds):
        client("cat", f"/proc/self/fd/{fd}", gives="ESTALE")
    server.returns(0)
    client("close", fd)


def fresh_programs(server, client):
    """A program that a client has written and closed runs without ETXTBSY."""
    each = "cd %s; for i in $(seq 10); do %s; done"
    write = "echo '#!/bin/true' >program$i"
    client.node.shell(each % (seen_from(2, DATA), write) + "; chmod +x program*")
    server.node.shell(each % (DATA, "./program$i"))
    client.node.shell(f"cd {seen_from(2, DATA)}; cp /bin/true copy; ./copy; cp /bin/true copy")
    server.node.must([DATA + "/copy"])


def bound_socket(server, client):
    """bind() on the server invalidates a client's cached directory."""
    directory = seen_from(2, DATA + "/one")
    expect("entries", [], client.node.list(directory), 2)
    client("size", "one/socket", gives="ENOENT")
    server("bind", "one/socket")
    client("size", "one/socket")
    expect("entries", ["socket"], client.node.list(directory), 2)


def signalled_server(server, client):
    """Signals do not disturb a server process that waits for a lease."""
    fd = client.open("growing")
    server("timer", 5000)
    for turn in range(1, 4):
        client("fill", fd, MIB)
        server("size", "growing", gives=turn * MIB)
        client("size", f"two/{turn}", gives="ENOENT")
        server("mkdir", f"two/{turn}")
    server("timer", 0)


def rights_at_open(server, client):
    """A descriptor keeps its access after chmod, even if the open was served from the cache."""
    server("chmod", ".", 0o777)
    client("fork")
    client("setuid", 1000)
    for name, changer in (("by-server", server), ("by-client", client)):
        client("put", name, "old")
        client("cat", name, gives="old")
        reader, writer = client.open(name, os.O_RDONLY), client.open(name, os.O_WRONLY)
        changer("chmod", name, 0)
        server("put", name, "other")
        client("cat", name, gives="EACCES")
        client("pread", reader, 0, 9, gives="other")
        client("write", writer, "OT")
        client("close", writer)
        server("cat", name, gives="OTher")
    client("exit")


def existing_name(server, client):
    """mkdir() reports an existing name, even if it is not cached and the parent is read-only."""
    server("mkdir", "one/taken")
    client("fork")
    client("setuid", 1000)
    client("mkdir", "one/taken", gives="EEXIST")
    client("exit")


def truncate_during_writeback(server, client, rounds=1):
    """Data that was truncated away does not come back."""
    for turn in range(rounds):
        fd = client.open(f"truncated{turn}")
        # No pause between the two calls: writeback must still be in flight.
        client("fill_truncate", fd, 8 * MIB)
        client("pwrite", fd, 0, "new")
        client("fsync", fd)
        client("close", fd)
        server("cat", f"truncated{turn}", gives="new")


@scenario("files/races", cpus=2)
def races(cluster):
    """Caching is invisible to symlink replacement, exec, bind, signals, chmod and truncate"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as pair:
        for step in (replaced_symlink, reused_inode, fresh_programs, bound_socket,
                     signalled_server, rights_at_open, existing_name, truncate_during_writeback):
            step(*pair)


@scenario("files/races-repeated", cpus=2, slow=True)
def repeated_races(cluster):
    """The races that depend on timing, six times each"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as pair:
        for step in (replaced_symlink, reused_inode, truncate_during_writeback):
            step(*pair, rounds=6)


@scenario("files/conversion", cpus=2)
def failed_conversion(cluster):
    """A failed flock() conversion releases the old lock on both nodes, as on a local file"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, 2, path=DATA) as (server, first, second):
        local, remote = server.open("lock"), first.open("lock")
        server("flock", local, LOCK_SH)
        first("flock", remote, LOCK_SH)
        first("flock", remote, LOCK_EX | LOCK_NB, gives="EAGAIN")
        server("flock", local, LOCK_UN)
        second("flock", second.open("lock"), LOCK_EX | LOCK_NB)


@scenario("files/refused-lock", cpus=2)
def refused_lock(cluster):
    """A refused F_SETLK leaves the caller's other locks in place"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        local, remote = server.open("ranges"), client.open("ranges")
        server("lockf", local, os.F_TLOCK, 10)
        client("write", remote, "x" * 20)
        client("lockf", remote, os.F_TLOCK, -10)
        client("lockf", remote, os.F_TLOCK, -20, gives="EAGAIN")
        server("lockf", local, os.F_TLOCK, 20, gives="EAGAIN")
        client("close", remote)
        server("lockf", local, os.F_TLOCK, 20)


@scenario("files/handles", cpus=2, debug=True)
def handles(cluster):
    """The server can unmount a cached disk; handles and working directories survive that"""
    server = cluster[1]
    with exported(cluster, 2):
        with actors(cluster, 2) as (client,):
            saved = make_handles(client)
            check_handles(client, *saved)
            for number in (2, 1):
                cluster[number].write("/proc/sys/vm/drop_caches", "2")
            check_handles(client, *saved)

            client("put", "written", "one")
            server.must(["mount", "-o", "remount,ro", DISK])
            client("put", "written", "lost", gives="EROFS")
            client("cat", "written", gives="one")
            server.must(["mount", "-o", "remount,rw", DISK])

            client("put", "written", "two")
            server.must(["umount", DISK])
            fileops.mount_disk(server)
            client("cat", "written", gives="two")
            check_handles(client, *saved)
        cluster[2].shell("umount -R /mfs; mount -t mfs mfs /mfs")
        with actors(cluster, 2) as (client,):
            check_handles(client, *saved)
            client("unlink", "outer/inner/file")
            cluster[2].write("/proc/sys/vm/drop_caches", "2")
            client("open_handle", saved[0], gives="ESTALE")


@scenario("files/magic", nodes=3, cpus=2)
def magic_links(cluster):
    """here, home, magic, lastexec and selected follow the process"""
    names = ("here", "home", "magic", "lastexec", "selected")
    selected = "/proc/self/selected"
    with mounted(cluster, 1, 2, 3), actors(cluster, 1, path=DATA) as (actor,):
        def links(**away):
            for name in names:
                actor("readlink", "/mfs/" + name, gives=str(away.get(name, 1)))

        listed = [name for name in cluster[1].list("/mfs") if not name.isdigit()]
        expect("links in /mfs", sorted(names), listed, 1)
        links()
        actor("cat", selected, gives="0.")
        actor("put", selected, 3)
        for garbage in ("x", "-1", "2x"):
            actor("put", selected, garbage, gives="EINVAL")
        actor("cat", selected, gives="3.")
        actor("put", f"/mfs/selected{DATA}/chosen", "three")
        expect("the file on the selected node", "three", cluster[3].read(DATA + "/chosen"), 3)

        actor.process.move(2)
        links(here=2, selected=3)
        actor("exec")
        links(here=2, lastexec=2, selected=3)
        actor("put", f"/mfs/magic{DATA}/temporary", "two")
        expect("the file on the creating node", "two", cluster[2].read(DATA + "/temporary"), 2)

        # Failed calls change nothing, and a child inherits the links.
        actor.process.move(3)
        actor("exec", "/missing", gives="ENOENT")
        actor("put", "/mfs/magic/missing/file", "x", gives="ENOENT")
        actor("cat", f"/mfs/magic{DATA}/temporary", gives="two")
        actor.process.move("home")
        actor("fork")
        actor("readlink", "/mfs/magic", gives="2")
        actor("readlink", "/mfs/selected", gives="3")
        actor("put", selected, 0)
        actor("readlink", "/mfs/selected", gives="1")
        actor("exit")
        links(magic=2, lastexec=2, selected=3)
        actor("exec")
        actor("put", f"/mfs/magic{DATA}/temporary", "one")
        links(selected=3)


@scenario("files/many/unmount-race", cpus=2, long=True, debug=True)
def unmount_race(cluster):
    """A client unmounts /mfs while the server recalls its leases"""
    path = seen_from(2, DATA + "/busy")
    with mounted(cluster, 1, 2), actors(cluster, 1, 1, path=DATA) as (writer, server):
        writer("put", "busy", "data")
        writer.begin("until", "done", "put", "busy", "data")
        cluster[2].shell(f"""for i in $(seq 20); do
            cat {path}; echo more >>{path}; umount -R /mfs; mount -t mfs mfs /mfs
        done""", LOST)
        server("mkdir", "done")
        writer.returns(0)
