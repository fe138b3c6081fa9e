# SPDX-License-Identifier: GPL-2.0-only
# OpenSSL selects its SHA-256 code at the import, and first runs that code after the signal.

import hashlib
import signal

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print("imported", flush=True)
signal.sigwait([signal.SIGUSR1])
print(hashlib.sha256(bytes(1 << 20)).hexdigest(), flush=True)
signal.sigwait([signal.SIGUSR1])
