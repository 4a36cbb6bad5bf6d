"""`skiff undo` makes the changes of its preview, or none. Neither it nor `skiff history` prints what it should not."""
import json
import os
import re
import subprocess

import pytest

from api import objects
from clusters import store_revision
from common import SKIFF, TIMEOUT, wait_for
from manifests import RBAC, deployment, manifest, owned_by
from nodes import Server

# "frozen" refuses Secrets and Deployments once a ConfigMap of its name exists. No dry run shows what "late" refuses.
POLICIES = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: frozen}
spec:
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    resourceRules:
    - {apiGroups: ["", apps], apiVersions: [v1], operations: [CREATE], resources: [secrets, deployments]}
  validations: [{expression: "false", reason: Forbidden}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: frozen}
spec: {policyName: frozen, validationActions: [Deny], paramRef: {name: frozen, parameterNotFoundAction: Allow}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: late}
spec:
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    resourceRules:
    - {apiGroups: ["*"], apiVersions: [v1], operations: [CREATE, DELETE], resources: ["*"], resourceNames: [late]}
  validations: [{expression: "request.dryRun", reason: Forbidden}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: late}
spec:
  policyName: late
  validationActions: [Deny]
  paramRef: {name: refuse-late, namespace: default, parameterNotFoundAction: Allow}
