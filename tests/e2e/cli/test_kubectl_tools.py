"""Compares diff, describe, debug and proxy of `skiff kubectl` with those of kubectl."""
import json
import os
import pty
import re
import shlex
import subprocess

import pytest
import yaml

import tools
from common import SKIFF, run, wait_for
from local_clusters import request
from manifests import RBAC, busybox_pod, manifest
from pods import start_pods, wait_log

TEMPLATE = "template: {metadata: {labels: {app: a}}, spec: {%s nodeSelector: {no-such: node}, containers: [{name: c, image: i}]}}"
POD, JOB = TEMPLATE % "", TEMPLATE % "restartPolicy: Never,"
CLAIM = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
OBJECTS = "\n---\n".join(
    f"{{apiVersion: {version}, kind: {kind}, metadata: {{name: {name}}}, {rest}}}"
    for version, kind, name, rest in [
        ("v1", "Namespace", "shop", ""),
        ("v1", "Service", "web", "spec: {ports: [{port: 80}]}"),
        ("v1", "ServiceAccount", "robot", "imagePullSecrets: [{name: a}, {name: b}]"),
        ("v1", "ResourceQuota", "quota", "spec: {hard: {pods: '9', secrets: '9'}}"),
        ("v1", "LimitRange", "limits", "spec: {limits: [{type: Container, max: {cpu: '1'}}]}"),
        ("v1", "PersistentVolumeClaim", "data", CLAIM),
        ("apps/v1", "Deployment", "web", f"spec: {{replicas: 0, selector: {{matchLabels: {{app: a}}}}, {POD}}}"),
        ("apps/v1", "DaemonSet", "each", f"spec: {{selector: {{matchLabels: {{app: a}}}}, {POD}}}"),
        (
            "apps/v1",
            "StatefulSet",
            "row",
            f"spec: {{replicas: 0, selector: {{matchLabels: {{app: a}}}}, {POD}, "
            f"volumeClaimTemplates: [{{metadata: {{name: d}}, {CLAIM}}}]}}",
        ),
        ("batch/v1", "Job", "once", f"spec: {{completions: 0, {JOB}}}"),
        ("batch/v1", "CronJob", "leap", f"spec: {{schedule: '0 0 29 2 *', jobTemplate: {{spec: {{{JOB}}}}}}}"),
        (
            "networking.k8s.io/v1",
            "Ingress",
            "web",
            "spec: {ingressClassName: other, tls: [{hosts: [a], secretName: s}], rules: [{host: a, "
            "http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}",
        ),
        (
            RBAC + "/v1",
            "Role",
            "read",
            "rules: [{apiGroups: ['', apps], resources: [pods, pods/log], verbs: [get, list]}, "
            "{apiGroups: [''], resources: [secrets], resourceNames: [a], verbs: [delete]}]",
        ),
        (
            RBAC + "/v1",
            "RoleBinding",
            "read",
            f"roleRef: {{apiGroup: {RBAC}, kind: Role, name: read}}, subjects: [{{kind: User, name: jane}}]",
        ),
    ]
)
SETTINGS = """
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: "%s", b.c: <two>, e: ""}}
---
{apiVersion: v1, kind: Secret, metadata: {name: login}, type: Opaque, data: {password: %s, user: bWU=}}
"""

