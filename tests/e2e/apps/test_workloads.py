"""Workload controllers, with a real kubectl: a StatefulSet, a DaemonSet, Jobs, a CronJob and a
ReplicationController. The server is killed while they run; afterwards every pod and every count
must be correct."""
import sys

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
IMAGE = "busybox:e2e"

POD = f"""
    metadata: {{labels: {{app: NAME}}}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - {{name: c, image: "{IMAGE}", command: [sleep, "100000"]}}
"""

LASTING = (
    """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  replicas: 3
  selector: {matchLabels: {app: db}}
  template:"""
    + POD.replace("NAME", "db")
    + """
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:"""
    + POD.replace("NAME", "agent")
    + """
---
apiVersion: v1
kind: ReplicationController
metadata: {name: old}
spec:
  replicas: 2
  selector: {app: old}
  template:"""
    + POD.replace("NAME", "old")
)

JOB_POD = f"""
      spec:
        restartPolicy: Never
        terminationGracePeriodSeconds: 0
        containers: [{{name: c, image: "{IMAGE}", command: COMMAND}}]
"""

JOBS = (
    """
apiVersion: batch/v1
kind: Job
metadata: {name: count}
spec:
  completions: 8
  parallelism: 2
  template:"""
    + JOB_POD.replace("COMMAND", "[sleep, '0.5']").replace("\n  ", "\n")
    + """
---
apiVersion: batch/v1
kind: Job
metadata: {name: map}
spec:
  completionMode: Indexed
  completions: 3
  parallelism: 3
  template:"""
    + JOB_POD.replace("COMMAND", "[sh, -c, 'echo index $JOB_COMPLETION_INDEX on $(hostname)']").replace("\n  ", "\n")
    + """
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: tick}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec:
      template:"""
    + JOB_POD.replace("COMMAND", "['true']").replace("\n  ", "\n    ")
)


def pods(selector):
    return cluster.json("get", "pods", "-l", selector)["items"]


def names(selector):
    return sorted(p["metadata"]["name"] for p in pods(selector) if "deletionTimestamp" not in p["metadata"])


def uids(selector):
    return {p["metadata"]["name"]: p["metadata"]["uid"] for p in pods(selector)}


def start_server():
    cluster.start()
    archive = cluster.data / "busybox.tar"
    harness.docker_archive(archive, IMAGE, ["sleep", "1"])
    cluster.image("import", str(archive))
    wait_for(
        "the service account", lambda: cluster.kubectl("get", "serviceaccount", "default", ok=False).returncode == 0
    )


def one_of_each():
    cluster.kubectl("apply", "-f", "-", stdin=LASTING)
    for what in ("statefulset/db", "daemonset/agent"):
        cluster.kubectl("rollout", "status", what, "--timeout=60s")
    assert names("app=db") == ["db-0", "db-1", "db-2"]
    assert len(names("app=agent")) == 1, str(names("app=agent"))
    wait_for("two replicas", lambda: len(names("app=old")) == 2)


def killed_in_the_middle():
    """While a job counts and a StatefulSet is half way through an update."""
    before = uids("app=agent")
    cluster.kubectl("apply", "-f", "-", stdin=JOBS)
    cluster.kubectl("set", "env", "statefulset/db", "GENERATION=2")
    wait_for(
        "some of the job's pods", lambda: any(p["status"].get("phase") == "Succeeded" for p in pods("job-name=count"))
    )
    cluster.kill()
    cluster.start()
    cluster.kubectl("wait", "--for=condition=complete", "job/count", "job/map", "--timeout=60s")
    status = cluster.json("get", "job", "count")["status"]
    assert status["succeeded"] == 8 and not status.get("failed"), str(status)
    ended = [p["status"]["phase"] for p in pods("job-name=count")]
    assert ended == ["Succeeded"] * 8, f"pods of the job: {ended}"
    cluster.kubectl("rollout", "status", "statefulset/db", "--timeout=60s")
    assert names("app=db") == ["db-0", "db-1", "db-2"]
    assert uids("app=agent") == before, "the daemon's pod was replaced"
    assert len(names("app=old")) == 2, str(names("app=old"))


def indexes_have_names():
    status = cluster.json("get", "job", "map")["status"]
    assert status["completedIndexes"] == "0-2", str(status)
    logs = sorted(cluster.kubectl("logs", p["metadata"]["name"]).stdout.strip() for p in pods("job-name=map"))
    assert logs == [f"index {i} on map-{i}" for i in range(3)]


def schedules_keep_running():
    def done():
        jobs = [j for j in cluster.json("get", "jobs")["items"] if j["metadata"]["name"].startswith("tick-")]
        return [j for j in jobs if j["status"].get("succeeded") == 1]

    wait_for("a run", done, 75, 0.5)
    cluster.kubectl("patch", "cronjob", "tick", "-p", '{"spec": {"suspend": true}}')
    cluster.kubectl("create", "job", "by-hand", "--from=cronjob/tick")
    cluster.kubectl("wait", "--for=condition=complete", "job/by-hand", "--timeout=30s")


def undone_and_scaled():
    for what in ("statefulset/db", "daemonset/agent"):
        cluster.kubectl("set", "env", what, "GENERATION=3")
        cluster.kubectl("rollout", "status", what, "--timeout=60s")
        history = cluster.kubectl("rollout", "history", what).stdout
        assert len(history.strip().splitlines()) >= 4, history
        cluster.kubectl("rollout", "undo", what)
        cluster.kubectl("rollout", "status", what, "--timeout=60s")
        values = cluster.kubectl("get", what, "-o", "jsonpath={.spec.template.spec.containers[0].env}").stdout
        assert '"3"' not in values
    cluster.kubectl("scale", "statefulset/db", "--replicas=1")
    wait_for("db-0 alone", lambda: names("app=db") == ["db-0"])


def nothing_is_left():
    cluster.kubectl("delete", "statefulset,daemonset,rc,job,cronjob", "--all", "--timeout=60s")
    wait_for("no pods", lambda: not cluster.json("get", "pods")["items"], 30)
    wait_for("no revisions", lambda: not cluster.json("get", "controllerrevisions")["items"], 30)


sys.exit(
    harness.run_steps(
        "workloads",
        [
            start_server,
            one_of_each,
            killed_in_the_middle,
            indexes_have_names,
            undone_and_scaled,
            schedules_keep_running,
            nothing_is_left,
        ],
        cluster,
    )
)
