# SPDX-License-Identifier: GPL-2.0-only
# The script fills the caches for which the kernel would ask mountd.
# shellcheck shell=sh disable=SC2164

client=$1 data=$2 flags=$3
grep -q nfsd /proc/filesystems
[ -e /proc/fs/nfsd/threads ] || mount -t nfsd nfsd /proc/fs/nfsd
for cache in auth.unix.ip nfsd.fh nfsd.export; do date +%s > /proc/net/rpc/$cache/flush; done
sleep 1 # the flush includes the entries of that second
echo "nfsd $client 2147483647 lab" > /proc/net/rpc/auth.unix.ip/channel
printf '%s\n' "lab 1 \\x00000000 2147483647 $data" > /proc/net/rpc/nfsd.fh/channel
echo "lab $data 2147483647 $flags 65534 65534 0" > /proc/net/rpc/nfsd.export/channel
cd /proc/fs/nfsd
echo "-3 +4 +4.1 +4.2" > versions
echo 10 > nfsv4leasetime
echo 10 > nfsv4gracetime
# There is no rpcbind, which makes no difference to NFS 4.
grep -q 2049 portlist || echo "tcp 2049" > portlist || grep -q 2049 portlist
echo 8 > threads
