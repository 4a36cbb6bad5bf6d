"""Runs the same commands with `skiff kubectl` and kubectl in two namespaces. Output and exit codes
must match, except as explained in DIFFERENT."""
import difflib
import os
import re
import subprocess

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()

WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web, tier: front}}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: web, image: skiff/demo, imagePullPolicy: Never, ports: [{containerPort: 8080, name: http}]}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, labels: {tier: front}}
data: {a: "1", b: "<two> & three"}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: boats.example.com}
spec:
  group: example.com
  names: {kind: Boat, plural: boats, singular: boat, shortNames: [bt]}
  scope: Namespaced
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, description: It floats.,
    properties: {spec: {type: object, properties: {crew: {type: integer, description: How many.}}}}}}}]
"""
SETS = "\n---\n".join(
    f"""
apiVersion: apps/v1
kind: {kind}
metadata: {{name: {name}}}
spec:
  selector: {{matchLabels: {{app: {name}}}}}
  template: {{metadata: {{labels: {{app: {name}}}}}, spec: {{containers: [{{name: c, image: skiff/demo}}]}}}}
"""
    for kind, name in (("DaemonSet", "each"), ("StatefulSet", "row"))
)
BOAT = "apiVersion: example.com/v1\nkind: Boat\nmetadata: {name: ark}\nspec: {crew: 8}\n"

# Described objects have one key, because older kubectl versions print keys in random order. Commands run in order,
# one per line, and share state. A line "stdin:NAME" sets the next command's input.
COMMANDS = r"""
get deployments
get deploy web -o wide
get deploy web -o name
get deployments.apps web --no-headers
get deploy,cm -l tier=front
get cm settings -o json
get cm settings -o yaml
get cm -o name
get cm settings -o jsonpath={.data.a}
get cm -o jsonpath={range_.items[*]}{.metadata.name}{"\n"}{end}
get deploy web -o jsonpath={.spec.template.spec.containers[*].name}
get cm -o custom-columns=NAME:.metadata.name,A:.data.a,NONE:.data.zzz
get cm --sort-by=.metadata.name
get cm --show-labels
get cm -L tier,app
get cm nothing
create configmap single --from-literal=a=<two>
describe cm single
get cm nothing --ignore-not-found
get gizmos
get secrets
get pods -l app=web --no-headers -o custom-columns=P:.status.phase
get nodes -o name
get ns default -o name
get --raw /readyz
get cm settings nothing -o name
get deploy/web cm/settings -o name
get cm settings -o nonsense
label cm settings a=b
label cm settings a=c
label cm settings a=c --overwrite
label cm settings a=c
label cm settings a-
label cm settings zzz-
label cm settings --list
label cm -l tier=front x=y
label cm --all q=r --dry-run=client
annotate cm settings note=hello
annotate cm settings note=bye
annotate cm settings note-
scale deploy web --replicas=2
scale deploy/web --replicas=1 --current-replicas=2
scale deploy/web --replicas=1 --current-replicas=7
rollout status deploy/web --timeout=30s
set image deploy/web web=skiff/demo:other
set image deploy/web web=skiff/demo
set image deploy/web nobody=x
set env deploy/web GREETING=hi
set env deploy/web --list
set resources deploy/web --limits=cpu=100m
set serviceaccount deploy web default
rollout pause deploy/web
rollout resume deploy/web
rollout restart deploy/web
rollout status deploy/web --timeout=40s
rollout history deploy/nothing
stdin:sets create -f -
rollout status ds/each
rollout status sts/row
set env ds/each sts/row A=b
rollout status ds/each
rollout status sts/row
rollout history ds/each
rollout undo sts/row --dry-run=server
rollout history sts/row
rollout undo sts/row --to-revision=9
rollout undo ds/each
get ds/each sts/row -o jsonpath={..env}
stdin:sets rollout status -f -
rollout restart deploy -l tier=none
rollout restart ds
create ingress i --class=c --rule=a/b*=s:80,tls=x --rule=a/=t:web --rule=/*=s:1 --dry-run=client -o yaml
create cronjob yearly --image=b --schedule=@yearly
create job j --from=cronjob/yearly --dry-run=server -o jsonpath={.metadata.annotations}{..image}{..ownerReferences..name}
describe cronjob yearly
patch cm settings -p {"data":{"c":"3"}}
patch cm settings --type=merge -p {"data":{"c":null}}
patch cm settings --type=json -p [{"op":"add","path":"/data/d","value":"4"}]
patch cm settings --type=json -p [{"op":"add","path":"/data/e","value":"5"}] --dry-run=client -o jsonpath={.data.e}
create configmap made --from-literal=x=1 --from-literal=y=a,b
create configmap made --from-literal=x=1
create secret generic hidden --from-literal=pass=word
create secret generic hidden2 --from-literal=pass=word --dry-run=client -o yaml
create namespace elsewhere --dry-run=client -o yaml
create deployment d --image=nginx:1 --port=80 --replicas=2 --dry-run=client -o yaml
create deployment d --image=a --image=b/c:2 --dry-run=client -o json
create service clusterip s --tcp=80:8080 --dry-run=client -o yaml
create service nodeport s --tcp=443 --dry-run=client -o yaml
create job j --image=busybox --dry-run=client -o yaml -- echo hi
create cronjob c --image=busybox --schedule=@daily --dry-run=client -o yaml
create role r --verb=get,list --resource=pods,deployments.apps --dry-run=client -o yaml
create rolebinding rb --role=r --user=jane --serviceaccount=x:y --dry-run=client -o yaml
create clusterrole cr --verb=get --non-resource-url=/healthz --dry-run=client -o yaml
create serviceaccount robot
create quota q --hard=pods=3 --dry-run=client -o yaml
create poddisruptionbudget p --selector=a=b --min-available=1 --dry-run=client -o yaml
create priorityclass pc --value=10 --dry-run=client -o yaml
run one --image=skiff/demo --dry-run=client -o yaml
run one --image=skiff/demo --port=80 --env=A=b --labels=x=y --dry-run=client -o yaml -- demo --port 80
run one --image=skiff/demo --image-pull-policy=Never
run one --image=skiff/demo
expose deploy web --port=80 --target-port=8080
expose deploy web --name=web2 --dry-run=client -o yaml
wait --for=condition=Ready pod/one --timeout=30s
wait --for=condition=available deploy/web --timeout=30s
wait --for=jsonpath={.status.phase}=Running pod/one
wait --for=condition=Never deploy/web --timeout=0s
wait --for=delete pod/nobody
exec one -- /skiff demo --help
exec one -- /skiff nonsense
logs one
logs one --tail=1
logs nobody
autoscale deploy web --max=3
stdin:boat apply -f -
stdin:boat apply -f -
stdin:boat diff -f -
stdin:boat replace -f -
stdin:boat replace -f - --force --dry-run=server
delete boat ark --dry-run=server
get boats
get bt ark -o jsonpath={.spec.crew}
explain boats.spec
explain boats
explain cm.data
explain nothing
auth can-i get pods
auth whoami
api-versions
api-resources --api-group=example.com
cordon nobody
taint nodes nobody a=b:NoSchedule
config current-context
delete pod one --grace-period=0
delete cm made settings
delete cm nothing
delete cm nothing --ignore-not-found
delete boat ark
stdin:boat delete -f - --ignore-not-found
delete deploy --all
get deploy
frobnicate
"""

# Intended differences, with their reasons.
DIFFERENT = {
    "get cm settings -o nonsense": "skiff has fewer formats, and names those",
    "create deployment d --image=a --image=b/c:2 --dry-run=client -o json": "the same members, in another order",
    "frobnicate": "skiff says where there is more",
}


def normal(text, namespace):
    text = text.replace(namespace, "NS")
    text = re.sub(r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b", "UID", text)
    text = re.sub(r'(resourceVersion"?: )"\d+"', r"\1N", text)
    text = re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z", "TIME", text)
    text = re.sub(r"\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d [+-]\d{4}", "TIME", text)
    text = re.sub(r"/tmp/(LIVE|MERGED)-\w+", r"\1", text)
    text = re.sub(r"\b(\d+m)?\d+s\b", "AGE", text)
    text = re.sub(r"10\.43\.\d+\.\d+", "IP", text)
    # Rollout progress messages depend on timing.
    text = re.sub(r"(Waiting for [^\n]*\n)+", "", text)
    text = re.sub(r" +", " ", text)  # columns are as wide as the ages in them
    if harness.KUBECTL < "1.34":  # older ones print an empty member, and do not say what they delete from
        text = re.sub(r"^Time Zone: +<unset>\n", "", text, flags=re.M)  # and do not describe this field
        text = re.sub(r"metadata:\n creationTimestamp: null\n (spec|template):", r"metadata: {}\n \1:", text)
        text = text.replace(" creationTimestamp: null\n", "").replace(" deleted from NS namespace", " deleted")
        text = re.sub(r"\n\n+", "\n", text)  # and leave other lines free
    return text


def run(program, namespace, line, data):
    args = [word.replace("range_", "range ") for word in line.split()]
    env = dict(os.environ, KUBECONFIG=str(cluster.kubeconfig), TERM="dumb")
    split = args.index("--") if "--" in args else len(args)
    args[split:split] = ["-n", namespace]
    done = subprocess.run(
        program + args, capture_output=True, text=True, errors="replace", env=env, input=data, timeout=60
    )
    return done.returncode, normal(done.stdout, namespace), normal(done.stderr, namespace)


def start():
    cluster.start()
    cluster.kubectl("apply", "-f", "-", stdin=WEB.split("---")[2])
    for namespace in ("theirs", "ours00"):
        cluster.kubectl("create", "namespace", namespace)
        cluster.kubectl("apply", "-n", namespace, "-f", "-", stdin="---".join(WEB.split("---")[:2]))
    for namespace in ("theirs", "ours00"):
        cluster.kubectl("rollout", "status", "-n", namespace, "deploy/web", "--timeout=60s")
    wait_for("the custom resource", lambda: cluster.kubectl("get", "boats", ok=False).returncode == 0)


def output_matches_kubectl():
    wrong = []
    count = 0
    for line in COMMANDS.strip().splitlines():
        data = None
        if line.startswith("stdin:"):
            name, line = line.removeprefix("stdin:").split(" ", 1)
            data = {"boat": BOAT, "sets": SETS}[name]
        count += 1
        theirs = run([str(harness.tools_dir() / "kubectl")], "theirs", line, data)
        ours = run([cluster.skiff, "kubectl"], "ours00", line, data)
        same = theirs == ours
        if same == (line not in DIFFERENT):
            continue
        if same:
            wrong.append(f"{line}: says the same now: take it out of DIFFERENT")
            continue
        text = []
        for name, a, b in (("stdout", theirs[1], ours[1]), ("stderr", theirs[2], ours[2])):
            text += difflib.unified_diff(
                a.splitlines(), b.splitlines(), f"kubectl {name}", f"skiff {name}", lineterm="", n=1
            )
        wrong.append(f"{line}: exit codes {theirs[0]}, {ours[0]}\n" + "\n".join(text[:40]))
    print(f"     {count} commands, {len(wrong)} not as expected")
    assert not wrong, "\n\n".join(wrong)


def a_short_command_is_no_failure():
    code, output, stderr = run(
        [cluster.skiff, "kubectl"],
        "ours00",
        "run short --image=skiff/demo --restart=Never --rm -i --command -- /skiff version",
        "",
    )
    assert code == 0 and "deleted" in output, output + stderr


def dependents_are_deleted_only_on_request():
    def delete(cascade):
        return run([cluster.skiff, "kubectl"], "ours00", f"delete cm parent --cascade={cascade} --wait=false", "")[0]

    cluster.kubectl("create", "-n", "ours00", "configmap", "parent")
    uid = cluster.json("get", "-n", "ours00", "cm", "parent")["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "parent", "uid": uid}
    metadata = {"name": "child", "namespace": "ours00", "ownerReferences": [owner]}
    cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    assert delete("orphans") != 0, "a misspelled policy was accepted"
    assert delete("false") == 0, "kubectl's older name for orphan was refused"
    wait_for(
        "an orphan", lambda: not cluster.json("get", "-n", "ours00", "cm", "child")["metadata"].get("ownerReferences")
    )


def built_in_kinds_win_over_custom_ones():
    crd = WEB.split("---")[2].replace("boat", "service").replace("Boat", "Service").replace("[bt]", "[ksvc]")
    cluster.kubectl("apply", "-f", "-", stdin=crd)
    wait_for("discovery", lambda: run([cluster.skiff, "kubectl"], "default", "get ksvc", "")[0] == 0)
    result = run([cluster.skiff, "kubectl"], "default", "get services,boats -o name", "")
    assert "service/kubernetes" in result[1], str(result)


def an_empty_type_is_refused():
    for words in ["explain", ""], ["explain", ".spec"], ["logs", "/a"]:
        result = run([cluster.skiff, "kubectl", *words], "default", "", "")
        assert result[0] == 1 and "resource type" in result[2], str(result)


def delete_times_out():
    for name in "held-a", "held-b":
        metadata = {"name": name, "namespace": "ours00", "finalizers": ["example.com/hold"]}
        cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    code, out, errors = run([cluster.skiff, "kubectl"], "ours00", "delete cm held-a held-b --timeout=200ms", "")
    assert code == 1 and out.count("deleted") == 2 and "timed out" in errors, out + errors


def skiff_kubectl(line, data=""):
    """Returns the output and the errors."""
    return "".join(run([cluster.skiff, "kubectl"], "ours00", line, data)[1:])


def create_idle_pod(name, app, env=(), **spec):
    metadata = {"name": name, "namespace": "ours00", "labels": {"app": app}}
    spec.update(schedulerName="none", containers=[{"name": "a", "image": "a", "env": env}])
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})


def a_forced_replacement_waits_for_the_deletion():
    output = skiff_kubectl(
        "replace --force --timeout=200ms -f -", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: held-a}"
    )
    assert "timed out" in output


def logs_prefers_a_scheduled_pod():
    cluster.kubectl("create", "-n", "ours00", "service", "clusterip", "idle", "--tcp=80")
    create_idle_pod("idle-a", "idle")
    create_idle_pod("idle-b", "idle", nodeName="absent")
    output = skiff_kubectl("logs service/idle")
    assert "using pod/idle-b" in output


def immediate_deletion_requires_force():
    create_idle_pod("bound", "bound", nodeName="unreachable")
    skiff_kubectl("delete pod bound --grace-period=0 --wait=false")
    metadata = cluster.json("get", "-n", "ours00", "pod", "bound")["metadata"]
    assert metadata["deletionGracePeriodSeconds"] == 1, metadata


def describe_resolves_labels_in_variables():
    create_idle_pod(
        "env", "blue", [{"name": "APP", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['app']"}}}]
    )
    output = skiff_kubectl("describe pod env")
    assert "APP: blue" in output


STEPS = [
    start,
    output_matches_kubectl,
    a_short_command_is_no_failure,
    dependents_are_deleted_only_on_request,
    built_in_kinds_win_over_custom_ones,
    an_empty_type_is_refused,
    delete_times_out,
    a_forced_replacement_waits_for_the_deletion,
    logs_prefers_a_scheduled_pod,
    immediate_deletion_requires_force,
    describe_resolves_labels_in_variables,
]
raise SystemExit(harness.run_steps("kubectl verbs", STEPS, cluster))
