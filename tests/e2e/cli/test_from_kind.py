"""docs/migrating-from-kind.md: what replaces the settings of k3d and minikube."""
import re

from common import ROOT
from local_clusters import LocalUser

GUIDE = "docs/migrating-from-kind.md"


def test_the_flags_of_the_guide_start_a_cluster():
    user = LocalUser()
    (user.home / "data").mkdir(exist_ok=True)
    user.write("registries.yaml", "mirrors: {}")
    flags = re.findall(r"\| `(--[^`]*)` \|$", (ROOT / GUIDE).read_text(), re.M)
    user.skiff("up shop " + " ".join(flags))
    api = user.api("shop")
    assert api.url.endswith(":7443") and api.names("node", labelSelector="zone=b") == ["node-2"]


def test_a_file_of_k3d_points_to_the_guide():
    user = LocalUser()
    user.write("k3d.yaml", "{kind: Simple, apiVersion: k3d.io/v1alpha5}")
    assert GUIDE in user.refused("up -f k3d.yaml")
