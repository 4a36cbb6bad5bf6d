"""The container image is a local cluster, as docs/guides/docker.md says. The engine is Podman, and in
`./dev vm container_image`, Docker."""
import http.client
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys

import pytest

import images
import sandbox
import vm
from api import Api
from common import ROOT, SKIFF, run, sh, text_of, wait_for
from local_clusters import fetch, request
from make import project_version
from manifests import BUSYBOX, busybox_pod, deployment, manifest, service
from pods import host_path, mounted, pod_with, start_pods, wait_exec, wait_output
from private_host import complete_cgroup_mounts, enter_cgroup_namespace

pytestmark = [pytest.mark.full, pytest.mark.release_build]
IMAGE = f"localhost/skiff:{project_version()}"
RUN = "run --ulimit nofile=4096 --ulimit nproc=4096"  # the engines' defaults may exceed the limits of the test
SERVICES, REGISTRY, DASHBOARD, INGRESS = 9880, 5005, 9800, 8080
CANARY = "canary-7f3a91c4"


@pytest.fixture(scope="module")
def engine():
    """Runs a command of the engine, which has IMAGE and BUSYBOX."""
    if not sandbox.IN_VM:  # there, no init system has enabled the controllers below the root
        sh(enter_cgroup_namespace())
    complete_cgroup_mounts()
    home = sandbox.directory()
    podman = ["podman", *(f"--{name}={home / name}" for name in ("root", "runroot", "tmpdir"))]
    podman += "--cgroup-manager cgroupfs --events-backend none --runtime runc".split()
    program = vm.start_docker(home) if sandbox.IN_VM else podman

    def engine(line, *args, **options):
        return run(*program, *shlex.split(line), *args, **options)

    engine.program, engine.busybox = program, home / "busybox.tar"
    environment = {**os.environ, "SKIFF_GZIP_LEVEL": "0"}
    run(sys.executable, ROOT / "packaging/make.py", "--image", SKIFF, home / "skiff.tar", env=environment)
    images.docker_archive(engine.busybox, BUSYBOX, ["sh"])
    for archive in home / "skiff.tar", engine.busybox:
        engine("load --input", archive)
    sandbox.logs.append(lambda: str(engine("logs skiff", ok=False)))
    sandbox.logs.append(lambda: "".join(map(text_of, home.glob("root/volumes/*/_data/clusters/*/log"))))
    yield engine
    for name in engine("ps --all --quiet").stdout.split():  # Podman keeps locks and addresses outside the sandbox
        engine("rm --force --volumes", name, ok=False)


def inspect(engine, name, field):
    return engine("inspect --type container --format", "{{." + field + "}}", name).stdout.strip()


def wait_for_links(engine, name="skiff", count=1):
    """Each start ends with a link to the dashboard. Returns the last."""

    def links():
        logs = engine("logs", name)
        assert "skiff up:" not in logs.stderr, logs.stderr
        return re.findall(r"http://\S+#key=\S+", logs.stdout)[count - 1 :]

    return wait_for("the dashboard's link", links, pause=1)[-1]


def run_as_documented(engine):
    text = (ROOT / "docs/guides/docker.md").read_text().replace("\\\n", "")
    engine(f"{RUN} -p 127.0.0.1:30080:30080 " + re.search(r"^docker run (.*)", text, re.M)[1])
    wait_for_links(engine)


def connect(engine, name):
    """Returns a client for the published port, and imports BUSYBOX."""
    path = sandbox.directory() / "kubeconfig"
    wait_for("the kubeconfig", lambda: engine(f"cp {name}:/var/lib/skiff/kubeconfig", path, ok=False).returncode == 0)
    api = Api.from_kubeconfig(path)
    api.wait("serviceaccount", "default")
    with open(engine.busybox) as archive:
        engine(f"exec --interactive {name} skiff image import -", stdin=archive)
    return api


def wait_for_demo(api):
    wait_for("the node port", lambda: isinstance(fetch(30080), str))
    wait_for("the Service", lambda: api.sh("client", "wget -qO- http://web.default.svc.cluster.local", ok=False))


@pytest.fixture(scope="module")
def api(engine):
    run_as_documented(engine)
    api = connect(engine, "skiff")
    api.create(deployment("web"), service("web", "web", [{"port": 80, "nodePort": 30080}], type="NodePort"))
    start_pods(api, pod_with("client", host_path("/mnt/data", type="DirectoryOrCreate")))
    wait_for_demo(api)
    return api


def test_the_host_reaches_ingresses_and_services(engine, api):
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    api.create(manifest("Ingress", "web", "networking.k8s.io/v1", spec={"defaultBackend": backend}))
    wait_for("the Ingress", lambda: isinstance(fetch(INGRESS), str))
    assert request(SERVICES, Host="web.default.svc.localhost").status == 200
    assert "Running" in engine("exec skiff kubectl get pods").stdout
    lines = engine("exec skiff skiff check network", ok=False).stdout.splitlines()
    assert lines and all(line.startswith("ok") or "upstream nameserver" in line for line in lines)  # there is none


