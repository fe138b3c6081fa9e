# SPDX-License-Identifier: GPL-2.0-only

import sys
steps, factor, term, modulus, seed = map(int, sys.argv[1:])
x = seed
for i in range(steps):
    x = (x * factor + term + i) % modulus
print(seed, x)
