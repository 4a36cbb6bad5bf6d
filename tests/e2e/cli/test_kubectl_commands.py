"""Every command that kubectl has, of the oldest release in common use and of the newest, against a running cluster. A
command that its --help lists and this test does not run is a failure."""
import base64
import os
import re
import shlex
import subprocess

import pytest

import tools
from common import http_get, run, wait_for
from manifests import manifest
from x509 import openssl

pytestmark = [pytest.mark.full, pytest.mark.parametrize("release", ["1.30", "1.36"])]
# Commands that do not contact the API server.
LOCAL = {"completion", "plugin", "kuberc"}
FILES = {
    "editor": "#!/bin/sh\nsed -i -E 's/^(  a:).*/\\1 \"3\"/' $1\n",
    "map.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: map}\ndata: {a: '1'}\n",
    "more.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: map}\ndata: {a: '2'}\n",
    "roles.yaml": "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: reader}\n"
    "rules: [{apiGroups: [''], resources: [pods, pods/log], verbs: [get]}]\n",
    # kubectl validates a List itself, by OpenAPI v2.
    "crds.yaml": """apiVersion: v1
kind: List
items:
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: modes.example.com}
  spec:
    group: example.com
    scope: Cluster
    names: {kind: Mode, plural: modes}
    versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
        mode: {type: string, default: a, enum: [a], example: a}, rest: {type: object, additionalProperties: true}}}}}
""",
    "kustomization.yaml": "namePrefix: k-\nresources: [map.yaml]\n",
    "box.yaml": "apiVersion: v1\nkind: Pod\nmetadata: {name: box, labels: {app: box}}\nspec: {terminationGracePeriodSeconds: 0, containers: [{"
    "name: box, image: 'local/busybox:1', stdin: true, command: [sh, -c, 'while sleep 1; do echo tick; done']}]}\n",
}

# COMMAND => what it prints, as a regular expression. They run in order, in a directory with FILES.
COMMANDS = r"""
version => Server Version: v1\.36
cluster-info => Kubernetes control plane.* is running at
api-versions => apps/v1\n
api-resources --verbs=list -o name => deployments\.apps
config view => server: https
create deployment web --image=local/busybox:1 -- sh -c 'sleep 1000' => deployment.apps/web created
create clusterrole cr --verb=get --resource=pods -n default --dry-run=server => created
create clusterrolebinding crb --clusterrole=view --user=eve --dry-run=server => created
create -f crds.yaml --dry-run=server => modes.example.com created
create configmap made --from-file=map.yaml => configmap/made created
create cronjob cj --image=local/busybox:1 --schedule='@yearly' -- true => cronjob.batch/cj created
create job one --from=cronjob/cj => job.batch/one created
create ingress in --rule=a.example.com/*=web:80 => ingress.networking.k8s.io/in created
create namespace dry --dry-run=server => created
create poddisruptionbudget pdb --selector=app=none --min-available=1 => created
create priorityclass pc --value=5 --dry-run=server => created
create quota q --hard=configmaps=50 => created
create role r --verb=list --resource=pods => created
create rolebinding rb --role=r --user=eve => created
create secret tls t --cert=tls.crt --key=tls.key => secret/t created
create service externalname ext --external-name=example.com => created
create serviceaccount robot => created
create token robot --duration=1h => ^ey
wait --for=condition=Complete job/one --timeout=60s => condition met
rollout status deployment/web --timeout=60s => successfully rolled out
expose deployment web --port=80 --type=NodePort => service/web exposed
run probe --image=local/busybox:1 --restart=Never -i --rm --quiet -- cat => ^said by hand\n$
apply -f box.yaml => pod/box created
wait --for=condition=Ready pod/box --timeout=60s => condition met
get pods,services,deployments -o wide => pod/box +1/1 +Running
get pods --watch --output-watch-events --request-timeout=3s => ADDED +box
describe pod box => Image: +local/busybox:1
describe deployment web => NewReplicaSet: +web-
describe service web => Endpoints: +\d+
describe ingress in => web:80
describe node node => Allocated resources
describe quota q => configmaps +\d+ +50
explain deployment.spec.strategy --recursive => rollingUpdate
wait --for=jsonpath={.status.phase}=Running pod/box => condition met
logs box --tail=5 --timestamps => tick
logs -l app=box --prefix => \[pod/box/box\] tick
exec box -- sh -c 'echo $HOSTNAME' => ^box
cp map.yaml box:/tmp/copied => ^$
cp box:/tmp/copied back => .*
debug box --image=local/busybox:1 -c tool --target=box --attach=false -- sleep 1000 => ^Targeting container "box"
attach box => tick
proxy --port=0 => Starting to serve on .*:(\d+)
exec box -- httpd -p 8000 -h /www => .*
port-forward pod/box :8000 => Forwarding from 127.0.0.1:(\d+) ->
debug node/node --image=local/busybox:1 --attach=false --profile=general -- true => Creating debugging pod
events --for=pod/box => Started
top node => node +\d+m
top pod box --containers => box +box +\d+m
apply -f map.yaml => configmap/map created
diff -f more.yaml => \+ +a: "2"
apply -f more.yaml --server-side --force-conflicts => configmap/map serverside-applied
apply -f map.yaml => configured
apply view-last-applied configmap map => a: "1"
apply set-last-applied -f more.yaml => configured
apply edit-last-applied configmap map => (edited|configured)
edit configmap map => configmap/map edited
get configmap map -o go-template={{.data.a}} => ^3
patch configmap map --type=merge -p '{"data":{"b":"9"}}' => patched
replace -f map.yaml => configmap/map replaced
replace --force -f map.yaml => configmap/map replaced
kustomize . => name: k-map
apply -k . => configmap/k-map created
delete -k . => deleted
label pod box colour=red => labeled
annotate pod box note=well => annotated
set env deployment/web A=B => env updated
set image deployment/web busybox=local/busybox:1 => ^$
set resources deployment web --requests=cpu=1m => resource requirements updated
set selector service web app=web --dry-run=server => selector updated
set serviceaccount deployment web robot => serviceaccount updated
set subject rolebinding rb --group=crew => subjects updated
rollout pause deployment/web => paused
rollout resume deployment/web => resumed
rollout restart deployment/web => restarted
rollout status deployment/web --timeout=60s => successfully rolled out
rollout history deployment/web => REVISION
rollout undo deployment/web => rolled back
scale deployment/web --replicas=2 => scaled
autoscale deployment web --min=1 --max=3 --cpu-percent=80 => autoscaled
auth can-i create pods => yes
auth can-i --list --as=eve => pods
auth whoami => Username
auth reconcile -f roles.yaml => reconciled
certificate approve good => approved
certificate deny bad => denied
taint node node a=b:PreferNoSchedule => tainted
taint node node a- => untainted
cordon node => cordoned
drain node --pod-selector=app=box --force --ignore-daemonsets --delete-emptydir-data => pod/box evicted
uncordon node => uncordoned
cluster-info dump --output-directory=dump => dumped to
delete deployment,pod,configmap --all --wait=false => deployment.apps "web" deleted
"""
# kubectl 1.30 reads before it has set up its streams, and may log the empty message with which every server begins.
EARLY_MESSAGE = re.compile(r"^E.* Unknown stream id 1, discarding message\n", re.M)
# The commands that do not exit by themselves, with a path at their port and what it returns.
STREAMS = {
    "attach": None,
    "proxy": ("/api/v1/namespaces", '"kind": ?"NamespaceList"'),
    "port-forward": ("/index.html", "busybox says hello"),
}


