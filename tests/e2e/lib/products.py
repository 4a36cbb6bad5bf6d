"""Inputs in which one component combines two things that both grow with n: the pairs of growth.py.

Each function yields manifests, or Requests. The size of its input is proportional to n."""
import collections
import socket

import sandbox
from common import text_of
from inflate import NAMESPACE
from manifests import demo_pod, manifest, service
from x509 import new_certificate

Request = collections.namedtuple("Request", "user path headers", defaults=[{}])  # a GET; `user` is a token or None
Product = collections.namedtuple("Product", "name make n by_nature in_attacks", defaults=[True])
PRODUCTS = {}
NETWORKING, GATEWAY = "networking.k8s.io/v1", "gateway.networking.k8s.io/v1"
NEVER_STARTS = {"image": "absent", "imagePullPolicy": "Never"}
TOO_LARGE = {"requests": {"cpu": "999"}}
MAPS = f"/api/v1/namespaces/{NAMESPACE}/configmaps"
OWN_DOMAIN = ".copy0.test"  # each copy of an object gets another, because equal hosts are stored once
REPEATS = 40  # of a request, which is too small to be measured alone


def product(n, by_nature=False, in_attacks=True):
    """It is measured at n and 4n. `by_nature`: the result that Kubernetes asks for has n * n parts. Attacks take up to 8n."""

    def register(make):
        PRODUCTS[make.__name__] = Product(make.__name__, make, n, by_nature, in_attacks)

    return register


def address(i, prefix="10.99"):
    return f"{prefix}.{i // 250}.{i % 250 + 1}"


def keys(n):
    return {f"k{i}": "" for i in range(n)}


def ports(n):
    return [{"name": f"p{i}", "port": 10_000 + i} for i in range(n)]


def remote_pod(i, labels, container=None, **spec):
    """It is ready on a node that does not exist."""
    pod = demo_pod(f"p{i}", container, {"labels": labels}, nodeName="absent", **spec)
    return {**pod, "status": {"podIP": address(i), "conditions": [{"type": "Ready", "status": "True"}]}}


def endpoint_slice(name, of, slice_ports, addresses):
    fields = {"addressType": "IPv4", "ports": slice_ports, "endpoints": [{"addresses": [a]} for a in addresses]}
    labels = {"kubernetes.io/service-name": of}
    return manifest("EndpointSlice", name, "discovery.k8s.io/v1", {"labels": labels}, **fields)


def policy(name, selector, **rule):
    return manifest("NetworkPolicy", name, NETWORKING, spec={"podSelector": selector, "ingress": [rule]})


def rule(host, backends):
    """`backends` are pairs of a Service and a port."""
    paths = [
        {
            "path": f"/{name}/{port}",
            "pathType": "Prefix",
            "backend": {"service": {"name": name, "port": {"number": port}}},
        }
        for name, port in backends
    ]
    return {"host": host, "http": {"paths": paths}}


def ingress(name, rules, **spec):
    return manifest("Ingress", name, NETWORKING, spec={"rules": rules, **spec})


