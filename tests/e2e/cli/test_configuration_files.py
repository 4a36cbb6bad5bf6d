"""Every configuration file is decoded strictly, and files are read as Windows saves them."""
import base64
import json

import pytest

from common import SKIFF, run
from nodes import Server

AGENT_TOKEN = "an-agent-token-of-more-than-32-characters"
CONFIG_GROUP = "apiVersion: apiserver.config.k8s.io/v1\n"
ADMISSION = CONFIG_GROUP + "kind: AdmissionConfiguration\nplugins:\n- name: PodSecurity\n"
AUTHENTICATION = CONFIG_GROUP + "kind: AuthenticationConfiguration\n"
POD_SECURITY = "apiVersion: pod-security.admission.config.k8s.io/v1\nkind: PodSecurityConfiguration\n"
SCHEDULER = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n"
KUBECONFIG = """current-context: c
contexts: [{name: c, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: "https://127.0.0.1:9"}}]
"""

MISTAKES = [
    ("config", "node-name: a\nnode-name: b", 'line 2: key "node-name" already set'),
    ("config", "node-name: a\n---\ntoken: b", "line 3: a second document"),
    ("config", "\nnode-nmae:", "line 2: unknown flag node-nmae; did you mean --node-name?"),
    ("config", "token: [a, b]", "line 1: token: expected one value"),
    ("config", "node-label:\n  a: b", "line 1: node-label: expected a value or a list"),
    ("config", "\nlog-level: loud", 'line 2: invalid value "loud" for log-level'),
    ("admission-control-config-file", "", "expected kind: AdmissionConfiguration"),
    ("admission-control-config-file", ADMISSION + "  config: {}", 'did you mean "configuration"?'),
    (
        "admission-control-config-file",
        ADMISSION + "  configuration:\n    defaults:\n    enforce: baseline",
        "it belongs under plugins[0].configuration.defaults",
    ),
    ("authentication-config", AUTHENTICATION + "jwt:\n- claimValidationRule: []", '"claimValidationRules"?'),
    ("authentication-config", AUTHENTICATION + "anonymous: {enabled: true}\nconditions: []", "under anonymous"),
    (
        "authorization-config",
        CONFIG_GROUP + "kind: AuthorizationConfiguration\nauthorizers:\n- type: RBAC\n  type: AlwaysAllow",
        'line 5: key "type" already set',
    ),
    (
        "audit-policy-file",
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n- level: None\n  users: bob",
        "line 5: rules[0].users: expected a list",
    ),
    (
        "scheduler-config",
        SCHEDULER + "profiles:\n- pluginConfig:\n  - {name: NodeResourcesFit, args: {scoringStrateg: {}}}",
        'did you mean "scoringStrategy"?',
    ),
    ("kubelet-config", "kind: KubeletConfiguration\nevictionHard: 1Gi", "line 2: evictionHard: expected a mapping"),
    ("registries", "mirrors:\n- a.test", "line 1: mirrors: expected a mapping"),
    ("registries", "configs:\n  a.test:\n    tls: {insecure_skip_verify: 1}", "line 3: configs.a.test.tls"),
    ("sim-pods", "pods:\n- namespace: [a]", "line 2: pods[0].namespace: expected a string"),
    (
        "authentication-token-webhook-config-file",
        KUBECONFIG + "users: [{name: u, user: {token: 12345}}]",
        "line 4: users[0].user.token: expected a string",
    ),
]


def refusal(server, *flags):
    """Fails instead of waiting if the server starts."""
    server.options["timeout"] = 20
    return server.refused("--https-port", "7443", *flags)


@pytest.mark.parametrize("flag, text, message", MISTAKES, ids=[f"{row[0]}-{n}" for n, row in enumerate(MISTAKES)])
def test_a_mistake_stops_the_server(flag, text, message):
    server = Server()
    path = server.write("file.yaml", text)
    error = refusal(server, f"--{flag}", path)
    assert f"{path}: " in error and message in error


def test_errors_name_the_file_that_has_the_mistake():
    server = Server()
    plugin = server.write("plugin.yaml", POD_SECURITY + "default: {enforce: baseline}")
    admission = server.write("admission.yaml", ADMISSION + "  path: plugin.yaml")
    assert f'{plugin}: line 3: unknown key "default"' in refusal(server, "--admission-control-config-file", admission)
    (server.files / "config.yaml.d").mkdir()
    drop_in = server.write("config.yaml.d/a.yaml", "\ntokn: a")
    assert f"{drop_in}: line 2: " in refusal(server, "--config", server.write("config.yaml", "token: a"))
    providers = server.write("providers.yaml", "providers:\n- env: {A: b}")
    flags = ["--image-credential-provider-config", providers, "--image-credential-provider-bin-dir", server.files]
    assert f"{providers}: line 2: providers[0].env: expected a list" in refusal(server, *flags)


def config_map(name):
    return f"apiVersion: v1\r\nkind: ConfigMap\r\nmetadata: {{name: {name}, namespace: default}}\r\n"


