"""Network managers that ignore veth*, as on any container host, leave skiff's links and the host's routes alone."""
import json
import pathlib
import subprocess

import pytest

import debian
import sandbox
from common import sh, wait_equal, wait_for
from manifests import remote_node
from networks import EXTERNAL, add_uplink
from nodes import Server

pytestmark = [pytest.mark.full, pytest.mark.isolated]

# The command, the configuration file and its text. Each gives a link-local address to a link without a DHCP server.
MANAGERS = {
    "connman": (
        "connmand --nodaemon --nodnsproxy",
        "/etc/connman/main.conf",
        "[General]\nNetworkInterfaceBlacklist=veth,cni,flannel,docker,uplink",
    ),
    "dhcpcd": ("dhcpcd --nobackground --nodev --script /bin/true", "/etc/dhcpcd.conf", "denyinterfaces veth* uplink"),
    # On a host, a udev rule of the package excludes veth links.
    "NetworkManager": (
        "NetworkManager --debug",
        "/etc/NetworkManager/NetworkManager.conf",
        "[main]\nauth-polkit=false\n[keyfile]\nunmanaged-devices=interface-name:veth*;interface-name:uplink",
    ),
    "networkd": (
        "/usr/lib/systemd/systemd-networkd",
        "/etc/systemd/network/wired.network",
        "[Match]\nType=ether\nKind=!bridge\nName=!veth* uplink\n[Network]\nLinkLocalAddressing=yes",
    ),
}
WIRED_PROFILE = "[connection]\nid=wired\ntype=ethernet\nmulti-connect=3\n[ipv4]\nmethod=link-local\n"


def start_manager(name):
    command, file, text = MANAGERS[name]
    debian.mount_over_host()
    sh("mount -t tmpfs tmpfs /var/lib && mkdir -p /run/dbus /run/systemd /var/lib/NetworkManager && systemd-sysusers")
    pathlib.Path(file).write_text(text + "\n")
    sh("umask 77 && cat > /etc/NetworkManager/system-connections/wired.nmconnection", input=WIRED_PROFILE)
    subprocess.Popen(["dbus-daemon", "--system", "--nofork", "--nopidfile"])
    wait_for("D-Bus", pathlib.Path("/run/dbus/system_bus_socket").exists)
    sandbox.logs.append(sandbox.directory() / "manager.log")
    # With a read-only /sys, they do not wait for udev. They must not reach the host's name, clock or radios.
    script = f"""mount -o remount,bind,ro /sys; [ ! -e /dev/rfkill ] || mount --bind /dev/null /dev/rfkill
        exec setpriv --bounding-set -sys_time,-sys_module {command} > {sandbox.logs[-1]} 2>&1"""
    subprocess.Popen(["unshare", "--mount", "--uts", "sh", "-ec", script])


def wait_until_managed(link):
    sh(f"ip link add {link} type veth peer name veth-{link} && ip link set veth-{link} up && ip link set {link} up")
    wait_for(f"an address on {link}", lambda: "169.254." in sh(f"ip -4 address show {link}"), 180)


def addresses_and_routes():
    links = json.loads(sh("ip -4 -j address"))
    found = [(link["ifname"], address["local"]) for link in links for address in link["addr_info"]]
    found += [(route["dev"], route["dst"]) for route in json.loads(sh("ip -4 -j route"))]
    return {entry for entry in found if not entry[0].startswith("eth")}


@pytest.mark.parametrize("manager", MANAGERS)
def test_links_are_left_alone(manager):
    add_uplink()
    server = Server("--proxy-mode", "userspace").start_node()
    server.api.create(remote_node("far", "203.0.113.7", podCIDR="10.42.7.0/24"))
    (early,) = server.run_pods(early="early")
    wait_for("all links", lambda: all(to in sh("ip route") for to in ("10.42.7.0/24", "10.43.0.1 ")))
    before = addresses_and_routes()
    start_manager(manager)
    (late,) = server.run_pods(late="late")
    # The manager takes a random time for each link, so the second one ends well after skiff's would.
    for link in "eth1", "eth2":
        wait_until_managed(link)
        sh(f"ip link del {link}")
    assert not addresses_and_routes() - before
    wait_equal(addresses_and_routes, before)
    wait_for("the pods", lambda: early.get(late.ip) == "late" and late.get(EXTERNAL) == "external")
