"""The API server authenticates to admission webhooks with the users of `kubeConfigFile`."""
import base64

from extensions import admission_rule, admission_webhook, webhook_configuration
from manifests import manifest
from nodes import API_ONLY, Server
from x509 import issue, new_certificate


def configuration_flag(server, **users_by_kind):
    plugins = []
    for kind, users in users_by_kind.items():
        kubeconfig = server.write(kind, {"users": [{"name": name, "user": user} for name, user in users.items()]})
        configuration = {"kind": "WebhookAdmissionConfiguration", "kubeConfigFile": str(kubeconfig)}
        plugins.append({"name": kind + "AdmissionWebhook", "configuration": configuration})
    file = server.write("admission", {"kind": "AdmissionConfiguration", "plugins": plugins})
    return f"--admission-control-config-file={file}"


def test_each_webhook_gets_its_own_credentials():
    server = Server(*API_ONLY)
    ca = new_certificate(server.files / "clients", "/CN=clients")
    issue(ca, server.files / "client", "/CN=apiserver")
    stem = new_certificate(server.files / "hook", "/CN=hook", "-addext", "subjectAltName=IP:127.0.0.1")
    named, other = (admission_webhook(lambda *_: {}, stem) for _ in range(2))
    for hook in named, other:
        hook.verify_clients(f"{ca}.crt")
    server.write("token", "secret\n")
    user = {"tokenFile": "token", "client-certificate": "client.crt", "client-key": "client.key"}
    validating = {named.url.removeprefix("https://"): user}
    mutating = {"*": {"username": "ann", "password": "word"}}
    api = server.start(configuration_flag(server, Validating=validating, Mutating=mutating)).api
    for name, hook in ("named", named), ("other", other):
        for kind in "Mutating", "Validating":
            api.create(webhook_configuration(kind, name, hook.client_config("/"), admission_rule("podtemplates")))
    template = {"spec": {"containers": [{"name": "a", "image": "a"}]}}
    api.create(manifest("PodTemplate", "a", template=template))
    password = "Basic " + base64.b64encode(b"ann:word").decode()
    assert named.callers == [(password, None), ("Bearer secret", "apiserver")]
    assert other.callers == [(password, None), (None, None)]


def test_an_unusable_user_stops_the_start():
    server = Server(*API_ONLY)
    assert '"exec"' in server.refused(configuration_flag(server, Validating={"*": {"exec": {"command": "a"}}}))
