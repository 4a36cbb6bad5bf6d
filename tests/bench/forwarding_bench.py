"""./dev bench forwarding: TCP between the host and a pod of a rootless local cluster, against pasta, which rootless
Podman uses, and against the host's loopback interface. The same programs run on all sides, and share the CPUs.
skiff's connections also cross a node, with its node port or its masquerading."""
import functools
import pathlib
import re
import shlex
import subprocess

import sandbox
from common import sh, wait_for
from local_clusters import LocalUser, fetch
from manifests import busybox_pod, service
from networks import EXTERNAL, add_uplink
from traffic_loads import SECONDS, Load, compare, nginx_config, parse_arguments, program, wrk

# The ports of iperf3 and of nginx.
NODE_PORTS, POD, PASTA, HOST = (30502, 30802), (5302, 8302), (5303, 8303), (5301, 8301)
IN_POD = "/tools/ld-linux* --library-path /tools /tools/"  # before the name of a program
IPERF = "iperf3 -c {host} -p {port} -f g " + f"-t {SECONDS}"
LOADS = [
    (Load("Gbit/s", IPERF, r"([\d.]+) Gbits/sec.*receiver"), 0),
    (wrk("requests/s", "-c16 http://{host}:{port}/"), 1),
    (wrk("connections/s", "-c16 -H 'Connection: close' http://{host}:{port}/"), 1),
]


def copy_programs(user: LocalUser) -> None:
    """Puts the programs and their libraries into ~/tools, which is the pod's /tools."""
    for name in "iperf3", "wrk", "nginx":
        for path in program(name), *re.findall(r"(/\S+) \(", sh(f"ldd {program(name)}")):
            user.copy(path, f"tools/{pathlib.Path(path).name}")


def servers(ports: tuple[int, int], prefix: str = "") -> str:
    """A shell script that runs iperf3 and nginx. `prefix` precedes their names."""
    config = nginx_config(f"server {{ listen {ports[1]}; return 200 hello; }}")
    return (
        f'cd "$(mktemp -d)"; echo {shlex.quote(config)} >nginx.conf; '
        f"{prefix}iperf3 -s -p {ports[0]} & {prefix}nginx -e stderr -p . -c nginx.conf"
    )


def behind_pasta(script: str, ports: str = "none") -> str:
    """pasta runs as root, because some machines give /dev/net/tun to nobody else."""
    pasta = f"{program('pasta')} --runas 0 --config-net -q -f -u none -U none -T none"
    return f"{pasta} -t {ports} -- sh -c {shlex.quote(script)}"


def start(user: LocalUser) -> None:
    copy_programs(user)
    user.skiff(f"up --allow-host-ports {HOST[0]},{HOST[1]} --mounts {user.home}/tools:/tools")
    user.load()
    pod = busybox_pod(
        "web",
        "echo root:x:0:0::/: >/etc/passwd; echo root:x:0: >/etc/group; " + servers(POD, IN_POD),
        {"volumeMounts": [{"name": "tools", "mountPath": "/tools"}]},
        {"labels": {"app": "web"}},
        volumes=[{"name": "tools", "hostPath": {"path": "/tools"}}],
    )
    ports = [{"name": f"p{to}", "port": to, "targetPort": to, "nodePort": at} for at, to in zip(NODE_PORTS, POD)]
    user.api().create(pod)
    user.api().create(service("web", "web", ports, type="NodePort"))
    for script in servers(HOST), behind_pasta(servers(PASTA), f"{PASTA[0]},{PASTA[1]}"):
        subprocess.Popen(script, shell=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_for("the servers", lambda: all(fetch(ports[1]) == "hello" for ports in (NODE_PORTS, PASTA, HOST)))


def main() -> None:
    arguments = parse_arguments(__doc__)
    sandbox.enter()
    with sandbox.script():
        add_uplink()
        user = LocalUser(12360, 300_000)
        start(user)

        def in_pod(line: str) -> str:
            return user.skiff("kubectl exec web -- sh -c", IN_POD + line).stdout

        def in_pasta(line: str) -> str:
            return sh(behind_pasta(line))

        for load, server in LOADS:
            inbound = {"skiff": NODE_PORTS, "pasta": PASTA, "loopback": HOST}
            sides = {name: functools.partial(load.rate, "127.0.0.1", ports[server]) for name, ports in inbound.items()}
            compare(arguments, f"host to pod, {load.name}", sides)
            sides = {
                "skiff": functools.partial(load.rate, "host.skiff.internal", HOST[server], in_pod),
                "pasta": functools.partial(load.rate, EXTERNAL, HOST[server], in_pasta),  # its name for the host
            }
            compare(arguments, f"pod to host, {load.name}", sides)


if __name__ == "__main__":
    main()
