"""Scheduler customization: KubeSchedulerConfiguration profiles, an extender and a second scheduler,
with explanations from `skiff why`."""
import http.server
import json
import sys
import threading

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()

CONFIG = """
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
leaderElection: {leaderElect: false}
podMaxBackoffSeconds: 1
profiles:
- schedulerName: default-scheduler
- schedulerName: packed
  pluginConfig:
  - name: NodeResourcesFit
    args: {scoringStrategy: {type: MostAllocated}}
  - name: NodeAffinity
    args:
      addedAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: packed, operator: Exists}]}]
extenders:
- urlPrefix: http://127.0.0.1:18888/scheduler
  filterVerb: filter
  prioritizeVerb: prioritize
  preemptVerb: preempt
  weight: 1
  nodeCacheCapable: true
  managedResources: [{name: example.com/licence, ignoredByScheduler: true}]
"""

POD = """
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  schedulerName: SCHEDULER
  terminationGracePeriodSeconds: 0
  containers: [{name: c, image: skiff/demo, resources: RESOURCES}]
"""


class Licences(http.server.BaseHTTPRequestHandler):
    """An extender: nodes fit as long as it has licences."""

    left = 0
    agrees_to_victims = False

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        names = body.get("NodeNames")
        if self.path.endswith("/preempt"):
            response = {"NodeNameToMetaVictims": body["NodeNameToMetaVictims"] if Licences.agrees_to_victims else {}}
        elif self.path.endswith("/prioritize"):
            response = [{"Host": name, "Score": 10} for name in names]
        elif Licences.left > 0:
            response = {"NodeNames": names, "Error": ""}
        else:
            response = {"NodeNames": [], "FailedNodes": {name: "no licence is left" for name in names}, "Error": ""}
        text = json.dumps(response).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_):
        pass


cluster = Cluster()
config = cluster.data / "scheduler.yaml"
config.write_text(CONFIG)
cluster.flags = ["--scheduler-config", str(config)]


def run(name, scheduler="default-scheduler", resources="{}", more=""):
    text = POD.replace("NAME", name).replace("SCHEDULER", scheduler).replace("RESOURCES", resources)
    cluster.kubectl("apply", "-f", "-", stdin=text + more)


def node_of(name):
    return cluster.json("get", "pod", name)["spec"].get("nodeName")


def unschedulable_message(name):
    conditions = cluster.json("get", "pod", name)["status"].get("conditions", [])
    return next((c.get("message", "") for c in conditions if c["type"] == "PodScheduled"), "")


def why(name, *flags):
    return cluster.skiff_command(
        "why", name, *flags, "--kubeconfig", str(cluster.kubeconfig), "--scheduler-config", str(config)
    ).stdout


def start():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 18888), Licences)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster.start()
    wait_for(
        "the service account", lambda: cluster.kubectl("get", "serviceaccount", "default", ok=False).returncode == 0
    )
    wait_for("a node", lambda: cluster.json("get", "nodes")["items"])


def profiles_have_their_own_rules():
    run("plain")
    run("packed", "packed")
    wait_for("the plain pod's node", lambda: node_of("plain"))
    wait_for("the reason", lambda: "scheduler-enforced node affinity" in unschedulable_message("packed"))
    assert "NodeAffinity" in why("packed")
    node = node_of("plain")
    cluster.kubectl("label", "node", node, "packed=yes")
    wait_for("the packed pod's node", lambda: node_of("packed") == node)
    # Without the flag, the scheduling is left out while the pod has another problem.
    text = why("packed", "--all-nodes")
    assert f"is on {node}" in text


def explains_an_unschedulable_pod():
    run("big", resources="{requests: {cpu: '1000'}}")
    wait_for("the reason", lambda: "Insufficient cpu" in unschedulable_message("big"))
    text = why("big")
    assert "Insufficient cpu (the pod requests 1k cpu" in text


def an_extender_affects_placement():
    run("licensed", resources="{requests: {example.com/licence: 1}, limits: {example.com/licence: 1}}")
    wait_for("the reason", lambda: "no licence is left" in unschedulable_message("licensed"))
    Licences.left = 1
    # The new licence causes no cluster event, so a pod update triggers the retry.
    cluster.kubectl("label", "pod", "licensed", "try=again")
    wait_for("the licensed pod's node", lambda: node_of("licensed"))


def an_extender_agrees_to_victims_or_not():
    cluster.kubectl("create", "priorityclass", "high", "--value=10")
    port = ", ports: [{containerPort: 80, hostPort: 18080}]"
    run("victim", resources="{}" + port)
    wait_for("the victim's node", lambda: node_of("victim"))
    run("urgent", resources="{limits: {example.com/licence: 1}}" + port, more="  priorityClassName: high\n")
    wait_for("the reason", lambda: "No victims that the extenders agree to" in unschedulable_message("urgent"))
    assert node_of("victim"), "the victim has gone all the same"
    Licences.agrees_to_victims = True
    cluster.kubectl("label", "pod", "urgent", "try=again")
    wait_for("the urgent pod's node", lambda: node_of("urgent"))


def another_scheduler_places_its_pods():
    run("foreign", "mine")
    node = node_of("plain")
    binding = {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": "foreign"},
        "target": {"apiVersion": "v1", "kind": "Node", "name": node},
    }
    assert node_of("foreign") is None, "somebody else has placed it"
    cluster.kubectl(
        "create", "--raw", "/api/v1/namespaces/default/pods/foreign/binding", "-f", "-", stdin=json.dumps(binding)
    )
    wait_for("the pod", lambda: node_of("foreign") == node)


def a_wrong_configuration_is_one_line():
    config.write_text(CONFIG.replace("MostAllocated", "Best"))
    done = cluster.skiff_command(
        "server", "--data-dir", str(cluster.data / "other"), "--scheduler-config", str(config), ok=False, timeout=20
    )
    assert done.returncode == 1 and "unknown type Best" in done.stderr and done.stderr.count("\n") == 1, done.stderr


sys.exit(
    harness.run_steps(
        "scheduling",
        [
            start,
            profiles_have_their_own_rules,
            explains_an_unschedulable_pod,
            an_extender_affects_placement,
            an_extender_agrees_to_victims_or_not,
            another_scheduler_places_its_pods,
            a_wrong_configuration_is_one_line,
        ],
        cluster,
    )
)
