"""The programs behind ./dev select what to build, install only what is missing, and clean up after a signal."""
import os
import shutil
import signal
import subprocess
import sys

import pytest

from common import ROOT, run, text_of, wait_for


@pytest.fixture
def checkout(tmp_path):
    shutil.copy(ROOT / "dev", tmp_path)
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    for name in "bin", "tests", "third_party":
        (tmp_path / name).mkdir()
    (tmp_path / "tests/requirements.txt").touch()
    return tmp_path


def stand_in(checkout, name, script=""):
    """Writes a program that records its arguments."""
    path = checkout / "bin" / name
    path.write_text(f'#!/bin/sh\necho {name} "$@" >>{checkout}/calls\n{script}\n')
    path.chmod(0o755)
    return path


@pytest.mark.parametrize(
    "pattern, expected",
    [
        ("", " all 6"),
        ("unit.store", "unit.store$ test_store 0"),
        ("^unit", "^unit unit_tests 6"),
        ("e2e.(up|down)", "e2e.(up|down) skiff 6"),
        ("e2e.up|unit", "e2e.up|unit all 6"),
    ],
)
def test_a_pattern_selects_what_to_build(pattern, expected):
    script = "import sys, run_tests; print(*vars(run_tests.select(sys.argv[1], 2)).values())"
    assert run("python3", "-Bc", script, pattern, cwd=ROOT / "scripts").stdout == expected + "\n"


def test_source_packages_come_from_the_archives_of_the_host():
    script = "import sys, source_package; print(source_package.as_sources(sys.argv[1]), end='')"
    given = "deb [a=b] URL x main\ndeb-src URL x main\n# deb URL y main\nTypes: deb deb-src\nURIs: deb\n"
    expected = "deb-src [a=b] URL x main\n\n# deb URL y main\nTypes: deb-src\nURIs: deb\n"
    assert run("python3", "-Bc", script, given, cwd=ROOT / "packaging").stdout == expected


def test_only_missing_and_outdated_packages_are_installed(checkout):
    (checkout / "third_party/packages.txt").write_text(
        "# A comment\nbuild present\nbuild removed\ntest absent\ntest catch2\nbuild elsewhere sid\nfull other\n"
    )
    stand_in(checkout, "dpkg-query", r"printf 'ii  present 1\nrc  removed 1\nii  catch2 2.13\n'")
    stand_in(checkout, "apt-get")
    stand_in(checkout, "sudo", 'exec "$@"')
    stand_in(checkout, "cmake", "echo cmake version 4.10.0")
    stand_in(checkout, "node", "echo v26.0.0")
    run(checkout / "dev", "install", env={"PATH": f"{checkout}/bin:/usr/bin:/bin"})
    assert " --no-remove removed absent catch2\n" in text_of(checkout / "calls")
    assert not {"cmake", "node"} & set(os.listdir(checkout / "build/tools/env/bin"))


def test_the_environment_of_another_python_is_replaced_before_its_programs_run(checkout):
    stand_in(checkout, "node", "echo v26.0.0")
    stale = checkout / "build/tools/env/bin/cmake"
    stale.parent.mkdir(parents=True)
    stand_in(checkout, "cmake", "exit 1").rename(stale)
    stand_in(checkout, "cmake", "echo cmake version 4.4.0")
    path = f"{stale.parent}:{checkout}/bin:/usr/bin:/bin"
    run("python3", "-B", checkout / "scripts/toolchain.py", "build", env={"PATH": path})
    assert not stale.exists()


