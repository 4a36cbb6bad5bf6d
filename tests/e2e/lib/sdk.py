"""Builds the programs in configs/examples against the installed SDK."""
import re

import sandbox
from common import BUILD, ROOT, run

EXAMPLES = ROOT / "configs/examples"


def build_example(name):
    """Installs the SDK, builds the example and returns the program's path."""
    home = sandbox.directory()
    run("cmake", "--install", BUILD, "--component", "sdk", "--prefix", home / "sdk")
    compiler = re.search(r"(?m)^CMAKE_CXX_COMPILER:.*", (BUILD / "CMakeCache.txt").read_text())[0]
    settings = f"-D{compiler}", f"-DCMAKE_PREFIX_PATH={home}/sdk"
    run("cmake", "-G", "Ninja", "-S", EXAMPLES / name, "-B", home / "build", *settings)
    run("cmake", "--build", home / "build", timeout=None)
    return home / "build" / name
