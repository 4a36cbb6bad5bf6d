"""Restart counts, previous logs and completed containers across reboots, and log limits under a flood."""
import json
import time
import pathlib
import shutil

import pytest

from common import text_of, wait_equal, wait_for
from images import preload
from manifests import BUSYBOX, busybox_pod
from node_state import reset_as_by_reboot, traces_of_pods
from nodes import Server
from pods import container, container_status, host_path, log_of, mounted, pod_with, start_pods
from pods import wait_container, wait_log, wait_restarted


@pytest.fixture(scope="module")
def server():
    server = Server(name="node")
    static = server.files / "static"
    static.mkdir()
    server.flags += server.kubelet_config(
        staticPodPath=str(static), containerLogMaxSize="100Ki", containerLogMaxFiles=3
    )
    preload(server, BUSYBOX)
    server.start()
    wait_for("the image", lambda: "busybox" in server.skiff("image", "ls", ok=False).stdout)
    return server


def counting(name, then=""):
    """A container that prints the number of its run."""
    return container(name, f"echo >> /v/{name}; wc -l < /v/{name}; {then}", volumeMounts=[mounted()])


def counting_pod(name, directory, then="", **spec):
    return pod_with(name, host_path(directory, type="Directory"), container=counting(name, then), **spec)


def reboot(server):
    server.kill()
    reset_as_by_reboot(server.state)
    server.start()


def test_history_survives_reboots(server, api, tmp_path):
    def runs(*names):
        return [len(text_of(tmp_path / name)) for name in names]

    static = counting_pod("static", tmp_path, "sleep 1000", metadata={"namespace": api.namespace})
    (server.files / "static/pod.json").write_text(json.dumps(static))
    containers = [counting("done"), counting("busy", "until test -e /v/end; do sleep 0.2; done")]
    api.create(
        counting_pod(
            "job", tmp_path, restartPolicy="OnFailure", initContainers=[counting("init")], containers=containers
        ),
        counting_pod("once", tmp_path, restartPolicy="Never"),
    )
    wait_container(api, "job", lambda status: status["state"]["terminated"], "done")
    api.wait_phase("once", "Succeeded")
    running = {"job": "busy", "static-node": "static"}
    for pod, name in running.items():
        wait_restarted(api, pod, 0, name)
        wait_log(api, pod, "1\n", container=name)
    for count in 1, 2:
        reboot(server)
        for pod, name in running.items():
            assert wait_restarted(api, pod, count, name)["lastState"]["terminated"]["exitCode"] == 137
            wait_log(api, pod, f"{count + 1}\n", container=name)
            assert api.logs(pod, container=name, previous=True) == f"{count}\n"
        assert runs("init", "done", "once") == [count + 1, 1, 1]
        assert api.logs("job", container="done") == api.logs("once") == "1\n"
    server.kill()  # now the pod has a sandbox, which has no record of the completed container
    server.start()
    (tmp_path / "end").touch()
    assert container_status(api.wait_phase("job", "Succeeded"), "done")["restartCount"] == 0
    assert runs("done", "busy") == [1, 3]
    (server.files / "static/pod.json").unlink()


@pytest.mark.isolated
def test_a_restart_keeps_the_times_of_a_static_pod(server, api, tmp_path):
    static = counting_pod("static", tmp_path, "until test -e /v/end; do sleep 0.2; done; rm /v/end")
    static["metadata"]["namespace"] = api.namespace
    (server.files / "static/pod.json").write_text(json.dumps(static))

    def times(pod):
        unchanged = [one for one in pod["status"]["conditions"] if one["type"] in ("PodScheduled", "Initialized")]
        return pod["status"]["startTime"], {one["type"]: one["lastTransitionTime"] for one in unchanged}

    before = times(api.wait_ready("static-node"))
    server.kill()
    time.sleep(1)  # the times are in seconds
    server.start()
    (tmp_path / "end").touch()
    wait_restarted(api, "static-node", 1, "static")
    assert times(api.get("pod", "static-node")) == before