@pytest.mark.full
def test_an_old_cmake_and_node_are_replaced_for_the_checkout_only(checkout):
    (checkout / "third_party/packages.txt").touch()
    stand_in(checkout, "cmake", "echo cmake version 3.25.1")
    stand_in(checkout, "node", f'[ "$1" = --version ] && echo v18.20.4 || exec {shutil.which("node")} "$@"')
    env = os.environ | {"PATH": f"{checkout}/bin:{os.environ['PATH']}"}
    assert "installing CMake" in run(checkout / "dev", "install", env=env, timeout=None).stderr
    programs = checkout / "build/tools/env/bin"
    assert run(programs / "cmake", "--version").stdout.startswith("cmake version 4.4.")
    assert run(programs / "node", "--version").stdout.startswith("v26.")
    assert run(checkout / "dev", "install", env=env).stderr == ""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def test_the_demo_deletes_its_cluster_after_a_signal(checkout, number):
    answers = "case $1 in ls) echo 'dev-run ok 127.0.0.1:1=default/web:80';; open) touch open; exec sleep 1000;; esac"
    stand_in(checkout, "unshare")
    env = {"PATH": f"{checkout}/bin:/usr/bin:/bin", "SKIFF": stand_in(checkout, "skiff", answers)}
    command = "env", "--default-signal", checkout / "dev", "run"
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True, start_new_session=True) as dev:
        wait_for("the dashboard", lambda: dev.poll() is not None or (checkout / "open").exists())
        (os.killpg if number == signal.SIGINT else os.kill)(dev.pid, number)
        assert "http://127.0.0.1:1." in dev.stdout.read()
    assert dev.returncode == 128 + number
    assert text_of(checkout / "calls").endswith("skiff open dev-run\nskiff down dev-run --yes\n")


def in_scripts(checkout, script, **env):
    env |= {"PATH": f"{checkout}/bin"}
    return run(sys.executable, "-Bc", script, cwd=checkout / "scripts", env=env, ok=False)


def test_a_disabled_source_is_missing(checkout):
    (checkout / "parts").mkdir()
    (checkout / "sources.list").write_text(
        "deb http://mirror.invalid/debian bookworm main\n# deb http://mirror.invalid/debian bookworm-backports main\n"
        "deb-src http://mirror.invalid/debian bookworm-backports main\n"
    )
    security = "Types: deb\nURIs: http://mirror.invalid/security\nSuites: bookworm-security\nComponents: main\n"
    settings = {"Etc::SourceList": "sources.list", "Etc::SourceParts": "parts", "Cache": ""}
    (checkout / "apt.conf").write_text("".join(f'Dir::{key} "{checkout}/{path}";\n' for key, path in settings.items()))
    (checkout / "bin/apt-get").symlink_to(shutil.which("apt-get"))
    script = """import packages as p; p.is_bookworm = lambda: True
print(*p.missing_suites([p.Package("clang-22", False), p.Package("catch2", True)]))"""
    for name, text, missing in (
        ("a.sources", security + "Enabled: no\n", "bookworm-backports bookworm-security"),
        ("a.sources.save", security, "bookworm-backports bookworm-security"),
        ("a.sources", security, "bookworm-backports"),
    ):
        (checkout / "parts" / name).write_text(text)
        assert in_scripts(checkout, script, APT_CONFIG=checkout / "apt.conf").stdout == missing + "\n"


@pytest.mark.parametrize(
    "docker, engine", [("exit 0", "docker"), ("exit 1", "podman"), ("exec /bin/sleep 99", "podman")]
)
def test_podman_is_installed_unless_docker_works(checkout, docker, engine):
    (checkout / "third_party/packages.txt").write_text("engine podman\n")
    (checkout / "bin/env").symlink_to(shutil.which("env"))
    for name, script in ("docker", docker), ("apt-get", ""), ("dpkg-query", ""), ("sudo", 'exec "$@"'):
        stand_in(checkout, name, script)
    limit = "c.SECONDS_TO_ANSWER = 0.1" if "sleep" in docker else ""
    assert in_scripts(checkout, f"import containers as c\n{limit}\nprint(c.find_engine())").stdout == engine + "\n"
    assert ("--no-remove podman" in text_of(checkout / "calls")) == (engine == "podman")


