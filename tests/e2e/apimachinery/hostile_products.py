#!/usr/bin/env python3
"""Valid objects and requests whose work is the product of several of them do not hold the event loop or exhaust memory.

With arguments: only the named steps."""
import contextlib
import json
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


def route_on_many_listeners():
    api, version = in_group("gateway.networking.k8s.io"), "gateway.networking.k8s.io/v1"
    listeners = [{"name": f"l{i}", "port": 8000 + i, "protocol": "HTTP"} for i in range(64)]
    create(api + "gateways", "g", apiVersion=version, kind="Gateway", spec={"gatewayClassName": "skiff", "listeners": listeners})
    rules = [{"matches": [{"path": {"value": f"/{r}/{m}"}} for m in range(8)]} for r in range(16)]
    create(api + "httproutes", "huge", apiVersion=version, kind="HTTPRoute",
           spec={"parentRefs": [{"name": "g"}] * 32, "hostnames": [f"h{i}.example" for i in range(16)], "rules": rules})
    create(api + "httproutes", "small", apiVersion=version, kind="HTTPRoute", spec={"parentRefs": [{"name": "g"}]})
    wait_for_text(api + "httproutes/huge", "too many combinations")
    wait_for_text(api + "httproutes/small", "The route is accepted")


def ingress_with_a_long_chain():
    key, certificate = cluster.data / "chain.key", cluster.data / "chain.crt"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=a", "-keyout", key, "-out", certificate],
                   check=True, capture_output=True)
    for name, length in (("long", 600), ("short", 40)):
        create(CORE + "secrets", name, stringData={"tls.crt": certificate.read_text() * length, "tls.key": key.read_text()})
    tls = [{"secretName": "long"}] * 980 + [{"hosts": [f"h{i}.example"], "secretName": "short"} for i in range(10)]
    create(in_group("networking.k8s.io") + "ingresses", "chain", spec={"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}, "tls": tls})
    wait_for_log("exceed 64 KiB")


def ingress_to_many_ports():
    ports = [{"name": f"p{i}", "port": i + 1} for i in range(5000)]
    create(CORE + "services", "wide", spec={"clusterIP": "None", "ports": ports})
    create(in_group("discovery.k8s.io") + "endpointslices", "wide", {"kubernetes.io/service-name": "wide"}, addressType="IPv4", ports=ports,
           endpoints=[{"addresses": [f"10.100.{i // 250}.{i % 250 + 1}"]} for i in range(1000)])
    paths = [{"path": f"/{i}", "pathType": "Prefix", "backend": {"service": {"name": "wide", "port": {"number": i + 1}}}} for i in range(5000)]
    create(in_group("networking.k8s.io") + "ingresses", "wide", spec={"rules": [{"http": {"paths": paths}}]})
    wait_for_log(f"service/{NAMESPACE}/wide")


def ingresses_with_expensive_patterns():
    def ingress(name, paths, annotation, value):
        backend = {"service": {"name": "s", "port": {"number": 80}}}
        collection = in_group("networking.k8s.io") + "ingresses"
        rules = [{"host": f"{name}.example", "http": {"paths": [{"path": p, "pathType": "ImplementationSpecific", "backend": backend} for p in paths]}}]
        expect(201, "POST", collection,
               {"metadata": {"name": name, "annotations": {f"nginx.ingress.kubernetes.io/{annotation}": value}}, "spec": {"rules": rules}})
        created.append(f"{collection}/{name}")
    ingress("classes", ["/" + r"\PL" * 300_000], "use-regex", "true")
    ingress("restricted", ["/" + r"\PL" * 300_000], "allowlist-source-range", "10.0.0.0/8")
    ingress("repeats", [f"/{i}" + ".{1000}" * 5 for i in range(1000)], "use-regex", "true")
    for n in range(30):
        ingress(f"many-{n}", [f"/{i}" + r"\PL" * 10 for i in range(15)], "use-regex", "true")
    wait_for_log(f"ingress/{NAMESPACE}/many-")


def definition_with_an_expensive_pattern():
    schema = {"type": "object", "properties": {"a": {"type": "string", "pattern": "(?i)" + r"\PL" * 300_000}}}
    expect(422, "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"metadata": {"name": "ps.p.example"}, "spec": {
        "group": "p.example", "scope": "Cluster", "names": {"plural": "ps", "kind": "P"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}]}})


def policies_that_match_every_pod():
    for i in range(40):
        create(CORE + "pods", f"remote-{i}", spec={"nodeName": "absent", "containers": [CONTAINER]})
        expect(200, "PATCH", CORE + f"pods/remote-{i}/status", {"status": {"podIP": f"10.77.0.{i + 1}"}})
    for n in range(2):
        rules = [{"from": [{"podSelector": {"matchExpressions": [{"key": f"k{n}-{i}", "operator": "DoesNotExist"}]}}]} for i in range(4900)]
        create(in_group("networking.k8s.io") + "networkpolicies", f"p{n}", spec={"podSelector": {"matchLabels": {"a": "b"}}, "ingress": rules})
    wait_for_log("too many match one pod")


def role_bound_many_times():
    api = in_group("rbac.authorization.k8s.io")
    create(api + "roles", "long", rules=[{"verbs": ["get"], "apiGroups": [""], "resources": [f"r{i}"]} for i in range(25_000)])
    for i in range(20):
        create(api + "rolebindings", f"b{i}", roleRef={"kind": "Role", "name": "long"}, subjects=[{"kind": "Group", "name": "system:authenticated"}])
    reviews = "/apis/authorization.k8s.io/v1/"
    for resource, allowed in (("other", False), ("r19999", True)):
        spec = {"groups": ["system:authenticated"] * 3000, "resourceAttributes": {"namespace": NAMESPACE, "verb": "get", "resource": resource}}
        check(expect(201, "POST", reviews + "subjectaccessreviews", {"spec": spec})["status"]["allowed"] == allowed, resource)
    status = expect(201, "POST", reviews + "selfsubjectrulesreviews", {"spec": {"namespace": NAMESPACE}})["status"]
    check(status["incomplete"] and "too many rules" in status["evaluationError"], "the list of rules is not limited")


