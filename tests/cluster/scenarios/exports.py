# SPDX-License-Identifier: GPL-2.0-only
"""What other nodes may use of a node's files: the comparison of users, and exported folders."""

import contextlib
import os
from functools import partial

from clustertest.failed import expect
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures import fileops
from fixtures.direct import HOME, PLACES, SECONDS, SERVER, appending, records
from fixtures.fileops import DISK, actors, exported
from fixtures.files import DATA, mounted
from fixtures.members import ADMIN, CONF, SOON, invitation, switched, unconfigured

SECRET = DATA + "/secret"
AS_1000 = ["setpriv", "--reuid=1000", "--regid=1000", "--clear-groups"]
ALL_PAIRS = {(client, server) for client in (1, 2, 3) for server in (1, 2, 3) if client != server}


@scenario("exports/folders", cpus=2, slow=True, debug=True)
def folders(cluster):
    """Neither "..", links, renames, open files nor handles lead out of the exported folders"""
    server, top = cluster[1], fileops.seen_from(2)
    with exported(cluster, 2), actors(cluster, 2, 2) as (client, inside):
        server.shell(f"""cd {DISK}; mkdir -p a/pub/sub a/public private 'b c'
            printf open | tee a/pub/file a/pub/sub/file 'b c/file' >private/twin
            printf secret | tee a/public/file a/file >private/file
            ln private/twin a/pub/twin; ln -s ../../private/file a/pub/link
            cd a; seq -f %0200g 400 | xargs touch""")
        handle = client.attempt("handle", "private/file")
        fd = client.open("private/file")
        server.must(["mosctl", "export", "no_root_squash", DISK + "/a/pub", DISK + "/b c"])
        until(lambda: "the open file is still readable", lambda: client.attempt("pread", fd, 0, 6) == "EACCES")
        client("write", fd, "x", gives="EACCES")
        until(lambda: "the name is still cached", lambda: client.attempt("cat", "private/file") == "ENOENT")
        client("open_handle", handle, gives="ESTALE")

        listing = cluster[2].shell(f"ls -A /mfs/1; cd {top}; find . -mindepth 1 -maxdepth 2 | sort; cat 'b c/file'")
        expect("the ancestors", ["mnt", "./a", "./a/pub", "./b c", "./b c/file", "open"], listing.splitlines(), 2)
        for path in ("a/file", "a/public/file", "a/pub/../file", "a/pub/link", "../etc/passwd"):
            client("cat", path, gives="ENOENT")
        for call in (("put", "a/new", "x"), ("mkdir", "new"), ("chmod", "a", 0o777), ("rmdir", "a/pub"),
                     ("rename", "a/pub", "a/other"), ("rename", "a/pub/file", "a/out"),
                     ("link", "a/pub/file", "a/out")):
            client(*call, gives="EROFS")
        client("put", "a/pub/new", "written")
        client("rename", "a/pub/new", "a/pub/sub/new")
        expect("the new file", "written", server.read(DISK + "/a/pub/sub/new"), 1)

        # The server finds a file again after its cache is gone, by whichever name it sees first.
        for name in ("private/twin", "a/pub/twin"):
            server.shell(f"sync; echo 2 >/proc/sys/vm/drop_caches; stat {DISK}/{name}")
            client("cat", "a/pub/twin", gives="open")
            server.must(["stat", DISK + "/private/twin"])
            client("chmod", "a/pub/twin", 0o644)

        # An open file stays usable when the server drops the names that nothing holds.
        server.shell(f"cd {DISK}; printf open >private/held; ln private/held a/pub/held")
        server.shell(f"sync; echo 2 >/proc/sys/vm/drop_caches; stat {DISK}/a/pub/held {DISK}/private/held")
        fd = client.open("a/pub/held", os.O_WRONLY | os.O_SYNC)
        server.shell("sync; echo 2 >/proc/sys/vm/drop_caches")
        client("write", fd, "kept")
        expect("the linked file", "kept", server.read(DISK + "/private/held"), 1)

        inside("chdir", "a/pub/sub")
        server.shell(f"cd {DISK}; mv a/pub/sub private; printf secret >private/sub/later")
        inside("cat", "later", gives="ESTALE")
        inside("put", "new2", "x", gives="ESTALE")
        expect("the server's own view", "secret", server.read(f"/mfs/1{DISK}/private/file"), 1)


@contextlib.contextmanager
def renamed(node):
    """Give UID 1000 the name bob on a node."""
    node.shell("cp /etc/passwd /run/passwd; sed -i s/^user:/bob:/ /etc/passwd")
    try:
        yield
    finally:
        node.shell("mv /run/passwd /etc/passwd")