def test_dev_run_says_what_it_will_install_before_it_does(checkout):
    (checkout / "third_party/packages.txt").write_text("build absent\n")
    (checkout / "build").mkdir()
    (checkout / "build/build.ninja").touch()
    for name, script in ("unshare", ""), ("apt-get", "exit 1"), ("sudo", 'exec "$@"'), ("node", "echo v18.0.0"):
        stand_in(checkout, name, script)
    errors = run(checkout / "dev", "run", env={"PATH": f"{checkout}/bin:/usr/bin:/bin"}, ok=False).stderr
    plan, _ = errors.split("./dev: installing absent")
    assert plan.startswith("./dev: this command will\n  1. install with apt, as root: absent\n")
    assert "install Node.js" in plan and "compile skiff, in " in plan


def test_a_signal_during_the_start_of_a_program_reaches_it(checkout):
    script = """import commands, os, signal
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
hang_up = lambda: os.kill(os.getppid(), signal.SIGHUP)
commands.main(lambda: commands.run("/bin/sh", "-c", "/bin/sleep 1 >&- 2>&-; echo outlived", preexec_fn=hang_up))"""
    done = in_scripts(checkout, script)
    assert (done.returncode, done.stdout) == (128 + signal.SIGHUP, "")


@pytest.mark.parametrize("updated", ["libssl-dev", "linux-libc-dev", "clang-22", "the sysroot", "vim"])
def test_a_build_starts_afresh_after_an_update_of_its_inputs(checkout, updated):
    versions = dict.fromkeys(["libssl-dev", "linux-libc-dev", "clang-22", "vim", "the sysroot"], 1)
    (checkout / "packaging").mkdir()
    sysroot = checkout / "build-arm64/sysroot/packages"
    sysroot.parent.mkdir(parents=True)
    sysroot.touch()
    stand_in(checkout, "cmake")

    def cleans():
        (checkout / "calls").write_text("")
        libraries = {"libraries": [{"package": "libssl-dev", "version": str(versions["libssl-dev"])}]}
        (checkout / "packaging/libraries.py").write_text(f"import json; print(json.dumps({libraries}))")
        stand_in(checkout, "dpkg-query", "\n".join(f"echo ii {name} {number}" for name, number in versions.items()))
        os.utime(sysroot, (0, versions["the sysroot"]))
        environment = {"PATH": f"{checkout}/bin:{os.environ['PATH']}", "PYTHONPATH": "scripts"}
        run("python3", "-Bc", "import build; build.clean_after_updates('arm64')", cwd=checkout, env=environment)
        return "--target clean" in text_of(checkout / "calls")

    assert not cleans()
    versions[updated] += 1
    assert cleans() == (updated != "vim")
    assert not cleans()


def test_each_build_tries_the_dashboard_again_until_its_packages_are_available(checkout):
    module = "src/features/dashboard"
    shutil.copytree(ROOT / module, checkout / module)
    shutil.copytree(ROOT / "web", checkout / "web", ignore=shutil.ignore_patterns("node_modules"))
    (checkout / "CMakeLists.txt").write_text(
        "cmake_minimum_required(VERSION 4.4)\nproject(page NONE)\n"
        f"add_custom_target(skiff_dashboard ALL)\ninclude({module}/module.cmake)\n"
    )
    stand_in(checkout, "node", 'for dist; do :; done; mkdir -p "$dist"; echo page >"$dist/index.html"')
    run("cmake", "-G", "Ninja", "-B", "build", cwd=checkout)
    source = checkout / "build/generated/web/assets.cpp"

    def tries(npm):
        stand_in(checkout, "npm", npm)
        (checkout / "calls").write_text("")
        run("cmake", "--build", "build", cwd=checkout, env={"PATH": f"{checkout}/bin:{os.environ['PATH']}"})
        return text_of(checkout / "calls") != ""

    for lock in "first", "changed":
        (checkout / "web/package-lock.json").write_text(lock)
        assert tries("exit 1") and "skiff_page_asset0" not in text_of(source)
        written = source.stat().st_mtime_ns
        assert tries("exit 1") and tries("exit 1")
        assert source.stat().st_mtime_ns == written  # or each build would link again
        assert tries("mkdir -p node_modules") and "skiff_page_asset0" in text_of(source)
        assert not tries("exit 1")
