"""skiff in place of etcd and kube-apiserver, started as controller-runtime's envtest starts them:
with envtest's own serving and user certificates."""
import concurrent.futures
import contextlib
import pathlib
import re
import shutil
import subprocess

import pytest

import debian  # noqa: F401  (puts the real etcd in PATH)
import sandbox
from api import ALL, Api, tls_context
from common import SKIFF, TIMEOUT, http_get, metric_value, run, sh, wait_for
from extensions import crd, establish
from manifests import binding, busybox_pod, deployment, manifest
from x509 import issue, key_pair, new_certificate, signing_request

ETCD = "http://127.0.0.1:2379"


@pytest.fixture
def home(tmp_path):
    """The directory with the programs, their certificates and their log."""
    home = pathlib.Path(run(SKIFF, "envtest", tmp_path / "assets").stdout.strip())
    for name, subject in ("client-ca", "/CN=envtest"), ("apiserver", "/CN=localhost"), ("sa-signer", "/CN=sa"):
        new_certificate(home / name, subject, "-addext", "subjectAltName=IP:127.0.0.1")
    sign = "openssl x509 -req -CA client-ca.crt -CAkey client-ca.key -CAcreateserial".split()
    for name, subject in ("admin", "/O=system:masters/CN=admin"), ("guest", "/CN=guest"):
        run(*sign, "-out", f"{name}.crt", input=signing_request(home / f"{name}.key", subject), cwd=home)
    sandbox.logs.append(home / "log")
    return home


@contextlib.contextmanager
def running(program, *flags):
    with open(program.with_name("log"), "ab") as log:
        process = subprocess.Popen([program, *flags], stdout=log, stderr=log)
    yield
    process.terminate()
    assert process.wait(TIMEOUT) == 0


@pytest.fixture
def etcd(home):
    def healthy():
        with contextlib.suppress(OSError):
            return http_get("127.0.0.1", 2379, "/health")[0] == 200

    urls = f"--advertise-client-urls={ETCD}", f"--listen-client-urls={ETCD}", "--listen-peer-urls=http://127.0.0.1:2380"
    with running(home / "etcd", *urls, f"--data-dir={home}/data", "--unsafe-no-fsync=true"):
        wait_for("/health", healthy)
        yield


@contextlib.contextmanager
def kube_apiserver(home, *flags):
    with running(
        home / "kube-apiserver",
        "--allow-privileged=true",
        "--authorization-mode=RBAC",
        "--bind-address=127.0.0.1",
        f"--cert-dir={home}",
        f"--client-ca-file={home}/client-ca.crt",
        *["--disable-admission-plugins=ServiceAccount"] * ("--admission-control" not in str(flags)),
        f"--etcd-servers={ETCD}",
        "--secure-port=6443",
        "--service-account-issuer=https://127.0.0.1:6443/",
        f"--service-account-key-file={home}/sa-signer.crt",
        f"--service-account-signing-key-file={home}/sa-signer.key",
        "--service-cluster-ip-range=10.0.0.0/24",
        *flags,
    ):
        api = Api(tls=tls_context(home / "apiserver.crt", **key_pair(home / "admin")))
        wait_for("/healthz", lambda: api.attempt("GET", "/healthz").status == 200, pause=0.02)
        api.expect(200, "GET", "/api/v1/namespaces/default")
        yield api


def test_help_has_the_flags_that_envtest_looks_for(home):
    assert re.search(r"(?m)^\s*--unsafe-no-fsync", run(home / "etcd", "--help").stdout)
    assert not re.search(r"(?m)^\s*--insecure-port", run(home / "kube-apiserver", "--help").stdout)


def flags_of(program):
    printed = run(program, "--help", ok=False)
    return set(re.findall(r"(?m)^\s+(?:-\w, )?--([\w-]+)", printed.stdout + printed.stderr))


def test_it_knows_the_flags_of_the_real_programs(home, pytestconfig):
    """kube-apiserver's are compared only with --upstream."""
    programs = [pathlib.Path(shutil.which("etcd"))]
    if pytestconfig.option.upstream:
        programs = [pytestconfig.option.upstream / name for name in ("etcd", "kube-apiserver")]
    for program in programs:
        theirs = flags_of(program)
        assert len(theirs) > 50 and not theirs - flags_of(home / program.name)


