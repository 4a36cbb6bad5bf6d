"""Builds the programs in configs/examples against the installed SDK."""
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "configs/examples"


def run(*args):
    done = subprocess.run([str(w) for w in args], capture_output=True, text=True)
    assert done.returncode == 0, f"{args}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def build_example(name, home):
    """Installs the SDK and builds the example in the directory `home`. Returns the program's path."""
    run("cmake", "--install", ROOT / "build", "--component", "sdk", "--prefix", f"{home}/sdk")
    run("cmake", "-G", "Ninja", "-S", EXAMPLES / name, "-B", f"{home}/build", f"-DCMAKE_PREFIX_PATH={home}/sdk")
    run("cmake", "--build", f"{home}/build")
    return f"{home}/build/{name}"
