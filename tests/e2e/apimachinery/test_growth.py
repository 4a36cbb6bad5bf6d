"""Inodes, watches and writes grow no faster than the input. A sample of `./dev bench growth`."""
import pytest

from common import run, wait_equal, wait_for
from growth import COUNTS, Attacker, Meter, excess
from inflate import NAMESPACE
from ingress_fixtures import Certificate, ingress, secret, served_certificate, status
from memory_cgroup import peak_kib
from products import PRODUCTS


@pytest.fixture(scope="module")
def meter():
    return Meter()


def growth_of(meter, name, n):
    def add(size):
        _, watches, _ = meter.counts()
        meter.add_product(PRODUCTS[name], size)
        if name == "references_and_node_requests":  # its Ingress can start to watch after the server is idle
            wait_for("the watches of most TLS Secrets", lambda: meter.counts()[1] >= watches + n // 40)

    costs = [meter.measure(add, size) for size in (n, 4 * n)]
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


@pytest.mark.full
@pytest.mark.isolated
@pytest.mark.release_build
def test_the_proxy_serves_more_certificates_than_it_keeps_parsed():
    attacker, common, last = Attacker(), Certificate("common"), Certificate("last", rsa=True)
    certificates = {f"h{i}": common for i in range(2999)} | {"last": last}
    for host, one in certificates.items():
        # The text before a certificate makes each Secret distinct.
        attacker.api.create(secret(host, {**one.data, "tls.crt": f"{host}\n{one.pem}"}, NAMESPACE))
    entries = [{"hosts": [host], "secretName": host} for host in certificates]
    for first in range(0, len(entries), 1000):
        one = ingress(f"i{first}")
        one["spec"]["tls"] = entries[first:][:1000]
        attacker.api.create(one)
    wait_for("the proxy", lambda: status("unknown") == 404)
    for host, one in [*certificates.items()] * 2:
        wait_equal(lambda: served_certificate(host), one.pem)
    proxy = run("pgrep", "-P", attacker.server.process.pid, "-f", "ingress-proxy").stdout.strip()
    assert peak_kib(proxy) < 72 << 10
