"""A large input is not copied or parsed once for each of many small ones."""
import contextlib
import itertools
import socket

import pytest

from api import CONNECTION_ERRORS
from common import wait_for
from growth import MERGE, TABLE, Attacker
from inflate import NAMESPACE
from manifests import BUSYBOX, busybox_pod, demo_pod, manifest, owned_by, service
from products import PRODUCTS, containers, keys
from repeated_inputs import claim, pod_with_claims, stateful_set
from slowdown import cpu_factor

pytestmark = [pytest.mark.release_build, pytest.mark.isolated, pytest.mark.full]
NAMES = [name for name, product in PRODUCTS.items() if product.make.__module__ == "repeated_inputs"]
MAX_STALL = 1.5  # CPU-seconds of the event loop


def check(attacker, *move):
    outcome = attacker.attack([move])
    print(outcome)
    assert not outcome.restarted and not outcome.fault and outcome.pod is not None
    assert outcome.stall < MAX_STALL * cpu_factor()
    return outcome


@pytest.mark.parametrize("name", NAMES)
def test_the_server_and_another_namespace_keep_running(name):
    attacker = Attacker()
    outcome = check(attacker, attacker.add_product, PRODUCTS[name], 8 * PRODUCTS[name].n)
    # More containers would exhaust the memory, but take long to start.
    if name in ("probes_and_substitutions", "groups_and_containers"):
        assert outcome.peak_mib < 150


def spread(label_keys):
    fields = {"topologyKey": "x", "whenUnsatisfiable": "DoNotSchedule", "maxSkew": 1, "labelSelector": {}}
    return [{**fields, "matchLabelKeys": label_keys}]


def test_nothing_is_multiplied_before_validation():
    attacker, large = Attacker(), "a" * 1_000_000
    same_name = [{"name": "c", "image": "i"}] * 1000
    apparmor = {"container.apparmor.security.beta.kubernetes.io/c": "localhost/" + large}
    refused = [
        demo_pod("p", containers=containers(1000), volumes=[{"name": "kube-api-access-" + large}]),
        demo_pod("p", metadata={"labels": {"a": large}}, topologySpreadConstraints=spread(["a"] * 1000)),
        demo_pod("p", metadata={"annotations": apparmor}, containers=same_name),
        service("s", "a", [{"port": 80}], ipFamilyPolicy="PreferDualStack", ipFamilies=["IPv4"] * 3),
    ]

    def send():
        for one in refused:
            path = attacker.api.path(f"v1/{one['kind']}")
            assert attacker.writer.request("POST", path, attacker.prepare(one)).status in (413, 422)

    check(attacker, send)


def test_a_later_label_is_not_copied_for_each_repeated_key():
    attacker = Attacker()

    def send():
        for name in keys(9):
            pod = demo_pod(name, topologySpreadConstraints=spread(["a"] * 200_000))
            attacker.add_copies([attacker.prepare(pod)], 1)
        assert not attacker.refusals
        for name in keys(9):
            attacker.writer.patch("pod", name, {"metadata": {"labels": {"a": "x" * 63}}})
        attacker.wait_until_idle()

    check(attacker, send)


def test_an_owner_is_not_indexed_for_each_reference_to_it():
    attacker = Attacker()

    def send():
        attacker.add_copies([manifest("ConfigMap", "own")], 1)
        (reference,) = owned_by(attacker.writer.get("cm", "own"))["ownerReferences"]
        references = [{**reference, "apiVersion": f"v{i + 1}"} for i in range(8000)]
        references.append({**reference, "name": "absent", "uid": "absent"})  # so that all are examined
        attacker.writer.patch("cm", "own", {"metadata": {"ownerReferences": references}})
        attacker.writer.wait("cm", "own", lambda one: len(one["metadata"]["ownerReferences"]) == 8000)

    before = attacker.cpu_seconds()
    check(attacker, send)
    assert attacker.cpu_seconds() - before < 3 * cpu_factor()


