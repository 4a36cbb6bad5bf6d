#!/usr/bin/env python3
"""Checks the documentation: links resolve, flags in commands exist (docs/reference/flags.md,
verified by e2e.documents), a test runs each command, and the Grafana dashboard uses only exported
metrics."""
import json
import pathlib
import re
import subprocess
import sys

import memory_tables

ROOT = pathlib.Path(__file__).resolve().parents[2]
FLAG = re.compile(r"(?<![\w-])--([a-z][a-z0-9-]+)")
# Words of PromQL that look like names of metrics.
PROMQL = {"sum", "by", "rate", "max", "min", "topk", "histogram_quantile", "le", "label_values"}


def documents():
    listed = subprocess.run(["git", "ls-files", "*.md"], cwd=ROOT, capture_output=True, text=True).stdout.split()
    return [ROOT / name for name in listed] or sorted(ROOT.glob("*.md")) + sorted(ROOT.glob("docs/**/*.md"))


def without_blocks(text):
    return re.sub(r"^```.*?^```", "", text, flags=re.M | re.S)


def anchors(text):
    """As GitHub makes them of headings."""
    for heading in re.findall(r"^#+ (.+)$", without_blocks(text), re.M):
        yield re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def dead_links(path, text):
    for target in re.findall(r"\]\(([^)\s]+)\)", without_blocks(text)):
        if "://" in target:
            continue
        file, _, anchor = target.partition("#")
        there = (path.parent / file).resolve() if file else path
        if not there.exists():
            yield f"no file {file}"
        elif anchor and anchor not in set(anchors(there.read_text())):
            yield f"no heading #{anchor} in {there.name}"


def known_flags():
    """Of each command, by what stands below its heading."""
    out = {}
    for part in (ROOT / "docs/reference/flags.md").read_text().split("\n## ")[1:]:
        heading, _, text = part.partition("\n")
        for command in heading.split(", "):
            out[command.removeprefix("skiff ")] = set(FLAG.findall(text))
    out["server"] |= {"help"}
    return out


def commands(text):
    """Lines of code blocks that call skiff, with what is behind a pipe or a comment cut off."""
    text = re.sub(r"^<!-- output -->\n```.*?^```", "", text, flags=re.M | re.S)
    for block in re.findall(r"^```[^\n]*\n(.*?)^```", text, flags=re.M | re.S):
        for line in block.replace("\\\n", " ").splitlines():
            for found in re.finditer(r"(?:^|[|;&(]|sudo|- )\s*(?:build/)?skiff ([a-z][^|;&#)]*)", line):
                yield found.group(1).strip()


def wrong_flags(flags, text):
    for command in commands(text):
        own, _, servers = command.partition(" -- ")
        words = own.split()
        name = " ".join(words[:2]) if " ".join(words[:2]) in flags else words[0]
        if name not in flags:
            yield f"no command: skiff {command}"
        elif name != "kubectl":
            agent = "agent" if "--agent" in own or name == "agent" else "server"
            for flag in set(FLAG.findall(own)) - flags[name]:
                yield f"skiff {name} has no --{flag}"
            for flag in set(FLAG.findall(servers)) - flags[agent]:
                yield f"skiff {agent} has no --{flag}"


def untested_commands(text, tests):
    """Blocks of commands have a mark above them: <!-- run: PERSON --> for e2e.documents, <!-- run by: TEST --> for another."""
    for mark, language, block in re.findall(
        r"^(?:<!-- ([^\n]*) -->\n)?```([^\n]*)\n(.*?)^```", text, flags=re.M | re.S
    ):
        if language or not re.search(r"^(\S+=\S+ )*(time )?(skiff|kubectl) ", block, re.M):
            continue
        how, _, who = mark.partition(": ")
        if how not in ("run", "run by") or (how == "run by" and who not in tests):
            yield "no test runs: " + block.splitlines()[0]


def known_tests():
    return {"e2e." + path.stem.removeprefix("test_") for path in ROOT.glob("tests/e2e/*/test_*.py")} | {"vm.systemd"}