# Commands that change nothing.
READS = r"""
-n shop apply -f app -o name
-n shop apply -f app --dry-run=client -o name
-n shop get -f app -o name
-n shop diff -f app
-n shop diff -f changed
-n shop delete -f app/settings.yaml --dry-run=client
-n shop describe ingress web
-n shop describe job once
-n shop describe cronjob leap
-n shop describe ds each
-n shop describe sts row
-n shop describe pvc data
-n shop describe sa robot
-n shop describe role read
-n shop describe rolebinding read
-n shop describe quota quota
describe ns shop
describe storageclass
describe clusterrolebinding cluster-admin
describe clusterrole cluster-admin
get ns shop kube-system default
-n shop get cm settings -o jsonpath-file=template.txt
-n shop get cm settings -o jsonpath --template '{.kind}'
-n shop describe cronjob le
-n shop apply -f app -l a=b
-n shop patch cm settings -p '{"data":{"a":"1"}}'
-n shop rollout history deploy/web --revision=1
-n shop autoscale deploy web --max=2 --cpu=50% --memory=64 --dry-run=server -o jsonpath={.spec}
run t --image=i --annotations=a=b --overrides='{"spec":{"hostNetwork":true}}' --dry-run=client -o yaml
create configmap x --save-config --dry-run=server -o name
auth can-i list pods --as=jane
auth can-i list pods --as=jane -n shop
config view --minify --raw -o jsonpath={.users}{.contexts}
api-resources --verbs=deletecollection --api-group=apps -o name
logs talker --limit-bytes=2 --since-time=2020-01-01T00:00:00Z
debug box
debug box --image=i -t
debug box --image=i --replace
debug absent --image=i
"""
DEBUG = """
box IMAGE --target=box --env=A=b -- a b
pod/box IMAGE -c NAME --profile=restricted
box IMAGE --profile=netadmin --arguments-only -- a
box IMAGE --copy-to=NAME
box --copy-to=NAME --set-image=*=other --share-processes=false --keep-labels --keep-readiness
box --copy-to=NAME -c box --profile=baseline -- true
node/node IMAGE
node/node IMAGE --profile=sysadmin
"""
BOATS = """
apiVersion: v1
kind: List
items:
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: boats.example.com}
  spec:
    group: example.com
    names: {kind: Boat, plural: boats}
    scope: Namespaced
    versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}},
       additionalPrinterColumns: [{name: Crew, type: string, jsonPath: .crew}]}
- {apiVersion: example.com/v1, kind: Boat, metadata: {name: ark}}
"""
BOX, MAPS = "/api/v1/namespaces/default/pods/box", "/api/v1/namespaces/default/configmaps"
EXEC = "/exec?command=true&stdout=true"
UPGRADE = dict(
    Connection="Upgrade",
    Upgrade="websocket",
    Sec_WebSocket_Key="MDEyMzQ1Njc4OWFiY2RlZg==",
    Sec_WebSocket_Version="13",
    Sec_WebSocket_Protocol="v5.channel.k8s.io",
)
with_both = pytest.mark.parametrize("program", ["ours", pytest.param("real", marks=pytest.mark.full)])


def sampled(cases, step):
    """Leaves every step-th case in the default tier."""
    return [pytest.param(case, marks=pytest.mark.full if n % step else ()) for n, case in enumerate(cases)]


def command(program, line):
    return [*([SKIFF, "kubectl"] if program == "ours" else [tools.kubectl()]), *shlex.split(line)]


def kubectl(program, line, stdin="", ok=False):
    return run(*command(program, line), input=stdin, ok=ok)


def output(program, line):
    done = kubectl(program, line)
    text = f"{done.stdout}\n{done.stderr}\nexit code {done.returncode}"
    if "rollout" in done.args:  # kubectl leaves the tabs in
        text = re.sub(r"[ \t]+", " ", text)
    return re.sub(r"(?m)^(diff|---|\+\+\+) .*/|\t\d{4}-.*|\b((\d+m)?\d+s|[2-9]m)\b", "", text).splitlines()


@pytest.fixture(scope="module", autouse=True)
def shop(server):
    os.chdir(server.files)
    os.environ["KUBECONFIG"] = str(server.kubeconfig)
    for name, values in ("app", (1, "b2xk")), ("changed", (2, "bmV3")):
        os.mkdir(name)
        server.write(f"{name}/objects.yaml", "# YAML\n" + OBJECTS)
        server.write(f"{name}/settings.yaml", SETTINGS % values)
    server.write("template.txt", "{.kind} {.data.a}")
    kubectl("ours", "-n shop apply -f app", ok=True)
    probe = {"readinessProbe": {"exec": {"command": ["true"]}}}
    box = busybox_pod("box", "exec sleep 1000", probe, {"labels": {"app": "box"}})
    start_pods(server.api, box, busybox_pod("talker", "echo hello; exec sleep 1000"))
    wait_log(server.api, "talker", "hello\n")
    server.api.wait_condition("job", "once", "Complete", namespace="shop")
    server.api.wait("quota", "quota", lambda quota: quota["status"]["used"]["secrets"] == "1", "shop")


@pytest.mark.parametrize("line", sampled(READS.strip().splitlines(), 4))
def test_output_matches_kubectl(line):
    line += " --show-events=false" * ("describe" in line)
    assert output("real", line) == output("ours", line)


@pytest.mark.parametrize("line", ["apply -k app", "kustomize app", "get ns --template {{js}}"])
def test_kustomize_and_rare_templates_point_to_kubectl(line):
    done = kubectl("ours", line)
    assert done.returncode == 1 and "use the real kubectl" in done.stderr


def test_a_crd_is_applied_before_its_objects_are_known():
    text = json.dumps(yaml.safe_load(BOATS))
    assert kubectl("ours", "apply -f -", text).returncode == 1, "the unknown kind was not reported"
    wait_for("a second apply", lambda: kubectl("ours", "apply -f -", text).returncode == 0)
    for program in "ours", "real":
        assert kubectl(program, "get boats").stdout.split() == ["NAME", "CREW", "ark"]