def test_large_claims_are_reserved_and_corrected_in_parts():
    api, names = Attacker().victim, [f"{key}-s-0" for key in keys(24)]
    api.create(*(claim(name, {"annotations": {"a": "x" * 250_000}}) for name in names), pod_with_claims(names))
    api.wait("pod", "p", lambda pod: pod["spec"].get("nodeName"))
    api.create(stateful_set(1, [claim(key) for key in keys(24)]))
    wait_for("the owners", lambda: all("ownerReferences" in one["metadata"] for one in api.list("pvc")))


def test_orphaning_does_not_copy_the_references_of_dependents():
    attacker = Attacker()

    def send():
        owners = [
            attacker.writer.create(manifest("ConfigMap", key, metadata={"labels": {"o": ""}})) for key in keys(16)
        ]
        references = [{"apiVersion": "x/v1", "kind": "X", "name": "x", "uid": "u" * 2_000_000}]
        references += [owned_by(owner)["ownerReferences"][0] for owner in owners]
        dependents = [manifest("ConfigMap", f"d{i}", metadata={"ownerReferences": references}) for i in range(20)]
        attacker.add_copies(dependents, 1)
        attacker.writer.expect(200, "DELETE", attacker.api.path("cm", labelSelector="o", propagationPolicy="Orphan"))
        attacker.writer.wait_list("cm", lambda left: not left, seconds=120, labelSelector="o")

    check(attacker, send)


def test_owned_claims_do_not_each_repeat_the_work_for_their_ordinal():
    attacker = Attacker()

    def send():
        editor, unbound = attacker.writer, {"storageClassName": ""}
        other = owned_by(editor.create(manifest("ConfigMap", "other")), controller=True)
        editor.create(*(claim(f"{key}-s-0", other, **unbound) for key in keys(1000)))
        workload = stateful_set(0, [claim(key) for key in keys(1000)], whenScaled="Delete", whenDeleted="Delete")
        owned = owned_by(editor.create(attacker.prepare(workload)))
        editor.create(*(claim(f"x{i}-0", owned, **unbound) for i in range(4000)))
        editor.patch("sts", "s", {"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain"}}})
        editor.wait("sts", "s", lambda one: one["status"]["observedGeneration"] == 2)

    check(attacker, send)


def test_an_annotation_of_an_autoscaler_is_not_expanded_before_validation():
    attacker = Attacker()
    annotations = {"autoscaling.alpha.kubernetes.io/metrics": str([0] * 1_400_000).replace(" ", "")}
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}, "maxReplicas": 2}
    autoscaler = manifest("HorizontalPodAutoscaler", "h", "autoscaling/v1", {"annotations": annotations}, spec=spec)
    assert check(attacker, attacker.add_copies, [autoscaler], 1).peak_mib < 150
    assert attacker.refusals[0].startswith("422")


def test_large_tokens_are_not_cached():
    attacker = Attacker()
    request = {"spec": {"audiences": ["https://kubernetes.default.svc.cluster.local"] * 900}}

    def send():
        path = attacker.api.path("serviceaccount", "default", subresource="token")
        for _ in range(1500):
            token = attacker.writer.expect(201, "POST", path, request)["status"]["token"]
            attacker.writer.expect(200, "GET", "/api", headers={"Authorization": f"Bearer {token}"})

    assert check(attacker, send).peak_mib < 150


def test_an_eviction_does_not_parse_any_number_of_selectors():
    attacker = Attacker()
    spec = {"selector": {"matchExpressions": [{"key": "k", "operator": "In", "values": ["a" * 63] * 30_000}]}}
    attacker.add_copies(
        [manifest("PodDisruptionBudget", "b", "policy/v1", spec=spec), attacker.prepare(demo_pod("p"))], 8
    )
    attacker.writer.wait_ready("p")
    path, eviction = attacker.api.path("pod", "p", subresource="eviction"), manifest("Eviction", "p", "policy/v1")
    assert "too large" in attacker.writer.expect(500, "POST", path, eviction)["message"]


