"""No huge list, map, string or number ends the server or holds its event loop. A sample of `./dev bench stalls`."""
import pytest

from common import SANITIZER
from inflate import Inflater
from slowdown import cpu_factor

MAX_STALL_SECONDS = 1.0  # of the loop's CPU time; work that is quadratic in the field takes several times as long
SAMPLE_STRIDE = 40
# Fields that once held the loop. These must be accepted, so that they reach the controllers and the node.
KNOWN = [
    "Pod.spec.tolerations",
    "Pod.spec.dnsConfig.options",
    "Pod.spec.containers.0.env",
    "ClusterRole.aggregationRule.clusterRoleSelectors",
    "Ingress.spec.tls",
    "Service.spec.ports",
    "StatefulSet.spec.volumeClaimTemplates",
    "Deployment.spec.replicas",
    "Secret.stringData",
    "Widget.spec.keyed",
]


@pytest.fixture(scope="module")
def inflater():
    return Inflater()


@pytest.fixture(scope="module")
def cases(inflater):
    return {case.name: case for case in inflater.cases()}


def check(case, status, seconds):
    assert not isinstance(status, str), f"{case.name}: {status}"
    assert SANITIZER or seconds <= MAX_STALL_SECONDS * cpu_factor(), case.name
    assert status == 201 or case.name not in KNOWN


@pytest.mark.parametrize("name", [KNOWN[0], *(pytest.param(name, marks=pytest.mark.full) for name in KNOWN[1:])])
def test_a_field_that_once_held_the_loop_does_not(inflater, cases, name):
    inflater.run([cases[name]], check)


@pytest.mark.full
def test_no_field_of_a_sample_holds_the_loop(inflater):
    inflater.run(list(inflater.cases())[::SAMPLE_STRIDE], check)
