"""In a rootless cluster without subordinate IDs, an Ingress works, and gives no access to the host's loopback interface or registry.

With arguments: only the named steps."""
import http.client
import json
import re
import resource as limits
import socket
import subprocess
import sys
import threading

import harness
from harness import busybox_pod, check, wait_for
from ingress_fixtures import ingress, resource, serve, service
from local_clusters import LocalCluster

UID = 12347
UPLOADS = "/v2/shop/blobs/uploads/"

harness.fetch_kubectl()
harness.enter_namespace()
if (
    subprocess.run(["unshare", "-Ur", "true"], capture_output=True, user=UID, group=UID, extra_groups=[]).returncode
    != 0
):
    harness.skip("this machine gives users no namespaces")
limits.setrlimit(limits.RLIMIT_NOFILE, (limits.getrlimit(limits.RLIMIT_NOFILE)[1],) * 2)
user = LocalCluster(UID)
ports = {}


def status(port, path="/", method="GET", **headers):
    connection = http.client.HTTPConnection("127.0.0.1", ports[port], timeout=10)
    try:
        connection.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        return connection.getresponse().status
    except OSError:
        return 0
    finally:
        connection.close()


def create(*objects):
    file = user.home / "objects.json"
    file.write_text("".join(map(json.dumps, objects)))
    file.chmod(0o644)
    user.kubectl("apply", "-f", file)


def on_node(script):
    done = user.run(user.kubectl_file, "exec", "node", "--", "sh", "-c", script, ok=False)
    return done.stdout + done.stderr


def name_server(server):
    """Knows no name."""
    while True:
        packet, client = server.recvfrom(1500)
        server.sendto(packet[:2] + b"\x81\x83" + packet[4:], client)


