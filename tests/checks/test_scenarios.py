# SPDX-License-Identifier: GPL-2.0-only
"""The layout rules of tests/cluster. Each rule is applied to the repository and to a bad sample."""

import ast
import sys
import tempfile
import unittest
from collections import Counter
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
CLUSTER = TOP / "tests" / "cluster"
sys.path.insert(0, str(CLUSTER))

from clustertest import scenario


def place_of(name, root):
    """Follow the words of NAME down from ROOT, and return the last file or directory that one names."""
    place = root
    for word in name.replace("-", "_").split("/"):
        if (place / f"{word}.py").is_file():
            return place / f"{word}.py"
        if not (place / word).is_dir():
            break
        place /= word
    return place


def is_misplaced(name, file, root):
    """Return whether NAME leads neither to FILE nor to its subdirectory of ROOT."""
    place = place_of(name, root)
    return place == root or place not in (root / file, (root / file).parent)


def imported(source):
    """Yield the first component of each module that SOURCE imports, or "." for a relative import."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name.partition(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield "." if node.level else node.module.partition(".")[0]


def importers(modules, *directories):
    """Return the Python files in DIRECTORIES that import one of MODULES."""
    def is_python(path):
        return path.suffix == ".py" or path.is_file() and path.read_bytes().startswith(b"#!/usr/bin/env python3")
    return [path for directory in directories for path in sorted(directory.rglob("*"))
            if is_python(path) and modules & set(imported(path.read_text()))]


class Repository(unittest.TestCase):
    def test_names_are_unique(self):
        counts = Counter(one.name for one in scenario.load())
        self.assertEqual([name for name, count in counts.items() if count > 1], [])

    def test_names_lead_to_files(self):
        root = CLUSTER / "scenarios"
        self.assertEqual([one.name for one in scenario.load() if is_misplaced(one.name, one.file, root)], [])

    def test_scenario_files_are_not_imported(self):
        self.assertEqual(importers({"scenarios", "."}, CLUSTER / "scenarios"), [])
        self.assertEqual(importers({"scenarios"}, CLUSTER, TOP / "bench", TOP / "demo", TOP / "tests" / "suites"), [])

    def test_the_framework_imports_no_fixture(self):
        self.assertEqual(importers({"fixtures"}, CLUSTER / "clustertest"), [])


class Samples(unittest.TestCase):
    def directory(self, files):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return root

    def test_a_misplaced_scenario_is_found(self):
        root = self.directory(dict.fromkeys(("stay.py", "life/basic.py", "life/looked_at.py"), ""))
        for name, file, is_wrong in (
            ("stay/init", "stay.py", False),
            ("life/nice", "life/basic.py", False),
            ("life/looked-at/read", "life/looked_at.py", False),
            ("life/looked-at/read", "life/basic.py", True),
            ("life/nice", "stay.py", True),
            ("kill/pipe", "stay.py", True),
        ):
            self.assertEqual(is_misplaced(name, file, root), is_wrong, (name, file))

    def test_an_import_of_a_scenario_file_is_found(self):
        root = self.directory({
            "absolute.py": "from scenarios.stay import init",
            "good.py": "from fixtures.members import switched",
            "inner.py": "def run():\n    import scenarios.stay",
            "relative.py": "from . import stay",
            "script": "#!/usr/bin/env python3\nimport scenarios",
        })
        self.assertEqual([path.name for path in importers({"scenarios", "."}, root)],
                         ["absolute.py", "inner.py", "relative.py", "script"])
