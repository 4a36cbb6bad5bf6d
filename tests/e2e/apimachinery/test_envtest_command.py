"""`skiff envtest`: which programs a suite gets, and the failure if skiff does not serve it."""
import os
import pathlib
import shutil
import subprocess
import sys

import pytest

import debian  # noqa: F401  (puts the real etcd in PATH)
from common import SKIFF, TIMEOUT, run, wait_for

# Starts the servers as envtest does, and then runs its arguments.
SUITE = """
: >log  # an earlier run has left its own "ready" there
"$TEST_ASSET_ETCD" --data-dir=etcd --listen-client-urls=http://127.0.0.1:2379 \
    --advertise-client-urls=http://127.0.0.1:2379 2>etcd.log & etcd=$!
until curl -sf http://127.0.0.1:2379/health >/dev/null; do sleep 0.05; done
"$TEST_ASSET_KUBE_APISERVER" --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs --secure-port=6443 2>log & server=$!
until grep -q 'skiff is ready' log; do kill -0 $server || exit 9; sleep 0.05; done
"$@"; status=$?
kill $server; wait $server; kill $etcd; wait $etcd
exit $status
"""
# Lists the keys from "/" on, with gRPC.
READ_ETCD = r"""printf '\0\0\0\0\010\012\001/\022\0010\100\001' | curl -sSi --http2-prior-knowledge --data-binary @- \
    -H content-type:application/grpc http://127.0.0.1:2379/etcdserverpb.KV/Range | tr -cd ' -~'"""


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def suite(*command, flags=(), **options):
    return run(SKIFF, "envtest", *flags, "--", "bash", "-c", SUITE, "-", *command, **options)


def test_the_exit_code_is_that_of_the_tests():
    done = suite("printenv", "KUBEBUILDER_ASSETS", flags=["--emulated-version=1.35"])
    assert "skiff served as kube-apiserver: Kubernetes v1.35." in done.stderr
    assert not os.path.exists(done.stdout.strip())
    assert suite("sh", "-c", "exit 7", ok=False).returncode == 7
    assert run(SKIFF, "envtest", "--", "false", ok=False).stderr == ""


def test_tests_that_start_no_server_fail():
    done = run(SKIFF, "envtest", "--", "true", ok=False)
    assert done.returncode == 1 and "did not use skiff as kube-apiserver" in done.stderr
    assert "expected a command" in run(SKIFF, "envtest", "--", ok=False).stderr


def test_the_runner_may_filter_the_environment():
    runner = 'exec env -i "PATH=$PATH" $(env | grep ^TEST_ASSET_) "$@"'
    done = run(SKIFF, "envtest", "--", "sh", "-c", runner, "-", "bash", "-c", SUITE, "-", "true")
    assert "skiff served as kube-apiserver" in done.stderr


def test_a_package_that_starts_another_server_fails_the_whole_suite(tmp_path):
    other = shutil.copy(shutil.which("sleep"), tmp_path / "kube-apiserver")
    done = suite(other, "3", ok=False)
    assert done.returncode == 1 and f"ran {other} in place of skiff" in done.stderr


def test_a_signal_reaches_the_tests(tmp_path):
    script = "import pathlib, signal; pathlib.Path('started').touch(); signal.pause()"
    with subprocess.Popen([SKIFF, "envtest", "--", sys.executable, "-c", script]) as process:
        wait_for("the tests", (tmp_path / "started").exists)
        process.terminate()
        assert process.wait(TIMEOUT) == 128 + 15


def test_a_client_of_etcd_gets_a_real_one_on_request():
    assert "run skiff envtest --real-etcd" in suite("sh", "-c", READ_ETCD).stdout
    assert "kube-system" in suite("sh", "-c", READ_ETCD, flags=["--real-etcd"]).stdout
    assert "failed to find etcd" in run(SKIFF, "envtest", "--real-etcd", "a", env={}, ok=False).stderr


def test_a_real_kubectl_is_preferred(tmp_path):
    def kubectl(*path):
        run(SKIFF, "envtest", "assets", env={"PATH": ":".join(path)})
        return pathlib.Path("assets/kubectl").resolve()

    for name in "links", "real":
        os.mkdir(name)
    os.symlink(SKIFF, "links/kubectl")
    shutil.copy(shutil.which("true"), "real/kubectl")
    assert kubectl("links").samefile(SKIFF)
    assert kubectl("links", "real") == kubectl("assets", "real") == tmp_path / "real/kubectl"
    os.replace("real/kubectl", "assets/kubectl")  # as if it had been downloaded with the servers
    assert kubectl("links") == tmp_path / "assets/kubectl"


def test_a_folder_of_downloads_names_the_version():
    run(SKIFF, "envtest", "1.35.0-linux-amd64/")
    assert run("1.35.0-linux-amd64/kube-apiserver", "--version").stdout.startswith("Kubernetes v1.35.")
    assert "1.25.0-linux-amd64" in run(SKIFF, "envtest", "1.25.0-linux-amd64", ok=False).stderr


@pytest.mark.parametrize("version", ["1.33", "1.33.0", "v1.33.5", "1.33.x", "1.33.x!"])
def test_the_version_may_be_written_as_in_a_makefile(version):
    run(SKIFF, "envtest", "--emulated-version", version, "assets")
    assert run("assets/kube-apiserver", "--version").stdout.startswith("Kubernetes v1.33.")


def downloads():
    """A folder as setup-envtest leaves it."""
    folder = pathlib.Path("1.35.0-linux-amd64")
    folder.mkdir()
    for name in "etcd", "kube-apiserver", "kubectl":
        (folder / name).write_text(name)
        (folder / name).chmod(0o555)
    folder.chmod(0o555)
    return folder


def contents(folder):
    return folder.stat().st_mode, {path.name: (path.lstat().st_ino, path.lstat().st_mode) for path in folder.iterdir()}


def test_a_later_run_without_skiff_gets_the_downloaded_servers():
    folder = downloads()
    before = contents(folder)
    assert "Kubernetes v1.35." in suite("test", "-L", folder / "kube-apiserver", flags=[folder]).stderr
    assert contents(folder) == before
    assert "failed to find etcd" in run(SKIFF, "envtest", "--real-etcd", folder, "--", "true", env={}, ok=False).stderr
    assert contents(folder) == before
    suite("test", "-L", "new/kubectl", flags=["new"])
    assert not os.path.exists("new")


def test_the_next_run_restores_the_servers_after_a_kill():
    folder = downloads()
    before = contents(folder)[1]
    assert run(SKIFF, "envtest", folder, "--", "sh", "-c", "kill -KILL $PPID", ok=False).returncode == -9
    assert (folder / "etcd").is_symlink()
    suite("true", flags=[folder])
    assert contents(folder)[1] == before


def test_runs_that_share_a_folder_take_turns():
    command = [SKIFF, "envtest", "shared", "--", "sh", "-c", "echo started; read line; test -L shared/etcd && exit 7"]
    pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    with subprocess.Popen(command, **pipes) as first:
        assert first.stdout.readline() == "started\n"
        with subprocess.Popen(command, **pipes) as second:
            said = second.stdout.readline()
            for process in first, second:
                process.communicate("\n", TIMEOUT)
    assert "waiting for another skiff envtest" in said
    assert (first.returncode, second.returncode) == (7, 7)
    assert not os.path.exists("shared")
