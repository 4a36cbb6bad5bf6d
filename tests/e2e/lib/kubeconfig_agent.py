"""Helpers for the tests of `skiff agent --kubeconfig`."""
import base64
import json
import pathlib
import re
import ssl
import subprocess

import debian


def kubeconfig(server_ip, ca_file, **user):
    cluster = {"server": f"https://{server_ip}:6443", "certificate-authority": str(ca_file)}
    return json.dumps(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "clusters": [{"name": "a", "cluster": cluster}],
            "users": [{"name": "a", "user": {key.replace("_", "-"): str(value) for key, value in user.items()}}],
        }
    )


def saved_credential(agent, field):
    """The PEM text of "client-certificate" or "client-key" that the agent uses, or "" before it has joined."""
    path = agent.data / "kubeconfig"
    return base64.b64decode(re.search(field + r"-data: (\S+)", path.read_text())[1]).decode() if path.exists() else ""


def cni_flags(agent):
    return "--cni-conf-dir", f"{agent.data}-cni", "--cni-bin-dir", str(debian.ROOT / "usr/lib/cni")


def install_cni(agent, pod_cidr):
    """What the DaemonSet of a network plugin does on a node."""
    directory = pathlib.Path(f"{agent.data}-cni")
    directory.mkdir()
    ipam = {"type": "host-local", "subnet": pod_cidr, "routes": [{"dst": "0.0.0.0/0"}], "dataDir": str(directory)}
    config = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": ipam}]}
    (directory / "10-pods.conflist").write_text(json.dumps(config))


def serving_certificate_verifies(agent, ca_file):
    try:
        return bool(ssl.get_server_certificate((agent.ip, 10250), ca_certs=str(ca_file)))
    except OSError:
        return False


def kubelet_status(agent, path, *curl_flags):
    """The status code of a request straight to the kubelet's API, or 0 without an answer."""
    url = f"https://{agent.ip}:10250{path}"
    command = ["curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", *curl_flags, url]
    return int(subprocess.run(command, capture_output=True).stdout)


def audited_requests(log_file, agent):
    """The audit events of the node's own user."""
    lines = pathlib.Path(log_file).read_text().splitlines()[:-1]  # the last may be incomplete
    return [event for event in map(json.loads, lines) if event["user"].get("username") == "system:node:" + agent.name]


AUDIT_POLICY = json.dumps(
    {
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["RequestReceived"],
        "rules": [{"level": "Metadata", "userGroups": ["system:nodes"]}, {"level": "None"}],
    }
)
