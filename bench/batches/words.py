# SPDX-License-Identifier: GPL-2.0-only
"""A typical script: imports several modules, reads a file, and prints statistics on its words."""

import argparse
import collections
import json
import pathlib
import re
import statistics

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("file", type=pathlib.Path)
counts: collections.Counter[str] = collections.Counter()
for line in parser.parse_args().file.read_text(encoding="utf-8", errors="replace").splitlines():
    counts.update(word.lower() for word in re.findall(r"[A-Za-z_]+", line))
print(json.dumps({"common": counts.most_common(3), "median": statistics.median(counts.values())}))
