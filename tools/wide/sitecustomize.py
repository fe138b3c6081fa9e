# SPDX-License-Identifier: GPL-2.0-only
"""Makes Python programs under ``mosrun --wide`` count the processors of the cluster.

joblib starts as many workers as the smaller of os.cpu_count() and the size of
os.sched_getaffinity(0). This module changes what these functions return, and leaves the kernel's
affinity mask alone, so that OpenMP and BLAS still size their threads for one node.

Any Python 3 of the job imports this file at startup, so it avoids recent syntax and further modules.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable


def read_count(variable: str) -> int:
    """Returns the processor count in an environment variable, or 0."""
    value = os.environ.get(variable, "")
    return int(value) if value.isdecimal() else 0


def widen_affinity(count: int) -> None:
    """Adds virtual processors to this process's mask for as long as it is unrestricted."""
    online = os.sysconf("SC_NPROCESSORS_ONLN")
    get_mask, set_mask = os.sched_getaffinity, os.sched_setaffinity
    real = sorted(get_mask(0))
    if not online <= len(real) < count:
        return
    # Each virtual processor stands for a real one, so that a program can bind itself to it.
    virtual = {real[-1] + 1 + index: real[index % len(real)] for index in range(count - len(real))}

    def sched_getaffinity(pid: int) -> "set[int]":
        mask = get_mask(pid)
        return mask.union(virtual) if pid in (0, os.getpid()) and len(mask) >= online else mask

    def sched_setaffinity(pid: int, mask: "Iterable[int]") -> None:
        set_mask(pid, {virtual.get(cpu, cpu) for cpu in mask})

    replace("sched_getaffinity", sched_getaffinity)
    replace("sched_setaffinity", sched_setaffinity)


def replace(name: str, function: object) -> None:
    """Replaces a function of the os module, under a name by which pickle can find it."""
    for attribute, value in ("__module__", "os"), ("__name__", name), ("__qualname__", name):
        setattr(function, attribute, value)
    setattr(os, name, function)


def widen() -> None:
    """Applies the count of mosrun. The user's own PYTHON_CPU_COUNT takes precedence."""
    count = read_count("PYTHON_CPU_COUNT") if read_count("OPENMOSIX_NPROC") else 0
    if count and sys.version_info < (3, 13):
        replace("cpu_count", lambda: count)
    if count and hasattr(os, "sched_getaffinity"):
        widen_affinity(count)


def import_hidden_module() -> None:
    """Imports the sitecustomize module that this one hides, if there is one."""
    directory = os.path.dirname(__file__)
    sys.path[:] = [entry for entry in sys.path if entry != directory]
    this_module = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
        sys.modules[__name__] = this_module


widen()
import_hidden_module()
