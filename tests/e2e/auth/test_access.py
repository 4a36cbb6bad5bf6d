"""Authentication, authorization and audit logging: users, OIDC and webhooks."""
import base64
import json
import time

import pytest

from api import Api, objects
from common import run, text_of, wait_for
from extensions import Webhook, admission_rule, bound_policy
from manifests import busybox_pod, manifest
from nodes import Server
from x509 import issue, key_pair, new_certificate, openssl

WHOAMI = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
OWN_ISSUER = "https://kubernetes.default.svc.cluster.local"
AUDIT_POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
rules: [{level: RequestResponse, resources: [{group: '', resources: [configmaps]}]}]
"""


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def verdict(review):
    spec = review["spec"]
    if review["kind"] == "TokenReview":
        olga = {"authenticated": True, "user": {"username": "olga", "groups": ["webhook"]}}
        nina = {**olga, "user": {"username": "nina", "extra": {"authentication.kubernetes.io/node-name": ["n"]}}}
        return {"opaque": olga, "for-vault": {**olga, "audiences": ["vault"]}, "on-node": nina}.get(spec["token"], {})
    resource = spec.get("resourceAttributes", {}).get("resource")
    if resource in ("leases", "limitranges"):
        return {"allowed": True, "denied": True}
    allowed = spec["user"] == "olga" and resource == "nodes"
    return {"allowed": allowed, "denied": resource == "secrets", "reason": "says the webhook"}


@pytest.fixture(scope="module")
def provider():
    """An OpenID Connect provider that is also a token webhook and an authorization webhook."""

    def respond(path, review):
        if review:
            return {**review, "status": verdict(review)}
        if path.startswith("/groups/"):
            return id_token(provider, aud=path.removeprefix("/groups/"), groups=["far"]).encode()
        if path == "/own":
            return {"issuer": OWN_ISSUER, "jwks_uri": provider.url + "/keys"}
        if path.endswith("openid-configuration"):
            return {"issuer": provider.url, "jwks_uri": provider.url + "/keys"}
        return {"keys": [{"kty": "RSA", "use": "sig", "kid": "one", "alg": "RS256", "e": "AQAB", "n": b64(modulus)}]}

    provider = Webhook(respond)
    modulus = bytes.fromhex(openssl("rsa", "-in", provider.key, "-noout", "-modulus").split("=")[1])
    return provider


def id_token(provider, **claims):
    now = int(time.time())
    body = {"iss": provider.url, "aud": "kubernetes", "exp": now + 600, "iat": now, "sub": "17", **claims}
    message = b64(json.dumps({"alg": "RS256", "kid": "one"}).encode()) + "." + b64(json.dumps(body).encode())
    signature = run("openssl", "dgst", "-sha256", "-sign", provider.key, input=message.encode(), text=False).stdout
    return message + "." + b64(signature)


@pytest.fixture(scope="module")
def api_server(provider):
    server = Server("--disable", "kubelet,network,proxy,dns")
    webhook = server.write("webhook.yaml", provider.kubeconfig())
    return server.start(
        f"--oidc-issuer-url={provider.url}",
        "--oidc-client-id=kubernetes",
        f"--oidc-ca-file={provider.certificate}",
        "--oidc-username-prefix=oidc:",
        "--oidc-groups-claim=groups",
        f"--authentication-token-webhook-config-file={webhook}",
        "--authentication-token-webhook-version=v1",
        "--authorization-mode=Node,RBAC,Webhook",
        f"--authorization-webhook-config-file={webhook}",
        "--authorization-webhook-version=v1",
    )


@pytest.fixture
def api(api_server):
    return api_server.api


@pytest.fixture(scope="module")
def jane(api_server):
    """Her kubeconfig."""
    api_server.api.wait("clusterrole", "view", lambda role: "configmaps" in str(role["rules"]))
    return api_server.write(
        "jane", api_server.skiff("user", "add", "jane", "--role", "view", "--namespace", "default").stdout
    )


def test_a_user_gets_a_kubeconfig_with_a_role(api_server, jane):
    api_server.kubectl("--kubeconfig", jane, "get", "configmaps")
    api = Api.from_kubeconfig(jane)
    assert "cannot delete" in api.expect(403, "DELETE", api.path("configmap", "kube-root-ca.crt"))["message"]
    assert "cannot list" in api.expect(403, "GET", "/api/v1/pods")["message"]


def test_removing_a_user_keeps_one_with_a_longer_name(api_server):
    for name in "oidc", "oidc:bob":
        api_server.skiff("user", "add", name, "--role", "view")
    api_server.skiff("user", "rm", "oidc")
    users = api_server.skiff("user", "ls").stdout.split()
    assert "oidc:bob" in users and "oidc" not in users


def test_oidc_tokens_authenticate(api_server, api, provider):
    token = id_token(provider, groups=["dev"])
    (config,) = objects(api_server.kubeconfig)
    config["users"][0]["user"] = {"token": token}
    output = api_server.kubectl("--kubeconfig", api_server.write("oidc", config), "auth", "whoami", "-o", "json").stdout
    user = json.loads(output)["status"]["userInfo"]
    assert user["username"] == "oidc:17" and "dev" in user["groups"]
    for bad in id_token(provider, aud="other"), id_token(provider, exp=1), token[:-8] + "AAAAAAAA", "nonsense":
        api.as_user(bad).expect(401, "POST", WHOAMI, {})


def test_groups_may_be_a_distributed_claim(api, provider):
    def holder(**sources):
        sources = {name: {"endpoint": provider.url + path, "access_token": "t"} for name, path in sources.items()}
        return api.as_user(id_token(provider, _claim_names={"groups": "a"}, _claim_sources=sources))

    assert "far" in holder(a="/groups/kubernetes").expect(201, "POST", WHOAMI, {})["status"]["userInfo"]["groups"]
    for refused in holder(a="/groups/other"), holder(a="/keys"), holder(b="/groups/kubernetes"):
        refused.expect(401, "POST", WHOAMI, {})


@pytest.mark.isolated
def test_a_proxy_names_users_in_headers(api_server, api):
    files = api_server.files
    ca, cluster_ca = new_certificate(files / "proxy-ca", "/CN=proxies"), api_server.data / "pki/ca"
    api_server.restart(
        f"--requestheader-client-ca-file={ca}.crt",
        "--requestheader-allowed-names=proxy",
        "--requestheader-username-headers=X-Other,X-User",
        "--requestheader-uid-headers=X-Uid",
        "--requestheader-group-headers=X-Group",
        "--requestheader-extra-headers-prefix=X-Extra-",
    )
    headers = {"X-User": "ida", "X-Uid": "5", "X-Group": "dev", "X-Extra-A.org%2Fb": "c"}

    def holder(signer, subject):
        return api.as_user(**key_pair(issue(signer, files / "holder", subject)))

    proxy = holder(ca, "/CN=proxy/O=system:masters")
    user = proxy.expect(201, "POST", WHOAMI, {}, headers)["status"]["userInfo"]
    assert user == {
        "username": "ida",
        "uid": "5",
        "groups": ["dev", "system:authenticated"],
        "extra": {"a.org/b": ["c"]},
    }
    proxy.expect(401, "POST", WHOAMI, {})  # its certificate is no user's
    holder(ca, "/CN=other").expect(401, "POST", WHOAMI, {}, headers)
    api.as_user().expect(401, "POST", WHOAMI, {}, headers)
    user = holder(cluster_ca, "/CN=proxy").expect(201, "POST", WHOAMI, {}, headers)["status"]["userInfo"]
    assert user["username"] == "proxy"


@pytest.mark.full
@pytest.mark.isolated
def test_configuration_files_are_reloaded(api_server, api, provider):
    def write(prefix, url, *authorizers, anonymous=True):
        issuer = {"url": url, "audiences": ["kubernetes"], "certificateAuthority": provider.certificate.read_text()}
        authentication = {
            "jwt": [{"issuer": issuer, "claimMappings": {"username": {"claim": "sub", "prefix": prefix}}}],
            "anonymous": {"enabled": anonymous, "conditions": [{"path": "/api"}] * anonymous},
        }
        for kind, fields in ("Authentication", authentication), ("Authorization", {"authorizers": authorizers}):
            yield configuration(api_server, kind, **fields)

    def state():
        user = api.as_user(id_token(provider))
        name = user.expect(201, "POST", WHOAMI, {})["status"]["userInfo"]["username"]
        return name, api.as_user().request("GET", "/api").status, "says the webhook" in user.request("GET", "/x").text

    node, rbac = {"type": "Node", "name": "node"}, {"type": "RBAC", "name": "rbac"}
    connection = {"type": "KubeConfigFile", "kubeConfigFile": str(api_server.files / "webhook.yaml")}
    hook = {"timeout": "10s", "subjectAccessReviewVersion": "v1", "failurePolicy": "Deny", "connectionInfo": connection}
    api_server.restart(*write("a:", provider.url, node, rbac))
    assert state() == ("a:17", 403, False)
    api.as_user().expect(401, "GET", "/apis")
    list(write("b:", provider.url, node, rbac, {"type": "Webhook", "name": "hook", "webhook": hook}))
    wait_for("the new configuration", lambda: state() == ("b:17", 403, True))
    list(write("c:", provider.url + "/absent", {"type": "AlwaysAllow", "name": "all"}))
    wait_for("both refusals", lambda: api_server.log().count("failed to reload") == 2)
    list(write("c:", provider.url, anonymous=False))
    wait_for("two more", lambda: api_server.log().count("failed to reload") == 4)
    assert state() == ("b:17", 403, True)


def test_webhooks_are_called(api_server, api):
    olga = api.as_user("opaque")
    olga.list("nodes")
    refusal = olga.expect(403, "GET", api.path("pods"))["message"]
    assert "olga" in refusal and "says the webhook" in refusal
    for resource, answer in ("nodes", "yes"), ("pods", "no"):
        assert answer in api_server.kubectl("auth", "can-i", "list", resource, "--as", "olga", ok=False).stdout
    review = api.expect(201, "POST", api.path("tokenreviews"), {"spec": {"token": "opaque"}})
    assert review["status"]["user"]["username"] == "olga"


def test_a_refusal_of_the_token_webhook_is_cached(api, provider):
    for _ in range(2):
        api.as_user("unknown").expect(401, "POST", WHOAMI, {})
    assert [review["spec"].get("token") for review in provider.requests if review].count("unknown") == 1


def test_the_webhook_is_asked_about_the_audience_of_a_node(api, provider):
    api.create(manifest("ServiceAccount", "runner"))
    pod = busybox_pod("runner", nodeName="n", serviceAccountName="runner")
    uid = api.expect(201, "POST", api.path("pods"), pod)["metadata"]["uid"]
    spec = {"audiences": ["vault"], "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "runner", "uid": uid}}
    node = {"Impersonate-User": "system:node:n", "Impersonate-Group": "system:nodes"}
    api.expect(403, "POST", api.path("serviceaccount", "runner") + "/token", {"spec": spec}, node)
    asked = provider.requests[-1]["spec"]["resourceAttributes"]
    assert (asked["resource"], asked["version"]) == ("vault", "v1")


def test_only_a_service_account_is_associated_with_a_node(api, provider):
    api.as_user("on-node").expect(403, "GET", "/api", None, {"Impersonate-User": "system:node:n"})
    asked = str([review for review in provider.requests if review and review["spec"].get("user") == "nina"])
    assert "arbitrary-node" in asked and "associated-node" not in asked


def test_a_webhook_decides_on_audiences(api, provider):
    api.as_user("for-vault").expect(401, "POST", WHOAMI, {})
    for token, audiences in ("for-vault", ["vault"]), ("opaque", None):
        spec = {"token": token, "audiences": ["vault", "other"]}
        assert api.expect(201, "POST", api.path("tokenreviews"), {"spec": spec})["status"].get("audiences") == audiences
        assert spec in [review["spec"] for review in provider.requests if review]


def test_cel_sees_the_reason_and_the_error_of_a_decision(api):
    check = "authorizer.serviceAccount('a', 'b').group('').resource('%s').check('get')"
    expressions = (
        f"{check % 'pods'}.reason() == 'says the webhook' && !{check % 'pods'}.errored()",
        f"{check % 'leases'}.errored() && {check % 'leases'}.error().contains('allows and denies')",
    )
    validations = [*({"expression": text} for text in expressions), {"expression": "false", "message": "both hold"}]
    api.create(*bound_policy("reasons", admission_rule("podtemplates"), validations=validations))
    spec = {"containers": [{"name": "a", "image": "a"}]}
    assert "both hold" in api.post(api.path("podtemplates"), "a", 422, template={"spec": spec})["message"]


def test_a_failure_of_the_authorization_webhook_is_no_refusal(api, provider):
    api.as_user("opaque").expect(500, "GET", api.path("leases"))
    asked = [review["spec"] for review in provider.requests if review and review["spec"].get("user") == "olga"]
    assert asked[-1]["resourceAttributes"]["version"] == "v1"


def test_a_certificate_names_a_user_once_and_with_a_uid(api_server, api):
    config = api_server.files / "openssl.cnf"  # openssl leaves out attributes that it does not know
    config.write_text("oid_section=oids\n[oids]\nuserUID=1.3.6.1.4.1.57683.2\n[req]\ndistinguished_name=dn\n[dn]\n")

    def holder(subject, token=None):
        stem = issue(api_server.data / "pki/ca", api_server.files / "holder", subject, "-config", config)
        return api.as_user(token, **key_pair(stem))

    user = holder("/CN=uma/O=system:authenticated/userUID=17").expect(201, "POST", WHOAMI, {})
    assert (user["status"]["userInfo"]["uid"], user["status"]["userInfo"]["groups"]) == ("17", ["system:authenticated"])
    holder("/O=system:masters").expect(401, "POST", WHOAMI, {})
    assert "olga" in str(holder("/O=system:masters", "opaque").expect(201, "POST", WHOAMI, {}))


def test_requests_are_audited(api_server, api, jane):
    def event_of(response):
        def logged():
            lines = text_of(api_server.data / "audit/audit.log").split("\n")[:-1]  # the last may be half written
            return [event for event in map(json.loads, lines) if event["auditID"] == response.headers["Audit-Id"]]

        return wait_for("the audit event", logged)[0]

    read = event_of(api.request("GET", "/api/v1/secrets"))
    assert (read["verb"], read["objectRef"]["resource"], read["responseStatus"]["code"]) == ("list", "secrets", 200)
    write = event_of(api.request("POST", api.path("configmaps"), manifest("ConfigMap", "noted")))
    assert (write["verb"], write["objectRef"]["resource"]) == ("create", "configmaps")
    assert write["stage"] == "ResponseComplete" and write["responseStatus"]["code"] == 201
    assert write["annotations"]["authorization.k8s.io/decision"] == "allow" and "requestObject" not in write
    refusal = event_of(Api.from_kubeconfig(jane).request("DELETE", api.path("configmap", "noted")))
    assert (refusal["user"]["username"], refusal["verb"], refusal["responseStatus"]["code"]) == ("jane", "delete", 403)
    failure = event_of(api.as_user("opaque").request("DELETE", api.path("limitranges", "a")))
    assert failure["annotations"] == {"authorization.k8s.io/reason": "internal error"}
    as_other = event_of(api.impersonating("other").request("GET", "/api/v1/secrets"))
    assert as_other["authenticationMetadata"] == {"impersonationConstraint": "impersonate:user-info"}
    unallowed = event_of(Api.from_kubeconfig(jane).impersonating("other").request("GET", "/api/v1/secrets"))
    assert unallowed["responseStatus"]["code"] == 403 and "decision" not in str(unallowed)


def test_the_security_check_passes(api_server, jane):
    output = api_server.skiff("check", "security").stdout
    assert "FAIL" not in output and "Secrets are encrypted" in output


def configuration(api_server, kind, **fields):
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": kind + "Configuration"}
    return f"--{kind.lower()}-config={api_server.write(kind, {**head, **fields})}"


def authenticator(provider, username, **issuer):
    trust = {"audiences": ["kubernetes"], "certificateAuthority": provider.certificate.read_text()}
    return {"issuer": {"url": provider.url, **trust, **issuer}, "claimMappings": {"username": {"expression": username}}}


@pytest.mark.full
@pytest.mark.isolated
def test_expressions_read_escaped_names_and_empty_fields(api_server, api, provider):
    escaped = authenticator(provider, "claims.a__dot__org.teams[1].lead__dash__name")
    escaped["claimMappings"]["extra"] = [{"key": "a.org/level", "valueExpression": "claims['a.org'].level"}]
    escaped["userValidationRules"] = [{"expression": "user.extra.a__dot__org__slash__level == ['high']"}]
    escaped["claimValidationRules"] = [{"expression": "claims['a__dot__org'].none__dash__yet == null"}]
    own = authenticator(provider, "claims.sub", url=OWN_ISSUER, discoveryURL=provider.url + "/own")
    empty = ["request.uid == ''", "!('a' in request.extra)"]
    empty += [f"request.resourceAttributes.{field} == ''" for field in ("namespace", "group", "subresource", "name")]
    hook = {
        "timeout": "10s",
        "subjectAccessReviewVersion": "v1",
        "failurePolicy": "Deny",
        "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": str(api_server.files / "webhook.yaml")},
        "matchConditions": [{"expression": text} for text in ("has(request.resourceAttributes)", *empty)],
    }
    authorizers = [{"type": "RBAC", "name": "rbac"}, {"type": "Webhook", "name": "hook", "webhook": hook}]
    api_server.restart(
        configuration(api_server, "Authentication", jwt=[escaped]),
        configuration(api_server, "Authorization", authorizers=[{"type": "Node", "name": "node"}, *authorizers]),
    )
    for level, status in ("high", 200), ("low", 401):
        token = id_token(provider, **{"a.org": {"level": level, "none-yet": None, "teams": [1, {"lead-name": "olga"}]}})
        api.as_user(token).expect(status, "GET", api.path("nodes"))
    configuration(api_server, "Authentication", jwt=[own])
    wait_for("a refusal", lambda: "the issuer of ServiceAccounts" in api_server.log())
    api.as_user(id_token(provider, iss=OWN_ISSUER)).expect(401, "POST", WHOAMI, {})
    configuration(api_server, "Authentication", jwt=[authenticator(provider, "'a'", egressSelectorType="cluster")])
    wait_for("a refusal", lambda: "there is no egress selector" in api_server.log())


@pytest.mark.isolated
def test_configuration_files_work(api_server, api, provider):
    jwt = {
        "issuer": {
            "url": provider.url,
            "audiences": ["kubernetes"],
            "certificateAuthority": provider.certificate.read_text(),
        },
        "claimMappings": {"username": {"expression": "'cel:' + claims.sub"}},
        "userValidationRules": [{"expression": "!user.username.endsWith('0')", "message": "no zeros"}],
    }
    config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [jwt]}
    log = api_server.files / "second.log"
    api_server.flags += ["--audit-policy-file", api_server.write("policy.yaml", AUDIT_POLICY), "--audit-log-path", log]
    api_server.restart("--authentication-config", api_server.write("authentication.yaml", config))
    assert api.as_user(id_token(provider)).expect(201, "POST", WHOAMI, {})["status"]["userInfo"]["username"] == "cel:17"
    api.as_user(id_token(provider, sub="10")).expect(401, "POST", WHOAMI, {})
    api.create(manifest("ConfigMap", "whole", data={"a": "b"}))
    wait_for("the whole request", lambda: '"requestObject":{' in text_of(log) and '"responseObject":{' in text_of(log))
