# SPDX-License-Identifier: GPL-2.0-only

import mmap, re, sys
text = open('/proc/meminfo').read()
size = int(re.search(r'MemAvailable:\s*(\d+)', text).group(1)) * 1024 - (200 << 20)
hog = mmap.mmap(-1, size)
for at in range(0, size, 4096): hog[at] = 1
print('full', flush=True)
sys.stdin.read()
import signal
signal.pause()
