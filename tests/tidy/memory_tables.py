#!/usr/bin/env python3
"""Makes the tables of docs/reference/memory.md from the rows of memory_policy.hpp and their comments.

documents.py checks that the page has them. Run this file to update the page."""
import pathlib
import re
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/memory.md"
POLICY = ROOT / "include/skiff/lib/base/memory_policy.hpp"


def rows(table: str) -> Iterator[tuple[str, str]]:
    """Yields the comment and the initializer of each row of the C++ array with this name."""
    body = re.findall(rf"{table} = .*\n((?:.*\n)*?)\}}\);", POLICY.read_text())[0]
    found = re.findall(r"((?: +//.*\n)+) +\{([^}]*)\}", body)
    assert len(found) == body.count("},"), f"a row of {table} has no comment"
    for comment, initializer in found:
        yield " ".join(comment.replace("//", " ").split()), initializer


def levels() -> Iterator[str]:
    yield from ("| Level | From | What happens |", "| --- | --- | --- |")
    for comment, initializer in rows("kPressureLevels"):
        [(name, numerator, denominator)] = re.findall(r"^Pressure::(\w+), (\d+), (\d+)$", initializer)
        yield f"| `{name}` | {numerator}/{denominator} | {comment} |"


def shares(pools: list[str]) -> Iterator[str]:
    yield from ("| Use | Share | Beyond it |", "| --- | --- | --- |")
    for comment, initializer in rows("kMemoryShares"):
        row = dict(re.findall(r"\.(\w+) = (?:\w+::)?(\w+)", initializer))
        if row["pool"] not in pools:
            continue
        parts = {"share": "1/{}", "borrows": "borrows up to 1/{}", "min_mib": "at least {} MiB"}
        parts["max_mib"] = "at most {} MiB"
        share = ", ".join(text.format(row[field]) for field, text in parts.items() if field in row)
        use, beyond = comment.split(" Beyond it: ")
        yield f"| {use} | {share} | {beyond} |"


def updated_page() -> str:
    """A table follows the comment `<!-- table: levels -->`, or one that names pools instead."""

    def fill(match: re.Match[str]) -> str:
        names = match[2].split()
        return match[1] + "".join(f"{line}\n" for line in (levels() if names == ["levels"] else shares(names)))

    return re.sub(r"(<!-- table: ([\w ]+) -->\n\n)(?:\|.*\n)*", fill, PAGE.read_text())


def problems() -> Iterator[str]:
    page = PAGE.read_text()
    if page != updated_page():
        yield "docs/reference/memory.md: its tables are outdated; run tests/tidy/memory_tables.py"
    shown = " ".join(re.findall(r"<!-- table: (.*) -->", page)).split()
    for pool in sorted(set(re.findall(r"MemoryPool::(\w+)", POLICY.read_text())) - set(shown)):
        yield f"docs/reference/memory.md: no table shows the pool {pool}"


if __name__ == "__main__":
    PAGE.write_text(updated_page())
