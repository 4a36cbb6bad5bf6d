"""Valid objects and requests whose work is the product of several of them do not hold the event loop or exhaust memory."""
import contextlib
import json
import random
import re

import pytest

from common import SANITIZER, http_get, run, text_of, wait_for
from extensions import DEFINITIONS, admission_rule, bound_policy, crd, crd_version, object_schema
from inflate import NAMESPACE, Inflater
from manifests import manifest
from memory_cgroup import peak_kib
from products import rule
from slowdown import cpu_factor
from x509 import RSA_KEY, new_certificate

MAX_STALL_SECONDS = 1.5  # of the loop's CPU time
MAX_PEAK_MIB = 500
CORE = f"/api/v1/namespaces/{NAMESPACE}/"
CUSTOM = "/apis/p.example/v1/ps"
GATEWAY = "gateway.networking.k8s.io/v1"
CONTAINER = {"name": "c", "image": "skiff/demo"}
LISTENER = {"name": "l", "port": 8000, "protocol": "HTTP"}


class Load:
    """The objects of one test."""

    def __init__(self, inflater):
        self.inflater, self.server, self.api = inflater, inflater.server, inflater.api
        self.created = []  # paths

    def create(self, kind, name, labels=None, annotations=None, **fields):
        self.api.post(self.api.path(kind), name, metadata={"labels": labels, "annotations": annotations}, **fields)
        self.created.append(self.api.path(kind, name))

    def add(self, *manifests):
        for one in map(self.api.create, manifests):
            self.created.append(self.api.path(one["kind"], one["metadata"]["name"], one["metadata"].get("namespace")))

    def dry_run(self, kind, name, status, metadata=None, **fields):
        return self.api.post(self.api.path(kind, dryRun="All"), name, status, metadata, **fields)

    def wait_for_log(self, text):
        wait_for(text, lambda: text in self.server.log(), 120)

    def wait_for_text(self, kind, name, text, namespace=None):
        self.api.wait(kind, name, lambda one: text in str(one), namespace, 120)


@pytest.fixture(scope="module")
def inflater():
    return Inflater()


@pytest.fixture
def load(inflater):
    """After the test, deletes its objects, and checks what the test and the deletions have cost the server."""
    load = Load(inflater)
    inflater.prober.longest = 0.0
    yield load
    inflater.settle(0.5)
    for path in reversed(load.created):
        inflater.send("DELETE", path + "?gracePeriodSeconds=0")
    load.api.wait_gone("crd", "ps.p.example", seconds=120)
    inflater.settle(2)
    assert load.server.running
    assert SANITIZER or inflater.prober.longest < MAX_STALL_SECONDS * cpu_factor()
    assert SANITIZER or peak_kib(load.server.process.pid) >> 10 < MAX_PEAK_MIB
    assert not re.search("unexpected exception|component failed", load.server.log())


def keys(count):
    return {f"k{i}": "" for i in range(count)}


@contextlib.contextmanager
def mostly_on_other_threads(load, pid=None):
    """Checks that the event loop uses less than half of the CPU time that the process uses meanwhile."""

    def ticks():
        return [
            sum(map(int, text_of(path).rpartition(")")[2].split()[11:13]))
            for path in (f"/proc/{pid}/stat", f"/proc/{pid}/task/{pid}/stat")
        ]

    pid = pid or load.server.process.pid
    load.inflater.settle(2)
    before = ticks()
    yield
    total, loop = (now - start for now, start in zip(ticks(), before))
    assert loop < total / 2, f"the event loop used {loop} of {total} CPU ticks"


def bind_policy(load, name, **spec):
    """The policy matches the creation of ConfigMaps with the label case=NAME."""
    load.add(*bound_policy(name, admission_rule("configmaps"), {"case": name}, **spec))


def admitted(load, status, case, name="a", **data):
    return load.dry_run("configmaps", name, status, {"labels": {"case": case}}, data=data)


def create_gateway(load, listeners=(LISTENER,)):
    load.add(manifest("Gateway", "g", GATEWAY, spec={"gatewayClassName": "skiff", "listeners": listeners}))


def create_route(load, name, namespace=NAMESPACE, **spec):
    spec = {"parentRefs": [{"name": "g", "namespace": NAMESPACE}], **spec}
    load.add(manifest("HTTPRoute", name, GATEWAY, {"namespace": namespace}, spec=spec))


def many_rules(prefix=""):
    return [{"matches": [{"path": {"value": f"{prefix}/{r}/{m}"}} for m in range(8)]} for r in range(16)]


