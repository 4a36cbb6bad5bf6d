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
