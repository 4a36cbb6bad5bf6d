#!/usr/bin/env python3
"""Checks project conventions: includes follow the module dependencies in CMakeLists.txt, no two
folders include each other (folders.py), files and lines are short, only base reads clocks or takes
locks, and API field names exist (fields.py).
Prints every violation and exits with 1 if there is any."""
import pathlib
import re
import sys

import definitions
import deletions
import fields
import folders
import modules

ROOT = pathlib.Path(__file__).resolve().parents[2]
MAX_FILE = 600
MAX_FUNCTION = 70
MAX_TEST_FUNCTION = 120  # tables
MAX_LINE = 100


def sources():
    for top in ("src", "include", "tests"):
        for path in sorted((ROOT / top).rglob("*")):
            if path.suffix in (".cpp", ".hpp", ".c", ".h"):
                yield path


def check_includes(path, module, text, out):
    for number, line in enumerate(text.splitlines(), 1):
        match = re.match(r'#include "(skiff/.*)"', line)
        if match and modules.module_of("include/" + match[1]) not in modules.dependencies(module):
            out.append(f"{path}:{number}: module {module} may not include {match[1]}")


NOT_FMT = "use fmt::format or base/print.hpp"
FORBIDDEN = [
    (re.compile(r"std::(mutex|recursive_mutex|shared_mutex)\b"), "a mutex outside base"),
    (re.compile(r"std::atomic<std::shared_ptr<"), "races in libstdc++ 12: use AtomicSharedPtr"),
    (re.compile(r"(system_clock|steady_clock)::now"), "reads a clock outside base"),
    (re.compile(r"std::random_device"), "reads randomness outside base"),
    (re.compile(r'^(?!.*\bgroup\b).*(\.|->)plural [!=]= "'), "a plural without its group: ask Resource::is"),
    (re.compile(r"std::to_string\(|::\w*printf\(|::f?puts\(|fmt::print\("), NOT_FMT),
    (re.compile(r"MemoryMonitor::limit\(\) / [\d(]"), "a fraction of the memory limit: add it to memory_policy.hpp"),
    (re.compile(r"asio::detached"), "a detached task"),
    (re.compile(r"\b(TODO|FIXME|XXX)\b"), "unfinished work"),
]
# The memory budgets are the only state that connection threads share (docs/decisions/0001-strands.md).
ALLOWED = {("src/lib/http/server/memory_budget.cpp", "a mutex outside base")}
# A cache of pure results, which all strands share (docs/decisions/0001-strands.md).
ALLOWED |= {("src/api/regex.cpp", "a mutex outside base")}
# The schema compiler is also built for the host of a cross build, without any library.
ALLOWED |= {(str(path.relative_to(ROOT)), NOT_FMT) for path in ROOT.glob("src/api/tool/*")}


def check_words(path, text, out):
    for number, line in enumerate(text.splitlines(), 1):
        if len(line) > MAX_LINE:
            out.append(f"{path}:{number}: {len(line)} columns, at most {MAX_LINE}")
        for pattern, what in FORBIDDEN:
            if pattern.search(line) and (str(path), what) not in ALLOWED:
                out.append(f"{path}:{number}: {what}")


def check_functions(path, lines, out):
    """A function body opens with a brace at the end of an unindented (or once indented, in a class) line."""
    start = None
    indent = ""
    for number, line in enumerate(lines, 1):
        if start is None:
            opens = re.match(
                r"^( {0,2})(?!namespace|struct|class|enum|union|extern|constexpr|const |static const)"
                r"[^\s#/}].*\)[^;=]*\{$",
                line,
            )
            if opens:
                start, indent = number, opens.group(1)
        elif line.startswith(indent + "}"):
            limit = MAX_TEST_FUNCTION if path.parts[0] == "tests" else MAX_FUNCTION
            if number - start > limit:
                out.append(f"{path}:{start}: a function of {number - start} lines, at most {limit}")
            start = None


def missing_descriptions():
    """Yields the types and fields for which `kubectl explain` would have no text."""
    for path in sorted(ROOT.glob("src/api/schema/*.schema")):
        for block in re.findall(r"^type .*\n(?: .*\n)*", path.read_text().replace("\\\n", ""), re.M):
            for name in re.findall(r"^(?:type |  (?!inline |-- |#))(\S+).*\n(?! +-- )", block, re.M):
                yield f"{path.relative_to(ROOT)}: {block.split()[1]}: {name} has no description"


def main():
    schema = fields.Schema(ROOT / "src/api/schema")
    breaches = definitions.twice_defined(ROOT) + list(missing_descriptions()) + list(deletions.problems(ROOT))
    breaches += folders.problems(ROOT)
    count = 0
    for path in sources():
        count += 1
        text = path.read_text()
        shown = path.relative_to(ROOT)
        lines = text.splitlines()
        module = modules.module_of(shown)
        if len(lines) > MAX_FILE:
            breaches.append(f"{shown}: {len(lines)} lines, at most {MAX_FILE}")
        if module and module != "base":
            check_includes(shown, module, text, breaches)
            check_words(shown, text, breaches)
        check_functions(shown, lines, breaches)
        breaches += [f"{shown}:{number}: {what}" for number, what in fields.problems(schema, str(shown), text)]
    for breach in breaches:
        print(breach)
    print(f"{count} files, {len(breaches)} breaches")
    return 1 if breaches else 0


if __name__ == "__main__":
    sys.exit(main())
