# SPDX-License-Identifier: GPL-2.0-only
# A disk whose content comes from another process.

import fcntl, os, socket, struct, sys
ours, theirs = socket.socketpair()
device = os.open("/dev/nbd0", os.O_RDWR)
if not os.fork():
    theirs.close()
    while True:
        magic, kind, handle, at, size = struct.unpack(">II8sQI", ours.recv(28, socket.MSG_WAITALL))
        if kind & 0xffff == 2:
            break
        ours.sendall(struct.pack(">II8s", 0x67446698, 0, handle) + b"disk" * (size // 4 if kind & 0xffff == 0 else 0))
    os._exit(0)
ours.close()
SET_SOCK, SET_BLKSIZE, DO_IT, CLEAR_SOCK, SET_SIZE_BLOCKS = (0xab00 + number for number in (0, 1, 3, 4, 7))
fcntl.ioctl(device, SET_BLKSIZE, 4096)
fcntl.ioctl(device, SET_SIZE_BLOCKS, 256)
fcntl.ioctl(device, SET_SOCK, theirs.fileno())
print("ready", flush=True)
fcntl.ioctl(device, DO_IT)
