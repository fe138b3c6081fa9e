# SPDX-License-Identifier: GPL-2.0-only
# Prints the number of workers that joblib would start. Without joblib, it applies the same rule.

import os

try:
    import joblib
except ImportError:
    print(min(os.cpu_count(), len(os.sched_getaffinity(0))))
else:
    print(joblib.cpu_count())
