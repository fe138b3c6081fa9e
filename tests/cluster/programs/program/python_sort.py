# SPDX-License-Identifier: GPL-2.0-only

import collections, sys
words = open(sys.argv[1]).read().split()
for turn in range(4):
    words.sort(key=lambda word: word[::-1] + str(turn))
    print(turn, words[::len(words) // 20])
print(collections.Counter(words).most_common(20))
