"""NetworkPolicies with many ipBlock exceptions are enforced, and do not affect the policies of other namespaces."""
import ipaddress
import json
import subprocess
import sys

from harness import Cluster, check, docker_archive, enter_namespace, fetch_kubectl, named, run_steps, wait_for

IMAGE = "example.test/web:1"
PODS = {"client": "default", "neighbor": "default", "server": "default", "other": "other"}  # name: namespace
TABLE = "skiff-policy"


def filler(count):
    """Addresses that are not adjacent, so that each needs its own interval. Half are below the pod CIDR, half above."""
    return [f"{ipaddress.ip_address('10.200.0.0' if i % 2 else '10.1.0.0') + 2 * i}/32" for i in range(count)]


def main():
    fetch_kubectl()
    enter_namespace()
    cluster = Cluster()
    address = {}

    def connects(source, target):
        script = f"busybox nc -w 1 {address[target]} 8080 </dev/null; echo status=$?"
        return "status=0" in cluster.kubectl("exec", "-n", PODS[source], source, "--", "sh", "-c", script).stdout

    def set_policy(pod, direction, rules):
        policy = {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": "policy", "namespace": PODS[pod]},
            "spec": {
                "podSelector": {"matchLabels": {"run": pod}},
                "policyTypes": [direction],
                direction.lower(): rules,
            },
        }
        cluster.kubectl("apply", "--server-side", "-f", "-", stdin=json.dumps(policy))

    def all_except(pod, count):
        return [{"ipBlock": {"cidr": "0.0.0.0/0", "except": [address[pod] + "/32", *filler(count - 1)]}}]

    def start():
        cluster.start()
        docker_archive(cluster.data / "web.tar", IMAGE, ["httpd", "-f", "-p", "8080", "-h", "/www"])
        cluster.image("import", str(cluster.data / "web.tar"))
        cluster.kubectl("create", "namespace", "other")
        for pod, namespace in PODS.items():
            wait_for(
                pod, lambda: cluster.kubectl("run", "-n", namespace, pod, "--image", IMAGE, ok=False).returncode == 0
            )
        cluster.kubectl("wait", "pods", "--all", "-A", "--for=condition=Ready", "--timeout=60s")
        address.update(
            {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in cluster.json("get", "pods", "-A")["items"]}
        )
        for pod in PODS:
            wait_for(pod, lambda: connects("client", pod))

    def ingress_exceptions(count, denied, allowed):
        set_policy("server", "Ingress", [{"from": all_except(denied, count)}])
        other_namespace_is_enforced()
        wait_for("the exception is denied", lambda: not connects(denied, "server"))
        wait_for("the rest of the block is allowed", lambda: connects(allowed, "server"))

    def other_namespace_is_enforced():
        set_policy("other", "Ingress", [])
        wait_for("a deny policy in another namespace", lambda: not connects("client", "other"))
        set_policy("other", "Ingress", [{}])
        wait_for("an allow policy in another namespace", lambda: connects("client", "other"))

    def egress_exceptions():
        set_policy("client", "Egress", [{"to": all_except("neighbor", 1000)}])
        wait_for("the exception is denied", lambda: not connects("client", "neighbor"))
        wait_for("the rest of the block is allowed", lambda: connects("client", "server"))
        other_namespace_is_enforced()

    def port_sets():
        for last, allowed in (8079, False), (8080, True):
            ports = [{"port": 1}, {"port": 80}, {"port": 8000, "endPort": last}, {"port": 8081, "endPort": 65535}]
            set_policy("server", "Ingress", [{"from": all_except("neighbor", 70), "ports": ports}])
            wait_for(f"a range that ends at {last}", lambda: connects("client", "server") == allowed)

    def nft_lists_the_sets():
        listed = subprocess.run(["nft", "list", "table", "ip", TABLE], capture_output=True, text=True)
        assert listed.returncode == 0, f"nft exited with {listed.returncode}: {listed.stderr}"
        for interval in "8000-65535", "10.1.0.1-10.1.0.3":
            assert interval in listed.stdout, f"{interval} is missing from {listed.stdout}"

    def a_pod_is_isolated_until_it_has_stopped():
        set_policy("server", "Ingress", [])
        wait_for("the policy", lambda: not connects("client", "server") and connects("client", "neighbor"))
        # The process ignores SIGTERM, so it outlives its Pod object by two seconds.
        cluster.kubectl("delete", "pod", "server", "--force", "--wait=false")
        assert not connects("client", "server"), "a deleted pod has lost its policy"

    return run_steps(
        "network_policy",
        [
            start,
            named("70_exceptions", lambda: ingress_exceptions(70, "client", "neighbor")),
            named("1000_exceptions", lambda: ingress_exceptions(1000, "neighbor", "client")),
            egress_exceptions,
            port_sets,
            nft_lists_the_sets,
            a_pod_is_isolated_until_it_has_stopped,
        ],
        cluster,
    )


if __name__ == "__main__":
    sys.exit(main())
