"""The files of a release work as docs/guides/install-and-upgrade.md says: the install script against a local web server, and the
container image under Podman."""
import functools
import http.server
import os
import pathlib
import subprocess
import threading

import harness
import releases
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
RELEASE = cluster.data / "release"


def run(*args, **options):
    return subprocess.run([str(word) for word in args], capture_output=True, text=True, **options)


def the_checksums_cover_every_file():
    releases.package(cluster.skiff, RELEASE)
    verified = run("sha256sum", "--check", "SHA256SUMS", cwd=RELEASE)
    assert verified.returncode == 0 and verified.stdout.count("OK") == len(list(RELEASE.iterdir())) - 1, verified.stdout


def the_install_script_verifies_the_binary():
    http.server.SimpleHTTPRequestHandler.log_message = lambda *_: None
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=RELEASE)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url, target = f"http://127.0.0.1:{server.server_port}", cluster.data / "bin"

    key, other_key = releases.new_key(cluster.data / "key"), releases.new_key(cluster.data / "other")

    def install(*flags):
        script = f'curl -fsSL {url}/install.sh | sh -s -- "$@" {url} {target}'
        return run("sh", "-c", script, "sh", *flags, env={"PATH": "/usr/bin:/bin"})

    def installs(*flags):
        done = install(*flags)
        assert done.returncode == 0 and "Installed skiff v1." in done.stdout, done.stderr

    def refuses(message, *flags):
        done = install(*flags)
        assert done.returncode == 1 and message in done.stderr, f"expected {message}: {done.stderr}"
        assert [path.name for path in target.iterdir()] == ["skiff"] and (target / "skiff").read_bytes() == installed, "something was changed"

    installs("--unsigned")
    installed = (target / "skiff").read_bytes()
    refuses("usage")
    refuses("usage", "--key", "")
    refuses("failed to download", "--key", key)
    releases.sign(RELEASE, RELEASE_KEY=(cluster.data / "key").read_text())
    installs("--key", key)
    installs("--key", cluster.data / "key.pub")
    for wrong in (other_key, "/dev/null", cluster.data / "missing.pub"):
        refuses("is not signed with this key", "--key", wrong)
    binary = next(path for path in RELEASE.glob("skiff-linux-*") if not path.suffix)
    binary.write_bytes(installed + b"changed")
    refuses("does not match", "--key", key)
    refuses("does not match", "--unsigned")
    # Whoever controls the server can replace the checksums too, and reuse what the key has signed for another purpose.
    (RELEASE / "SHA256SUMS").write_text(run("sha256sum", binary.name, cwd=RELEASE).stdout)
    refuses("is not signed with this key", "--key", key)
    (RELEASE / "SHA256SUMS.sig").unlink()
    run("ssh-keygen", "-Y", "sign", "-n", "git", "-f", cluster.data / "key", RELEASE / "SHA256SUMS", check=True)
    refuses("is not signed with this key", "--key", key)
    server.shutdown()


def podman(*args, ok=True, **options):
    # `ip netns exec` hides the cgroups, so Podman runs in the mount namespace that this test was started in.
    done = run(
        "nsenter",
        f"--mount=/proc/{os.getppid()}/ns/mnt",
        "podman",
        "--root",
        cluster.data / "podman",
        "--runroot",
        cluster.data / "podman-run",
        "--tmpdir",
        cluster.data / "podman-tmp",
        "--cgroup-manager",
        "cgroupfs",
        "--events-backend",
        "none",
        "--runtime",
        "runc",
        *args,
        **options,
    )
    assert done.returncode == 0 or not ok, f"podman {args}: {done.stderr}"
    return done


def the_demo_answers():
    """Through the published node port, and by the name of its Service from another pod."""
    wait_for("the API server", lambda: cluster.kubectl("get", "--raw=/readyz", ok=False).returncode == 0, 60, 0.5)
    wait_for(
        "the node port",
        lambda: run("curl", "-fsS", "--max-time", "2", "http://127.0.0.1:30080").returncode == 0,
        60,
        0.5,
    )
    wait_for(
        "the Service by its name",
        lambda: cluster.kubectl(
            "exec", "client", "--", "wget", "-qO-", "http://web.default.svc.cluster.local", ok=False
        ).returncode
        == 0,
        60,
        0.5,
    )


def the_image_runs_a_cluster():
    image = podman("load", "--input", next(RELEASE.glob("*.oci.tar"))).stdout.split()[-1]

    def create():
        # Podman's default limits may exceed those that the test has.
        podman(
            "run",
            "--detach",
            "--name",
            "skiff",
            "--hostname",
            "skiff",
            "--privileged",
            "--volume",
            "skiff:/var/lib/skiff",
            "--publish",
            "127.0.0.1:6443:6443",
            "--publish",
            "127.0.0.1:30080:30080",
            "--ulimit",
            "nofile=4096",
            "--ulimit",
            "nproc=4096",
            image,
        )

    try:
        create()
        wait_for(
            "the kubeconfig",
            lambda: podman("cp", "skiff:/var/lib/skiff/kubeconfig", cluster.kubeconfig, ok=False).returncode == 0,
            pause=0.5,
        )
        wait_for(
            "the API server", lambda: cluster.kubectl("get", "serviceaccount", "default", ok=False).returncode == 0
        )
        harness.docker_archive(cluster.data / "busybox.tar", "local/busybox:1", ["sh"])
        with open(cluster.data / "busybox.tar") as archive:
            podman("exec", "--interactive", "skiff", "skiff", "image", "import", "-", stdin=archive)
        cluster.kubectl("create", "deployment", "web", "--image=skiff/demo")
        cluster.kubectl("create", "service", "nodeport", "web", "--tcp=80:8080", "--node-port=30080")
        cluster.apply(harness.busybox_pod("client"))
        the_demo_answers()
        assert "Running" in podman("exec", "skiff", "kubectl", "get", "pods").stdout, "the image's kubectl does not work"
        podman("cp", "skiff:/etc/ssl/certs/ca-certificates.crt", cluster.data / "trusted")
        trusted = set((cluster.data / "trusted").read_text().split())
        public = {
            word
            for path in pathlib.Path("/usr/share/ca-certificates/mozilla").iterdir()
            for word in path.read_text().split()
        }
        assert trusted == public, "the image must trust the public CAs, and no private CA of the build host"
        # Unlike a reboot, this keeps /run and the boot ID.
        podman("restart", "skiff")
        the_demo_answers()
        podman("stop", "skiff")
        assert podman("inspect", "--format", "{{.State.ExitCode}}", "skiff").stdout == "0\n", "skiff did not exit by itself"
        podman("rm", "--volumes", "skiff")
        create()
        the_demo_answers()
    finally:
        cluster.log.write(podman("logs", "skiff", ok=False).stderr.encode())
        cluster.log.flush()
        podman("rm", "--force", "--volumes", "--time", "5", "skiff", ok=False)


raise SystemExit(
    harness.run_steps(
        "release_files",
        [the_checksums_cover_every_file, the_install_script_verifies_the_binary, the_image_runs_a_cluster],
        cluster,
    )
)
