"""Keeps each module within its number of lines in line_budgets.txt. As a program, prints the current numbers."""
import collections

import modules

LIST = "tests/tidy/line_budgets.txt"
MAX_UNUSED = 300  # so that a deletion lowers the budget


def line_counts():
    counts = collections.Counter()
    for path in *modules.ROOT.glob("src/**/*"), *modules.ROOT.glob("include/**/*"):
        if path.suffix in (".cpp", ".hpp", ".ipp", ".c", ".h"):
            if module := modules.module_of(path.relative_to(modules.ROOT)):
                counts[modules.FOLDERS[module]] += path.read_bytes().count(b"\n")
    return counts


def problems():
    rows = [line.split() for line in (modules.ROOT / LIST).read_text().splitlines() if not line.startswith("#")]
    budgets, counts = collections.Counter({folder: int(lines) for folder, lines in rows}), line_counts()
    for folder in sorted(budgets | counts):
        usage = f"{LIST}: {folder} has {counts[folder]} lines, and a budget of {budgets[folder]}"
        if counts[folder] > budgets[folder]:
            yield f"{usage}; delete some, or raise it and give the reason in the commit message"
        elif counts[folder] + MAX_UNUSED < budgets[folder]:
            yield f"{usage}; lower it"


if __name__ == "__main__":
    for folder, count in sorted(line_counts().items()):
        print(folder, count)
