"""usage: link.py BUILD_DIRECTORY. Checks that each module uses symbols only of the modules that it declares, and
declares only those that its layer allows."""
import subprocess
import sys

import modules

owners, uses = {}, set()
for module in modules.FOLDERS:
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
    if owner not in modules.dependencies(module)
]
sys.exit("\n".join([*modules.problems(), *problems]) or None)
