# SPDX-License-Identifier: GPL-2.0-only

import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
held = bytearray(range(256)) * (64 << 12)
print("ready", flush=True)
signal.sigwait([signal.SIGUSR1])
assert held == bytearray(range(256)) * (64 << 12)
print("right", flush=True)