"""


@pytest.fixture(scope="module")
def server():
    server = Server("--disable", "kubelet,network,proxy,dns,ingress").start()
    server.api.create(*objects(POLICIES))
    return server


@pytest.fixture
def skiff(server, api):
    api.wait("configmap", "kube-root-ca.crt")
    return lambda *args, **options: server.skiff(*args, "-n", api.namespace, **options)


@pytest.fixture
def refuse_late(server):
    """Returns a function that turns the policy "late" on or off."""
    api = server.api

    def has_effect(on):
        status = api.request("POST", api.path("podtemplate"), manifest("PodTemplate", "late", template=template)).status
        api.request("DELETE", api.path("podtemplate", "late"))
        return (status == 403) == on

    def turn(on):
        if on:
            api.create(manifest("ConfigMap", "refuse-late"))
        else:
            api.request("DELETE", api.path("configmap", "refuse-late"))
        wait_for("the policy", lambda: has_effect(on))

    template = deployment("late")["spec"]["template"]
    yield turn
    turn(False)


def config_map(name, value="old", **metadata):
    return manifest("ConfigMap", name, metadata=metadata, data={"v": value})


def values(api):
    return {one["metadata"]["name"]: one["data"]["v"] for one in api.list("configmap") if "v" in one["data"]}


def test_only_the_previewed_plan_is_applied(api, skiff):
    def plan():
        return re.search(r"--plan (\w+)", skiff(*undo, "--dry-run").stdout)[1]

    api.create(config_map("changed"), deployment("web"))
    undo = "undo", "--to-revision", store_revision(api)
    api.apply(config_map("changed", "new"), config_map("shown"))
    for change in config_map("later"), config_map("changed", "newer"), config_map("shown", "edited"):
        stale = plan()
        api.apply(change)
        before = values(api)
        assert "Nothing was changed" in skiff(*undo, "--plan", stale, ok=False).stderr and values(api) == before
    current = plan()
    api.delete("pod", api.wait_list("pod")[0]["metadata"]["name"])  # not a part of the plan
    skiff(*undo, "--plan", current)
    assert values(api) == {"changed": "old"}


def test_a_change_during_the_question_stops_the_undo(server, api, skiff):
    api.create(config_map("changed"), config_map("deleted"))
    undo = "undo", "-n", api.namespace, "--to-revision", str(store_revision(api)), "--data-dir", server.data
    api.delete("configmap", "deleted")
    api.apply(config_map("changed", "new"), config_map("shown"))
    ours, theirs = os.openpty()
    with subprocess.Popen([SKIFF, *undo], stdin=theirs, stdout=theirs, stderr=subprocess.PIPE, text=True) as process:
        os.close(theirs)
        shown = b""
        while b"[y/N]" not in shown:
            shown += os.read(ours, 4096)
        assert b"configmap/deleted recreated" in shown and b"Delete configmap/shown" in shown
        api.apply(config_map("shown", "edited"))
        os.write(ours, b"y\n")
        assert "Nothing was changed" in process.communicate(timeout=TIMEOUT)[1]
    os.close(ours)
    assert values(api) == {"changed": "new", "shown": "edited"}


def test_the_garbage_collector_deletes_only_what_the_preview_names(api, skiff):
    api.create(config_map("older"))
    undo = "undo", "--to-revision", store_revision(api)
    owned = owned_by(api.create(config_map("owner")), controller=True)
    api.create(config_map("newer", **owned))
    api.patch("configmap", "older", {"metadata": owned})
    preview = skiff(*undo, "--dry-run").stdout
    skiff(*undo)
    api.wait_gone("configmap", "newer")
    assert "ownerReferences" not in api.get("configmap", "older")["metadata"]
    assert "configmap/owner deleted (dry run)\n  with configmap/newer\n" in preview


def test_restored_quotas_and_parameters_refuse_nothing(server, api, skiff):
    hard = {"count/deployments.apps": "0", "configmaps": "0"}
    api.create(deployment("web", replicas=0), manifest("Secret", "word"), config_map("frozen"))
    api.create(manifest("ResourceQuota", "none", spec={"hard": hard}))
    api.delete("namespace", api.namespace)
    assert "0 failed" in server.skiff("undo", "namespace", api.namespace).stdout
    assert api.find("deployment", "web") and api.find("resourcequota", "none") and values(api) == {"frozen": "old"}


def test_a_failed_undo_is_rolled_back(api, skiff, refuse_late):
    api.create(config_map("changed"), config_map("deleted"), deployment("late", replicas=0))
    undo = "undo", "--to-revision", store_revision(api)
    api.delete("configmap", "deleted")
    api.delete("deployment", "late")
    uid = api.apply(config_map("changed", "new"), config_map("newer"))["metadata"]["uid"]
    refuse_late(True)
    failed = skiff(*undo, ok=False)
    assert values(api) == {"changed": "new", "newer": "old"}
    assert failed.returncode == 1 and "The undo was rolled back.\n" in failed.stderr
    assert api.get("configmap", "newer")["metadata"]["uid"] == uid
    assert '"new" → "old"' in skiff("undo", "configmap/changed", "--dry-run").stdout, "the rollback counts as a change"
    refuse_late(False)
    skiff(*undo)
    assert values(api) == {"changed": "old", "deleted": "old"}


def test_a_deleted_object_is_put_back_if_the_next_deletion_fails(api, skiff, refuse_late):
    undo = "undo", "--to-revision", store_revision(api)
    api.create(config_map("first"), config_map("late"))
    refuse_late(True)
    assert "configmap/first was deleted, and is back" in skiff(*undo, ok=False).stderr
    assert values(api) == {"first": "old", "late": "old"}


def test_a_failed_undo_of_a_deleted_namespace_can_be_repeated(server, api, skiff, refuse_late):
    undo = "undo", "namespace", api.namespace
    api.create(config_map("settings"), deployment("late", replicas=0))
    api.delete("namespace", api.namespace)
    refuse_late(True)
    for _ in range(2):
        failed = server.skiff(*undo, ok=False)
        assert not api.find("namespace", api.namespace) and "deployment.apps/late" in failed.stderr
    assert "1 failed" in server.skiff(*undo, "--partial", ok=False).stdout
    api.apply(config_map("settings", "new"), config_map("newer"))
    refuse_late(False)
    assert "deployment.apps/late recreated" in server.skiff(*undo).stdout
    assert values(api) == {"settings": "new", "newer": "old"}
    assert "unchanged" in server.skiff(*undo).stdout


def test_a_revoked_join_token_comes_back_only_by_name(server):
    system = server.api.in_namespace("kube-system")
    server.skiff("token", "create")
    (name,) = system.names("secret", fieldSelector="type=bootstrap.kubernetes.io/token")
    revision = store_revision(system)
    system.delete("secret", name)
    output = server.skiff("undo", "-n", "kube-system", "--to-revision", revision).stdout
    assert not system.find("secret", name) and f"secret/{name} is left as it is" in output
    server.skiff("undo", "-n", "kube-system", "secret", name)
    assert system.find("secret", name)


def test_no_text_forges_a_line(api, skiff):
    forged = "x\nforged\u2028forged"
    undo = "undo", "--to-revision", store_revision(api), "--dry-run"
    role = manifest("Role", forged, RBAC + "/v1", rules=[])
    api.impersonating("eve", "system:masters").create(role, fieldManager="a deleted secret/b")
    owner = {"apiVersion": "example.com/v1", "kind": forged, "name": forged, "uid": "1"}
    api.create(config_map("owned"))
    api.patch("configmap", "owned", {"metadata": {"ownerReferences": [{**owner, "name": "a"}]}})
    api.patch("configmap", "owned", {"metadata": {"ownerReferences": [owner]}})
    for command in ["history", "--all"], undo, ["undo", "role", forged], ["history", "role", forged + "s"]:
        done = skiff(*command, ok=False)
        lines = (done.stdout + done.stderr).splitlines()
        assert any("forged" in line for line in lines) and not any(line.startswith("forged") for line in lines)
    assert '"eve/a deleted secret/b"  created role' in skiff("history", "roles").stdout


def test_values_of_secrets_are_printed_only_on_request(api, skiff):
    for word in "marlin", "swordfish":
        api.apply(manifest("Secret", "login", metadata={"annotations": {"copy": word}}, stringData={"word": word}))
    for command in "history", "history --all", "history -o json", "history -o yaml", "undo secret/login --dry-run":
        output = skiff(*command.split()).stdout
        assert "login" in output and not re.search("marlin|bWFybGlu|swordfish|c3dvcmRmaXNo", output), command
    assert json.loads(skiff("history", "secrets", "-o", "json").stdout)[0]["object"]["data"] == {"word": "bWFybGlu"}
