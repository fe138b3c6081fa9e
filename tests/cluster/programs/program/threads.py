# SPDX-License-Identifier: GPL-2.0-only

import hashlib, queue, sys, threading
lines, found, lock = queue.Queue(20), {}, threading.Lock()
def work():
    while (line := lines.get()) is not None:
        value = line.encode()
        for _ in range(20):
            value = hashlib.sha256(value).digest()
        with lock:
            found[line] = value.hex()
threads = [threading.Thread(target=work) for _ in range(4)]
for thread in threads:
    thread.start()
for line in open(sys.argv[1]).readlines()[:12000]:
    lines.put(line)
for thread in threads:
    lines.put(None)
for thread in threads:
    thread.join()
print(len(found), hashlib.sha256(repr(sorted(found.items())).encode()).hexdigest())
