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

# Stressor: (operations, further options). mutex and sem wait for their timeout whatever the count.
STRESSORS = {
    "cpu": (100, "--cpu-method fft"),
    "vm": (10000, "--vm-bytes 8M"),
    "malloc": (10000, "--malloc-pthreads 2 --malloc-max 256"),
    "futex": (2000, ""),
    "mutex": (0, "--timeout 5"),
    "pthread": (100, "--pthread-max 8"),
    "sem": (0, "--timeout 5"),
    "sem-sysv": (1000, ""),
    "mmap": (8, "--mmap-bytes 1M"),
    "mremap": (8, "--mremap-bytes 1M"),
    "mprotect": (1000, ""),
    "msync": (100, "--msync-bytes 2M"),
    "shm": (16, "--shm-bytes 2M --shm-objs 2"),
    "shm-sysv": (16, "--shm-sysv-bytes 2M --shm-sysv-segs 2"),
    "fork": (60, ""),
    "vfork": (60, ""),
    "signal": (1000, ""),
    "sigpending": (500, ""),
    "sigq": (1000, ""),
    "sigsegv": (500, ""),
    "sigsuspend": (1000, ""),
    "poll": (500, ""),
    "pipe": (2000, ""),
    "eventfd": (1000, ""),
    "msg": (2000, ""),
}

# Glob: the wall-clock limit that the case asserts, which a migration under emulation can exceed.
EXCLUDED = {
    "python/threading/ConditionTests.test_waitfor_timeout": "a wait must end within 1 s",
    "python/subprocess/*.test_run_with_shell_timeout_and_capture_output":
        "a shell must start and be killed within 1.5 s",
    "python/multiprocessing_fork/*.TestWait.test_wait_integer": "a wait must end within 0.4 s",
    "python/multiprocessing_fork/*.TestWait.test_neg_timeout": "a wait must end within 1 s",
}
