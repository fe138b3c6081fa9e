# SPDX-License-Identifier: GPL-2.0-only
# Workers that share pages, for semaphores or an index.

import concurrent.futures, hashlib, multiprocessing
def work(seed):
    value = b"%d" % seed
    for _ in range(4000):
        value = hashlib.sha256(value).digest()
    return value.hex()
if __name__ == "__main__":
    with multiprocessing.Pool(3) as pool:
        print(*pool.map(work, range(40)))
    with concurrent.futures.ProcessPoolExecutor(3) as executor:
        print(*executor.map(work, range(40)))
