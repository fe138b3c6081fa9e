# SPDX-License-Identifier: GPL-2.0-only
# Fills an array of argv[1] elements. A child verifies and sums it before and after the file `go` appears.

import os
import sys
import time

import numpy

CHUNK = 1 << 20
array = numpy.arange(int(sys.argv[1]), dtype=numpy.int64)


def sum_in_child():
    child = os.fork()
    if not child:
        for start in range(0, len(array), CHUNK):
            part = array[start:start + CHUNK]
            assert numpy.array_equal(part, numpy.arange(start, start + len(part))), start
        with open("/proc/self/where") as where:
            print("sum", array.sum(), "on node", where.read().strip(), flush=True)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0


sum_in_child()
print("waiting", flush=True)
while not os.path.exists("go"):
    time.sleep(0.2)
sum_in_child()