def test_a_flag_without_effect_gets_a_warning_and_an_unknown_one_an_error(home, etcd):
    ineffective = "--enable-priority-and-fairness=false", "--profiling", "--tls_min_version=VersionTLS13", "--v=4"
    with kube_apiserver(home, *ineffective, "-v", "4", "--audit-log-format=json"):
        pass
    warned = set(re.findall(r"warning: --(\S+) has no effect", (home / "log").read_text()))
    of_etcd = {"advertise-client-urls", "listen-peer-urls"}
    assert warned - of_etcd == {"enable-priority-and-fairness", "profiling", "tls-min-version", "v"}
    assert "unknown flag --profilling" in run(home / "kube-apiserver", "--profilling", ok=False).stderr
    assert "expected http://" in run(home / "etcd", "-listen-client-urls", "https://127.0.0.1:1", ok=False).stderr
    assert run(home / "kube-apiserver", "--version").stdout.startswith("Kubernetes v1.")


def test_the_flags_of_tokens_and_watches_are_honored(home, etcd):
    with kube_apiserver(home, "--api-audiences=a,b") as api:
        api.create(manifest("ServiceAccount", "robot"))
        token = api.token("robot", audiences=["b"])
        api.as_user(token).expect(200, "GET", "/api")
        api.as_user(api.token("robot", audiences=["c"])).expect(401, "GET", "/api")
    new_certificate(home / "next", "/CN=sa")
    rotated = f"--service-account-signing-key-file={home}/next.key", f"--service-account-key-file={home}/next.crt"
    with kube_apiserver(home, "--api-audiences=b", *rotated, "--min-request-timeout=1") as api:
        api.as_user(token).expect(200, "GET", "/api")
        api.text(api.path("configmaps", watch="true"))


