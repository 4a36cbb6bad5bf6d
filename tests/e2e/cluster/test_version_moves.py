"""Two servers and an agent move from Kubernetes 1.34 up to 1.37, and down again once nothing prevents it."""
import json

import harness
from harness import check, wait_for
from multinode import TestCluster

harness.fetch_kubectl()
harness.enter_namespace()

TEMPLATES = "/api/v1/namespaces/default/podtemplates"
RULES = "/apis/resource.k8s.io/v1/devicetaintrules"

testbed = TestCluster(["--disable", "kubelet,network,proxy"], agents="c")
a, b, agent = (testbed.servers[n] for n in "abc")


def at(minor):
    return "--emulated-version", f"1.{minor}"


def minor_of(server):
    return int(json.loads(server.get("/version")[1])["minor"])


def restart(server, *flags):
    server.stop()
    server.start(*flags, seconds=60)


def refused(server, *flags):
    server.stop()
    return server.refused(*flags)


def write(method, path, body=None):
    wait_for(f"{method} {path}", lambda: a.request(method, path, body)[0] in (200, 201))


def wait_for_agent(minor):
    def reported():
        status, body, _ = a.get("/api/v1/nodes/c")
        return status == 200 and json.loads(body)["status"]["nodeInfo"]["kubeletVersion"].startswith(f"v1.{minor}.")

    wait_for(f"the agent at 1.{minor}", reported, 60)


def wait_for_records(**minors):
    def recorded():
        versions = {server["name"]: server.get("version", "") for server in testbed.status()["servers"]}
        return all(versions.get(name, "").startswith(f"v1.{minor}.") for name, minor in minors.items())

    wait_for(f"servers at {minors}", recorded)


def start_agent(*flags):
    agent.begin("--server", f"https://{a.ip}:6443", "--disable", "network,proxy", *flags)


def the_cluster_keeps_its_version():
    a.start(*at(34))
    restart(a)
    assert minor_of(a) == 34, "without the flag"
    line = refused(a, *at(36))
    assert "one version at a time; start with --emulated-version 1.35 first" in line


def new_nodes_follow_it():
    a.start("--cluster-init")
    b.start("--server", f"https://{a.ip}:6443", "--token", testbed.command("token", "create").stdout.strip())
    start_agent("--token", testbed.command("token", "create", "--agent").stdout.strip())
    assert (minor_of(a), minor_of(b)) == (34, 34), "a new server"
    wait_for_agent(34)
    wait_for_records(a=34, b=34)


def servers_move_one_at_a_time():
    restart(a, *at(35))
    wait_for_records(a=35, b=34)
    restart(b, *at(34))  # with its old configuration, which must not move the cluster back
    restart(a)
    assert (minor_of(a), minor_of(b)) == (35, 34), "during the move"
    line = refused(a, *at(36))
    assert "the server b is still at 1.34" in line
    a.start(seconds=60)
    restart(b)
    wait_for_records(a=35, b=35)
    agent.stop()
    start_agent()
    wait_for_agent(35)
    agent.stop()


def objects_prevent_a_move_down():
    spec = {"hostnameOverride": "h", "containers": [{"name": "c", "image": "i"}]}
    write("POST", TEMPLATES, {"metadata": {"name": "t"}, "template": {"spec": spec}})
    line = refused(a, *at(34))
    assert "PodTemplate default/t (PodSpec.hostnameOverride)" in line
    a.start(*at(34), "--feature-gates", "HostnameOverride=true", seconds=60)
    assert minor_of(a) == 34 and '"hostnameOverride":"h"' in a.get(TEMPLATES + "/t")[1], "with the gate"
    wait_for_records(a=34)


def kinds_prevent_a_move_down():
    for minor in 35, 36, 37:
        restart(a, *at(minor))
        restart(b)
        wait_for_records(a=minor, b=minor)
    write("POST", RULES, {"metadata": {"name": "r"}, "spec": {"taint": {"key": "k", "effect": "None"}}})
    line = refused(a, *at(36))
    assert "lacks: DeviceTaintRule r (its kind does not exist); start" in line
    a.start(seconds=60)
    write("DELETE", RULES + "/r")
    for server in a, b:
        restart(server, *at(36))
    assert a.get(RULES)[0] == 404 and "storagemigration" not in a.get("/apis")[1], "1.37's kinds are served"
    wait_for("the group's APIService to go", lambda: "storagemigration" not in a.kubectl("get", "apiservices").stdout)


STEPS = [
    the_cluster_keeps_its_version,
    new_nodes_follow_it,
    servers_move_one_at_a_time,
    objects_prevent_a_move_down,
    kinds_prevent_a_move_down,
]
raise SystemExit(harness.run_steps("version_moves", STEPS, testbed))
