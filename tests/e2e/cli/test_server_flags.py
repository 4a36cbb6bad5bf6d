"""A server or an agent refuses a bad value before it creates its data directory."""
import re

import pytest

from common import ROOT, run
from nodes import Agent, Server

# Every other flag that takes a value must refuse "?", so a new flag needs a check or an entry here.
FREE_TEXT = """
    default-registry helm-job-image tls-san oidc-username-claim oidc-username-prefix oidc-groups-claim
    oidc-groups-prefix requestheader-allowed-names requestheader-username-headers requestheader-uid-headers
    requestheader-group-headers requestheader-extra-headers-prefix
"""
PATHS_THAT_MAY_NOT_EXIST_YET = """
    audit-log-path cni-bin-dir cni-conf-dir data-dir image-credential-provider-bin-dir ingress-log manifests
    snapshot-dir write-kubeconfig
"""
CHECKED_WHEN_USED = "token s3-region s3-credentials s3-endpoint s3-endpoint-ca s3-bucket-lookup"
OIDC = ["--oidc-issuer-url=https://issuer", "--oidc-client-id=a"]
NEEDS = {"oidc-ca-file": OIDC, "oidc-signing-algs": OIDC, "datastore-prefix": ["--datastore=http://127.0.0.1:1"]}


def refusal(node, *flags):
    data = node.data / "new"
    line = node.refused("--data-dir", data, *flags)
    assert not data.exists(), flags
    return line


@pytest.mark.parametrize("role, flags", [(Server, []), (Agent, ["--server=https://127.0.0.1:1"])])
def test_every_flag_checks_its_value(role, flags):
    node = role(*flags)
    names = set(re.findall(r"^  (?:-.,|   ) --([a-z0-9-]+) \S", run(*node.command_line("--help")).stdout, re.M))
    assert {"data-dir", "kubelet-port"} <= names
    for name in sorted(names - set((FREE_TEXT + PATHS_THAT_MAY_NOT_EXIST_YET + CHECKED_WHEN_USED).split())):
        line = refusal(node, *NEEDS.get(name, []), f"--{name}=?")
        assert "?" in line or f"--{name}" in line or "require etcd" in line, name


@pytest.mark.parametrize(
    "flag",
    [
        "--https-port=70000",
        "--history=99999999999999999999h",
        "--datastore=etcd",
        "--service-node-port-range=30000-32767x",
        "--service-node-port-range=2-1",
        "--cluster-cidr=10.42.0.0/31",
        "--node-ip=10.0.0.1,10.0.0.2",
        "--advertise-address=2001:db8::1",
        "--nodeport-addresses=primary,10.0.0.0/8",
        "--feature-gates=Bogus=true",
        "--audit-log-maxage=-1",
        "--bind-address=",
        "--history=24ms",
        "--snapshot-schedule=6ms",
    ],
)
def test_a_plausible_but_wrong_value_is_refused(flag):
    assert flag.partition("=")[0] in refusal(Server(), flag)


def test_each_flag_of_k3s_exists_or_gets_the_advice_of_the_guide():
    guide = (ROOT / "docs/reference/k3s.md").read_text()
    same, table = re.search(r"These flags have the same name(.*)These flags differ:(.*?)\n## ", guide, re.S).groups()
    server, agent = Server(), Agent()
    own = set(re.findall(r"^  (?:-.,|   ) (--\S+)", run(*server.command_line("--help")).stdout, re.M))
    assert set(re.findall(r"`(--\S+)`", same)) <= own
    rows = re.findall(r"^\| (-.*) \| (.*) \|$", table.replace("`", ""), re.M)[1:]
    assert len(rows) > 50
    for flags, advice in rows:
        assert set(re.findall(r"--[a-z0-9-]+", advice)) <= own
        for flag in flags.split(", "):
            assert refusal(server, flag).lower().endswith(f"{flag}; {advice}".lower())
    assert "--kubelet-config" in refusal(agent, "--config", agent.write("k3s.yaml", "kubelet-arg: [max-pods=9]"))
    assert "such as 0640" in refusal(server, "--config", server.write("k3s.yaml", "write-kubeconfig-mode: 420"))
