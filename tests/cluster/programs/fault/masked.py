# SPDX-License-Identifier: GPL-2.0-only

import ctypes, signal
blocked = {signal.SIGUSR1, signal.SIGUSR2}
signal.signal(signal.SIGUSR1, lambda *_: None)
signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
print("ready", flush=True)
ctypes.CDLL(None).sigsuspend(ctypes.create_string_buffer(128))
assert signal.pthread_sigmask(signal.SIG_BLOCK, []) == blocked, signal.pthread_sigmask(signal.SIG_BLOCK, [])
