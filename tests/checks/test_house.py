# SPDX-License-Identifier: GPL-2.0-only
"""Every rule of scripts/house.py accepts a good repository and complains about a bad one."""

import sys
import tempfile
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "scripts"))
import house  # pylint: disable=wrong-import-position

SPDX = "// SPDX-License-Identifier: GPL-2.0-only\n"
PATCH = """Subject: [PATCH] fork: Call us

Why and what.

Cost when off: none.
Lock context: none.

Hook: openmosix_fork
Signed-off-by: A Developer <a@example.invalid>
---
--- a/kernel/fork.c
+++ b/kernel/fork.c
@@ -1 +1,2 @@
 int fork;
+int hook;
"""
HOOKS = """.. SPDX-License-Identifier: GPL-2.0-only
The patches add 1 of at most
220 lines. ``010-fork`` adds ``openmosix_fork()``.
"""
LAYERS = "hooks migrate deputy process link sys wire".split()
GOOD = {
    "Documentation/openmosix/internals/hooks.rst": HOOKS,
    "patches/series": "# SPDX-License-Identifier: GPL-2.0-only\n010-fork.patch\n",
    "patches/010-fork.patch": PATCH,
    "openmosix/openmosix_main.rs": SPDX + "".join(
        f"//! {line}\n" for line in ["```text", *(f"{name} a module" for name in LAYERS), "```"]
    ),
    "openmosix/hooks.rs": SPDX + "// SAFETY: By contract.\n#[allow(x)]\nlet a =\n    unsafe { b() };\n",
    "openmosix/link/mod.rs": SPDX + "//! An unsafe network.\nuse crate::{wire, sys::{net, time}};\nlet a = \"unsafe {\";\n",
}


