"""report.py BUILD_DIR: prints the line coverage of each module, and writes BUILD_DIR/uncovered.txt."""
import collections
import json
import pathlib
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]


def module_of(path):
    """Returns None for a file outside the modules."""
    for parent in ("src/features", "src", "include/skiff"):
        if path.is_relative_to(ROOT / parent):
            return path.relative_to(ROOT / parent).parts[0]
    return None


def line_counts(build):
    """Returns {file: {line: executions}}, summed over all translation units and template instantiations."""
    counts = collections.defaultdict(collections.Counter)
    for notes in build.rglob("*.gcno"):
        if not notes.with_suffix(".o").exists():  # a precompiled header
            continue
        command = ["gcov", "--json-format", "--stdout", notes]
        report = subprocess.run(command, cwd=build, check=True, capture_output=True).stdout
        for file in json.loads(report)["files"]:
            path = (build / file["file"]).resolve()
            if module_of(path):
                for line in file["lines"]:
                    counts[path][line["line_number"]] += line["count"]
    return counts


def main():
    build = pathlib.Path(sys.argv[1]).resolve()
    covered, total = collections.Counter(), collections.Counter()
    with open(build / "uncovered.txt", "w") as uncovered:
        for path, lines in sorted(line_counts(build).items()):
            missed = sorted(number for number, count in lines.items() if count == 0)
            uncovered.writelines(f"{path.relative_to(ROOT)}:{number}\n" for number in missed)
            total[module_of(path)] += len(lines)
            covered[module_of(path)] += len(lines) - len(missed)
    print(f"{'module':<14}{'lines':>8}{'covered':>9}")
    for module in sorted(+total):
        print(f"{module:<14}{total[module]:>8}{covered[module] / total[module]:>9.1%}")
    print(f"{'total':<14}{total.total():>8}{covered.total() / total.total():>9.1%}")


if __name__ == "__main__":
    main()
