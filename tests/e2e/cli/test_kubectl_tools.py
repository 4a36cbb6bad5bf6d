"""Compares diff, describe, Go templates, debug and proxy of `skiff kubectl` with those of kubectl."""
import difflib
import http.client
import json
import os
import pty
import re
import shlex
import subprocess

import harness
from harness import Cluster, check, wait_for

harness.fetch_kubectl()
harness.enter_namespace()
cluster = Cluster()
KUBECTL, SKIFF = [str(harness.tools_dir() / "kubectl")], [cluster.skiff, "kubectl"]
ENV = dict(os.environ, KUBECONFIG=str(cluster.kubeconfig))

TEMPLATE = "template: {metadata: {labels: {app: a}}, spec: {%s nodeSelector: {no-such: node}, containers: [{name: c, image: i}]}}"
POD, JOB = TEMPLATE % "", TEMPLATE % "restartPolicy: Never,"
CLAIM = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
RBAC = "rbac.authorization.k8s.io"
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
        ("batch/v1", "CronJob", "yearly", f"spec: {{schedule: '@yearly', jobTemplate: {{spec: {{{JOB}}}}}}}"),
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
-n shop describe cronjob yearly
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
-n shop get secret login --template '{{.data.password | base64decode}}'
-n shop get cm settings -o go-template-file=template.txt
-n shop get cm settings -o template --template '{{.kind}}'
-n shop get cm settings -o jsonpath --template '{.kind}'
-n shop get cm,secret -o go-template='{{range .items}}{{.metadata.name}}{{"\n"}}{{end}}'
create configmap x --dry-run=client -o go-template='{{.metadata.name}}'
-n shop describe cronjob year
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
logs box --limit-bytes=2 --since-time=2020-01-01T00:00:00Z
debug box
debug box --image=i -t
debug box --image=i --replace
debug box --image=i --profile=x
debug absent --image=i
"""
# Applied to a list of a Service and a ConfigMap, which are $s and $c.
TEMPLATES = r"""
{{$c.data}} {{$s.spec.ports}} {{$c.absent}} {{$c.absent.deeper}} {{index $c.data "b.c"}} {{index $c.data "x"}} {{len $c.data}}
{{range $k, $v := $c.data}}{{$k}}={{$v}},{{end}}{{range $c.absent}}x{{else}}none{{end}}{{range 3}}{{.}}{{end}}
{{range $i, $e := .items}}{{if eq $i 0}}{{continue}}{{end}}{{$e.kind}}{{$.kind}}{{break}}{{end}}
{{if $c.data.e}}a{{else if $c.absent}}b{{else}}c{{end}}{{with $c.absent}}a{{else with $c.data}}{{.a}}{{end}}
a  {{- /* comment */ -}}  b {{- 1 }} {{-1}} {{ 0x10 }} {{1.5}} {{1e7}} {{'a'}} {{`\n`}} {{"\u00e9\x41\t"}} {{true}}
{{$n := 0}}{{range .items}}{{$n = .kind}}{{end}}{{$n}} {{(index $s.spec.ports 0).port}} {{$s.kind | printf "%s-%s" "a" | len}}
{{define "t"}}<{{.kind}}>{{end}}{{template "t" $c}}{{template "t"}}{{block "b" $s}}{{$.kind}}{{end}}
{{and 1 0 (len 3)}} {{or "" "x"}} {{not $c.absent}} {{eq 1 2 1}} {{ne "a" "b"}} {{lt 1 2}} {{ge "a" "b"}} {{eq $c.absent "x"}}
{{range $s.spec.ports}}{{if gt .port 79}}{{printf "%d|%5v|%-5d|%05d|%x|%s" .port .port .port .port .port .port}}{{end}}{{end}}
{{printf "%q|%8s|%-8s|%.2s|%5.1f|%t|%v|%s|%d|%%|%s" "a\"\n" "é" "b" "abc" 2.25 true $c.data $c.absent "x"}}{{printf "a" "b"}}
{{print 1 2 "a" "b" 3}}{{println "a" 1}}{{slice "abcdef" 1 3}}{{len (slice .items 1)}} {{html "<a'>"}} {{urlquery "a b/c"}} {{js "<'a"}}
{{exists . "items" 0 "spec"}} {{exists . "items" 5}} {{exists $c "data" "zzz"}} {{exists $c "data" "e"}}
""".strip().splitlines()
BAD_TEMPLATES = [
    "{{",
    "{{end}}",
    "{{if .a}}",
    "{{$x}}",
    "{{upper .kind}}",
    "{{break}}",
    "{{.kind.a}}",
    "{{len 1}}",
    '{{eq 1 "a"}}',
    "{{index .items 9}}",
    '{{template "x"}}',
    '{{base64decode "!"}}',
    "{{range .kind}}{{end}}",
    "{{.kind 1}}",
]
UNBOUNDED_TEMPLATES = [
    '{{define "a"}}{{template "a"}}{{end}}{{template "a"}}',
    "{{" + "(" * 50000,
    "{{if 1}}" * 10000,
    '{{$a := "a"}}{{range 99}}{{$a = print $a $a}}{{end}}',
]


def run(program, line, stdin=""):
    args = shlex.split(line) if isinstance(line, str) else line
    return subprocess.run(
        program + args, capture_output=True, text=True, env=ENV, cwd=cluster.data, input=stdin, timeout=60
    )


def normal(done):
    text = f"{done.stdout}\n{done.stderr}\nexit code {done.returncode}"
    if "rollout" in done.args:  # kubectl leaves the tabs in
        text = re.sub(r"[ \t]+", " ", text)
    return re.sub(r"(?m)^(diff|---|\+\+\+) .*/|\t\d{4}-.*|\b(\d+m)?\d+s\b", "", text).splitlines()


def compare(lines):
    wrong = []
    for line in lines:
        diff = list(
            difflib.unified_diff(
                normal(run(KUBECTL, line)), normal(run(SKIFF, line)), "kubectl", "skiff", lineterm="", n=1
            )
        )
        wrong += [f"\n{line}", *diff[:30]] if diff else []
    assert not wrong, "\n".join(wrong)


def start():
    cluster.start()
    cluster.import_busybox()
    for name, values in ("app", (1, "b2xk")), ("changed", (2, "bmV3")):
        (cluster.data / name).mkdir()
        (cluster.data / name / "objects.yaml").write_text("# YAML\n" + OBJECTS)
        (cluster.data / name / "settings.yaml").write_text(SETTINGS % values)
    (cluster.data / "template.txt").write_text("{{range $k, $v := .data -}}\n  {{$k}}\n{{end}}")
    done = run(SKIFF, "-n shop apply -f app")
    assert done.returncode == 0, done.stderr
    pod = harness.busybox_pod(
        "box", "echo hello; exec sleep 1000", container={"readinessProbe": {"exec": {"command": ["true"]}}}
    )
    pod["metadata"]["labels"] = {"app": "box"}
    cluster.apply(pod)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/box", "--timeout=60s")
    cluster.kubectl("wait", "--for=condition=Complete", "job/once", "-n", "shop", "--timeout=60s")
    wait_for(
        "the quota",
        lambda: cluster.json("get", "quota", "quota", "-n", "shop")["status"].get("used", {}).get("secrets") == "1",
    )


def output_matches_kubectl():
    compare([line + " --show-events=false" * ("describe" in line) for line in READS.strip().splitlines()])


def kustomize_points_to_kubectl():
    for line in "apply -k app", "kustomize app":
        done = run(SKIFF, line)
        assert done.returncode == 1 and "use the real kubectl" in done.stderr, f"{line}: {done.stderr}"


def templates_match_kubectl():
    def get(text):
        return [
            "get",
            "-n",
            "shop",
            "svc/web",
            "cm/settings",
            "-o",
            "go-template={{$s := index .items 0}}{{$c := index .items 1}}" + text,
        ]

    compare([get(text) for text in TEMPLATES])
    for text in BAD_TEMPLATES + UNBOUNDED_TEMPLATES:
        done = run(SKIFF, get(text))
        assert done.returncode == 1 and done.stderr.startswith("error: error "), f"{text[:80]}: {done.returncode} {done.stderr[-200:]}"
        assert text in UNBOUNDED_TEMPLATES or run(KUBECTL, get(text)).returncode == 1, f"kubectl accepts {text}"


def a_crd_is_applied_before_its_objects_are_known():
    text = json.dumps(
        {
            "apiVersion": "v1",
            "kind": "List",
            "items": [
                {
                    "apiVersion": "apiextensions.k8s.io/v1",
                    "kind": "CustomResourceDefinition",
                    "metadata": {"name": "boats.example.com"},
                    "spec": {
                        "group": "example.com",
                        "names": {"kind": "Boat", "plural": "boats"},
                        "scope": "Namespaced",
                        "versions": [
                            {
                                "name": "v1",
                                "served": True,
                                "storage": True,
                                "schema": {"openAPIV3Schema": {"type": "object"}},
                                "additionalPrinterColumns": [{"name": "Crew", "type": "string", "jsonPath": ".crew"}],
                            }
                        ],
                    },
                },
                {"apiVersion": "example.com/v1", "kind": "Boat", "metadata": {"name": "ark"}},
            ],
        }
    )
    assert run(SKIFF, "apply -f -", text).returncode == 1, "the unknown kind was not reported"
    wait_for("a second apply", lambda: run(SKIFF, "apply -f -", text).returncode == 0)
    ours, theirs = (run(program, "get boats").stdout for program in (SKIFF, KUBECTL))
    assert ours.split() == theirs.split() == ["NAME", "CREW", "ark"], f"an empty cell: {ours} and {theirs}"


def mistakes_change_nothing():
    text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: typo, namespace: default}\ndatta: {a: b}"
    for line in (
        "apply",
        "create",
        "apply --validate=false --dry-run=yes",
        "apply --validate=false -n shop",
        "apply --validate=false -l a=b",
    ):
        for program in KUBECTL, SKIFF:
            assert run(program, line + " -f -", text).returncode == 1, f"{program}: {line}"
    assert cluster.kubectl("get", "cm", "typo", ok=False).returncode == 1, "it was created"
    done = run(SKIFF, "apply --validate=warn -f -", text)
    assert done.returncode == 0 and done.stderr == 'Warning: unknown field "datta"\n', done.stderr


def debug_creates_what_kubectl_creates():
    node = "node/" + cluster.json("get", "nodes")["items"][0]["metadata"]["name"]

    def created(program, name, arguments):
        done = run(program, "debug " + arguments.replace("NAME", name))
        assert done.returncode == 0, f"{arguments}: {done.stderr}"
        pod = (
            re.search(r"node-debugger-\S+", done.stdout)[0]
            if node in arguments
            else name
            if "copy" in arguments
            else "box"
        )
        found = cluster.json("get", "pod", pod)
        if pod == "box":
            return {**found["spec"]["ephemeralContainers"][-1], "name": None}
        cluster.kubectl("delete", "pod", pod, "--force")
        found["spec"].pop("nodeName", None)
        return re.sub(
            r"(kube-api-access|debugger)-\w+", "", json.dumps([found["metadata"].get("labels"), found["spec"]])
        )

    image = "--image=absent --image-pull-policy=Never"
    for i, arguments in enumerate(
        [
            f"box {image} --target=box --env=A=b -- a b",
            f"pod/box {image} -c NAME --profile=restricted",
            f"box {image} --profile=netadmin --arguments-only -- a",
            f"box {image} --copy-to=NAME",
            "box --copy-to=NAME --set-image=*=other --share-processes=false --keep-labels --keep-readiness",
            "box --copy-to=NAME -c box --profile=baseline -- true",
            f"{node} {image}",
            f"{node} {image} --profile=sysadmin",
        ]
    ):
        theirs, ours = created(KUBECTL, f"theirs{i}", arguments), created(SKIFF, f"ours{i}", arguments)
        assert theirs == ours, f"{arguments}:\n{theirs}\n{ours}"


def debug_attaches():
    done = run(SKIFF, "debug box -i --image=local/busybox:1 --target=box -- sh", "cat /proc/1/cmdline; exit\n")
    assert done.returncode == 0 and "sleep" in done.stdout, done.stdout + done.stderr


def debug_uses_a_terminal():
    master, terminal = pty.openpty()
    process = subprocess.Popen(
        SKIFF + "debug -it box --image=local/busybox:1 -- sh".split(), stdin=terminal, stdout=subprocess.PIPE, env=ENV
    )
    os.write(master, b"[ -t 0 ] && echo $((6 * 7)); exit\n")
    assert b"42\r" in process.communicate(timeout=60)[0], "the container has no terminal"


def diff_masks_the_last_applied_secret():
    text = "apiVersion: v1\nkind: Secret\nmetadata: {name: masked, labels: {a: %s}}\nstringData: {password: hunter2}"
    run(SKIFF, "apply -f -", text % "b")
    done = run(SKIFF, "diff -f -", text % "c")
    assert done.returncode == 1 and "last-applied" in done.stdout and "hunter2" not in done.stdout, done.stdout + done.stderr


def watches_print_changes():
    # The arguments, and the lines after the first change.
    cases = {
        "cm -l w -w": r"NAME +DATA +AGE\n(seen .*\n){2}",
        "cm --watch-only": r"NAME +DATA +AGE\n(seen .*\n){2}",
        "cm seen --watch-only -o name": r"(configmap/seen\n){3}",
        "cm seen -w -o custom-columns=N:.metadata.name": r"N\nseen\nseen\n",
        "cm seen -w --output-watch-events": r"EVENT +NAME.*\nADDED +seen.*\nMODIFIED +seen.*\n",
        "cm seen -w --output-watch-events -o 'go-template={{println .type .object.kind}}'": r"ADDED ConfigMap\n(MODIFIED ConfigMap\n){2}",
    }
    run(SKIFF, "create configmap seen")
    files = {line: cluster.data / f"watch{i}" for i, line in enumerate(cases)}
    watches = [
        subprocess.Popen(SKIFF + ["get", *shlex.split(line)], stdout=file.open("w"), env=ENV)
        for line, file in files.items()
    ]

    def printed():
        run(SKIFF, f"label --overwrite cm seen w={os.urandom(4).hex()}")
        return all(file.read_text().count("\n") >= 3 for file in files.values())

    try:
        wait_for("three lines from each watch", printed)
    finally:
        for watch in watches:
            watch.kill()
    for line, file in files.items():
        assert re.match(cases[line], file.read_text()), f"{line}:\n{file.read_text()}"
    for line in "get cm,secret -w", "get cm absent -w -o name":
        assert run(SKIFF, line).returncode == run(KUBECTL, line).returncode == 1, line


def completion_runs_no_names():
    def complete(line):
        script = (
            'skiff() { "$0" "$@"; }; source <(skiff completion bash); source <(skiff kubectl completion bash); '
            'COMP_WORDS=(skiff "$@"); COMP_CWORD=$#; _skiff_kubectl; echo "${COMPREPLY[*]}"'
        )
        return run(["bash", "-c", script, str(cluster.skiff)], line).stdout.strip()

    cluster.kubectl("create", "role", "$(>canary)", "--verb=get", "--resource=pods")
    for line, expected in {
        "kubectl get role ''": r"\$\(\>canary\)",
        "kubectl -n shop get role r": "read",
        "kubectl get -n sh": "shop",
        "kubectl logs -f b": "box",
        "kubectl apply -f ''": "",
        "kubectl rollo": "rollout",
        "und": "undo",
    }.items():
        assert complete(line) == expected, f"{line}: {complete(line)}"
    assert not (cluster.data / "canary").exists(), "the name of a Role was run"


def start_proxy(program, *flags):
    process = subprocess.Popen(program + ["proxy", "--port=0", *flags], stdout=subprocess.PIPE, text=True, env=ENV)
    line = process.stdout.readline()
    assert line.startswith("Starting to serve on 127.0.0.1:"), line
    return process, int(line.split(":")[1])


def request(port, path, method="GET", body=None, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
    return connection.getresponse()


def proxy_filters_and_streams():
    box, maps = "/api/v1/namespaces/default/pods/box", "/api/v1/namespaces/default/configmaps"
    upgrade = dict(
        Connection="Upgrade",
        Upgrade="websocket",
        Sec_WebSocket_Key="MDEyMzQ1Njc4OWFiY2RlZg==",
        Sec_WebSocket_Version="13",
        Sec_WebSocket_Protocol="v5.channel.k8s.io",
    )
    for name, program in ("theirs", KUBECTL), ("ours", SKIFF):
        process, port = start_proxy(program)
        try:
            assert json.load(request(port, box))["kind"] == "Pod", "no pod"
            for path, host, status in [
                (box, "localhost", 200),
                (box, "[::1]", 200),
                (box, "evil.example", 403),
                (box, "localhost.evil:1", 403),
                (box + "x", "localhost:1", 404),
                (box + "/exec", "localhost", 403),
                (box + "/%61ttach", "localhost", 403),
            ]:
                assert request(port, path, Host=host).status == status, f"{name}: {host} {path}"
            for path in ("/" + box, "/%2F" + box[1:], "/x/.." + box, "/%61pi" + box[4:], "http://localhost" + box):
                assert (request(port, path + "/exec?command=true&stdout=true", **upgrade).status
                    in (301, 307, 400, 403, 404)), f"{name}: {path}"
            watch = request(port, f"{maps}?watch=1&fieldSelector=metadata.name={name}")
            created = request(
                port, maps, "POST", json.dumps({"metadata": {"name": name}}), Content_Type="application/json"
            )
            assert created.status == 201 and json.loads(watch.readline())["type"] == "ADDED", f"{name}: no event"
            if program is SKIFF:  # kubectl does not check the origin
                for origin, status in (
                    ("http://evil.example", 403),
                    ("null", 403),
                    ("http://127.0.0.1:1", 403),
                    (f"http://127.0.0.1:{port}", 409),
                ):
                    assert (request(port, maps, "POST", json.dumps({"metadata": {"name": name}}), Origin=origin).status
                        == status), origin
                assert request(port, box + "/portforward?ports=80", Origin="http://evil.example", **upgrade).status == 403, "a WebSocket"
        finally:
            process.kill()
        process, port = start_proxy(program, "--api-prefix=/k8s", "--reject-paths=^$", "--reject-methods=DELETE")
        try:
            statuses = [
                request(port, "/k8s" + box).status,
                request(port, box).status,
                request(port, "/k8s" + box, "DELETE").status,
                request(port, f"/k8s{box}/exec?command=true&stdout=true", **upgrade).status,
            ]
            assert statuses == [200, 404, 403, 101], f"{name}: {statuses}"
        finally:
            process.kill()


raise SystemExit(
    harness.run_steps(
        "kubectl tools",
        [
            start,
            output_matches_kubectl,
            kustomize_points_to_kubectl,
            templates_match_kubectl,
            a_crd_is_applied_before_its_objects_are_known,
            mistakes_change_nothing,
            debug_creates_what_kubectl_creates,
            debug_attaches,
            debug_uses_a_terminal,
            diff_masks_the_last_applied_secret,
            watches_print_changes,
            completion_runs_no_names,
            proxy_filters_and_streams,
        ],
        cluster,
    )
)