class Rules(unittest.TestCase):
    """One repository a test: good files, with some replaced."""

    def complaints(self, rule, **changes):
        """What a rule says of the good repository with `changes` (content, or None to remove)."""
        with tempfile.TemporaryDirectory() as folder:
            for name, text in {**GOOD, **changes.pop("files", {})}.items():
                if text is not None:
                    path = Path(folder) / name
                    path.parent.mkdir(parents=True, exist_ok=True)
                    path.write_text(text, encoding="utf-8")
            return list(house.RULES[rule](Path(folder)))

    def fails(self, rule, expect, files):
        """The rule complains once, about `expect`."""
        found = self.complaints(rule, files=files)
        self.assertEqual(len(found), 1, found)
        self.assertIn(expect, found[0])

    def test_good_repository_passes_all(self):
        for rule in house.RULES:
            with self.subTest(rule):
                self.assertEqual(self.complaints(rule), [])

    def test_budget(self):
        more = "".join(f"+line {n};\n" for n in range(house.BUDGET))
        self.fails("budget", "221 added", {"patches/010-fork.patch": PATCH + more})
        self.assertEqual(self.complaints("budget", files={"patches/010-fork.patch": PATCH + "+\n" * 200}), [])

    def test_conditionals(self):
        self.fails("conditionals", "kernel/fork.c", {"patches/010-fork.patch": PATCH + "+#ifdef CONFIG_OPENMOSIX\n"})
        self.fails("conditionals", "kernel/fork.c", {"patches/010-fork.patch": PATCH + "+  # if 1\n"})
        header = PATCH.replace("fork.c", "fork.h") + "+#ifdef CONFIG_OPENMOSIX\n"
        self.assertEqual(self.complaints("conditionals", files={"patches/010-fork.patch": header}), [])

    def test_statements(self):
        bad = {
            "error = openmosix_a(x) ?: b(x);": "conditional",
            "openmosix_a(x ? y : NULL);": "conditional",
            "error = (openmosix_a(x), b(x));": "comma",
            "openmosix_a(x), b(x);": "comma",
            "openmosix_a(x),\n+\tb(x);": "comma",
            "if (openmosix_a(x), b(x))": "comma",
            "b((openmosix_a(x), y));": "comma",
            "openmosix_a(x); b(x);": "two statements",
            "if (openmosix_a(x) || openmosix_b(x))": "two hooks",
        }
        for line, fault in bad.items():
            with self.subTest(line):
                found = self.complaints("statements", files={"patches/010-fork.patch": f"{PATCH}+\t{line}\n"})
                self.assertEqual(len(found), 1, found)
                self.assertRegex(found[0], f"^patches/010-fork.patch:16: .*{fault}")
        good = (
            "if (openmosix_a(x, b(y, z),\n+\t\t&w))",
            "BIT_OPENMOSIX,",
            "int a[] = { 1, 2 };",
            "for (i = 0; i < 2; i++)",
            'openmosix_a("?, ;;"); /* Why, or why not? */',
            "openmosix_a(x);\n b = c ?: d;\n-\te = f ?: g;",
        )
        for line in good:
            with self.subTest(line):
                self.assertEqual(self.complaints("statements", files={"patches/010-fork.patch": f"{PATCH}+\t{line}\n"}), [])

    def test_series(self):
        self.fails("series", "not in patches/series", {"patches/020-more.patch": PATCH})
        self.fails("series", "not in the folder", {"patches/010-fork.patch": None})
        self.fails("series", "listed twice", {"patches/series": "010-fork.patch\n010-fork.patch\n"})
        self.fails("series", "creates", {"patches/010-fork.patch": PATCH.replace("a/kernel/fork.c", "/dev/null")})
        self.fails("series", "renames", {"patches/010-fork.patch": PATCH.replace("a/kernel/fork.c", "a/kernel/f.c")})

    def test_headers(self):
        for field in ("Subject: ", "Cost when off: ", "Lock context: ", "Hook: ", "Signed-off-by: "):
            self.fails("headers", field.strip(), {"patches/010-fork.patch": PATCH.replace(field, "X: ")})

    def test_told(self):
        hooks = "Documentation/openmosix/internals/hooks.rst"
        self.fails("told", "1 of at most 220", {hooks: HOOKS.replace("add 1 ", "add 2 ")})
        self.fails("told", "1 of at most 220", {hooks: HOOKS.replace("add 1 ", "add 11 ")})
        self.fails("told", "010-fork", {hooks: HOOKS.replace("010-fork", "020-fork")})
        self.fails("told", "openmosix_fork", {hooks: HOOKS.replace("openmosix_fork()", "fork()")})

    def test_unsafe(self):
        self.fails("unsafe", "outside", {"openmosix/task.rs": "// SAFETY: No.\nunsafe { a() }\n"})
        self.fails("unsafe", "outside", {"tools/a.rs": "unsafe fn a() {}\n"})
        self.fails("unsafe", "without", {"openmosix/sys/a.rs": "// Fine.\nunsafe { a() }\n"})
        self.fails("unsafe", "without", {"openmosix/sys/a.rs": "// SAFETY: A.\nunsafe { a() };\nunsafe { b() };\n"})
        self.fails("unsafe", "without", {"rust/kernel/a.rs": "/// Docs.\nunsafe impl Send for A {}\n"})

    def test_calls(self):
        for line in ("if nr == nr!(read) {}", "[nr!(read), nr!(readv)]", "const READ: u32 = nr!(read);", "bindings::__NR_read"):
            self.fails("calls", "by number", {"openmosix/guest/a.rs": f"{line}\n"})
        for line in ("case __NR_read:", "if (nr == __NR_read ||\n\tnr == __NR_readv)"):
            self.fails("calls", "by number", {"kernel/openmosix/a.c": f"{line}\n"})
        good = {
            "openmosix/guest/a.rs": "cpu::call(nr!(close), &args);\n",
            "openmosix/checkpoint/calls.rs": "[__NR_read, __NR_readv]\n",
            "kernel/openmosix/a.c": "if (nr == __NR_restart_syscall)\n\treturn;\ncall(__NR_futex);\n",
        }
        self.assertEqual(self.complaints("calls", files=good), [])

    def test_layers(self):
        self.fails("layers", "must not use hooks", {"openmosix/sys/a.rs": "use crate::hooks::x;\n"})
        self.fails("layers", "must not use process", {"openmosix/link.rs": "use crate::{\n    sys,\n    process::Process, //\n};\n"})
        self.fails("layers", "must not use migrate", {"openmosix/deputy/a.rs": "fn a() { crate::migrate::go() }\n"})
        self.fails("layers", "must not use sys", {"openmosix/pure/wire/a.rs": "use crate::sys;\n"})
        self.fails("layers", "no place", {"openmosix/util.rs": "\n"})

    def test_types(self):
        two = {"openmosix/link/a.rs": "pub(crate) struct Place;\n", "openmosix/sys/a.rs": "// struct Place\nenum Place {\n}\n"}
        self.fails("types", "Place is the name of another type", two)

    def test_riddles(self):
        self.fails("riddles", "begins with who", {"openmosix/sys/a.rs": "/// Waits. Who is late has\n/// to wait.\nfn a() {}\n"})
        self.fails("riddles", "begins with who", {"openmosix/sys/a.rs": "// The caller takes his time.\n"})
        self.assertEqual(self.complaints("riddles", files={"openmosix/sys/a.rs": "// Who is late?\n"}), [])

    def test_licence(self):
        self.fails("licence", "no SPDX", {"openmosix/task.rs": "//! A task.\n"})

    def test_length(self):
        self.fails("length", "more than 1000", {"openmosix/task.rs": "\n" * 1001})
        self.assertEqual(self.complaints("length", files={"openmosix/task.rs": "\n" * 1000}), [])

    def test_functions(self):
        def rust(length):
            head = "trait A {\n    fn short();\n    fn long(a: [u8; 4]) -> [u8; 2] {\n        if b('}') {}\n"
            return head + "\n" * (length - 3) + "    }\n}\n"

        def c(length):
            head = "MACRO(a)\nstatic int long_one(int (*a)(void),\n\t\tint b)\n{\n\t/* } */\n"
            return head + "\n" * (length - 5) + "}\n"

        self.assertEqual(self.complaints("functions", files={"a.rs": rust(80), "a.c": c(80)}), [])
        self.fails("functions", "a.rs:3: long has 81 lines", {"a.rs": rust(81)})
        self.fails("functions", "a.c:2: long_one has 81 lines", {"a.c": c(81)})
        listed = {house.LONG_FUNCTIONS: "# A comment.\na.rs long 90\n"}
        self.assertEqual(self.complaints("functions", files={"a.rs": rust(90), **listed}), [])
        self.fails("functions", "91 lines, more than 90", {"a.rs": rust(91), **listed})
        self.fails("functions", "remove the entry", {"a.rs": rust(80), **listed})

    def test_registries(self):
        self.fails("registries", "package host", {"config/apt": "deb http://" + "mirror.example/x y main\n"})
        self.fails("registries", "package host", {"tools/Cargo.lock": "source = \"sparse+https://" + "crates.io/\"\n"})

    def test_every_rule_has_a_test(self):
        self.assertEqual({f"test_{rule}" for rule in house.RULES} - set(dir(self)), set())


if __name__ == "__main__":
    unittest.main()
