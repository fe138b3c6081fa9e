# SPDX-License-Identifier: GPL-2.0-only
# Reads at a fixed rate per second of CPU time. SIGUSR1 ends the reads, so that the average rate falls, and SIGUSR2
# holds the average.

import os
import signal
import time

zero, rate, done = os.open("/dev/zero", os.O_RDONLY), 5000, 0


def change(number, frame):
    global rate
    rate = 0 if number == signal.SIGUSR1 else done / time.process_time()


def catch_up():
    global done
    while done < rate * time.process_time():
        done += len(os.read(zero, 1))


signal.signal(signal.SIGUSR1, change)
signal.signal(signal.SIGUSR2, change)
catch_up()
print("ready", flush=True)
while True:
    catch_up()
