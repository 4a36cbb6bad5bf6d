"""Inodes, watches and writes grow no faster than the input. A sample of `./dev bench growth`."""
import pytest

from growth import COUNTS, Attacker, Meter, excess
from products import PRODUCTS


@pytest.fixture(scope="module")
def meter():
    return Meter()


def growth_of(meter, name, n):
    costs = [meter.measure(meter.add_product, PRODUCTS[name], size) for size in (n, 4 * n)]
    assert not meter.refusals
    return excess(*costs, COUNTS)


def test_a_product_is_found(meter):
    assert "inodes" in growth_of(meter, "volumes_and_keys", 50)


@pytest.mark.parametrize(
    "name, n",
    [("services_and_their_own_pods", 10), ("references_and_node_requests", 300), ("volume_items_and_keys", 100)],
)
def test_counts_grow_with_the_input(meter, name, n):
    assert not growth_of(meter, name, n)


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.release_build
def test_an_editor_does_not_stop_another_namespace():
    attacker = Attacker()
    names = "ports_and_addresses", "repeated_env_from_and_keys"
    outcome = attacker.attack([(attacker.add_product, PRODUCTS[name], 4 * PRODUCTS[name].n, 4) for name in names])
    assert not attacker.refusals and not outcome.restarted and outcome.pod is not None


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.release_build
@pytest.mark.parametrize("name, copies", [("ingress_hosts_without_paths", 50), ("tls_hosts_and_certificate_chain", 4)])
def test_the_hosts_of_ingresses_do_not_exhaust_memory(name, copies):
    attacker = Attacker()
    outcome = attacker.attack([(attacker.add_product, PRODUCTS[name], 8 * PRODUCTS[name].n, copies)])
    assert not outcome.restarted and not outcome.fault and outcome.pod is not None
