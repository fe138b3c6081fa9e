# SPDX-License-Identifier: GPL-2.0-only

import numpy

matrix = numpy.arange(250000, dtype=float).reshape(500, 500) % 17
for _ in range(60):
    matrix = matrix @ matrix.T % 101
print(int(matrix.sum()))
