"""No two folders of src include each other's headers. Public headers need no check here, because
the dependencies between modules have no cycle."""
import os
import re

import modules


def included_folders(root):
    """Yields (folder, included folder, file) for the includes of private headers, relative to src."""
    source = root / "src"
    for path in sorted(source.rglob("*.?pp")):
        module = source / modules.FOLDERS.get(modules.module_of(path.relative_to(root)), "")
        for name in re.findall(r'^#include "([^"]+)"', path.read_text(), re.M):
            header = next((base / name for base in (path.parent, module) if (base / name).is_file()), None)
            if header:
                yield os.path.relpath(path.parent, source), os.path.relpath(header.parent, source), path


def problems(root):
    edges = {(folder, other): path for folder, other, path in included_folders(root)}
    mutual = {(a, b) for a, b in edges if a < b and (b, a) in edges}
    for a, b in sorted(mutual):
        yield f"src/{a} and src/{b} include each other, as in {edges[a, b].name} and {edges[b, a].name}"