@pytest.fixture(scope="module")
def server():
    server = Server("--disable", "kubelet,network,proxy,dns,ingress")
    (server.files / "config.yaml.d").mkdir()
    (server.data / "manifests").mkdir()
    config = "oidc-groups-claim: 0123\r\noidc-groups-prefix: no\r\ncluster-domain:\r\ntls-san:\r\nseccomp-default: yes"
    files = {
        "config.yaml": config + "\r\nwrite-kubeconfig-mode: 0640\r\ntoken: 012345678901234567890123456789012",
        "config.yaml.d/a.YAML": "oidc-groups-claim:\r\noidc-username-prefix: 1.30",
        "admission.yaml": ADMISSION + "  path: plugin.yaml",
        "plugin.yaml": POD_SECURITY + "defaults: {enforce: baseline}",
        "audit.yaml": "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n- {level: None, verb: [get]}",
        "tokens.csv": "secret,alice,1\r\n",
        "keys": base64.b64encode(bytes(range(32))).decode() + "\r\n",
        "agent-token": AGENT_TOKEN + "\r\n",
        "webhook.yaml": KUBECONFIG + "users: [{name: u, user: {tokn: a}}]\n---\nclusters: []",
    }
    for name, text in files.items():
        (server.files / name).write_text(text, encoding="utf-16")
    (server.data / "manifests/wide.YAML").write_text(config_map("wide"), encoding="utf-16")
    return server.start(
        f"--config={server.files}/config.yaml",
        f"--write-kubeconfig={server.files}/kubeconfig",  # a mode alone selects a file in /etc
        f"--admission-control-config-file={server.files}/admission.yaml",
        f"--audit-policy-file={server.files}/audit.yaml",
        f"--token-auth-file={server.files}/tokens.csv",
        f"--encryption-keys={server.files}/keys",
        f"--snapshot-passphrase-file={server.write('passphrase', 'a passphrase that is long enough')}",
        "--snapshot-schedule=6h",
        f"--agent-token-file={server.files}/agent-token",
        f"--authentication-token-webhook-config-file={server.files}/webhook.yaml",
    )


def test_values_stay_as_written_and_empty_keys_are_unset(server):
    accept = {"Accept": "application/json;as=Flagz;g=config.k8s.io;v=v1beta1"}
    flags = server.api.expect(200, "GET", "/flagz", headers=accept)["flags"]
    expected = {
        "oidc-groups-claim": "0123",
        "oidc-groups-prefix": "no",
        "oidc-username-prefix": "1.30",
        "cluster-domain": "cluster.local",
        "tls-san": "",
        "write-kubeconfig-mode": "0640",
        "seccomp-default": "true",
    }
    assert {name: flags[name] for name in expected} == expected


def test_files_in_utf_16_take_effect(server):
    server.api.wait("configmap", "wide")
    server.api.expect(200, "GET", "/api", headers={"Authorization": "Bearer secret"})
    server.api.wait("serviceaccount", "default")
    pod = {"metadata": {"name": "p"}, "spec": {"hostPID": True, "containers": [{"name": "c", "image": "i"}]}}
    assert "baseline" in server.api.expect(403, "POST", "/api/v1/namespaces/default/pods", pod)["message"]


def test_what_kubernetes_tolerates_is_a_warning(server):
    (line,) = [line for line in server.log().splitlines() if "audit.yaml: line 4: unknown key" in line]
    assert "verbs" in line
    assert "webhook.yaml: line 4: unknown key" in server.log()


def test_a_snapshot_has_the_keys_of_a_file_in_utf_16(server):
    passphrase = ["--passphrase-file", server.files / "passphrase"]
    assert "revision" in server.skiff("snapshot", "save", server.files / "state.snapshot.age", *passphrase).stdout
    server.api.expect(200, "POST", "/skiff/v1/snapshots")


def test_a_kubeconfig_is_read_as_by_kubectl(server):
    def get(text, **options):
        path = server.write("kubeconfig", text)
        return run(SKIFF, "kubectl", "--kubeconfig", path, "get", "configmap", "wide", "-o", "name", **options)

    server.api.wait("configmap", "wide")
    text = server.kubeconfig.read_text()
    done = get(text + "unknown: 1\n---\ncurrent-context: other\n")
    assert (done.stdout, done.stderr) == ("configmap/wide\n", "")
    numeric = text + "contexts: [{name: skiff, context: {cluster: skiff, user: skiff-admin, namespace: 2024}}]\n"
    assert "contexts[0].context.namespace: expected a string" in get(numeric, ok=False).stderr


def test_kubectl_reads_files_as_windows_saves_them(server):
    def create(content, **options):
        path = server.files / "manifest.yaml"
        path.write_bytes(content)
        flags = ["--kubeconfig", server.kubeconfig, "--dry-run=server", "-o", "name", "-f", path]
        return run(SKIFF, "kubectl", "create", *flags, **options)

    texts = [config_map(name) for name in "ab"]
    objects = [json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}) for name in "ab"]
    for content in [
        "---\r\n".join(texts).encode("utf-16"),
        b"---\r\n".join(text.encode("utf-8-sig") for text in texts),
        "\r\n".join(objects).encode("utf-16"),
        "\r\n".join(objects).encode("utf-8-sig"),
    ]:
        assert create(content).stdout.split() == ["configmap/a", "configmap/b"]
    assert "line 4: " in create(texts[0].encode() + b"# caf\xe9 au lait\r\n", ok=False).stderr