def expensive_match(prefix=""):
    patterns = [f"(?i){prefix}{i}[" + r"\PL" * 150 + "]" for i in range(16)]
    return {"headers": [{"type": "RegularExpression", "name": f"h{i}", "value": p} for i, p in enumerate(patterns)]}


def test_a_route_on_many_listeners_is_refused(load):
    create_gateway(load, [{"name": f"l{i}", "port": 8000 + i, "protocol": "HTTP"} for i in range(64)])
    parents = [{"name": "g", "sectionName": f"l{i}"} for i in range(32)]
    create_route(load, "huge", parentRefs=parents, hostnames=[f"h{i}.example" for i in range(16)], rules=many_rules())
    create_route(load, "small")
    load.wait_for_text("httproutes", "huge", "too many combinations")
    load.wait_for_text("httproutes", "small", "The route is accepted")


def test_ingresses_that_do_not_fit_are_logged_once(load):
    def create(name, host, paths):
        # Each path gets a copy of the annotation.
        annotations = {"nginx.ingress.kubernetes.io/rewrite-target": "/" + "x" * 4000}
        rules = [rule(host, [("a", port + 1) for port in range(paths)])]
        load.create("ingresses", name, None, annotations, spec={"rules": rules})

    for i in range(700):
        create(f"large-{i}", f"h{i}.example", 10)
    load.wait_for_log("expands to too much proxy configuration")
    create("last", "", 1)
    wait_for("the last Ingress", lambda: http_get("127.0.0.1", 80, "/a/1")[0] != 404)
    logged = re.findall(r"too much proxy configuration object=(\S+)", load.server.log())
    assert len(logged) == len(set(logged))