def missing_security_tests(tests):
    """The tests that the security model and its list of claims name exist."""
    text = (ROOT / "docs/reference/security.md").read_text() + (ROOT / "tests/security.md").read_text()
    known = (
        tests
        | {"unit." + path.name for path in (*ROOT.glob("tests/unit/*"), *ROOT.glob("tests/unit/*/*"))}
        | {path.stem for path in ROOT.glob("tests/**/*_test.cpp")}
    )
    known |= {"testdata/" + path.name for path in ROOT.glob("tests/unit/**/testdata/*")}
    known |= set(
        re.findall(r"def (?:test_)?(\w+)", (ROOT / "tests/e2e/node/test_runtime_advisories.py").read_text(), re.M)
    )
    named = re.findall(r"\b(?:e2e|unit)\.\w+|\w+_test\b|testdata/\w+\.txt", text)
    for row in re.findall(r"^\|.*", text.partition("## Container runtime advisories")[2], re.M):
        named += re.findall(r"`([a-z_]+)`", row.split("|")[-2])
    return [f"security.md: there is no test {name}" for name in sorted(set(named) - known)]


def missing_difference_tests(tests):
    return [
        f"{page}: there is no test {name}"
        for page in ("docs/reference/differences.md", "tests/upstream/differences.md")
        for name in sorted(set(re.findall(r"\be2e\.\w+", (ROOT / page).read_text())) - tests)
    ]


def wrong_translations(flags):
    """docs/reference/k3s.md: what is called the same, and the right columns of its tables."""
    text = (ROOT / "docs/reference/k3s.md").read_text()
    same = text[text.index("These flags have the same name") : text.index("These flags differ:")]
    right = " ".join(line.split("|")[2] for line in text.splitlines() if line.startswith("|"))
    known = set().union(*flags.values())
    for flag in set(FLAG.findall(same + right)) - known:
        yield f"--{flag} is no flag of skiff"


def uncompiled_example():
    example = re.search(r"^```cpp\n(.*?)^```", (ROOT / "docs/guides/embedding.md").read_text(), re.M | re.S)[1]
    test = "tests/unit/features/simulated/guide_test.cpp"
    return (
        [] if example in (ROOT / test).read_text() else [f"docs/guides/embedding.md: the example is not that of {test}"]
    )


def uncounted_metrics():
    counted = "\n".join(path.read_text() for path in (ROOT / "src").rglob("*.cpp"))
    dashboard = json.loads((ROOT / "configs/grafana/skiff.json").read_text())
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            bare = re.sub(r'"[^"]*"|\[[^]]*\]|\{[^}]*\}|by \([^)]*\)', "", target["expr"])
            for name in set(re.findall(r"[a-z_]{3,}", bare)) - PROMQL:
                if f'"{name.removesuffix("_bucket")}"' not in counted:
                    yield f"configs/grafana/skiff.json: {panel['title']}: nobody counts {name}"


def commands_outside_dev():
    """Workflows run only commands of ./dev, so that contributors can run the same."""
    known = re.findall(r"^  ([a-z-]+) ", (ROOT / "dev").read_text().split("EOF")[1], re.M)
    for path in ROOT.glob(".github/workflows/*.yml"):
        text = path.read_text()
        matrix = "".join(re.findall(r"^ +command: \[(.*)\]$", text, re.M)).split(", ")
        for line in re.findall(r"^[ -]+run: (.*)$", text, re.M):
            for command in {line.replace("${{ matrix.command }}", each) for each in matrix}:
                called = re.fullmatch(r"\S*\./dev ([a-z-]+)[^;&|]*", command)
                if not called or called[1] not in known:
                    yield f"{path.relative_to(ROOT)}: not a command of ./dev: {command}"


def main():
    flags = known_flags()
    tests = known_tests()
    breaches = list(uncounted_metrics()) + ["docs/reference/k3s.md: " + what for what in wrong_translations(flags)]
    breaches += missing_security_tests(tests) + missing_difference_tests(tests) + uncompiled_example()
    breaches += [*commands_outside_dev(), *memory_tables.problems()]
    for path in documents():
        text = path.read_text()
        shown = path.relative_to(ROOT)
        breaches += [
            f"{shown}: {what}"
            for what in [*dead_links(path, text), *wrong_flags(flags, text), *untested_commands(text, tests)]
        ]
    for breach in breaches:
        print(breach)
    print(f"{len(documents())} documents, {len(breaches)} breaches")
    return 1 if breaches else 0


if __name__ == "__main__":
    sys.exit(main())
