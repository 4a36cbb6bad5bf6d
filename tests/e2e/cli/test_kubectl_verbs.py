"""Runs the same commands with `skiff kubectl` and kubectl in two namespaces. Output and exit codes
must match, except as explained in DIFFERENT."""
import functools
import re

import pytest

import tools
from common import KUBERNETES, SKIFF, run, wait_for
from manifests import busybox_pod, manifest, service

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
"""
BOATS = """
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

# Each paragraph is a test, and starts with its name. A prefix "stdin:NAME" sets a command's input.
# Described objects have one key, because older kubectl versions print keys in random order.
COMMANDS = r"""
get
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

labels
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

deployments
scale deploy web --replicas=2
scale deploy/web --replicas=1 --current-replicas=2
scale deploy/web --replicas=1 --current-replicas=7
rollout status deploy/web --timeout=90s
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
rollout status deploy/web --timeout=90s
rollout history deploy/nothing

sets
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

jobs-and-ingresses
create ingress i --class=c --rule=a/b*=s:80,tls=x --rule=a/=t:web --rule=/*=s:1 --dry-run=client -o yaml
create cronjob yearly --image=b --schedule=@yearly
create job j --from=cronjob/yearly --dry-run=server -o jsonpath={.metadata.annotations}{..image}{..ownerReferences..name}
describe cronjob yearly

patch-and-delete
patch cm settings -p {"data":{"c":"3"}}
patch cm settings --type=merge -p {"data":{"c":null}}
patch cm settings --type=json -p [{"op":"add","path":"/data/d","value":"4"}]
patch cm settings --type=json -p [{"op":"add","path":"/data/e","value":"5"}] --dry-run=client -o jsonpath={.data.e}
create configmap made --from-literal=x=1 --from-literal=y=a,b
create configmap made --from-literal=x=1
create secret generic hidden --from-literal=pass=word
delete cm made settings
delete cm nothing
delete cm nothing --ignore-not-found

generators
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

pods
run one --image=skiff/demo --dry-run=client -o yaml
run one --image=skiff/demo --port=80 --env=A=b --labels=x=y --dry-run=client -o yaml -- demo --port 80
run one --image=skiff/demo --image-pull-policy=Never
run one --image=skiff/demo
expose deploy web --port=80 --target-port=8080
expose deploy web --name=web2 --dry-run=client -o yaml
wait --for=condition=Ready pod/one --timeout=90s
wait --for=condition=available deploy/web --timeout=90s
wait --for=jsonpath={.status.phase}=Running pod/one
wait --for=condition=Never deploy/web --timeout=0s
wait --for=delete pod/nobody
exec one -- /skiff demo --help
exec one -- /skiff nonsense
logs one
logs one --tail=1
logs nobody
autoscale deploy web --max=3
delete pod one --grace-period=0
delete deploy --all
get deploy

custom-resources
stdin:boat apply -f -
stdin:boat apply -f -
stdin:boat diff -f -
stdin:boat replace -f -
stdin:boat replace -f - --force --dry-run=server
delete boat ark --dry-run=server
get boats
get bt ark -o jsonpath={.spec.crew}
delete boat ark
stdin:boat delete -f - --ignore-not-found

discovery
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
frobnicate
"""
SCRIPTS = {name: lines for name, *lines in map(str.splitlines, COMMANDS.strip().split("\n\n"))}
DEFAULT_TIER = "patch-and-delete", "pods", "custom-resources"

# Intended differences, with their reasons.
DIFFERENT = {
    "get cm settings -o nonsense": "skiff has fewer formats, and names those",
    "create deployment d --image=a --image=b/c:2 --dry-run=client -o json": "the same members, in another order",
    "frobnicate": "skiff says where there is more",
}


