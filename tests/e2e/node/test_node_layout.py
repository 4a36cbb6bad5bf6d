"""What log collectors, backup tools and monitoring expect of a node: upstream's paths and metrics."""
import functools
import json
import os
import pathlib
import subprocess

import debian
import harness
from harness import Cluster, busybox_pod, check, metric_value, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
debian.mount_over_host()  # systemd's programs find their library by its absolute path
cluster = Cluster()
LINKS = pathlib.Path("/var/log/containers")
uids = {}


@functools.cache
def node_name():
    return cluster.json("get", "nodes")["items"][0]["metadata"]["name"]


def node_get(path, ok=True):
    return cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node_name()}/proxy{path}", ok=ok)


def log_dir(pod):
    return pathlib.Path(f"/var/log/pods/default_{pod}_{uids[pod]}")


def links_to(pod):
    return [link for link in LINKS.glob(f"{pod}_default_*") if uids[pod] in os.path.realpath(link)]


def start():
    for directory in ("/var/log", "/run/systemd", "/run/log"):  # hides the host's logs and journal
        os.makedirs(directory, exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "none", directory], check=True)
    config = cluster.data / "kubelet.json"
    config.write_text(
        json.dumps(
            {
                "apiVersion": "kubelet.config.k8s.io/v1beta1",
                "kind": "KubeletConfiguration",
                "enableSystemLogQuery": True,
            }
        )
    )
    cluster.flags += ["--kubelet-config", str(config)]
    cluster.start()
    cluster.import_busybox()
    volumes = [
        {"name": "scratch", "emptyDir": {}},
        {"name": "secret", "secret": {"secretName": "s"}},
        {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
    ]
    script = "echo hello; for d in scratch data; do echo $d > /$d/file; done; httpd -h /www; while true; do :; done"
    cluster.apply(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"key": "value"}},
        {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": "data"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        },
        busybox_pod(
            "app",
            script,
            volumes=volumes,
            container={
                "resources": {"limits": {"cpu": "50m"}},
                "readinessProbe": {"httpGet": {"port": 80}, "timeoutSeconds": 5},
                "volumeMounts": [{"name": v["name"], "mountPath": "/" + v["name"]} for v in volumes],
            },
        ),
        busybox_pod("crash", "echo run; exit 1"),
    )
    cluster.kubectl("wait", "--for=condition=Ready", "pod/app", "--timeout=90s")
    uids.update({pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in cluster.json("get", "pods")["items"]})


def a_collector_reads_logs_through_var_log():
    container = cluster.json("get", "pod", "app")["status"]["containerStatuses"][0]["containerID"].split("://")[1]
    cluster.apply(
        busybox_pod(
            "collector",
            f"cat /var/log/containers/app_default_box-{container}.log",
            restartPolicy="Never",
            volumes=[{"name": "logs", "hostPath": {"path": "/var/log"}}],
            container={"volumeMounts": [{"name": "logs", "mountPath": "/var/log", "readOnly": True}]},
        )
    )
    wait_for(
        "the collector's output", lambda: " stdout F hello" in cluster.kubectl("logs", "collector", ok=False).stdout
    )
    assert "hello" in node_get(f"/logs/pods/{log_dir('app').name}/box/0.log").stdout, "the file is not served"
    assert '<a href="pods/">' in node_get("/logs/").stdout, "there is no directory listing"
    (cluster.data / "canary").write_text("canary")
    (log_dir("app") / "escape").symlink_to(cluster.data / "canary")
    assert node_get(f"/logs/pods/{log_dir('app').name}/escape", ok=False).returncode != 0, "a symlink leads out of /var/log"


def log_queries_read_the_journal_and_files():
    # journald needs a cgroup mount, which a network namespace's /sys lacks.
    journald = subprocess.Popen(
        ["unshare", "-m", "sh", "-c", "mount -t cgroup2 none /sys/fs/cgroup && exec /lib/systemd/systemd-journald"]
    )
    try:
        wait_for("journald", lambda: os.path.exists("/run/systemd/journal/socket"))
        for unit, message in [("skiff", "first"), ("other", "unrelated"), ("skiff", "second")]:
            subprocess.run(
                ["logger", "--journald"],
                input=f"MESSAGE={message}\nOBJECT_SYSTEMD_UNIT={unit}.service\n",
                text=True,
                check=True,
            )

        def messages(query):
            return [line.split()[-1] for line in node_get("/logs/?" + query, ok=False).stdout.splitlines()]

        wait_for("the journal's entries", lambda: messages("query=kubelet") == ["first", "second"])
        for query, wanted in [
            ("query=skiff&query=other", ["first", "unrelated", "second"]),
            ("query=skiff&tailLines=1", ["second"]),
            ("query=skiff&pattern=^fi&boot=0", ["first"]),
            ("query=skiff&untilTime=2020-01-01T00:00:00Z", []),
            ("query=skiff&sinceTime=2020-01-01T00:00:00Z", ["first", "second"]),
        ]:
            found = messages(query)
            assert found == wanted, f"{query}: {found}"
        pathlib.Path("/var/log/legacy.log").write_text("text\n")
        assert messages("query=legacy") == messages("query=/legacy.log") == ["text"], "the file is not served"
        for query in (
            "query",
            "query=absent",
            "query=*",
            "query=skiff&boot=1",
            "query=skiff&tailLines=x",
            "query=skiff&pattern=(",
            "query=skiff&output=json",
            "query=/legacy.log&tailLines=1",
            "query=/../../etc/passwd",
            "query=..",
            "query=/legacy.log%00",
            f"query=/pods/{log_dir('app').name}/escape",
        ):
            assert node_get("/logs/?" + query, ok=False).returncode != 0, query + " succeeds"
    finally:
        journald.kill()
        journald.wait()


