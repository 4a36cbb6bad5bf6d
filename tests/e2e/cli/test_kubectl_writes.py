"""Runs the verbs that write or wait with `skiff kubectl` and with kubectl, each in its own namespace, and compares
exit codes, output, the number of warnings and the stored objects."""
import http.server
import itertools
import json
import os
import re
import subprocess
import threading

import pytest
import yaml

import tools
from common import SKIFF, TIMEOUT, run
from manifests import RBAC, binding, busybox_pod, deployment, manifest

# Shell lines, in which `k` is the program. Each starts with the objects of Side and with FILES. Those marked with "+"
# are in the default tier. `editing SCRIPT ARGUMENTS` runs edit with that script as the editor, whose file is $1.
CASES = r"""
+ revise; k rollout undo deployment ""
k rollout restart deployment ""; k label cm "" --all x=y; k delete cm "" --all; k delete cm/ -l app=a; k get cm ""
+ k delete cm a -l other=label; k delete cm a --all; k delete cm -l " "
k delete cm --all -l app=a; k delete cm a -A; k delete cm a --field-selector metadata.name=b; k delete cm a cm/b
k delete cm -f a.yaml; k delete -f ""; k delete cm ..; k delete cm a -o yaml; k delete cm -l ""; k get cm a -l x=y
k delete cm a --now --grace-period=5; k delete cm a --force --grace-period=5; k delete cm b --force
k delete cm,deploy a web --ignore-not-found; k delete cm none b; k delete cm none --dry-run=client
k delete -f - </dev/null; k delete -f a.yaml -l x=y; k apply -f - </dev/null; k delete clusterrole none
mkdir -p e/f; cp a.yaml e/f; k diff -f e; k delete -f e; k delete -f e -f a.yaml; k delete -f a.yaml -f e
k delete cm,configmaps -l app=a --dry-run=server; k patch cm --all -p '{"data":{"x":"1"}}'; k replace -f a.yaml -l x=y
+ k label cm none a b app=b; k annotate cm a x=1 x-
k label cm a x=1 app-; k label cm b app=b; k label cm a 'y=no good' --dry-run=client; k label cm a "" ; k label cm a =
k annotate cm a kubernetes.io/change-cause=1; k annotate cm a kubernetes.io/change-cause=2; k annotate cm a b x=
k create -f dir -R --dry-run=client -o yaml | grep -c -e ---; k apply -f dir -R -o yaml | grep ^kind
+ editing 'sed -i "s/replicas: 0/replicass: 0/" $1' deploy web; kept 'replicass: 0'
editing 'sed -i "s/replicas: 0/replicas: -1/" $1' deploy web; kept 'replicas: -1'
+ editing 'other set image deploy/web web=new; sed -i "s/Policy: File/Policy: FallbackToLogsOnError/" $1' deploy web
editing 'sed -i "s/replicas: -1/minReadySeconds: 7\n  replicas: 0/; t; s/replicas: 0/replicas: -1/" $1' deploy web; kept
editing 'sed -i "s/key: old/key: [/" $1' cm a; editing 'sed -i "s/name: a/name: b/" $1' cm a; kept 'key: \['; kept 'name: b'
editing 'sed -i "/^  namespace:/d; s/old/new/" $1' cm a; editing 'sed -i "s/^  namespace: .*/&x/" $1' cm b
editing 'other delete cm a; sed -i s/old/new/ $1' cm a; kept
editing 'sed -i s/old/new/ $1' cm a b; editing true cm a; editing false cm a; editing ': >$1' cm a; editing true cm ""
+ other get cm a -o yaml | k replace --force -f -
other get cm a -o yaml >saved; k delete cm a; k create -f saved; k delete cm a; k apply -f saved; k delete cm a
k replace -f dir -f a.yaml; k replace --force -f dir; k replace -f a.yaml --grace-period=1
k apply -f a.yaml; k apply -f a.yaml; sed -i s/new/newer/ a.yaml; k apply -f a.yaml --dry-run=server
+ k apply -f a.yaml --server-side --force-conflicts --dry-run=client
k apply -f a.yaml --force-conflicts; k apply -f a.yaml --server-side; k apply -f a.yaml --dry-run=client -o jsonpath={.data}
k apply -f dir; sed -i s/key/other/ dir/c.yaml; k apply -f dir --server-side
k patch cm a -p 'immutable: true'; k apply -f a.yaml; k apply -f a.yaml --force
k patch cm a -p 'immutable: true'; sed -i 's/key/"no good"/' a.yaml; k apply -f a.yaml --force
k apply -f 'd*/*.yaml'; k apply -f dir -R; k apply -f list.yaml; k apply -f none -f a.yaml
sed 's/name: a/name: e, namespace: 1/' a.yaml | k apply -f -; sed s/new/null/ dir/c.yaml | k apply -f -
+ k apply -f $URL/moved
for n in x y; do other create cm $n --from-literal='a=}"{{\' --dry-run=client -o json; done | k create -f -
k create -f $URL/dir/c.yaml; k delete -f $URL/a.yaml; k apply -f $URL/none; k apply -f $URL/half
k diff -f a.yaml | grep '^[-+] '; TMPDIR=/none k diff -f a.yaml; KUBECTL_EXTERNAL_DIFF=none k diff -f a.yaml
k patch cm a -p '{"datta":1}'; k patch cm none a -p 'data: {x: z}'; k patch cm a -p ""; k patch cm a -p {} --patch-file a.yaml
k patch deploy web --subresource=scale --type=merge -p '{"spec":{"replicas":1}}'
k scale deploy none web --replicas=1 --timeout=90s; k scale deploy -l x=y --replicas=2; k scale deploy web --replicas=""
k set env deploy/web FROM=plain NEW=1; k set env deploy/web NEW=1; k set env deploy/web -c "" X=1; k set env cm/a X=1
k set env deploy/web -c 'w*' FROM-; k set resources deploy/web --limits=cpu=1; k set resources deploy/web -c x --limits=cpu=2
k set image deploy/web web=; k set image deploy/web web-; k set image deploy/web '*=x' web=y; k set image deploy/web no=x web=y
k set image deploy web none web=x; k set sa deploy web robot
revise; k rollout pause deploy web; k rollout pause deploy web; k rollout undo deploy web; k rollout restart deploy web
revise; k rollout resume deploy web; k rollout undo deploy web --to-revision=2; k rollout undo deploy none web
k rollout status deploy web --revision=5; k rollout undo deploy web --revision=1; k rollout status -w deploy/web
k wait cm a --for=jsonpath=.data.key=old --for=create -o name; k wait cm a --for='jsonpath={.data.key}='; k wait cm "" --for=delete
k wait cm a --for=jsonpath={.no}=1 --for=jsonpath={.data} --timeout=0; k wait deploy web --for='jsonpath={..image}'
k wait cm -l x=y --for=create --timeout=1s; k wait cm -l x=y --for=delete; k wait cm a --for=delete --timeout=1s
k create cm c --from-literal='q="x"' --from-file=a.yaml,list.yaml; k create secret generic s --from-env-file=env
k create cm c --from-literal=a=1 --from-literal=a=2; k create cm c --from-file=k=dir; k create cm c --image=x
k create secret tls t --cert=env --key=env; k create secret docker-registry r --docker-username=u --docker-password=""
k create pdb p --selector="" --min-available=1; k create token ""; k create deploy d --image=x --replicas=-1
k create role r --verb=get --resource=pods --resource-name=""; k create role s --verb='*' --resource='*'
k create rolebinding b --role=r --user=CN=a,O=b; k create rolebinding c --role=r --clusterrole=admin
+ KUBECONFIG=/none k create deployment d --image=x --dry-run=client -o yaml
k create cm "" --dry-run=client; k create service clusterip s --dry-run=client; k autoscale deploy web --min=2 --max=1 --dry-run=client
k expose deploy web --port=80; k expose deploy web --name=dns; k expose cm a --port=1 --selector=a=b; k autoscale cm a --max=2
k run p --image=x --port=80 --expose; k run q --image=x --expose; k run q --image=x --rm; k run q --image=x -t
k run p --image=local/busybox:1 --restart=Never --rm -i -q --command -- sh -c 'read a; exit 3' <env; k get pod p
k cordon ""; k drain ""; k cordon $NS none; k cordon node/$NS; k cordon $NS; k uncordon $NS -l a=b; k uncordon $NS
k taint cm a x:NoSchedule; k taint node $NS x=1:NoSchedule y:NoSchedule; k taint node $NS x:-; k taint node $NS z:NoSchedule y-
bound; k drain $NS; k drain $NS --force --dry-run=server; k drain $NS --force --grace-period=0 | grep -v evicted
bound; k drain $NS --pod-selector='(' ; other get node $NS -o jsonpath={.spec.unschedulable}; k drain $NS --force --timeout=2s
request; k certificate approve ""; k certificate approve $NS; k certificate approve $NS; k certificate deny csr/$NS
"""
PRELUDE = r"""
k() { $PROGRAM "$@"; echo "exit code $?"; }
other() { "$SKIFF" kubectl --context=direct "$@"; }
editing() { printf '%s\n' '#!/bin/bash' "$(declare -f other)" "$1" >editor; chmod +x editor; KUBE_EDITOR=./editor k edit "${@:2}"; }
kept() { grep -qs "^ *$1" kubectl-edit* && echo kept; }
revise() {
  other patch deploy web -p '{"metadata":{"annotations":{"a":"2"}},"spec":{"template":{"spec":{"hostname":"h"}}}}'
  other rollout status deploy web
} >/dev/null
bound() { other run p --image=x --overrides='{"spec":{"nodeName":"'$NS'"}}'; }
request() {
  other create -f - <<<"apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: $NS}
spec: {signerName: example.com/a, usages: [client auth],
  request: $(openssl req -new -newkey ed25519 -nodes -keyout key -subj /CN=a | base64 -w0)}"
}
"""
MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {key: new}\n"
FILES = {
    "a.yaml": MAP % "a",
    "dir/c.yaml": MAP % "c",
    "dir/more/d.yaml": MAP % "d",
    "list.yaml": "apiVersion: v1\nkind: ConfigMapList\nitems: [{metadata: {name: e}, data: {b: c}}]\n",
    "env": "\ufeffA=1\r\n  # B=2\n  C= 3 \nTERM\n",
}
KINDS = "configmap", "secret", "deployment", "service", "role", "rolebinding", "pdb", "hpa"
numbers = itertools.count()


