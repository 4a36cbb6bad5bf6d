"""The modules that the build declares, and the rules for their dependencies (docs/ARCHITECTURE.md)."""
import functools
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The other folders of src on which the modules of each may depend.
LAYERS = {
    "lib": set(),
    "api": {"lib"},
    "storage": {"lib", "api"},
    "controlplane": {"lib", "api", "storage"},
    "node": {"lib", "api"},
    "program": {"lib", "api", "storage", "controlplane", "node"},
    "features": {"lib", "api", "storage", "controlplane", "node", "program"},
}
# Modules that may use fewer layers than their own may. A node runs no control plane and has no store.
EXCLUDED_LAYERS = {"agent": {"storage", "controlplane"}}
FOLDERS = {}  # module -> its path below src
DIRECT = {}  # module -> the modules that it declares

for declarations in ROOT / "CMakeLists.txt", *sorted(ROOT.glob("src/features/*/feature.cmake")):
    for folder, arguments in re.findall(r"skiff_module\(([\w/]+)([^)]*)\)", declarations.read_text()):
        name = folder.rpartition("/")[2]
        FOLDERS[name] = folder
        DIRECT[name] = arguments.partition("MODULES")[2].partition("LIBS")[0].split()


@functools.cache
def dependencies(module):
    """Returns the module and those that it may use, directly or through others."""
    return {module}.union(*map(dependencies, DIRECT[module]))


def module_of(path):
    """Returns the module of a source file or public header, given relative to the checkout, or None."""
    inside = [name for name, at in FOLDERS.items() if str(path).startswith((f"src/{at}/", f"include/skiff/{at}/"))]
    return max(inside, key=FOLDERS.get, default=None)


def layer_of(module):
    return FOLDERS[module].partition("/")[0]


def problems():
    for module in FOLDERS:
        allowed = (LAYERS[layer_of(module)] | {layer_of(module)}) - EXCLUDED_LAYERS.get(module, set())
        for other in sorted(dependencies(module)):
            if layer_of(other) not in allowed:
                yield f"{FOLDERS[module]} must not depend on {FOLDERS[other]}"
