# SPDX-License-Identifier: GPL-2.0-only
"""The selection of cases. A case is named GROUP/CASE; a group's name begins with its suite."""

# The groups, and the percentage of each group's cases in a default run.
GROUPS = {
    "python/threading": 30,
    "python/subprocess": 15,
    "python/mmap": 100,
    "python/signal": 50,
    "python/multiprocessing_fork": 12,
    "go/os/exec": 100,
    "go/os/signal": 100,
    "go/sync": 100,
    "stress-ng": 100,
}

# Stressor: further options.
STRESSORS = {
    "cpu": "--cpu-method fft",
    "vm": "--vm-bytes 8M",
    "malloc": "--malloc-pthreads 2 --malloc-max 256",
    "futex": "",
    "mutex": "",
    "pthread": "--pthread-max 8",
    "sem": "",
    "sem-sysv": "",
    "mmap": "--mmap-bytes 1M",
    "mremap": "--mremap-bytes 1M",
    "mprotect": "",
    "msync": "--msync-bytes 2M",
    "shm": "--shm-bytes 2M --shm-objs 2",
    "shm-sysv": "--shm-sysv-bytes 2M --shm-sysv-segs 2",
    "fork": "",
    "vfork": "",
    "signal": "",
    "sigpending": "",
    "sigq": "",
    "sigsegv": "",
    "sigsuspend": "",
    "poll": "",
    "pipe": "",
    "eventfd": "",
    "msg": "",
}

# Cases that measure the timers' latency first, and skip themselves on a busy host.
MAY_SKIP = "python/signal/StressTest.test_stress_delivery_*"

# Glob: the wall-clock limit that the case asserts, which a migration under emulation can exceed.
EXCLUDED = {
    "python/threading/ConditionTests.test_waitfor_timeout": "a wait must end within 1 s",
    "python/subprocess/*.test_run_with_shell_timeout_and_capture_output":
        "a shell must start and be killed within 1.5 s",
    "python/multiprocessing_fork/*.TestWait.test_wait_integer": "a wait must end within 0.4 s",
    "python/multiprocessing_fork/*.TestWait.test_neg_timeout": "a wait must end within 1 s",
}
