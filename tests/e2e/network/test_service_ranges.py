"""ServiceCIDRs added at run time, and IPAddress objects."""
import sys

from harness import ROOT, Cluster, check, enter_namespace, fetch_kubectl, run_steps, wait_for

RANGE = """
apiVersion: networking.k8s.io/v1
kind: ServiceCIDR
metadata: {name: more}
spec: {cidrs: [10.99.0.0/24]}
"""
LATE = """
apiVersion: v1
kind: Service
metadata: {name: late}
spec: {clusterIP: 10.99.0.7, selector: {app: web}, ports: [{port: 80, targetPort: http}]}
"""


def main():
    fetch_kubectl()
    enter_namespace()
    cluster = Cluster()

    def field(kind, name, path):
        return cluster.kubectl("get", kind, name, "-o", f"jsonpath={{{path}}}", ok=False).stdout

    def answers(address):
        """Connects from a pod, because the host has no default route, and so none to a new range."""
        return (
            cluster.kubectl(
                "exec", "deploy/web", "--", "/skiff", "demo", "get", f"http://{address}/", ok=False, seconds=20
            ).returncode
            == 0
        )

    def every_address_has_its_object():
        cluster.start()
        cluster.kubectl("apply", "-f", str(ROOT / "configs/examples/web.yaml"))
        address = field("service", "web", ".spec.clusterIP")
        wait_for("an IPAddress", lambda: field("ipaddress", address, ".spec.parentRef.name") == "web")
        wait_for(
            "the first range is ready",
            lambda: field("servicecidr", "kubernetes", ".status.conditions[*].status") == "True",
        )
        cluster.kubectl("rollout", "status", "deployment/web", "--timeout=60s")

    def a_new_range_counts_at_once():
        refused = cluster.kubectl("apply", "-f", "-", stdin=LATE, ok=False)
        assert "not in the valid range" in refused.stderr, f"outside of every range: {refused.stderr}"
        cluster.kubectl("apply", "-f", "-", stdin=RANGE)
        cluster.kubectl("apply", "-f", "-", stdin=LATE)
        wait_for("it answers there", lambda: answers("10.99.0.7"))
        wait_for("it is written down", lambda: field("ipaddress", "10.99.0.7", ".spec.parentRef.name") == "late")

    def it_stays_as_long_as_it_is_used():
        cluster.kubectl("delete", "servicecidr", "more", "--wait=false")
        wait_for("why it stays", lambda: "Terminating" in field("servicecidr", "more", ".status.conditions[*].reason"))
        cluster.kubectl("delete", "service", "late")
        wait_for("then it goes", lambda: cluster.kubectl("get", "servicecidr", "more", ok=False).returncode != 0)

    return run_steps(
        "service ranges",
        [every_address_has_its_object, a_new_range_counts_at_once, it_stays_as_long_as_it_is_used],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
