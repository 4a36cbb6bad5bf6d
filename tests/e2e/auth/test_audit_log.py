"""Clients without credentials cannot displace the records of others."""
import json

import pytest

from api import Api
from common import run, wait_for
from extensions import Webhook
from manifests import manifest
from nodes import API_ONLY, Server

LONG = "x" * 20_000
POLICY = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"]}


@pytest.fixture(scope="module")
def server():
    server = Server(*API_ONLY, "--audit-log-maxsize", "1", "--audit-log-maxbackup", "1")
    return server.start("--audit-policy-file", server.write("policy", {**POLICY, "rules": [{"level": "Request"}]}))


def event_of(server, response, files="audit*.log"):
    def logged():
        lines = (line for path in server.data.glob("audit/" + files) for line in path.read_bytes().split(b"\n")[:-1])
        return [line for line in lines if response.headers["Audit-Id"].encode() in line]

    return json.loads(wait_for("the audit event", logged, 10)[0])


def test_a_create_names_its_object(server):
    for status in 201, 409:
        event = event_of(server, server.api.request("POST", server.api.path("cm"), manifest("ConfigMap", "named")))
        assert (event["objectRef"]["name"], event["responseStatus"]["code"]) == ("named", status)


@pytest.mark.isolated
def test_a_log_that_cannot_be_renamed_is_reported_once():
    server = Server(*API_ONLY, "--audit-log-maxsize", "1")
    policy, log = server.write("policy", {**POLICY, "rules": [{"level": "Request"}]}), server.write("audit.log", "")
    run("mount", "--bind", log, log)
    server.start("--audit-policy-file", policy, "--audit-log-path", log)
    for number in range(6):
        server.api.create(manifest("ConfigMap", f"large-{number}", data={"a": LONG * 20}))
        wait_for("its event", lambda: f"large-{number}" in log.read_text())
    run("umount", "--lazy", log)
    assert server.log_file.read_text().count("failed to rotate the audit log") == 1


def test_a_repeated_key_hides_nothing(server):
    body = b'{"metadata": {"name": "repeated"}, "data": {"a": "\xff"}, "data": {}}'
    response = server.api.request("POST", server.api.path("cm"), body)
    assert event_of(server, response)["requestObject"]["data"] == response.body["data"] == {"a": "\ufffd"}


@pytest.mark.parametrize("authenticated, limit", [(False, 5_000), (True, 22_000)])
@pytest.mark.parametrize(
    "method, path",
    [("POST", "/apis/@/@/namespaces/@/@/@/@?@"), ("@", "/healthz"), ("GET", "/api/v1/nodes/@"), ("GET", "/api/v1/%ff")],
)
def test_long_and_invalid_fields_are_cut(server, authenticated, limit, method, path):
    client, body = (server.api, None) if authenticated else (Api(), {"a": "x" * 6000})
    headers = {"User-Agent": LONG, "X-Forwarded-For": LONG + ",10.0.0.1" * 2000}
    event = event_of(server, client.request(method.replace("@", LONG), path.replace("@", LONG), body, headers))
    assert len(json.dumps(event)) < limit and event["annotations"]["audit.k8s.io/truncated"] == "true"
    assert event["sourceIPs"][-1] == "127.0.0.1"


@pytest.mark.isolated
def test_unauthenticated_requests_displace_only_each_other(server):
    anonymous, headers = Api(), {"User-Agent": '"' * 1024}
    before = server.api.request("GET", "/api/v1/secrets")
    paths = [f"{path}?{LONG[:1000]}" for path in ("/api/v1/secrets", "/version")] * 500  # over 3 MB of events
    flood = [anonymous.request("GET", path, headers=headers) for path in paths]
    after = server.api.request("GET", "/api/v1/secrets")
    for response in after, before, flood[0]:
        event_of(server, response, "audit.log")
    event_of(server, flood[-1], "audit.unauthenticated.log")
    assert sum(path.stat().st_size for path in server.data.glob("audit/*")) < 2.3 * 2**20


@pytest.mark.isolated
def test_unknown_tokens_do_not_fill_the_log():
    webhook, server = Webhook(None), Server(*API_ONLY)
    config = webhook.kubeconfig()
    config["clusters"][0]["cluster"]["server"] = "https://127.0.0.1:1"
    server.start("--authentication-token-webhook-config-file", server.write("webhook", config))
    client = Api(token="unknown")
    for _ in range(30):
        client.expect(401, "GET", "/api")
    assert 1 <= server.log().count("token authentication webhook request failed") < 15


@pytest.mark.isolated
def test_reviews_of_invalid_tokens_displace_nothing(server):
    """A kubelet sends one for each token that anybody shows it."""

    def review(token):
        return server.api.request("POST", "/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": token}})

    server.api.create(manifest("ServiceAccount", "valid"))
    before = server.api.request("GET", "/api/v1/secrets")
    issued = server.api.expect(201, "POST", "/api/v1/namespaces/default/serviceaccounts/valid/token", {"spec": {}})
    flood = [review(LONG) for _ in range(120)]
    for response in review(issued["status"]["token"]), before:
        event_of(server, response, "audit.log")
    event_of(server, flood[-1], "audit.unauthenticated.log")