@pytest.fixture
def files(server, api, tmp_path):
    os.chdir(tmp_path)
    os.environ.update(KUBECONFIG=str(server.kubeconfig), KUBE_EDITOR=str(tmp_path / "editor"), TERM="dumb")
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    os.chmod("editor", 0o755)
    openssl(*"req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.crt -subj /CN=a.example.com".split())
    request = base64.b64encode(openssl(*"req -new -key tls.key -subj /CN=eve".split()).encode()).decode()
    spec = {"signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"], "request": request}
    for name in "good", "bad":
        api.create(manifest("CertificateSigningRequest", name, "certificates.k8s.io/v1", spec=spec))
    return tmp_path


def check_stream(command, wanted, page, output):
    with open(output, "w") as file:
        process = subprocess.Popen(command, stdout=file, stderr=file)
    found = wait_for(wanted, lambda: re.search(wanted, output.read_text()))
    if page:
        path, content = page
        assert re.search(content, http_get("127.0.0.1", int(found[1]), path, timeout=20)[1])
    process.kill()


@pytest.mark.isolated
def test_every_command_works(api, files, release):
    for entry in COMMANDS.strip().splitlines():
        line, wanted = entry.split(" => ")
        words = shlex.split(line)
        command = [tools.kubectl(release), words[0], f"--namespace={api.namespace}", *words[1:]]
        if words[0] in STREAMS:
            check_stream(command, wanted, STREAMS[words[0]], files / words[0])
            continue
        if line.startswith(("top ", "logs box", "events ")):  # their data is asynchronous
            wait_for(line, lambda: re.search(wanted, run(*command, ok=False).stdout))
        done = run(*command, input="said by hand\n", ok=not line.startswith(("diff ", "get pods --watch")))
        assert re.search(wanted, done.stdout + EARLY_MESSAGE.sub("", done.stderr)), line
    assert (files / "back").read_text() == FILES["map.yaml"]


def test_no_command_is_left_out(release):
    def listed(*args):
        return re.findall(r"^  ([a-z][a-z-]+)  ", run(tools.kubectl(release), *args, "--help").stdout, re.M)

    commands = set(listed()) - LOCAL
    for verb in "create", "set", "rollout", "apply", "auth", "certificate", "top", "cluster-info":
        commands |= {f"{verb} {below}" for below in listed(verb)}
    assert not [command for command in commands if f"\n{command} " not in COMMANDS]
