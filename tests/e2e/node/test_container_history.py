"""Restart counts, previous logs and completed containers across reboots, and log limits under a flood."""
import json
import pathlib
import shutil
import subprocess

import harness
from harness import check, text_of, wait_for
from image_lab import ImageLab

harness.fetch_kubectl()
harness.enter_namespace()
testbed = ImageLab()
SHARED, STATIC = testbed.data / "shared", testbed.data / "static"
VOLUMES = [{"name": "v", "hostPath": {"path": str(SHARED)}}]


def counting(name, then):
    """A container that prints the number of its run."""
    return {
        "name": name,
        "image": "busybox:1",
        "volumeMounts": [{"name": "v", "mountPath": "/v"}],
        "command": ["sh", "-c", f"echo >> /v/{name}; wc -l < /v/{name}; {then}"],
    }


def runs(name):
    return len(text_of(SHARED / name))


def statuses(pod):
    return {s["name"]: s for s in testbed.get_pod(pod)["status"].get("containerStatuses", [])}


def logs(pod, container, *flags):
    return testbed.kubectl("logs", pod, "-c", container, *flags, ok=False).stdout.strip()


def static_pod():
    return next((name for name in testbed.kubectl("get", "pods", "-o", "name").stdout.split() if "static" in name), "")[
        4:
    ]


def reboot():
    testbed.kill()
    harness.end_pods(testbed.state)
    harness.remove_network_namespaces(testbed.state)
    for line in reversed(open("/proc/mounts").readlines()):
        if line.split()[1].startswith(testbed.state):
            subprocess.run(["umount", "-l", line.split()[1]])
    shutil.rmtree(testbed.state)
    testbed.start()


def start():
    SHARED.mkdir()
    STATIC.mkdir()
    config = testbed.data / "kubelet.yaml"
    config.write_text(
        json.dumps(
            {
                "apiVersion": "kubelet.config.k8s.io/v1beta1",
                "kind": "KubeletConfiguration",
                "staticPodPath": str(STATIC),
                "containerLogMaxSize": "100Ki",
                "containerLogMaxFiles": 3,
            }
        )
    )
    (testbed.data / "preload").mkdir()
    harness.docker_archive(testbed.data / "preload/busybox.tar", "busybox:1", ["true"])
    testbed.flags += ["--kubelet-config", str(config)]
    testbed.start()
    testbed.wait_for_service_account()
    wait_for("the image", lambda: "busybox" in testbed.image("ls", ok=False).stdout)
    (STATIC / "pod.json").write_text(
        json.dumps(
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": "static"},
                "spec": {"volumes": VOLUMES, "containers": [counting("static", "sleep 1000")]},
            }
        )
    )
    testbed.create_pod(
        "job",
        restartPolicy="OnFailure",
        volumes=VOLUMES,
        initContainers=[counting("init", "")],
        containers=[counting("done", ""), counting("busy", "until test -e /v/end; do sleep 0.2; done")],
    )
    testbed.create_pod("finished", restartPolicy="Never", volumes=VOLUMES, containers=[counting("once", "")])
    wait_for("the completed container", lambda: "terminated" in statuses("job").get("done", {}).get("state", {}))
    wait_for("the finished pod", lambda: testbed.get_pod("finished")["status"]["phase"] == "Succeeded")
    wait_for(
        "the static pod",
        lambda: static_pod() and "running" in statuses(static_pod()).get("static", {}).get("state", {}),
        60,
    )


