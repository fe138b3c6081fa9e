#!/usr/bin/env python3
# SPDX-License-Identifier: GPL-2.0-only
"""The rules of the house that no other tool knows (scripts/house.py [RULE…]).

A rule is a function from a repository's root to the complaints about it, each "path:line: text". The test
beside it, tests/checks/test_house.py, shows for every rule that it can fail.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent))
import tree  # pylint: disable=wrong-import-position

BUDGET = 220  # added lines in files of stock
LONGEST_FILE = 1000  # lines of a source file
LONGEST_FUNCTION = 80  # lines of a Rust or C function, from its name to its closing brace
LONG_FUNCTIONS = "scripts/functions.exempt"  # the longer ones, each with its length

# Hosts that things are downloaded from: which one is the business of the computer, not of the repository.
REGISTRY = re.compile(
    r"(https?|ftp|sparse\+https?)://[^/\s\"']*"
    r"(mirror|proxy|registry|artifact|nexus|crates[.]io|pypi|npmjs|debian[.]org/debian|deb[.]debian|ubuntu[.]com)"
)
LOCK_FILE_SOURCE = 'source = "registry+https://github.com/rust-lang/' + 'crates.io-index"'


def files(top, *suffixes):
    """The repository's files with one of the suffixes (all if none), as git sees them if there is git."""
    command = ["git", "-c", f"safe.directory={top}", "-C", str(top), "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    if (top / ".git").exists():
        names = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split("\0")
    else:
        names = [str(path.relative_to(top)) for path in top.rglob("*") if path.is_file()]
    for name in sorted(set(filter(None, names))):
        if (top / name).is_file() and (not suffixes or name.endswith(suffixes)):
            yield name


def lines(top, name):
    """A file's lines, without line ends."""
    return (top / name).read_text(encoding="utf-8", errors="replace").splitlines()


def code(text):
    """Rust or C text with comments, strings and character literals blanked out, line for line."""
    blank = re.compile(
        r'//[^\n]*|/\*.*?\*/|b?r(#*)".*?"\1|b?"(?:\\.|[^"\\])*"|b?\'(?:\\[^\n]+?|[^\\\'\n])\'', re.S
    )
    return blank.sub(lambda found: re.sub(r"[^\n]", " ", found.group(0)), text)


def patch_names(top):
    """Patches of the folder, by name."""
    return sorted(path.name for path in (top / "patches").glob("*.patch"))


def added(top, name):
    """(file, line number in the patch, text) of every line that a patch adds."""
    target = None
    for number, line in enumerate(lines(top, f"patches/{name}"), 1):
        if line.startswith("+++ "):
            target = line[4:].split("\t")[0].partition("/")[2]
        elif line.startswith("+") and target:
            yield target, number, line[1:]


def count_added(top):
    """How many lines, blank ones aside, all patches add to files of stock."""
    return sum(1 for name in patch_names(top) for _, _, text in added(top, name) if text.strip())


def rule_budget(top):
    """At most BUDGET lines are added to files of stock."""
    count = count_added(top)
    if count > BUDGET:
        yield f"patches: {count} added lines in stock files, {BUDGET} are allowed"


def rule_conditionals(top):
    """No patch adds a preprocessor condition to a .c file."""
    for name in patch_names(top):
        for target, number, text in added(top, name):
            if target.endswith(".c") and re.match(r"\s*#\s*(if|ifdef|ifndef|elif|else|endif)\b", text):
                yield f"patches/{name}:{number}: preprocessor condition in {target}"


def comma_operators(source: str) -> Iterator[int]:
    """Yields the offsets of the commas in C text that separate no arguments, initialisers or enumerators."""
    enumerators = {found.end() for found in re.finditer(r"^\s*\w+,(?=\s*$)", source, re.M)}
    allows_comma: list[bool] = []  # for each open bracket
    for found in re.finditer(r"(\w*)\s*\(|(=\s*)?\{|[)},]", source):
        token = found.group(0)[-1]
        if token == "(":
            allows_comma.append(found.group(1) not in ("", "if", "while", "switch", "return"))
        elif token == "{":
            allows_comma.append(bool(found.group(2)))
        elif token != ",":
            del allows_comma[-1:]
        elif not (allows_comma[-1] if allows_comma else found.end() in enumerators):
            yield found.start()


def rule_statements(top: Path) -> Iterator[str]:
    """Each hook is one plain statement: added C code has no conditional or comma operator, and one hook a line."""
    for name in patch_names(top):
        rows = {number: text for target, number, text in added(top, name) if target.endswith((".c", ".h"))}
        source = code("\n".join(rows.get(number, "") for number in range(1, max(rows, default=0) + 1)))
        faults = {
            "a conditional operator": (found.start() for found in re.finditer(r"\?", source)),
            "a comma operator": comma_operators(source),
            "two statements": (found.start() for found in re.finditer(r"^(?!.*\bfor\b).*;.*;", source, re.M)),
            "two hooks": (found.start() for found in re.finditer(r"\bopenmosix_\w+\([^;\n]*\bopenmosix_\w+\(", source)),
        }
        for fault, offsets in faults.items():
            for number in sorted({source.count("\n", 0, offset) + 1 for offset in offsets}):
                yield f"patches/{name}:{number}: {fault} in an added line"


def rule_series(top):
    """The series and the folder agree; no patch creates, removes or renames a file."""
    listed = tree.series(top)
    for name in sorted({name for name in listed if listed.count(name) > 1}):
        yield f"patches/series: {name} is listed twice"
    for name in sorted(set(listed) - set(patch_names(top))):
        yield f"patches/series: {name} is not in the folder"
    for name in sorted(set(patch_names(top)) - set(listed)):
        yield f"patches/{name}: not in patches/series"
    for name in patch_names(top):
        try:
            tree.patched_files(top / "patches" / name)
        except tree.TreeError as error:
            yield f"patches/{error}"


def rule_headers(top):
    """Each patch says what it is, what it costs when off, and its lock context."""
    for name in patch_names(top):
        head = tree.header(top / "patches" / name)
        for field in ("Subject: ", "Cost when off: ", "Lock context: ", "Hook: ", "Signed-off-by: "):
            if not re.search(f"^{field}\\S", head, re.M):
                yield f"patches/{name}: the header has no \"{field.strip()}\""


def hooks(top, name):
    """The hooks that a patch says it adds."""
    found = re.search("^Hook: (.*)", tree.header(top / "patches" / name), re.M)
    return re.findall(r"\bopenmosix_\w+", found.group(1)) if found else []


def rule_told(top):
    """hooks.rst names every patch and every hook, and states the number of added lines."""
    page = "Documentation/openmosix/internals/hooks.rst"
    text = " ".join(" ".join(lines(top, page)).split())
    words = f"{count_added(top)} of at most {BUDGET} lines"
    if not re.search(rf"\b{words}", text):
        yield f'{page}:1: does not say "{words}"'
    for name in patch_names(top):
        patch = name.removesuffix(".patch").removesuffix("-openmosix")
        for noun in [patch, *hooks(top, name)]:
            if not re.search(rf"`{re.escape(noun)}(\(\))?`", text):
                yield f"{page}:1: does not mention {noun}"


def may_be_unsafe(name):
    """Where unsafe code is allowed."""
    return name == "openmosix/hooks.rs" or name.startswith(("openmosix/sys/", "rust/")) or name == "openmosix/sys.rs"


def rule_unsafe(top):
    """`unsafe` stays in hooks.rs, sys/ and rust/, and each block and impl says why it is sound."""
    for name in files(top, ".rs"):
        source = lines(top, name)
        for number, line in enumerate(code("\n".join(source)).split("\n"), 1):
            for found in re.finditer(r"\bunsafe\b(?!_code)\s*(\S*)", line):
                if not may_be_unsafe(name):
                    yield f"{name}:{number}: unsafe outside hooks.rs, sys/ and rust/"
                elif found.group(1).startswith(("{", "impl")) and not has_safety(source, number - 1):
                    yield f"{name}:{number}: unsafe without a SAFETY comment"


def has_safety(source, index):
    """Whether the comment before the statement that line `index` belongs to has a SAFETY."""
    if "SAFETY:" in source[index]:
        return True
    index -= 1
    while index >= 0:
        text = source[index].strip()
        if text.startswith("//"):
            break
        if not text.startswith("#[") and (not text or text.endswith((";", "}", "},"))):
            return False
        index -= 1
    while index >= 0 and source[index].strip().startswith("//"):
        if "SAFETY:" in source[index]:
            return True
        index -= 1
    return False


# The allow-lists of checkpoints are a security boundary, which must not grow with the table.
ALLOW_LISTS = ("openmosix/checkpoint/calls.rs", "openmosix/checkpoint/sandbox.rs", "openmosix/pure/queries.rs")


def rule_calls(top: Path) -> Iterator[str]:
    """Only the table of system calls lists call numbers."""
    rust = r"\b__NR_\w+|[=!]=\s*nr!|\bnr!\(\w+\)\s*(?:[=!]=|[,|]\s*nr!)|\bconst \w+: \w+ = nr!"
    c = r"\bcase __NR_\w+|\b__NR_\w+[^;{]*\b__NR_\w+"
    for name in files(top, ".rs", ".c", ".h"):
        if name in ALLOW_LISTS or name.startswith(("tests/", "tools/", "lab/")):
            continue
        source = code((top / name).read_text(encoding="utf-8"))
        for found in re.finditer(rust if name.endswith(".rs") else c, source):
            number = source.count("\n", 0, found.start()) + 1
            yield f"{name}:{number}: selects system calls by number: add a column to the table instead"


def module_of(name):
    """The module of openmosix/ that a file belongs to."""
    return Path(name.replace("openmosix/pure/", "openmosix/")).parts[1].removesuffix(".rs")


def layers(top):
    """Map each module of openmosix/ to its height in the list at the top of openmosix_main.rs."""
    text = (top / "openmosix/openmosix_main.rs").read_text(encoding="utf-8")
    listed = re.findall(r"^//! (\w+) ", text.partition("```text")[2].partition("```")[0], re.M)
    level = {module: height for height, module in enumerate(reversed(["openmosix_main", *listed]))}
    return level | {"lib": 0, "no_omfs": level.get("omfs", 0)}


def rule_layers(top):
    """Dependencies point one way."""
    level = layers(top)
    for name in files(top, ".rs"):
        # The macros are a crate of their own, which cannot use any module.
        if not name.startswith("openmosix/") or name.startswith("openmosix/macros/"):
            continue
        module = module_of(name)
        if module not in level:
            yield f"{name}:1: the module {module} has no place in the list of openmosix_main.rs"
            continue
        text = code((top / name).read_text(encoding="utf-8"))
        for found in re.finditer(r"\bcrate::(\{[^;]*?\}\s*;|\w+)", text):
            number = text.count("\n", 0, found.start()) + 1
            for used in top_names(found.group(1)):
                if used in level and level[used] > level[module]:
                    yield f"{name}:{number}: {module} must not use {used}, which is above it"


def rule_types(top):
    """A type name of openmosix/ has one meaning."""
    places = {}
    for name in files(top, ".rs"):
        if name.startswith("openmosix/"):
            text = code((top / name).read_text(encoding="utf-8"))
            for found in re.finditer(r"^(?:pub(?:\([^)]*\))? |    pub\(crate\) )?(?:struct|enum|trait|type|union) (\w+)", text, re.M):
                places.setdefault(found.group(1), []).append(f"{name}:{text.count(chr(10), 0, found.start()) + 1}")
    for noun, where in sorted(places.items()):
        for place in where[1:]:
            yield f"{place}: {noun} is the name of another type, too, in {where[0]}"


def sentences(top, name):
    """(line number, sentence) of the comments of a Rust file."""
    words, first = [], 0
    for number, line in enumerate([*lines(top, name), ""], 1):
        found = re.match(r"\s*//[/!]? ?(.*)", line)
        text = found.group(1) if found else ""
        if not text or text.startswith("SPDX"):
            if words:
                yield first, " ".join(words)
            words = []
            continue
        first = first if words else number
        words.append(text)
        if re.search(r"[.:?!]$", text):
            yield first, " ".join(words)
            words = []


def riddles(top):
    """Where a comment begins with a clause as its subject, or has a person for a thing."""
    for name in files(top, ".rs"):
        if name.startswith("openmosix/"):
            for number, text in sentences(top, name):
                for part in re.split(r"(?<=[.:?]) ", text):
                    clause = re.match(r"(Who|What|Whoever|Whatever|Whose|Whom)\b", part) and not part.endswith("?")
                    if clause or re.search(r"\b(he|him|his|himself)\b", part):
                        yield f"{name}:{number}"


def rule_riddles(top):
    """A comment says the thing first: it does not begin with a clause, and has no person for a thing."""
    for place in riddles(top):
        yield f"{place}: begins with who or what, or says he"


def top_names(use):
    """The first names in what follows `crate::`, a name or a braced list."""
    if not use.startswith("{"):
        return [use]
    names, depth, word = [], 0, ""
    for char in use:
        if depth == 1 and (char.isalnum() or char == "_"):
            word += char
            continue
        if depth == 1 and word:
            names.append(word)
        if depth == 1 and char == ":":
            depth = 1.5  # the rest of this path, up to the comma
        elif depth == 1.5 and char == ",":
            depth = 1
        elif char == "{":
            depth += 1
        elif char == "}":
            depth -= 1
        word = ""
    return names


def rule_licence(top):
    """Every file says its licence; data and lock files, patches and readme files have no place for it."""
    bare = (".patch", ".json", ".lock", ".png", ".svg", ".bin", ".gz", ".xz", ".log", ".txt")
    for name in files(top):
        if name.endswith(bare) or re.match(r"(README|COPYING|LICENSE)", Path(name).name) or "/corpus/" in name:
            continue
        if not (top / name).stat().st_size:
            continue
        if not any("SPDX-License-Identifier: " in line for line in lines(top, name)[:5]):
            yield f"{name}:1: no SPDX-License-Identifier"


def rule_length(top):
    """A source file has at most LONGEST_FILE lines."""
    for name in files(top, ".rs", ".c", ".h", ".py", ".sh", ""):
        if Path(name).suffix not in (".rs", ".c", ".h", ".py", ".sh", ""):
            continue
        length = len(lines(top, name))
        if length > LONGEST_FILE:
            yield f"{name}:{length}: more than {LONGEST_FILE} lines"


def functions(top: Path, name: str) -> Iterator[tuple[str, int, int]]:
    """Yields the name, the first line and the length of each function of a Rust or C file."""
    source = code((top / name).read_text(encoding="utf-8"))
    rust = r"\bfn (\w+)(?:[^;{\[]|\[[^{]*?\])*\{"
    c = r"^(?=\w)[^\n;{}=]*?\b(\w+)\((?:[^;{}\n]|\n[ \t])*\)\s*\{"
    for head in re.finditer(rust if name.endswith(".rs") else c, source, re.M):
        depth = 0
        for brace in re.compile("[{}]").finditer(source, head.end() - 1):
            depth += 1 if brace.group() == "{" else -1
            if not depth:
                first = source.count("\n", 0, head.start()) + 1
                yield head.group(1), first, source.count("\n", head.start(), brace.end()) + 1
                break


def rule_functions(top: Path) -> Iterator[str]:
    """A function has at most LONGEST_FUNCTION lines, or at most the length with which it is listed."""
    rows = lines(top, LONG_FUNCTIONS) if (top / LONG_FUNCTIONS).exists() else []
    entries = (row.split() for row in rows if row and not row.startswith("#"))
    listed = {(name, function): int(length) for name, function, length in entries}
    stale = set(listed)
    for name in files(top, ".rs", ".c", ".h"):
        for function, number, length in functions(top, name):
            limit = listed.get((name, function), LONGEST_FUNCTION)
            if length > LONGEST_FUNCTION:
                stale.discard((name, function))
            if length > limit:
                yield f"{name}:{number}: {function} has {length} lines, more than {limit}"
    for name, function in sorted(stale):
        yield f"{LONG_FUNCTIONS}:1: {name} has no long function {function}: remove the entry"


def rule_registries(top):
    """No file names a host that packages come from."""
    for name in files(top):
        for number, line in enumerate(lines(top, name), 1):
            if REGISTRY.search(line.replace(LOCK_FILE_SOURCE, "") if name.endswith("Cargo.lock") else line):
                yield f"{name}:{number}: names a package host"


RULES = {name.removeprefix("rule_"): rule for name, rule in sorted(globals().items()) if name.startswith("rule_")}


def main(argv):
    """Print the complaints; the status says whether there are any."""
    top = Path(os.environ.get("HOUSE_TOP", Path(__file__).resolve().parent.parent))
    bad = 0
    for name in argv[1:] or RULES:
        for complaint in RULES[name](top):
            print(f"{complaint} [{name}]")
            bad += 1
    return 1 if bad else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv))