def test_the_dashboard_needs_its_link(engine, api):
    def log_in(link):
        assert link.startswith(f"http://127.0.0.1:{DASHBOARD}/")
        body = json.dumps({"key": link.split("=")[1]})
        token = json.loads(fetch(DASHBOARD, "/page/session", "POST", body))["token"]
        assert fetch(DASHBOARD, "/page/session", "POST", body) == fetch(DASHBOARD, "/api/v1/nodes") == 401
        assert "node-1" in fetch(DASHBOARD, "/api/v1/nodes", Authorization=f"Bearer {token}")

    log_in(wait_for_links(engine))
    again = subprocess.Popen([*engine.program, "exec", "skiff", "skiff", "open"], stdout=subprocess.PIPE, text=True)
    log_in(next(line.strip() for line in again.stdout if "#key=" in line))
    count = engine("logs skiff").stdout.count("#key=")
    os.kill(int(run("pgrep", "--full", "^skiff open$").stdout), signal.SIGKILL)
    log_in(wait_for_links(engine, count=count + 1))


def test_only_the_host_pushes_to_the_registry(engine, api):
    name = f"localhost:{REGISTRY}/pushed:1"
    engine("tag", BUSYBOX, name)
    engine("push" if sandbox.IN_VM else "push --tls-verify=false", name)
    start_pods(api, busybox_pod("pushed", container={"image": name}))
    address = inspect(engine, "skiff", "NetworkSettings.IPAddress")
    for port, host in (REGISTRY, "localhost"), (SERVICES, "web.default.svc.localhost"):
        script = f"wget -O- --header 'Host: {host}' http://{address}:{port}/v2/ 2>&1 || true"
        assert "HTTP/1.1 403" in api.sh("client", script)
        assert "HTTP/1.1 403" in engine(f"{RUN} --rm {BUSYBOX} sh -c", script).stdout


def test_the_address_of_docker_desktop_counts_only_with_its_name(engine, api):
    def status():
        address = inspect(engine, "skiff", "NetworkSettings.IPAddress")
        connection = http.client.HTTPConnection(address, REGISTRY, source_address=("192.168.65.1", 0))
        connection.request("GET", "/v2/", headers={"Host": "localhost"})
        return connection.getresponse().status

    sh("ip address add 192.168.65.1/32 dev lo")
    assert status() == 403
    sh(f"echo 192.168.65.1 gateway.docker.internal >> {inspect(engine, 'skiff', 'HostsPath')}")
    assert status() == 200


def test_it_is_saved_and_reset(engine, api):
    api.sh("client", "echo saved > /v/state")
    engine("exec skiff skiff save default")
    api.sh("client", "echo changed > /v/state")
    api.delete("service", "web")
    engine("exec skiff skiff reset default")
    wait_output(api, "client", "cat /v/state", "saved\n")
    wait_for_demo(api)


def test_nodes_provide_what_charts_expect_of_kind(api):
    paths = {"/lib/modules": "Directory", "/var/log/pods": "Directory", "/dev/kmsg": "CharDevice"}
    paths |= dict.fromkeys(["/etc/machine-id", "/etc/os-release", "/etc/localtime"], "File")
    volumes = [{"name": f"v{i}", **host_path(path, type=paths[path])} for i, path in enumerate(paths)]
    reader = {"volumeMounts": [mounted(path, f"v{i}") for i, path in enumerate(paths)]}
    reader["resources"] = {"limits": {"memory": "32Mi"}}
    start_pods(
        api,
        busybox_pod("collector", container=reader, volumes=volumes),
        pod_with("exporter", host_path("/"), mount={"mountPropagation": "HostToContainer"}, hostPID=True),
        pod_with(
            "driver",
            host_path("/var/lib/kubelet", type="Directory"),
            container={"securityContext": {"privileged": True}},
            mount={"mountPropagation": "Bidirectional"},
        ),
    )
    limit = "cd /sys/fs/cgroup; cat memory.max 2>/dev/null || cat memory/memory.limit_in_bytes"
    assert int(api.sh("collector", limit)) == 32 << 20
    api.sh("driver", "set -e; test -d /v/pods; mkdir /v/new; mount -t tmpfs tmpfs /v/new; echo staged > /v/new/file")
    assert api.sh("exporter", "cat /v/var/lib/kubelet/new/file") == "staged\n"
    api.sh("driver", "umount /v/new")
    api.delete("pod", "collector", "exporter", "driver")