@pytest.mark.isolated
def test_finished_pod_keeps_only_its_status_and_logs(server, api, tmp_path):
    def check_is_kept():
        assert api.logs("twice", container="twice") == "2\n"
        assert api.logs("twice", container="twice", previous=True) == api.logs("twice", container="init") == "1\n"
        with pytest.raises(AssertionError, match="previous terminated container"):
            api.logs("twice", container="init", previous=True)
        assert api.get("pod", "twice")["status"] == finished["status"]

    def files():
        return [*pathlib.Path("/var/log/pods").glob(api.namespace + "_*"), *server.data.glob("kubelet/terminated/*")]

    spec = {"restartPolicy": "OnFailure", "initContainers": [counting("init")]}
    api.create(counting_pod("twice", tmp_path, "test $(wc -l < /v/twice) = 2", **spec))
    api.create(counting_pod("held", tmp_path, restartPolicy="Never", metadata={"finalizers": ["example.com/hold"]}))
    finished = api.wait_phase("twice", "Succeeded")
    api.wait_phase("held", "Succeeded")
    wait_equal(lambda: {kind for kind, n in traces_of_pods(server).items() if n} - {"mounts"}, set())
    check_is_kept()
    assert len(files()) == 4
    api.delete("pod", "held", wait=False)
    wait_equal(lambda: len(files()), 2)
    server.kill()
    server.start()
    wait_log(api, "twice", "2\n", container="twice")
    check_is_kept()
    api.expect(200, "DELETE", api.path("pod", "twice") + "?gracePeriodSeconds=0")
    wait_equal(files, [])


def test_end_of_a_pod_is_not_synced_if_the_api_stores_it(server, api, tmp_path):
    def syncs_of(name):
        with server.traced("-y", "--trace=fsync,fdatasync") as trace:
            uid = api.create(counting_pod(name, tmp_path, restartPolicy="Never"))["metadata"]["uid"]
            api.wait_phase(name, "Succeeded")
            wait_for("the pod's cleanup", lambda: not (server.data / "kubelet/pods" / uid).exists())
        assert (server.data / "kubelet/terminated" / uid).exists()
        syncs = [line for line in text_of(trace).splitlines() if uid in line]
        assert len(syncs) <= 1
        return syncs

    assert any(not syncs_of(f"short-{i}") for i in range(10))  # it is synced if the API takes a second


def test_previous_log_during_a_back_off_is_that_of_the_last_run(api, tmp_path):
    api.create(counting_pod("crash", tmp_path, "exit 1"))
    wait_container(api, "crash", lambda status: status["state"]["waiting"]["reason"] == "CrashLoopBackOff")
    wait_for("the log", lambda: log_of(api, "crash", previous=True) == f"{len(text_of(tmp_path / 'crash'))}\n")


def test_address_has_one_owner_after_a_reboot(server, api, tmp_path):
    api.create(busybox_pod("finished", "true", restartPolicy="Never"), counting_pod("stuck", tmp_path, "sleep 1000"))
    api.wait_phase("finished", "Succeeded")
    api.wait("pod", "stuck", lambda pod: pod["status"]["podIP"])
    wait_log(api, "stuck", "1\n")
    shutil.rmtree(tmp_path)  # so that it gets no new sandbox
    reboot(server)
    api.wait("pod", "stuck", lambda pod: not pod["status"].get("podIP"))
    with pytest.raises(AssertionError, match="has ended"):
        api.get("pod", "finished", subresource="proxy/")


def test_stopped_node_keeps_the_images_of_its_containers(server, api):
    start_pods(api, busybox_pod("user"))
    server.kill()
    assert "used by a container" in server.skiff("image", "rm", BUSYBOX, ok=False).stderr
    server.start()


def test_flood_leaves_the_last_lines_within_the_limits(api):
    api.create(busybox_pod("flood", "seq 200000", restartPolicy="Never"))
    uid = api.wait_phase("flood", "Succeeded")["metadata"]["uid"]
    sizes = [path.stat().st_size for path in pathlib.Path("/var/log/pods").glob(f"{api.namespace}_flood_{uid}/box/*")]
    assert len(sizes) == 3 and max(sizes) <= 100 * 1024
    numbers = list(map(int, api.logs("flood").split()))
    assert numbers == list(range(numbers[0], 200001))
