#!/usr/bin/env python3
"""The files of a release work as docs/guides/install-and-upgrade.md says: the install script against a local web server, and the
container image under Podman."""
import functools
import http.server
import json
import os
import subprocess
import sys
import threading

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
RELEASE = cluster.data / "release"


def run(*words, **options):
    return subprocess.run([str(word) for word in words], capture_output=True, text=True, **options)


def the_checksums_cover_every_file():
    check(run(sys.executable, harness.ROOT / "packaging/make.py", cluster.skiff, RELEASE).returncode == 0, "packaging failed")
    verified = run("sha256sum", "--check", "SHA256SUMS", cwd=RELEASE)
    check(verified.returncode == 0 and verified.stdout.count("OK") == len(list(RELEASE.iterdir())) - 1, verified.stdout)


def the_install_script_verifies_the_binary():
    http.server.SimpleHTTPRequestHandler.log_message = lambda *_: None
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=RELEASE)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url, target = f"http://127.0.0.1:{server.server_port}", cluster.data / "bin"

    def install():
        return run("sh", "-c", f"curl -fsSL {url}/install.sh | sh -s -- {url} {target}", env={"PATH": "/usr/bin:/bin"})
    done = install()
    check(done.returncode == 0 and "Installed skiff v1." in done.stdout, done.stderr)
    installed = (target / "skiff").read_bytes()
    binary = next(path for path in RELEASE.glob("skiff-linux-*") if not path.suffix)
    binary.write_bytes(installed + b"changed")
    done = install()
    check(done.returncode == 1 and "does not match" in done.stderr, done.stderr)
    check([path.name for path in target.iterdir()] == ["skiff"] and (target / "skiff").read_bytes() == installed, "something was changed")
    server.shutdown()


def the_image_runs_a_cluster():
    podman = ["podman", "--root", cluster.data / "podman", "--runroot", cluster.data / "podman-run", "--tmpdir", cluster.data / "podman-tmp",
              "--cgroup-manager", "cgroupfs", "--events-backend", "none", "--runtime", "runc"]
    # `ip netns exec` hides the cgroups, so Podman runs in the mount namespace that this test was started in.
    podman = ["nsenter", f"--mount=/proc/{os.getppid()}/ns/mnt", *podman]
    loaded = run(*podman, "load", "--input", next(RELEASE.glob("*.oci.tar")))
    check(loaded.returncode == 0, loaded.stderr)
    image = loaded.stdout.split()[-1]
    # The host network is the namespace of this test. Podman's default limits may exceed those that the test has.
    started = run(*podman, "run", "--detach", "--name", "skiff", "--privileged", "--network", "host", "--ulimit", "nofile=4096", "--ulimit", "nproc=4096", image)
    check(started.returncode == 0, started.stderr)
    try:
        copy = [*podman, "cp", "skiff:/var/lib/skiff/kubeconfig", cluster.kubeconfig]
        wait_for("the kubeconfig", lambda: run(*copy).returncode == 0, pause=0.5)
        wait_for("the API server", lambda: cluster.kubectl("get", "serviceaccount", "default", ok=False).returncode == 0)
        cluster.kubectl("create", "deployment", "web", "--image=skiff/demo")
        cluster.kubectl("create", "service", "clusterip", "web", "--tcp=80:8080")
        cluster.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
        check("Running" in run(*podman, "exec", "skiff", "kubectl", "get", "pods").stdout, "the image's kubectl does not work")
        address = json.loads(cluster.kubectl("get", "service", "web", "-o", "json").stdout)["spec"]["clusterIP"]
        wait_for("the Service", lambda: run("curl", "-fsS", "--noproxy", "*", "--max-time", "2", address).returncode == 0)
    finally:
        cluster.log.write(run(*podman, "logs", "skiff").stderr.encode())
        cluster.log.flush()
        run(*podman, "rm", "--force", "--volumes", "--time", "5", "skiff")


raise SystemExit(harness.run_steps("release_files", [
    the_checksums_cover_every_file, the_install_script_verifies_the_binary, the_image_runs_a_cluster], cluster))
