"""Installs the pinned formatters and linters into build/tools. `programs.py NAME ARGUMENT...` runs one from PyPI."""
import fcntl
import os
import pathlib
import shutil
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
TOOLS = pathlib.Path(os.environ.get("SKIFF_TOOLS", HERE.parents[1] / "build" / "tools"))


def install(name: str, inputs: list[str], *commands: list[str]) -> pathlib.Path:
    """Runs the commands in a new directory with copies of the inputs, unless that exists for the same inputs."""
    home, wanted = TOOLS / name, "".join((HERE / file).read_text() for file in inputs)
    TOOLS.mkdir(parents=True, exist_ok=True)
    with open(TOOLS / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (home / "installed").exists() or (home / "installed").read_text() != wanted:
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir()
            for file in inputs:
                shutil.copy(HERE / file, home)
            for command in commands:
                subprocess.run(command, cwd=home, check=True, stdout=subprocess.DEVNULL)
            (home / "installed").write_text(wanted)
    return home


def from_pypi(name: str) -> str:
    pip = ["bin/pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check", "-r", "requirements.txt"]
    return str(install("lint-python", ["requirements.txt"], [sys.executable, "-m", "venv", "."], pip) / "bin" / name)


def eslint() -> list[str]:
    inputs = ["package.json", "package-lock.json", "eslint.config.js"]
    home = install("lint-node", inputs, ["npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit"])
    return [str(home / "node_modules/.bin/eslint"), "--config", str(home / "eslint.config.js")]


if __name__ == "__main__":
    program = from_pypi(sys.argv[1])
    os.execv(program, [program, *sys.argv[2:]])
