"""A cluster without a node, and plain HTTP requests to it as users from a token file."""
import http.client
import json
import ssl

from harness import Cluster, check


class RestCluster(Cluster):
    """Each user's token is the user's name. The user "admin" is in system:masters."""

    port = 6443  # must match the server's --https-port

    def __init__(self, users=()):
        super().__init__()
        self.warnings = []  # of the last response
        tokens = self.data / "tokens.csv"
        tokens.write_text("admin,admin,admin,system:masters\n" + "".join(f"{user},{user},{user}\n" for user in users))
        self.flags = [
            "--disable",
            "kubelet,network,proxy,dns,ingress,controllers,scheduler",
            "--token-auth-file",
            str(tokens),
        ]
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE

    def expect(self, status, method, path, body=None, user="admin", headers=None):
        """Checks the status of request(), and returns the response body."""
        got, response = self.request(method, path, body, user, headers)
        check(got == status, f"{user}: {method} {path} {headers or ''}: want {status}, got {got} {str(response)[:500]}")
        return response

    def request(self, method, path, body=None, user="admin", headers=None):
        """Returns the status and the response body, parsed if it is JSON. `body` is bytes or a JSON value."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(body).encode()
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=30, context=self.tls)
        try:
            connection.request(
                method, path, body, {"Authorization": "Bearer " + user, "Content-Type": kind, **(headers or {})}
            )
            response = connection.getresponse()
            data = response.read()
            self.warnings = response.headers.get_all("Warning", [])
        finally:
            connection.close()
        is_json = response.getheader("Content-Type") == "application/json"
        return response.status, json.loads(data) if is_json else data