def readers(cluster):
    """Return the pairs (client, server) for which UID 1000 can read its private file."""
    pairs = set()
    for client, server in ALL_PAIRS:
        done = cluster[client].run([*AS_1000, "cat", f"/mfs/{server}{SECRET}"])
        if done["status"] == 0:
            pairs.add((client, server))
        else:
            expect(done["err"], True, "Permission denied" in done["err"], client)
    return pairs


def without(*pairs):
    """Return all pairs but these and their reverses."""
    return {pair for pair in ALL_PAIRS if pair not in pairs and pair[::-1] not in pairs}


def becomes(cluster, pairs):
    """Wait for a change of access. Clients return their leases asynchronously."""
    until(lambda: f"{readers(cluster)} instead of {pairs}", lambda: readers(cluster) == pairs)


@contextlib.contextmanager
def secrets(cluster):
    """Mount /mfs, and give UID 1000 a private file on each node."""
    with mounted(cluster, 1, 2, 3):
        for node in cluster.nodes.values():
            node.shell(f"umask 077; echo private >{SECRET}; chown 1000 {SECRET}")
        yield


@scenario("exports/compare", nodes=3, cpus=2, slow=True, debug=True)
def compare(cluster):
    """One node's demand for matching users binds both sides, follows new names, and fails closed"""
    node = cluster[2]
    with secrets(cluster), switched(node, users="1000 bob"):
        expect("readers without a comparison", ALL_PAIRS, readers(cluster))
        with switched(node, trustuids="none"):
            becomes(cluster, without((1, 2), (2, 3)))
            with node.start(["openmosix", "maintain"]):
                becomes(cluster, ALL_PAIRS)
                with switched(cluster[3], users="unknown"):
                    becomes(cluster, without((2, 3)))
                    expect("verdicts", ["1 accepted", "3 unknown"],
                           sorted(node.read(ADMIN + "peer_users").splitlines()), 2)
                with renamed(node):
                    becomes(cluster, without((1, 2), (2, 3)))
        for name, text in (("users", "2 b\n1 a"), ("users", "bob"), ("trustuids", "some"), ("export", "/srv/..")):
            done = node.run(["sh", "-c", f"echo '{text}' >{ADMIN}{name}"])
            expect(f"{text!r} is refused", True, done["status"] != 0, 2)


def direct(node, cluster):
    """A direct writer loses its access when its file or its home node is no longer admitted."""
    server = cluster[SERVER]
    for change in ({"export": "no_root_squash /srv"}, {"users": "1000 bob", "trustuids": "none"}):
        with appending(cluster, node) as writer, switched(server, **change):
            _, number, result = writer.expect(r"ended .*\n", SECONDS).split()
            expect("the last write and the records", ("EACCES", int(number)), (result, records(cluster)), HOME)


for name, node in PLACES.items():
    add(f"exports/direct-{name}", direct.__doc__, partial(direct, node), nodes=3, cpus=2, slow=True)


@scenario("exports/join", nodes=3, cpus=2, slow=True)
def join(cluster):
    """A new member shares no files with nodes whose UID 1000 has another name, until both agree"""
    apart = without((1, 2), (2, 3))
    with unconfigured(cluster), renamed(cluster[2]):
        line = invitation(cluster[1])
        said = cluster[2].shell(line)
        expect(said, True, "UID 1000 is bob here and user there" in said and "/mfs/2" in said, 2)
        cluster[3].shell(line)
        cluster.whole(SOON)
        with secrets(cluster):
            expect("readers", apart, readers(cluster))
            guest = cluster[2].run([*AS_1000, "mosrun", "-1", "cat", "/mfs/here" + SECRET])
            expect(str(guest), True, "secret: Permission denied" in guest["err"], 2)

            # At boot the kernel has its defaults, and only the configuration remains.
            for start in ("mosctl apply", "setpe --join node1"):
                cluster[2].shell(f"setpe -off; cd {ADMIN}; echo all >trustuids; echo unknown >users; {start}")
                cluster.whole(SOON)
                expect(f"readers after {start}", apart, readers(cluster))

            said = cluster[1].must([*AS_1000, "openmosix", "status"])
            expect(said, True, "node 2 (node2), in either direction: UID 1000 is user here" in said, 1)

            cluster[2].shell(f"sed -i 's/^trustuids.*/trustuids = all/' {CONF}; mosctl apply")
            expect("readers if one side agrees", apart, readers(cluster))
            cluster[1].must(["mosctl", "set", "trustuids", "2"])
            becomes(cluster, without((2, 3)))
