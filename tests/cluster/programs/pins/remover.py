# SPDX-License-Identifier: GPL-2.0-only
# Deletes the files of a directory, and prints how often it has slept.

import os
import resource
import sys

os.chdir(sys.argv[1])
names, before = os.listdir(), resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
for name in names:
    os.unlink(name)
print(resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before)