def test_a_long_certificate_chain_is_refused(load):
    stem = new_certificate(load.server.files / "chain", "/CN=a", key=RSA_KEY)
    for name, length in ("long", 600), ("short", 40):
        load.create(
            "secrets", name, stringData={"tls.crt": text_of(f"{stem}.crt") * length, "tls.key": text_of(f"{stem}.key")}
        )
    tls = [{"secretName": "long"}] * 980 + [{"hosts": [f"h{i}.example"], "secretName": "short"} for i in range(10)]
    load.create(
        "ingresses", "chain", spec={"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}, "tls": tls}
    )
    load.wait_for_log("exceed 64 KiB")


@pytest.mark.full
def test_an_ingress_to_many_ports_is_limited(load):
    ports = [{"name": f"p{i}", "port": i + 1} for i in range(5000)]
    load.create("services", "wide", spec={"clusterIP": "None", "ports": ports})
    load.create(
        "endpointslices",
        "wide",
        {"kubernetes.io/service-name": "wide"},
        addressType="IPv4",
        ports=ports,
        endpoints=[{"addresses": [f"10.100.{i // 250}.{i % 250 + 1}"]} for i in range(1000)],
    )
    paths = [
        {"path": f"/{i}", "pathType": "Prefix", "backend": {"service": {"name": "wide", "port": {"number": i + 1}}}}
        for i in range(5000)
    ]
    load.create("ingresses", "wide", spec={"rules": [{"http": {"paths": paths}}]})
    load.wait_for_log(f"service/{NAMESPACE}/wide")


@pytest.mark.full
def test_ingresses_with_expensive_patterns_are_limited(load):
    def ingress(name, paths, annotation, value):
        backend = {"service": {"name": "s", "port": {"number": 80}}}
        paths = [{"path": path, "pathType": "ImplementationSpecific", "backend": backend} for path in paths]
        spec = {"rules": [{"host": f"{name}.example", "http": {"paths": paths}}]}
        load.create("ingresses", name, annotations={f"nginx.ingress.kubernetes.io/{annotation}": value}, spec=spec)

    ingress("classes", ["/" + r"\PL" * 300_000], "use-regex", "true")
    ingress("restricted", ["/" + r"\PL" * 300_000], "allowlist-source-range", "10.0.0.0/8")
    ingress("repeats", [f"/{i}" + ".{1000}" * 5 for i in range(1000)], "use-regex", "true")
    ingress("folded", [f"/{i}" + r"\p{Any}" * 10 for i in range(15)], "use-regex", "true")
    for n in range(30):
        ingress(f"many-{n}", [f"/{i}" + r"[a-\xff]" * 10 for i in range(15)], "use-regex", "true")
    load.wait_for_log(f"ingress/{NAMESPACE}/many-")


def test_a_route_with_expensive_patterns_is_refused(load):
    create_gateway(load)
    create_route(load, "patterns", rules=[{"matches": [expensive_match()] * 8}])
    create_route(load, "plain", rules=[{"matches": []}])
    load.wait_for_text("httproutes", "patterns", "too expensive")
    load.wait_for_text("httproutes", "plain", "The route is accepted")


@pytest.mark.full
def test_patterns_are_compiled_on_workers(load):
    create_gateway(load, [{**LISTENER, "allowedRoutes": {"namespaces": {"from": "All"}}}])
    load.wait_for_text("gateways", "g", "The Gateway is accepted")
    load.api.create(*(manifest("Namespace", f"routes-{n}") for n in range(8)))
    with mostly_on_other_threads(load):
        for n in range(8):
            create_route(load, "patterns", f"routes-{n}", rules=[{"matches": [expensive_match(f"{n}-")]}])
        load.wait_for_text("httproutes", "patterns", "too expensive", "routes-7")


@pytest.mark.full
def test_an_expensive_match_leaves_the_proxy_loop(load):
    def status(path):
        with contextlib.suppress(ConnectionError):
            return http_get("127.0.0.1", 8000, path, timeout=120)[0]

    def rule(match, code):
        return {
            "matches": [{"path": match}],
            "filters": [{"type": "RequestRedirect", "requestRedirect": {"statusCode": code}}],
        }

    create_gateway(load)
    # These routes take several frames of the proxy's control protocol, and the one with the pattern is in the last.
    for n in range(3):
        create_route(load, f"many-{n}", rules=many_rules(f"/{n}"))
    rules = [rule({"type": "RegularExpression", "value": "/.*a[ab]{999}[ab]{999}c"}, 301), rule({"value": "/"}, 302)]
    create_route(load, "pattern", rules=rules)
    wait_for("the route", lambda: status("/") == 302, 120)
    assert status("/0/0/0") == 500, "the first route, which has no backend, is not served"
    proxy = int(run("pgrep", "-P", load.server.process.pid, "-f", "ingress-proxy").stdout)
    text = "/" + "".join(random.Random(1).choices("ab", k=20_000))
    with mostly_on_other_threads(load, proxy):
        for _ in range(2):
            assert status(text + "a" * 1999 + "c") == 301 and status(text) == 302, "the wrong route"


def definition(properties, versions=1, **fields):
    schema = object_schema(**properties)
    versions = (crd_version(schema, f"v{i + 1}", storage=i == 0, **fields) for i in range(versions))
    return crd("P", *versions, group="p.example", scope="Cluster")


def define(load, properties, **fields):
    load.add(definition(properties, **fields))
    wait_for("the CRD", lambda: load.api.request("GET", CUSTOM).status == 200, 120)


def custom(load, status, **fields):
    return load.api.post(CUSTOM, None, status, {"generateName": "p"}, apiVersion="p.example/v1", kind="P", **fields)


def refused_definition(load, reason, *arguments):
    assert reason in load.api.expect(422, "POST", DEFINITIONS, definition(*arguments))["message"]


@pytest.mark.full
def test_definitions_with_expensive_patterns_are_refused(load):
    def strings(patterns):
        return {f"p{i}": {"type": "string", "pattern": pattern} for i, pattern in enumerate(patterns)}

    for pattern in ("(?i)" + r"\PL" * 300_000, "a?" * 200_000, "a{0,1000}" * 100):
        refused_definition(load, "too large", strings([pattern]))
    refused_definition(load, "too expensive", strings(f"(?i){i}[" + r"\PL" * 150 + "]" for i in range(100)))
    refused_definition(load, "too expensive", strings(str(i) + r"\pL{1,250}" for i in range(100)))
    define(load, strings([r"^[\p{L}\p{Z}\p{N}_.:/=+@-]{1,256}$"] * 100 + ["a" + "[ab]{999}" * 50 + "c"]))
    custom(load, 201, p0="Größe 1")
    assert "too long to be matched" in custom(load, 422, p100="ab" * 500_000)["message"]


@pytest.mark.full
def test_a_definition_with_many_versions_is_refused(load):
    refused_definition(load, "at most 100 items", {}, 15_000)


@pytest.mark.full
def test_long_error_lists_are_cut(load):
    define(
        load,
        {
            "required": {"type": "object", "additionalProperties": {"type": "object", "required": list(keys(50_000))}},
            "enum": {"type": "array", "items": {"type": "string", "enum": list(keys(100_000))}},
        },
    )
    custom(load, 422, required={"k" * 500_000: {}})
    custom(load, 422, enum=["other"] * 256)


@pytest.mark.full
def test_errors_below_a_long_key_are_cut(load):
    def apply(status, path, body):
        text = json.dumps(body).replace(f'"{long}":', f'? "{long}" :')  # YAML limits implicit keys to 1,024 characters
        return load.api.expect(
            status, "PATCH", path, text.encode(), headers={"Content-Type": "application/apply-patch+yaml"}
        )

    long = "k" * 500_000
    container = {**CONTAINER, "env": [{"name": long, **keys(50_000)}]}
    apply(500, CORE + "pods/a?fieldManager=a", manifest("Pod", "a", spec={"containers": [container]}))
    duplicates = '{"metadata": {"name": "a"}, "%s": {%s}}' % (long * 5, ",".join(['"a": 1'] * 200))
    refusal = load.api.expect(400, "POST", CORE + "configmaps?fieldValidation=Strict", duplicates.encode())
    assert len(refusal["message"]) < 6_000_000
    define(load, {"a": {"x-kubernetes-preserve-unknown-fields": True}})
    for status, manager in ((201, "a"), (409, "b")):
        body = manifest("P", "a", "p.example/v1", a={long: dict.fromkeys(keys(10_000), manager)})
        response = apply(status, f"{CUSTOM}/a?fieldManager={manager}", body)
    assert "10000 conflicts" in response["message"]


def test_printer_columns_are_limited(load):
    paths = [".a" + "...*" * 8, ".b[1::9223372036854775807].c", ".b[1::4611686018427387905].c"]
    free = {"x-kubernetes-preserve-unknown-fields": True}
    define(
        load,
        {"a": free, "b": free},
        additionalPrinterColumns=[
            {"name": f"c{i}", "type": "string", "jsonPath": p} for i, p in enumerate(paths[::-1])
        ],
    )
    custom(load, 201, a=json.loads("[" * 200 + "]" * 200), b=[{"c": "first"}, {"c": "second"}])
    table = load.api.expect(200, "GET", CUSTOM, headers={"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"})
    assert table["rows"][0]["cells"][1:] == ["second", "second", None]


def test_a_patch_with_a_repeated_merge_key_is_refused(load):
    template = {"spec": {"containers": [{**CONTAINER, "env": [{"name": f"V{i}"} for i in range(5000)]}]}}
    load.create("podtemplates", "patched", template=template)
    patch = {"template": {"spec": {"containers": [{"name": "c", "env": []}] * 20_000}}}
    headers = {"Content-Type": "application/strategic-merge-patch+json"}
    load.api.expect(413, "PATCH", CORE + "podtemplates/patched", patch, headers)


@pytest.mark.parametrize(
    "expression", ["[1]" + ".map(x,{x:x})" * 40, "device" + ".a" * 5000, "1" + "+1" * 5000], ids=["map", "field", "sum"]
)
def test_a_complex_selector_is_refused(load, expression):
    request = {"name": "r", "exactly": {"deviceClassName": "any", "selectors": [{"cel": {"expression": expression}}]}}
    status = load.dry_run("resourceclaims", "a", 422, spec={"devices": {"requests": [request]}})
    assert re.search("too complex|recursion depth", status["message"])


def test_the_patterns_of_a_selector_leave_the_loop(load):
    with mostly_on_other_threads(load):
        for i in range(5):
            selectors = [{"cel": {"expression": r"device.driver.matches(r'\pL{1,%d}')" % (100 + i)}}]
            request = {"name": "r", "exactly": {"deviceClassName": "any", "selectors": selectors}}
            load.dry_run("resourceclaims", "a", 201, spec={"devices": {"requests": [request]}})


LOOP = "lists.range(100000).all(i, %s)"
EXPRESSIONS = {
    "comparison": LOOP % "object.data.text != ''",
    "lowerAscii": LOOP % "object.data.text.lowerAscii() != ''",
    "equality": LOOP % "object.data == object.data",
    "patterns": LOOP % r"!'a'.matches('(?i)' + string(i) + '[\\PL\\PL\\PL]')",
    "doubling": "[b'aaaaaaaa']" + ".map(x, x + x)" * 40 + ".size() > 0",
    "join": "lists.range(20000).map(i, '').join(object.data.text) != ''",
    "contains": "object.data.text.contains(object.data.text.substring(400000) + 'b')",
    "matches": "object.data.text.matches('a{1000}a{1000}b')",
    "findAll": "object.data.text.findAll('a*b|a').size() > 0",
    "transformMap": "[lists.range(50000).transformMap(i, v, v)].all(m, m == m)",
    # Stops at the first key, for a cost of 15 each time.
    "cheap": "lists.range(50000).all(i, object.metadata.annotations.exists(k, true)) && false",
}


@pytest.mark.full
@pytest.mark.parametrize("name", EXPRESSIONS)
def test_an_expression_on_large_operands_has_a_cost_limit(load, name):
    bind_policy(load, "large", validations=[{"expression": EXPRESSIONS[name]}])
    metadata = {"labels": {"case": "large"}, "annotations": keys(5000)}
    status = load.dry_run("configmaps", "a", 422, metadata, data={"text": "a" * 800_000})
    assert ("failed expression" if name == "cheap" else "cost limit exceeded") in status["message"]


@pytest.mark.full
def test_an_expensive_expression_leaves_the_loop(load):
    # This variable must not keep an error from the attempt on the event loop.
    bind_policy(
        load,
        "costly",
        variables=[{"name": "counted", "expression": "lists.range(80000).all(i, i >= 0)"}],
        validations=[{"expression": "variables.counted && object.metadata.name == 'good'"}],
    )
    with mostly_on_other_threads(load):
        for _ in range(15):
            admitted(load, 201, "costly", "good")
            assert "failed expression" in admitted(load, 422, "costly", "bad")["message"]


@pytest.mark.full
def test_an_authorizer_expression_leaves_the_loop(load):
    may = "authorizer%s.group('').resource('secrets').check('get').allowed()"
    expression = f"lists.range(40000).all(i, i >= 0) && {may % ''} && !" + may % ".serviceAccount('default', 'default')"
    bind_policy(
        load,
        "authorized",
        validations=[{"expression": expression}, {"expression": f"{may % ''} == (object.metadata.name == 'good')"}],
    )
    with mostly_on_other_threads(load):
        for _ in range(15):
            admitted(load, 201, "authorized", "good")
            assert "== 'good'" in admitted(load, 422, "authorized", "bad")["message"]


def test_a_large_pattern_leaves_the_loop(load):
    bind_policy(load, "pattern", validations=[{"expression": "'a'.matches(object.data.pattern)"}])
    with mostly_on_other_threads(load):
        for i in range(5):
            admitted(load, 201, "pattern", pattern=r"\pL{1,%d}" % (200 + i))


@pytest.mark.full
def test_a_long_mutation_is_applied(load):
    """One JSON patch operation for each key. A failed test operation skips the patch, and another failed operation denies the request."""
    patch = (
        "object.data.map(k, JSONPatch{op: 'replace', path: '/data/' + k, value: 'new'}) +"
        "[JSONPatch{op: 'test', path: '/metadata/name', value: 'a'}, JSONPatch{op: 'remove', path: '/data/k0'}]"
    )
    bind_policy(
        load,
        "long",
        reinvocationPolicy="Never",
        mutations=[{"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}],
    )
    data = dict.fromkeys(keys(8000), "x" * 100)
    assert admitted(load, 201, "long", **data)["data"] == dict.fromkeys(list(data)[1:], "new")
    assert admitted(load, 201, "long", "b", **data)["data"] == data, "the patch was applied"
    assert "JSON Patch" in admitted(load, 403, "long", other="")["message"]


@pytest.mark.full
def test_a_policy_on_many_types_is_checked(load):
    names = list(keys(1000))
    rule = {"apiGroups": names, "apiVersions": names, "operations": ["CREATE"], "resources": names}
    known = {**rule, "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods", "secrets", "services"]}
    load.create(
        "validatingadmissionpolicies",
        "wide",
        spec={
            "matchConstraints": {"resourceRules": [known, rule]},
            "validations": [{"expression": "true"}],
            "variables": [{"name": name, "expression": "1"} for name in keys(10_000)],
        },
    )
    load.wait_for_text("validatingadmissionpolicies", "wide", "observedGeneration")


@pytest.mark.full
def test_policies_that_match_every_pod_are_limited(load):
    for i in range(40):
        load.create("pods", f"remote-{i}", spec={"nodeName": "absent", "containers": [CONTAINER]})
        load.api.expect(200, "PATCH", CORE + f"pods/remote-{i}/status", {"status": {"podIP": f"10.77.0.{i + 1}"}})
    for n in range(2):
        rules = [
            {"from": [{"podSelector": {"matchExpressions": [{"key": f"k{n}-{i}", "operator": "DoesNotExist"}]}}]}
            for i in range(4900)
        ]
        load.create("networkpolicies", f"p{n}", spec={"podSelector": {"matchLabels": {"a": "b"}}, "ingress": rules})
    load.wait_for_log("too many match one pod")


@pytest.mark.full
def test_a_role_may_be_bound_many_times(load):
    load.create(
        "roles", "long", rules=[{"verbs": ["get"], "apiGroups": [""], "resources": [f"r{i}"]} for i in range(25_000)]
    )
    for i in range(20):
        load.create(
            "rolebindings",
            f"b{i}",
            roleRef={"kind": "Role", "name": "long"},
            subjects=[{"kind": "Group", "name": "system:authenticated"}],
        )
    reviews = "/apis/authorization.k8s.io/v1/"
    for resource, allowed in (("other", False), ("r19999", True)):
        spec = {
            "groups": ["system:authenticated"] * 3000,
            "resourceAttributes": {"namespace": NAMESPACE, "verb": "get", "resource": resource},
        }
        review = load.api.expect(201, "POST", reviews + "subjectaccessreviews", {"spec": spec})
        assert review["status"]["allowed"] == allowed
    review = load.api.expect(201, "POST", reviews + "selfsubjectrulesreviews", {"spec": {"namespace": NAMESPACE}})
    assert review["status"]["incomplete"] and "too many rules" in review["status"]["evaluationError"]


@contextlib.contextmanager
def watches(load, count, query, accept):
    with contextlib.ExitStack() as stack:
        streams = [stack.enter_context(load.api.connect(120).sock) for _ in range(count)]
        headers = f"Host: h\r\nAuthorization: Bearer admin\r\nAccept: {accept}\r\n"
        for stream in streams:
            stream.sendall(f"GET {CORE}configmaps?watch=1&{query} HTTP/1.1\r\n{headers}\r\n".encode())
            assert b" 200 " in stream.recv(4096), "the watch was refused"
        yield
        for stream in streams:
            assert b"ADDED" in stream.recv(4096), "a watch got no event"


@pytest.mark.full
def test_many_watches_get_a_large_object(load):
    with watches(load, 40, "fieldSelector=metadata.name=encoded", "application/vnd.kubernetes.protobuf;stream=watch"):
        load.create("configmaps", "encoded", data=keys(60_000))
    with watches(load, 10, "labelSelector=k59999," + ",".join(f"!z{i}" for i in range(250)), "application/json"):
        load.create("configmaps", "selected", keys(60_000))


@pytest.mark.full
def test_a_policy_may_be_bound_many_times(load):
    validations = [{"expression": "object.data.all(a, object.data.all(b, a != ''))"}] * 8 + [{"expression": "false"}]
    policy, binding = bound_policy("slow", admission_rule("configmaps"), validations=validations)
    load.add(policy, *({**binding, "metadata": {"name": f"b{i}"}} for i in range(4)))
    assert "failed expression: false" in load.dry_run("configmaps", "checked", 422, data=keys(300))["message"]


def test_limit_ranges_for_many_containers_are_refused(load):
    for n in range(5):
        load.create(
            "limitranges",
            f"l{n}",
            spec={"limits": [{"type": "Container", "default": {f"example.com/r{n}-{i}": "1" for i in range(500)}}]},
        )
    pod = {"metadata": {"name": "a"}, "spec": {"containers": [{**CONTAINER, "name": f"c{i}"} for i in range(900)]}}
    assert "too many containers" in load.api.expect(403, "POST", CORE + "pods?dryRun=All", pod)["message"]


def create_devices(load, count):
    load.api.wait_list("resourceclaims", lambda claims: not claims)  # those of another test hold devices
    load.create("deviceclasses", "any", spec={})
    spec = {
        "driver": "a.example.com",
        "allNodes": True,
        "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1},
    }
    load.create("resourceslices", "all", spec={**spec, "devices": [{"name": f"d{i}"} for i in range(count)]})


@pytest.mark.full
def test_expensive_device_selectors_leave_the_loop(load):
    create_devices(load, 128)
    loops = "".join(f"[0,1,2,3,4,5,6,7,8,9].all({variable}, " for variable in "abcd")
    selectors = [{"cel": {"expression": f"{loops}a + b + c + d > -{i + 1}))))"}} for i in range(32)]
    requests = [{"name": f"r{i}", "exactly": {"deviceClassName": "any", "selectors": selectors}} for i in range(32)]
    load.create("resourceclaims", "costly", spec={"devices": {"requests": requests}})
    request = {"name": "r", "exactly": {"deviceClassName": "any", "count": 2, "selectors": selectors[:1]}}
    load.create("resourceclaims", "affordable", spec={"devices": {"requests": [request]}})
    with mostly_on_other_threads(load):
        for i in range(4):
            pod_with_claims(load, f"devices-{i}", 1, resourceClaimName="costly")
        load.wait_for_text("pods", "devices-3", "selectors are too expensive")
    pod_with_claims(load, "devices", 1, resourceClaimName="affordable")
    load.wait_for_text("resourceclaims", "affordable", "'device': 'd1'")


def large_claim_spec():
    """About 1 MB, for one device."""
    selectors = [{"cel": {"expression": f"device.driver != '{'x' * 10_000}'"}}] * 32
    alternatives = [{"name": f"a{i}", "deviceClassName": "any", "selectors": selectors} for i in range(3)]
    return {"devices": {"requests": [{"name": "r", "firstAvailable": alternatives}]}}


def pod_with_claims(load, name, count, **source):
    load.create(
        "pods",
        name,
        spec={"containers": [CONTAINER], "resourceClaims": [{"name": f"c{i}", **source} for i in range(count)]},
    )


@pytest.mark.full
def test_a_claim_may_be_named_many_times(load):
    """It is allocated once, and leaves the other device to the next pod."""
    create_devices(load, 2)
    for name, times in (("repeated", 1000), ("twice", 2)):
        load.create("resourceclaims", name, spec=large_claim_spec())
        pod_with_claims(load, name, times, resourceClaimName=name)
        load.wait_for_text("pods", name, "'nodeName'")


@pytest.mark.full
def test_a_claim_template_may_be_named_many_times(load):
    load.create("resourceclaimtemplates", "large", spec={"spec": large_claim_spec()})
    pod_with_claims(load, "batches", 4, resourceClaimTemplateName="large")
    load.api.wait("pod", "batches", lambda pod: len(pod["status"]["resourceClaimStatuses"]) == 4, seconds=120)
    load.create("resourcequotas", "claims", spec={"hard": {"count/resourceclaims.resource.k8s.io": "0"}})
    load.wait_for_text("resourcequotas", "claims", "'used'")
    pod_with_claims(load, "templated", 1000, resourceClaimTemplateName="large")
    load.api.wait_event("templated", "FailedResourceClaimCreation")
    load.api.expect(200, "DELETE", load.created.pop())  # before the quota


def test_a_route_may_have_many_grants(load):
    def grant(name, namespaces, targets):
        sources = [{"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "namespace": ns} for ns in namespaces]
        spec = {"from": sources, "to": [{"group": "", "kind": "Service", **target} for target in targets]}
        load.add(manifest("ReferenceGrant", name, GATEWAY + "beta1", {"namespace": "default"}, spec=spec))

    for n in range(16):
        grant(f"g{n}", [*keys(15), NAMESPACE], [{"name": f"s{n}-{i}"} for i in range(16)])
    grant("for-another-namespace", ["another"], [{}])
    create_gateway(load)
    for prefix, reason in (("other", "RefNotPermitted"), ("s", "BackendNotFound")):
        rules = [
            {"backendRefs": [{"namespace": "default", "name": f"{prefix}{r}-{i}", "port": 80} for i in range(16)]}
            for r in range(16)
        ]
        create_route(load, prefix, rules=rules)
        load.wait_for_text("httproutes", prefix, reason)
    grant("all-names", [NAMESPACE], [{}])
    load.wait_for_text("httproutes", "other", "BackendNotFound")


@pytest.mark.full
def test_a_pod_with_many_references_to_a_large_secret_runs(load):
    load.create("secrets", "large", stringData=keys(50_000))
    env = [{"name": f"V{i}", "valueFrom": {"secretKeyRef": {"name": "large", "key": "k49999"}}} for i in range(12_000)]
    load.create("pods", "references", spec={"containers": [{**CONTAINER, "env": env}]})
    load.api.wait_phase("references", "Running", seconds=120)


@pytest.mark.full
def test_a_service_may_have_many_named_ports(load):
    ports = [{"name": f"p{i}", "containerPort": i + 1} for i in range(15_000)]
    load.create(
        "pods", "ports", {"a": "ports"}, spec={"nodeName": "absent", "containers": [{**CONTAINER, "ports": ports}]}
    )
    load.api.expect(200, "PATCH", CORE + "pods/ports/status", {"status": {"podIP": "10.77.0.1"}})
    targets = [{"name": p["name"], "port": p["containerPort"], "targetPort": p["name"]} for p in ports]
    load.create("services", "named", spec={"clusterIP": "None", "selector": {"a": "ports"}, "ports": targets})
    load.wait_for_text("endpoints", "named", "10.77.0.1")


@pytest.mark.full
def test_two_pods_may_have_many_host_ports(load):
    for n, last in enumerate(("10.0.0.1", "10.0.0.2", "0.0.0.0")):
        addresses = [f"10.{n + 1}.{i // 250}.{i % 250}" for i in range(15_000 if n < 2 else 0)] + [last]
        ports = [{"containerPort": 80, "hostPort": 8080, "hostIP": address} for address in addresses]
        load.create(
            "pods",
            f"host-{n}",
            spec={"containers": [{"name": "c", "image": "absent", "imagePullPolicy": "Never", "ports": ports}]},
        )
        load.wait_for_text("pods", f"host-{n}", "ErrImageNeverPull" if n < 2 else "free ports")


@pytest.mark.full
def test_a_pod_may_use_many_mountable_secrets(load):
    enforced = {"kubernetes.io/enforce-mountable-secrets": "true"}
    load.create("serviceaccounts", "many", annotations=enforced, secrets=[{"name": name} for name in keys(50_000)])
    env = [{"name": f"V{i}", "valueFrom": {"secretKeyRef": {"name": "k49999", "key": "a"}}} for i in range(15_000)]
    load.dry_run("pods", "a", 201, spec={"serviceAccountName": "many", "containers": [{**CONTAINER, "env": env}]})


@pytest.mark.full
def test_labels_in_many_files_are_refused(load):
    items = [{"path": f"p{i}", "fieldRef": {"fieldPath": "metadata.labels"}} for i in range(5000)]
    load.create(
        "pods",
        "labels",
        keys(30_000),
        spec={
            "containers": [{**CONTAINER, "volumeMounts": [{"name": "v", "mountPath": "/v"}]}],
            "volumes": [{"name": "v", "downwardAPI": {"items": items}}],
        },
    )
    load.api.wait_event("labels", text="exceed 64 MiB")


@pytest.mark.full
def test_an_ingress_may_have_many_certificates_and_rules(load):
    spec = {"tls": [{"secretName": "absent"}] * 990, "rules": [{"host": f"h{i}.example"} for i in range(25_000)]}
    load.create("ingresses", "rules", spec=spec)
    load.wait_for_log(f"{NAMESPACE}/absent")


@pytest.mark.full
def test_many_mounts_and_devices_are_validated(load):
    container = {
        **CONTAINER,
        "volumeMounts": [{"name": "v", "mountPath": f"/m{i}"} for i in range(20_000)],
        "volumeDevices": [{"name": "d", "devicePath": f"/d{i}"} for i in range(20_000)],
    }
    volumes = [{"name": "v"}, {"name": "d", "persistentVolumeClaim": {"claimName": "a"}}]
    load.dry_run("pods", "a", 422, spec={"containers": [container], "volumes": volumes})


@contextlib.contextmanager
def little_memory(load, mib):
    """Checks by how much the server's resident memory rises meanwhile."""
    pid = load.server.process.pid
    with open(f"/proc/{pid}/clear_refs", "w") as file:
        file.write("5")  # resets the peak
    before = peak_kib(pid)
    yield
    assert SANITIZER or (peak_kib(pid) - before) >> 10 < mib


@pytest.mark.full
def test_the_requests_of_a_node_cost_no_more_if_it_has_many_references(load):
    def ticks():
        pid = load.server.process.pid
        return sum(map(int, text_of(f"/proc/{pid}/task/{pid}/stat").rpartition(")")[2].split()[11:13]))

    def cost_of_ingress(name):
        """The CPU time of the event loop until the node has asked for all of its Secrets."""
        load.inflater.settle(2)
        before = ticks()
        tls = [{"secretName": f"{name}-{i:03}", "hosts": [f"{name}-{i}.test"]} for i in range(400)]
        load.create("ingresses", name, spec={"rules": [{"host": "a.test"}], "tls": tls})
        load.wait_for_log(f"{NAMESPACE}/{name}-399")
        return ticks() - before

    without_references = cost_of_ingress("before")
    for n in range(4):
        sources = [{"secretRef": {"name": f"s{n}-{i}"}} for i in range(30_000)]
        container = {"name": "c", "image": "absent", "imagePullPolicy": "Never", "envFrom": sources}
        load.create("pods", f"sources-{n}", spec={"containers": [container]})
        load.wait_for_text("pods", f"sources-{n}", "ErrImageNeverPull")
    assert cost_of_ingress("after") < 4 * without_references + 50


@pytest.mark.full
def test_long_paths_are_refused_before_they_are_split(load):
    path = "a/" * 600_000 + "a"
    mount, volume = {"name": "v", "mountPath": "/v"}, {"name": "v", "emptyDir": {}}
    items = {"name": "v", "downwardAPI": {"items": [{"path": path, "fieldRef": {"fieldPath": "metadata.name"}}]}}
    cases = {
        "message": ({"terminationMessagePath": path}, volume),
        "sub-path": ({"volumeMounts": [{**mount, "subPath": path}]}, volume),
        "item": ({"volumeMounts": [mount]}, items),
    }
    with little_memory(load, 100):
        for name, (fields, source) in cases.items():
            load.create("pods", name, spec={"containers": [{**CONTAINER, **fields}], "volumes": [source]})
            load.api.wait_event(name, text="is longer than 4095 bytes")