def volumes_have_upstream_names():
    root = cluster.data / "kubelet"
    volumes = root / "pods" / uids["app"] / "volumes"
    volume = cluster.json("get", "pvc", "data")["spec"]["volumeName"]
    for path, text in [
        ("kubernetes.io~empty-dir/scratch/file", "scratch\n"),
        ("kubernetes.io~secret/secret/key", "value"),
        (f"kubernetes.io~local-volume/{volume}/file", "data\n"),
    ]:
        assert harness.text_of(volumes / path) == text, path + " is missing"
    assert (root / "plugins").is_dir() and (root / "pod-resources" / "kubelet.sock").is_socket(), str(list(root.iterdir()))


def metrics_have_upstream_names():
    app = 'pod="app"'
    expected = {
        "/metrics/cadvisor": [
            ("container_cpu_cfs_throttled_periods_total", app),
            ("container_network_receive_bytes_total", app, "eth0"),
            ("container_spec_cpu_quota", app),
            ("container_memory_working_set_bytes", app),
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
        "/metrics/probes": [("prober_probe_total", app, 'probe_type="Readiness"', 'result="successful"')],
        "/metrics/resource": [("pod_cpu_usage_seconds_total", app)],
        "/metrics/slis": [("kubernetes_healthcheck",)],
    }
    for path, series in expected.items():
        text = node_get(path).stdout
        for one in series:
            assert (metric_value(text, *one) or 0) > 0, f"{path} has no positive {one}"
        # Exit code 3 reports style only, such as cAdvisor's names without a unit.
        parsed = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True)
        assert parsed.returncode in (0, 3), f"{path}: {parsed.stderr}"
    assert ('kubernetes_healthcheck{name="store",type="readyz"} 1'
        in cluster.kubectl("get", "--raw", "/metrics/slis").stdout), "no SLIs"
    pod = next(p for p in json.loads(node_get("/stats/summary").stdout)["pods"] if p["podRef"]["name"] == "app")
    assert pod["network"]["rxBytes"] > 0 and pod["volume"][0]["pvcRef"]["name"] == "data", str(pod)


def start_errors_are_counted():
    cluster.apply(busybox_pod("absent", "", restartPolicy="Never", hostUsers=False, container={"command": ["absent"]}))
    for name in ("kubelet_started_containers_errors_total", "kubelet_started_user_namespaced_pods_errors_total"):
        wait_for(name, lambda: metric_value(node_get("/metrics").stdout, name))


def a_crash_loop_keeps_two_logs():
    wait_for("the third run", (log_dir("crash") / "box" / "2.log").exists, 60)
    wait_for(
        "the removal of the first log",
        lambda: not (log_dir("crash") / "box" / "0.log").exists() and len(links_to("crash")) == 2,
    )


def logs_are_removed_with_their_pods():
    volume = cluster.json("get", "pvc", "data")["spec"]["volumeName"]
    cluster.kubectl("delete", "pod", "app")
    wait_for("the removal of the logs", lambda: not log_dir("app").exists() and not links_to("app"))
    wait_for(
        "the removal of the pod's directory", lambda: not (cluster.data / "kubelet" / "pods" / uids["app"]).exists()
    )
    assert (cluster.data / "storage" / volume / "file").exists(), "the volume's data was removed with the pod"
    # A pod that is deleted while its kubelet is down.
    cluster.stop()
    cluster.flags = ["--disable", "kubelet"]
    cluster.start()
    cluster.kubectl("delete", "pod", "crash", "--force")
    cluster.stop()
    cluster.flags = []
    cluster.start()
    wait_for("the removal of the orphaned logs", lambda: not log_dir("crash").exists() and not links_to("crash"))


raise SystemExit(
    harness.run_steps(
        "node_layout",
        [
            start,
            a_collector_reads_logs_through_var_log,
            log_queries_read_the_journal_and_files,
            volumes_have_upstream_names,
            metrics_have_upstream_names,
            start_errors_are_counted,
            a_crash_loop_keeps_two_logs,
            logs_are_removed_with_their_pods,
        ],
        cluster,
    )
)
