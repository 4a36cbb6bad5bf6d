"""A StatefulSet, a DaemonSet, Jobs, a CronJob and a ReplicationController with real pods."""
import pytest

from clusters import wait_for_kubelet
from common import wait_equal
from manifests import busybox_pod, manifest


def workload(kind, name, version="apps/v1", **spec):
    template = {"metadata": {"labels": {"app": name}}, "spec": busybox_pod(name)["spec"]}
    return manifest(
        kind, name, version, spec={"selector": {"matchLabels": {"app": name}}, "template": template, **spec}
    )


def job(name, script, **spec):
    template = {"spec": busybox_pod(name, script, restartPolicy="Never")["spec"]}
    return manifest("Job", name, "batch/v1", spec={"template": template, **spec})


def cron_job(**spec):
    template = {"spec": job("tick", "true")["spec"]}
    return manifest("CronJob", "tick", "batch/v1", spec={"schedule": "* * * * *", "jobTemplate": template, **spec})


DB, AGENT = workload("StatefulSet", "db", serviceName="db", replicas=3), workload("DaemonSet", "agent")


@pytest.fixture(autouse=True)
def nothing_is_left(api):
    yield
    for kind in "statefulset", "daemonset", "rc", "cronjob", "job":
        api.expect(200, "DELETE", api.path(kind), {"propagationPolicy": "Background"})
    for kind in "statefulset", "daemonset", "rc", "cronjob", "job", "pod", "controllerrevision":
        api.wait_list(kind, lambda objects: not objects)


@pytest.fixture
def kubectl(server, api):
    return lambda *args: server.kubectl("-n", api.namespace, *args).stdout


def uids(api, app):
    pods = (pod["metadata"] for pod in api.list("pod", labelSelector=f"app={app}"))
    return {pod["name"]: pod["uid"] for pod in pods if "deletionTimestamp" not in pod}


def test_pods_and_counts_are_correct_after_a_kill_during_jobs_and_an_update(server, api, kubectl):
    api.create(DB, AGENT, workload("ReplicationController", "old", "v1", replicas=2, selector={"app": "old"}))
    api.wait_rollout("statefulset", "db")
    api.wait_rollout("daemonset", "agent")
    wait_equal(lambda: len(uids(api, "old")), 2)
    agent = uids(api, "agent")
    assert list(uids(api, "db")) == ["db-0", "db-1", "db-2"] and len(agent) == 1

    script = "echo index $JOB_COMPLETION_INDEX on $(hostname)"
    api.create(job("count", "sleep 0.5", completions=8, parallelism=2))
    api.create(job("map", script, completionMode="Indexed", completions=3, parallelism=3))
    kubectl("set", "env", "statefulset/db", "GENERATION=2")
    api.wait_list("pod", labelSelector="job-name=count", fieldSelector="status.phase=Succeeded")
    server.kill()
    server.start()

    status = api.wait_condition("job", "count", "Complete")["status"]
    assert status["succeeded"] == 8 and not status.get("failed")
    assert [pod["status"]["phase"] for pod in api.list("pod", labelSelector="job-name=count")] == ["Succeeded"] * 8
    assert api.wait_condition("job", "map", "Complete")["status"]["completedIndexes"] == "0-2"
    wait_for_kubelet(server, server)  # the Jobs may have finished before the kill
    logs = sorted(map(api.logs, api.names("pod", labelSelector="job-name=map")))
    assert logs == [f"index {i} on map-{i}\n" for i in range(3)]
    kubectl("rollout", "status", "statefulset/db")
    assert list(uids(api, "db")) == ["db-0", "db-1", "db-2"]
    assert uids(api, "agent") == agent and len(uids(api, "old")) == 2
    kubectl("scale", "statefulset/db", "--replicas=1")
    wait_equal(lambda: list(uids(api, "db")), ["db-0"])


@pytest.mark.parametrize("one", [DB, AGENT], ids=lambda one: one["kind"])
def test_an_update_is_undone(api, kubectl, one):
    target = one["kind"], api.create(one)["metadata"]["name"]
    api.wait_rollout(*target)
    kubectl("set", "env", *target, "GENERATION=2")
    api.wait_rollout(*target)
    assert len(kubectl("rollout", "history", *target).strip().splitlines()) >= 4
    kubectl("rollout", "undo", *target)
    kubectl("rollout", "status", *target)
    assert not api.get(*target)["spec"]["template"]["spec"]["containers"][0].get("env")


@pytest.mark.full
def test_a_schedule_runs_after_a_kill(server, api):
    api.create(cron_job())
    server.kill()
    server.start()
    api.wait_list("job", lambda jobs: any(one["status"].get("succeeded") == 1 for one in jobs))


def test_a_suspended_cron_job_can_be_run_by_hand(api, kubectl):
    api.create(cron_job(suspend=True))
    kubectl("create", "job", "by-hand", "--from=cronjob/tick")
    api.wait_condition("job", "by-hand", "Complete")
