"""report.py BUILD_DIR: prints the line coverage of each module, and writes BUILD_DIR/uncovered.txt."""
import collections
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
# skiff has the lines that no test links.
PROGRAMS = ("tests/test_*", "tests/sim/sim", "tests/sim/control", "skiff")


def module_of(path):
    """Returns None for a file outside the modules."""
    for parent in "src", "include/skiff":
        if path.is_relative_to(ROOT / parent):
            return "/".join(path.parent.relative_to(ROOT / parent).parts[:2])
    return None


def line_counts(build):
    """Returns {file: {line: executions}}, summed over all test programs and template instantiations."""
    profile = build / "tests.profdata"
    subprocess.run(["llvm-profdata-22", "merge", "--sparse", "-o", profile, build / "profiles"], check=True)
    programs = [f"--object={path}" for pattern in PROGRAMS for path in build.glob(pattern)]
    command = ["llvm-cov-22", "export", "--format=lcov", "--skip-functions", f"--instr-profile={profile}", *programs]
    counts = {}
    for record in subprocess.check_output(command, text=True).split("end_of_record")[:-1]:
        path = (build / re.search(r"^SF:(.*)", record, re.M)[1]).resolve()
        if module_of(path):
            counts[path] = {int(line): int(count) for line, count in re.findall(r"^DA:(\d+),(\d+)", record, re.M)}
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
