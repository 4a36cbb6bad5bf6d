#!/usr/bin/env python3
"""Runs the same pods and requests on a single-node cluster of skiff and of upstream Kubernetes, and prints a Markdown table.
The two take turns before each row of CPU time, because the speed of a shared machine changes within minutes.
SKIFF selects the skiff binary (default: build/skiff). Memory is the PSS of all processes except the workload's; CPU time
includes them. Writes are those that reach the block device of an ext4 file system that only the node uses."""
import argparse
import contextlib
import json
import multiprocessing
import os
import pathlib
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e/lib", "soak")]
import container_view
import languages
import large_image
import operator_objects
import sandbox
import tools
import workloads
from api import Api, is_ready
from cluster_in_use import ClusterInUse
from clusters import PODS
from common import SKIFF, text_of, wait_for
from container_view import NODE
from images import docker_archive
from isolated_node import answers, run_isolated, set_up_namespaces, spawn, start_upstream
from upstream import KUBECONFIG

INSTALL = "micromamba create -y -p DIR -c conda-forge kubernetes-server kubernetes-node etcd"
BROKEN = "crash-loop missing-image missing-config-map never-ready never-live unschedulable".split()
CLIENTS = r"\((informers|docker-registry)\)"
LAYERS = pathlib.Path(__file__).resolve().parents[2] / "build/bench/large-image"
results = {}
api = container_view.admin()


def report(row, value):
    results[row] = value
    print(f"{os.environ['SIDE']}: {row}: {value:.2f}", file=sys.stderr)


def processes():
    """Yields the directory, the name and the later fields of `stat` of the processes in this PID namespace, except clients."""
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        if path.name != "1" and (stat := text_of(path / "stat")) and not re.search(CLIENTS, stat):
            yield path, re.split(r" \(|\) ", stat)[1], stat.rpartition(")")[2].split()


def cpu_seconds():
    """A process that has exited counts in its parent's total, or remains a zombie of this one."""
    return sum(int(ticks) for _, _, stat in processes() for ticks in stat[11:15]) / os.sysconf("SC_CLK_TCK")


def wait_for_turn(yield_first=True):
    """Returns at once if the other side has ended, or does not exist."""
    with contextlib.suppress(ConnectionError):
        if yield_first:
            os.write(int(os.environ["TURNS"]), b".")
        os.read(int(os.environ["TURNS"]), 1)


@contextlib.contextmanager
def cost(row, operations, unit="ms"):
    wait_for_turn()
    before = cpu_seconds()
    yield
    report(f"{row}: CPU, {unit}", (cpu_seconds() - before) * 1000 / operations)


def memory_mb(field="Pss"):
    usage = "".join(text_of(path / "smaps_rollup") for path, name, _ in processes() if name != "httpd")
    return sum(map(int, re.findall(rf"^{field}: +(\d+)", usage, re.M))) / 1024