@with_both
def test_mistakes_change_nothing(server, program):
    text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: typo, namespace: default}\ndatta: {a: b}"
    unvalidated = [f"apply --validate=false {flag}" for flag in ("--dry-run=yes", "-n shop", "-l a=b")]
    for line in "apply", "create", *unvalidated:
        assert kubectl(program, line + " -f -", text).returncode == 1
    assert not server.api.find("configmap", "typo")
    assert kubectl(program, "apply --validate=warn -f -", text, ok=True).stderr == 'Warning: unknown field "datta"\n'
    server.api.delete("configmap", "typo")


@pytest.mark.parametrize("arguments", sampled(DEBUG.strip().splitlines(), 3))
def test_debug_creates_what_kubectl_creates(server, arguments):
    def created(program):
        line = arguments.replace("NAME", program).replace("IMAGE", "--image=absent --image-pull-policy=Never")
        printed = kubectl(program, "debug " + line, ok=True).stdout
        if "node/" not in line and "copy" not in line:
            return {**server.api.get("pod", "box")["spec"]["ephemeralContainers"][-1], "name": None}
        name = program if "copy" in line else re.search(r"node-debugger-\S+", printed)[0]
        pod = server.api.get("pod", name)
        server.api.delete("pod", name, gracePeriodSeconds=0)
        pod["spec"].pop("nodeName", None)
        return re.sub(r"(kube-api-access|debugger)-\w+", "", json.dumps([pod["metadata"].get("labels"), pod["spec"]]))

    if "copy" in arguments:  # a copy must leave this container out
        kubectl("ours", "debug box --image=absent --image-pull-policy=Never", ok=True)
    assert created("real") == created("ours")


def test_debug_attaches():
    line = "debug box -i --image=local/busybox:1 --target=box -- sh"
    assert "sleep" in kubectl("ours", line, "cat /proc/1/cmdline; exit\n", ok=True).stdout


def test_debug_uses_a_terminal():
    master, terminal = pty.openpty()
    os.write(master, b"[ -t 0 ] && echo $((6 * 7)); exit\n")
    line = "debug -it box --image=local/busybox:1 -- sh"
    assert b"42\r" in run(*command("ours", line), stdin=terminal, text=False, ok=False).stdout


def test_diff_masks_the_last_applied_secret():
    text = "apiVersion: v1\nkind: Secret\nmetadata: {name: masked, labels: {a: %s}}\nstringData: {password: hunter2}"
    kubectl("ours", "apply -f -", text % "b", ok=True)
    done = kubectl("ours", "diff -f -", text % "c")
    assert done.returncode == 1 and "last-applied" in done.stdout and "hunter2" not in done.stdout


def test_watches_print_changes(server, tmp_path):
    # The arguments, and the lines after the first change.
    cases = {
        "cm -l w -w": r"NAME +DATA +AGE\n(seen .*\n){2}",
        "cm --watch-only": r"NAME +DATA +AGE\n(seen .*\n){2}",
        "cm seen --watch-only -o name": r"(configmap/seen\n){3}",
        "cm seen -w -o custom-columns=N:.metadata.name": r"N\nseen\nseen\n",
        "cm seen -w --output-watch-events": r"EVENT +NAME.*\nADDED +seen.*\nMODIFIED +seen.*\n",
        "cm seen -w --output-watch-events -o 'jsonpath={.type} {.object.kind}\n'": r"ADDED ConfigMap\n(MODIFIED ConfigMap\n){2}",
    }
    server.api.create(manifest("ConfigMap", "seen"))
    files = {line: tmp_path / str(i) for i, line in enumerate(cases)}
    for line, file in files.items():
        subprocess.Popen(command("ours", "get " + line), stdout=file.open("w"))

    def printed():
        server.api.patch("configmap", "seen", {"metadata": {"labels": {"w": os.urandom(4).hex()}}})
        return all(file.read_text().count("\n") >= 3 for file in files.values())

    wait_for("three lines from each watch", printed)
    for line, file in files.items():
        assert re.match(cases[line], file.read_text()), line


@with_both
@pytest.mark.parametrize("line", ["get cm,secret -w", "get cm absent -w -o name"])
def test_an_impossible_watch_fails(program, line):
    assert kubectl(program, line).returncode == 1


