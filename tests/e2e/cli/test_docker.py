"""Local clusters on a host with Debian's Docker."""
import shutil

import pytest

import sandbox
import vm
from api import Api
from common import IN_VM, run, wait_for
from images import busybox_rootfs
from local_clusters import LocalUser, fetch
from manifests import busybox_pod, service
from networks import EXTERNAL, PORT, add_uplink
from pods import start_pods
from private_host import complete_cgroup_mounts

pytestmark = pytest.mark.skipif(
    not IN_VM, reason="Docker would load modules into this machine's kernel: ./dev vm docker"
)
UID = 12381


@pytest.fixture(scope="module", autouse=True)
def docker():
    """The group UID may use it."""
    add_uplink()
    complete_cgroup_mounts()
    vm.start_docker(sandbox.directory(), f"--group={UID}")
    run("docker", "import", "--change=ENV PATH=/bin", "-", "base", input=busybox_rootfs(), text=False)


def build(user, word, tag):
    user.write("app/index.html", word)
    user.write("app/Dockerfile", "FROM base\nCOPY index.html /www/\n")
    user.run("docker", "build", "--tag", tag, "app")


def web_pod(name, image, **container):
    return busybox_pod(name, "httpd -f -h /www", {"image": image, **container}, {"labels": {"app": name}})


def page(api, name, image, **container):
    start_pods(api, web_pod(name, image, **container))
    return api.sh(name, "cat /www/index.html")


def test_builds_run_without_a_load_step():
    user = LocalUser(UID)
    user.copy(shutil.which("docker"), "bin/docker")
    user.env["PATH"] = f"{user.home}/bin:/usr/bin:/bin"
    user.skiff("up")
    api = user.api()
    build(user, "first", "shop")
    assert page(api, "first", "shop") == "first"  # with the policy Always
    api.wait_event("first", "Loaded", "docker")
    build(user, "second", "shop")
    assert page(api, "second", "shop", imagePullPolicy="IfNotPresent") == "second"
    assert api.sh("first", "cat /www/index.html") == "first"
    user.skiff("down")


@pytest.fixture(scope="module")
def root():
    """Has a cluster of kind, with the pod "web"."""
    user = LocalUser()
    user.run("ln", user.binary, "kind")
    user.run(user.home / "kind", "create", "cluster")
    build(user, "loaded", "loaded:1")
    user.run(user.home / "kind", "load", "docker-image", "loaded:1")
    api = Api.from_kubeconfig(user.config, "kind-kind")
    assert page(api, "web", "loaded:1", imagePullPolicy="Never") == "loaded"
    return user


def test_addresses_work_although_docker_drops_forwarded_packets(root):
    assert "-P FORWARD DROP" in run("iptables", "-S", "FORWARD").stdout
    api = Api.from_kubeconfig(root.config, "kind-kind")
    api.create(service("web", "web", [{"port": 81, "targetPort": 80, "nodePort": 30080}], type="LoadBalancer"))
    status = api.wait("service", "web", lambda one: one["status"]["loadBalancer"].get("ingress"))["status"]
    node = api.get("node", "kind-control-plane")["status"]["addresses"][0]["address"]
    places = (status["loadBalancer"]["ingress"][0]["ip"], 81), (node, 30080)
    for address, port in places:
        wait_for(f"{address}:{port}", lambda: fetch(port, address=address) == "loaded")
    script = "; ".join(f"wget -qO- http://{address}:{port}" for address, port in places)
    assert api.sh("web", script) == root.run("docker", "run", "--rm", "base", "sh", "-c", script).stdout == "loaded" * 2
    assert api.sh("web", f"busybox nc {EXTERNAL} {PORT} </dev/null").strip() == "external"