def serve(handle):
    """Returns the URL of a server that calls handle(request) for (status, headers, body), or None to hang up."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if answer := handle(self):
                status, headers, body = answer
                self.send_response(status)
                for header in {"Content-Length": len(body), **headers}.items():
                    self.send_header(*header)
                self.end_headers()
                self.wfile.write(body)

        do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

    listener = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=listener.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{listener.server_port}"


@pytest.fixture(scope="module", autouse=True)
def web_site():
    pages = {f"/{name}": (200, {}, text.encode()) for name, text in FILES.items()}
    pages["/moved"] = 302, {"Location": "dir/c.yaml"}, b""
    pages["/half"] = 200, {"Content-Length": 999}, (MAP % "half").encode()[:-5]
    os.environ["URL"] = serve(lambda request: pages.get(request.path, (404, {}, (MAP % "error").encode())))


class Side:
    """One of the programs, with a namespace and a directory. The namespace's name is also that of a Node."""

    def __init__(self, server, program, directory):
        self.name = f"side-{next(numbers):03}"
        self.api, self.directory = server.api.create_namespace(self.name), directory / self.name
        for name, text in FILES.items():
            (self.directory / name).parent.mkdir(exist_ok=True)
            (self.directory / name).write_text(text)
        self.config = yaml.safe_load(server.kubeconfig.read_text())
        self.context = self.config["contexts"][0]["context"]
        self.context["namespace"] = self.name
        self.config["contexts"].append({"name": "direct", "context": dict(self.context)})
        self.env = dict(os.environ, PROGRAM=program, SKIFF=str(SKIFF), NS=self.name, TERM="dumb", KUBECONFIG="config")
        self.env["TMPDIR"] = str(self.directory)
        container = {
            "name": "web",
            "env": [{"name": "FROM", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
            "ports": [{"containerPort": 53, "protocol": "UDP"}],
        }
        first = [{"name": "first", "image": "x"}]
        self.api.create(
            deployment("web", "old", 0, container, initContainers=first, schedulerName="none"),
            manifest("Node", self.name),
            *(manifest("ConfigMap", n, metadata={"labels": {"app": n}}, data={"key": "old"}) for n in "ab"),
        )
        self.api.wait("configmap", "kube-root-ca.crt")
        self.api.wait_rollout("deployment", "web")

    def use(self, kind, **fields):
        """Gives the program another cluster or user."""
        self.config[kind + "s"].append({"name": "changed", kind: fields})
        self.context[kind] = "changed"

    def relay(self, before_write):
        """Calls before_write() before it passes on the first write, and hangs up after that write if it returns None."""
        pending = [before_write]

        def handle(request):
            body = request.rfile.read(int(request.headers.get("Content-Length", 0)))
            cuts = request.command != "GET" and pending and pending.pop()() is None
            connection = self.api.connect()
            headers = {
                name: request.headers[name]
                for name in ("Accept", "Content-Type", "User-Agent")
                if name in request.headers
            }
            connection.request(request.command, request.path, body, headers)
            response = connection.getresponse()
            answer = response.status, {"Content-Type": response.getheader("Content-Type")}, response.read()
            return None if cuts else answer

        self.use("cluster", server=serve(handle))

    def start(self, line):
        if not (self.directory / "config").exists():
            (self.directory / "config").write_text(json.dumps(self.config))
        pipes = dict(stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        return subprocess.Popen(["bash", "-c", PRELUDE + line], cwd=self.directory, env=self.env, text=True, **pipes)

    def stored(self):
        self.api.wait_list(
            "deployment",
            lambda found: all(d["status"].get("observedGeneration") == d["metadata"]["generation"] for d in found),
        )
        node = self.api.get("node", self.name)["spec"]
        found = {"node": [node.get("unschedulable"), [t for t in node.get("taints", []) if "/" not in t["key"]]]}
        for kind in KINDS:
            for one in self.api.list(kind):
                metadata = one.pop("metadata")
                one.update({field: metadata.get(field) for field in ("labels", "annotations")}, status=None)
                one["managers"] = sorted(
                    m["manager"] for m in metadata.get("managedFields", []) if "kubectl" in m["manager"]
                )
                (one["annotations"] or {}).pop("deployment.kubernetes.io/revision", None)  # depends on timing
                found[f"{kind}/{metadata['name']}"] = one
        return found

    def outcome(self, line):
        output, errors = self.start(line).communicate(timeout=3 * TIMEOUT)
        print(self.env["PROGRAM"], output, errors, sep="\n")
        result = {"output": output, "warnings": errors.count("Warning: "), **self.stored()}
        return json.loads(re.sub(rf"{self.name}|10\.43\.\d+\.\d+", "X", json.dumps(result)))


@pytest.fixture
def sides(server, tmp_path):
    both = [Side(server, program, tmp_path) for program in (str(tools.kubectl()), f"{SKIFF} kubectl")]
    yield both
    server.api.delete("node", *(side.name for side in both))


def tiers(text):
    lines = text.strip().splitlines()
    return [pytest.param(line.lstrip("+ "), marks=() if line[0] == "+" else pytest.mark.full) for line in lines]


def compare(sides, line):
    theirs, ours = (side.outcome(line) for side in sides)
    assert ours == theirs
    return ours["output"]


@pytest.mark.parametrize("line", tiers(CASES))
def test_outcome_matches_kubectl(sides, line):
    compare(sides, line)


WRITES = """
+ k scale deploy web --current-replicas=0 --replicas=1
k apply -f a.yaml
k replace -f a.yaml
k create cm c
k delete cm a --wait=false
k label cm a x=y
k patch cm a -p 'data: {x: z}'
k set env deploy/web A=b
k rollout pause deploy/web
k expose deploy web
k taint node $NS a:NoSchedule
editing 'sed -i s/old/new/ $1' cm a; kept
"""


@pytest.mark.parametrize("line", tiers(WRITES))
def test_with_a_concurrent_writer(sides, line):
    def change(api):
        api.patch("configmap", "a", {"data": {"theirs": "1"}, "metadata": {"labels": {"theirs": "1"}}})
        pod = {"containers": [{"name": "web", "env": [{"name": "THEIRS"}]}]}
        api.patch("deployment", "web", {"spec": {"replicas": 2, "template": {"spec": pod}}}, type="strategic")
        return True

    for side in sides:
        side.relay(lambda api=side.api: change(api))
    compare(sides, line)


@pytest.mark.parametrize("line", tiers(WRITES))
def test_a_lost_response_is_a_failure(sides, line):
    for side in sides:
        side.relay(lambda: None)
    assert "exit code 1" in compare(sides, line)


HELD = {"finalizers": ["example.com/hold"]}


@pytest.mark.isolated
@pytest.mark.parametrize("index", [pytest.param(0, marks=pytest.mark.full, id="real"), pytest.param(1, id="ours")])
def test_waits_survive_a_restart(server, sides, index):
    side = sides[index]
    side.api.create(manifest("ConfigMap", "held", metadata=HELD))
    side.api.patch("deployment", "web", {"spec": {"replicas": 1}})
    side.api.patch("configmap", "a", {"data": {"key": "new"}})
    lines = "wait cm a b --for=jsonpath={.data.key}=new", "delete cm held", "rollout status deploy web"
    waiting = [side.start(f"k {line} --timeout={3 * TIMEOUT}s") for line in lines]
    assert all(process.stdout.readline() for process in waiting)
    # One that starts later and takes longer, so that the others have read their objects.
    assert "exit code 1" in side.start("k wait cm a --for=delete --timeout=1s").communicate()[0]
    server.restart()
    side.api.patch("configmap", "b", {"data": {"key": "new"}})
    side.api.patch("configmap", "held", {"metadata": {"finalizers": None}})
    side.api.patch("deployment", "web", {"spec": {"replicas": 0}})
    for process in waiting:
        output, errors = process.communicate(timeout=4 * TIMEOUT)
        assert output.endswith("exit code 0\n"), errors


@pytest.mark.full
def test_drain_needs_no_right_to_watch(sides):
    rules = [{"apiGroups": [""], "resources": ["*"], "verbs": ["get", "list", "create", "patch"]}]
    for side in sides:
        api, user = side.api, f"system:serviceaccount:{side.name}:default"
        api.create(manifest("ClusterRole", side.name, RBAC + "/v1", rules=rules), binding(side.name, side.name, user))
        api.create(busybox_pod("p", nodeName=side.name, terminationGracePeriodSeconds=30))
        side.use("user", token=api.token("default"))
        process = side.start("k drain $NS --force")
        api.wait("pod", "p", lambda pod: "deletionTimestamp" in pod["metadata"])
        assert "exit code 1" in side.start("k wait pod p --for=delete --timeout=1s").communicate()[0]
        api.delete("pod", "p", gracePeriodSeconds=0)
        assert process.communicate(timeout=TIMEOUT)[0].endswith("drained\nexit code 0\n")


def test_forced_replacement_keeps_the_grace_period(sides):
    for side in sides:
        pod = busybox_pod("p", nodeName=side.name, terminationGracePeriodSeconds=30, metadata=HELD)
        side.api.create(pod)
        process = side.start(f"k replace --force -f - <<<'{json.dumps(pod)}'")
        old = side.api.wait("pod", "p", lambda pod: "deletionTimestamp" in pod["metadata"])["metadata"]
        assert old["deletionGracePeriodSeconds"] == 30
        side.api.patch("pod", "p", {"metadata": {"finalizers": None}})
        side.api.delete("pod", "p", gracePeriodSeconds=0, wait=False)
        assert process.communicate(timeout=TIMEOUT)[0].endswith("pod/p replaced\nexit code 0\n")


@pytest.mark.parametrize(
    "line",
    "down _,stop _,reset _,down --cluster _,undo cm _,undo cm a -n _,history cm _,why _,user rm _,"
    "user add a --namespace _,token rotate --new-token _,snapshot save _,snapshot restore a --data-dir _,"
    "image rm _,server remove _".split(","),
)
def test_own_commands_refuse_empty_arguments(line):
    done = run(SKIFF, *(word.strip("_") for word in line.split()), ok=False)
    assert done.returncode == 1 and "is empty" in done.stderr


def test_the_password_of_a_url_reaches_only_its_server(server):
    seen = []

    def answering(*answer):
        return serve(lambda request: seen.append(request.headers["Authorization"]) or answer)

    url = answering(302, {"Location": answering(404, {}, b"")}, b"").replace("//", "//ali:open%20sesame@")
    done = run(SKIFF, "kubectl", "--kubeconfig", server.kubeconfig, "apply", "-f", url, ok=False)
    assert seen == ["Basic YWxpOm9wZW4gc2VzYW1l", None]
    assert "404" in done.stderr and "sesame" not in done.stderr