def test_completion_runs_no_names(server):
    script = (
        'skiff() { "$0" "$@"; }; source <(skiff completion bash); source <(skiff kubectl completion bash); '
        'COMP_WORDS=(skiff "$@"); COMP_CWORD=$#; _skiff_kubectl; echo "${COMPREPLY[*]}"'
    )
    server.api.create(manifest("Role", "$(>canary)", RBAC + "/v1"))
    for line, expected in {
        "kubectl get role ''": r"\$\(\>canary\)",
        "kubectl -n shop get role r": "read",
        "kubectl get -n sh": "shop",
        "kubectl logs -f b": "box",
        "kubectl apply -f ''": "",
        "kubectl rollo": "rollout",
        "und": "undo",
    }.items():
        assert run("bash", "-c", script, SKIFF, *shlex.split(line)).stdout.strip() == expected
    assert not os.path.exists("canary")


@pytest.mark.parametrize(
    "shell, complete",
    [("bash", """_skiff; printf '%s\\n' "${COMPREPLY[@]}" """), ("zsh", "compgen -F _skiff")],
    ids=["bash", "zsh"],
)
def test_completion_quotes_contexts(tmp_path, shell, complete):
    names = ["$(>canary)", "`>canary`", "two words", "*"]
    config = tmp_path / "kubeconfig"
    config.write_text(json.dumps({"contexts": [{"name": name, "context": {}} for name in names]}))
    setup = "autoload -U compinit; compinit -u; " if shell == "zsh" else ""
    setup += 'source <("$0" completion %s); COMP_WORDS=("$0" status --context ""); COMP_CWORD=3; ' % shell
    env = dict(os.environ, KUBECONFIG=str(config), HOME=str(tmp_path))
    replies = run(shell, "-c", setup + complete, SKIFF, env=env, cwd=tmp_path).stdout.splitlines()
    assert not (tmp_path / "canary").exists()
    inserted = run(shell, "-c", "printf '%s\\n' " + " ".join(replies), cwd=tmp_path).stdout.splitlines()
    assert sorted(inserted) == sorted(names)


def start_proxy(program, flags=""):
    """Returns its port."""
    process = subprocess.Popen(command(program, f"proxy --port=0 {flags}"), stdout=subprocess.PIPE, text=True)
    line = process.stdout.readline()
    assert line.startswith("Starting to serve on 127.0.0.1:")
    return int(line.split(":")[1])


def create_through(port, name, **headers):
    return request(port, MAPS, "POST", json.dumps({"metadata": {"name": name}}), **headers).status


@with_both
def test_proxy_filters_and_streams(program):
    port = start_proxy(program)
    assert json.load(request(port, BOX))["kind"] == "Pod"
    for host, status in {"localhost": 200, "[::1]": 200, "evil.example": 403, "localhost.evil:1": 403}.items():
        assert request(port, BOX, Host=host).status == status
    assert request(port, BOX + "x", Host="localhost:1").status == 404
    for path in "/exec", "/%61ttach":
        assert request(port, BOX + path, Host="localhost").status == 403
    for path in "/" + BOX, "/%2F" + BOX[1:], "/x/.." + BOX, "/%61pi" + BOX[4:], "http://localhost" + BOX:
        assert request(port, path + EXEC, **UPGRADE).status in (301, 307, 400, 403, 404)
    watch = request(port, f"{MAPS}?watch=1&fieldSelector=metadata.name={program}")
    assert create_through(port, program, Content_Type="application/json") == 201
    assert json.loads(watch.readline())["type"] == "ADDED"


def test_proxy_checks_the_origin_unlike_kubectl():
    port = start_proxy("ours")
    for origin in "http://evil.example", "null", "http://127.0.0.1:1":
        assert create_through(port, "origin", Origin=origin) == 403
    assert create_through(port, "origin", Origin=f"http://127.0.0.1:{port}") == 201
    assert request(port, BOX + "/portforward?ports=80", Origin="http://evil.example", **UPGRADE).status == 403


@with_both
def test_proxy_takes_a_prefix_and_other_filters(program):
    port = start_proxy(program, "--api-prefix=/k8s --reject-paths=^$ --reject-methods=DELETE")
    assert request(port, "/k8s" + BOX).status == 200
    assert request(port, BOX).status == 404
    assert request(port, "/k8s" + BOX, "DELETE").status == 403
    assert request(port, "/k8s" + BOX + EXEC, **UPGRADE).status == 101


def test_logs_names_the_default_container_beside_an_init_container(api):
    api.create(busybox_pod("two", initContainers=[{"name": "first", "image": "local/busybox:1", "command": ["true"]}]))
    api.wait_ready("two")
    real, ours = (kubectl(program, f"logs -n {api.namespace} two", ok=True).stderr for program in ("real", "ours"))
    assert ours == real and "first (init)" in ours
