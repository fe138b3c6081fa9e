# SPDX-License-Identifier: GPL-2.0-only

from mpi4py import MPI

world, value = MPI.COMM_WORLD, 1
for _turn in range(12):
    for _ in range(60000):
        value = (value * 48271 + world.rank) % 2147483647
    value = world.allreduce(value) % 2147483647
if not world.rank:
    print(value)
