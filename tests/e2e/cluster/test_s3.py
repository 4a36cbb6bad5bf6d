"""The S3 client's credentials, regions and redirects. Each source of a role's credentials is a mock on loopback."""
import datetime
import http.server
import json
import os
import urllib.parse

import pytest

import sandbox
from common import SKIFF, run
from networks import serve_http
from s3_server import KEY_ID, SECRET, S3

PROVIDER = "http://127.0.0.1:8100"
ROLES = "/latest/meta-data/iam/security-credentials/"
# The sandbox disables the instance's metadata. A test enables it only together with this endpoint.
INSTANCE = {"AWS_EC2_METADATA_DISABLED": "false", "AWS_EC2_METADATA_SERVICE_ENDPOINT": PROVIDER}
STS_RESPONSE = """<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
<AssumeRoleWithWebIdentityResult><Credentials>
  <AccessKeyId>{AccessKeyId}</AccessKeyId><SecretAccessKey>{SecretAccessKey}</SecretAccessKey>
  <SessionToken>{Token}</SessionToken><Expiration>{Expiration}</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"""


class Provider(http.server.BaseHTTPRequestHandler):
    """The metadata of an instance, the agent of a container, and STS."""

    s3 = sessions = lifetime = issued = limit = None

    def respond(self, status, text=""):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def issue(self, source, encode=json.dumps):
        if len(self.issued) == self.limit:
            return self.respond(403)
        key_id = f"{source}-{len(self.issued)}"
        self.issued.append(key_id)
        self.s3.tokens[key_id] = f"token/{key_id}=="
        expiry = (datetime.datetime.now(datetime.timezone.utc) + self.lifetime).isoformat()
        fields = {"AccessKeyId": key_id, "SecretAccessKey": SECRET, "Token": self.s3.tokens[key_id]}
        self.respond(200, encode({**fields, "Expiration": expiry}))

    def do_PUT(self):
        valid = self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"]
        self.respond(200 if valid and self.sessions else 405, "session")

    def do_GET(self):
        if self.path == "/container":
            return self.issue("container") if self.headers["Authorization"] == "proof" else self.respond(403)
        if self.sessions and self.headers["X-aws-ec2-metadata-token"] != "session":
            return self.respond(401)
        if self.path == ROLES + "backup":
            return self.issue("instance")
        self.respond(200 if self.path == ROLES else 404, "backup\n")

    def do_POST(self):
        form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        wanted = {"Action": "AssumeRoleWithWebIdentity", "RoleArn": "arn:role", "WebIdentityToken": "proof"}
        if wanted.items() <= form.items():
            return self.issue("web", STS_RESPONSE.format_map)
        self.respond(400, "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>")


@pytest.fixture(scope="module")
def s3():
    serve_http("127.0.0.1", 8100, Provider)
    s3 = Provider.s3 = S3(sandbox.directory(), 9443)
    s3.objects["one.snapshot.age"] = b"content"
    return s3


@pytest.fixture(autouse=True)
def defaults(s3, tmp_path):
    Provider.sessions, Provider.lifetime = True, datetime.timedelta(hours=1)
    Provider.issued, Provider.limit = [], None
    s3.region, s3.signers = "us-east-1", []
    os.chdir(tmp_path)
    (tmp_path / "token").write_text("proof\n")


@pytest.fixture
def ls(s3):
    """Lists a bucket with these variables. Returns the error if that is to fail."""

    def ls(variables, *flags, bucket="backups", ok=True):
        done = run(SKIFF, "snapshot", "ls", f"s3://{bucket}", *s3.flags[:4], *flags, env=os.environ | variables, ok=ok)
        assert ("one.snapshot.age" in done.stdout) == ok
        return done.stderr

    return ls


KEYS = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
CONTAINER = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": PROVIDER + "/container"}
CONTAINER_FILE = CONTAINER | {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "token"}
WEB = {"AWS_WEB_IDENTITY_TOKEN_FILE": "token", "AWS_ROLE_ARN": "arn:role", "AWS_ENDPOINT_URL_STS": PROVIDER}


@pytest.mark.parametrize(
    "signer, variables",
    [
        ("instance-0", {}),
        ("container-0", CONTAINER | {"AWS_CONTAINER_AUTHORIZATION_TOKEN": "proof"}),
        ("container-0", CONTAINER_FILE),
        ("web-0", CONTAINER_FILE | WEB),
        (KEY_ID, CONTAINER_FILE | WEB | KEYS),
    ],
)
def test_first_source_of_credentials_is_used(s3, ls, signer, variables):
    ls(INSTANCE | variables)
    assert s3.signers == [signer]


def test_instance_may_lack_sessions(ls):
    Provider.sessions = False
    ls(INSTANCE)
    assert "405" in ls(INSTANCE | {"AWS_EC2_METADATA_V1_DISABLED": "true"}, ok=False)


@pytest.mark.parametrize(
    "cause, variables",
    [
        ("InvalidIdentityToken", WEB | {"AWS_ROLE_ARN": "arn:other"}),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", WEB | {"AWS_WEB_IDENTITY_TOKEN_FILE": "absent"}),
        ("the container's credentials", CONTAINER),
        ("profile [mine]", {"AWS_PROFILE": "mine"}),
        ("AWS_EC2_METADATA_DISABLED", {"AWS_EC2_METADATA_DISABLED": "true"}),
        ("AWS_ACCESS_KEY_ID", {"AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:8101"}),
    ],
)
def test_failed_source_is_not_replaced_by_another(ls, cause, variables):
    assert cause in ls(INSTANCE | variables, ok=False)
    assert not Provider.issued


@pytest.mark.parametrize(
    "minutes, limit, signer",
    [
        pytest.param(60, None, "instance-0", id="reused"),
        pytest.param(4, None, "instance-1", id="renewed"),
        pytest.param(4, 1, "instance-0", id="kept if the renewal fails"),
    ],
)
def test_credentials_are(s3, ls, minutes, limit, signer):
    Provider.lifetime, Provider.limit = datetime.timedelta(minutes=minutes), limit
    s3.region = "eu-west-3"  # which takes a second request
    ls(INSTANCE)
    assert s3.signers == [signer]


def test_chosen_region_is_not_replaced(s3, ls):
    s3.region = "eu-west-3"
    assert "--s3-region" in ls(KEYS, "--s3-region", "us-east-1", ok=False)


def test_redirect_is_signed_again(s3, ls):
    s3.redirects = {"moved": "/backups", "plain": "http://127.0.0.1:8100"}
    ls(KEYS, bucket="moved")
    assert "SKIFF_PLAIN_HTTP_HOSTS" in ls(KEYS, bucket="plain", ok=False)
