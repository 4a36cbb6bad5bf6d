"""usage: link.py BUILD_DIRECTORY. Checks that each module uses symbols only of the modules that it declares."""
import subprocess
import sys

from tidy import module_dependencies

dependencies = module_dependencies()
owners, uses = {}, set()
for module in dependencies.keys() - {"cmd"}:  # main.cpp is no library
    command = ["nm", "--extern-only", "--portability", "--no-sort", f"{sys.argv[1]}/libskiff_{module}.a"]
    for line in subprocess.check_output(command, text=True).splitlines():
        match line.split():
            case [symbol, "U", *_]:
                uses.add((module, symbol))
            case [symbol, "T" | "D" | "B" | "R", *_]:
                owners[symbol] = module

edges = [(module, symbol, owners[symbol]) for module, symbol in sorted(uses) if symbol in owners]
assert edges, "failed to read the output of nm"
problems = [
    f"{module} uses {symbol} of {owner}, which it does not depend on"
    for module, symbol, owner in edges
    if owner != module and owner not in dependencies[module]
]
sys.exit("\n".join(problems) or None)
