"""Valid objects and requests whose work is the product of several of them do not hold the event loop or exhaust memory.

With arguments: only the named steps."""
import contextlib
import http.client
import json
import pathlib
import random
import re
import socket
import subprocess
import sys

import harness
from harness import check, wait_for
from inflate import NAMESPACE, Inflater

MAX_STALL_SECONDS = harness.cpu_limit(1.5)  # of the loop's CPU time
MAX_PEAK_MIB = 500
CORE = f"/api/v1/namespaces/{NAMESPACE}/"
ADMISSION = "/apis/admissionregistration.k8s.io/v1/"
DEFINITIONS, CUSTOM = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "/apis/p.example/v1/ps"
CONTAINER = {"name": "c", "image": "skiff/demo"}

harness.fetch_kubectl()
harness.enter_namespace()
inflater = Inflater()
cluster = inflater.cluster
expect = cluster.expect
created = []


def in_group(group):
    return f"/apis/{group}/v1/namespaces/{NAMESPACE}/"


def create(collection, name, labels=None, **fields):
    expect(201, "POST", collection, {"metadata": {"name": name, "labels": labels}, **fields})
    created.append(f"{collection}/{name}")


def wait_for_log(text):
    wait_for(text, lambda: text in cluster.log_file.read_text(), 120)


def wait_for_text(path, text):
    wait_for(text, lambda: text in str(expect(200, "GET", path)), 120)


def keys(count):
    return {f"k{i}": "" for i in range(count)}


@contextlib.contextmanager
def mostly_on_other_threads(pid=None):
    """Checks that the event loop uses less than half of the CPU time that the process uses meanwhile."""

    def ticks():
        return [
            sum(map(int, harness.text_of(path).rpartition(")")[2].split()[11:13]))
            for path in (f"/proc/{pid}/stat", f"/proc/{pid}/task/{pid}/stat")
        ]

    pid = pid or cluster.process.pid
    inflater.settle(2)
    before = ticks()
    yield
    total, loop = (now - start for now, start in zip(ticks(), before))
    assert loop < total / 2, f"the event loop used {loop} of {total} CPU ticks"


