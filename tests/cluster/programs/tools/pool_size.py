# SPDX-License-Identifier: GPL-2.0-only

import multiprocessing, os
with multiprocessing.Pool():
    print(os.cpu_count(), len(multiprocessing.active_children()))