def written_mb():
    subprocess.run(["sync", "--file-system", "."], check=True)
    device = os.stat(".").st_dev
    return int(text_of(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").split()[6]) * 512 / 1e6


def observe(state, delay=15, seconds=30):
    time.sleep(delay)
    written, cpu = written_mb(), cpu_seconds()
    time.sleep(seconds)
    report(f"{state}: CPU, % of a core", (cpu_seconds() - cpu) * 100 / seconds)
    report(f"{state}: memory, MB", memory_mb())
    report(f"{state}: of that, pages of programs, MB", memory_mb("Pss_File"))
    report(f"{state}: writes, MB/h", (written_mb() - written) * 3600 / seconds)


def start(scratch):
    disk = scratch / "disk"
    disk.mkdir()
    options = "lazy_itable_init=0,lazy_journal_init=0"  # which would write in the background
    subprocess.run(["mkfs.ext4", "-q", "-E", options, scratch / "ext4", "4G"], check=True, stdout=subprocess.DEVNULL)
    subprocess.run(["mount", "-o", "loop", scratch / "ext4", disk], check=True)
    set_up_namespaces(disk)
    container_view.write_images(disk)
    pathlib.Path("kubeconfig").write_text(json.dumps(KUBECONFIG))
    docker_archive("busybox.tar", workloads.IMAGE, ["sh"])
    began = time.monotonic()
    if os.environ["SIDE"] == "skiff":
        # A copy shares no memory with other processes of this machine.
        spawn(shutil.copy(SKIFF, scratch), "server", "--node-name", NODE, "--token-auth-file=tokens", "--data-dir=data")
        wait_for("skiff", lambda: answers("/readyz"), pause=0.01)
        subprocess.run([SKIFF, "image", "import", "busybox.tar", "--data-dir=data"], check=True, capture_output=True)
    else:
        start_upstream(disk, ["busybox.tar"], kubeAPIQPS=1000, kubeAPIBurst=1000)
        flags = "--kubeconfig=kubeconfig --leader-elect=false --kube-api-qps=1000 --kube-api-burst=1000".split()
        spawn("kube-scheduler", *flags)
        flags += ["--root-ca-file=certificates/apiserver.crt", f"--flex-volume-plugin-dir={disk}/plugins"]
        spawn("kube-controller-manager", *flags)
        # Connection tracking is sized for the whole machine.
        spawn(
            "kube-proxy", flags[0], "--proxy-mode=nftables", "--conntrack-max-per-core=0", "--hostname-override", NODE
        )

    def takes_pods():
        node = api.list("node")[0]
        account = "/api/v1/namespaces/default/serviceaccounts/default"
        return is_ready(node) and not node["spec"].get("taints") and answers(account)

    wait_for("the node", takes_pods, 180, 0.05)
    report("From an empty directory to a node that takes pods, s", time.monotonic() - began)


def deploy(name, count, api=api, **fields):
    """Returns the seconds until a watch shows that the pods of a new Deployment are Ready."""
    container = {**workloads.container(command="httpd -f -p 8080 -h /www".split()), **fields}
    spec = {"terminationGracePeriodSeconds": 0, "containers": [container]}
    client = api.connect(300)

    def watch():
        client.close()
        path = f"{PODS}?watch=1&resourceVersion=0&labelSelector=app={name}"
        client.request("GET", path, headers=api.headers)
        return client.getresponse()

    events, ready, began = watch(), set(), time.monotonic()
    api.create(workloads.controller("Deployment", name, spec, replicas=count))
    while len(ready) < count:
        if not (line := events.readline()):
            events = watch()  # kube-apiserver ends a watch that falls behind
        elif is_ready(pod := json.loads(line)["object"]):
            ready.add(pod["metadata"]["name"])
    client.close()
    return time.monotonic() - began


def delete_all():
    def gone():
        running = any(name == "httpd" and stat[0] != "Z" for _, name, stat in processes())
        return not running and not api.list("pod", limit=1)

    began = time.monotonic()
    api.expect(200, "DELETE", api.path("deployment"))
    wait_for("the end of the pods", gone, 300, 0.1)
    return time.monotonic() - began


def idle():
    observe("Idle")


def one():
    report("One pod Ready, median of 9, ms", statistics.median(deploy(f"one-{i}", 1) for i in range(9)) * 1000)
    delete_all()


def many():
    report(f"{args.pods} pods Ready, s", deploy("many", args.pods))
    observe(f"{args.pods} pods")
    report(f"{args.pods} pods deleted, s", delete_all())


def probes():
    liveness = {"exec": {"command": ["true"]}, "timeoutSeconds": 10}
    deploy("probes", args.pods, readinessProbe={"httpGet": {"port": 8080}}, livenessProbe=liveness)
    observe(f"{args.pods} pods with an HTTP and an exec probe")
    delete_all()


def streams(megabytes=200):
    """kubectl's own CPU time does not count, because this process reaps it."""
    deploy("streams", 1)
    pod = api.list("pod")[0]["metadata"]["name"]
    kubectl = f"{KUBECTL} --kubeconfig=kubeconfig --cache-dir=cache"

    def shell(command):
        return subprocess.check_output(command, shell=True)

    def forward(port, client):
        with subprocess.Popen(f"{kubectl} port-forward {pod} {port}".split(), stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            size = client()
            process.terminate()
        return size

    def send():
        with socket.create_connection(("127.0.0.1", 8081)) as connection:
            for _ in range(megabytes):
                connection.sendall(bytes(1 << 20))
            return int(connection.recv(100).partition(b"+0 records in")[0]) << 20

    def in_pod(script):
        return f"{kubectl} exec -i {pod} -- sh -c '{script}'"

    upload = f"head -c {megabytes}M /dev/zero | " + in_pod("cat > /www/large; busybox stat -c %s /www/large")
    download = "curl -sS --noproxy '*' http://127.0.0.1:8080/large | wc -c"
    discard = f"busybox dd of=/dev/null bs=1M count={megabytes} iflag=fullblock 2>&1"
    api.sh(pod, f"busybox nc -l -p 8081 -e sh -c '{discard}' >/dev/null 2>&1 &")
    with cost("Exec of a short command", 20):
        for _ in range(20):
            api.exec(pod, "true")
    for row, transfer in {
        "Input of exec": lambda: shell(upload),
        "Output of exec": lambda: shell(in_pod("cat /www/large") + " </dev/null | wc -c"),
        "Download through port-forward": lambda: forward(8080, lambda: shell(download)),
        "Upload through port-forward": lambda: forward(8081, send),
    }.items():
        with cost(row, megabytes, "ms/MB"):
            assert int(transfer()) == megabytes << 20
    api.sh(pod, "seq 100000 > /proc/1/fd/1")
    wait_for("the log", lambda: api.logs(pod, tailLines=1) == "100000\n")
    with cost("Read of a log of 100,000 lines", 2):
        for _ in range(2):
            assert api.logs(pod).count("\n") == 100000
    delete_all()


def pull():
    """Each side does all its work within one turn, because the pull is timed by the clock."""
    wait_for_turn()
    registry, size = large_image.serve(LAYERS, pathlib.Path(os.environ["SCRATCH"]))
    os.sync()
    row, before = f"First pull of {size:.0f} MB from a local registry, to Ready", cpu_seconds()
    report(f"{row}, s", deploy("pull", 1, image=large_image.NAME, imagePullPolicy="IfNotPresent"))
    report(f"{row}: CPU, s", cpu_seconds() - before)
    delete_all()
    if os.environ["SIDE"] == "skiff":
        home = pathlib.Path("home").resolve()
        local_cluster(home, "first")
        for name in "go", "jdk":  # so that a download would fail
            registry.lose_blob((LAYERS / f"{name}.gz").read_bytes())
        seconds = statistics.median(local_cluster(home, f"new-{i}") for i in range(5))
        report("A new local cluster, to a Ready pod of that image, median of 5, s", seconds)
        shutil.rmtree(home)
    registry.stop()
    os.sync()


def local_cluster(home, name):
    """Returns the seconds from `skiff up` to a Ready pod of the large image, and deletes the cluster."""
    env = {**os.environ, "HOME": str(home), "SKIFF_CLUSTERS": f"{home}/clusters", "KUBECONFIG": f"{home}/config"}
    home.mkdir(exist_ok=True)
    os.sync()
    began = time.monotonic()
    subprocess.run([SKIFF, "up", name], env=env, check=True, stdout=subprocess.DEVNULL)
    client = Api.from_kubeconfig(home / "config", f"skiff-{name}")
    deploy("pull", 1, client, image=large_image.NAME, imagePullPolicy="IfNotPresent")
    seconds = time.monotonic() - began
    subprocess.run([SKIFF, "down", name], env=env, check=True, stdout=subprocess.DEVNULL)
    return seconds


def objects():
    def memory_at_rest(state):
        """One sample may meet a snapshot, after which skiff has the paged-out values in memory for about 20 s."""
        samples = []
        for _ in range(3):
            time.sleep(30)
            samples.append(memory_mb())
        report(f"{state}: memory, MB", statistics.median(samples))

    load = ClusterInUse(api, OPERATOR, cost)
    load.crds()
    memory_at_rest("With the CRDs")
    load.custom_resources()
    load.built_in_kinds()
    memory_at_rest("With all these objects")
    load.other_lists()
    load.informers([os.environ["INFORMERS"], "kubeconfig"])
    load.large_custom_resources()


def emptied():
    """The store keeps old versions for five minutes, and the heap is trimmed within one more."""
    time.sleep(35)
    report("Before the load: anonymous memory, MB", memory_mb("Pss_Anon"))
    api.apply(*OPERATOR.crds)
    for i in range(200):
        api.create(workloads.resource("Secret", f"s{i}", stringData={"release": os.urandom(20_000).hex()}))
    for i in range(3):
        deploy(f"load-{i}", 35)
    report("Under the load: anonymous memory, MB", memory_mb("Pss_Anon"))
    delete_all()
    for kind in "secret", "event":
        api.expect(200, "DELETE", api.path(kind))
    for crd in OPERATOR.crds:
        api.expect(200, "DELETE", f"{api.path('crd')}/{crd['metadata']['name']}")
    time.sleep(7 * 60)
    report("7 minutes after its deletion: anonymous memory, MB", memory_mb("Pss_Anon"))


def broken():
    for name in BROKEN:
        api.create(*workloads.BROKEN[name](name))
    (cron_job,) = workloads.cron_job("cron")
    cron_job["spec"]["schedule"] = "* * * * *"
    api.create(cron_job)
    # Back-offs reach their maximum after five minutes.
    observe("Six broken pods and a CronJob", 330, 600)


ROWS = {row.__name__: row for row in (idle, one, many, probes, streams, pull, objects, emptied, broken)}


def measure():
    if os.environ["SIDE"] == "upstream":
        wait_for_turn(yield_first=False)
    with sandbox.script():
        start(pathlib.Path(os.environ["SCRATCH"]))
        for name, row in ROWS.items():
            if name in os.environ["ROWS"].split():
                row()
    pathlib.Path(os.environ["RESULTS"]).write_text(json.dumps(results))


def run_side(side, rows, turns, other_end, file):
    other_end.close()
    environment = {"SIDE": side, "ROWS": " ".join(rows), "RESULTS": str(file), "TURNS": str(turns.fileno())}
    sys.exit(run_isolated([turns.fileno()], **environment))


def run(sides):
    """The objects, the pull and the emptied cluster run apart, so that they and the pods do not count in each other's memory."""
    figures, apart = {side: {} for side in sides}, ("pull", "objects", "emptied")
    for rows in filter(None, (set(args.rows) - set(apart), *(set(args.rows) & {row} for row in apart))):
        with tempfile.TemporaryDirectory() as directory:
            ends, fork = socket.socketpair(), multiprocessing.get_context("fork")
            files = [pathlib.Path(directory, side) for side in sides]
            runs = [
                fork.Process(target=run_side, args=(side, rows, ends[i], ends[1 - i], files[i]))
                for i, side in enumerate(sides)
            ]
            with ends[0], ends[1]:
                for each in runs:
                    each.start()
            for each in runs:
                each.join()
            if any(each.exitcode for each in runs):
                sys.exit(1)
            for side, file in zip(sides, files):
                figures[side] |= json.loads(file.read_text())
    return figures.values()


parser = argparse.ArgumentParser(prog="./dev bench node", description=__doc__)
parser.add_argument(
    "rows",
    nargs="*",
    default=list(ROWS)[:-2],
    help=f"{', '.join(ROWS)} (default: all but the last two, of 8 and 16 minutes)",
)
parser.add_argument("--upstream", default=os.environ.get("SKIFF_UPSTREAM"), help=f"DIR/bin after `{INSTALL}`")
parser.add_argument("--skiff-only", action="store_true", help="do not run upstream")
parser.add_argument("--pods", type=int, default=100, help="the number of pods, at most 110 (default 100)")
parser.add_argument(
    "--kube-prometheus", metavar="DIR", type=pathlib.Path, help="a checkout, whose objects replace generated ones"
)
args = parser.parse_args()
if not set(args.rows) <= set(ROWS):
    parser.error(f"the rows are {', '.join(ROWS)}")
if not args.skiff_only:
    if not shutil.which("kubelet", path=args.upstream or ""):
        parser.error(f"run `{INSTALL}` and pass --upstream DIR/bin, or pass --skiff-only")
    os.environ["PATH"] = f"{os.path.abspath(args.upstream)}:{os.environ['PATH']}"
KUBECTL = "streams" in args.rows and tools.kubectl()  # downloaded before the network is isolated
OPERATOR = (
    operator_objects.kube_prometheus(args.kube_prometheus) if args.kube_prometheus else operator_objects.generated()
)
if os.getpid() == 1:
    sys.exit(measure())
if "objects" in args.rows:
    (os.environ["INFORMERS"],) = languages.go("informers")
if "pull" in args.rows:
    large_image.build(LAYERS)
if args.skiff_only:
    run(["skiff"])
else:
    ours, theirs = run(["skiff", "upstream"])
    print("| | skiff | Upstream | Ratio |\n| --- | --- | --- | --- |")
    for row, value in ours.items():
        other = f"{theirs[row]:,.2f}" if row in theirs else ""
        print(f"| {row} | {value:,.2f} | {other} | {f'{theirs[row] / value:.2f}x' if value and other else ''} |")
