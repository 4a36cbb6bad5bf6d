"""What log collectors, backup tools and monitoring expect of a node: upstream's paths and metrics."""
import os
import pathlib
import subprocess

import pytest

import debian
from common import metric_value, run, wait_for
from manifests import BUSYBOX, busybox_pod, manifest
from nodes import Server
from pods import KUBELET, claim, claimed, container_id, host_path, mounted, pod_statistics, start_pods, wait_log

APP = 'pod="app"'
METRICS = {
    "/metrics/cadvisor": [
        ("container_cpu_cfs_throttled_periods_total", APP),
        ("container_network_receive_bytes_total", APP, "eth0"),
        ("container_spec_cpu_quota", APP),
        ("container_memory_working_set_bytes", APP),
        ("machine_cpu_cores",),
    ],
    "/metrics": [
        ("kubelet_running_pods",),
        ("kubelet_volume_stats_available_bytes", 'persistentvolumeclaim="data"'),
        ("kubelet_runtime_operations_total", "start_container"),
        ("kubelet_pod_start_duration_seconds_count",),
        ("kubelet_terminated_containers_total", 'exit_code="1"'),
        ("kubelet_certificate_manager_server_ttl_seconds",),
    ],
    "/metrics/probes": [("prober_probe_total", APP, 'probe_type="Readiness"', 'result="successful"')],
    "/metrics/resource": [("pod_cpu_usage_seconds_total", APP)],
    "/metrics/slis": [("kubernetes_healthcheck",)],
}
INVALID_QUERIES = """query query=absent query=* query=skiff&boot=1 query=skiff&tailLines=x query=skiff&pattern=(
    query=skiff&output=json query=/legacy.log&tailLines=1 query=/../../etc/passwd query=.. query=/legacy.log%00"""


@pytest.fixture(scope="module")
def server():
    debian.mount_over_host()  # systemd's programs find their library by its absolute path
    server = Server(name="node")
    return server.start_node(*server.kubelet_config(enableSystemLogQuery=True))


@pytest.fixture(scope="module")
def api(server):
    return server.api


@pytest.fixture(scope="module")
def app(api):
    volumes = [
        {"name": "scratch", "emptyDir": {}},
        {"name": "secret", "secret": {"secretName": "s"}},
        {"name": "data", **claimed("data")},
    ]
    container = {
        "resources": {"limits": {"cpu": "50m"}},
        "readinessProbe": {"httpGet": {"port": 80}, "timeoutSeconds": 5, "periodSeconds": 1},
        "volumeMounts": [mounted("/" + volume["name"], volume["name"]) for volume in volumes],
    }
    script = "echo hello; for d in scratch data; do echo $d > /$d/file; done; httpd -h /www; while true; do :; done"
    api.create(manifest("Secret", "s", stringData={"key": "value"}), claim("data"))
    return start_pods(api, busybox_pod("app", script, container, volumes=volumes))


@pytest.fixture(scope="module")
def crash(api):
    pod = api.create(busybox_pod("crash", "echo run; exit 1"))
    wait_log(api, "crash", "run\n", previous=True)
    return pod


@pytest.fixture(scope="module")
def journal(api):
    # journald needs a cgroup mount, which the sandbox's /sys lacks.
    script = "mkdir -p /run/systemd /run/log; mount -t cgroup2 none /sys/fs/cgroup; exec /lib/systemd/systemd-journald"
    subprocess.Popen(["unshare", "-m", "sh", "-ec", script])
    wait_for("journald", lambda: os.path.exists("/run/systemd/journal/socket"))
    for unit, message in ("skiff", "first"), ("other", "unrelated"), ("skiff", "second"):
        run("logger", "--journald", input=f"MESSAGE={message}\nOBJECT_SYSTEMD_UNIT={unit}.service\n")
    pathlib.Path("/var/log/legacy.log").write_text("text\n")
    wait_for("the journal's entries", lambda: messages(api, "query=kubelet") == ["first", "second"])


def messages(api, query):
    response = api.request("GET", f"{KUBELET}/logs/?{query}")
    return [line.split()[-1] for line in response.text.splitlines()] if response.status == 200 else []


def log_dir(pod):
    return pathlib.Path("/var/log/pods/default_{name}_{uid}".format(**pod["metadata"]))


def links_to(pod):
    links = pathlib.Path("/var/log/containers").glob(f"{pod['metadata']['name']}_default_*")
    return [link for link in links if pod["metadata"]["uid"] in os.path.realpath(link)]


def test_collector_reads_logs_through_var_log(server, app):
    script = f"cat /var/log/containers/app_default_box-{container_id(app)}.log"
    assert " stdout F hello" in server.run_script(BUSYBOX, script, {"/var/log": host_path("/var/log")})