def test_stalled_responses_of_a_pod_are_not_all_buffered():
    attacker = Attacker()
    attacker.server.load(name=BUSYBOX)
    respond = r"printf 'HTTP/1.1 200 OK\r\nContent-Length: 4000001\r\n\r\n'; head -c 4000000 /dev/zero; sleep 600"
    container = {"env": [{"name": "R", "value": respond}], "readinessProbe": {"tcpSocket": {"port": 8080}}}
    pod = busybox_pod("p", 'exec nc -ll -p 8080 -e sh -c "$R"', container, securityContext={"runAsUser": 1000})
    other = attacker.api.create_namespace("pages")
    page = "(echo '<a href=\"/x\">'; seq 50000) > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"
    other.create(busybox_pod("p", page, {"readinessProbe": container["readinessProbe"]}))
    other.wait_ready("p")

    def send():
        attacker.add_copies([attacker.prepare(pod)], 1)
        attacker.writer.wait_ready("p")
        with contextlib.ExitStack() as stack:
            for _ in range(60):
                connection = stack.enter_context(contextlib.closing(attacker.writer.connect()))
                path = attacker.api.path("pod", "p:8080", subresource="proxy/")
                connection.request("GET", path, headers={"Authorization": "Bearer editor"})
                attacker.wait_until_idle()
            path = other.path("pod", "p:8080", subresource="proxy/")
            connection = stack.enter_context(contextlib.closing(other.connect()))
            connection.request("GET", path, headers=other.headers)
            assert connection.getresponse().read().startswith(f'<a href="{path}x">'.encode())

    assert check(attacker, send).peak_mib < 200


def unread(attacker, stack, path, headers=None):
    """Sends a request of the editor, whose response is not read before `stack` is closed."""
    connection = stack.enter_context(contextlib.closing(attacker.writer.connect()))
    connection.request("GET", path, headers={"Authorization": "Bearer editor", **(headers or {})})
    return connection


def add_megabytes(attacker, count):
    attacker.add_copies([manifest("ConfigMap", "large", data={"a": "x" * 1_000_000})], count)


