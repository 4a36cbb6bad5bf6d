"""An in-memory S3 server over TLS that verifies AWS Signature Version 4 and checksums, as for a bucket with Object Lock."""
import base64
import hashlib
import hmac
import http.server
import re
import ssl
import threading
import urllib.parse
from xml.sax.saxutils import escape

from x509 import NEW_KEY, openssl

KEY_ID, SECRET, REGION = "skiff-test", "a/secret+key", "us-east-1"


def signature(method, path, query, headers, signed, payload_hash, date, region, secret):
    canonical = "\n".join(
        [
            method,
            path,
            "&".join(sorted(query.split("&"))) if query else "",
            *(f"{name}:{headers[name].strip()}" for name in signed),
            "",
            ";".join(signed),
            payload_hash,
        ]
    )
    day = date[:8]
    scope = f"{day}/{region}/s3/aws4_request"
    text = "\n".join(["AWS4-HMAC-SHA256", date, scope, hashlib.sha256(canonical.encode()).hexdigest()])
    key = ("AWS4" + secret).encode()
    for part in (day, region, "s3", "aws4_request"):
        key = hmac.new(key, part.encode(), hashlib.sha256).digest()
    return hmac.new(key, text.encode(), hashlib.sha256).hexdigest()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def respond(self, status, text="", **headers):
        body = text if isinstance(text, bytes) else text.encode()
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def refuse(self, status, code):
        self.respond(status, f"<Error><Code>{code}</Code><Message>said the test's server</Message></Error>")

    def is_signed(self, body):
        match = re.fullmatch(
            r"AWS4-HMAC-SHA256 Credential=([^/]+)/\d{8}/([^/]+)/s3/aws4_request, ?"
            r"SignedHeaders=([^,]+), ?Signature=([0-9a-f]{64})",
            self.headers.get("Authorization", ""),
        )
        store = self.server.store
        if not match or match[2] != store.region:
            return False
        if store.tokens.get(match[1], "") != self.headers["x-amz-security-token"]:
            return False
        store.signers.append(match[1])
        signed = match[3].split(";")
        payload_hash = self.headers["x-amz-content-sha256"]
        path, _, query = self.path.partition("?")
        date = self.headers["x-amz-date"]
        wanted = signature(self.command, path, query, self.headers, signed, payload_hash, date, store.region, SECRET)
        return "host" in signed and match[4] == wanted and hashlib.sha256(body).hexdigest() == payload_hash

    def serve(self):
        store = self.server.store
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        if f"/{store.region}/" not in self.headers.get("Authorization", ""):
            return self.respond(301, **{"x-amz-bucket-region": store.region})
        if not self.is_signed(body):
            return self.refuse(403, "SignatureDoesNotMatch")
        if store.refuses:
            return self.refuse(403, "AccessDenied")
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        bucket, _, key = urllib.parse.unquote(url.path).lstrip("/").partition("/")
        if bucket in store.redirects:
            return self.respond(307, Location=store.redirects[bucket] + self.path.removeprefix("/" + bucket))
        if bucket != store.bucket:
            return self.refuse(404, "NoSuchBucket")
        return getattr(self, "on_" + self.command.lower())(store, key, query, body)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def on_get(self, store, key, query, _):
        if key:
            if key not in store.objects:
                return self.refuse(404, "NoSuchKey")
            return self.respond(200, store.objects[key])
        names = sorted(k for k in store.objects if k.startswith(query.get("prefix", "")))
        found = "".join(
            f"<Contents><Key>{escape(k)}</Key><Size>{len(store.objects[k])}</Size></Contents>" for k in names
        )
        return self.respond(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{found}</ListBucketResult>")

    def on_put(self, store, key, query, body):
        if self.headers["Content-MD5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
            return self.refuse(400, "InvalidDigest")
        if "uploadId" in query:
            if not store.accepts_part():
                return self.refuse(400, "QuotaExceeded")
            store.parts.setdefault(query["uploadId"], {})[int(query["partNumber"])] = body
        else:
            store.objects[key] = body
        return self.respond(200, ETag=f'"{hashlib.md5(body).hexdigest()}"')

    def on_post(self, store, key, query, body):
        if "uploads" in query:
            return self.respond(
                200, "<InitiateMultipartUploadResult><UploadId>one</UploadId></InitiateMultipartUploadResult>"
            )
        parts = store.parts.pop(query["uploadId"])
        numbers = [int(n) for n in re.findall(r"<PartNumber>(\d+)<", body.decode())]
        store.objects[key] = b"".join(parts[n] for n in numbers)
        return self.respond(200, "<CompleteMultipartUploadResult><ETag>x</ETag></CompleteMultipartUploadResult>")

    def on_delete(self, store, key, query, _):
        if "uploadId" in query:
            store.parts.pop(query["uploadId"], None)
        else:
            store.objects.pop(key, None)
        return self.respond(204)


class S3:
    """Serves `bucket` at https://IP:PORT. Files in `directory`: s3.crt, its CA, and s3.keys."""

    def __init__(self, directory, port, bucket="backups", ip="127.0.0.1"):
        self.bucket, self.objects, self.parts, self.refuses = bucket, {}, {}, False
        self.accepts_part = lambda: True
        self.region, self.redirects = REGION, {}  # the URLs that other buckets have moved to
        self.tokens, self.signers = {KEY_ID: None}, []  # session tokens by key ID; the key IDs of all requests
        self.certificate, self.credentials = f"{directory}/s3.crt", f"{directory}/s3.keys"
        self.flags = [
            "--s3-endpoint",
            f"https://{ip}:{port}",
            "--s3-endpoint-ca",
            self.certificate,
            "--s3-credentials",
            self.credentials,
        ]
        with open(self.credentials, "w") as out:
            out.write(f"[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n")
        names = ["-subj", "/CN=s3", "-addext", f"subjectAltName=IP:{ip}"]
        openssl("req", "-x509", *NEW_KEY, *names, "-keyout", f"{directory}/s3.key", "-out", self.certificate)
        self.server = http.server.ThreadingHTTPServer((ip, port), Handler)
        self.server.store = self
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, f"{directory}/s3.key")
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
