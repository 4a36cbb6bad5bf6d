"""The files of a release work as docs/guides/install-and-upgrade.md says: the install script against a local web server, and the
container image under Podman."""
import functools
import http.server
import shutil
import threading

import pytest

import images
import releases
import sandbox
from api import Api
from common import SKIFF, run, sh, wait_for
from manifests import BUSYBOX, busybox_pod, deployment, service
from private_host import complete_cgroup_mounts, enter_cgroup_namespace

pytestmark = [pytest.mark.full, pytest.mark.release_build]
# Podman's default limits may exceed those that the test has.
RUN = """run --detach --name skiff --hostname skiff --privileged --volume skiff:/var/lib/skiff
    --publish 127.0.0.1:6443:6443 --publish 127.0.0.1:30080:30080 --ulimit nofile=4096 --ulimit nproc=4096"""


@pytest.fixture(scope="module")
def release():
    directory = sandbox.directory() / "release"
    releases.package(SKIFF, directory)
    return directory


def test_the_checksums_cover_every_file(release):
    assert sh("sha256sum --check SHA256SUMS", cwd=release).count("OK") == len(list(release.iterdir())) - 1


def test_the_install_script_verifies_the_binary(release, tmp_path):
    release = shutil.copytree(release, tmp_path / "release")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=release)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url, target = f"http://127.0.0.1:{server.server_port}", tmp_path / "bin"

    key, other_key = releases.new_key(tmp_path / "key"), releases.new_key(tmp_path / "other")

    def install(*flags):
        script = f'curl -fsSL {url}/install.sh | sh -s -- "$@" {url} {target}'
        return run("sh", "-c", script, "sh", *flags, env={"PATH": "/usr/bin:/bin"}, ok=False)

    def installs(*flags):
        done = install(*flags)
        assert done.returncode == 0 and "Installed skiff v1." in done.stdout, done.stderr

    def refuses(message, *flags):
        done = install(*flags)
        assert done.returncode == 1 and message in done.stderr, f"expected {message}: {done.stderr}"
        assert [path.name for path in target.iterdir()] == ["skiff"]
        assert (target / "skiff").read_bytes() == installed

    installs("--unsigned")
    installed = (target / "skiff").read_bytes()
    refuses("usage")
    refuses("usage", "--key", "")
    refuses("failed to download", "--key", key)
    releases.sign(release, RELEASE_KEY=(tmp_path / "key").read_text())
    installs("--key", key)
    installs("--key", tmp_path / "key.pub")
    for wrong in (other_key, "/dev/null", tmp_path / "missing.pub"):
        refuses("is not signed with this key", "--key", wrong)
    binary = next(path for path in release.glob("skiff-linux-*") if not path.suffix)
    binary.write_bytes(installed + b"changed")
    refuses("does not match", "--key", key)
    refuses("does not match", "--unsigned")
    # Whoever controls the server can replace the checksums too, and reuse what the key has signed for another purpose.
    (release / "SHA256SUMS").write_text(run("sha256sum", binary.name, cwd=release).stdout)
    refuses("is not signed with this key", "--key", key)
    (release / "SHA256SUMS.sig").unlink()
    run("ssh-keygen", "-Y", "sign", "-n", "git", "-f", tmp_path / "key", release / "SHA256SUMS")
    refuses("is not signed with this key", "--key", key)


@pytest.fixture
def podman(tmp_path):
    sh(enter_cgroup_namespace())
    complete_cgroup_mounts()
    flags = [f"--{name}={tmp_path / name}" for name in ("root", "runroot", "tmpdir")]
    flags += "--cgroup-manager cgroupfs --events-backend none --runtime runc".split()

    def podman(line, *args, **options):
        return run("podman", *flags, *line.split(), *args, **options)

    sandbox.logs.append(lambda: podman("logs skiff", ok=False).stderr)
    yield podman
    podman("rm --force --volumes --time 5 skiff", ok=False)  # Podman keeps locks and addresses outside the sandbox


def wait_for_demo(api):
    """Through the published node port, and by the name of its Service from another pod."""
    wait_for("the API server", lambda: api.attempt("GET", "/readyz", timeout=5).status == 200)
    wait_for("the node port", lambda: sh("curl -fsS --max-time 2 http://127.0.0.1:30080", ok=False))
    wait_for("the Service", lambda: api.sh("client", "wget -qO- http://web.default.svc.cluster.local", ok=False))


def test_the_image_runs_a_cluster(release, podman, tmp_path):
    image = podman("load --input", next(release.glob("*.oci.tar"))).stdout.split()[-1]
    podman(RUN, image)
    wait_for("the kubeconfig", lambda: podman("cp skiff:/var/lib/skiff/kubeconfig", tmp_path, ok=False).returncode == 0)
    api = Api.from_kubeconfig(tmp_path / "kubeconfig")
    api.wait("serviceaccount", "default")
    api.wait_condition("node", "skiff")
    images.docker_archive(tmp_path / "busybox.tar", BUSYBOX, ["sh"])
    with open(tmp_path / "busybox.tar") as archive:
        podman("exec --interactive skiff skiff image import -", stdin=archive)
    api.create(deployment("web"), service("web", "web", [{"port": 80, "nodePort": 30080}], type="NodePort"))
    api.create(busybox_pod("client"))
    wait_for_demo(api)
    assert "Running" in podman("exec skiff kubectl get pods").stdout

    podman("cp skiff:/etc/ssl/certs/ca-certificates.crt", tmp_path / "trusted")
    trusted = set((tmp_path / "trusted").read_text().split())
    public = set(sh("cat /usr/share/ca-certificates/mozilla/*").split())
    assert trusted == public, "the image must trust the public CAs, and no private CA of the build host"

    podman("restart skiff")  # unlike a reboot, this keeps /run and the boot ID
    wait_for_demo(api)
    podman("stop skiff")
    assert podman("inspect --format {{.State.ExitCode}} skiff").stdout == "0\n"
    podman("rm --volumes skiff")
    podman(RUN, image)
    wait_for_demo(api)
