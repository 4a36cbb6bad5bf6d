"""No huge list, map, string or number ends the server or holds its event loop. A sample of `./dev bench stalls`."""
import sys

import harness
from harness import check
from inflate import Inflater

MAX_STALL_SECONDS = harness.cpu_limit(
    1.0
)  # of the loop's CPU time; work that is quadratic in the field takes several times as long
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

harness.fetch_kubectl()
harness.enter_namespace()
inflater = Inflater()
problems = []


def report(case, status, seconds):
    if isinstance(status, str) or seconds > MAX_STALL_SECONDS or (case.name in KNOWN and status != 201):
        problems.append(f"{case.name}: {status}, stalled for {seconds:.2f} s")


try:
    cases = list(inflater.cases())
    assert set(KNOWN) <= {case.name for case in cases}, "a known field is not in the OpenAPI document"
    sample = [case for i, case in enumerate(cases) if case.name in KNOWN or i % SAMPLE_STRIDE == 0]
    inflater.run(sample, report)
finally:
    inflater.cluster.remove()
print("\n".join([*problems, f"large_fields: {len(sample)} of {len(cases)} fields, {len(problems)} failed"]))
sys.exit(1 if problems else 0)