def bind_policy(kind, name, **spec):
    """The policy matches the creation of ConfigMaps with the label case=NAME."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
    constraints = {"resourceRules": [rule], "objectSelector": {"matchLabels": {"case": name}}}
    create(ADMISSION + kind + "admissionpolicies", name, spec={"matchConstraints": constraints, **spec})
    actions = {"validationActions": ["Deny"]} if kind == "validating" else {}
    create(ADMISSION + kind + "admissionpolicybindings", name, spec={"policyName": name, **actions})


def admitted(status, case, name="a", **data):
    return expect(
        status,
        "POST",
        CORE + "configmaps?dryRun=All",
        {"metadata": {"name": name, "labels": {"case": case}}, "data": data},
    )


def route_on_many_listeners():
    api, version = in_group("gateway.networking.k8s.io"), "gateway.networking.k8s.io/v1"
    listeners = [{"name": f"l{i}", "port": 8000 + i, "protocol": "HTTP"} for i in range(64)]
    create(
        api + "gateways",
        "g",
        apiVersion=version,
        kind="Gateway",
        spec={"gatewayClassName": "skiff", "listeners": listeners},
    )
    parents = [{"name": "g", "sectionName": f"l{i}"} for i in range(32)]
    rules = [{"matches": [{"path": {"value": f"/{r}/{m}"}} for m in range(8)]} for r in range(16)]
    create(
        api + "httproutes",
        "huge",
        apiVersion=version,
        kind="HTTPRoute",
        spec={"parentRefs": parents, "hostnames": [f"h{i}.example" for i in range(16)], "rules": rules},
    )
    create(api + "httproutes", "small", apiVersion=version, kind="HTTPRoute", spec={"parentRefs": [{"name": "g"}]})
    wait_for_text(api + "httproutes/huge", "too many combinations")
    wait_for_text(api + "httproutes/small", "The route is accepted")


def ingress_with_a_long_chain():
    key, certificate = cluster.data / "chain.key", cluster.data / "chain.crt"
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=a",
            "-keyout",
            key,
            "-out",
            certificate,
        ],
        check=True,
        capture_output=True,
    )
    for name, length in (("long", 600), ("short", 40)):
        create(
            CORE + "secrets", name, stringData={"tls.crt": certificate.read_text() * length, "tls.key": key.read_text()}
        )
    tls = [{"secretName": "long"}] * 980 + [{"hosts": [f"h{i}.example"], "secretName": "short"} for i in range(10)]
    create(
        in_group("networking.k8s.io") + "ingresses",
        "chain",
        spec={"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}, "tls": tls},
    )
    wait_for_log("exceed 64 KiB")


def ingress_to_many_ports():
    ports = [{"name": f"p{i}", "port": i + 1} for i in range(5000)]
    create(CORE + "services", "wide", spec={"clusterIP": "None", "ports": ports})
    create(
        in_group("discovery.k8s.io") + "endpointslices",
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
    create(in_group("networking.k8s.io") + "ingresses", "wide", spec={"rules": [{"http": {"paths": paths}}]})
    wait_for_log(f"service/{NAMESPACE}/wide")


def ingresses_with_expensive_patterns():
    def ingress(name, paths, annotation, value):
        backend = {"service": {"name": "s", "port": {"number": 80}}}
        collection = in_group("networking.k8s.io") + "ingresses"
        rules = [
            {
                "host": f"{name}.example",
                "http": {
                    "paths": [{"path": p, "pathType": "ImplementationSpecific", "backend": backend} for p in paths]
                },
            }
        ]
        expect(
            201,
            "POST",
            collection,
            {
                "metadata": {"name": name, "annotations": {f"nginx.ingress.kubernetes.io/{annotation}": value}},
                "spec": {"rules": rules},
            },
        )
        created.append(f"{collection}/{name}")

    ingress("classes", ["/" + r"\PL" * 300_000], "use-regex", "true")
    ingress("restricted", ["/" + r"\PL" * 300_000], "allowlist-source-range", "10.0.0.0/8")
    ingress("repeats", [f"/{i}" + ".{1000}" * 5 for i in range(1000)], "use-regex", "true")
    for n in range(30):
        ingress(f"many-{n}", [f"/{i}" + r"\PL" * 10 for i in range(15)], "use-regex", "true")
    wait_for_log(f"ingress/{NAMESPACE}/many-")


def routes_with_expensive_patterns():
    api, version = in_group("gateway.networking.k8s.io"), "gateway.networking.k8s.io/v1"
    create(
        api + "gateways",
        "g",
        apiVersion=version,
        kind="Gateway",
        spec={"gatewayClassName": "skiff", "listeners": [{"name": "l", "port": 8000, "protocol": "HTTP"}]},
    )
    headers = [
        {"type": "RegularExpression", "name": f"h{i}", "value": f"(?i){i}[" + r"\PL" * 150 + "]"} for i in range(16)
    ]
    for name, matches in (("patterns", [{"headers": headers}] * 8), ("plain", [])):
        create(
            api + "httproutes",
            name,
            apiVersion=version,
            kind="HTTPRoute",
            spec={"parentRefs": [{"name": "g"}], "rules": [{"matches": matches}]},
        )
    wait_for_text(api + "httproutes/patterns", "too expensive")
    wait_for_text(api + "httproutes/plain", "The route is accepted")


def patterns_are_compiled_on_workers():
    api, version = in_group("gateway.networking.k8s.io"), "gateway.networking.k8s.io/v1"
    create(
        api + "gateways",
        "g",
        apiVersion=version,
        kind="Gateway",
        spec={
            "gatewayClassName": "skiff",
            "listeners": [
                {"name": "l", "port": 8000, "protocol": "HTTP", "allowedRoutes": {"namespaces": {"from": "All"}}}
            ],
        },
    )
    wait_for_text(api + "gateways/g", "The Gateway is accepted")
    for n in range(8):
        expect(201, "POST", "/api/v1/namespaces", {"metadata": {"name": f"routes-{n}"}})
    with mostly_on_other_threads():
        for n in range(8):
            headers = [
                {"type": "RegularExpression", "name": f"h{i}", "value": f"(?i){n}-{i}[" + r"\PL" * 150 + "]"}
                for i in range(16)
            ]
            create(
                f"/apis/{version}/namespaces/routes-{n}/httproutes",
                "patterns",
                apiVersion=version,
                kind="HTTPRoute",
                spec={
                    "parentRefs": [{"name": "g", "namespace": NAMESPACE}],
                    "rules": [{"matches": [{"headers": headers}]}],
                },
            )
        wait_for_text(created[-1], "too expensive")


def expensive_match_leaves_the_proxy_loop():
    def status(path):
        with contextlib.closing(
            http.client.HTTPConnection("127.0.0.1", 8000, timeout=120)
        ) as connection, contextlib.suppress(ConnectionError):
            connection.request("GET", path)
            return connection.getresponse().status

    def rule(match, code):
        return {
            "matches": [{"path": match}],
            "filters": [{"type": "RequestRedirect", "requestRedirect": {"statusCode": code}}],
        }

    api, version = in_group("gateway.networking.k8s.io"), "gateway.networking.k8s.io/v1"
    create(
        api + "gateways",
        "g",
        apiVersion=version,
        kind="Gateway",
        spec={"gatewayClassName": "skiff", "listeners": [{"name": "l", "port": 8000, "protocol": "HTTP"}]},
    )
    # These routes take several frames of the proxy's control protocol, and the one with the pattern is in the last.
    for n in range(3):
        rules = [{"matches": [{"path": {"value": f"/{n}/{r}/{m}"}} for m in range(8)]} for r in range(16)]
        create(
            api + "httproutes",
            f"many-{n}",
            apiVersion=version,
            kind="HTTPRoute",
            spec={"parentRefs": [{"name": "g"}], "rules": rules},
        )
    rules = [rule({"type": "RegularExpression", "value": "/.*a[ab]{999}[ab]{999}c"}, 301), rule({"value": "/"}, 302)]
    create(
        api + "httproutes",
        "pattern",
        apiVersion=version,
        kind="HTTPRoute",
        spec={"parentRefs": [{"name": "g"}], "rules": rules},
    )
    wait_for("the route", lambda: status("/") == 302, 120)
    assert status("/0/0/0") == 500, "the first route, which has no backend, is not served"
    children = "".join(
        path.read_text() for path in pathlib.Path(f"/proc/{cluster.process.pid}/task").glob("*/children")
    ).split()
    proxy = next(pid for pid in children if "ingress-proxy" in harness.text_of(f"/proc/{pid}/cmdline"))
    text = "/" + "".join(random.Random(1).choices("ab", k=20_000))
    with mostly_on_other_threads(proxy):
        for _ in range(2):
            assert status(text + "a" * 1999 + "c") == 301 and status(text) == 302, "the wrong route"


def definition(properties, versions=1, **version):
    """The spec of the CRD ps.p.example."""
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    return {
        "group": "p.example",
        "scope": "Cluster",
        "names": {"plural": "ps", "kind": "P"},
        "versions": [
            {"name": f"v{i + 1}", "served": True, "storage": i == 0, "schema": schema, **version}
            for i in range(versions)
        ],
    }


def define(properties, **version):
    create(DEFINITIONS, "ps.p.example", spec=definition(properties, **version))
    wait_for("the CRD", lambda: inflater.send("GET", CUSTOM)[0] == 200, 120)


def custom(status, **fields):
    return expect(
        status, "POST", CUSTOM, {"apiVersion": "p.example/v1", "kind": "P", "metadata": {"generateName": "p"}, **fields}
    )


def refused_definition(reason, *arguments):
    status = expect(422, "POST", DEFINITIONS, {"metadata": {"name": "ps.p.example"}, "spec": definition(*arguments)})
    assert reason in status["message"], status["message"][-300:]


def definitions_with_expensive_patterns():
    def strings(patterns):
        return {f"p{i}": {"type": "string", "pattern": pattern} for i, pattern in enumerate(patterns)}

    for pattern in ("(?i)" + r"\PL" * 300_000, "a?" * 200_000, "a{0,1000}" * 100):
        refused_definition("too large", strings([pattern]))
    refused_definition("too expensive", strings(f"(?i){i}[" + r"\PL" * 150 + "]" for i in range(100)))
    refused_definition("too expensive", strings(str(i) + r"\pL{1,250}" for i in range(100)))
    define(strings([r"^[\p{L}\p{Z}\p{N}_.:/=+@-]{1,256}$"] * 100 + ["a" + "[ab]{999}" * 50 + "c"]))
    custom(201, p0="Größe 1")
    assert "too long to be matched" in custom(422, p100="ab" * 500_000)["message"], "the reason"


def definition_with_many_versions():
    refused_definition("at most 100 items", {}, 15_000)


def long_error_lists():
    define(
        {
            "required": {"type": "object", "additionalProperties": {"type": "object", "required": list(keys(50_000))}},
            "enum": {"type": "array", "items": {"type": "string", "enum": list(keys(100_000))}},
        }
    )
    custom(422, required={"k" * 500_000: {}})
    custom(422, enum=["other"] * 256)


def errors_below_a_long_key():
    def apply(status, path, body):
        text = json.dumps(body).replace(f'"{long}":', f'? "{long}" :')  # YAML limits implicit keys to 1,024 characters
        return expect(status, "PATCH", path, text.encode(), headers={"Content-Type": "application/apply-patch+yaml"})

    long = "k" * 500_000
    container = {**CONTAINER, "env": [{"name": long, **keys(50_000)}]}
    apply(
        500,
        CORE + "pods/a?fieldManager=a",
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": {"containers": [container]}},
    )
    duplicates = '{"metadata": {"name": "a"}, "%s": {%s}}' % (long * 5, ",".join(['"a": 1'] * 200))
    assert (len(expect(400, "POST", CORE + "configmaps?fieldValidation=Strict", duplicates.encode())["message"])
        < 6_000_000), "the message is too long"
    define({"a": {"x-kubernetes-preserve-unknown-fields": True}})
    for status, manager in ((201, "a"), (409, "b")):
        body = {
            "apiVersion": "p.example/v1",
            "kind": "P",
            "metadata": {"name": "a"},
            "a": {long: dict.fromkeys(keys(10_000), manager)},
        }
        response = apply(status, f"{CUSTOM}/a?fieldManager={manager}", body)
    assert "10000 conflicts" in response["message"], response["message"][:100]


def printer_columns():
    paths = [".a" + "..*" * 8, ".b[1::9223372036854775807].c", ".b[1::4611686018427387905].c"]
    free = {"x-kubernetes-preserve-unknown-fields": True}
    define(
        {"a": free, "b": free},
        additionalPrinterColumns=[
            {"name": f"c{i}", "type": "string", "jsonPath": p} for i, p in enumerate(paths[::-1])
        ],
    )
    custom(201, a=json.loads("[" * 200 + "]" * 200), b=[{"c": "first"}, {"c": "second"}])
    table = expect(200, "GET", CUSTOM, headers={"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"})
    assert table["rows"][0]["cells"][1:] == ["second", "second", None], str(table["rows"][0]["cells"])[:300]


def patch_with_a_repeated_merge_key():
    template = {"spec": {"containers": [{**CONTAINER, "env": [{"name": f"V{i}"} for i in range(5000)]}]}}
    create(CORE + "podtemplates", "patched", template=template)
    patch = {"template": {"spec": {"containers": [{"name": "c", "env": []}] * 20_000}}}
    expect(
        413,
        "PATCH",
        CORE + "podtemplates/patched",
        patch,
        headers={"Content-Type": "application/strategic-merge-patch+json"},
    )


def selectors_with_complex_types():
    for expression in ("[1]" + ".map(x,{x:x})" * 40, "device" + ".a" * 5000, "1" + "+1" * 5000):
        request = {
            "name": "r",
            "exactly": {"deviceClassName": "any", "selectors": [{"cel": {"expression": expression}}]},
        }
        status = expect(
            422,
            "POST",
            in_group("resource.k8s.io") + "resourceclaims",
            {"metadata": {"name": "a"}, "spec": {"devices": {"requests": [request]}}},
        )
        assert re.search("too complex|recursion depth", status["message"]), status["message"][:300]


def expressions_on_large_operands():
    loop = "lists.range(100000).all(i, %s)"
    expressions = [
        loop % "object.data.text != ''",
        loop % "object.data.text.lowerAscii() != ''",
        loop % "object.data == object.data",
        loop % r"!'a'.matches('(?i)' + string(i) + '[\\PL\\PL\\PL]')",
        "[b'aaaaaaaa']" + ".map(x, x + x)" * 40 + ".size() > 0",
        "lists.range(20000).map(i, '').join(object.data.text) != ''",
        "object.data.text.contains(object.data.text.substring(400000) + 'b')",
        "object.data.text.matches('a{1000}a{1000}b')",
        "object.data.text.findAll('a*b|a').size() > 0",
        "cel.bind(m, lists.range(50000).transformMap(i, v, v), m == m)",
    ]
    cheap = loop % "object.metadata.annotations.exists(k, true)" + " && false"  # stops at the first key
    for number, expression in enumerate(expressions + [cheap]):
        reason = b"failed expression" if expression == cheap else b"cost limit exceeded"
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
        constraints = {"resourceRules": [rule], "objectSelector": {"matchLabels": {"case": str(number)}}}
        create(
            ADMISSION + "validatingadmissionpolicies",
            f"e{number}",
            spec={"matchConstraints": constraints, "validations": [{"expression": expression}]},
        )
        create(
            ADMISSION + "validatingadmissionpolicybindings",
            f"e{number}",
            spec={"policyName": f"e{number}", "validationActions": ["Deny"]},
        )
        metadata = {"name": "a", "labels": {"case": str(number)}, "annotations": keys(5000)}
        status, body = inflater.send(
            "POST", CORE + "configmaps", json.dumps({"metadata": metadata, "data": {"text": "a" * 800_000}})
        )
        assert status == 422 and reason in body, f"{expression}: {status} {body[:400]}"


def expensive_expression_leaves_the_loop():
    # This variable must not keep an error from the attempt on the event loop.
    bind_policy(
        "validating",
        "costly",
        variables=[{"name": "counted", "expression": "lists.range(80000).all(i, i >= 0)"}],
        validations=[{"expression": "variables.counted && object.metadata.name == 'good'"}],
    )
    with mostly_on_other_threads():
        for _ in range(15):
            admitted(201, "costly", "good")
            assert "failed expression" in admitted(422, "costly", "bad")["message"], "the reason"


def authorizer_expression_leaves_the_loop():
    may = "authorizer%s.group('').resource('secrets').check('get').allowed()"
    expression = f"lists.range(40000).all(i, i >= 0) && {may % ''} && !" + may % ".serviceAccount('default', 'default')"
    bind_policy(
        "validating",
        "authorized",
        validations=[{"expression": expression}, {"expression": f"{may % ''} == (object.metadata.name == 'good')"}],
    )
    with mostly_on_other_threads():
        for _ in range(15):
            admitted(201, "authorized", "good")
            assert "== 'good'" in admitted(422, "authorized", "bad")["message"], "the reason"


def large_pattern_leaves_the_loop():
    bind_policy("validating", "pattern", validations=[{"expression": "'a'.matches(object.data.pattern)"}])
    with mostly_on_other_threads():
        for i in range(5):
            admitted(201, "pattern", pattern=r"\pL{1,%d}" % (200 + i))


def long_mutation():
    """One JSON patch operation for each key. A failed test operation skips the patch, and another failed operation denies the request."""
    patch = (
        "object.data.map(k, JSONPatch{op: 'replace', path: '/data/' + k, value: 'new'}) +"
        "[JSONPatch{op: 'test', path: '/metadata/name', value: 'a'}, JSONPatch{op: 'remove', path: '/data/k0'}]"
    )
    bind_policy(
        "mutating",
        "long",
        reinvocationPolicy="Never",
        mutations=[{"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}],
    )
    data = dict.fromkeys(keys(8000), "x" * 100)
    assert admitted(201, "long", **data)["data"] == dict.fromkeys(list(data)[1:], "new"), "the patch was not applied"
    assert admitted(201, "long", "b", **data)["data"] == data, "the patch was applied"
    assert "JSON Patch" in admitted(422, "long", other="")["message"], "the reason"


def policy_on_many_types():
    names = list(keys(1000))
    rule = {"apiGroups": names, "apiVersions": names, "operations": ["CREATE"], "resources": names}
    known = {**rule, "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods", "secrets", "services"]}
    create(
        ADMISSION + "validatingadmissionpolicies",
        "wide",
        spec={
            "matchConstraints": {"resourceRules": [known, rule]},
            "validations": [{"expression": "true"}],
            "variables": [{"name": name, "expression": "1"} for name in keys(10_000)],
        },
    )
    wait_for_text(ADMISSION + "validatingadmissionpolicies/wide", "observedGeneration")


def policies_that_match_every_pod():
    for i in range(40):
        create(CORE + "pods", f"remote-{i}", spec={"nodeName": "absent", "containers": [CONTAINER]})
        expect(200, "PATCH", CORE + f"pods/remote-{i}/status", {"status": {"podIP": f"10.77.0.{i + 1}"}})
    for n in range(2):
        rules = [
            {"from": [{"podSelector": {"matchExpressions": [{"key": f"k{n}-{i}", "operator": "DoesNotExist"}]}}]}
            for i in range(4900)
        ]
        create(
            in_group("networking.k8s.io") + "networkpolicies",
            f"p{n}",
            spec={"podSelector": {"matchLabels": {"a": "b"}}, "ingress": rules},
        )
    wait_for_log("too many match one pod")


def role_bound_many_times():
    api = in_group("rbac.authorization.k8s.io")
    create(
        api + "roles",
        "long",
        rules=[{"verbs": ["get"], "apiGroups": [""], "resources": [f"r{i}"]} for i in range(25_000)],
    )
    for i in range(20):
        create(
            api + "rolebindings",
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
        assert expect(201, "POST", reviews + "subjectaccessreviews", {"spec": spec})["status"]["allowed"] == allowed, resource
    status = expect(201, "POST", reviews + "selfsubjectrulesreviews", {"spec": {"namespace": NAMESPACE}})["status"]
    assert status["incomplete"] and "too many rules" in status["evaluationError"], "the list of rules is not limited"


@contextlib.contextmanager
def watches(count, query, accept):
    with contextlib.ExitStack() as stack:
        streams = [
            stack.enter_context(cluster.tls.wrap_socket(socket.create_connection(("127.0.0.1", 6443), 120)))
            for _ in range(count)
        ]
        for stream in streams:
            stream.sendall(
                f"GET {CORE}configmaps?watch=1&{query} HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer admin\r\nAccept: {accept}\r\n\r\n".encode()
            )
            assert b" 200 " in stream.recv(4096), "the watch was refused"
        yield
        for stream in streams:
            assert b"ADDED" in stream.recv(4096), "a watch got no event"


def watches_of_a_large_object():
    with watches(40, "fieldSelector=metadata.name=encoded", "application/vnd.kubernetes.protobuf;stream=watch"):
        create(CORE + "configmaps", "encoded", data=keys(60_000))
    with watches(10, "labelSelector=k59999," + ",".join(f"!z{i}" for i in range(250)), "application/json"):
        create(CORE + "configmaps", "selected", keys(60_000))


def policy_bound_many_times():
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
    validations = [{"expression": "object.data.all(a, object.data.all(b, a != ''))"}] * 8 + [{"expression": "false"}]
    create(
        ADMISSION + "validatingadmissionpolicies",
        "slow",
        spec={"matchConstraints": {"resourceRules": [rule]}, "validations": validations},
    )
    for i in range(4):
        create(
            ADMISSION + "validatingadmissionpolicybindings",
            f"b{i}",
            spec={"policyName": "slow", "validationActions": ["Deny"]},
        )
    status, body = inflater.send(
        "POST", CORE + "configmaps", json.dumps({"metadata": {"name": "checked"}, "data": keys(300)})
    )
    assert status == 422 and b"failed expression: false" in body, body[:300]


def limit_ranges_for_many_containers():
    for n in range(5):
        create(
            CORE + "limitranges",
            f"l{n}",
            spec={"limits": [{"type": "Container", "default": {f"example.com/r{n}-{i}": "1" for i in range(500)}}]},
        )
    pod = {"metadata": {"name": "a"}, "spec": {"containers": [{**CONTAINER, "name": f"c{i}"} for i in range(900)]}}
    assert "too many containers" in expect(403, "POST", CORE + "pods?dryRun=All", pod)["message"], "the reason"


def expensive_device_selectors():
    api = "/apis/resource.k8s.io/v1/"
    create(api + "deviceclasses", "any", spec={})
    create(
        api + "resourceslices",
        "all",
        spec={
            "driver": "a.example.com",
            "allNodes": True,
            "devices": [{"name": f"d{i}"} for i in range(128)],
            "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1},
        },
    )
    loops = "".join(f"[0,1,2,3,4,5,6,7,8,9].all({variable}, " for variable in "abcd")
    selectors = [{"cel": {"expression": f"{loops}a + b + c + d > -{i + 1}))))"}} for i in range(32)]
    requests = [{"name": f"r{i}", "exactly": {"deviceClassName": "any", "selectors": selectors}} for i in range(32)]
    create(in_group("resource.k8s.io") + "resourceclaims", "costly", spec={"devices": {"requests": requests}})
    request = {"name": "r", "exactly": {"deviceClassName": "any", "count": 2, "selectors": selectors[:1]}}
    create(in_group("resource.k8s.io") + "resourceclaims", "affordable", spec={"devices": {"requests": [request]}})
    with mostly_on_other_threads():
        for i in range(4):
            create(
                CORE + "pods",
                f"devices-{i}",
                spec={"containers": [CONTAINER], "resourceClaims": [{"name": "c", "resourceClaimName": "costly"}]},
            )
        wait_for_text(CORE + "pods/devices-3", "selectors are too expensive")
    create(
        CORE + "pods",
        "devices",
        spec={"containers": [CONTAINER], "resourceClaims": [{"name": "c", "resourceClaimName": "affordable"}]},
    )
    wait_for_text(in_group("resource.k8s.io") + "resourceclaims/affordable", "'device': 'd1'")


def large_claim_spec():
    """About 1 MB, for one device."""
    selectors = [{"cel": {"expression": f"device.driver != '{'x' * 10_000}'"}}] * 32
    alternatives = [{"name": f"a{i}", "deviceClassName": "any", "selectors": selectors} for i in range(3)]
    return {"devices": {"requests": [{"name": "r", "firstAvailable": alternatives}]}}


def pod_with_claims(name, count, **source):
    create(
        CORE + "pods",
        name,
        spec={"containers": [CONTAINER], "resourceClaims": [{"name": f"c{i}", **source} for i in range(count)]},
    )


def claim_named_many_times():
    """It is allocated once, and leaves the other device to the next pod."""
    api, claims = "/apis/resource.k8s.io/v1/", in_group("resource.k8s.io") + "resourceclaims"
    create(api + "deviceclasses", "any", spec={})
    create(
        api + "resourceslices",
        "all",
        spec={
            "driver": "a.example.com",
            "allNodes": True,
            "devices": [{"name": "d0"}, {"name": "d1"}],
            "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1},
        },
    )
    for name, times in (("repeated", 1000), ("twice", 2)):
        create(claims, name, spec=large_claim_spec())
        pod_with_claims(name, times, resourceClaimName=name)
        wait_for_text(CORE + "pods/" + name, "'nodeName'")


def claim_template_named_many_times():
    create(in_group("resource.k8s.io") + "resourceclaimtemplates", "large", spec={"spec": large_claim_spec()})
    pod_with_claims("batches", 4, resourceClaimTemplateName="large")
    wait_for(
        "the claims",
        lambda: len(expect(200, "GET", CORE + "pods/batches")["status"].get("resourceClaimStatuses", [])) == 4,
        120,
    )
    create(CORE + "resourcequotas", "claims", spec={"hard": {"count/resourceclaims.resource.k8s.io": "0"}})
    wait_for_text(CORE + "resourcequotas/claims", "'used'")
    pod_with_claims("templated", 1000, resourceClaimTemplateName="large")
    wait_for_text(CORE + "events", "FailedResourceClaimCreation")
    expect(200, "DELETE", created.pop())  # before the quota


def route_with_many_grants():
    def grant(name, namespaces, targets):
        sources = [{"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "namespace": ns} for ns in namespaces]
        create(
            f"/apis/{version}beta1/namespaces/default/referencegrants",
            name,
            apiVersion=version + "beta1",
            kind="ReferenceGrant",
            spec={"from": sources, "to": [{"group": "", "kind": "Service", **target} for target in targets]},
        )

    api, version = in_group("gateway.networking.k8s.io"), "gateway.networking.k8s.io/v1"
    for n in range(16):
        grant(f"g{n}", [*keys(15), NAMESPACE], [{"name": f"s{n}-{i}"} for i in range(16)])
    grant("for-another-namespace", ["another"], [{}])
    create(
        api + "gateways",
        "g",
        apiVersion=version,
        kind="Gateway",
        spec={"gatewayClassName": "skiff", "listeners": [{"name": "l", "port": 8000, "protocol": "HTTP"}]},
    )
    for prefix, reason in (("other", "RefNotPermitted"), ("s", "BackendNotFound")):
        rules = [
            {"backendRefs": [{"namespace": "default", "name": f"{prefix}{r}-{i}", "port": 80} for i in range(16)]}
            for r in range(16)
        ]
        create(
            api + "httproutes",
            prefix,
            apiVersion=version,
            kind="HTTPRoute",
            spec={"parentRefs": [{"name": "g"}], "rules": rules},
        )
        wait_for_text(created[-1], reason)
    grant("all-names", [NAMESPACE], [{}])
    wait_for_text(api + "httproutes/other", "BackendNotFound")


def references_to_a_large_secret():
    create(CORE + "secrets", "large", stringData=keys(50_000))
    env = [{"name": f"V{i}", "valueFrom": {"secretKeyRef": {"name": "large", "key": "k49999"}}} for i in range(12_000)]
    create(CORE + "pods", "references", spec={"containers": [{**CONTAINER, "env": env}]})
    wait_for("the pod", lambda: expect(200, "GET", CORE + "pods/references")["status"]["phase"] == "Running", 120)


def named_ports_of_a_service():
    ports = [{"name": f"p{i}", "containerPort": i + 1} for i in range(15_000)]
    create(
        CORE + "pods",
        "ports",
        {"a": "ports"},
        spec={"nodeName": "absent", "containers": [{**CONTAINER, "ports": ports}]},
    )
    expect(200, "PATCH", CORE + "pods/ports/status", {"status": {"podIP": "10.77.0.1"}})
    targets = [{"name": p["name"], "port": p["containerPort"], "targetPort": p["name"]} for p in ports]
    create(CORE + "services", "named", spec={"clusterIP": "None", "selector": {"a": "ports"}, "ports": targets})
    wait_for("the endpoints", lambda: b"10.77.0.1" in inflater.send("GET", CORE + "endpoints/named")[1], 120)


def host_ports_of_two_pods():
    for n, last in enumerate(("10.0.0.1", "10.0.0.2", "0.0.0.0")):
        addresses = [f"10.{n + 1}.{i // 250}.{i % 250}" for i in range(15_000 if n < 2 else 0)] + [last]
        ports = [{"containerPort": 80, "hostPort": 8080, "hostIP": address} for address in addresses]
        create(
            CORE + "pods",
            f"host-{n}",
            spec={"containers": [{"name": "c", "image": "absent", "imagePullPolicy": "Never", "ports": ports}]},
        )
        wait_for_text(CORE + f"pods/host-{n}", "ErrImageNeverPull" if n < 2 else "free ports")


def mountable_secrets():
    metadata = {"name": "many", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}
    expect(
        201,
        "POST",
        CORE + "serviceaccounts",
        {"metadata": metadata, "secrets": [{"name": name} for name in keys(50_000)]},
    )
    created.append(CORE + "serviceaccounts/many")
    env = [{"name": f"V{i}", "valueFrom": {"secretKeyRef": {"name": "k49999", "key": "a"}}} for i in range(15_000)]
    expect(
        201,
        "POST",
        CORE + "pods?dryRun=All",
        {"metadata": {"name": "a"}, "spec": {"serviceAccountName": "many", "containers": [{**CONTAINER, "env": env}]}},
    )


def labels_in_many_files():
    items = [{"path": f"p{i}", "fieldRef": {"fieldPath": "metadata.labels"}} for i in range(5000)]
    create(
        CORE + "pods",
        "labels",
        keys(30_000),
        spec={
            "containers": [{**CONTAINER, "volumeMounts": [{"name": "v", "mountPath": "/v"}]}],
            "volumes": [{"name": "v", "downwardAPI": {"items": items}}],
        },
    )
    wait_for_text(CORE + "events", "exceed 64 MiB")


def certificates_for_many_rules():
    spec = {"tls": [{"secretName": "absent"}] * 990, "rules": [{"host": f"h{i}.example"} for i in range(25_000)]}
    create(in_group("networking.k8s.io") + "ingresses", "rules", spec=spec)
    wait_for_log(f"{NAMESPACE}/absent")


def mounts_and_devices():
    container = {
        **CONTAINER,
        "volumeMounts": [{"name": "v", "mountPath": f"/m{i}"} for i in range(20_000)],
        "volumeDevices": [{"name": "d", "devicePath": f"/d{i}"} for i in range(20_000)],
    }
    volumes = [{"name": "v"}, {"name": "d", "persistentVolumeClaim": {"claimName": "a"}}]
    expect(
        422, "POST", CORE + "pods", {"metadata": {"name": "a"}, "spec": {"containers": [container], "volumes": volumes}}
    )


def measured(step):
    def run():
        inflater.prober.longest = 0.0
        step()
        inflater.settle(0.5)
        while created:
            inflater.send("DELETE", created.pop() + "?gracePeriodSeconds=0")
        wait_for("the CRD to be deleted", lambda: inflater.send("GET", DEFINITIONS + "/ps.p.example")[0] == 404, 120)
        inflater.settle(2)
        peak = int(re.search(r"VmHWM:\s*(\d+)", harness.text_of(f"/proc/{cluster.process.pid}/status"))[1]) >> 10
        print(f"     longest stall: {inflater.prober.longest * 1000:.0f} ms; peak memory so far: {peak} MiB")
        assert inflater.prober.longest < MAX_STALL_SECONDS, "the event loop stalled"
        harness.check_memory(peak < MAX_PEAK_MIB, "the server used too much memory")
        assert not re.search("unexpected exception|component failed", cluster.log_file.read_text()), "an input caused an exception"

    run.__name__ = step.__name__
    return run


STEPS = [
    route_on_many_listeners,
    ingress_with_a_long_chain,
    ingress_to_many_ports,
    policies_that_match_every_pod,
    role_bound_many_times,
    watches_of_a_large_object,
    policy_bound_many_times,
    limit_ranges_for_many_containers,
    expensive_device_selectors,
    references_to_a_large_secret,
    ingresses_with_expensive_patterns,
    routes_with_expensive_patterns,
    definitions_with_expensive_patterns,
    definition_with_many_versions,
    long_error_lists,
    errors_below_a_long_key,
    printer_columns,
    patch_with_a_repeated_merge_key,
    selectors_with_complex_types,
    expressions_on_large_operands,
    policy_on_many_types,
    expensive_expression_leaves_the_loop,
    authorizer_expression_leaves_the_loop,
    large_pattern_leaves_the_loop,
    long_mutation,
    patterns_are_compiled_on_workers,
    expensive_match_leaves_the_proxy_loop,
    claim_named_many_times,
    claim_template_named_many_times,
    route_with_many_grants,
    named_ports_of_a_service,
    host_ports_of_two_pods,
    mountable_secrets,
    labels_in_many_files,
    certificates_for_many_rules,
    mounts_and_devices,
]
sys.exit(
    harness.run_steps(
        "hostile_products", [measured(s) for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], cluster
    )
)