def test_certificate_files_are_reloaded(home, etcd):
    def status(holder, server="apiserver", **headers):
        client = Api(tls=tls_context(home / f"{server}.crt", **key_pair(holder)))
        return client.attempt("GET", "/api", headers=headers).status

    cas = [new_certificate(home / name, f"/CN={name}") for name in ("proxy-ca", "next-client-ca", "next-proxy-ca")]
    proxy, next_user, next_proxy = [issue(ca, home / f"{ca.name}-holder", "/CN=holder") for ca in cas]
    new_certificate(home / "next", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1")
    flags = f"--requestheader-client-ca-file={home}/proxy-ca.crt", "--requestheader-username-headers=User"
    with kube_apiserver(home, *flags):
        assert [status(one, User="a") for one in (proxy, next_user, next_proxy)] == [200, 401, 401]
        for name in "client-ca", "proxy-ca":
            shutil.copy(home / f"next-{name}.crt", home / f"{name}.crt")
        for suffix in "crt", "key":
            shutil.copy(home / f"next.{suffix}", home / f"apiserver.{suffix}")
        holders = home / "admin", proxy, next_user, next_proxy
        wait_for("the new files", lambda: [status(one, "next", User="a") for one in holders] == [401, 401, 200, 200])


def test_pod_security_has_metrics(home, etcd):
    with kube_apiserver(home) as api:
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        api.create(manifest("Namespace", "strict", metadata={"labels": labels}))
        api.expect(403, "POST", "/api/v1/namespaces/strict/pods", busybox_pod("a", "true"))
        api.create(busybox_pod("a", "true"))
        text = api.text("/metrics")
    for decision, level in ("deny", "restricted"), ("allow", "privileged"):
        labels = f'decision="{decision}"', f'policy_level="{level}"', 'mode="enforce"', 'resource="pod"'
        assert metric_value(text, "pod_security_evaluations_total", *labels) == 1


@pytest.mark.full
def test_events_expire_as_the_flag_says(home, etcd):
    with kube_apiserver(home, "--event-ttl=1s") as api:
        api.create(manifest("Event", "e", involvedObject={"namespace": "default"}))
        api.wait_gone("events", "e", seconds=30 + TIMEOUT)  # the period of the sweep


def test_it_has_the_defaults_of_kube_apiserver(home, etcd):
    with kube_apiserver(home) as api:
        assert not api.list("storageclasses") and not api.list("ingressclasses") and not api.list("crd")
        assert "metrics.k8s.io" not in [group["name"] for group in api.expect(200, "GET", "/apis")["groups"]]
        api.impersonating("system:node:a", "system:nodes", "system:masters").create(manifest("Node", "b"))
    with kube_apiserver(home, "--enable-admission-plugins=NodeRestriction") as api:
        node = api.impersonating("system:node:a", "system:nodes", "system:masters")
        node.expect(403, "POST", "/api/v1/nodes", manifest("Node", "c"))
    assert not list(home.glob("**/audit.log"))


def test_apis_and_plugins_can_be_switched_off(home, etcd):
    apis = "api/all=false,apps/v1,apps/v1/daemonsets=false", "batch/v1=true,resource.k8s.io/v1beta1=true"
    with kube_apiserver(
        home, *(f"--runtime-config={entries}" for entries in apis), "--admission-control=AlwaysPullImages"
    ) as api:
        groups = {group["name"] for group in api.expect(200, "GET", "/apis")["groups"]}
        assert {"apps", "batch"} <= groups and not {"resource.k8s.io", "policy"} & groups
        for resource, status in ("deployments", 200), ("daemonsets", 404):
            api.expect(status, "GET", "/apis/apps/v1/" + resource)
        spec = api.create(busybox_pod("p"))["spec"]
        assert spec["containers"][0]["imagePullPolicy"] == "Always" and "tolerations" not in spec
    log = (home / "log").read_text()
    assert "disabling v1 has no effect" in log and "--runtime-config resource.k8s.io/v1beta1 has no effect" in log
    assert "batch" not in log


def test_anonymous_requests_are_authorized(home, etcd):
    with kube_apiserver(home) as api:
        api.as_user().expect(403, "GET", "/api/v1/secrets")
        api.create(binding("all", "cluster-admin", "system:anonymous"))
        api.as_user().expect(200, "GET", "/api/v1/secrets")
        api.as_user("wrong").expect(401, "GET", "/api/v1/secrets")
    for flag in "--anonymous-auth=false", "--authorization-mode=AlwaysAllow":
        with kube_apiserver(home, flag) as api:
            api.as_user().expect(401, "GET", "/api/v1/secrets")


def test_it_is_only_an_api_server_and_its_state_outlives_it(home, etcd):
    with kube_apiserver(home) as api:
        api.create(deployment("d"), busybox_pod("p"))
        establish(api, crd("Boat"))
        api.create(manifest("Boat", "ark", "example.com/v1"))
        api.as_user(**key_pair(home / "guest")).expect(403, "GET", "/api/v1/secrets")
        assert not api.list("replicasets", ALL) and not api.list("serviceaccounts", ALL)
        assert '"everySeconds":0' in api.text("/skiff/v1/snapshots")
    with kube_apiserver(home) as api:
        api.wait("boat", "ark")


def test_the_directory_selects_the_version(home, etcd):
    with kube_apiserver(home) as api:
        api.create(busybox_pod("p"))  # the state of the default version must not prevent it
    run(SKIFF, "envtest", "--emulated-version", "1.35", home)
    gates = "--feature-gates=HostnameOverride=false,CBORServingAndStorage=true", "--feature-gates=ImageVolume=true"
    with kube_apiserver(home, *gates) as api:
        assert api.expect(200, "GET", "/version")["minor"] == "35"
        assert "warning: feature gate CBORServingAndStorage cannot be switched" in (home / "log").read_text()
        assert "hostnameOverride" not in api.create(busybox_pod("q", hostnameOverride="h"))["spec"]


@pytest.mark.isolated
def test_the_service_kubernetes_has_the_endpoint_of_upstream(home, etcd):
    sh("ip link add eth0 up type veth peer name peer; ip link set peer up; ip address add 192.0.2.1/24 dev eth0")
    unusual = "--event-ttl=0", "--max-requests-inflight=0", "--max-mutating-requests-inflight=0"
    with kube_apiserver(home, "--advertise-address=127.0.0.1", *unusual) as api:
        assert api.get("service", "kubernetes")["spec"]["clusterIP"] == "10.0.0.1"
        assert not api.list("endpointslices")
    with kube_apiserver(home, "--advertise-address=", "--disable-admission-plugins=ImagePolicyWebhook") as api:
        assert api.get("endpointslice", "kubernetes")["endpoints"][0]["addresses"] == ["192.0.2.1"]
        assert api.get("endpoints", "kubernetes")["subsets"][0]["ports"][0]["port"] == 6443
    refused = run(home / "kube-apiserver", f"--etcd-servers={ETCD}", "--advertise-address=::1", ok=False)
    assert "expected the IP family of --service-cluster-ip-range 10.0.0.0/24" in refused.stderr


def test_the_status_of_a_quota_decides(home, etcd):
    with kube_apiserver(home) as api:

        def write_status(**status):
            api.patch("resourcequota", "q", {"status": status}, subresource="status")

        def create(name, query=""):
            with contextlib.closing(api.in_namespace("default")) as client:
                return client.request("POST", "/api/v1/namespaces/default/pods" + query, busybox_pod(name))

        api.create(manifest("ResourceQuota", "q", spec={"hard": {"pods": "0"}}))
        assert create("without-status").status == 201
        write_status(hard={"pods": "9"})
        assert "status unknown for quota: q, resources: pods" in create("unknown").text
        write_status(used={"pods": "4"})
        assert create("dry", "?dryRun=All").status == 201
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            answers = list(pool.map(create, "abcdefgh"))
        assert sorted(answer.status for answer in answers) == [201] * 5 + [403] * 3
        assert api.get("resourcequota", "q")["status"]["used"] == {"pods": "9"}
        api.delete("pod", "without-status")
        assert "exceeded quota: q, requested: pods=1, used: pods=9, limited: pods=9" in create("more").text
    with kube_apiserver(home, "--disable-admission-plugins=ResourceQuota") as api:
        api.create(busybox_pod("unlimited"))


def test_a_refused_role_names_the_missing_permissions(home, etcd):
    group = "rbac.authorization.k8s.io"
    held = [
        {"apiGroups": [group], "resources": ["clusterroles", "clusterrolebindings"], "verbs": ["create"]},
        {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]},
    ]
    wanted = [
        {"apiGroups": [""], "resources": ["secrets", "pods"], "verbs": ["get", "list"]},
        {"apiGroups": ["apps"], "resources": ["deployments"], "resourceNames": ["a"], "verbs": ["get"]},
        {"nonResourceURLs": ["/x"], "verbs": ["get"]},
    ]
    huge = [{key: [f"{key}{i}".lower() for i in range(300)] for key in ("apiGroups", "resources", "verbs")}]
    with kube_apiserver(home) as api:
        for name, rules in ("held", held), ("wanted", wanted), ("huge", huge):
            api.create(manifest("ClusterRole", name, f"{group}/v1", rules=rules))
        api.create(binding("held", "held", "guest"))
        guest = api.as_user(**key_pair(home / "guest"))

        def refusal(document):
            return guest.expect(403, "POST", api.path(document["kind"]), document)["message"]

        for document in manifest("ClusterRole", "b", f"{group}/v1", rules=wanted), binding("b", "wanted", "guest"):
            assert refusal(document).partition("is forbidden: ")[2].splitlines() == [
                'user "guest" (groups=["system:authenticated"]) is attempting to grant RBAC permissions not currently held:',
                '{APIGroups:[""], Resources:["pods"], Verbs:["list"]}',
                '{APIGroups:[""], Resources:["secrets"], Verbs:["get" "list"]}',
                '{APIGroups:["apps"], Resources:["deployments"], ResourceNames:["a"], Verbs:["get"]}',
                '{NonResourceURLs:["/x"], Verbs:["get"]}',
            ]
        message = refusal(binding("b", "huge", "guest"))
        assert len(message) < 50_000 and message.endswith("too large to list them all)")


def test_the_built_in_kubectl_takes_global_flags(home, etcd):
    def kubectl(*args, **options):
        flags = "--cache-dir", home / "cache", "-s", "https://127.0.0.1:6443", "--request-timeout=60"
        flags += f"--certificate-authority={home}/apiserver.crt", f"--client-certificate={home}/admin.crt"
        return run(SKIFF, "kubectl", *flags, f"--client-key={home}/admin.key", *args, env={"HOME": home}, **options)

    assert kubectl("get", "pods", ok=False).returncode == 1
    with kube_apiserver(home):
        assert "namespace/default" in kubectl("get", "ns", "-o", "name").stdout
        invalid = "{apiVersion: v1, kind: ConfigMap, metadata: {name: A}}"
        assert kubectl("apply", "-f", "-", input=invalid, ok=False).stderr.startswith("Error from server (Invalid): ")
        assert "default" in kubectl("get", "ns", "--watch", "--request-timeout=2s").stdout
        assert "use the real kubectl" in kubectl("get", "pods", "--as=guest", ok=False).stderr