@contextlib.contextmanager
def watches(count, query, accept):
    with contextlib.ExitStack() as stack:
        streams = [stack.enter_context(cluster.tls.wrap_socket(socket.create_connection(("127.0.0.1", 6443), 120))) for _ in range(count)]
        for stream in streams:
            stream.sendall(f"GET {CORE}configmaps?watch=1&{query} HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer admin\r\nAccept: {accept}\r\n\r\n".encode())
            check(b" 200 " in stream.recv(4096), "the watch was refused")
        yield
        for stream in streams:
            check(b"ADDED" in stream.recv(4096), "a watch got no event")


def watches_of_a_large_object():
    with watches(40, "fieldSelector=metadata.name=encoded", "application/vnd.kubernetes.protobuf;stream=watch"):
        create(CORE + "configmaps", "encoded", data=keys(60_000))
    with watches(10, "labelSelector=k59999," + ",".join(f"!z{i}" for i in range(250)), "application/json"):
        create(CORE + "configmaps", "selected", keys(60_000))


def policy_bound_many_times():
    api = "/apis/admissionregistration.k8s.io/v1/"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
    validations = [{"expression": "object.data.all(a, object.data.all(b, a != ''))"}] * 8 + [{"expression": "false"}]
    create(api + "validatingadmissionpolicies", "slow", spec={"matchConstraints": {"resourceRules": [rule]}, "validations": validations})
    for i in range(4):
        create(api + "validatingadmissionpolicybindings", f"b{i}", spec={"policyName": "slow", "validationActions": ["Deny"]})
    status, body = inflater.send("POST", CORE + "configmaps", json.dumps({"metadata": {"name": "checked"}, "data": keys(300)}))
    check(status == 422 and b"failed expression: false" in body, body[:300])


def limit_ranges_for_many_containers():
    for n in range(5):
        create(CORE + "limitranges", f"l{n}", spec={"limits": [{"type": "Container", "default": {f"example.com/r{n}-{i}": "1" for i in range(500)}}]})
    pod = {"metadata": {"name": "a"}, "spec": {"containers": [{**CONTAINER, "name": f"c{i}"} for i in range(900)]}}
    check("too many containers" in expect(403, "POST", CORE + "pods?dryRun=All", pod)["message"], "the reason")


def expensive_device_selectors():
    api = "/apis/resource.k8s.io/v1/"
    create(api + "deviceclasses", "any", spec={})
    create(api + "resourceslices", "all", spec={"driver": "a.example.com", "allNodes": True, "devices": [{"name": f"d{i}"} for i in range(128)],
                                                "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1}})
    loops = "".join(f"[0,1,2,3,4,5,6,7,8,9].all({variable}, " for variable in "abcd")
    selectors = [{"cel": {"expression": f"{loops}a + b + c + d > -{i + 1}))))"}} for i in range(32)]
    requests = [{"name": f"r{i}", "exactly": {"deviceClassName": "any", "selectors": selectors}} for i in range(32)]
    create(in_group("resource.k8s.io") + "resourceclaims", "costly", spec={"devices": {"requests": requests}})
    create(CORE + "pods", "devices", spec={"containers": [CONTAINER], "resourceClaims": [{"name": "c", "resourceClaimName": "costly"}]})
    wait_for_text(CORE + "events", "selectors are too expensive")


def references_to_a_large_secret():
    create(CORE + "secrets", "large", stringData=keys(50_000))
    env = [{"name": f"V{i}", "valueFrom": {"secretKeyRef": {"name": "large", "key": "k49999"}}} for i in range(12_000)]
    create(CORE + "pods", "references", spec={"containers": [{**CONTAINER, "env": env}]})
    wait_for("the pod", lambda: expect(200, "GET", CORE + "pods/references")["status"]["phase"] == "Running", 120)


def measured(step):
    def run():
        inflater.prober.longest = 0.0
        step()
        inflater.settle(0.5)
        while created:
            inflater.send("DELETE", created.pop() + "?gracePeriodSeconds=0")
        inflater.settle(2)
        peak = int(re.search(r"VmHWM:\s*(\d+)", harness.text_of(f"/proc/{cluster.process.pid}/status"))[1]) >> 10
        print(f"     longest stall: {inflater.prober.longest * 1000:.0f} ms; peak memory so far: {peak} MiB")
        check(inflater.prober.longest < MAX_STALL_SECONDS, "the event loop stalled")
        harness.check_memory(peak < MAX_PEAK_MIB, "the server used too much memory")
        check(not re.search("unexpected exception|component failed", cluster.log_file.read_text()), "an input caused an exception")
    run.__name__ = step.__name__
    return run


STEPS = [route_on_many_listeners, ingress_with_a_long_chain, ingress_to_many_ports, policies_that_match_every_pod, role_bound_many_times,
         watches_of_a_large_object, policy_bound_many_times, limit_ranges_for_many_containers, expensive_device_selectors,
         references_to_a_large_secret, ingresses_with_expensive_patterns, definition_with_an_expensive_pattern]
sys.exit(harness.run_steps("hostile_products", [measured(s) for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], cluster))