def test_kubelet_serves_var_log_and_nothing_outside(server, api, app):
    directory = f"/pods/{log_dir(app).name}"
    assert "hello" in api.text(f"{KUBELET}/logs{directory}/box/0.log")
    assert '<a href="pods/">' in api.text(f"{KUBELET}/logs/")
    (log_dir(app) / "escape").symlink_to(server.write("canary", "canary"))
    assert api.request("GET", f"{KUBELET}/logs{directory}/escape").status >= 400
    assert api.request("GET", f"{KUBELET}/logs/?query={directory}/escape").status >= 400


@pytest.mark.parametrize(
    "query, wanted",
    [
        ("query=skiff&query=other", "first unrelated second"),
        ("query=skiff&tailLines=1", "second"),
        ("query=skiff&pattern=%5Efi&boot=0", "first"),
        ("query=skiff&untilTime=2020-01-01T00:00:00Z", ""),
        ("query=skiff&sinceTime=2020-01-01T00:00:00Z", "first second"),
        ("query=legacy", "text"),
        ("query=/legacy.log", "text"),
    ],
)
def test_log_query_reads_the_journal_or_a_file(api, journal, query, wanted):
    assert messages(api, query) == wanted.split()


@pytest.mark.parametrize("query", INVALID_QUERIES.split())
def test_invalid_log_query_is_refused(api, journal, query):
    assert api.request("GET", f"{KUBELET}/logs/?{query}").status >= 400


def test_volumes_have_upstream_names(server, api, app):
    root, name = server.data / "kubelet", api.get("pvc", "data")["spec"]["volumeName"]
    volumes = root / "pods" / app["metadata"]["uid"] / "volumes"
    assert (volumes / "kubernetes.io~empty-dir/scratch/file").read_text() == "scratch\n"
    assert (volumes / "kubernetes.io~secret/secret/key").read_text() == "value"
    assert (volumes / f"kubernetes.io~local-volume/{name}/file").read_text() == "data\n"
    assert (root / "plugins").is_dir() and (root / "pod-resources/kubelet.sock").is_socket()


@pytest.mark.parametrize("path", METRICS)
def test_metrics_have_upstream_names(api, app, crash, path):
    for series in METRICS[path]:
        wait_for(f"a positive {series}", lambda: (metric_value(api.text(KUBELET + path), *series) or 0) > 0)
    # Exit code 3 reports style only, such as cAdvisor's names without a unit.
    assert run("promtool", "check", "metrics", input=api.text(KUBELET + path), ok=False).returncode in (0, 3)


def test_api_server_has_slis(api):
    assert 'kubernetes_healthcheck{name="store",type="readyz"} 1' in api.text("/metrics/slis")


def test_summary_has_the_network_and_the_claim(api, app):
    pod = wait_for("the claim's size", lambda: (found := pod_statistics(api)["app"])["volume"][0]["pvcRef"] and found)
    assert pod["network"]["rxBytes"] > 0 and pod["volume"][0]["pvcRef"]["name"] == "data"


def test_ephemeral_storage_includes_empty_dirs_and_logs(api, app):
    def counted():
        pod = pod_statistics(api)["app"]
        scratch = sum(volume["usedBytes"] for volume in pod.get("volume", []) if volume["name"] == "scratch")
        return 0 < scratch < pod["ephemeral-storage"]["usedBytes"] - pod["containers"][0]["rootfs"]["usedBytes"]

    wait_for("the emptyDir's size", counted)


def test_start_errors_are_counted(api):
    api.create(busybox_pod("absent", container={"command": ["absent"]}, restartPolicy="Never", hostUsers=False))
    for name in "kubelet_started_containers_errors_total", "kubelet_started_user_namespaced_pods_errors_total":
        wait_for(name, lambda: metric_value(api.text(f"{KUBELET}/metrics"), name))


@pytest.mark.full
def test_crash_loop_keeps_two_logs(crash):
    wait_for("the third run", (log_dir(crash) / "box/2.log").exists)
    wait_for("the removal", lambda: not (log_dir(crash) / "box/0.log").exists() and len(links_to(crash)) == 2, 30)


@pytest.mark.isolated
def test_logs_are_removed_with_their_pods_also_while_the_kubelet_is_down(server, api, app, crash):
    assert log_dir(app).exists() and links_to(app)
    api.delete("pod", "app")
    wait_for("the removal of the logs", lambda: not log_dir(app).exists() and not links_to(app))
    wait_for(
        "the removal of the directory", lambda: not (server.data / "kubelet/pods" / app["metadata"]["uid"]).exists()
    )
    assert (server.data / "storage" / api.get("pvc", "data")["spec"]["volumeName"] / "file").exists()
    server.restart("--disable", "kubelet")
    api.delete("pod", "crash", gracePeriodSeconds=0)
    assert log_dir(crash).exists() and links_to(crash)
    server.restart()
    wait_for("the removal of the orphaned logs", lambda: not log_dir(crash).exists() and not links_to(crash))
