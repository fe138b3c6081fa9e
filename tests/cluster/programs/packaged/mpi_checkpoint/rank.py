# SPDX-License-Identifier: GPL-2.0-only

import os
import time

from mpi4py import MPI

world = MPI.COMM_WORLD
for turn in range(3):
    total = world.allreduce(turn + world.rank)
    if world.rank == 0:
        print(total, os.isatty(1), flush=True)
    while not os.path.exists(f"go{turn}"):
        time.sleep(0.2)
