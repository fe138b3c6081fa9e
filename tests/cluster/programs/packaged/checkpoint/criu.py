# SPDX-License-Identifier: GPL-2.0-only

print("before", flush=True)
import signal

signal.sigwait([])
