# SPDX-License-Identifier: GPL-2.0-only

import json, sys
lines = open(sys.argv[1]).read().split("\n")[:4000]
tree = {"lines": [{"number": i, "words": line.split(), "share": i / 7} for i, line in enumerate(lines)]}
for turn in range(15):
    tree = json.loads(json.dumps(tree, sort_keys=True, indent=turn % 5))
print(json.dumps(tree, sort_keys=True)[-2000:])
