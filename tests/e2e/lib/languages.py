"""Builds the programs in clients/ with each language's tools, which download dependencies. Call
this before the harness enters its offline namespace; the re-executed script reuses the results."""
import os
import re
import shutil
import subprocess
import sys
import zipfile

import harness

SOURCES = harness.ROOT / "tests" / "e2e" / "apimachinery" / "clients"
TOOLS = harness.tools_dir("clients")
ANSIBLE = "ansible==12.3.0"  # has kubernetes.core 6.2
# Optimizing Kubernetes' generated code takes far longer than the tests run it.
FAST_GO_BUILD = ["-gcflags=k8s.io/...=-N -l -dwarf=false", "-ldflags=-w"]


class Missing(Exception):
    """A language's toolchain is not available on this machine."""


def inside():
    return "SKIFF_E2E_NETNS" in os.environ


def run(args, **more):
    done = subprocess.run(args, capture_output=True, text=True, **more)
    return done.returncode, (done.stdout + done.stderr).strip()[-2000:]


def go(program, module=SOURCES / "go"):
    """Builds the package `program` of the Go module in the directory `module`."""
    target = TOOLS / program
    if inside():
        if not target.exists():
            raise Missing("needs Go")
        return [str(target)]
    if shutil.which("go") is None:
        raise Missing("needs Go")
    # Uses the installed Go, without downloading another toolchain.
    env = dict(os.environ, GOTOOLCHAIN="local", GOFLAGS="-mod=readonly", GOGC="400")
    wanted = re.search(r"^go (\d+)\.(\d+)", (module / "go.mod").read_text(), re.M)
    found = re.match(r"go(\d+)\.(\d+)", run(["go", "env", "GOVERSION"], env=env)[1])
    if found is None or tuple(map(int, found.groups())) < tuple(map(int, wanted.groups())):
        raise Missing(f"needs Go {wanted[1]}.{wanted[2]}, here is {found[0] if found else 'an unknown one'}")
    code, output = run(["go", "mod", "download"], cwd=module, env=env)
    assert code == 0, "failed to download the libraries: " + output
    code, output = run(["go", "build", *FAST_GO_BUILD, "-o", str(target), "./" + program], cwd=module, env=env)
    assert code == 0, "go build: " + output
    return [str(target)]


def virtual_environment(name, finish=lambda home: None):
    """Installs NAME/requirements.txt, calls `finish`, and returns the environment's directory."""
    home, requirements = TOOLS / name, SOURCES / name / "requirements.txt"
    installed = home / "installed"
    if harness.text_of(installed) != requirements.read_text():
        if inside():
            raise Missing("see above")
        code, output = run([sys.executable, "-m", "venv", "--clear", str(home)])
        if code != 0:
            raise Missing("needs python3-venv: " + output)
        code, output = run([str(home / "bin" / "pip"), "install", "--quiet", "-r", str(requirements)])
        assert code == 0, "failed to download the client: " + output
        finish(home)
        shutil.copy(requirements, installed)
    return home


def python(_):
    return [str(virtual_environment("python") / "bin" / "python"), str(SOURCES / "python" / "main.py")]


def ansible():
    """Returns the directory of an environment with ansible-core, and with kubernetes.core in `collections`."""

    def add_collection(home):
        # Installing all of this package's collections would take minutes.
        code, output = run([str(home / "bin" / "pip"), "download", "--quiet", "--no-deps", "--dest", home, ANSIBLE])
        assert code == 0, "failed to download the collection: " + output
        [wheel] = home.glob("ansible-*.whl")
        with zipfile.ZipFile(wheel) as archive:
            names = [name for name in archive.namelist() if name.startswith("ansible_collections/kubernetes/core/")]
            archive.extractall(home / "collections", names)
        wheel.unlink()

    return virtual_environment("ansible", add_collection)


def javascript(_):
    home = TOOLS / "js"
    command = ["node", str(home / "main.js")]
    if not inside():
        if shutil.which("npm") is None:
            raise Missing("needs Node.js and npm")
        home.mkdir(exist_ok=True)
        for file in (SOURCES / "js").iterdir():
            shutil.copy(file, home)
        if not (home / "node_modules" / "@kubernetes").exists():
            code, output = run(["npm", "install", "--silent", "--no-audit", "--no-fund", "--no-package-lock"], cwd=home)
            assert code == 0, "failed to download the client: " + output
    if not (home / "node_modules" / "@kubernetes").exists():
        raise Missing("see above")
    return command


def java(client):
    """Each client has a class path of its own: one's libraries would change how the other reads keys."""
    home, sources = TOOLS / ("java-" + client), SOURCES / "java" / client
    classes = f"{home}:{home}/lib/*"
    if not inside():
        if shutil.which("mvn") is None or shutil.which("javac") is None:
            raise Missing("needs Maven and a JDK")
        pom, installed = sources / "pom.xml", home / "installed.xml"
        if harness.text_of(installed) != pom.read_text():
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir()
            shutil.copy(pom, home)
            code, output = run(
                [
                    "mvn",
                    "--batch-mode",
                    "--quiet",
                    f"-Dmaven.repo.local={TOOLS}/maven",
                    "-DoutputDirectory=lib",
                    "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies",
                ],
                cwd=home,
            )
            assert code == 0, "failed to download the client: " + output
            shutil.copy(pom, installed)
        code, output = run(["javac", "-proc:none", "-cp", classes, "-d", str(home), str(sources / "Main.java")])
        assert code == 0, "javac: " + output
    if not (home / "Main.class").exists():
        raise Missing("see above")
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes, "Main"]
