# SPDX-License-Identifier: GPL-2.0-only
"""The processors and the memory of each node."""

from collections.abc import Iterable, Sequence

from lab import place

DEFAULT_CPUS = 1
DEFAULT_MEM = 2048  # MiB

Setting = tuple[int | None, int]  # a node, or None for all nodes, and a value


def per_node(option: str, settings: Iterable[Setting], nodes: int, default: int) -> list[int]:
    """Return the value of an option for each node. A node's own value overrides the one for all nodes."""
    values = dict(settings)
    for number in values:
        if number is not None and number > nodes:
            raise place.Failure(f"{option} for node {number}, and there are {nodes} nodes")
    return [values.get(number, values.get(None, default)) for number in range(1, nodes + 1)]


def describe(sizes: Sequence[tuple[int, int]]) -> str:
    """Describe nodes, given the CPUs and MiB of each."""
    texts = [f"{cpus} CPU{'s' * (cpus > 1)} and {mem} MiB" for cpus, mem in sizes]
    return f"{texts[0]} each" if len(set(texts)) == 1 else ", ".join(texts)
