# SPDX-License-Identifier: GPL-2.0-only
"""NFS 4.2 between two nodes, without the daemons of nfs-utils."""

import contextlib

# Flags of an export: any port, no check of subtrees, a number for the file system; and what async adds.
SYNC, ASYNC = 0x2402, 0x2412

# The script fills the caches for which the kernel would ask mountd.
SERVE = r"""
grep -q nfsd /proc/filesystems
[ -e /proc/fs/nfsd/threads ] || mount -t nfsd nfsd /proc/fs/nfsd
for cache in auth.unix.ip nfsd.fh nfsd.export; do date +%s > /proc/net/rpc/$cache/flush; done
sleep 1 # the flush includes the entries of that second
echo "nfsd {client} 2147483647 lab" > /proc/net/rpc/auth.unix.ip/channel
echo 'lab 1 \x00000000 2147483647 {data}' > /proc/net/rpc/nfsd.fh/channel
echo "lab {data} 2147483647 {flags} 65534 65534 0" > /proc/net/rpc/nfsd.export/channel
cd /proc/fs/nfsd
echo "-3 +4 +4.1 +4.2" > versions
echo 10 > nfsv4leasetime
echo 10 > nfsv4gracetime
# There is no rpcbind, which makes no difference to NFS 4.
grep -q 2049 portlist || echo "tcp 2049" > portlist || grep -q 2049 portlist
echo 8 > threads
"""


@contextlib.contextmanager
def mounted(server, exported, client, point, flags=ASYNC):
    """Mount a directory of one node on another."""
    own, theirs = (client.read(f"/proc/hpc/nodes/{it.number}/address").strip() for it in (client, server))
    server.shell(SERVE.format(client=own, data=exported, flags=flags))
    client.shell(f"mkdir -p {point};"
                 f"mount -i -t nfs4 -o vers=4.2,proto=tcp,addr={theirs},clientaddr={own} {theirs}:/ {point}")
    try:
        # This waits for the end of the server's grace period.
        client.shell(f"touch {point}/x; rm {point}/x", 120)
        yield point
    finally:
        # The last users of the mount may still be exiting, and need the server for that.
        client.shell(f"until umount {point}; do sleep 0.2; done", 120)
        server.shell("echo 0 > /proc/fs/nfsd/threads")
