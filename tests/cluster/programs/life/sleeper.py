# SPDX-License-Identifier: GPL-2.0-only

import resource, signal, time
resource.setrlimit(resource.RLIMIT_CORE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
signal.signal(signal.SIGUSR1, lambda *_: None)
print("waits", flush=True)
signal.pause()
print("sleeps", flush=True)
time.sleep(1000)