def normal(text, namespace, release):
    text = text.replace(namespace, "NS")
    text = re.sub(r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b", "UID", text)
    text = re.sub(r'(resourceVersion"?: )"\d+"', r"\1N", text)
    text = re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z", "TIME", text)
    text = re.sub(r"\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d [+-]\d{4}", "TIME", text)
    text = re.sub(r"/\S+/(LIVE|MERGED)-\w+", r"\1", text)
    text = re.sub(r"\b((\d+m)?\d+s|[2-9]m)\b", "AGE", text)
    text = re.sub(r"10\.43\.\d+\.\d+", "IP", text)
    # Rollout progress messages depend on timing.
    text = re.sub(r"(Waiting for [^\n]*\n)+", "", text)
    text = re.sub(r" +", " ", text)  # columns are as wide as the ages in them
    if release < "1.34":  # older ones print an empty member, and do not say what they delete from
        text = re.sub(r"^Time Zone: +<unset>\n", "", text, flags=re.M)  # and do not describe this field
        text = re.sub(r"metadata:\n creationTimestamp: null\n (spec|template):", r"metadata: {}\n \1:", text)
        text = text.replace(" creationTimestamp: null\n", "").replace(" deleted from NS namespace", " deleted")
        text = re.sub(r"\n\n+", "\n", text)  # and leave other lines free
    return text


@pytest.fixture(scope="module", autouse=True)
def boats(server):
    server.api.create(BOATS)
    server.api.wait_condition("crd", "boats.example.com", "Established")


def kubectl(server, program, namespace, line, *args, **options):
    words = [word.replace("range_", "range ") for word in line.split()] + list(args)
    end = words.index("--") if "--" in words else len(words)
    words[end:end] = ["-n", namespace]
    return run("env", f"KUBECONFIG={server.kubeconfig}", "TERM=dumb", *program, *words, errors="replace", **options)


@pytest.fixture
def built_in(server, api):
    return functools.partial(kubectl, server, [SKIFF, "kubectl"], api.namespace)


@pytest.mark.parametrize("release", [KUBERNETES, pytest.param("1.30", marks=pytest.mark.full)])
@pytest.mark.parametrize(
    "script", [s if s in DEFAULT_TIER else pytest.param(s, marks=pytest.mark.full) for s in SCRIPTS]
)
def test_output_matches_kubectl(server, script, release):
    suffix = f"{script}-{release.replace('.', '-')}"
    programs = {f"real-{suffix}": [tools.kubectl(release)], f"ours-{suffix}": [SKIFF, "kubectl"]}
    for namespace in programs:
        server.api.create_namespace(namespace)
        server.kubectl("apply", "-n", namespace, "-f", "-", input=WEB)
    for namespace in programs:
        server.api.wait("configmap", "kube-root-ca.crt", namespace=namespace)
        server.api.wait_rollout("deployment", "web", namespace=namespace)

    def result(namespace, line):
        source, line = re.fullmatch(r"(?:stdin:(\w+) )?(.*)", line).groups()
        data = {"boat": BOAT, "sets": SETS, None: None}[source]
        done = kubectl(server, programs[namespace], namespace, line, input=data, ok=False)
        return done.returncode, normal(done.stdout, namespace, release), normal(done.stderr, namespace, release)

    for line in SCRIPTS[script]:
        theirs, ours = (result(namespace, line) for namespace in programs)
        if line in DIFFERENT:
            assert ours != theirs, f"take it out of DIFFERENT: {line}"
        else:
            assert ours == theirs, line


def test_a_short_command_is_no_failure(built_in):
    line = "run short --image=skiff/demo --restart=Never --rm -i --command -- /skiff version"
    assert "deleted" in built_in(line, input="").stdout


def test_dependents_are_deleted_only_on_request(api, built_in):
    uid = api.create(manifest("ConfigMap", "parent"))["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "parent", "uid": uid}
    api.create(manifest("ConfigMap", "child", metadata={"ownerReferences": [owner]}))
    assert built_in("delete cm parent --cascade=orphans --wait=false", ok=False).returncode != 0
    built_in("delete cm parent --cascade=false --wait=false")  # kubectl's older name for orphan
    api.wait("configmap", "child", lambda child: not child["metadata"].get("ownerReferences"))


def test_built_in_kinds_win_over_custom_ones(api, built_in):
    api.create(service("web", "web", [{"port": 80}]))
    api.create(BOATS.replace("boat", "service").replace("Boat", "Service").replace("[bt]", "[ksvc]"))
    wait_for("discovery", lambda: built_in("get ksvc", ok=False).returncode == 0)
    assert "service/web" in built_in("get services,boats -o name").stdout
    api.delete("crd", "services.example.com")


@pytest.mark.parametrize("verb, argument", [("explain", ""), ("explain", ".spec"), ("logs", "/a")])
def test_an_empty_type_is_refused(built_in, verb, argument):
    done = built_in(verb, argument, ok=False)
    assert done.returncode == 1 and "resource type" in done.stderr


def test_deletion_and_forced_replacement_time_out(api, built_in):
    api.create(*(manifest("ConfigMap", name, metadata={"finalizers": ["example.com/hold"]}) for name in "ab"))
    done = built_in("delete cm a b --timeout=200ms", ok=False)
    assert done.returncode == 1 and done.stdout.count("deleted") == 2 and "timed out" in done.stderr
    text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}"
    assert "timed out" in built_in("replace --force --timeout=200ms -f -", input=text, ok=False).stderr


def idle_pod(name, **fields):
    return busybox_pod(name, metadata={"labels": {"app": "idle"}}, schedulerName="none", **fields)


def test_logs_prefers_a_scheduled_pod(api, built_in):
    api.create(service("idle", "idle", [{"port": 80}]), idle_pod("a"), idle_pod("b", nodeName="absent"))
    assert "using pod/b" in built_in("logs service/idle", ok=False).stderr


def test_immediate_deletion_requires_force(api, built_in):
    api.create(idle_pod("bound", nodeName="unreachable", terminationGracePeriodSeconds=30))
    built_in("delete pod bound --grace-period=0 --wait=false")
    assert api.get("pod", "bound")["metadata"]["deletionGracePeriodSeconds"] == 1


def test_describe_resolves_labels_in_variables(api, built_in):
    variable = {"name": "APP", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['app']"}}}
    api.create(idle_pod("env", container={"env": [variable]}))
    assert re.search("APP: +idle", built_in("describe pod env").stdout)
