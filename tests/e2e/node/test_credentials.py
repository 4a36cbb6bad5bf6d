"""Private registry pulls with an imagePullSecret and with a kubelet credential provider plugin,
whose result is cached across pods and which may use a pod's ServiceAccount. Image volumes track
their registry."""
import base64
import json
import re

import pytest

import sandbox
from common import ROOT, text_of
from images import Registry, layer_of
from manifests import busybox_pod, manifest
from nodes import Server
from pods import pod_with, pull_secret, start_pods, wait_container, wait_log, write_script

HOST = "127.0.0.1:5000"
CONFIG = f"""
apiVersion: kubelet.config.k8s.io/v1
kind: CredentialProviderConfig
providers:
- name: cave
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  matchImages: ["127.0.*.1:5000/team"]
  defaultCacheDuration: 1h
  env: [{{name: WORD, value: open sesame}}]
- name: account
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  matchImages: ["{HOST}/accounts"]
  defaultCacheDuration: "0"
  tokenAttributes:
    serviceAccountTokenAudience: cave
    requireServiceAccount: true
    cacheType: ServiceAccount
    requiredServiceAccountAnnotationKeys: [cave.test/entry]
"""
# A plugin that records its requests, each in one write because two can run at once.
PLUGIN = """
printf '%s\\n' "$(cat)" >> "$0.log"
printf '{"kind":"CredentialProviderResponse","apiVersion":"credentialprovider.kubelet.k8s.io/v1","cacheKeyType":"Registry",'
printf '"auth":{"127.*.0.1:5000":{"username":"ali","password":"%s"}}}' "${WORD:-open sesame}"
"""


@pytest.fixture(scope="module")
def registry():
    registry = Registry(sandbox.directory(), closed=True)
    for repository in "team/one", "team/two", "accounts/one", "private/one":
        registry.push(repository, "1", ["sleep", "1000"])
    return registry


@pytest.fixture(scope="module")
def server(registry):
    server = Server()
    for name in "cave", "account":
        write_script(server.files / name, PLUGIN)
    config = server.write("providers.yaml", CONFIG)
    return server.start(
        "--image-credential-provider-config", config, "--image-credential-provider-bin-dir", server.files
    )


def requests_to(server, plugin):
    return [json.loads(line) for line in text_of(server.files / f"{plugin}.log").splitlines()]


def pod(name, repository, policy="IfNotPresent", **spec):
    return busybox_pod(name, container={"image": f"{HOST}/{repository}:1", "imagePullPolicy": policy}, **spec)


def test_pull_needs_a_secret(api):
    api.create(pod("stranger", "private/one"))
    wait_container(api, "stranger", lambda s: s["state"]["waiting"]["reason"] in ("ErrImagePull", "ImagePullBackOff"))
    api.create(pull_secret("key", "127.0.0.*:5000"))
    start_pods(api, pod("guest", "private/one", imagePullSecrets=[{"name": "key"}]))


def test_credentials_of_a_provider_are_cached(server, api):
    start_pods(api, pod("one", "team/one"), pod("two", "team/two"))
    requests = requests_to(server, "cave")
    assert 1 <= len(requests) <= 2  # two at the same moment may both ask
    assert requests[0]["image"].startswith(f"{HOST}/team/")
    start_pods(api, pod("three", "team/two", "Always"))
    assert requests_to(server, "cave") == requests


def test_provider_gets_the_token_of_a_service_account(server, api):
    guide = (ROOT / "docs/guides/images-and-private-registries.md").read_text()
    api.create(*re.search(r"^```json\n(.*?)^```", guide, re.M | re.S)[1].replace("AUDIENCE", "cave").split("\n\n"))
    api.create(manifest("ServiceAccount", "ali", metadata={"annotations": {"cave.test/entry": "4"}}))
    start_pods(api, pod("four", "accounts/one", serviceAccountName="ali"))
    request = requests_to(server, "account")[0]
    assert request["serviceAccountAnnotations"] == {"cave.test/entry": "4"}
    claims = json.loads(base64.urlsafe_b64decode(request["serviceAccountToken"].split(".")[1] + "=="))
    assert (claims["aud"], claims["sub"]) == (["cave"], f"system:serviceaccount:{api.namespace}:ali")


def test_image_volume_follows_its_registry(api, registry):
    volume = {"image": {"reference": f"{HOST}/team/files:1", "pullPolicy": "Always"}}
    script = "cat /v/word; echo; until test -e /tmp/go; do sleep 0.1; done"
    registry.push("team/files", "1", None, [layer_of(word=b"old"), layer_of(more=b"1")])
    start_pods(api, pod_with("reader", volume, script, {"image": f"{HOST}/team/one:1"}))
    wait_log(api, "reader", "old\n")
    registry.push("team/files", "1", None, [layer_of(word=b"new"), layer_of(more=b"2")])
    api.sh("reader", "echo > /tmp/go", ok=False)  # the container can exit before the command does
    wait_log(api, "reader", "new\n")