def reboots():
    for count in (1, 2):
        reboot()
        for pod, name in (("job", "busy"), (static_pod(), "static")):
            wait_for(
                f"restart {count} of {name}",
                lambda: (s := statuses(pod)[name])["restartCount"] == count and "running" in s["state"],
                60,
            )
            wait_for("the current log", lambda: logs(pod, name) == str(count + 1))
            assert logs(pod, name, "-p") == str(count), f"{name}: the previous log is {logs(pod, name, '-p')!r}"
            assert statuses(pod)[name]["lastState"]["terminated"]["exitCode"] == 137, f"{name}: {statuses(pod)[name]}"
        assert (runs("init"), runs("done"), runs("once")) == (count + 1, 1, 1), "wrong numbers of runs"
        assert logs("job", "done") == logs("finished", "once") == "1", "the log of a completed container is gone"
    testbed.kill()  # now the pod has a sandbox, which has no record of the completed container
    testbed.start()
    (SHARED / "end").touch()
    wait_for("the job's end", lambda: testbed.get_pod("job")["status"]["phase"] == "Succeeded")
    assert (runs("done"), runs("busy"), statuses("job")["done"]["restartCount"]) == (1, 3, 0), "a container ran again"


def the_end_of_a_pod_is_synced_once():
    with testbed.traced("-y", "--trace=fsync,fdatasync") as trace:
        testbed.create_pod("short", restartPolicy="Never", volumes=VOLUMES, containers=[counting("short", "")])
        uid = testbed.get_pod("short")["metadata"]["uid"]
        wait_for("the terminal state", (testbed.data / "kubelet/terminated" / uid).exists, 60)
    syncs = [line for line in text_of(trace).splitlines() if uid in line]
    assert len(syncs) == 1, f"the syncs of the pod's files: {syncs}"


def previous_log_during_back_off():
    testbed.create_pod("crash", volumes=VOLUMES, containers=[counting("crash", "exit 1")])
    wait_for("the back-off", lambda: "CrashLoopBackOff" in json.dumps(statuses("crash")))
    wait_for("the log of the last run", lambda: logs("crash", "crash", "-p") == str(runs("crash")))
    testbed.kubectl("delete", "pod", "crash", "--wait=false")


def an_address_has_one_owner():
    def address(pod):
        return testbed.get_pod(pod)["status"].get("podIP")

    disk = testbed.data / "disk"
    disk.mkdir()
    volumes = [{"name": "v", "hostPath": {"path": str(disk), "type": "Directory"}}]
    testbed.create_pod("stuck", volumes=volumes, containers=[counting("stuck", "sleep 1000")])
    wait_for("an address", lambda: address("stuck") and logs("stuck", "stuck"))
    shutil.rmtree(disk)
    reboot()
    wait_for("a pod without a sandbox to lose its address", lambda: not address("stuck"))
    proxied = testbed.kubectl("get", "--raw", "/api/v1/namespaces/default/pods/finished/proxy/", ok=False)
    assert "has ended" in proxied.stderr, f"the address of a finished pod is used: {proxied.stderr}"


def a_stopped_node_keeps_the_images_of_its_containers():
    testbed.kill()
    removal = testbed.image("rm", "busybox:1", ok=False)
    testbed.start()
    assert "used by a container" in removal.stderr, f"the image was removed: {removal.stderr}"


def flood():
    testbed.create_pod(
        "flood", restartPolicy="Never", containers=[{"name": "c", "image": "busybox:1", "command": ["seq", "200000"]}]
    )
    wait_for("the flood's end", lambda: testbed.get_pod("flood")["status"]["phase"] == "Succeeded", 60)
    name = "default_flood_" + testbed.get_pod("flood")["metadata"]["uid"]
    directory = next(
        path / name for path in (testbed.data / "logs", pathlib.Path("/var/log/pods")) if (path / name).exists()
    )
    sizes = [path.stat().st_size for path in directory.glob("c/*")]
    assert len(sizes) == 3 and max(sizes) <= 100 * 1024, f"log files of {sizes} bytes"
    numbers = list(map(int, logs("flood", "c").split()))
    assert numbers == list(range(numbers[0], 200001)), "the kept lines are not the last ones, in order"


STEPS = [
    start,
    reboots,
    the_end_of_a_pod_is_synced_once,
    previous_log_during_back_off,
    flood,
    a_stopped_node_keeps_the_images_of_its_containers,
    an_address_has_one_owner,
]
raise SystemExit(harness.run_steps("container_history", STEPS, testbed))
