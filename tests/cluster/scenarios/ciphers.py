# SPDX-License-Identifier: GPL-2.0-only
"""The cipher of a connection follows from the measurements of its two nodes."""

import re

from clustertest.failed import expect
from clustertest.scenario import scenario
from fixtures.files import DATA, mounted

SLOW = 3  # the node that loses its AES instructions


def costs(cluster, number):
    """Return the costs of AES and ChaCha20 that a node announces."""
    found = re.findall(r"16 KiB take (\d+) ns with AES-GCM, (\d+) ns", cluster.log(number))[-1]
    return [-(-int(ns) // 250) for ns in found]


def check_cipher(cluster, peer):
    aes, chacha = map(max, costs(cluster, 1), costs(cluster, peer))
    address = cluster[1].read(f"/proc/hpc/nodes/{peer}/address").strip()
    sockets = cluster[1].must(["ss", "-tni", "state", "established", "dst", address])
    # ss has no name for ChaCha20-Poly1305.
    used = {"aes-gcm-128" in line for line in sockets.splitlines() if "tcp-ulp-tls" in line}
    expect(f"connections to node {peer} use AES", {5 * chacha > 4 * aes}, used, 1, sockets)


@scenario("ciphers/chosen", nodes=3, long=True)
def chosen(cluster):
    """A node without AES instructions gets the cipher that is faster for it, and its files arrive intact."""
    cluster.kill(SLOW)
    try:
        cluster.start(SLOW, "--without", "aes", "--without", "vaes", "--without", "pclmulqdq")
        cluster.whole()
        with mounted(cluster, 1, SLOW):
            cluster[1].shell(f"cp /usr/bin/python3 /mfs/{SLOW}{DATA}/copy")
            cluster[SLOW].must(["cmp", "/usr/bin/python3", DATA + "/copy"])
            for peer in (2, SLOW):
                check_cipher(cluster, peer)
    finally:
        cluster.kill(SLOW)
        cluster.start(SLOW)
        cluster.whole()