@pytest.mark.parametrize("shape", ["", ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"], ids=["whole", "partial"])
def test_unread_protobuf_lists_count_with_their_size(shape):
    attacker, large = Attacker(), manifest("ConfigMap", "large")
    size = 100_000 if shape else 10_000  # larger values of whole objects are not copied
    large["metadata"]["annotations"] = {f"k{i}": "x" * size for i in range(200_000 // size)}

    def send():
        attacker.add_copies([large], 120)
        with contextlib.ExitStack() as stack:
            for _ in range(14):
                accept = {"Accept": "application/vnd.kubernetes.protobuf" + shape}
                unread(attacker, stack, attacker.api.path("cm"), accept).getresponse()

    assert check(attacker, send).peak_mib < 280


def is_served_whole(response):
    try:
        response.read()
    except CONNECTION_ERRORS:
        return False
    return response.status == 200


def test_concurrent_lists_of_an_old_revision_do_not_exhaust_the_memory():
    attacker = Attacker()

    def send():
        add_megabytes(attacker, 90)
        revision = attacker.writer.get("cm", None, limit=1)["metadata"]["resourceVersion"]
        attacker.delete_all()
        path = attacker.api.path("cm", resourceVersion=revision, resourceVersionMatch="Exact")
        with contextlib.ExitStack() as stack:
            connections = [unread(attacker, stack, path) for _ in range(12)]
            responses = [connection.getresponse() for connection in connections]
            assert {response.status for response in responses} in ({200}, {200, 429})
            # The server may either refuse a later list or close an earlier one.
            assert not all(map(is_served_whole, responses))

    check(attacker, send)


@pytest.mark.parametrize("query", [{}, {"watch": "true"}], ids=["list", "watch"])
def test_unread_responses_release_deleted_objects_when_memory_is_low(query):
    attacker = Attacker()
    with contextlib.ExitStack() as stack:
        while not attacker.refusals:
            attacker.delete_all()
            add_megabytes(attacker, 70)
            response = unread(attacker, stack, attacker.api.path("cm", **query)).getresponse()
            assert response.status == 200
        assert attacker.refusals[0].startswith("429")
        attacker.delete_all()
        numbers = itertools.count()

        def accepts_more():
            attacker.add_copies([manifest("ConfigMap", f"more{next(numbers)}", data={"a": "x" * 1_000_000})], 10)
            return len(attacker.created) >= 150

        wait_for("the memory of the deleted objects", accepts_more, seconds=25)


def test_concurrent_requests_for_metrics_do_not_each_copy_the_pods():
    attacker = Attacker()

    def send():
        pod = demo_pod("p", metadata={"annotations": dict.fromkeys(keys(25_000), "")})
        attacker.add_copies([attacker.prepare(pod)], 9)
        attacker.writer.wait_list("pod", lambda pods: sum(one["status"]["phase"] == "Running" for one in pods) == 9)
        path = f"/apis/metrics.k8s.io/v1beta1/namespaces/{NAMESPACE}/pods/p"
        with contextlib.ExitStack() as stack:
            connections = [unread(attacker, stack, path) for _ in range(40)]
            assert 200 in {connection.getresponse().status for connection in connections}

    assert check(attacker, send).peak_mib < 200


def test_a_secret_is_not_hashed_for_each_mention_in_a_chart():
    attacker = Attacker()

    def send():
        attacker.writer.create(manifest("Secret", "s", stringData={"a": "x" * 1_000_000}))
        spec = {"chart": "a", "valuesSecrets": [{"name": "s"}] * 400}
        attacker.api.create(manifest("HelmChart", "h", "helm.cattle.io/v1", spec=spec))
        attacker.api.wait_list("event", lambda events: "ValuesTooLarge" in [event["reason"] for event in events])

    assert check(attacker, send).peak_mib < 150


def test_a_precondition_is_not_copied_for_each_object_of_a_collection():
    attacker = Attacker()

    def send():
        attacker.add_copies([manifest("ConfigMap", "c")], 300)
        attacker.writer.expect(409, "DELETE", attacker.api.path("cm"), {"preconditions": {"uid": "a" * 3_000_000}})

    check(attacker, send)


def test_concurrent_lists_of_converted_objects_do_not_exhaust_the_memory():
    attacker = Attacker()

    def send():
        event = manifest("Event", "e", involvedObject={"namespace": NAMESPACE}, message="x" * 1_000_000)
        attacker.add_copies([event], 40)
        assert not attacker.refusals
        with contextlib.ExitStack() as stack:
            path = f"/apis/events.k8s.io/v1/namespaces/{NAMESPACE}/events"
            connections = [unread(attacker, stack, path) for _ in range(20)]
            assert {connection.getresponse().status for connection in connections} <= {200, 429}

    check(attacker, send)


def test_watches_do_not_all_hold_a_copy_of_an_object_that_leaves_their_selection():
    attacker = Attacker()

    def read(response):
        with contextlib.suppress(*CONNECTION_ERRORS):  # the memory budget may close it
            response.readline()

    def send():
        large = manifest("ConfigMap", "c", metadata={"labels": {"a": "b"}}, data={"a": "x" * 1_000_000})
        revision = attacker.writer.create(large)["metadata"]["resourceVersion"]
        path = attacker.api.path("cm", watch="true", labelSelector="a=b", resourceVersion=revision)
        with contextlib.ExitStack() as stack:
            responses = [unread(attacker, stack, path, TABLE).getresponse() for _ in range(600)]
            attacker.writer.patch("cm", "c", {"metadata": {"labels": None}})
            for response in responses:
                read(response)

    assert check(attacker, send).peak_mib < 200


def test_waiting_writes_do_not_exhaust_the_memory():
    attacker = Attacker()
    patch = '{"x":[' + ",".join(["[" * 20 + "]" * 20] * 380) + "]}"

    def send():
        attacker.add_copies([manifest("ConfigMap", "c", data=dict.fromkeys(keys(50_000), ""))], 1)
        headers = {"Authorization": "Bearer editor", "Content-Type": MERGE}
        with contextlib.ExitStack() as stack:
            connections = [stack.enter_context(contextlib.closing(attacker.writer.connect())) for _ in range(1150)]
            for connection in connections:
                connection.request("PATCH", attacker.api.path("cm", "c", fieldValidation="Strict"), patch, headers)
            connections[-1].getresponse()

    check(attacker, send)


def test_stalled_probes_do_not_hold_thousands_of_header_fields():
    attacker = Attacker()
    attacker.server.load(name=BUSYBOX)
    respond = r"printf 'HTTP/1.1 200 OK\r\nContent-Length: 1\r\n'; yes a:$(printf '\r') | head -n 15000; printf '\r\n'; sleep 600"
    probe = {"httpGet": {"port": 8080}, "timeoutSeconds": 600, "periodSeconds": 1}
    container = {"env": [{"name": "R", "value": respond}], "readinessProbe": probe}
    pod = busybox_pod("p", 'exec nc -ll -p 8080 -e sh -c "$R"', container, securityContext={"runAsUser": 1000})
    attacker.add_copies([attacker.prepare(pod)], 1)
    attacker.api.wait_list("event", lambda events: any("header" in event["message"] for event in events))


def test_log_streams_do_not_each_keep_a_version_of_their_pod():
    attacker = Attacker()

    def send():
        env = [{"name": key, "value": "x" * 100_000} for key in keys(10)]
        attacker.add_copies([attacker.prepare(demo_pod("p", {"env": env}))], 1)
        attacker.writer.wait_ready("p")
        path = attacker.api.path("pod", "p", subresource="log", follow="true")
        with contextlib.ExitStack() as stack:
            for key in keys(150):
                attacker.writer.patch("pod", "p", {"metadata": {"labels": {"a": key}}})
                assert unread(attacker, stack, path).getresponse().status == 200

    assert check(attacker, send).peak_mib < 150


def test_log_streams_that_stall_later_do_not_exhaust_a_full_server():
    attacker = Attacker()
    attacker.server.load(name=BUSYBOX)
    script = r"nc -l -p 8080 </dev/null; head -c 8000000 /dev/zero | tr '\0' x"
    pod = busybox_pod("p", script, securityContext={"runAsUser": 1000}, restartPolicy="Never")
    attacker.victim.create(demo_pod("other"))
    attacker.victim.wait_ready("other")

    def send():
        attacker.add_copies([attacker.prepare(pod)], 1)
        address = attacker.writer.wait_ready("p")["status"]["podIP"], 8080
        attacker.add_ballast()
        path = attacker.api.path("pod", "p", subresource="log", follow="true")
        with contextlib.ExitStack() as stack:
            responses = [unread(attacker, stack, path).getresponse() for _ in range(700)]
            socket.create_connection(address).close()
            attacker.api.wait("pod", "p", lambda pod: pod["status"]["phase"] == "Succeeded")
            attacker.wait_until_idle()
            attacker.victim.create(manifest("ConfigMap", "meanwhile"))
            attacker.victim.logs("other")
            assert {response.status for response in responses} == {200, 429}

    check(attacker, send)


def test_a_watch_does_not_keep_a_selector_of_any_size():
    attacker = Attacker()

    def send():
        repeated, distinct = (f"a in ({','.join(values)})" for values in ([""] * 50_000, keys(3000)))
        attacker.writer.expect(400, "GET", attacker.api.path("cm", watch="true", labelSelector=distinct))
        path = attacker.api.path("cm", watch="true", labelSelector=repeated).replace("%2C", ",")
        with contextlib.ExitStack() as stack:
            assert {unread(attacker, stack, path).getresponse().status for _ in range(200)} == {200}

    assert check(attacker, send).peak_mib < 150


def test_a_full_server_lists_converted_objects_in_shorter_pages():
    attacker, large = Attacker(), {"annotations": {"a": "x" * 250_000}}
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}, "maxReplicas": 2}
    attacker.add_copies([manifest("HorizontalPodAutoscaler", "h", "autoscaling/v2", large, spec=spec)], 50)
    attacker.add_copies([manifest("PodDisruptionBudget", "b", "policy/v1", large)], 3000)
    path = f"/apis/autoscaling/v1/namespaces/{NAMESPACE}/horizontalpodautoscalers?limit=500&continue="
    pages = [attacker.writer.expect(200, "GET", path)]
    while token := pages[-1]["metadata"].get("continue"):
        pages.append(attacker.writer.expect(200, "GET", path + token))
    names = [one["metadata"]["name"] for page in pages for one in page["items"]]
    assert len(pages) > 1 and len(names) == len(set(names)) == 50
    assert pages[0]["metadata"]["remainingItemCount"] == 50 - len(pages[0]["items"])