def pod_with_volume(name, **source):
    return demo_pod(name, {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, volumes=[{"name": "v", **source}])


@product(100)
def services_and_their_own_pods(n):
    yield from (service(f"s{i}", f"a{i}", ports(1)) for i in range(n))
    yield from (remote_pod(i, {"app": f"a{i}"}) for i in range(n))


@product(15, by_nature=True)
def services_and_common_pods(n):
    yield from (remote_pod(i, {"app": "a"}) for i in range(n))
    yield from (service(f"s{i}", "a", ports(1)) for i in range(n))


@product(3000)
def selector_and_labels(n):
    yield from (remote_pod(i, keys(n)) for i in range(3))
    yield manifest("Service", "s", spec={"selector": keys(n), "ports": ports(1)})


@product(1000)
def service_ports_and_container_ports(n):
    yield remote_pod(0, {"app": "a"}, {"ports": [{"name": f"p{i}", "containerPort": i + 1} for i in range(n)]})
    yield service("s", "a", [{**port, "targetPort": port["name"]} for port in ports(n)])


@product(60, by_nature=True)
def ports_and_addresses(n):
    yield service("s", "a", ports(n), externalIPs=[address(i, "198.18") for i in range(n)])


@product(240)
def ports_and_endpoints(n):
    yield manifest("Service", "s", spec={"ports": ports(n)})
    yield endpoint_slice("s", "s", ports(n), map(address, range(n)))


@product(240)
def ports_and_endpoints_with_affinity(n):
    yield manifest("Service", "s", spec={"ports": ports(n), "sessionAffinity": "ClientIP"})
    yield endpoint_slice("s", "s", ports(n), map(address, range(n)))


@product(100)
def ports_and_slices(n):
    yield from (endpoint_slice(f"s{i}", "s", [port], [address(i)]) for i, port in enumerate(ports(n)))
    yield manifest("Service", "s", spec={"ports": ports(n)})


@product(1000)
def ports_and_source_ranges(n):
    ranges = [address(i, "198.18") + "/32" for i in range(n)]
    yield service("s", "a", ports(n // 100), type="LoadBalancer", loadBalancerSourceRanges=ranges)


@product(400, by_nature=True)
def service_variables_and_containers(n):
    yield service("s", "a", ports(n))
    yield demo_pod("p", containers=[{"name": f"c{i}", "image": "skiff/demo"} for i in range(n // 200)])


@product(3000)
def references_and_node_requests(n):
    yield demo_pod("p", {**NEVER_STARTS, "envFrom": [{"secretRef": {"name": f"s{i}"}} for i in range(n)]})
    yield ingress("i", [{"host": "a.test"}], tls=[{"secretName": f"t{i}"} for i in range(n // 30)])


@product(10)
def ingresses_and_common_secrets(n):
    tls = [{"secretName": f"t{i}"} for i in range(n)]
    yield from (ingress(f"i{i}", [{"host": f"h{i}.test"}], tls=tls) for i in range(n))


@product(1500)
def variables_and_keys(n):
    yield manifest("ConfigMap", "m", data=keys(n))
    env = [{"name": key, "valueFrom": {"configMapKeyRef": {"name": "m", "key": key}}} for key in keys(n)]
    yield demo_pod("p", {"env": env})


@product(500)
def repeated_env_from_and_keys(n):
    yield manifest("ConfigMap", "m", data=keys(n))
    yield demo_pod("p", {"envFrom": [{"configMapRef": {"name": "m"}}] * n})


@product(300)
def repeated_projections_and_keys(n):
    yield manifest("ConfigMap", "m", data=keys(n))
    yield pod_with_volume("p", projected={"sources": [{"configMap": {"name": "m"}}] * n})


@product(400)
def volume_items_and_keys(n):
    yield manifest("Secret", "m", stringData=keys(n))
    yield pod_with_volume("p", secret={"secretName": "m", "items": [{"key": key, "path": key} for key in keys(n)]})


@product(100, by_nature=True)
def volumes_and_keys(n):
    yield manifest("Secret", "m", stringData=keys(n))
    volumes = [{"name": f"v{i}", "secret": {"secretName": "m"}} for i in range(n // 25)]
    mounts = [{"name": volume["name"], "mountPath": "/" + volume["name"]} for volume in volumes]
    yield demo_pod("p", {"volumeMounts": mounts}, volumes=volumes)


@product(100)
def mounts_and_volumes(n):
    mounts = [{"name": key, "mountPath": "/" + key} for key in keys(n)]
    yield demo_pod("p", {"volumeMounts": mounts}, volumes=[{"name": key, "emptyDir": {}} for key in keys(n)])


@product(200)
def depth_of_volume_items(n):
    items = [{"path": f"{i}/" + "a/" * n + "a", "fieldRef": {"fieldPath": "metadata.name"}} for i in range(5)]
    yield pod_with_volume("p", downwardAPI={"items": items})


@product(100)
def policies_and_their_own_pods(n):
    yield from (remote_pod(i, {"app": f"a{i}"}) for i in range(n))
    selectors = [{"matchLabels": {"app": f"a{i}"}} for i in range(n)]
    yield from (policy(f"n{i}", one, **{"from": [{"podSelector": one}]}) for i, one in enumerate(selectors))


@product(25, by_nature=True)
def policies_and_common_pods(n):
    yield from (remote_pod(i, {"app": "a"}) for i in range(n))
    peers = [{"podSelector": {"matchExpressions": [{"key": key, "operator": "DoesNotExist"}]}} for key in keys(n)]
    yield from (policy(f"n{i}", {}, **{"from": [peer]}) for i, peer in enumerate(peers))


@product(1000)
def policy_peers_and_ports(n):
    peers = [{"ipBlock": {"cidr": address(2 * i) + "/32"}} for i in range(n)]
    yield policy("n", {}, ports=[{"port": 2 * i + 1} for i in range(n)], **{"from": peers})


@product(1000)
def policy_peers_and_labels(n):
    yield from (remote_pod(i, keys(n)) for i in range(3))
    yield policy("n", {}, **{"from": [{"podSelector": {"matchLabels": {key: "a"}}} for key in keys(n)]})


@product(100)
def budgets_and_pods(n):
    for i in range(n):
        spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": f"a{i}"}}}
        yield manifest("PodDisruptionBudget", f"b{i}", "policy/v1", spec=spec)
    yield from (remote_pod(i, {"app": f"a{i}"}) for i in range(n))


@product(25, by_nature=True)
def budgets_and_common_pods(n):
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "a"}}}
    yield from (manifest("PodDisruptionBudget", f"b{i}", "policy/v1", spec=spec) for i in range(n))
    yield from (remote_pod(i, {"app": "a"}) for i in range(n))


def idle_workload(kind, name, app):
    template = {"metadata": {"labels": {"app": app}}, "spec": demo_pod("a")["spec"]}
    spec = {"replicas": 0, "selector": {"matchLabels": {"app": app}}, "template": template}
    return manifest(kind, name, "apps/v1", {"labels": {"app": app}}, spec=spec)


@product(100)
def replica_sets_and_orphans(n):
    yield from (remote_pod(i, {"app": "orphan"}) for i in range(n))
    yield from (idle_workload("ReplicaSet", f"r{i}", f"a{i}") for i in range(n))


@product(100)
def deployments_and_orphans(n):
    yield from (idle_workload("Deployment", f"d{i}", f"a{i}") for i in range(n))
    yield from (idle_workload("ReplicaSet", f"r{i}", "orphan") for i in range(n))


def refused_workloads(n, kind, version, **spec):
    """Each asks for more large pods than an attacker's quota allows, and no node can run them."""
    container = {"env": [{"name": key, "value": "x" * 10} for key in keys(2000)], "resources": TOO_LARGE}
    for i in range(n):
        pod = demo_pod("a", container, restartPolicy="Never" if kind == "Job" else "Always")["spec"]
        labels = {"app": f"w{i}"}
        selector = {} if kind == "Job" else {"selector": {"matchLabels": labels}}
        template = {"metadata": {"labels": labels}, "spec": pod}
        yield manifest(kind, f"w{i}", version, spec={**spec, **selector, "template": template})


@product(4)
def indexed_jobs_and_variables(n):
    return refused_workloads(n, "Job", "batch/v1", parallelism=12, completions=12, completionMode="Indexed")


@product(4)
def deployments_and_variables(n):
    return refused_workloads(n, "Deployment", "apps/v1", replicas=12)


@product(4)
def stateful_sets_and_variables(n):
    return refused_workloads(n, "StatefulSet", "apps/v1", replicas=12, podManagementPolicy="Parallel")


@product(40, by_nature=True)
def failed_pods_and_their_size(n):
    """The node rejects each pod, and no quota counts those. A Job ends, where a Deployment would replace them for ever."""
    container = {"env": [{"name": "a", "value": "x" * 2500 * n}], "resources": TOO_LARGE}
    pod = demo_pod("a", container, nodeName=socket.gethostname(), restartPolicy="Never")["spec"]
    spec = {"completions": n, "parallelism": 5, "completionMode": "Indexed", "backoffLimitPerIndex": 0}
    yield manifest("Job", "j", "batch/v1", spec={**spec, "template": {"spec": pod}})


def containers(n, prefix="c", **fields):
    return [{"name": f"{prefix}{i}", **NEVER_STARTS, **fields} for i in range(n)]


@product(120)
def containers_and_statuses(n):
    yield demo_pod("p", containers=containers(2 * n))


# Thousands of processes are a matter for a quota on memory.
@product(40, in_attacks=False)
def running_containers_and_probes(n):
    running = [
        {
            "name": name,
            "image": "skiff/demo",
            "args": [f"--port={port}"],
            "readinessProbe": {"tcpSocket": {"port": port}},
        }
        for name, port in zip(keys(n), range(10_000, 60_000))
    ]
    yield demo_pod("p", containers=running)


@product(60)
def sidecar_resources_and_init_containers(n):
    sidecars = containers(n, "s", restartPolicy="Always")
    for one in sidecars:
        one["resources"] = {"limits": {f"a.b/{one['name']}-{key}": 1 for key in keys(20)}}
    yield demo_pod("p", initContainers=sidecars + containers(n, "i"))


@product(120)
def mounts_of_containers_and_volumes(n):
    mounts = [{"name": f"k{n - 1}", "mountPath": "/" + key} for key in keys(15)]
    volumes = [{"name": key} for key in keys(n)]
    yield demo_pod("p", containers=containers(n, volumeMounts=mounts), volumes=volumes, nodeSelector={"absent": "x"})


@product(120)
def container_claims_and_pod_claims(n):
    claims = [{"name": key, "resourceClaimName": key} for key in keys(2 * n)]
    resources = {"claims": [{"name": claim["name"]} for claim in claims]}
    yield demo_pod(
        "p", containers=containers(25, resources=resources), resourceClaims=claims, nodeName=socket.gethostname()
    )


@product(60)
def pod_claims_and_templates(n):
    spec = {"spec": {"devices": {"requests": [{"name": "a", "exactly": {"deviceClassName": "a"}}]}}}
    yield manifest("ResourceClaimTemplate", "t", "resource.k8s.io/v1", spec=spec)
    yield demo_pod("p", resourceClaims=[{"name": key, "resourceClaimTemplateName": "t"} for key in keys(2 * n)])


@product(240)
def affinity_terms_and_labels(n):
    yield from (demo_pod(f"l{i}", NEVER_STARTS, {"labels": keys(n)}) for i in range(3))
    terms = [{"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {k: "a"}}} for k in keys(n)]
    yield demo_pod(
        "p", NEVER_STARTS, affinity={"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    )


@product(60)
def ingress_paths_and_service_ports(n):
    yield service("s", "resident", ports(20 * n))
    yield ingress("i", [rule("a.test", [("s", port["port"]) for port in ports(n)])])


@product(1000)
def ingress_hosts_and_tls_hosts(n):
    hosts = [f"h{i}.test" for i in range(n)]
    yield ingress("i", [rule(host, [("s", 80)]) for host in hosts], tls=[{"hosts": hosts, "secretName": "t"}])


@product(100)
def ingresses_of_one_host(n):
    yield from (ingress(f"i{i}", [rule("a.test", [(f"s{i}", 80)])]) for i in range(n))


@product(150)
def ingresses_of_their_own_hosts(n):
    for i in range(n):
        paths = [(f"s{i}", port["port"]) for port in ports(5)]
        yield ingress(f"i{i}", [rule(f"h{i}.test", paths)], tls=[{"secretName": f"t{i}"}])


@product(100)
def routes_of_one_gateway(n):
    yield gateway("g", [{"name": "a", "port": 8080, "protocol": "HTTP"}])
    for i in range(n):
        spec = {"parentRefs": [{"name": "g"}], "hostnames": [f"h{i}.test"]}
        yield manifest("HTTPRoute", f"r{i}", GATEWAY, spec=spec)


def gateway(name, listeners):
    return manifest("Gateway", name, GATEWAY, spec={"gatewayClassName": "skiff", "listeners": listeners})


def certificate(name, chain=1):
    stem = new_certificate(sandbox.directory() / name, "/CN=a")
    pems = {"tls.crt": text_of(f"{stem}.crt") * chain, "tls.key": text_of(f"{stem}.key")}
    return manifest("Secret", name, stringData={**pems, "ca.crt": pems["tls.crt"]})


@product(600)
def ingresses_of_many_hosts(n):
    yield ingress("i", [rule(f"h{i}{OWN_DOMAIN}", [("s", 80), ("s", 81)]) for i in range(n)])


@product(2400)
def ingress_hosts_without_paths(n):
    yield ingress("i", [{"host": f"h{i}{OWN_DOMAIN}"} for i in range(n)])


@product(2400)
def tls_hosts_and_certificate_chain(n):
    yield certificate("t", chain=n // 300)
    tls = [{"hosts": [f"h{i}{OWN_DOMAIN}" for i in range(n)], "secretName": "t"}]
    yield ingress("i", [rule("a" + OWN_DOMAIN, [("s", 80)])], tls=tls)


@product(8)
def listeners_of_their_own_hosts(n):
    yield gateway(
        "g", [{"name": f"l{i}", "port": 80, "protocol": "HTTP", "hostname": f"h{i}{OWN_DOMAIN}"} for i in range(n)]
    )


@product(8)
def tls_ports_and_client_cas(n):
    yield certificate("t", chain=n)
    one = ingress("i", [rule(f"h{i}{OWN_DOMAIN}", [("s", 80)]) for i in range(n)])
    one["metadata"]["annotations"] = {"nginx.ingress.kubernetes.io/auth-tls-secret": "t"}
    yield one
    tls = {"certificateRefs": [{"name": "t"}]}
    yield gateway("g", [{"name": f"l{i}", "port": 8000 + i, "protocol": "HTTPS", "tls": tls} for i in range(n)])


@product(8)
def route_hostnames_and_listeners(n):
    listener = {"protocol": "TLS", "tls": {"mode": "Passthrough"}}
    yield gateway("g", [{"name": f"l{i}", "port": 443 + i, **listener} for i in range(n)])
    spec = {
        "parentRefs": [{"name": f"g-{i}" if i else "g"} for i in range(n // 2)],
        "hostnames": [f"h{i}{OWN_DOMAIN}" for i in range(16 * n)],
        "rules": [{"backendRefs": [{"name": "s", "port": 80}]}],
    }
    yield manifest("TLSRoute", "r", GATEWAY, spec=spec)


@product(50)
def limit_ranges_and_containers(n):
    limits = [{"type": f"example.com/t{i}"} for i in range(n)]
    yield manifest("LimitRange", "l", spec={"limits": limits})
    yield demo_pod("p", containers=containers(n), nodeSelector={"absent": "x"})


@product(60)
def list_selector_and_labels(n):
    yield from (manifest("ConfigMap", f"m{i}", metadata={"labels": keys(20 * n)}) for i in range(10))
    yield from [Request("editor", f"{MAPS}?labelSelector={','.join(keys(n))},absent")] * REPEATS


def add_requests(user):
    parts = {
        "path_segments": lambda n: (MAPS + "/a" * n,),
        "query_parameters": lambda n: (MAPS + "?" + "&".join(f"{key}=" for key in keys(n)),),
        "accepted_types": lambda n: (MAPS, {"Accept": "a/b;q=1," * n}),
        "host_labels": lambda n: (MAPS, {"Host": "a." * n + "a"}),
        "headers": lambda n: (MAPS, {key: "a" for key in keys(n // 2)}),
    }
    for part, make in parts.items():
        name = f"{part}_of_{user or 'anonymous'}"
        PRODUCTS[name] = Product(name, lambda n, make=make: [Request(user, *make(n))] * REPEATS, 1500, False)


add_requests("editor")
add_requests(None)
