"""A large input is not copied or parsed once for each of many small ones."""
import pytest

from common import wait_for
from growth import Attacker
from manifests import demo_pod, manifest, owned_by, service
from products import PRODUCTS, containers, keys
from repeated_inputs import claim, pod_with_claims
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
    template = {"metadata": {"labels": {"app": "s"}}, "spec": demo_pod("s")["spec"]}
    spec = {"selector": {"matchLabels": {"app": "s"}}, "template": template}
    spec["volumeClaimTemplates"] = [claim(key) for key in keys(24)]
    spec["persistentVolumeClaimRetentionPolicy"] = {"whenDeleted": "Delete"}
    api.create(manifest("StatefulSet", "s", "apps/v1", spec=spec))
    wait_for("the owners", lambda: all("ownerReferences" in one["metadata"] for one in api.list("pvc")))
