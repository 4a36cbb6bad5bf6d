"""Compares the verbs of `skiff kubectl` that read, and `config`, with kubectl's: the quick reference, and mistakes."""
import base64
import os
import re
import shlex

import pytest

import tools
from common import SKIFF, run
from manifests import binding, busybox_pod, manifest, service
from pods import start_pods, wait_logged

# The exit code and the output must match, and whether there is a message.
READS = r"""
get cm -l none -o jsonpath={.items[0].metadata.name}
get cm -l size --sort-by=.data.size -o name
get cm --sort-by=.typo -o name
get cm -l numbered --sort-by=.metadata.name
get cm small large --sort-by=.metadata.name -o name
get clusterroles --chunk-size=7 -o name
get cm --chunk-size=1
get cm -o custom-columns-file=columns
get cm -o yaml --show-labels
get cm --output-watch-events
get cm ''
get ''
get cm small -l size
get cm small -A
get cm absent -w --ignore-not-found
get cm -l none --ignore-not-found -o yaml
get cm --subresource=status
get pod box --subresource=status -o name
get cm/small pod/box cm/large
get endpoints -o name
get cm --raw /version
get --raw version
get --raw /version -o yaml
get cm 'small?x'
get pods -o jsonpath={.items..metadata.name}
get pods -A '-o=custom-columns=D:spec.containers[?(@.image!="a")].image'
get nodes -o 'jsonpath={range .items[*]}{@.metadata.name}:{range @.status.conditions[*]}{@.type};{end}{end}'
get nodes -o=custom-columns=N:.metadata.name,K:.spec.taints[*].key
get pod box --template '{{(index .spec.containers 0).name}}{{"\n"}}{{.absent.more}} {{.metadata.labels}} {{.spec.priority}}'
get pod box -o go-template --template '{{range $i, $c := .spec.containers}}{{printf "%-6s|%3d|%q" $c.name $i $.kind}}{{end}}'
get cm -l size -o 'go-template={{range .items}} {{- /* c */ -}} {{range $k, $v := .data}}{{$k}}={{len $v | print}}{{end}}{{end}}'
get pod box --template '{{if eq .kind "A" "B"}}a{{else if and .spec (not .absent) (lt 1 2)}}b{{else}}c{{end}}{{or .absent 7}}'
get pod box --template '{{$n := 1}}{{with .spec}}{{$n = .restartPolicy}}{{end}}{{range .absent}}{{else}}{{println $n 2}}{{end}}'
get pod box --template '{{"aGk=" | base64decode}}{{`\n`}}{{index .metadata.labels "absent"}}{{print 1 2 "a" 3}}'
get pod box --template '{{range .spec.containers}}'
get pod box --template '{{typo}}'
get secrets,cm --kubeconfig=limited
describe cm absent small
describe cm -l size
describe cm ''
describe cm --field-selector=metadata.name=small
logs ''
logs box -l app=box
logs -l none
logs -l app=box
logs -l app=box --tail=-1
logs -l app=box -c typo
logs box --prefix --tail=1
logs box --tail=-2
logs box --since=0s
logs box box -c box
logs box -c box --all-containers
logs box -o json
logs cm/small
exec '' -- true
exec box
exec box --dry-run=client -- echo done
exec box -t -- echo a
exec box -itq -- echo a
exec box -c typo -- true
exec box -- sh -c 'echo a; exit 7'
exec box -- absent
exec ended -- true
attach ''
attach pod ended
cp :columns box:/tmp/a
cp box:/etc/hosts :copy
cp '' box:/tmp/a
port-forward '' 80
port-forward box ''
port-forward box x:80
port-forward ended :80
port-forward svc/box :81
port-forward svc/box :53
port-forward box :80 --address=typo
port-forward box :80 --kubeconfig=limited
debug '' --image=a
top pod box -l app=box
top pod -l app=ended
top node -l none
top node -o json
events --for=pod
events --for=pod/ended -o jsonpath={.kind}{.items[0].involvedObject.name}
events -l a=b
explain pods -o json
auth can-i get typo
auth can-i typo pods
auth can-i get nodes
auth can-i get pods box
auth can-i get pods -q --as=nobody
auth can-i get /healthz --subresource=a
api-resources --api-group= -o name
api-resources --namespaced=false -o wide
version -o name
cluster-info
-n logs get cm
-l run get pods
get pod box -o custom-columns=A:metadata.labels,B:spec.containers[0].command,C:spec.tolerations
get pod/box svc/box cm/kube-root-ca.crt -o kyaml
get cm small --v=6
-v 2 config current-context
"""
CONFIG = """
set-cluster c.d --server=https://a --certificate-authority=pem --tls-server-name=n
set-credentials a/b.c --username=u --password=p
set-context one --user=a/b.c --namespace=n
use-context one
set-cluster c.d --server=https://b --insecure-skip-tls-verify --proxy-url=http://p
unset users.a/b.c.password
view -o 'jsonpath={.users[].name}{.users[?(.name == "a/b.c")].user.username}'
unset users.a/b.c

set-cluster empty
set-cluster ''
set-cluster c --embed-certs
set-cluster c --certificate-authority=absent --embed-certs
set-cluster c --certificate-authority=pem --insecure-skip-tls-verify
set-cluster c --certificate-authority=pem --embed-certs
set-cluster c --certificate-authority=/etc/hosts
set-cluster c --dry-run=client
set-credentials u --token=t --username=u
set-credentials u --username=u --client-key=pem --embed-certs
set-credentials u --token=t
set-context --current --namespace=n
set-context one --cluster=c --namespace=n
use-context ''
use-context one
set-context --current --namespace=
view
unset ''
unset typo
unset users.absent
unset users.absent.token
unset current-context
unset clusters
"""


