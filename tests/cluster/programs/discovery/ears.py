# SPDX-License-Identifier: GPL-2.0-only
# Says from where announcements come: who speaks is heard by all that listen to the group.

import socket, struct
group = "239.255.111.77"
ears = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
ears.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
ears.bind((group, 4660))
ears.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP,
                struct.pack("=4s4si", socket.inet_aton(group), bytes(4), socket.if_nametoindex("eth0")))
print("listening", flush=True)
while True:
    # Magic, settled, knows, and the number of the node.
    print("heard", int.from_bytes(ears.recv(200)[10:12], "big"), flush=True)