def check_stop_is_graceful(engine, api, name):
    """Also checks that a mounted Secret is not in the writable layer."""
    box = {"lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "echo preStop >> /v/trace"]}}}}
    # It takes longer than the ten seconds that pods get at a host's shutdown.
    script = "trap 'sleep 12; echo term >> /v/trace; exit' TERM; echo start >> /v/trace; sleep 1000 & wait"
    source = host_path("/mnt/trace", type="DirectoryOrCreate")
    api.create(manifest("Secret", "canary", stringData={"key": CANARY}))
    flusher = pod_with("flusher", source, script, box, terminationGracePeriodSeconds=30)
    start_pods(api, flusher, pod_with("secret", {"secret": {"secretName": "canary"}}))
    wait_output(api, "flusher", "cat /v/trace", "start\n")
    assert api.sh("secret", "cat /v/key") == CANARY
    layer = inspect(engine, name, "GraphDriver.Data.UpperDir")
    assert run("grep", "-rl", "-e", CANARY, "-e", "PRIVATE KEY", "-e", "key-data", layer, ok=False).returncode == 1
    engine("stop", name)
    assert inspect(engine, name, "State.ExitCode") == "0"
    engine("start", name)
    wait_for("the API server", lambda: api.attempt("GET", "/readyz", timeout=5).status == 200)
    wait_output(api, "flusher", "cat /v/trace", "start\npreStop\nterm\nstart\n")


def test_it_stops_gracefully_and_outlives_its_container(engine, api):
    count = engine("logs skiff").stdout.count("#key=")
    check_stop_is_graceful(engine, api, "skiff")
    wait_for_links(engine, count=count + 1)
    engine("kill skiff")
    engine("rm --force --volumes skiff")
    run_as_documented(engine)
    wait_exec(api, "client")
    wait_for_demo(api)


def test_a_bare_server_stops_gracefully(engine):
    flags = "--detach --name bare --privileged --stop-timeout 60 -p 127.0.0.1:7443:7443"
    engine(f"{RUN} {flags} {IMAGE} server --https-port 7443")
    check_stop_is_graceful(engine, connect(engine, "bare"), "bare")
    engine("rm --force --volumes bare")


def test_a_second_container_takes_flags_and_ends_with_its_cluster(engine, api):
    engine(f"{RUN} --detach --name second --privileged -p 127.0.0.1:7444:7444 {IMAGE} up two --nodes 2 --port 7444")
    wait_for_links(engine, "second")
    assert connect(engine, "second").names("node") == ["node-1", "node-2"]
    for verb in "stop", "start":
        engine("exec second skiff", verb)
    init = inspect(engine, "second", "State.Pid")
    os.kill(int(run("pgrep", "--parent", init, "--full", " keep ").stdout), signal.SIGKILL)
    assert engine("wait second").stdout == "1\n"
    assert re.search(r"ended unexpectedly.*\n\d{4}-", engine("logs second").stderr)
    wait_for_demo(api)


def test_mistakes_are_named(engine, api):
    for flags, message in ("", "--privileged"), ("--privileged --volume skiff:/var/lib/skiff", "another container"):
        done = engine(f"{RUN} --rm {flags} {IMAGE}", ok=False)
        assert done.returncode == 1 and message in done.stderr, done
    assert "skiff v1." in engine(f"{RUN} --rm {IMAGE} version").stdout


def test_it_trusts_only_public_authorities(engine, api, tmp_path):
    engine("cp skiff:/etc/ssl/certs/ca-certificates.crt", tmp_path / "trusted")
    public = sh("cat /usr/share/ca-certificates/mozilla/*")
    assert set(text_of(tmp_path / "trusted").split()) == set(public.split())


@pytest.mark.isolated
def test_dev_run_starts_the_image_where_there_is_no_linux(engine, tmp_path):
    """SKIFF_E2E_BASH may name the bash 3.2 of macOS."""
    for name in "dev", "CMakeLists.txt":
        shutil.copy(ROOT / name, tmp_path)
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    for name in "packaging", "configs":
        (tmp_path / name).symlink_to(ROOT / name)
    program = tmp_path / "engine"
    limits = f'[ "$1" != create ] || set -- create {RUN.removeprefix("run ")} "${{@:2}}"'
    program.write_text(f'#!/bin/bash\n{limits}\nexec {shlex.join(map(str, engine.program))} "$@"\n')
    program.chmod(0o755)
    variables = dict(OSTYPE="darwin24", SKIFF=SKIFF, SKIFF_CONTAINER_ENGINE=program, BROWSER="true", SKIFF_GZIP_LEVEL=0)
    command = ["env", "--default-signal=INT", *(f"{name}={value}" for name, value in variables.items())]
    sandbox.logs.append(tmp_path / "log")
    with open(tmp_path / "log", "w") as log:
        command += [os.environ.get("SKIFF_E2E_BASH", "bash"), tmp_path / "dev", "run"]
        process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
    wait_for("the link", lambda: process.poll() is not None or "Ctrl-C" in text_of(tmp_path / "log"), 300, pause=1)
    assert process.poll() is None
    wait_for("the demo page", lambda: str(fetch(30080)).startswith("web-"))
    assert fetch(DASHBOARD, "/api/v1/nodes") == 401
    os.killpg(process.pid, signal.SIGINT)
    process.wait(120)
    assert not engine("ps --all --quiet").stdout and not engine("volume ls --quiet").stdout