def outcome(program, line, **options):
    done = run(
        *([SKIFF, "kubectl"] if program == "ours" else [tools.kubectl()]),
        *shlex.split(line),
        input="",
        ok=False,
        timeout=60,
        **options,
    )
    return done.returncode, re.sub(r"\b((\d+m)?\d+s|\d+m)\b", "AGE", done.stdout), bool(done.stderr)


@pytest.fixture(scope="module")
def objects(server):
    os.chdir(server.files)
    os.environ["KUBECONFIG"] = str(server.kubeconfig)
    api = server.api
    for name, size in ("large", "1Gi"), ("small", "500Mi"):
        api.create(manifest("ConfigMap", name, metadata={"labels": {"size": name}}, data={"size": size}))
    for name in "web-2", "web-10":
        api.create(manifest("ConfigMap", name, metadata={"labels": {"numbered": ""}}))
    api.create(service("box", "box", [{"name": "a", "port": 80}, {"name": "b", "port": 53, "protocol": "UDP"}]))
    start_pods(api, busybox_pod("box", "seq 20; exec sleep 1000", None, {"labels": {"app": "box"}}))
    api.create(busybox_pod("ended", "true", None, {"labels": {"app": "ended"}}, restartPolicy="Never"))
    server.write("columns", "NAME  SIZE\nmetadata.name .data.size\n")
    server.kubectl("create", "clusterrole", "limited", "--verb=get,list", "--resource=configmaps,pods")
    api.create(binding("limited", "limited", "system:serviceaccount:default:default"))
    config = server.kubectl("config", "view", "--raw").stdout
    server.write("limited", re.sub(r"client-certificate-data.*\n.*", "token: " + api.token("default"), config))
    wait_logged(api, "box", "20\n")
    api.wait_phase("ended", "Succeeded")


@pytest.mark.parametrize(
    "line", [pytest.param(x, marks=pytest.mark.full if n % 5 else ()) for n, x in enumerate(READS.strip().splitlines())]
)
def test_reads_match_kubectl(objects, line):
    assert outcome("ours", line) == outcome("real", line)


@pytest.mark.full
def test_a_dump_has_the_files_of_kubectl(objects, tmp_path):
    def dump(program):
        root = tmp_path / program
        assert outcome(program, f"cluster-info dump --output-directory={root}")[0] == 0
        return {f.relative_to(root): f.suffix == ".txt" and f.read_text() for f in root.rglob("*")}

    assert dump("ours") == dump("real")


@pytest.mark.parametrize("script", [0, pytest.param(1, marks=pytest.mark.full)])
def test_config_stores_what_kubectl_stores(tmp_path, script):
    def step(program, line):
        printed = outcome(program, f"config {line} --kubeconfig={program}", cwd=tmp_path)
        return printed, outcome("real", f"config view --raw --kubeconfig={program}", cwd=tmp_path)

    (tmp_path / "pem").write_text("content")
    for line in CONFIG.strip().split("\n\n")[script].splitlines():
        assert step("ours", line) == step("real", line), line


def test_a_proxy_url_is_not_bypassed(objects, server):
    config = server.kubectl("config", "view", "--raw").stdout.replace(
        "server:", "proxy-url: http://127.0.0.1:1\n    server:"
    )
    assert (
        "proxy 127.0.0.1:1"
        in run(SKIFF, "kubectl", "get", "pods", "--kubeconfig", server.write("proxied", config), ok=False).stderr
    )


def test_describe_omits_events_that_it_may_not_read(objects):
    """kubectl claims that there are none."""
    line = "describe pod ended --kubeconfig=limited"
    assert outcome("ours", line) == (0, re.sub(r"Events: +<none>\n", "", outcome("real", line)[1]), False)


@pytest.mark.full
def test_kyaml_keeps_all_text(objects, server):
    texts = " a\n\n\tb \n  c", '"\\\r\n', "\0\x1b\x7f\x85\u2028\ufeff\xa0é\n\xa0", "", "\n", "no"
    data = dict(zip(("no", "1e3", "-a", "2001-01-01", "a.b", "NULL"), texts))
    server.api.create(manifest("ConfigMap", "texts", data=data))
    server.write("texts.yaml", run(SKIFF, "kubectl", "get", "cm", "texts", "-o", "kyaml").stdout)
    for program in "ours", "real":
        assert outcome(program, "replace --force -f texts.yaml")[0] == 0
        assert server.api.get("configmap", "texts")["data"] == data


def test_undo_does_not_warn_of_kinds_that_it_only_reads(objects, server):
    revision = server.api.get("configmap", "small")["metadata"]["resourceVersion"]
    assert "deprecated" not in run(SKIFF, "undo", "-n", "default", "--to-revision", revision, "--dry-run").stderr


def test_describe_shows_the_token_of_a_service_account(server, api):
    """kubernetes.io's page "Accessing Clusters" reads it from there."""
    metadata = {"annotations": {"kubernetes.io/service-account.name": "default"}}
    api.create(manifest("Secret", "token", metadata=metadata, type="kubernetes.io/service-account-token"))
    token = base64.b64decode(api.wait("secret", "token", lambda one: one["data"]["token"])["data"]["token"]).decode()
    line = "describe secret token -n", api.namespace, "--kubeconfig", str(server.kubeconfig)
    assert re.search(rf"^token: +{token}$", run(SKIFF, "kubectl", *shlex.split(" ".join(line))).stdout, re.M)
