# SPDX-License-Identifier: GPL-2.0-only
# Text of real words, the same everywhere and always.

import os, sys
data, text, long = sys.argv[2:]
os.makedirs(data, exist_ok=True)
words = sorted({word for word in open(os.__file__).read().split() if word.isalpha()})
x, size, out = 1, 0, []
while size < int(sys.argv[1]):
    x = (x * 6364136223846793005 + 1442695040888963407) % 2**64
    out.append(words[(x >> 33) % len(words)] + ("\n" if (x >> 20) % 9 == 0 else " "))
    size += len(out[-1])
open(text, "w").write("".join(out))
open(long + ".new", "w").write("".join(out) * 8)
os.rename(long + ".new", long)
