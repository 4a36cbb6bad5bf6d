"""Private registry pulls with an imagePullSecret and with a kubelet credential provider plugin,
whose result is cached across pods and which may use a pod's ServiceAccount. Image volumes track
their registry."""
import base64
import json
import re
import shutil

import harness
from harness import Cluster, Registry, check, wait_for

harness.fetch_kubectl()
if shutil.which("docker-registry") is None:
    harness.skip("needs docker-registry")
harness.enter_namespace()
cluster = Cluster()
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
PLUGIN = """#!/bin/sh
printf '%s\\n' "$(cat)" >> "$0.log"
printf '{"kind":"CredentialProviderResponse","apiVersion":"credentialprovider.kubelet.k8s.io/v1","cacheKeyType":"Registry",'
printf '"auth":{"127.*.0.1:5000":{"username":"ali","password":"%s"}}}' "${WORD:-open sesame}"
"""


def requests_to(plugin):
    log = cluster.data / "plugins" / f"{plugin}.log"
    return [json.loads(line) for line in log.read_text().splitlines()] if log.exists() else []


def pod(name, image, **spec):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name},
        "spec": {
            "terminationGracePeriodSeconds": 0,
            "containers": [{"name": "box", "image": f"{HOST}/{image}"}],
            **spec,
        },
    }


def apply(*documents):
    cluster.kubectl("apply", "-f", "-", stdin="\n---\n".join(json.dumps(d) for d in documents))


def is_ready(*names):
    cluster.kubectl("wait", "--for=condition=Ready", *[f"pod/{n}" for n in names], "--timeout=60s")


def start():
    plugins = cluster.data / "plugins"
    plugins.mkdir()
    for name in ("cave", "account"):
        (plugins / name).write_text(PLUGIN)
        (plugins / name).chmod(0o755)
    (cluster.data / "providers.yaml").write_text(CONFIG)
    cluster.flags += [
        "--image-credential-provider-config",
        str(cluster.data / "providers.yaml"),
        "--image-credential-provider-bin-dir",
        str(plugins),
    ]
    for repository in ("team/one", "team/two", "accounts/one", "private/one"):
        registry.push(repository, "1", ["sleep", "1000"])
    cluster.start()


def an_anonymous_pull_is_rejected():
    apply(pod("stranger", "private/one:1"))

    def waits():
        states = cluster.json("get", "pod", "stranger")["status"].get("containerStatuses", [])
        return states and states[0]["state"].get("waiting", {}).get("reason") in ("ErrImagePull", "ImagePullBackOff")

    wait_for("no image", waits)


def a_pull_secret_authenticates():
    login = json.dumps({"auths": {"127.0.0.*:5000": {"auth": base64.b64encode(b"ali:open sesame").decode()}}})
    apply(
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "kubernetes.io/dockerconfigjson",
            "metadata": {"name": "key"},
            "stringData": {".dockerconfigjson": login},
        },
        pod("guest", "private/one:1", imagePullSecrets=[{"name": "key"}]),
    )
    is_ready("guest")


def a_credential_provider_serves_many_pulls():
    apply(pod("one", "team/one:1"), pod("two", "team/two:1"))
    is_ready("one", "two")
    assert 1 <= len(requests_to("cave")) <= 2, f"{requests_to('cave')}"  # two at the same moment may both ask
    assert requests_to("cave")[0]["image"].startswith(f"{HOST}/team/"), f"{requests_to('cave')}"
    apply(
        {
            **pod("three", "team/two:1"),
            "spec": {
                **pod("", "team/two:1")["spec"],
                "containers": [{"name": "box", "image": f"{HOST}/team/two:1", "imagePullPolicy": "Always"}],
            },
        }
    )
    before = len(requests_to("cave"))
    is_ready("three")
    assert len(requests_to("cave")) == before, "the credentials were not cached"


def a_credential_provider_uses_a_service_account():
    guide = (harness.ROOT / "docs/guides/images-and-private-registries.md").read_text()
    apply(
        *map(
            json.loads,
            re.search(r"^```json\n(.*?)^```", guide, re.M | re.S)[1].replace("AUDIENCE", "cave").split("\n\n"),
        )
    )
    apply(
        {
            "apiVersion": "v1",
            "kind": "ServiceAccount",
            "metadata": {"name": "ali", "annotations": {"cave.test/entry": "4"}},
        },
        pod("four", "accounts/one:1", serviceAccountName="ali"),
    )
    is_ready("four")
    request = requests_to("account")[0]
    assert request["serviceAccountAnnotations"] == {"cave.test/entry": "4"}, f"{request}"
    claims = json.loads(base64.urlsafe_b64decode(request["serviceAccountToken"].split(".")[1] + "=="))
    assert claims["aud"] == ["cave"] and claims["sub"] == "system:serviceaccount:default:ali", f"{claims}"


def image_volumes_follow_their_registry():
    mount = {
        "volumes": [{"name": "v", "image": {"reference": f"{HOST}/team/files:1", "pullPolicy": "Always"}}],
        "containers": [
            {
                "name": "box",
                "image": f"{HOST}/team/one:1",
                "command": ["sh", "-c", "cat /v/word; echo; while ! test -e /tmp/go; do sleep 0.1; done"],
                "volumeMounts": [{"name": "v", "mountPath": "/v"}],
            }
        ],
    }
    registry.push("team/files", "1", None, [harness.layer_of(word=b"old"), harness.layer_of(more=b"1")])
    apply(pod("reader", "", **mount))
    wait_for("its first log line", lambda: cluster.kubectl("logs", "reader", ok=False).stdout == "old\n")
    registry.push("team/files", "1", None, [harness.layer_of(word=b"new"), harness.layer_of(more=b"2")])
    # The container can exit before the command does.
    cluster.kubectl("exec", "reader", "--", "sh", "-c", "echo > /tmp/go", ok=False)
    wait_for("the new one", lambda: cluster.kubectl("logs", "reader", ok=False).stdout == "new\n", 60)


STEPS = [
    start,
    an_anonymous_pull_is_rejected,
    a_pull_secret_authenticates,
    a_credential_provider_serves_many_pulls,
    a_credential_provider_uses_a_service_account,
    image_volumes_follow_their_registry,
]
registry = Registry(str(cluster.data), closed=True)
try:
    code = harness.run_steps("credentials", STEPS, cluster)
finally:
    registry.stop()
raise SystemExit(code)
