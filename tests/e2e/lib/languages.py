"""Builds the programs in clients/ with each language's tools, which download dependencies, and returns their command lines."""
import contextlib
import os
import re
import shutil
import sys
import zipfile

import pytest

import sandbox
import tools
from common import ROOT, run, text_of

SOURCES = ROOT / "tests/e2e/apimachinery/clients"
ANSIBLE = "ansible==15.1.0"  # has kubernetes.core 6.6
# Optimizing Kubernetes' generated code takes far longer than the tests run it.
FAST_GO_BUILD = ["-gcflags=k8s.io/...=-N -l -dwarf=false", "-ldflags=-w"]


@contextlib.contextmanager
def building(lock, description=None, *programs):
    """Yields the directory for the results. Skips the test if one of the programs is missing."""
    if not all(map(shutil.which, programs)):
        pytest.skip(f"needs {description}")
    with tools.lock(lock), sandbox.online():
        yield tools.tools_dir("clients")


def go_install(package, version):
    """Builds a published program, and returns its path."""
    with building("go-install", "Go", "go") as results:
        program = results / version / os.path.basename(package)
        if not program.exists():
            run("go", "install", f"{package}@{version}", env=dict(os.environ, GOBIN=str(program.parent)), timeout=None)
    return str(program)


def go(program, module=SOURCES / "go"):
    """Builds the package `program` of the Go module in the directory `module`."""
    with building("go-" + module.parent.name, "Go", "go") as results:
        # Uses the installed Go, without downloading another toolchain.
        env = dict(os.environ, GOTOOLCHAIN="local", GOFLAGS="-mod=readonly", GOGC="400")
        wanted = re.search(r"^go (\d+)\.(\d+)", (module / "go.mod").read_text(), re.M)
        found = re.match(r"go(\d+)\.(\d+)", run("go", "env", "GOVERSION", env=env, ok=False).stdout)
        if found is None or tuple(map(int, found.groups())) < tuple(map(int, wanted.groups())):
            pytest.skip(f"needs Go {wanted[1]}.{wanted[2]}, here is {found[0] if found else 'an unknown one'}")
        run("go", "build", *FAST_GO_BUILD, "-o", results / program, "./" + program, cwd=module, env=env, timeout=None)
    return [str(results / program)]


def virtual_environment(name, finish=lambda home: None):
    """Installs NAME/requirements.txt, calls `finish`, and returns the environment's directory."""
    with building(name) as results:
        home, requirements = results / name, SOURCES / name / "requirements.txt"
        if text_of(home / "installed") != requirements.read_text():
            run(sys.executable, "-m", "venv", "--clear", home, timeout=None)
            run(home / "bin/pip", "install", "--quiet", "--no-compile", "-r", requirements, timeout=None)
            finish(home)
            shutil.copy(requirements, home / "installed")
    return home


def python():
    return [virtual_environment("python") / "bin/python", SOURCES / "python/main.py"]


def ansible():
    """Returns the directory of an environment with ansible-core, and with kubernetes.core in `collections`."""
    if sys.version_info < (3, 13):
        pytest.skip("needs Python 3.13")

    def add_collection(home):
        # Installing all of this package's collections would take minutes.
        run(home / "bin/pip", "download", "--quiet", "--no-deps", "--dest", home, ANSIBLE, timeout=None)
        [wheel] = home.glob("ansible-*.whl")
        with zipfile.ZipFile(wheel) as archive:
            names = [name for name in archive.namelist() if name.startswith("ansible_collections/kubernetes/core/")]
            archive.extractall(home / "collections", names)
        wheel.unlink()

    return virtual_environment("ansible", add_collection)


def javascript():
    with building("js", "Node.js and npm", "npm") as results:
        home = shutil.copytree(SOURCES / "js", results / "js", dirs_exist_ok=True)
        if not (home / "node_modules/@kubernetes").exists():
            run("npm", "install", "--silent", "--no-audit", "--no-fund", "--no-package-lock", cwd=home, timeout=None)
    return ["node", home / "main.js"]


def java(client):
    """Each client has a class path of its own: one's libraries would change how the other reads keys."""
    with building("java", "Maven and a JDK", "mvn", "javac") as results:
        home, sources = results / ("java-" + client), SOURCES / "java" / client
        classes = f"{home}:{home}/lib/*"
        if text_of(home / "installed.xml") != (sources / "pom.xml").read_text():
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir()
            shutil.copy(sources / "pom.xml", home)
            options = ["--batch-mode", "--quiet", f"-Dmaven.repo.local={results}/maven", "-DoutputDirectory=lib"]
            goal = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
            run("mvn", *options, goal, cwd=home, timeout=None)
            shutil.copy(sources / "pom.xml", home / "installed.xml")
        run("javac", "-proc:none", "-cp", classes, "-d", home, sources / "Main.java", timeout=None)
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes, "Main"]