def start():
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    threading.Thread(target=name_server, args=[server], daemon=True).start()
    # `ip netns exec` gives the test a mount namespace of its own.
    (user.home / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    subprocess.run(["mount", "--bind", user.home / "resolv.conf", "/etc/resolv.conf"], check=True)
    for port in 5432, 6379:
        serve("127.0.0.1", port)
    output = user.up("up", "--allow-host-ports", "5432,5433,5005")
    ports.update(
        ingress=int(re.search(r"NAME.localhost:(\d+)", output)[1]),
        services=int(re.search(r"svc.localhost:(\d+)", output)[1]),
        registry=int(re.search(r"Registry: localhost:(\d+)", output)[1]),
    )
    archive = user.home / "busybox.tar"
    harness.docker_archive(archive, "local/busybox:1", ["sh"])
    archive.chmod(0o644)
    user.up("image", "import", archive)
    create(busybox_pod("node", hostNetwork=True))
    user.kubectl("wait", "pod/node", "--for=condition=Ready", "--timeout=80s")


def external(name, host, port, annotations=None):
    return resource("v1", "Service", name, spec={"type": "ExternalName", "externalName": host}), ingress(
        name, annotations, backend=name, port=port
    )


def ingress_works():
    create(*external("allowed", "host.skiff.internal", 5432))
    wait_for("the Ingress", lambda: status("ingress", Host="allowed") == 200)


def ingress_stays_off_the_loopback_interface():
    address = re.search(r"(\S+) host.localhost", on_node("cat /etc/hosts"))[1]
    assert '"address"' in on_node(f"wget -qO- http://{address}:6379/"), "the node cannot reach the host"
    for name, host in ("address", address), ("name", "host.localhost"):
        create(
            *external(name, host, 6379),
            *external("auth-" + name, "host.skiff.internal", 5432, {"auth-url": f"http://{host}:6379/"}),
        )
        wait_for(
            f"the refusal of {host}",
            lambda: any(f"name={host} " in line and "not allowed" in line for line in user.tail(1000).splitlines()),
        )
        wait_for(
            f"ExternalName and auth-url to {host}",
            lambda: (status("ingress", Host=name), status("ingress", Host="auth-" + name)) == (503, 500),
        )


def registry_refuses_browsers_and_relays():
    assert status("registry", UPLOADS, "POST") == 202 and status("registry", "/v2/", Sec_Fetch_Site="none") == 200, "root was refused"
    for headers in (
        {"Origin": "https://evil.example"},
        {"Origin": "null"},
        {"Sec_Fetch_Site": "cross-site"},
        {"Via": "1.1 proxy"},
    ):
        assert status("registry", UPLOADS, "POST", **headers) == status("registry", "/v2/", **headers) == 403, f"{headers} was accepted"
    url = f"http://host.localhost:{ports['registry']}"
    assert on_node(f"wget -qO- {url}/v2/") == "{}", "the node cannot pull"
    assert "403" in on_node(f"wget -qO- --post-data= {url}{UPLOADS}"), "the node could push"
    create(*external("registry", "host.skiff.internal", ports["registry"], {"upstream-vhost": "localhost"}))
    wait_for(
        "the refusal of a push through an Ingress", lambda: status("ingress", UPLOADS, "POST", Host="registry") == 403
    )


def localhost_includes_ipv6():
    for name, expected in ("registry", 200), ("services", 400):
        connection = http.client.HTTPConnection("::1", ports[name], timeout=10)
        connection.request("GET", "/v2/", headers={"Host": "localhost"})
        assert connection.getresponse().status == expected, f"{name} is not on ::1"


def service_proxy_checks_every_request():
    create(*service("echo", ["10.41.1.1"], 5432))
    host = {"Host": "echo.default.svc.localhost"}
    wait_for("the Service", lambda: status("services", **host) == 200)
    for refused, expected in ({"Origin": "https://evil.example"}, 403), ({"Host": "rebound.example"}, 400):
        connection = http.client.HTTPConnection("127.0.0.1", ports["services"], timeout=10)
        for body, more in (b"x" * 100_000, {}), (iter([b"\r\n" * 25_000] * 2), {"Upgrade": "declined"}):
            connection.request("POST", "/", body, {**host, **more})
            assert json.load(connection.getresponse())["bytes"] == 100_000, "the body is incomplete"
        connection.request("POST", "/", headers={**host, **refused})
        assert connection.getresponse().status == expected, f"{refused} was accepted on a used connection"
    with socket.create_connection(("127.0.0.1", ports["services"]), 10) as upgraded:
        upgraded.sendall(f"GET /switch HTTP/1.1\r\nHost: {host['Host']}\r\nUpgrade: h2c\r\n\r\n".encode())
        assert b" 101 " in upgraded.recv(1000), "the upgrade has failed"
        upgraded.sendall(b"GET / HTTP/1.1\n\n")
        assert b" 200 " in upgraded.recv(1000), "an upgraded connection is not relayed"


def open_connections_do_not_stop_dns():
    silent = socket.create_server(("127.0.0.1", 5433))
    silent.settimeout(60)
    create(*external("silent", "host.skiff.internal", 5433), *external("later", "host.skiff.internal", 5432))
    wait_for("the Ingresses", lambda: status("ingress", Host="later") == 200)
    connections = []
    for _ in range(520):
        connections.append(socket.create_connection(("127.0.0.1", ports["ingress"])))
        connections[-1].sendall(b"GET / HTTP/1.1\r\nHost: silent\r\n\r\n")
        connections.append(silent.accept()[0])
    answer = on_node("busybox nslookup -type=a a.example")
    assert "NXDOMAIN" in answer


STEPS = [
    ingress_works,
    ingress_stays_off_the_loopback_interface,
    registry_refuses_browsers_and_relays,
    localhost_includes_ipv6,
    service_proxy_checks_every_request,
    open_connections_do_not_stop_dns,
]
sys.exit(
    harness.run_steps(
        "local_boundary", [start] + [s for s in STEPS if s.__name__ in sys.argv or not sys.argv[1:]], user
    )
)
